//! The release of the running daemon, which keeps it when the program is upgraded.

use std::time::Duration;

use overlane_daemon::api::{Client, operations as op};
use overlane_node::home::Home;
use tokio::time::timeout;

use super::ask_unwatched;

const OWN: &str = env!("CARGO_PKG_VERSION");

/// A daemon that is silent must not hold up a report.
const MODE_WITHIN: Duration = Duration::from_secs(1);

/// `None` if no daemon of this protocol answers.
pub(super) fn of_running(home: &Home) -> Option<String> {
    let client = Client::of(home);
    let mode = async { Ok(timeout(MODE_WITHIN, client.send(op::MODE)).await) };
    ask_unwatched(mode).ok()?.ok()?.ok()?.version
}

/// How a daemon's release differs from this program's, if it does.
pub(super) fn difference(release: &str) -> Option<String> {
    (release != OWN).then(|| format!("the daemon runs {release}, and this program is {OWN}"))
}
