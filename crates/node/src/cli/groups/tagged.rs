//! Says which groups wait for their owner after a change of the directory.

use std::thread::sleep;
use std::time::{Duration, Instant};

use overlane_daemon::api::{TagGroupReport, operations as op};
use overlane_runtime::home::Home;

use crate::cli::output::{names, notice};
use crate::cli::request;

/// How long an owner that is online may take to apply a change.
const APPLIED_WITHIN: Duration = Duration::from_secs(3);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The change itself has succeeded, so a node that does not answer is no error.
fn tag_groups(home: &Home) -> Vec<TagGroupReport> {
    let report = request::send(home, op::LIST_GROUPS);
    report.map(|report| report.tagged).unwrap_or_default()
}

/// Waits briefly for the groups' owners, and warns of each change that they have not applied.
pub(in crate::cli) fn warn_of_waiting(home: &Home) {
    let began = Instant::now();
    let mut groups = tag_groups(home);
    let waits = |group: &TagGroupReport| !group.joining.is_empty() || !group.leaving.is_empty();
    while groups.iter().any(waits) && began.elapsed() < APPLIED_WITHIN {
        sleep(POLL_INTERVAL);
        groups = tag_groups(home);
    }
    for warning in groups.iter().flat_map(|group| &group.warnings) {
        notice(format_args!("warning: {}", warning.message));
    }
}

/// Names the groups that a ticket with these tags brings only once another node is online.
pub(in crate::cli) fn note_other_owners(home: &Home, tags: &[String]) {
    if tags.is_empty() {
        return;
    }
    let Ok(status) = request::send(home, op::STATUS) else {
        return;
    };
    let is_given = |tag: &str| tags.iter().any(|given| given.trim().to_lowercase() == tag);
    for group in tag_groups(home) {
        if is_given(&group.tag) && group.owner != status.identity.did {
            notice(format_args!(
                "note: the newcomer gets the group {} as soon as its owner, {}, is online",
                group.name,
                names::label(&group.owner)
            ));
        }
    }
}
