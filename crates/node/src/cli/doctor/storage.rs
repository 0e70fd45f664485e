//! Checks of a stopped node's databases.

use overlane_node::home::{Home, StoreName};

use super::Step;
use crate::cli::output::Output;
use crate::cli::store::verify;

/// One step for each database that fails a full check.
pub(super) fn damaged(home: &Home, output: &Output) -> Vec<Step> {
    // Earlier steps report a home that is in use or is a backup.
    let Ok(databases) = home.databases() else {
        return Vec::new();
    };
    let services = [
        (
            StoreName::Queues,
            "the node would start, but not send or receive messages",
        ),
        (
            StoreName::Mail,
            "the node would start without mail for offline nodes",
        ),
        (StoreName::Groups, "the node would start without groups"),
        (
            StoreName::References,
            "the node would start without references and shared files",
        ),
    ];
    let check = |(store, meaning): (StoreName, &str)| {
        let failure = verify(&databases, store).err()?;
        Some(super::failed(
            store.name(),
            "verify the store",
            &failure,
            meaning,
            output,
        ))
    };
    services.into_iter().filter_map(check).collect()
}
