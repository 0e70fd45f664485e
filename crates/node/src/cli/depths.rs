//! Queue depths for `status`, `bounds` and `doctor`.

use std::time::Duration;

use indicatif::{HumanBytes, HumanDuration};
use overlane_node::api::{
    BacklogReport, Client, DeliveryReport, DepthReport, FullStatusReport, counted,
};
use overlane_node::delivery::QueueStats;
use overlane_node::home::{Home, Sources};

use super::output::Failure;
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
    let (used, budget) = (HumanBytes(of.bytes), HumanBytes(of.max_bytes));
    format!(
        "{}, {used} of {budget}",
        messages(of.messages, of.oldest_age_ms)
    )
}

pub(super) fn backlog(of: &BacklogReport) -> String {
    format!("to {}: {}", of.to, messages(of.messages, of.oldest_age_ms))
}

/// Joins the first few items, and counts the rest.
pub(super) fn list(items: impl IntoIterator<Item = String>, separator: &str) -> String {
    let mut items = items.into_iter();
    let mut shown: Vec<_> = items.by_ref().take(LISTED_MAX).collect();
    let rest = items.count();
    shown.extend((rest > 0).then(|| format!("and {rest} more")));
    shown.join(separator)
}

/// Both queues, with everything that holds them up.
pub(super) fn summary(report: &DeliveryReport) -> String {
    if let Some(cause) = &report.failed {
        return format!("{} ({})", cause.message, cause.error);
    }
    let mut text = format!("outbox: {}", depth(&report.outbox));
    if !report.destinations.is_empty() {
        let lines = report.destinations.iter().map(|it| match &it.problem {
            Some(code) => format!("{} ({code})", backlog(it)),
            None => backlog(it),
        });
        text += &format!("\n  {}", list(lines, "\n  "));
    }
    text += &format!("\nreceive queue: {}", depth(&report.queue));
    if report.leased + report.parked > 0 {
        text += &format!("\n  {} leased, {} parked", report.leased, report.parked);
    }
    if !report.blocked_senders.is_empty() {
        let lines = report
            .blocked_senders
            .iter()
            .map(|it| format!("full for sender {it}"));
        text += &format!("\n  {}", list(lines, "\n  "));
    }
    text
}
