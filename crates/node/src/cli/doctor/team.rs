//! Published names: those that have moved, members without one, and an owner that has stopped publishing.

use overlane_node::api::OverlayReport;
use overlane_node::home::Home;

use super::{Finding, Step};
use crate::cli::depths::list;

pub(super) fn steps(home: &Home, report: &OverlayReport, overlane: &str) -> Vec<Step> {
    let saved = home.read_membership().ok().flatten();
    let Some(membership) = saved.filter(|saved| !saved.names().is_empty()) else {
        return Vec::new();
    };
    let (names, mut steps) = (membership.names(), Vec::new());
    let mut warn = |found: String, meaning: &'static str, remedy: String| {
        let step = Step::good("team", "check the published names", found);
        steps.push(step.but(Finding::Warning, meaning, remedy));
    };
    let moved = Vec::from_iter(names.iter().filter(|held| held.moved_from.is_some()));
    if !moved.is_empty() {
        warn(
            list(
                moved
                    .iter()
                    .map(|held| format!("the name {} has moved to {}", held.name, held.account)),
                "; ",
            ),
            "this node knew another account by that name, and refuses to use it",
            format!("if the owner confirms the move, `{overlane} member accept NAME`"),
        );
    }
    let is_confined = |did: &String| {
        report
            .invitations
            .iter()
            .any(|issued| issued.confined && issued.admitted.contains(did))
    };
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
            && !is_confined(&member.did)
    });
    if !unnamed.is_empty() {
        warn(
            format!(
                "no name is published for {}",
                list(unnamed.iter().map(|member| member.did.clone()), ", ")
            ),
            "a member gets none if it gave none, if its name is taken or hexadecimal, or if an administrator admitted it",
            "on the owner's node, `overlane member rename MEMBER NAME`".to_owned(),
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
