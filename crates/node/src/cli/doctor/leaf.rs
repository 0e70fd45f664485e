//! Whether a leaf is reachable, and whether a ring node lacks links to its neighbours or refuses leaves.

use overlane_node::api::{Client, FullPeersReport, RoleReport};
use overlane_node::home::Home;

use super::super::explain::to_do;
use super::super::output::Output;
use super::super::{ask, only_if_running, role};
use super::{Finding, Step};

/// Adds the step about the node's limit on leaves. On a leaf, replaces the step about ring
/// neighbours with one about its registration.
pub(super) fn adapt(steps: &mut Vec<Step>, home: &Home, output: &Output) {
    let client = Client::of(home);
    let report = ask(async { only_if_running(client.get::<FullPeersReport>("/v1/peers").await) });
    let role = report.ok().flatten().map(|it| it.role).unwrap_or_default();
    steps.extend(limit(&role, output));
    if role
        .detached
        .as_ref()
        .is_some_and(|detached| detached.gateway.is_some())
    {
        // Its probes are expected to fail, and cost no message.
        for step in steps.iter_mut().filter(|step| step.step == "ways") {
            *step = Step::good("ways", step.tried.clone(), step.found.clone());
        }
    }
    let Some(ring) = steps.iter_mut().find(|step| step.step == "ring") else {
        return;
    };
    let Some(leaf) = &role.leaf else {
        if let Some(step) = unlinkable(&role, output) {
            *ring = step;
        }
        return;
    };
    let tried = "check the leaf's gateway and registration";
    let step = Step::good("leaf", tried, role::summary(&role));
    let refusal = leaf.refusals.first();
    let next = refusal.and_then(|cause| to_do(&cause.error, &output.overlane));
    let meaning = match (&leaf.gateway, leaf.registrars.is_empty()) {
        (None, _) => "a leaf needs a link to a ring node to send and receive",
        (_, true) => "this leaf can send, but only the nodes that it is linked to can reach it",
        (_, false) => return *ring = step,
    };
    *ring = step.but(Finding::Warning, meaning, next);
}

/// Names the neighbours that a ring node cannot link to, and says what follows from that.
fn unlinkable(role: &RoleReport, output: &Output) -> Option<Step> {
    let mut found = role::summary(role);
    if !role.unlinkable.is_empty() {
        found += &format!("; no link opens to {}", role.unlinkable.join(", "));
    }
    let step = Step::good("ring", "check the links to the ring neighbours", found);
    let peers = format!("{} peer list", output.overlane);
    let (meaning, next) = match (&role.detached, role.unlinkable.len()) {
        (None, 0) => return None,
        (None, 2..) => (
            "NATs or firewalls separate this node from several neighbours, so some routes need a detour or fail",
            format!(
                "open this node's UDP port, or upgrade those nodes; see also: {} config explain routing",
                output.overlane
            ),
        ),
        (Some(detached), _) if detached.gateway.is_none() => (
            "this node reaches only the nodes that it is linked to",
            peers,
        ),
        (Some(detached), _) if detached.registrars.is_empty() => (
            "only nodes that know its gateway can reach this node",
            peers,
        ),
        _ => return Some(step),
    };
    Some(step.but(Finding::Warning, meaning, next))
}

/// How many leaves a ring node serves, and whether it has just refused any.
fn limit(role: &RoleReport, output: &Output) -> Option<Step> {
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
        "raise the limit and restart the node: {} config set leaves.max NUMBER",
        output.overlane
    );
    let step = Step::good("leaves", tried, format!("{found}; refusing more ({code})"));
    Some(step.but(Finding::Warning, meaning, next))
}
