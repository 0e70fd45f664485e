//! `recv`: prints or saves messages, and acknowledges each only after that succeeded.

use std::borrow::Cow;
use std::io::{self, IsTerminal, Write};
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
use crate::cli::no_runtime;
use crate::cli::output::{Done, Failure, Output};
use crate::cli::watchdog::ask_within;

/// Batches grow while they are written within this time. A slow reader thus leases few messages,
/// and leaves the rest to other consumers.
const BATCH_TIME: Duration = Duration::from_millis(100);

const FIRST_BATCH: u64 = 16;

const LEASE_DEFAULT: Duration = Duration::from_secs(30);

/// A write of this size to a pipe is atomic, so a kill does not tear a short line.
const WRITE_BYTES: usize = 4_096;

/// Larger bodies are not printed when they are saved, nor in hexadecimal on a terminal.
pub(super) const SHORT_BODY_BYTES: u64 = 4_096;

pub(in crate::cli) fn recv(home: &Home, args: &Recv, output: &Output) -> Result<Done, Failure> {
    let printer = Printer {
        save: args.save.as_deref().map(SaveDir::open).transpose()?,
        json: output.json,
        with_id: args.no_ack,
        terminal: io::stdout().is_terminal(),
    };
    let client = Client::of(home);
    let stop = match args.exec {
        None if output.is_terminal() => Stop::catch_at_terminal(),
        _ => Stop::catch(args.exec.is_some()),
    };
    let stop = stop.map_err(no_runtime)?;
    let done = ask_within(args.timeout, async {
        let lease = args.no_ack.then(|| args.lease.unwrap_or(LEASE_DEFAULT));
        let params = |call| {
            let call = args.selection.apply(call).duration("lease", lease);
            call.optional("unordered", args.unordered.then_some(true))
                .optional("name", args.name.as_ref())
        };
        let mut consumer = Consumer::open(&client, params).await?;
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
        terminal: io::stdout().is_terminal(),
    };
    printer.print(&mut [message], &mut 0, &mut Vec::new())
}

async fn consume(mut consumer: Consumer, printer: &Printer, args: &Recv) -> Result<Done, Failure> {
    let (mut left, mut batch) = (args.count.unwrap_or(u64::MAX), FIRST_BATCH);
    let mut messages = Vec::new();
    while left > 0 {
        messages = consumer
            .next(&messages, batch.min(left), args.timeout)
            .await?;
        if messages.is_empty() {
            return Ok(args.count.map_or(Done::Yes, |_| Done::No));
        }
        let (started, mut written, mut sizes) = (Instant::now(), 0, Vec::new());
        let printed = printer.print(&mut messages, &mut written, &mut sizes);
        let unread = messages.split_off(written);
        if let Some(window) = &mut consumer.polls.window {
            window.wrote(messages.iter().map(|it| lease(it).to_owned()).zip(sizes));
        }
        if args.no_ack {
            messages.clear();
        }
        if let Err(failure) = printed {
            consumer.ack(&messages).await?;
            return consumer.unread(&unread).await.and(Err(failure));
        }
        let written = written as u64;
        left -= written;
        batch = match started.elapsed() < BATCH_TIME {
            true => (written * 2).clamp(batch, BATCH_MAX as u64),
            false => written.div_ceil(2),
        };
    }
    consumer.ack(&messages).await.map(|()| Done::Yes)
}

struct Printer {
    save: Option<SaveDir>,
    json: bool,
    with_id: bool,
    terminal: bool,
}

#[derive(Serialize)]
struct Saved<'m> {
    #[serde(flatten)]
    message: &'m ReceivedMessage,
    saved: String,
}

impl Printer {
    /// Counts the messages that are written whole in `written`, also when it fails. `sizes` gets
    /// the length of each line.
    fn print(
        &self,
        messages: &mut [ReceivedMessage],
        written: &mut usize,
        sizes: &mut Vec<u64>,
    ) -> Result<(), Failure> {
        let mut out = io::stdout().lock();
        let mut flush = |buffer: &mut Vec<u8>, count| {
            let result = out.write_all(buffer).and_then(|()| out.flush());
            result.map_err(|cause| Failure::of_output(&cause))?;
            buffer.clear();
            *written = count;
            Ok::<(), Failure>(())
        };
        let (mut buffer, mut line) = (Vec::new(), Vec::new());
        for (index, message) in messages.iter_mut().enumerate() {
            let rendered = self.render(message, &mut line);
            if rendered.is_err() || buffer.len() + line.len() > WRITE_BYTES {
                flush(&mut buffer, index)?;
            }
            rendered?;
            sizes.push(line.len() as u64);
            buffer.append(&mut line);
        }
        flush(&mut buffer, messages.len())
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
                    if let Some(name) = message
                        .file_name
                        .as_ref()
                        .filter(|_| !line.ends_with(b"\n"))
                    {
                        super::notice(format_args!(
                            "warning: a line feed was added to the file {name:?}; `recv --save DIR` keeps files exact"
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
    Err(Failure::new("cli/binary_body", Fault::Usage, message))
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
