//! The team's directory: unusable names, members without one, and names and tags that only this node has.

use overlane_core::Did;
use overlane_runtime::membership::{Membership, PublishedName};

use super::words::list;
use super::{Facts, Severity, Step};
use crate::api::counted;

pub(super) fn steps(facts: &Facts) -> Vec<Step> {
    let Some(team) = facts.membership.as_deref() else {
        return Vec::new();
    };
    let governs = team.is_owner() || team.is_admin();
    let local = if governs {
        facts.contacts.unpublished(team)
    } else {
        Vec::new()
    };
    let names = team
        .names()
        .iter()
        .filter_map(|held| unusable(held, facts, team));
    names
        .chain(unpublished(&local, facts))
        .chain(unnamed(&local, facts, team))
        .collect()
}

fn warning(found: String, meaning: &'static str, remedy: String) -> Step {
    Step::good("team", "check the directory", found).but(Severity::Routine, meaning, remedy)
}

/// How to run a command that needs an administrator.
fn as_admin(command: &str, facts: &Facts, team: &Membership) -> String {
    if team.is_owner() || team.is_admin() {
        return format!("`{} {command}`", facts.overlane);
    }
    format!("`overlane {command}` on the owner's node or an administrator's")
}

fn unusable(held: &PublishedName, facts: &Facts, team: &Membership) -> Option<Step> {
    let PublishedName { name, account, .. } = held;
    if let Some(rival) = held.rival {
        return Some(
            warning(
                format!("the name {name} is given to {account} and to {rival}"),
                "two administrators gave it at the same time, so it leads to neither",
                as_admin(&format!("member rename {rival} NAME"), facts, team),
            )
            .in_brief(format!("two members have the name {name}")),
        );
    }
    facts.contacts.moved_name(*account)?;
    Some(warning(
        format!("the name {name} has moved to {account}"),
        "this node knew another account by that name, and refuses to use it",
        format!(
            "if an administrator confirms the move, `{} member accept {name}`",
            facts.overlane
        ),
    ))
}

fn unpublished(local: &[Did], facts: &Facts) -> Option<Step> {
    (!local.is_empty()).then(|| {
        warning(
            format!(
                "only this node has the names or tags of {}",
                counted(local.len(), "member")
            ),
            "if this node is lost, they are lost too, unless a backup has them",
            format!(
                "`{} member import` publishes them to all members that are not confined",
                facts.overlane
            ),
        )
        .in_brief("losing this node would lose its members' names and tags; `{overlane} member import` publishes them".to_owned())
    })
}

fn unnamed(local: &[Did], facts: &Facts, team: &Membership) -> Option<Step> {
    let mut unnamed = Vec::from_iter(team.roster().entries().map(|(did, _)| did));
    unnamed.retain(|&did| {
        // A member is told only if it has colleagues with names, which an overlay from an earlier release may lack.
        let is_own = did == team.account() && team.names().iter().nth(1).is_some();
        (team.is_owner() || is_own)
            && did != team.owner()
            && team.check(did).is_ok()
            && team
                .names()
                .entry(did)
                .is_none_or(|entry| entry.name.is_empty())
            && !team.confines(did)
            && !local.contains(&did)
    });
    let first = unnamed.first()?;
    Some(warning(
        format!(
            "no name is published for {}",
            list(unnamed.iter().map(Did::to_string), ", ")
        ),
        "a member gets none if it gave none, or if its name is taken or hexadecimal",
        as_admin(&format!("member rename {first} NAME"), facts, team),
    ))
}
