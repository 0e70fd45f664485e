//! Checks of mail: its store, its holders, custody, and an end-to-end probe.

use std::time::{Duration, Instant};

use axum::http::Method;
use overlane_node::api::{Client, FullPeersReport, InboxReport, ProbeReport};
use overlane_node::home::Home;

use super::super::inbox::{is_full, mailbox_full};
use super::super::output::{Failure, Output};
use super::super::{ask, only_if_running, request};
use super::{Finding, Step};
use overlane_node::api::counted;

/// How long a linked node may take to find its holders and ask them for mail.
const HOLDERS_WAIT: Duration = Duration::from_secs(5);

/// Lets a node that has just linked take its place in the ring, so that the checks report no passing state.
pub(super) fn await_holders(home: &Home) {
    let (client, started) = (Client::of(home), Instant::now());
    let is_joining = || {
        let report = ask(async { only_if_running(client.get::<InboxReport>("/v1/inbox").await) });
        let report = report
            .ok()?
            .filter(|report| report.has_store && report.failed.is_none())?;
        let is_settled = match report.holders.as_slice() {
            [] => serves_only_leaves(&client),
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
    let client = Client::of(home);
    let report = ask(async { only_if_running(client.get::<InboxReport>("/v1/inbox").await) })?;
    let Some(report) = report else {
        let meaning = "other nodes hold its mail, for 24 hours by default";
        return Ok(vec![Step::not_running(Finding::Bad, meaning, output)]);
    };
    let mut steps = vec![
        store(&report, output),
        holders(&report, &client),
        custody(&report, output),
    ];
    steps.extend(lost(home, output));
    steps.extend(declined(home, output));
    let tried = !report.holders.is_empty() && report.has_store && report.failed.is_none();
    // With custody full, a probe would fail whatever the state of the holders.
    if tried && report.custody < report.custody_max && !is_full(&report) {
        steps.push(probe(&client, output));
    }
    Ok(steps)
}

/// Checks only the holders and custody of a running node, without a probe.
pub(super) fn in_short(home: &Home, output: &Output) -> Result<Vec<Step>, Failure> {
    let client = Client::of(home);
    let report = ask(async { only_if_running(client.get::<InboxReport>("/v1/inbox").await) })?;
    let report = report.filter(|it| it.has_store && it.failed.is_none());
    Ok(report.map_or_else(Vec::new, |report| {
        let steps = [holders(&report, &client), custody(&report, output)];
        steps
            .into_iter()
            .chain(lost(home, output))
            .chain(declined(home, output))
            .collect()
    }))
}

fn lost(home: &Home, output: &Output) -> Option<Step> {
    let status = super::running_status(home).ok()??;
    let mails = status.mail.get("lost").filter(|mails| **mails > 0)?;
    let found = format!(
        "{} could not be admitted or decrypted",
        counted(*mails, "mail")
    );
    let meaning = "this follows a restore, a crash, a full disk or a wrong clock; outboxes send their \
                   messages again, but a single transaction is lost";
    let next = format!(
        "if the number still grows ten minutes later, stop the node and run `{} replay floor`",
        output.overlane
    );
    Some(Step::good("lost", "count unusable mail", found).but(Finding::Warning, meaning, next))
}

/// Warns on a server that has run out of room for copies, until its mail is collected.
fn declined(home: &Home, output: &Output) -> Option<Step> {
    let status = super::running_status(home).ok()??;
    let positive = |name: &str| status.mail.get(name).copied().filter(|number| *number > 0);
    let mails = positive("mails_here").and(positive("copies_declined"))?;
    let found = format!("had no room for {} since the start", counted(mails, "mail"));
    let meaning = "such mail arrives only while its sender or another holder is online";
    let next = crate::cli::explain::to_do("inbox/copies_full", &output.overlane);
    Some(
        Step::good("copies", "check the room for members' mail", found).but(
            Finding::Warning,
            meaning,
            next,
        ),
    )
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
            step.but(Finding::Bad, meaning, next)
        }
        (None, false) => step.but(Finding::Bad, "this node has no mail store", None),
        (None, true) => step,
    }
}

/// Whether the node has leaves and no ring neighbour. Leaves hold no mail, and need no holder to
/// reach their gateway.
fn serves_only_leaves(client: &Client) -> bool {
    let report = ask(async { only_if_running(client.get::<FullPeersReport>("/v1/peers").await) });
    matches!(report, Ok(Some(it)) if !it.role.leaves.is_empty() && it.peers.neighbours.is_empty())
}

fn holders(report: &InboxReport, client: &Client) -> Step {
    let all = report.holders.len();
    let drained = report.holders.iter().filter(|it| it.drained).count();
    let holders = counted(all, "mail holder");
    let is_collector = all == 0 && serves_only_leaves(client);
    let found = match (all, all.saturating_sub(drained)) {
        (0, _) if is_collector => {
            "none needed: its leaves keep their messages while it is offline".to_owned()
        }
        (0, _) => "no mail holders".to_owned(),
        (_, 0) => format!("{holders}; all mail is collected"),
        (_, left) => format!("{holders}; {left} may still have mail"),
    };
    let step = Step::good(
        "holders",
        "list the nodes that hold mail for this one",
        found,
    );
    if all == 0 && !is_collector {
        let meaning = "no other node stores mail for this one while it is offline";
        return step.but(Finding::Warning, meaning, None);
    }
    if drained < all {
        let meaning =
            "a holder has not answered and may still have mail; the node retries every minute";
        return step.but(Finding::Warning, meaning, None);
    }
    step
}

fn custody(report: &InboxReport, output: &Output) -> Step {
    let (held, most) = (report.custody, report.custody_max);
    let found = format!(
        "{held} of {most} mail slots in use, {} unread",
        report.waiting.len()
    );
    let step = Step::good(
        "custody",
        "count collected mail that is still unread",
        found,
    );
    let take = format!("{} inbox take --all", output.overlane);
    match is_full(report) {
        true => {
            let meaning = mailbox_full(report);
            step.but(Finding::Warning, meaning, take)
        }
        false if held > 0 => Step {
            next: Some(take),
            ..step
        },
        false => step,
    }
}

fn probe(client: &Client, output: &Output) -> Step {
    let tried = "store a test item with each holder and retrieve it";
    let answer = request::wait_for(client.call(Method::POST, "/v1/inbox/probe", &()));
    let report: ProbeReport = match answer {
        Ok(report) => report,
        Err(failure) => {
            let meaning = "the mail holders could not be tested";
            return Step::failed("probe", tried, &failure, meaning, output);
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
                Finding::Bad,
                "mail for this node may not be arriving",
                next.to_owned(),
            )
        }
        _ if back < all => {
            let meaning =
                "mail still arrives through the other holders; the rest may be offline or full";
            step.but(Finding::Warning, meaning, None)
        }
        _ => step,
    }
}
