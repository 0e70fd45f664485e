//! Checks of the home's file system, and of a stopped node's databases.

use overlane_node::home::{Home, StoreName};

use super::{Finding, Step};
use crate::cli::output::{Failure, Output};
use crate::cli::store::verify;

/// Warns of a home that lives in memory.
#[cfg(target_os = "linux")]
pub(super) fn volatile(home: &Home) -> Option<Step> {
    const TMPFS: u32 = 0x0102_1994;
    const RAMFS: u32 = 0x8584_58f6;
    let stores = StoreName::ALL.iter().map(|store| store.path(home));
    let (path, name) = std::iter::once(home.dir().to_owned())
        .chain(stores)
        .find_map(|path| match rustix::fs::statfs(&path).ok()?.f_type as u32 {
            TMPFS => Some((path, "tmpfs")),
            RAMFS => Some((path, "ramfs")),
            _ => None,
        })?;
    let found = format!("{} is on {name}", path.display());
    let meaning = "a reboot erases it, with its queued messages and replay records";
    let next = "stop the node and move the whole home to a disk".to_owned();
    Some(
        Step::good("filesystem", "check that the home survives a reboot", found).but(
            Finding::Warning,
            meaning,
            next,
        ),
    )
}

#[cfg(not(target_os = "linux"))]
pub(super) fn volatile(_: &Home) -> Option<Step> {
    None
}

/// Warns of queues in plaintext although the key is sealed.
pub(super) fn unencrypted(home: &Home) -> Option<Step> {
    let tried = "check that the queues are encrypted";
    let found = "the key is encrypted, but the queue store is not";
    let meaning = "anyone who can read the disk can read messages, even acknowledged ones";
    let next = "start or restart the node, with free space for a copy of the queue store";
    let step = Step::good("encryption", tried, found);
    home.queues_need_encryption()
        .then(|| step.but(Finding::Warning, meaning, next.to_owned()))
}

/// One step for each store of a running node whose directory was deleted.
pub(super) fn deleted(home: &Home, output: &Output) -> Vec<Step> {
    let check = |store: &StoreName| {
        let failure = Failure::from(home.check_present(*store).err()?);
        let (tried, meaning) = ("check that the store exists", "its data is lost");
        Some(Step::failed(store.name(), tried, &failure, meaning, output))
    };
    StoreName::ALL.iter().filter_map(check).collect()
}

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
        Some(Step::failed(
            store.name(),
            "verify the store",
            &failure,
            meaning,
            output,
        ))
    };
    services.into_iter().filter_map(check).collect()
}
