//! Whether a leaf is reachable.

use overlane_node::api::{Client, FullPeersReport};
use overlane_node::home::Home;

use super::super::explain::to_do;
use super::super::output::Output;
use super::super::{ask, only_if_running, role};
use super::{Finding, Step};

/// On a leaf, replaces the step about ring neighbours with one about its registration.
pub(super) fn adapt(steps: &mut [Step], home: &Home, output: &Output) {
    let client = Client::of(home);
    let report = ask(async { only_if_running(client.get::<FullPeersReport>("/v1/peers").await) });
    let leaf = report.ok().flatten().and_then(|it| it.role.leaf);
    let (Some(leaf), Some(ring)) = (leaf, steps.iter_mut().find(|it| it.step == "ring")) else {
        return;
    };
    let tried = "check the leaf's gateway and registration";
    let step = Step::good("leaf", tried, role::leaf_summary(&leaf));
    let refusal = leaf.refusals.first();
    let next = refusal.and_then(|cause| to_do(&cause.error, &output.overlane));
    let meaning = match (&leaf.gateway, leaf.registrars.is_empty()) {
        (None, _) => "a leaf needs a link to a ring node to send and receive",
        (_, true) => "this leaf can send, but only the nodes that it is linked to can reach it",
        (_, false) => return *ring = step,
    };
    *ring = step.but(Finding::Warning, meaning, next);
}
