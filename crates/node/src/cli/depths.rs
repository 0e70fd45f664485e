//! Queue depths for `status`, `bounds` and `doctor`.

use std::time::Duration;

use indicatif::HumanDuration;
use overlane_node::api::{
    AppDepthReport, AppReport, BacklogReport, Client, DeliveryReport, DepthReport,
    FullStatusReport, SqlReport, counted,
};
use overlane_node::contacts::ContactList;
use overlane_node::delivery::QueueStats;
use overlane_node::home::{Home, Sources};

use super::output::{Failure, Text, names, size};
use super::{ask, only_if_running};

/// Peers in one human-readable list, at most. `status --json` has all of them.
const LISTED_MAX: usize = 10;

/// `None` if no daemon runs, or if it has no queue store.
pub(super) fn of_running(home: &Home) -> Result<Option<DeliveryReport>, Failure> {
    let client = Client::of(home);
    let status =
        ask(async { only_if_running(client.get::<FullStatusReport>("/v1/status").await) })?;
    Ok(status.and_then(|it| it.delivery))
}

pub(super) fn of_stopped(home: &Home) -> Result<Option<QueueStats>, Failure> {
    let settings = home.settings(&Sources::of_process())?;
    Ok(home.queue_stats(settings.extended.queues)?)
}

fn messages(count: u64, oldest_age_ms: u64) -> String {
    let age = HumanDuration(Duration::from_millis(oldest_age_ms));
    match count {
        0 => "empty".to_owned(),
        _ => format!("{}, oldest {age}", counted(count, "message")),
    }
}

pub(super) fn depth(of: &DepthReport) -> String {
    let (used, budget) = (size(of.bytes), size(of.max_bytes));
    format!(
        "{}, {used} of {budget}",
        messages(of.messages, of.oldest_age_ms)
    )
}

/// An application's outbox and receive queue, with what holds them up.
pub(super) fn of_app(app: &AppReport) -> (String, String) {
    let depth = |of: &AppDepthReport| {
        let (used, budget) = (size(of.bytes), size(of.max_bytes));
        format!("{}, {used} of {budget}", counted(of.messages, "message"))
    };
    let (mut outbox, mut queue) = (depth(&app.outbox), depth(&app.queue));
    if let Some(code) = &app.problem {
        outbox += &format!(" ({code})");
    }
    if !app.blocked_senders.is_empty() {
        let senders = list(app.blocked_senders.iter().cloned(), ", ");
        queue += &format!(", full for {senders}");
    }
    (outbox, queue)
}

/// The senders that are blocked in namespaces that no application has declared. An older daemon
/// does not report them separately, so all blocked senders are used if no application is listed.
pub(super) fn undeclared_senders(report: &DeliveryReport) -> &[String] {
    match report.apps.is_empty() {
        true => &report.blocked_senders,
        false => &report.blocked_undeclared,
    }
}

pub(super) fn backlog(of: &BacklogReport) -> String {
    format!("to {}: {}", of.to, messages(of.messages, of.oldest_age_ms))
}

/// What to do with the pending messages to a removed member. The commands have its DID, because its name may lead to
/// its replacement by the time that they run.
pub(super) fn move_or_cancel(did: &str, overlane: &str) -> String {
    let successor = names::look_up(did, ContactList::former_name);
    let successor = successor.as_deref().unwrap_or("NEW");
    // After a space, the output would show a name for the DID.
    format!(
        "`{overlane} outbox move --from={did} --to {successor} --unconfirmed` sends them to the member that replaces it, and \
         `outbox cancel --to={did}` drops them; a readmission would deliver them"
    )
}

/// The backlog in the tables of the SQL functions.
pub(super) fn in_sql(of: &SqlReport) -> String {
    format!(
        "to send: {}; to receive: {}; {} parked",
        messages(of.pending, of.pending_age_ms),
        messages(of.waiting, of.waiting_age_ms),
        of.parked
    )
}

/// The first few items, and a count of the rest.
fn first_few(items: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut items = items.into_iter();
    let mut shown: Vec<_> = items.by_ref().take(LISTED_MAX).collect();
    let rest = items.count();
    shown.extend((rest > 0).then(|| format!("and {rest} more")));
    shown
}

/// Joins the first few items, and counts the rest.
pub(super) fn list(items: impl IntoIterator<Item = String>, separator: &str) -> String {
    first_few(items).join(separator)
}

/// Both queues, with everything that holds them up.
pub(super) fn summary(report: &DeliveryReport) -> Text {
    if let Some(cause) = &report.failed {
        return Text::new(format_args!("{} ({})", cause.message, cause.error));
    }
    let indented = |lines: Vec<String>| lines.iter().map(|line| format!("  {line}")).collect();
    let backlogs = report.destinations.iter().map(|it| match &it.problem {
        Some(code) => format!("{} ({code})", backlog(it)),
        None => backlog(it),
    });
    let mut text = Text::new(format_args!("outbox: {}", depth(&report.outbox)));
    text.append(indented(first_few(backlogs)))
        .line(format_args!("receive queue: {}", depth(&report.queue)));
    if report.leased + report.parked > 0 {
        text.line(format_args!(
            "  {} leased, {} parked",
            report.leased, report.parked
        ));
    }
    if report.retrying > 0 {
        text.line(format_args!("  {} waiting for a retry", report.retrying));
    }
    if report.disk_full {
        text.line("  the disk is full or nearly full, so new messages wait");
    }
    let blocked = undeclared_senders(report).iter();
    text.append(indented(first_few(
        blocked.map(|it| format!("full for sender {it}")),
    )));
    for app in &report.apps {
        let (outbox, queue) = of_app(app);
        text.line(format_args!("application {}", app.name))
            .line(format_args!("  outbox: {outbox}"))
            .line(format_args!("  receive queue: {queue}"));
    }
    text
}
