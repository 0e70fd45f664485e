//! `recv` on a terminal: shows who wrote each message, and leaves files in the queue.
//!
//! A file stays leased until the command ends, so that later messages pass it. It is then returned as unread, which
//! counts no failure.

use std::time::Duration;

use overlane_daemon::api::delivery::ReceivedMessage;
use overlane_node::delivery::BATCH_MAX;

use super::recv::{SHORT_BODY_BYTES, save};
use super::{Consumer, SaveDir, notice};
use crate::cli::args::Recv;
use crate::cli::output::{Done, Failure, Output, Text, names, size};
use crate::cli::shell_word;

/// A terminal may stall, so it leases few messages at a time.
const BATCH: u64 = 64;

pub(super) async fn read(
    mut consumer: Consumer,
    dir: Option<&SaveDir>,
    args: &Recv,
    output: &Output,
) -> Result<Done, Failure> {
    let mut kept = Vec::new();
    let ended = show_all(&mut consumer, &mut kept, dir, args, output).await;
    for messages in kept.chunks(BATCH_MAX) {
        if let Err(failure) = consumer.unread(messages).await {
            return ended.and(Err(failure));
        }
    }
    ended
}

/// `kept` gets the leased messages that must stay in the queue.
async fn show_all(
    consumer: &mut Consumer,
    kept: &mut Vec<ReceivedMessage>,
    dir: Option<&SaveDir>,
    args: &Recv,
    output: &Output,
) -> Result<Done, Failure> {
    let mut left = args.count.unwrap_or(u64::MAX);
    while left > 0 {
        // Files end the wait, but do not use up the count. `--count 1` would otherwise show the same file every time.
        let has_enough = kept.len() as u64 >= left;
        let timeout = if has_enough {
            Some(Duration::ZERO)
        } else {
            args.timeout
        };
        consumer.polls.waits_for_retries &= !has_enough;
        let messages = consumer.next(&[], BATCH.min(left), timeout).await?;
        if messages.is_empty() {
            return Ok(if has_enough || args.count.is_none() {
                Done::Yes
            } else {
                Done::No
            });
        }
        let mut shown = Vec::new();
        let mut result = Ok(());
        for mut message in messages {
            let stays = dir.is_none() && is_file(&message);
            result = result.and_then(|()| output.text(describe(&message, dir, args.no_ack)?));
            if stays && kept.is_empty() {
                notice("  to save files, run this once recv has ended:");
                notice(format_args!("  {}", save_command(args, output)));
            }
            if result.is_ok() && (!stays || args.no_ack) {
                shown.push(message);
            } else {
                message.text = None;
                message.hex = None;
                kept.push(message);
            }
        }
        if !args.no_ack {
            consumer.ack(&shown).await?;
        }
        result?;
        left = left.saturating_sub(shown.len() as u64);
    }
    Ok(Done::Yes)
}

/// Whether printing the message would lose its name or its content.
fn is_file(message: &ReceivedMessage) -> bool {
    message.file_name.is_some() || (message.text.is_none() && message.bytes > SHORT_BODY_BYTES)
}

/// It keeps the selection, so that it takes no other consumer's messages.
fn save_command(args: &Recv, output: &Output) -> String {
    let mut command = format!("{} recv --save downloads --timeout 0", output.overlane);
    for (flag, value) in [
        ("from", &args.selection.from),
        ("namespace", &args.selection.namespace),
    ] {
        command.extend(
            value
                .iter()
                .map(|value| format!(" --{flag} {}", shell_word(value))),
        );
    }
    command
}

/// Saves the message first, if there is a directory.
fn describe(
    message: &ReceivedMessage,
    dir: Option<&SaveDir>,
    with_id: bool,
) -> Result<Text, Failure> {
    let size = size(message.bytes);
    let body = match (
        dir.map(|dir| save(message, dir)).transpose()?,
        &message.text,
    ) {
        (Some(path), Some(text)) if !is_file(message) && message.bytes <= SHORT_BODY_BYTES => {
            format!("{}\n(saved as {path})", text.trim_end())
        }
        (Some(path), _) => format!("saved {size} as {path}"),
        (None, _) if is_file(message) => {
            let name = message.file_name.as_deref().unwrap_or("without a name");
            format!("file {name} ({size}) stays in the queue")
        }
        (None, Some(text)) => text.replace('\t', "    "),
        (None, None) => format!("0x{}", message.hex.as_deref().unwrap_or_default()),
    };
    let mut sender = heading(
        &names::label(&message.from),
        message.sealed,
        &message.namespace,
    );
    if with_id {
        sender = format!("{} {sender}", message.id);
    }
    Ok(attributed(&sender, &body))
}

/// The text before a message's body.
pub(super) fn heading(sender: &str, is_sealed: bool, namespace: &str) -> String {
    // Before the namespace, so that a sender cannot hide it.
    let plaintext = if is_sealed { "" } else { " (plaintext)" };
    match namespace {
        "" | "text" => format!("{sender}{plaintext}"),
        namespace => format!("{sender}{plaintext} [{namespace}]"),
    }
}

/// A body after its sender.
pub(super) fn attributed(sender: &str, body: &str) -> Text {
    let mut lines = body.lines();
    let mut text = Text::new(format_args!(
        "{sender}: {}",
        lines.next().unwrap_or_default()
    ));
    // The margin keeps a body from forging another sender's line.
    text.append(lines.map(|line| format!("  | {line}")).collect());
    text
}
