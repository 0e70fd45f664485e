//! The wording that the checks share with the command line: sizes, queues, roles and remedies.
#![allow(
    missing_docs,
    reason = "internal helpers, whose names say what they print"
)]

use std::time::Duration;

use indicatif::{HumanBytes, HumanDuration};
use overlane_core::catalogue::Entry;
use overlane_runtime::contacts::ContactList;

use crate::api::delivery::{ConsumerReport, ConsumersReport, JobReport};
use crate::api::{
    AppDepthReport, AppReport, BacklogReport, Cause, DepthReport, InboxReport, LeafReport,
    RoleReport, SqlReport, counted, instant,
};

/// The placeholder in a remedy for the command that selects the home.
pub const COMMAND: &str = "{overlane}";

/// The error codes that a node can report.
pub fn catalogue() -> impl Iterator<Item = &'static Entry> {
    let crates = [
        overlane_core::codes::ENTRIES,
        overlane_logs::codes::ENTRIES,
        overlane_relay::codes::ENTRIES,
        overlane_runtime::codes::POSTGRES,
        overlane_peer::codes::ENTRIES,
        overlane_link::codes::ENTRIES,
        overlane_home::codes::ENTRIES,
        overlane_runtime::codes::DELIVERY,
        overlane_runtime::codes::ENTRIES,
        crate::codes::ENTRIES,
    ];
    crates
        .into_iter()
        .chain(overlane_peer::codes::INHERITED)
        .flatten()
        .copied()
        .flatten()
}

/// An entry's remedy, as prose or a command. `overlane` is the command that selects the home.
pub fn remedy_of(entry: &Entry, overlane: &str) -> Option<String> {
    (!entry.to_do.is_empty()).then(|| entry.to_do.replace(COMMAND, overlane))
}

pub(super) fn to_do(code: &str, overlane: &str) -> Option<String> {
    remedy_of(catalogue().find(|entry| entry.code == code)?, overlane)
}

pub(super) fn meaning(code: &str) -> Option<&'static str> {
    Some(catalogue().find(|entry| entry.code == code)?.meaning)
}

/// The remedy for a failed dial. The peer's own code is more specific than "refused".
pub fn dial_remedy(cause: &Cause, overlane: &str) -> Option<String> {
    let theirs = code_in(&cause.message).and_then(|code| to_do(code, overlane));
    theirs.or_else(|| to_do(&cause.error, overlane))
}

pub fn renew_delegation(overlane: &str) -> String {
    format!(
        "run `{overlane} key request` here, `overlane key delegate REQUEST` on the machine with the account key, \
         then `{overlane} key accept DELEGATION` here"
    )
}

/// A size: `12 bytes`, `3.50 MiB`.
pub fn size(bytes: u64) -> String {
    match bytes {
        ..1024 => counted(bytes, "byte"),
        _ => HumanBytes(bytes).to_string().replace(".00 ", " "),
    }
}

/// A duration, rounded to the largest unit of which it has at least two.
pub fn span(ms: u64) -> String {
    let units = [
        (86_400_000, "days"),
        (3_600_000, "h"),
        (60_000, "min"),
        (1_000, "s"),
    ];
    let fits = |(unit, _): &(u64, &str)| ms >= 2 * unit || (*unit == 1_000 && ms == 1_000);
    let (unit, name) = units.into_iter().find(fits).unwrap_or((1, "ms"));
    format!("{} {name}", ms.saturating_add(unit / 2) / unit)
}

/// Peers in one human-readable list, at most. `status --json` has all of them.
const LISTED_MAX: usize = 10;

fn messages(count: u64, oldest_age_ms: u64) -> String {
    let age = HumanDuration(Duration::from_millis(oldest_age_ms));
    match count {
        0 => "empty".to_owned(),
        _ => format!("{}, oldest {age}", counted(count, "message")),
    }
}

pub fn depth(of: &DepthReport) -> String {
    let (used, budget) = (size(of.bytes), size(of.max_bytes));
    format!(
        "{}, {used} of {budget}",
        messages(of.messages, of.oldest_age_ms)
    )
}

/// An application's outbox and receive queue, with what holds them up.
pub fn of_app(app: &AppReport) -> (String, String) {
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

pub fn backlog(of: &BacklogReport) -> String {
    format!("to {}: {}", of.to, messages(of.messages, of.oldest_age_ms))
}

/// What to do with the pending messages to a removed member. The commands have its DID, because its name may lead to
/// its replacement by the time that they run.
pub fn move_or_cancel(did: &str, contacts: &ContactList, overlane: &str) -> String {
    let successor = did.parse().ok().and_then(|did| contacts.former_name(did));
    let successor = successor.as_deref().unwrap_or("NEW");
    // After a space, the output would show a name for the DID.
    format!(
        "`{overlane} outbox move --from={did} --to {successor} --unconfirmed` sends them to the member that replaces it, and \
         `{overlane} outbox cancel --to={did}` drops them; a readmission would deliver them"
    )
}

/// The backlog in the tables of the SQL functions.
pub fn in_sql(of: &SqlReport) -> String {
    format!(
        "to send: {}; to receive: {}; {} parked",
        messages(of.pending, of.pending_age_ms),
        messages(of.waiting, of.waiting_age_ms),
        of.parked
    )
}

/// The first few items, and a count of the rest.
pub fn first_few(items: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut items = items.into_iter();
    let mut shown: Vec<_> = items.by_ref().take(LISTED_MAX).collect();
    let rest = items.count();
    shown.extend((rest > 0).then(|| format!("and {rest} more")));
    shown
}

/// Joins the first few items, and counts the rest.
pub fn list(items: impl IntoIterator<Item = String>, separator: &str) -> String {
    first_few(items).join(separator)
}

/// Whether fetched mail waits for a slot, or for room in the receive queue.
pub fn is_full(report: &InboxReport) -> bool {
    let answered = report.holders.iter().all(|holder| holder.drained);
    let waits = report.waits_until_ms.is_some();
    report.full_until_ms.is_some() || waits && report.custody == 0 && answered
}

/// Explains why mail stays with its holders.
pub fn mailbox_full(report: &InboxReport) -> String {
    let cause = match report.full_until_ms {
        Some(_) => format!("all {} mail slots are in use", report.custody_max),
        None => "the receive queue is full for a sender".to_owned(),
    };
    let mut text = format!(
        "{cause}; at least {} will stay with the holders until you read some",
        counted(report.fetched, "more message"),
    );
    if let Some(ms) = report.waits_until_ms {
        text += &format!("; the first of them expires on {}", instant(ms));
    }
    if let Some(ms) = report.full_until_ms {
        text += &format!("; a slot is freed on {} at the latest", instant(ms));
    }
    text
}

pub fn consumer_title(consumer: &ConsumerReport) -> String {
    let name = consumer
        .name
        .clone()
        .unwrap_or_else(|| format!("#{}", consumer.id));
    match consumer.pid {
        Some(pid) => format!("{name} (pid {pid})"),
        None => name,
    }
}

/// The consumer that holds a job.
pub fn holder(report: &ConsumersReport, job: &JobReport) -> String {
    let consumer = report
        .consumers
        .iter()
        .find(|consumer| consumer.id == job.consumer);
    consumer.map_or_else(|| format!("#{}", job.consumer), consumer_title)
}

/// The node's role in one line.
pub fn role_summary(report: &RoleReport) -> String {
    if let Some(detached) = &report.detached {
        return connection("ring node, detached: routing", detached);
    }
    match &report.leaf {
        Some(leaf) => connection("leaf", leaf),
        None if report.leaves.is_empty() => "ring node".to_owned(),
        None => format!(
            "ring node, serving {} of at most {} leaves",
            report.leaves.len(),
            report.leaves_max
        ),
    }
}

fn connection(role: &str, leaf: &LeafReport) -> String {
    match (&leaf.gateway, leaf.registrars.is_empty()) {
        (None, _) => format!("{role} without a gateway"),
        (Some(gateway), true) => format!("{role} via {gateway}, not registered in the ring"),
        (Some(gateway), false) => format!("{role} via {gateway}"),
    }
}

/// The code in parentheses that a message ends with.
pub fn code_in(message: &str) -> Option<&str> {
    let (_, code) = message.strip_suffix(')')?.rsplit_once('(')?;
    code.contains('/').then_some(code)
}

/// Quotes `text` as one shell word.
pub fn shell_word(text: &str) -> String {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/._-+:,@%=".contains(&byte);
    if !text.is_empty() && text.bytes().all(plain) {
        return text.to_owned();
    }
    if cfg!(windows) {
        return format!("\"{}\"", text.replace(['"', '%', '$', '`'], "?"));
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

pub const HOSTS_REMOVED: &str = "group/hosts_removed";

/// The remedy for a group whose hosts were all removed.
pub fn how_to_leave(group: &str, overlane: &str) -> String {
    let remedy = to_do(HOSTS_REMOVED, overlane).unwrap_or_default();
    remedy.replace(" GROUP", &format!(" {}", shell_word(group)))
}

pub fn udp_port_to_open(port: u16) -> String {
    format!("incoming links use UDP port {port}; open it if other machines dial this node")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_and_durations_get_a_fitting_unit() {
        let sizes = [1, 1023, 1536, 64 << 20].map(size);
        assert_eq!(sizes, ["1 byte", "1023 bytes", "1.50 KiB", "64 MiB"]);
        let spans = [0, 1_000, 1_500, 90_000, 599_000, 86_400_000, 604_800_000].map(span);
        let expected = ["0 ms", "1 s", "1500 ms", "90 s", "10 min", "24 h", "7 days"];
        assert_eq!(spans, expected);
    }
}
