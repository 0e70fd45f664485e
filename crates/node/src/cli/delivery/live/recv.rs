//! `recv --live`: prints live messages, and gives a slow reader the newest.
//!
//! A line in a pipe can no longer be replaced by a newer one. The command therefore writes only to an empty pipe, and
//! meanwhile keeps the newest messages of each sender.

use std::collections::{HashMap, VecDeque};
use std::future::pending;
use std::io::{self, IsTerminal, Write};
use std::pin::pin;
use std::time::{Duration, Instant};

use overlane_core::Fault;
use overlane_daemon::api::{Call, Client, ClientError, Lines, LiveLine, counted, operations as op};
use overlane_node::home::Home;
use overlane_node::live::LISTENER_MESSAGES_MAX;
use overlane_node::logs::escape_json;
use overlane_os::{stdout_has_unread, stdout_is_closed};
use tokio::time::sleep;

use super::{failed, stream_ended};
use crate::cli::args::Recv;
use crate::cli::delivery::notice;
use crate::cli::delivery::reading::heading;
use crate::cli::delivery::stop::Stop;
use crate::cli::explain::CliCode;
use crate::cli::no_runtime;
use crate::cli::output::{Done, Failure, Output, Text, names};
use crate::cli::watchdog::ask_within;

/// With so many messages waiting, the command stops reading, and the node drops the oldest instead.
const WAITING_MAX: usize = 4_096;

/// A batch ends with the line that takes it over this size, so that it fits into an empty pipe.
const BATCH_BYTES: usize = 16 << 10;

/// Batches grow while the reader empties the pipe within this time.
const BATCH_TIME: Duration = Duration::from_millis(10);

/// The bounds of the interval at which a pipe is checked.
const POLL_MIN: Duration = Duration::from_millis(1);
const POLL_MAX: Duration = Duration::from_millis(50);

/// The interval at which the command checks whether its reader has exited.
const READER_INTERVAL: Duration = Duration::from_millis(250);

/// Missed messages are reported at most this often.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

pub(in crate::cli) fn recv_live(
    home: &Home,
    args: &Recv,
    output: &Output,
) -> Result<Done, Failure> {
    if args.timeout == Some(Duration::ZERO) {
        let message = "live messages are never queued, so --timeout 0 would read nothing";
        return Err(Failure::of(CliCode::Usage, message)
            .with_remedy("give a time such as --timeout 5s, or omit the option"));
    }
    let stop = Stop::catch(false).map_err(no_runtime)?;
    let mut printer = Printer {
        output,
        namespace: args.selection.namespace.as_deref().unwrap_or("text"),
        unreported: 0,
        has_unknown_gap: false,
        reported_at: None,
    };
    let done = ask_within(args.timeout, async {
        let call: Call<()> = match &args.group {
            Some(group) => op::LISTEN_GROUP_LIVE
                .call()
                .param("group", group)
                .decode_as(),
            None => op::LISTEN_LIVE.call().decode_as(),
        };
        let call = call
            .param("namespace", printer.namespace)
            .optional("from", args.selection.from.as_ref());
        let stream = Client::of(home).lines(call.clone()).await;
        let stream = stream.map_err(failed)?;
        if output.verbose || io::stderr().is_terminal() {
            let namespace = printer.namespace;
            notice(format_args!(
                "listening for live messages in the namespace {namespace}"
            ));
        }
        match listen(stream, &mut printer, args, &stop).await? {
            Some(done) => Ok(done),
            None => Err(stream_ended(home, call).await),
        }
    });
    printer.report_missed();
    done
}

/// `None` if the node has ended the stream.
async fn listen(
    mut stream: Lines,
    printer: &mut Printer<'_>,
    args: &Recv,
    stop: &Stop,
) -> Result<Option<Done>, Failure> {
    let mut left = args.count.unwrap_or(u64::MAX);
    let mut waiting = Newest::keeping(if args.latest {
        1
    } else {
        LISTENER_MESSAGES_MAX
    });
    let mut pipe = Pipe::new();
    let mut reader_gone = pin!(reader_gone());
    while left > 0 {
        let lines = pipe.room(waiting.len).min(left);
        if lines > 0 {
            let written = printer.print(&mut waiting, lines)?;
            pipe.wrote(written);
            left -= written;
            continue;
        }
        let limit = args.timeout.filter(|_| waiting.len == 0);
        tokio::select! {
            biased;
            () = stop.requested() => break,
            failure = &mut reader_gone => return Err(failure),
            message = stream.next(), if waiting.len < WAITING_MAX => match message {
                Ok(Some(message)) => waiting.push(message),
                Ok(None) | Err(ClientError::Broken { .. }) => return Ok(None),
                Err(error) => return Err(failed(error)),
            },
            () = sleep(pipe.poll_interval()), if waiting.len > 0 => {}
            () = idle(limit) => break,
        }
    }
    if left > 0 && args.count.is_some() {
        return Ok(Some(Done::No));
    }
    Ok(Some(Done::Yes))
}

/// Without this, only the next message would find the pipe closed, and that may never come.
async fn reader_gone() -> Failure {
    while !stdout_is_closed() {
        sleep(READER_INTERVAL).await;
    }
    Failure::of_output(&io::ErrorKind::BrokenPipe.into())
}

async fn idle(limit: Option<Duration>) {
    match limit {
        Some(limit) => sleep(limit).await,
        None => pending().await,
    }
}

/// The newest messages of each sender. Senders take turns.
struct Newest {
    /// How many of each sender it keeps.
    kept: usize,
    /// No queue is empty.
    by_sender: HashMap<String, VecDeque<LiveLine>>,
    turns: VecDeque<String>,
    len: usize,
}

impl Newest {
    fn keeping(kept: usize) -> Self {
        Self {
            kept,
            by_sender: HashMap::new(),
            turns: VecDeque::new(),
            len: 0,
        }
    }

    fn push(&mut self, message: LiveLine) {
        let queue = self.by_sender.entry(message.from.clone()).or_default();
        if queue.is_empty() {
            self.turns.push_back(message.from.clone());
        }
        queue.push_back(message);
        self.len += 1;
        if queue.len() > self.kept
            && let Some(oldest) = queue.pop_front()
            && let Some(next) = queue.front_mut()
        {
            let both = next.missed.zip(oldest.missed);
            next.missed = both.map(|(own, earlier)| own.saturating_add(earlier).saturating_add(1));
            self.len -= 1;
        }
    }

    fn pop(&mut self) -> Option<LiveLine> {
        let sender = self.turns.pop_front()?;
        let queue = self.by_sender.get_mut(&sender)?;
        let message = queue.pop_front()?;
        self.len -= 1;
        if queue.is_empty() {
            self.by_sender.remove(&sender);
        } else {
            self.turns.push_back(sender);
        }
        Some(message)
    }
}

/// Follows the pace of the reader. Any output but a pipe or a socket on Linux always counts as empty.
struct Pipe {
    batch: u64,
    /// Since when messages have waited for the reader.
    blocked_since: Option<Instant>,
}

impl Pipe {
    fn new() -> Self {
        Self {
            batch: 1,
            blocked_since: None,
        }
    }

    /// How many lines to write now.
    fn room(&mut self, waiting: usize) -> u64 {
        if waiting == 0 {
            return 0;
        }
        let blocked = self.blocked_since.get_or_insert_with(Instant::now);
        let blocked = blocked.elapsed();
        if stdout_has_unread() {
            0
        } else if blocked < BATCH_TIME {
            self.batch
        } else {
            1
        }
    }

    fn wrote(&mut self, lines: u64) {
        self.batch = lines * 2;
        self.blocked_since = None;
    }

    fn poll_interval(&self) -> Duration {
        let blocked = self.blocked_since.map(|since| since.elapsed());
        (blocked.unwrap_or_default() / 4).clamp(POLL_MIN, POLL_MAX)
    }
}

struct Printer<'a> {
    output: &'a Output,
    namespace: &'a str,
    /// Missed messages that bare bodies do not show.
    unreported: u64,
    has_unknown_gap: bool,
    reported_at: Option<Instant>,
}

impl Printer<'_> {
    /// Prints up to `limit` messages, and returns their number.
    fn print(&mut self, waiting: &mut Newest, limit: u64) -> Result<u64, Failure> {
        let mut batch = Vec::new();
        let mut written = 0;
        while written < limit
            && batch.len() < BATCH_BYTES
            && let Some(message) = waiting.pop()
        {
            written += 1;
            if self.output.is_terminal() {
                self.output.text(describe(&message, self.namespace))?;
            } else {
                self.render(&message, &mut batch)?;
            }
        }
        let is_due = |at: Instant| at.elapsed() >= REPORT_INTERVAL;
        if self.reported_at.is_none_or(is_due) {
            self.report_missed();
        }
        let mut out = io::stdout().lock();
        let flushed = out.write_all(&batch).and_then(|()| out.flush());
        flushed.map_err(|cause| Failure::of_output(&cause))?;
        Ok(written)
    }

    fn render(&mut self, message: &LiveLine, batch: &mut Vec<u8>) -> Result<(), Failure> {
        if self.output.json {
            let json = serde_json::to_string(message);
            let json = json.map_err(|cause| Failure::of_output(&cause.into()))?;
            batch.extend_from_slice(escape_json(&json).as_bytes());
            batch.push(b'\n');
            return Ok(());
        }
        let body = message.body().ok_or_else(|| {
            let message = "the node sent a message without its body";
            Failure::new("api/broken", Fault::Unreachable, message)
        })?;
        batch.extend_from_slice(&body);
        if !body.ends_with(b"\n") {
            batch.push(b'\n');
        }
        match message.missed {
            Some(missed) => self.unreported = self.unreported.saturating_add(missed),
            None => self.has_unknown_gap = true,
        }
        Ok(())
    }

    fn report_missed(&mut self) {
        if std::mem::take(&mut self.has_unknown_gap) {
            notice(
                "note: missed an unknown number of live messages, as after a restart of either node",
            );
            self.reported_at = Some(Instant::now());
        }
        if self.unreported > 0 {
            let missed = counted(std::mem::take(&mut self.unreported), "live message");
            notice(format_args!("note: missed {missed}"));
            self.reported_at = Some(Instant::now());
        }
    }
}

/// A message for a terminal.
fn describe(message: &LiveLine, namespace: &str) -> Text {
    let mut sender = heading(&names::label(&message.from), true, namespace);
    match message.missed {
        Some(0) => {}
        Some(missed) => sender += &format!(" ({missed} missed)"),
        None => sender += " (unknown number missed)",
    }
    let body = match &message.text {
        Some(text) => text.replace('\t', "    "),
        None => format!("0x{}", message.hex.as_deref().unwrap_or_default()),
    };
    crate::cli::delivery::reading::attributed(&sender, &body)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn message(from: &str, text: &str, missed: impl Into<Option<u64>>) -> LiveLine {
        let line = json!({"from": from, "bytes": text.len(), "text": text, "missed": missed.into(), "stream": 1, "index": 0});
        serde_json::from_value(line).expect("a line")
    }

    #[test]
    fn a_fast_sender_displaces_only_its_own_messages() {
        let mut waiting = Newest::keeping(LISTENER_MESSAGES_MAX);
        for number in 0..100 {
            waiting.push(message("fast", &number.to_string(), 1));
        }
        waiting.push(message("slow", "only", 0));
        assert_eq!(waiting.len, LISTENER_MESSAGES_MAX + 1);
        assert_eq!(waiting.pop(), Some(message("fast", "36", 2 * 36 + 1)));
        assert_eq!(waiting.pop(), Some(message("slow", "only", 0)));
        assert_eq!(waiting.pop(), Some(message("fast", "37", 1)));
    }

    #[test]
    fn an_unknown_gap_stays_unknown_when_its_message_is_replaced() {
        let mut waiting = Newest::keeping(1);
        waiting.push(message("ann", "old", None));
        waiting.push(message("ann", "new", 0));
        assert_eq!(waiting.pop(), Some(message("ann", "new", None)));
        assert_eq!(waiting.pop(), None);
    }
}
