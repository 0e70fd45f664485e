//! Queue depths for `status`, `bounds` and `doctor`.

use overlane_daemon::api::checks::words::{self, depth, first_few};
pub(super) use overlane_daemon::api::checks::words::{backlog, in_sql, list, of_app};
use overlane_daemon::api::{DeliveryReport, operations as op};
use overlane_node::delivery::QueueStats;
use overlane_node::home::{Home, Sources};

use super::output::{Failure, Text, names};
use super::request::send_if_running;

/// `None` if no daemon runs, or if it has no queue store.
pub(super) fn of_running(home: &Home) -> Result<Option<DeliveryReport>, Failure> {
    let status = send_if_running(home, op::STATUS)?;
    Ok(status.and_then(|it| it.delivery))
}

pub(super) fn of_stopped(home: &Home) -> Result<Option<QueueStats>, Failure> {
    let settings = home.settings(&Sources::of_process())?;
    Ok(home.queue_stats(settings.config.queues)?)
}

/// What to do with the pending messages to a removed member.
pub(super) fn move_or_cancel(did: &str, overlane: &str) -> String {
    words::move_or_cancel(did, &names::current().unwrap_or_default(), overlane)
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
    let blocked = report.blocked_undeclared.iter();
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
