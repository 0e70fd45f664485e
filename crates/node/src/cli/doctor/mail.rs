//! Checks of mail: its store, its holders, custody, and an end-to-end probe.

use std::time::{Duration, Instant};

use overlane_daemon::api::checks::words::is_full;
use overlane_daemon::api::{Client, InboxReport, ProbeReport, counted, operations as op};
use overlane_node::home::Home;

use super::super::output::{Failure, Output};
use super::super::request;
use super::{Severity, Step};

/// How long a linked node may take to find its holders and ask them for mail.
const HOLDERS_WAIT: Duration = Duration::from_secs(5);

/// Lets a node that has just linked take its place in the ring, so that the checks report no passing state.
pub(super) fn await_holders(home: &Home) {
    let started = Instant::now();
    let is_joining = || {
        let report = request::send_if_running(home, op::INBOX);
        let report = report
            .ok()?
            .filter(|report| report.has_store && report.failed.is_none())?;
        let is_settled = match report.holders.as_slice() {
            [] => serves_only_leaves(home),
            holders => is_full(&report) || holders.iter().all(|holder| holder.drained),
        };
        Some(
            !is_settled
                && super::running_status(home)
                    .ok()??
                    .links
                    .iter()
                    .any(|link| link.up),
        )
    };
    while is_joining() == Some(true) && started.elapsed() < HOLDERS_WAIT {
        std::thread::sleep(super::HEALTH_EVERY);
    }
}

/// Checks the mail of a running daemon.
pub(super) fn steps(home: &Home, output: &Output) -> Result<Vec<Step>, Failure> {
    await_holders(home);
    let report = request::send_if_running(home, op::INBOX)?;
    let Some(report) = report else {
        let meaning = "other nodes hold its mail, for 24 hours by default";
        return Ok(vec![super::not_running(Severity::Bad, meaning, output)]);
    };
    let mut steps = super::facts::of_running(home, output)?;
    steps.retain(|step| {
        let name = step.step.as_str();
        matches!(name, "holders" | "custody" | "lost" | "copies") || finds_disk_full(step)
    });
    steps.insert(0, store(&report, output));
    let tried = !report.holders.is_empty() && report.has_store && report.failed.is_none();
    // With custody or the disk full, a probe could fail whatever the state of the holders.
    let has_room = report.custody < report.custody_max && !is_full(&report);
    if tried && has_room && !steps.iter().any(finds_disk_full) {
        steps.push(probe(&Client::of(home), output));
    }
    Ok(steps)
}

/// A node with a full disk refuses mail although its mail store has not failed.
fn finds_disk_full(step: &Step) -> bool {
    matches!(step.step.as_str(), "disk" | "room") && step.is_failure()
}

fn store(report: &InboxReport, output: &Output) -> Step {
    let mails: u64 = report.inboxes.iter().map(|it| it.mails).sum();
    let found = format!(
        "holding {} for {}",
        counted(mails, "message"),
        counted(report.inboxes.len(), "other node")
    );
    let step = Step::good("store", "check the mail store", found);
    match (&report.failed, report.has_store) {
        (Some(cause), _) => {
            let meaning = format!("the node cannot store or collect mail: {cause}");
            let next = crate::cli::explain::to_do("inbox/store_failed", &output.overlane);
            step.but(Severity::Bad, meaning, next)
        }
        (None, false) => step.but(Severity::Bad, "this node has no mail store", None),
        (None, true) => step,
    }
}

/// Whether the node has leaves and no ring neighbour. Leaves hold no mail, and need no holder to
/// reach their gateway.
fn serves_only_leaves(home: &Home) -> bool {
    let report = request::send_if_running(home, op::PEERS);
    matches!(report, Ok(Some(it)) if !it.role.leaves.is_empty() && it.neighbours.is_empty())
}

fn probe(client: &Client, output: &Output) -> Step {
    let tried = "store a test item with each holder and retrieve it";
    let answer = request::wait_for(client.send(op::PROBE_INBOX));
    let report: ProbeReport = match answer {
        Ok(report) => report,
        Err(failure) => {
            let meaning = "the mail holders could not be tested";
            return super::failed("probe", tried, &failure, meaning, output);
        }
    };
    let back = report.holders.iter().filter(|it| it.taken_ms.is_some());
    let (back, all) = (back.count(), report.holders.len());
    let step = Step::good(
        "probe",
        tried,
        format!("{back} of {all} holders returned a test item"),
    );
    match back {
        0 => {
            let next = "after a restore or a recovery, test items are refused for five minutes; try again then";
            step.but(
                Severity::Bad,
                "mail for this node may not be arriving",
                next.to_owned(),
            )
        }
        _ if back < all => {
            let meaning =
                "mail still arrives through the other holders; the rest may be offline or full";
            step.but(Severity::Warning, meaning, None)
        }
        _ => step,
    }
}
