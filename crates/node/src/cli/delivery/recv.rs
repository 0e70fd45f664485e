//! `recv`: prints or saves messages, and acknowledges each only once the output has taken it.

use std::borrow::Cow;
use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use overlane_core::Fault;
use overlane_daemon::api::Client;
use overlane_daemon::api::delivery::ReceivedMessage;
use overlane_node::delivery::BATCH_MAX;
use overlane_node::home::Home;
use overlane_node::logs::{escape_json, escape_line};
use serde::Serialize;

use super::consumer::lease;
use super::prefetch::{Window, has_reader};
use super::stop::Stop;
use super::{Consumer, SaveDir, exec, reading};
use crate::cli::args::Recv;
use crate::cli::explain::CliCode;
use crate::cli::no_runtime;
use crate::cli::output::{Done, Failure, Handover, Output, notice};
use crate::cli::watchdog::ask_within;

/// Batches grow while they are written within this time. A slow reader thus leases few messages,
/// and leaves the rest to other consumers.
const BATCH_TIME: Duration = Duration::from_millis(100);

/// A batch that takes longer than this has met a reader that slowed down. Its unread messages return to the queue.
const BATCH_TIME_MAX: Duration = Duration::from_millis(500);

const LEASE_DEFAULT: Duration = Duration::from_secs(30);

/// After a signal, a reader may leave the current message unread for this long. It must be shorter than the signal's grace.
const STOP_PATIENCE: Duration = Duration::from_secs(4);

/// Larger bodies are not printed when they are saved, nor in hexadecimal on a terminal.
pub(super) const SHORT_BODY_BYTES: u64 = 4_096;

pub(in crate::cli) fn recv(home: &Home, args: &Recv, output: &Output) -> Result<Done, Failure> {
    let printer = Printer {
        save: args.save.as_deref().map(SaveDir::open).transpose()?,
        json: output.json,
        with_id: args.no_ack,
        is_single: args.count == Some(1),
        terminal: io::stdout().is_terminal(),
    };
    let client = Client::of(home);
    let stop = match args.exec {
        None if output.is_terminal() => Stop::catch_at_terminal(),
        None if has_reader() && !args.no_ack => Stop::catch_in_pipeline(),
        _ => Stop::catch(args.exec.is_some()),
    };
    let stop = stop.map_err(no_runtime)?;
    let done = ask_within(args.timeout, async {
        let lease = args.no_ack.then(|| args.lease.unwrap_or(LEASE_DEFAULT));
        // With `--no-ack`, the reader can reply through the API.
        let can_reply = args.reply || args.no_ack;
        let params = |call| {
            let call = args.selection.apply(call).duration("lease", lease);
            call.optional("unordered", args.unordered.then_some(true))
                .optional("requests", (!can_reply).then_some(false))
                .optional("name", args.name.as_ref())
        };
        let mut consumer = Consumer::open(&client, &output.overlane, params).await?;
        consumer.polls.stop = stop.clone();
        consumer.polls.waits_for_retries = args.timeout != Some(Duration::ZERO);
        if args.prefetch.is_some() || (args.count.is_none() && has_reader()) {
            consumer.polls.window = lease.map(|it| Window::new(args.prefetch, it, args.timeout));
        }
        match &args.exec {
            Some(command) => exec::consume(home, consumer, command, args, output).await,
            None if output.is_terminal() => {
                reading::read(consumer, printer.save.as_ref(), args, output).await
            }
            None => consume(consumer, &printer, args).await,
        }
    })?;
    stop.exit_if_interrupted();
    Ok(done)
}

/// Prints a message's body, without its sender.
pub(super) fn print_one(message: ReceivedMessage, output: &Output) -> Result<(), Failure> {
    let printer = Printer {
        save: None,
        json: output.json,
        with_id: false,
        is_single: true,
        terminal: io::stdout().is_terminal(),
    };
    let (lines, rendered) = printer.render_all(&mut [message]);
    rendered?;
    let (_, written) = Handover::unchecked().offer(&lines);
    written.map_err(|cause| Failure::of_output(&cause))
}

async fn consume(mut consumer: Consumer, printer: &Printer, args: &Recv) -> Result<Done, Failure> {
    let mut left = args.count.unwrap_or(u64::MAX);
    // The reader's speed is still unknown.
    let mut batch = 1;
    // With `--no-ack`, the reader acknowledges for itself.
    let mut handover = if args.no_ack {
        Handover::unchecked()
    } else {
        Handover::checked()
    };
    let mut taken = Vec::new();
    while left > 0 {
        let mut unread = consumer.next(&taken, batch.min(left), args.timeout).await?;
        if unread.is_empty() {
            let is_complete = args.count.is_none() && !consumer.polls.is_stuck;
            return Ok(if is_complete { Done::Yes } else { Done::No });
        }
        let started = Instant::now();
        let mut leased = unread.len() as u64;
        let (mut lines, rendered) = printer.render_all(&mut unread);
        let rendered_in = started.elapsed();
        let ending = loop {
            // After a signal, no further message follows the one that is in the pipe.
            let is_last = consumer.polls.stop.is_requested() && handover.has_begun();
            let first = lines.get(..1).filter(|_| is_last);
            let (count, offered) = handover.offer(first.unwrap_or(&lines));
            taken = unread.drain(..count).collect();
            let sizes = Vec::from_iter(lines.drain(..count).map(|line| line.len() as u64));
            left -= count as u64;
            if let Some(window) = &mut consumer.polls.window {
                window.wrote(
                    taken
                        .iter()
                        .map(|message| lease(message).to_owned())
                        .zip(sizes),
                );
            }
            if args.no_ack {
                taken.clear();
            }
            if let Err(cause) = offered {
                break Some(Err(Failure::of_output(&cause)));
            }
            if lines.is_empty() {
                break rendered.err().map(Err);
            }
            // A message that is left in the pipe would reach the reader twice, and a long one would first arrive cut
            // off. So only a signal ends the wait for a reader.
            let is_finishing = handover.has_begun() && handover.stalled() < STOP_PATIENCE;
            if consumer.polls.stop.is_requested() && !is_finishing {
                break Some(Ok(args.count.map_or(Done::Yes, |_| Done::No)));
            }
            consumer.ack(&taken).await?;
            // A message whose file is saved already would be saved again after its return.
            if started.elapsed() >= BATCH_TIME_MAX && rendered.is_ok() && printer.save.is_none() {
                // The first message may be in the pipe already.
                let returned = unread.split_off(1);
                lines.truncate(1);
                leased -= returned.len() as u64;
                consumer.unread(&returned).await?;
            }
        };
        if let Some(ending) = ending {
            consumer.ack(&taken).await?;
            return consumer.unread(&unread).await.and(ending);
        }
        // Smaller batches would only make more syncs.
        let took = if handover.is_file() {
            rendered_in
        } else {
            started.elapsed()
        };
        batch = if took < BATCH_TIME {
            (leased * 2).clamp(batch, BATCH_MAX as u64)
        } else {
            leased.div_ceil(2)
        };
    }
    consumer.ack(&taken).await.map(|()| Done::Yes)
}

struct Printer {
    save: Option<SaveDir>,
    json: bool,
    with_id: bool,
    /// Only one message is printed, so it needs no separator.
    is_single: bool,
    terminal: bool,
}

#[derive(Serialize)]
struct Saved<'m> {
    #[serde(flatten)]
    message: &'m ReceivedMessage,
    saved: String,
}

impl Printer {
    /// The lines of the messages, up to the first that fails.
    fn render_all(&self, messages: &mut [ReceivedMessage]) -> (Vec<Vec<u8>>, Result<(), Failure>) {
        let mut lines = Vec::with_capacity(messages.len());
        let rendered = messages.iter_mut().try_for_each(|message| {
            let mut line = Vec::new();
            self.render(message, &mut line).map(|()| lines.push(line))
        });
        (lines, rendered)
    }

    fn render(&self, message: &mut ReceivedMessage, line: &mut Vec<u8>) -> Result<(), Failure> {
        let saved = self.save(message)?;
        if self.json {
            let encoded = match saved {
                Some(saved) => serde_json::to_writer(&mut *line, &Saved { message, saved }),
                None => message.write_json(line),
            };
            encoded.map_err(|cause| Failure::of_output(&cause.into()))?;
            if self.terminal {
                *line = escape_json(&String::from_utf8_lossy(line))
                    .into_owned()
                    .into_bytes();
            }
        } else {
            if self.with_id {
                line.extend_from_slice(message.id.as_bytes());
                line.push(b' ');
            }
            match (saved, &message.text) {
                (Some(path), _) => line.extend(escape_line(&path).bytes()),
                _ if !self.terminal && !self.with_id => {
                    line.extend_from_slice(&body(message)?);
                    let is_binary = message.text.is_none() || line.contains(&0);
                    if self.is_single && (is_binary || message.file_name.is_some()) {
                        return Ok(());
                    }
                    if let Some(name) = message
                        .file_name
                        .as_ref()
                        .filter(|_| !line.ends_with(b"\n"))
                    {
                        notice(format_args!(
                            "warning: a line feed was added to the file {name:?}; `recv --save DIR` and `--count 1` keep files exact"
                        ));
                    }
                }
                (None, Some(text)) => line.extend_from_slice(escape(text, self.with_id).as_bytes()),
                (None, None) => {
                    require_printable(&message.id, message.bytes)?;
                    line.extend(
                        b"0x"
                            .iter()
                            .chain(message.hex.as_deref().unwrap_or_default().as_bytes()),
                    );
                }
            }
        }
        if !line.ends_with(b"\n") {
            line.push(b'\n');
        }
        Ok(())
    }

    fn save(&self, message: &mut ReceivedMessage) -> Result<Option<String>, Failure> {
        let Some(dir) = &self.save else {
            return Ok(None);
        };
        let path = save(message, dir)?;
        if message.bytes > SHORT_BODY_BYTES {
            (message.text, message.hex) = (None, None);
        }
        Ok(Some(path))
    }
}

/// Returns the path of the saved body.
pub(super) fn save(message: &ReceivedMessage, dir: &SaveDir) -> Result<String, Failure> {
    match &message.file_name {
        Some(name) => dir.write_named(name, &message.id, &body(message)?),
        None => dir.write(&message.id, &body(message)?),
    }
}

pub(super) fn body(message: &ReceivedMessage) -> Result<Cow<'_, [u8]>, Failure> {
    message.body().ok_or_else(|| {
        Failure::new(
            "api/broken",
            Fault::Unreachable,
            "the node sent a message without its body",
        )
    })
}

/// Refuses to fill a terminal with a large binary body, which would then be lost.
fn require_printable(id: &str, bytes: u64) -> Result<(), Failure> {
    if bytes <= SHORT_BODY_BYTES || !io::stdout().is_terminal() {
        return Ok(());
    }
    let message = format!("message {id} has {bytes} bytes of binary data; it stays in the queue");
    Err(Failure::of(CliCode::BinaryBody, message))
}

/// Escapes a body for a terminal, keeping its line breaks and tabs. With `one_line` the escaping is
/// reversible and covers those too, so that a body cannot forge a line with an id.
pub(super) fn escape(text: &str, one_line: bool) -> String {
    if one_line {
        return escape_line(&text.replace('\\', r"\\")).into_owned();
    }
    let mut escaped = String::with_capacity(text.len());
    for part in text.split_inclusive(['\n', '\t']) {
        let inner = part.trim_end_matches(['\n', '\t']);
        escaped += &escape_line(inner);
        escaped += part.get(inner.len()..).unwrap_or_default();
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_terminal_gets_line_breaks_and_tabs_but_no_other_controls() {
        let body = "a\tb\r\n\x1b[2J\\\u{202e}";
        assert_eq!(escape(body, false), "a\tb\\r\n\\u{1b}[2J\\\\u{202e}");
        assert_eq!(escape(body, true), r"a\tb\r\n\u{1b}[2J\\\u{202e}");
    }
}
