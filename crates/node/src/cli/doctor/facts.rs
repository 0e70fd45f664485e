//! Gets the node's list of checks. If the node is stopped, the facts are gathered here instead.

use std::sync::Arc;

use overlane_daemon::api::checks::{self, Facts, Step};
use overlane_daemon::api::operations as op;
use overlane_node::home::Home;

use super::failed;
use crate::cli::output::{Failure, Output, names};
use crate::cli::request::send;
use crate::cli::{depths, members};

pub(super) fn of_running(home: &Home, output: &Output) -> Result<Vec<Step>, Failure> {
    let call = op::LIST_CHECKS.call().param("command", &output.overlane);
    Ok(send(home, call)?.checks)
}

/// Opens the stores of a stopped node, except for the `damaged` ones.
pub(super) fn of_stopped(home: &Home, damaged: &[Step], output: &Output) -> Vec<Step> {
    let is_intact = |store: &str| damaged.iter().all(|step| step.step != store);
    let (mut facts, mut steps) = of_home(home, output);
    if is_intact("queues") {
        match depths::of_stopped(home) {
            Ok(stats) => facts.stopped_queues = stats.map(Into::into),
            Err(failure) => {
                let meaning = "the node would start, but not send or receive messages";
                steps.push(failed(
                    "queues",
                    "check the queue store",
                    &failure,
                    meaning,
                    output,
                ));
            }
        }
    }
    if is_intact("references") {
        let calls = home.fatal_calls().into_iter().flatten();
        facts.fatal_calls = calls.map(Into::into).collect();
    }
    steps.extend(checks::list(&facts));
    steps
}

/// The facts about contacts and members, and a failed step if the membership cannot be read.
fn of_home(home: &Home, output: &Output) -> (Facts, Vec<Step>) {
    let (mut facts, mut steps) = (with_contacts(home, output), Vec::new());
    facts.membership = home.read_membership().ok().flatten().map(Arc::new);
    // Only the review of a restore needs each member's details.
    match members::load(home, home.restore_review().is_some()) {
        Ok(report) => facts.overlay = Some(report),
        Err(failure) => {
            let (tried, meaning) = ("check this node's membership", "the node cannot start");
            steps.push(failed("overlay", tried, &failure, meaning, output));
        }
    }
    // Loading the members has refreshed the home's copy of a database's mark.
    facts.is_suspended = home.is_suspended();
    (facts, steps)
}

fn with_contacts(home: &Home, output: &Output) -> Facts {
    let mut facts = Facts::new(home, &output.overlane);
    facts.contacts = names::load(home).unwrap_or_default().list();
    facts
}

/// Delivery to and from one peer.
pub(super) fn delivery_to(home: &Home, did: &str, output: &Output) -> Result<Vec<Step>, Failure> {
    let check = |queues| checks::of_peer(&with_contacts(home, output), queues, did);
    Ok(depths::of_running(home)?.map(check).unwrap_or_default())
}
