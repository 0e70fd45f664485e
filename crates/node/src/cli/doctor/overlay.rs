//! Another node's standing in a private overlay.

use overlane_node::home::Home;

use super::super::explain::to_do;
use super::super::members::report;
use super::super::output::Output;
use super::{Severity, Step};

const STEP: &str = "overlay";

/// A failed step if `did` is outside this node's private overlay.
pub(super) fn of_peer(home: &Home, did: &str, output: &Output) -> Option<Step> {
    let report = report(home).ok()?;
    if report.owner? == did {
        return None;
    }
    let (found, code) = match report.members.iter().find(|it| it.did == did) {
        Some(listed) if listed.state == "member" => return None,
        Some(_) => ("it was removed", "overlay/removed"),
        None => ("it is not a member", "overlay/not_member"),
    };
    let step = Step::good(
        STEP,
        "look it up in the roster",
        format!("{found} ({code})"),
    );
    let meaning = "no member links to it, forwards to it or holds its mail";
    Some(step.but(Severity::Bad, meaning, to_do(code, &output.overlane)))
}
