//! `outbox list | show | read | cancel | retry | discard | move`.

use std::io::IsTerminal;
use std::time::Duration;

use indicatif::ProgressBar;
use overlane_daemon::api::delivery::{BacklogEntry, MessageStatus, OutboxTally};
use overlane_daemon::api::{Call, Client, Connection, counted, instant, operations as op};
use overlane_node::delivery::{
    BACKLOG_FULL, BEHIND_SHARED, LOST, MessageId, REFUSED, SHARED_TOO_LARGE,
};
use overlane_node::home::Home;

use super::fanout::{counts, recipient_row};
use super::{failed, notice};
use crate::cli::args::Outbox;
use crate::cli::output::{Done, Failure, Output, Text, names};
use crate::cli::watchdog::ask_within;

const NO_ANSWER: &str = "delivery/no_answer";

const NO_QUEUE: &str = "delivery/no_queue";

const STOPPED: &str = "this node has stopped";

/// The advice for mail that only the ring's holders have. They may all be laptops.
pub(super) const UNLESS_HOLDER_STAYS: &str = "keep this node running unless a holder stays online";

pub(in crate::cli) fn outbox(home: &Home, args: &Outbox, output: &Output) -> Result<Done, Failure> {
    let mut connection = Client::of(home).connection();
    let wait = match args {
        Outbox::Show { wait, .. } => *wait,
        _ => None,
    };
    ask_within(wait, async {
        match args {
            Outbox::List {
                failed: ended,
                to,
                after,
                limit,
            } => {
                let call = op::LIST_OUTBOX
                    .call()
                    .param("failed", ended)
                    .param("limit", limit);
                let call = call
                    .optional("to", to.as_ref())
                    .optional("after", after.as_ref());
                let list = connection.send(call).await.map_err(failed)?;
                output.answer(&list, |list| match (list.messages.as_slice(), ended) {
                    ([], true) => Text::new("no message has failed in the last 7 days"),
                    ([], false) => Text::new("no messages are pending"),
                    (messages, _) => messages.iter().map(row).collect(),
                })?;
                if let Some(last) = list
                    .messages
                    .last()
                    .filter(|_| list.messages.len() as u64 == *limit)
                {
                    notice(format_args!(
                        "there may be more: continue with --after {}",
                        last.id
                    ));
                }
            }
            Outbox::Show { id, wait } => {
                let call = op::SHOW_MESSAGE
                    .of(id.parse::<MessageId>()?)
                    .duration("wait", *wait);
                let status = connection.send(call).await.map_err(failed)?;
                output.answer(&status, details)?;
                if wait.is_some() && status.state != "delivered" {
                    return Ok(Done::No);
                }
            }
            Outbox::Cancel { id: Some(id), .. } => {
                let call = op::CANCEL_MESSAGE.of(id.parse::<MessageId>()?);
                output.answer(&connection.send(call).await.map_err(failed)?, summary)?;
            }
            Outbox::Cancel { to, .. } => {
                let call = op::CANCEL_ALL.call().optional("to", to.as_ref());
                let tally = tally(&mut connection, call, "cancelling", output).await?;
                output.answer(&tally, |tally| {
                    let text = format!("cancelled {}", counted(tally.messages, "message"));
                    match tally.unconfirmed {
                        0 => text,
                        count => format!("{text}; {count} may have arrived or may still arrive"),
                    }
                })?;
            }
            Outbox::Retry { id: Some(id), .. } => {
                let call = op::RETRY_MESSAGE.of(id.parse::<MessageId>()?);
                let status = connection.send(call).await.map_err(failed)?;
                output.answer(&status, |status| match status.duplicate {
                    true => format!("{} {}; it was retried before", status.state, status.id),
                    false => summary(status),
                })?;
            }
            Outbox::Retry {
                to, unconfirmed, ..
            } => {
                let call = op::RETRY_ALL.call().param("unconfirmed", unconfirmed);
                let call = call.optional("to", to.as_ref());
                let tally = tally(&mut connection, call, "retrying", output).await?;
                return report_resent("retried", &tally, *unconfirmed, output);
            }
            Outbox::Discard { id, to } => {
                let call = match id {
                    Some(id) => op::DISCARD_MESSAGE.of(id.parse::<MessageId>()?),
                    None => op::DISCARD_ALL.call().optional("to", to.as_ref()),
                };
                let tally = tally(&mut connection, call, "discarding", output).await?;
                output.answer(&tally, |tally| {
                    format!("discarded {}", counted(tally.messages, "message"))
                })?;
                if id.is_some() && tally.messages == 0 {
                    return Ok(Done::No);
                }
            }
            Outbox::Read { to } => read(&mut connection, to, output).await?,
            Outbox::Move {
                from,
                to,
                unconfirmed,
            } => {
                let call = op::MOVE_BACKLOG.call().param("from", from).param("to", to);
                let call = call.param("unconfirmed", unconfirmed);
                let tally = tally(&mut connection, call, "moving", output).await?;
                return report_resent("moved", &tally, *unconfirmed, output);
            }
        }
        Ok(Done::Yes)
    })
}

fn report_resent(
    verb: &str,
    tally: &OutboxTally,
    unconfirmed: bool,
    output: &Output,
) -> Result<Done, Failure> {
    output.answer(tally, |tally| {
        let text = format!("{verb} {}", counted(tally.messages, "message"));
        match (tally.unconfirmed, unconfirmed) {
            (0, _) => text,
            (count, true) => format!("{text}; {count} may arrive twice"),
            (count, false) => format!(
                "{text}; left out {count} that may have arrived: add --unconfirmed to risk duplicates"
            ),
        }
    })?;
    Ok(if tally.unconfirmed == 0 || unconfirmed {
        Done::Yes
    } else {
        Done::No
    })
}

async fn read(connection: &mut Connection, to: &str, output: &Output) -> Result<(), Failure> {
    let body = |entry: &BacklogEntry| {
        entry
            .text
            .clone()
            .unwrap_or_else(|| format!("({} is binary; use --json)", entry.id))
    };
    let mut after = None;
    loop {
        let call = op::READ_BACKLOG
            .call()
            .param("to", to)
            .optional("after", after);
        let mut page = connection.send(call).await.map_err(failed)?;
        output.named_answers(&page.messages, serde_json::to_vec, body)?;
        let Some(last) = page.messages.pop() else {
            return Ok(());
        };
        after = Some(last.id);
    }
}

/// Makes a call for a whole destination, which can take seconds.
async fn tally(
    connection: &mut Connection,
    call: Call<OutboxTally>,
    doing: &'static str,
    output: &Output,
) -> Result<OutboxTally, Failure> {
    let spinner = (!output.json && std::io::stderr().is_terminal()).then(|| {
        let spinner = ProgressBar::new_spinner().with_message(doing);
        spinner.enable_steady_tick(Duration::from_millis(200));
        spinner
    });
    let tally = connection.send(call).await;
    spinner.iter().for_each(ProgressBar::finish_and_clear);
    tally.map_err(failed)
}

/// The state, the id and the reason in one line.
pub(super) fn summary(status: &MessageStatus) -> String {
    let mut line = format!("{} {}", status.state, status.id);
    if let Some(reason) = reason(status) {
        line += &format!(" ({reason})");
    }
    line.extend(
        status
            .retried_as
            .iter()
            .map(|id| format!("; retried as {id}")),
    );
    if status.duplicate {
        line += "; this --id was sent before, so no new message was created";
    }
    line
}

const LEAF_FULL: &str = "leaf/full";

/// Whether the overlay or the gateway refuses one of the message's ends.
fn is_excluded(status: &MessageStatus) -> bool {
    let code = status.problem.as_deref().unwrap_or_default();
    code.starts_with("overlay/") || code == LEAF_FULL
}

/// Who has a held message, and whether its sender may leave.
fn custody(status: &MessageStatus) -> String {
    let others = status.held_by.iter().filter(|hold| !hold.here).count();
    let stored = format!("stored at {}", counted(others, "other node"));
    let expires_ms = status
        .pending
        .as_ref()
        .map_or(u64::MAX, |pending| pending.expires_ms);
    match status.server_until_ms {
        _ if others == 0 => "only this node has a copy: keep it running".to_owned(),
        Some(until_ms) => {
            let until = instant(until_ms.min(expires_ms));
            let advice = may_leave(status.server.iter());
            format!("{stored}, and a server has it until {until}: {advice}")
        }
        None => format!("{stored}, but no server has confirmed it: {UNLESS_HOLDER_STAYS}"),
    }
}

/// Names the servers, because in an office without a dedicated one they are colleagues' laptops.
pub(super) fn may_leave<'a>(servers: impl Iterator<Item = &'a String>) -> String {
    let mut labels = Vec::from_iter(servers.map(|did| names::label(did)));
    labels.sort_unstable();
    labels.dedup();
    match labels.as_slice() {
        [] => "you may leave".to_owned(),
        [server] => format!("you may leave while {server} stays online"),
        servers => format!("you may leave while {} stay online", servers.join(" and ")),
    }
}

fn reason(status: &MessageStatus) -> Option<String> {
    let code = status.problem.as_deref().unwrap_or_default();
    Some(match status.state.as_str() {
        _ if !status.recipients.is_empty() => counts(status),
        "held" | "queued" if is_excluded(status) => {
            format!("{}: {code}; it stays in the outbox", problem(code))
        }
        "held"
            if code == NO_ANSWER || code == NO_QUEUE || code.starts_with("delivery/receiver_") =>
        {
            format!(
                "{}; it stays in the outbox: keep this node running",
                problem(code)
            )
        }
        "held" if status.held_by.iter().all(|hold| hold.here) => {
            format!(
                "the destination is offline or unreachable, and {}",
                custody(status)
            )
        }
        "held" => format!(
            "the destination is offline or unreachable; {}",
            custody(status)
        ),
        "queued" => {
            let cause = status
                .problem
                .as_deref()
                .map_or("not confirmed yet", problem);
            format!("{cause}; it stays in the outbox{}", unheld(status))
        }
        "cancelled" | "expired" => "it was never transmitted".to_owned(),
        _ if status.arrived => {
            "it has arrived all the same: the destination confirmed it later".to_owned()
        }
        "cancelled_unconfirmed" | "expired_unconfirmed" => {
            "it was sent or stored as mail, so it may have arrived or may still arrive".to_owned()
        }
        "unconfirmed" if code == LOST => {
            format!("{}: send it again with the same --id", problem(code))
        }
        "unconfirmed" => "this node cannot tell whether it arrived".to_owned(),
        "rejected" if status.problem.as_deref() == Some(REFUSED) => {
            format!(
                "{}; ask its operator to add you as a contact or an allowed sender (a confined device accepts only administrators)",
                problem(REFUSED)
            )
        }
        "rejected" if code == BACKLOG_FULL => problem(code).to_owned(),
        "rejected" => "it is too large for the destination".to_owned(),
        _ => return None,
    })
}

/// The advice for a queued message, of which holders may have the beginning.
fn unheld(status: &MessageStatus) -> String {
    match &status.pending {
        Some(pending) if (1..pending.bytes).contains(&pending.held_bytes) => {
            let percent = pending.held_bytes * 100 / pending.bytes;
            format!("; other nodes have {percent}% of it: keep this node running")
        }
        _ if status
            .problem
            .as_deref()
            .is_some_and(|code| problem(code) == STOPPED) =>
        {
            String::new()
        }
        _ => "; keep this node running".to_owned(),
    }
}

pub(super) fn problem(code: &str) -> &str {
    match code {
        REFUSED => "the destination does not accept messages from this account",
        BACKLOG_FULL => "the destination's backlog has reached its share of the outbox",
        BEHIND_SHARED => {
            "the destination is offline, and a large message to many keeps this one from being mailed"
        }
        SHARED_TOO_LARGE => {
            "the destination is offline, and no server has room for a copy for each recipient"
        }
        LOST => "it was delivered, but the destination has lost it in a restore or a revert",
        LEAF_FULL => {
            "the gateway is at its limit of leaves, and refuses this node or the destination"
        }
        "delivery/offline" => "the destination is offline or unreachable",
        NO_ANSWER => "the destination is linked but has not answered yet",
        "delivery/clock_unconfirmed" => "it has expired if this machine's clock is right",
        "delivery/receiver_full" => "the destination's queue is full",
        "delivery/receiver_conversations" => "the destination has too many senders",
        "delivery/receiver_failed" => "the destination's store has failed",
        "delivery/retransmitting" => "it is being retransmitted",
        NO_QUEUE => {
            "the destination has no receive queue: its program must open the node on a home"
        }
        "seal/no_key" => "no node knows the destination's key: check the DID, or use its did:key",
        "api/broken" | "api/not_running" | "node/closed" => STOPPED,
        "overlay/removed" => {
            "the owner removed this node or the destination from the private overlay"
        }
        "overlay/upgrade_required" => {
            "the destination or this node's server runs a release with another protocol"
        }
        code if code.starts_with("overlay/") => {
            "the private overlay refuses this node or the destination"
        }
        code => code,
    }
}

fn row(status: &MessageStatus) -> String {
    let mut row = format!("{}  {:6}  to {}", status.id, status.state, status.to);
    row.extend(
        status
            .pending
            .iter()
            .map(|it| format!("  {}", counted(it.bytes, "byte"))),
    );
    row.extend(
        status
            .problem
            .iter()
            .map(|code| format!("  {}", problem(code))),
    );
    match status.state.as_str() {
        _ if is_excluded(status) => {}
        "held" => row += &format!("; {}", custody(status)),
        "queued" => row += &unheld(status),
        _ => {}
    }
    row.extend(
        status
            .retried_as
            .iter()
            .map(|id| format!("  retried as {id}")),
    );
    row
}

fn details(status: &MessageStatus) -> Text {
    let mut text = Text::new(summary(status));
    let mut field = |name: &str, value: &str| {
        text.field(name, value);
    };
    field("to", &status.to);
    if let Some(pending) = &status.pending {
        field("namespace", &pending.namespace);
        field(
            "size",
            &format!(
                "{}, {} confirmed",
                counted(pending.bytes, "byte"),
                pending.acked_bytes
            ),
        );
        if let Some(id) = &pending.fanout {
            field("part of", id);
        }
        field("accepted", &instant(pending.accepted_ms));
        field("expires", &instant(pending.expires_ms));
    }
    for hold in &status.held_by {
        let holder = if hold.here { "this node" } else { &hold.did };
        field(
            "held by",
            &format!("{holder} until {}", instant(hold.until_ms)),
        );
    }
    if matches!(status.held_by.as_slice(), [hold] if hold.here) {
        field(
            "note",
            "holders that link later also copy this mail, but do not confirm it",
        );
    }
    for (name, value) in [("problem", &status.problem), ("digest", &status.digest)] {
        if let Some(value) = value {
            field(name, value);
        }
    }
    for recipient in &status.recipients {
        text.line(recipient_row(recipient));
    }
    text
}
