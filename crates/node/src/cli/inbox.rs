//! `inbox list | probe`: mail that was held while this node was offline, and its holders.

use std::time::{Duration, Instant};

use overlane_daemon::api::checks::words::{is_full, mailbox_full};
use overlane_daemon::api::{
    Client, ClientError, EndedReport, InboxReport, ProbedReport, StatusReport, counted, instant,
    operations as op,
};
use overlane_node::home::Home;

use super::args::Inbox;
use super::output::{Done, Failure, Output, Text, notice, size};
use super::{ask, request};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A wait that lasts this long is announced on standard error.
const ANNOUNCE_AFTER: Duration = Duration::from_secs(2);

/// For this long after its start, a node without configured peers may still relink to old neighbours.
const RELINK_MS: u64 = 5_000;

/// Runs an `inbox` command.
pub(super) fn inbox(home: &Home, asked: &Inbox, output: &Output) -> Result<Done, Failure> {
    match asked {
        Inbox::List { fetch, wait } => list(home, fetch.then_some(*wait), output),
        Inbox::Probe => probe(home, output),
    }
}

/// With `fetch`, collects mail first and waits that long for the holders.
fn list(home: &Home, fetch: Option<Duration>, output: &Output) -> Result<Done, Failure> {
    let client = Client::of(home);
    let report = ask(async {
        let report = match fetch {
            Some(wait) => collect(&client, wait).await,
            None => client.send(op::INBOX).await,
        };
        report.map_err(|error| Failure::of_daemon(&error))
    })?;
    output.answer(&report, |report| in_words(report, output))?;
    Ok(Done::Yes)
}

/// Asks the holders, and polls until each has answered and the inbox has stopped changing.
async fn collect(client: &Client, wait: Duration) -> Result<InboxReport, ClientError> {
    let mut report = client.send(op::FETCH_MAIL).await?;
    let (started, mut announced) = (Instant::now(), false);
    while started.elapsed() < wait && report.has_store && report.failed.is_none() {
        tokio::time::sleep(POLL_INTERVAL).await;
        let before = std::mem::replace(&mut report, client.send(op::INBOX).await?);
        let answered = if report.holders.is_empty() {
            is_alone(&client.send(op::STATUS).await?)
        } else {
            report.holders.iter().all(|holder| holder.drained)
        };
        let stored = report.fetched == 0 && report.waiting == before.waiting;
        let stuck = is_full(&report) && report == before;
        if report.full_until_ms.is_some() || stuck || (answered && stored) {
            break;
        }
        if started.elapsed() >= ANNOUNCE_AFTER && !std::mem::replace(&mut announced, true) {
            notice(format_args!(
                "waiting up to {} s for the mail holders",
                wait.as_secs()
            ));
        }
    }
    Ok(report)
}

/// Whether the node has no link and no prospect of one.
fn is_alone(status: &StatusReport) -> bool {
    status.links.is_empty() && status.peers.is_empty() && status.uptime_ms >= RELINK_MS
}

fn in_words(report: &InboxReport, output: &Output) -> Text {
    if !report.has_store {
        return Text::new("this node has no mail store");
    }
    let (overlane, mut text) = (&output.overlane, Text::default());
    if let Some(cause) = &report.failed {
        text.line(format_args!("the mail store failed: {cause}"));
    }
    match report.waiting.len() {
        0 => text.line("no unread mail"),
        count => text.line(format_args!(
            "{}; to read: {overlane} recv",
            counted(count, "unread message")
        )),
    };
    for mail in &report.waiting {
        let (digest, origin, size) = (&mail.digest, &mail.origin, size(mail.bytes as u64));
        text.line(format_args!("  {digest}  from {origin}  {size}"));
    }
    if report.custody > report.waiting.len() {
        let missing = counted(report.custody - report.waiting.len(), "more message");
        text.line(format_args!(
            "{missing} will be collected again from the holders"
        ));
    }
    if is_full(report) {
        text.line(mailbox_full(report));
    } else if report.fetched > 0 {
        text.line(format_args!(
            "collecting {}",
            counted(report.fetched, "more message")
        ));
    }
    text.line(match report.holders.len() {
        0 => no_holders(overlane),
        holders => format!("{} for this node:", counted(holders, "mail holder")),
    });
    for holder in &report.holders {
        let state = match holder.drained {
            true => "all mail collected",
            false => "no answer yet; it may have more",
        };
        text.line(format_args!("  {}  {state}", holder.did));
    }
    for mail in &report.held {
        let until = mail.by.iter().map(|it| it.until_ms).max();
        let by = match mail.by.iter().all(|it| it.here) {
            true => "this node only".to_owned(),
            false => counted(mail.by.len(), "node"),
        };
        text.line(format_args!(
            "held for {}: {} by {by} until {}",
            mail.destination,
            mail.digest,
            until.map_or_else(String::new, instant)
        ));
    }
    let noteworthy = |mail: &&EndedReport| output.verbose || mail.outcome != "taken";
    text.append(report.ended.iter().filter(noteworthy).map(ended).collect());
    for inbox in &report.inboxes {
        let messages = counted(inbox.mails, "message");
        text.line(format_args!("holding {messages} for {}", inbox.owner));
    }
    text
}

/// Describes the outcome of a mail that other nodes held.
fn ended(mail: &EndedReport) -> String {
    let (destination, digest) = (&mail.destination, &mail.digest);
    let (by, at) = (&mail.by, instant(mail.at_ms));
    match mail.outcome.as_str() {
        "expired" => format!(
            "expired: {destination} did not collect {digest} in time (reported by {by}, {at})"
        ),
        "evicted" => format!(
            "evicted: {digest} for {destination} was dropped from a full mailbox (reported by {by}, {at}), unless this node retracted it or its destination rejected it; the outbox retransmits its own messages"
        ),
        outcome => format!("{outcome} by {destination}: {digest} (reported by {by}, {at})"),
    }
}

fn no_holders(overlane: &str) -> String {
    format!(
        "no mail holders yet: the node collects mail once it has a link; to check: {overlane} peer list"
    )
}

fn probe(home: &Home, output: &Output) -> Result<Done, Failure> {
    let report = request::send(home, op::PROBE_INBOX)?;
    let all = report.holders.iter().all(|it| it.taken_ms.is_some());
    let well = all && !report.holders.is_empty();
    output.answer(&report, |report| {
        if report.holders.is_empty() {
            return Text::new(no_holders(&output.overlane));
        }
        report.holders.iter().map(probed).collect()
    })?;
    Ok(if well { Done::Yes } else { Done::No })
}

fn probed(holder: &ProbedReport) -> String {
    let did = &holder.did;
    match holder.taken_ms {
        Some(ms) => format!("{did}  returned the test item in {ms} ms"),
        None => format!("{did}  did not return the test item"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mail_outcomes_are_described_accurately() {
        let said = |outcome: &str| {
            ended(&EndedReport {
                digest: "d1".to_owned(),
                destination: "to".to_owned(),
                outcome: outcome.to_owned(),
                by: "holder".to_owned(),
                at_ms: 0,
            })
        };
        assert!(said("taken").starts_with("taken by to: d1 (reported by holder, "));
        assert!(
            said("expired")
                .starts_with("expired: to did not collect d1 in time (reported by holder")
        );
        assert!(said("evicted").starts_with("evicted: d1 for to was dropped"));
    }
}
