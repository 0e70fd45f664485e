//! The node's standing in a private overlay.

use overlane_runtime::membership::Denied;

use super::words::to_do;
use super::{Facts, Severity, Step};
use crate::api::counted;

const STEP: &str = "overlay";

/// Whether this node belongs to its private overlay. An open node has no such step.
pub(super) fn own(facts: &Facts) -> Option<Step> {
    let tried = "check this node's membership";
    let (report, overlane) = (facts.overlay.as_ref()?, &facts.overlane);
    let owner = report.owner.as_ref()?;
    let has_links = facts
        .running
        .as_ref()
        .is_some_and(|running| running.links_up() > 0);
    let waiting = report.refusal.as_ref();
    if let Some(cause) = waiting.filter(|cause| !has_links && cause.error == Denied::ISSUER_OFFLINE)
    {
        let found = format!("{} ({})", cause.message, cause.error);
        let meaning = "only the node that issued a ticket can redeem it";
        let step = Step::good(STEP, tried, &found);
        let step = step.but(Severity::Bad, meaning, to_do(&cause.error, overlane));
        return Some(step.in_brief(found));
    }
    // A peer of another overlay has a step of its own, which ends when that peer is dropped.
    if let Some(cause) = &report.refusal
        && (report.excluded || !has_links && cause.error != "overlay/other_overlay")
    {
        let found = format!("{} ({})", cause.message, cause.error);
        let meaning = "the overlay refuses this node's links";
        // The catalogue cannot suggest leaving, because the members that refuse this node report the same code.
        let next = if report.excluded && cause.error == "overlay/removed" {
            Some(format!(
                "ask for a new ticket, or for `overlane member readmit DID` on the owner's node; \
                 to leave the overlay instead, run `{overlane} stop`, then `{overlane} member leave`"
            ))
        } else {
            to_do(&cause.error, overlane)
        };
        // A refusal that is no removal may be the peer's fault, as when its roster is out of date.
        let (severity, brief) = if report.excluded {
            (
                Severity::Unhealthy,
                Some(format!("the private overlay refuses this node: {found}")),
            )
        } else {
            (Severity::Bad, None)
        };
        return Some(
            Step::good(STEP, tried, found)
                .but(severity, meaning, next)
                .in_brief(brief),
        );
    }
    let members = report.members.iter().filter(|it| it.state == "member");
    let members = counted(1 + members.count(), "member");
    if let Some(it) = report.mismatches.first() {
        let found = format!(
            "member {} trusts another recovery key ({})",
            it.did, it.error
        );
        let meaning = "a recovery would split the overlay";
        let next = to_do(&it.error, overlane);
        return Some(Step::good(STEP, tried, found).but(Severity::Routine, meaning, next));
    }
    Some(match report.role.as_str() {
        "owner" => {
            let mut found = format!("owner of a private overlay with {members}");
            if report.recovery_key.is_none() {
                found += &format!(
                    "; it has no recovery key yet (`{} member recovery-key FILE`)",
                    overlane
                );
            }
            Step::good(STEP, tried, found)
        }
        role @ ("admin" | "member") => {
            let found = format!("{role} of the private overlay of {owner}, with {members}");
            Step::good(STEP, tried, found)
        }
        _ => Step::good(STEP, tried, format!("not yet admitted by {owner}")).but(
            Severity::Warning,
            "only the node that issued an invitation can redeem it",
            "run this node while that node is online; on a server, also open the port in the ticket's URL".to_owned(),
        ),
    })
}
