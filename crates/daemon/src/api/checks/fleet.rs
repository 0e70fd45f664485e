//! What a collector knows about its devices: refusals, long absences, and shared tickets near or past their end.

use std::collections::{BTreeMap, BTreeSet};

use super::words::{list, span, to_do};
use super::{DAY_MS, Facts, Running, Severity, Step};
use crate::api::{
    InvitationReport, MemberReport, OverlayReport, RefusedNodeReport, counted, instant,
};

const REMOVED: &str = "overlay/removed";
const NOT_MEMBER: &str = "overlay/not_member";

/// A removed member that has not dialled for this long has probably stopped.
const REDIAL_MS: u64 = 2 * 60_000;

/// A member that is not seen for this long is probably gone. A holiday is shorter.
const ABSENT_MS: u64 = 30 * DAY_MS;

pub(super) fn steps(facts: &Facts) -> Vec<Step> {
    let Some(report) = &facts.overlay else {
        return Vec::new();
    };
    let overlane = &facts.overlane;
    let refusals = recently_refused(facts, DAY_MS).into_iter();
    let tickets = report.invitations.iter();
    refusals
        .map(|(code, nodes)| refused(code, &nodes, overlane))
        .chain(tickets.filter_map(|issued| ticket(issued, overlane)))
        .chain(late_admissions(facts))
        .chain(absent(facts, report))
        .chain(super::team::steps(facts))
        .collect()
}

/// The nodes that were refused within this time and not accepted since, by error code.
pub(in crate::api) fn recently_refused(
    facts: &Facts,
    within_ms: u64,
) -> BTreeMap<&str, Vec<&RefusedNodeReport>> {
    let mut by_code = BTreeMap::<&str, Vec<_>>::new();
    let Some(report) = &facts.overlay else {
        return by_code;
    };
    let members = BTreeSet::from_iter(others(report).map(|member| &member.did));
    for node in &report.refused {
        // A new member can dial before the roster that admits it has arrived.
        let has_joined = node.error == NOT_MEMBER && members.contains(&node.did);
        let age_ms = facts.now_ms.saturating_sub(node.at_ms);
        let has_stopped = node.error == REMOVED && age_ms >= REDIAL_MS;
        if !has_joined && !has_stopped && age_ms < within_ms {
            by_code.entry(&node.error).or_default().push(node);
        }
    }
    by_code
}

/// The current members and the owner, without this node.
pub(super) fn others(report: &OverlayReport) -> impl Iterator<Item = &MemberReport> {
    let all = report.members.iter().chain(&report.owner_status);
    all.filter(|member| member.state == "member" && !member.own)
}

/// How long a member has been unseen, if that is too long.
///
/// Only the owner and the servers are dialled by every member. Any other node may never meet one that is active.
fn absence_ms(
    facts: &Facts,
    running: &Running,
    report: &OverlayReport,
    member: &MemberReport,
) -> Option<u64> {
    let meets_all = report.role == "owner" || running.status.peers.is_empty();
    // A founder has no date of admission.
    let seen_ms = member.last_seen_ms.unwrap_or_default().max(member.since_ms);
    let unseen_ms = facts.now_ms.saturating_sub(seen_ms);
    (meets_all && !member.linked && seen_ms > 0 && unseen_ms >= ABSENT_MS).then_some(unseen_ms)
}

/// Counts the other members that are `linked`, `unlinked` and `absent`. An open network has none.
pub(in crate::api) fn members_by_state(facts: &Facts, running: &Running) -> BTreeMap<String, u64> {
    let Some(report) = facts
        .overlay
        .as_ref()
        .filter(|report| report.owner.is_some())
    else {
        return BTreeMap::new();
    };
    let mut counts =
        BTreeMap::from(["linked", "unlinked", "absent"].map(|state| (state.to_owned(), 0)));
    for member in others(report) {
        let state = match absence_ms(facts, running, report, member) {
            Some(_) => "absent",
            None if member.linked => "linked",
            None => "unlinked",
        };
        *counts.entry(state.to_owned()).or_default() += 1;
    }
    counts
}

fn absent(facts: &Facts, report: &OverlayReport) -> Option<Step> {
    let running = facts.running.as_ref()?;
    let absences = Vec::from_iter(others(report).filter_map(|member| {
        let unseen_ms = absence_ms(facts, running, report, member)?;
        Some(format!("{} for {}", member.did, span(unseen_ms)))
    }));
    (!absences.is_empty()).then(|| {
        let found = format!("this node has not seen {}", list(absences, ", "));
        let meaning = "a lost or retired device keeps its access until it is removed";
        let next = format!(
            "`{overlane} member list -v` has the dates; the owner or an administrator can run `{overlane} member remove NAME`",
            overlane = facts.overlane
        );
        let step = Step::good("absent", "look for members that are long gone", found);
        step.but(Severity::Routine, meaning, next)
    })
}

fn refused(code: &str, nodes: &[&RefusedNodeReport], overlane: &str) -> Step {
    let names = nodes.iter().map(|node| match &node.claimed_name {
        Some(name) => format!("{} (calls itself {name})", node.did),
        None => node.did.clone(),
    });
    let found = format!(
        "{} with {code}: {}",
        counted(nodes.len(), "node"),
        list(names, ", ")
    );
    let next = match code {
        "overlay/invitation_expired" => Some(format!(
            "if they are yours, `{overlane} member extend ID --expires 365d` or `{overlane} member readmit DID`"
        )),
        "overlay/invitation_used" => Some(format!(
            "if they are yours, raise the total with `{overlane} member extend ID --expires 7d --uses NUMBER`, or `{overlane} member readmit DID`"
        )),
        // A revoked ticket cannot be extended. One that a restore has closed has a step of its own.
        "overlay/invitation_revoked" => Some(format!(
            "if they are yours, `{overlane} member readmit DID`, or give them a new ticket"
        )),
        REMOVED => None,
        NOT_MEMBER | "overlay/other_overlay" => {
            Some("if they are yours, stop them or give them a new ticket".to_owned())
        }
        _ => to_do(code, overlane),
    };
    let meaning = match code {
        REMOVED => {
            "they were removed and still dial; if they are yours, stop them or give them a new ticket"
        }
        _ => "this node has refused their links in the last day, so their messages wait",
    };
    // Refusing a removed member is the purpose of its removal.
    let severity = if code == REMOVED {
        Severity::Routine
    } else {
        Severity::Past
    };
    Step::good("refused", "look for refused nodes", found).but(severity, meaning, next)
}

/// The members that a shared ticket of this node admitted after an administrator had closed it, and before that news arrived.
fn late_admissions(facts: &Facts) -> Option<Step> {
    let team = facts.membership.as_ref()?;
    let mut late = Vec::new();
    for issued in team.invitations() {
        if !issued.is_closed() || issued.tags.is_empty() {
            continue;
        }
        let mut entries = Vec::from_iter(team.names().entries());
        entries.retain(|entry| entry.enrolment.ticket == Some(issued.id()));
        let closed_ms = entries.iter().map(|entry| entry.closed_ms).max();
        let closed_ms = closed_ms.unwrap_or_default();
        // An admission bears its ticket's date, so only the name that came with it tells the time.
        entries.retain(|entry| {
            let is_late = !entry.is_ordered && (1..entry.since_ms).contains(&closed_ms);
            is_late && team.check(entry.account).is_ok()
        });
        late.extend(entries.iter().map(|entry| entry.account.to_string()));
    }
    if late.is_empty() {
        return None;
    }
    let found = format!(
        "a shared ticket admitted {} after a removal had closed it",
        list(late, ", ")
    );
    let meaning = "this node learnt of the removal too late, so the removed machine may be back with a new account";
    let next = format!(
        "remove each that is not yours with `{} member remove NAME`, and then revoke the ticket",
        facts.overlane
    );
    let step = Step::good("ticket", "check the shared tickets", found);
    Some(step.but(Severity::Warning, meaning, next))
}

fn ticket(issued: &InvitationReport, overlane: &str) -> Option<Step> {
    let (id, at) = (&issued.id, instant(issued.expires_ms));
    let (end, meaning) = match issued.warning.as_deref()? {
        "expiring" => (
            format!("expires {at}"),
            "devices that first link after that are refused",
        ),
        "closed" => (
            "was closed by a restore or a removal".to_owned(),
            "new devices are refused; do not reopen it if a removed member has it, or if you revoked it after the backup",
        ),
        _ => (format!("expired {at}"), "new devices are refused"),
    };
    let next = format!(
        "`{overlane} member extend {id} --expires 365d`, or `{overlane} member revoke {id}` if all have joined"
    );
    let step = Step::good(
        "ticket",
        "check the shared tickets",
        format!("the shared ticket {id} {end}"),
    );
    Some(step.but(Severity::Warning, meaning, next))
}
