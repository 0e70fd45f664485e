//! The node's standing in a private overlay.

use overlane_node::api::counted;
use overlane_node::home::Home;

use super::super::explain::to_do;
use super::super::members::{UPGRADE, report};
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
    // A peer of another overlay has a step of its own, which ends when that peer is dropped.
    if let Some(cause) = &report.refusal
        && !has_links
        && cause.error != "overlay/other_overlay"
    {
        let found = format!("{} ({})", cause.message, cause.error);
        let (meaning, next) = (
            "the overlay refuses this node's links",
            to_do(&cause.error, &output.overlane),
        );
        return Some(Step::good(STEP, tried, found).but(Finding::Bad, meaning, next));
    }
    let members = report.members.iter().filter(|it| it.state == "member");
    let members = counted(1 + members.count(), "member");
    // An older release matters only once there is something that it cannot follow.
    let has_charter = !report.admins.is_empty() || report.recovery_key.is_some();
    if let Some(it) = report.mismatches.first().filter(|_| has_charter) {
        let (cause, meaning) = match it.error.as_str() {
            UPGRADE => (
                "runs an older release",
                "it follows administrators only through the owner, and a recovery would cut it off",
            ),
            _ => (
                "trusts another recovery key",
                "a recovery would split the overlay",
            ),
        };
        let found = format!("member {} {cause} ({})", it.did, it.error);
        let next = to_do(&it.error, &output.overlane);
        return Some(Step::good(STEP, tried, found).but(Finding::Warning, meaning, next));
    }
    Some(match report.role.as_str() {
        "owner" => {
            let mut found = format!("owner of a private overlay with {members}");
            if report.recovery_key.is_none() {
                found += &format!(
                    "; it has no recovery key yet (`{} member recovery-key FILE`)",
                    output.overlane
                );
            }
            Step::good(STEP, tried, found)
        }
        role @ ("admin" | "member") => {
            let found = format!("{role} of the private overlay of {owner}, with {members}");
            Step::good(STEP, tried, found)
        }
        _ => Step::good(STEP, tried, format!("not yet admitted by {owner}")).but(
            Finding::Warning,
            "only the node that issued an invitation can redeem it",
            "run this node while that node is online".to_owned(),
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
        Some(_) => ("it was removed", "overlay/removed"),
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
