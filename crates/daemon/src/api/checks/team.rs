//! Published names: those that have moved, members without one, and an owner that has stopped publishing.

use std::collections::BTreeSet;

use super::words::list;
use super::{Facts, Severity, Step};
use crate::api::OverlayReport;

pub(super) fn steps(facts: &Facts, report: &OverlayReport) -> Vec<Step> {
    let (contacts, overlane) = (&facts.contacts, facts.overlane.as_str());
    let membership = facts.membership.as_ref();
    let Some(membership) = membership.filter(|membership| !membership.names().is_empty()) else {
        return Vec::new();
    };
    let (names, mut steps) = (membership.names(), Vec::new());
    let mut warn = |found: String, meaning: &'static str, remedy: String| {
        let step = Step::good("team", "check the published names", found);
        steps.push(step.but(Severity::Routine, meaning, remedy));
    };
    for held in names.iter() {
        let Some(name) = contacts.moved_name(held.account) else {
            continue;
        };
        let mut remedy =
            format!("if the owner confirms the move, `{overlane} member accept {name}`");
        let meaning = match contacts.resolve(&name, []) {
            Ok(found) if found.did == held.account => continue,
            Ok(_) => {
                if contacts.refuse_conflict(&name).is_ok() {
                    remedy += &format!(" and `{overlane} contact remove {name}`");
                }
                "on this node, the name still leads to a contact, which is another account"
            }
            Err(_) => "this node knew another account by that name, and refuses to use it",
        };
        warn(
            format!("the name {name} has moved to {}", held.account),
            meaning,
            remedy,
        );
    }
    let confining = report.invitations.iter().filter(|issued| issued.confined);
    let confined = BTreeSet::from_iter(confining.flat_map(|issued| &issued.admitted));
    let mut unnamed = Vec::from_iter(
        report
            .members
            .iter()
            .filter(|member| member.state == "member"),
    );
    unnamed.retain(|member| {
        let is_relevant = |did| membership.is_owner() || did == membership.account();
        member
            .did
            .parse()
            .is_ok_and(|did| is_relevant(did) && names.held_by(did).is_none())
            && !confined.contains(&member.did)
    });
    if let Some(first) = unnamed.first() {
        let program = if membership.is_owner() {
            overlane
        } else {
            "overlane"
        };
        warn(
            format!(
                "no name is published for {}",
                list(unnamed.iter().map(|member| member.did.clone()), ", ")
            ),
            "a member gets none if it gave none, if its name is taken or hexadecimal, or if an administrator admitted it",
            format!(
                "on the owner's node, `{program} member rename {} NAME`",
                first.did
            ),
        );
    }

    if membership.is_owner() && report.publishes_names == Some(false) {
        warn(
            "the overlay has published names, but overlay.names is off".to_owned(),
            "new members and renames are not published",
            format!("`{overlane} config set overlay.names true`, and restart the node"),
        );
    }
    steps
}
