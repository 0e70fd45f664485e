//! Waiting for the daemon's dials, and explaining those that failed.

use std::time::{Duration, Instant};

pub(super) use overlane_daemon::api::checks::words::code_in;
use overlane_daemon::api::checks::words::dial_remedy;
use overlane_daemon::api::{Cause, Client, PeerReport, operations as op};
use overlane_node::home::Home;

use super::ask;
use super::output::{Failure, Output, names, notice};

/// How often the daemon is asked.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A wait that lasts this long is announced on standard error.
const ANNOUNCE_AFTER: Duration = Duration::from_secs(2);

/// The most nodes with another protocol that a send names. `doctor` lists more.
const OTHER_PROTOCOLS_SHOWN_MAX: usize = 3;

/// Names the nodes whose protocol may hold up a message: its recipients, and those that this node dials.
pub(super) fn warn_of_other_protocols(home: &Home, is_recipient: impl Fn(&str) -> bool) {
    // An error is left to the command's own request.
    let Ok(diagnosis) = super::request::send(home, op::DIAGNOSIS) else {
        return;
    };
    let others = diagnosis.other_protocols.iter();
    let relevant = others.filter(|other| other.dialled || is_recipient(&other.peer));
    for other in relevant.take(OTHER_PROTOCOLS_SHOWN_MAX) {
        let difference = other.describe(&names::label(&other.peer));
        notice(format_args!("warning: {difference}"));
    }
}

/// Polls the configured peers until `done` accepts them or `wait` has passed.
pub(super) fn await_peers(
    home: &Home,
    wait: Duration,
    output: &Output,
    done: impl Fn(&[PeerReport]) -> bool,
) -> Result<Vec<PeerReport>, Failure> {
    let (client, started) = (Client::of(home), Instant::now());
    ask(announcing(wait, output, async {
        loop {
            let report = client.send(op::PEERS).await;
            let peers = report.map_err(|error| Failure::of_daemon(&error))?.peers;
            if done(&peers) || started.elapsed() >= wait {
                return Ok(peers);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }))
}

/// Awaits a dial that takes up to `wait`, and says so if it is slow.
pub(super) async fn announcing<T>(
    wait: Duration,
    output: &Output,
    dial: impl Future<Output = T>,
) -> T {
    let mut dial = std::pin::pin!(dial);
    if let Ok(result) = tokio::time::timeout(ANNOUNCE_AFTER, &mut dial).await {
        return result;
    }
    if !output.json && wait > ANNOUNCE_AFTER {
        notice(format_args!(
            "connecting; waiting up to {} s for a link",
            wait.as_secs()
        ));
    }
    dial.await
}

pub(super) fn is_linked(peer: &PeerReport) -> bool {
    peer.state == "linked"
}

/// Whether the last dial failed. Crossed offers resolve by themselves.
pub(super) fn has_failed(peer: &PeerReport) -> bool {
    peer.error
        .as_ref()
        .is_some_and(|it| it.error != "link/crossed")
}

/// The remedy for a failed dial.
pub(super) fn remedy(cause: &Cause, output: &Output) -> Option<String> {
    dial_remedy(cause, &output.overlane)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::explain::to_do;

    #[test]
    fn remote_error_codes_are_looked_up() {
        let said = "http://a:1 refused the offer: expired at 1, before 2 (signal/expired)";
        assert_eq!(code_in(said), Some("signal/expired"));
        assert!(to_do("signal/expired", "overlane").is_some_and(|it| it.contains("date -u")));
        for none in [
            "",
            "it (maybe)",
            "refused (signal/expired) today",
            "(os error 111)",
        ] {
            assert_eq!(code_in(none), None, "{none}");
        }
    }
}
