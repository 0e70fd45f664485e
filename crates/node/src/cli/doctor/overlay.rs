//! The node's standing in a private overlay.

use overlane_node::api::counted;
use overlane_node::home::Home;

use super::super::explain::to_do;
use super::super::members::report;
use super::super::output::Output;
use super::{Finding, Step};

const STEP: &str = "overlay";

/// Whether this node belongs to its private overlay. An open node has no such step.
pub(super) fn own(home: &Home, has_links: bool, output: &Output) -> Option<Step> {
    let tried = "check this node's membership";
    let report = match report(home) {
        Ok(report) => report,
        Err(failure) => {
            let meaning = "the node cannot start";
            return Some(Step::failed(STEP, tried, &failure, meaning, output));
        }
    };
    let owner = report.owner?;
    if let Some(cause) = report.refusal.as_ref().filter(|_| !has_links) {
        let found = format!("{} ({})", cause.message, cause.error);
        let (meaning, next) = (
            "the overlay refuses this node's links",
            to_do(&cause.error, &output.overlane),
        );
        return Some(Step::good(STEP, tried, found).but(Finding::Bad, meaning, next));
    }
    let members = report.members.iter().filter(|it| it.state == "member");
    let members = counted(1 + members.count(), "member");
    Some(match report.role.as_str() {
        "owner" => Step::good(
            STEP,
            tried,
            format!("owner of a private overlay with {members}"),
        ),
        "member" => {
            let found = format!("member of the private overlay of {owner}, with {members}");
            Step::good(STEP, tried, found)
        }
        _ => Step::good(STEP, tried, format!("not yet admitted by {owner}")).but(
            Finding::Warning,
            "only the owner's node can redeem an invitation",
            "run this node while the owner's node is online".to_owned(),
        ),
    })
}

/// A failed step if `did` is outside this node's private overlay.
pub(super) fn of_peer(home: &Home, did: &str, output: &Output) -> Option<Step> {
    let report = report(home).ok()?;
    if report.owner? == did {
        return None;
    }
    let (found, code) = match report.members.iter().find(|it| it.did == did) {
        Some(listed) if listed.state == "member" => return None,
        Some(_) => ("the owner removed it", "overlay/removed"),
        None => ("it is not a member", "overlay/not_member"),
    };
    let step = Step::good(
        STEP,
        "look it up in the roster",
        format!("{found} ({code})"),
    );
    let meaning = "no member links to it, forwards to it or holds its mail";
    Some(step.but(Finding::Bad, meaning, to_do(code, &output.overlane)))
}
