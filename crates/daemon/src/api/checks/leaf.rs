//! Whether a leaf is reachable, and whether a ring node lacks links to its neighbours or refuses leaves.

use super::words::{role_summary, to_do};
use super::{Facts, Running, Severity, Step, peers};
use crate::api::{LeafReport, NeighbourReport, RoleReport, StatusReport, counted};

/// The node's position in the ring or its registration as a leaf, and its limit on leaves.
pub(super) fn steps(facts: &Facts, running: &Running) -> Vec<Step> {
    let (status, overlane) = (&running.status, facts.overlane.as_str());
    let position = match &status.role.leaf {
        Some(leaf) => registration(status, leaf, overlane),
        None => unlinkable(&status.role, overlane).unwrap_or_else(|| neighbours(status, overlane)),
    };
    std::iter::once(position)
        .chain(limit(&status.role, overlane))
        .collect()
}

fn registration(status: &StatusReport, leaf: &LeafReport, overlane: &str) -> Step {
    let tried = "check the leaf's gateway and registration";
    let step = Step::good("leaf", tried, role_summary(&status.role));
    let next = leaf
        .refusals
        .first()
        .and_then(|cause| to_do(&cause.error, overlane));
    match (&leaf.gateway, leaf.registrars.is_empty()) {
        (None, _) => {
            let meaning = "a leaf needs a link to a ring node to send and receive";
            // A device is often offline, so only a refusal raises an alert.
            let (severity, brief) = match peers::refusal(status) {
                Some(refusal) => (Severity::Warning, refusal),
                None => (
                    Severity::Routine,
                    "this leaf has no gateway, so its messages wait".to_owned(),
                ),
            };
            step.but(severity, meaning, next).in_brief(brief)
        }
        (_, true) => {
            let meaning =
                "this leaf can send, but only the nodes that it is linked to can reach it";
            step.but(Severity::Warning, meaning, next)
        }
        (_, false) => step,
    }
}

fn neighbours(status: &StatusReport, overlane: &str) -> Step {
    let none = |it: &&NeighbourReport| it.link == "none";
    let known = status.neighbours.len();
    let unreached = status.neighbours.iter().filter(none).count();
    let found = format!("{}, {unreached} unreachable", counted(known, "neighbour"));
    let step = Step::good("ring", "list the ring neighbours", found);
    match (status.links.is_empty(), unreached) {
        (false, 0) => step,
        (true, _) => step.but(
            Severity::Routine,
            "without a link, no other node is reachable",
            None,
        ),
        (false, _) => step.but(
            Severity::Routine,
            "the ring usually repairs itself within a minute",
            format!("{} peer list", overlane),
        ),
    }
}

/// Names the neighbours that a ring node cannot link to, and says what follows from that.
fn unlinkable(role: &RoleReport, overlane: &str) -> Option<Step> {
    let mut found = role_summary(role);
    if !role.unlinkable.is_empty() {
        found += &format!("; no link opens to {}", role.unlinkable.join(", "));
    }
    let step = Step::good("ring", "check the links to the ring neighbours", found);
    let peers = format!("{} peer list", overlane);
    let (meaning, next, brief) = match (&role.detached, role.unlinkable.len()) {
        (None, 0) => return None,
        (None, 2..) => (
            "NATs or firewalls separate this node from several neighbours, so some routes need a detour or fail",
            format!(
                "open this node's UDP port, or upgrade those nodes; see also `{overlane} config explain routing`"
            ),
            Some("it cannot link to several ring neighbours, so some routes may fail"),
        ),
        (Some(detached), _) if detached.gateway.is_none() => (
            "this node reaches only the nodes that it is linked to",
            peers,
            Some("this node has no gateway, so it reaches only linked nodes"),
        ),
        (Some(detached), _) if detached.registrars.is_empty() => (
            "only nodes that know its gateway can reach this node",
            peers,
            None,
        ),
        _ => return Some(step),
    };
    Some(
        step.but(Severity::Warning, meaning, next)
            .in_brief(brief.map(str::to_owned)),
    )
}

/// How many leaves a ring node serves, and whether it has just refused any.
fn limit(role: &RoleReport, overlane: &str) -> Option<Step> {
    if role.leaf.is_some() || role.leaves.is_empty() && role.refusing.is_none() {
        return None;
    }
    let tried = "compare the linked leaves with their limit";
    let (leaves, max) = (role.leaves.len(), role.leaves_max);
    let found = format!("serving {leaves} of at most {max} leaves (leaves.max)");
    let Some(code) = &role.refusing else {
        return Some(Step::good("leaves", tried, found));
    };
    let meaning = match code.as_str() {
        "link/share_full" => {
            "nodes behind one address get half of the links, unless they are members of a private overlay; the others keep retrying"
        }
        _ => "the refused nodes cannot send or receive through this one; they keep retrying",
    };
    let next = format!(
        "raise the limit with `{overlane} config set leaves.max NUMBER`, and restart the node"
    );
    let step = Step::good("leaves", tried, format!("{found}; refusing more ({code})"));
    let brief = format!("further nodes are refused ({code}): see leaves.max");
    Some(step.but(Severity::Warning, meaning, next).in_brief(brief))
}
