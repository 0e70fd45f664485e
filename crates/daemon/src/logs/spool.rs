//! Writes lines to a stream that may block for ever, such as a paused terminal or a full pipe.
//!
//! A thread does the writing. While the stream keeps up, a caller waits for its own line, so a program that exits or
//! crashes next has logged it. A plain background writer would need every embedding program to hold a guard for that.
//!
//! Invariant: waiting is bounded by a token bucket, and each line is written whole and in order, or counted as dropped.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::held;

/// Lines are dropped once this much is waiting, and until all of it is written.
const QUEUED_MAX_BYTES: usize = 1 << 20;

/// The capacity of the token bucket, and so the longest wait of one caller.
const WAIT_MAX: Duration = Duration::from_millis(250);

/// The bucket gains this fraction of the elapsed time, and for each line about the cost of two thread switches.
const WAIT_FRACTION: u32 = 10;
const WAIT_PER_LINE: Duration = Duration::from_micros(200);

/// A stream counts as blocked once a line has waited this long for it.
const BLOCKED_AFTER: Duration = Duration::from_secs(2);

/// The longest flush of a stream that is slow but not blocked.
const FLUSH_MAX: Duration = Duration::from_secs(5);

/// Makes the line that stands for this many dropped ones.
pub(super) type GapLine = fn(u64) -> String;

pub(super) struct Spool {
    state: Mutex<State>,
    stream: Mutex<Box<dyn Write + Send>>,
    queued: Condvar,
    written: Condvar,
}

struct State {
    lines: VecDeque<String>,
    bytes: usize,
    /// The lines that were ever queued, and those of them whose write has returned.
    accepted: u64,
    finished: u64,
    /// When the line that is being written got its turn.
    turn_since: Instant,
    /// Whether a caller has given up waiting since the queue was last empty.
    is_behind: bool,
    tokens: Duration,
    refilled: Instant,
    dropped: u64,
    /// The lines that were dropped since the queue was last empty.
    gap: u64,
    gap_line: Option<GapLine>,
    /// The result of the latest write, if it failed.
    error: Option<io::Error>,
    has_thread: bool,
}

impl State {
    fn is_idle(&self) -> bool {
        self.finished == self.accepted
    }

    fn enqueue(&mut self, line: String) {
        if self.is_idle() {
            self.turn_since = Instant::now();
        }
        self.accepted += 1;
        self.bytes += line.len();
        self.lines.push_back(line);
    }

    fn finish(&mut self, result: io::Result<()>) {
        self.finished += 1;
        self.turn_since = Instant::now();
        self.dropped += u64::from(result.is_err());
        self.error = result.err();
        if !self.is_idle() {
            return;
        }
        self.is_behind = false;
        let gap = std::mem::take(&mut self.gap);
        if gap > 0
            && let Some(gap_line) = self.gap_line
        {
            self.enqueue(gap_line(gap));
        }
    }
}

impl Spool {
    pub(super) fn new(stream: impl Write + Send + 'static) -> Arc<Self> {
        let state = State {
            lines: VecDeque::new(),
            bytes: 0,
            accepted: 0,
            finished: 0,
            turn_since: Instant::now(),
            is_behind: false,
            tokens: WAIT_MAX,
            refilled: Instant::now(),
            dropped: 0,
            gap: 0,
            gap_line: None,
            error: None,
            has_thread: false,
        };
        Arc::new(Self {
            state: Mutex::new(state),
            stream: Mutex::new(Box::new(stream)),
            queued: Condvar::new(),
            written: Condvar::new(),
        })
    }

    pub(super) fn mark_gaps_with(&self, gap_line: GapLine) {
        held(&self.state).gap_line = Some(gap_line);
    }

    /// Writes, queues or drops a line, which includes its line break.
    pub(super) fn push(self: &Arc<Self>, line: String) {
        let mut state = held(&self.state);
        if !state.has_thread {
            // If the system refuses a thread, the lines wait for the next attempt.
            let spool = Arc::clone(self);
            let thread = std::thread::Builder::new().name("overlane-log".to_owned());
            state.has_thread = thread.spawn(move || spool.write_lines()).is_ok();
        }
        if state.gap > 0 || state.bytes >= QUEUED_MAX_BYTES {
            state.gap += 1;
            state.dropped += 1;
            return;
        }
        state.enqueue(line);
        self.queued.notify_one();
        if state.is_behind {
            return;
        }
        let began = Instant::now();
        let earned = began.duration_since(state.refilled) / WAIT_FRACTION + WAIT_PER_LINE;
        let tokens = WAIT_MAX.min(state.tokens + earned);
        state.tokens = tokens;
        state.refilled = began;
        let number = state.accepted;
        let waited = self
            .written
            .wait_timeout_while(state, tokens, |state| state.finished < number);
        let (mut state, wait) = waited.unwrap_or_else(PoisonError::into_inner);
        state.tokens = state.tokens.saturating_sub(began.elapsed());
        state.is_behind |= wait.timed_out();
    }

    /// Waits for the queued lines, unless the stream is blocked. Fails if the last of them could not be written.
    pub(super) fn flush(&self) -> io::Result<()> {
        let until = Instant::now() + FLUSH_MAX;
        let mut state = held(&self.state);
        while !state.is_idle() {
            let limit = until.min(state.turn_since + BLOCKED_AFTER);
            let Some(left) = limit.checked_duration_since(Instant::now()) else {
                return Ok(());
            };
            let waited = self.written.wait_timeout(state, left);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        state.error.take().map_or(Ok(()), Err)
    }

    pub(super) fn is_blocked(&self) -> bool {
        let state = held(&self.state);
        !state.is_idle() && state.turn_since.elapsed() >= BLOCKED_AFTER
    }

    /// The lines that found no room or whose write failed.
    pub(super) fn dropped(&self) -> u64 {
        held(&self.state).dropped
    }

    /// Runs for the rest of the process.
    fn write_lines(&self) {
        let mut stream = held(&self.stream);
        let mut state = held(&self.state);
        loop {
            let Some(line) = state.lines.pop_front() else {
                state = self
                    .queued
                    .wait(state)
                    .unwrap_or_else(PoisonError::into_inner);
                continue;
            };
            state.bytes -= line.len();
            drop(state);
            let result = stream
                .write_all(line.as_bytes())
                .and_then(|()| stream.flush());
            state = held(&self.state);
            state.finish(result);
            self.written.notify_all();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};

    use super::*;

    fn numbered(number: u64) -> String {
        format!("{number:0999}\n")
    }

    #[test]
    fn law_a_blocked_stream_gets_each_line_in_order_or_its_count() {
        let (reader, writer) = io::pipe().unwrap();
        let spool = Spool::new(writer);
        spool.mark_gaps_with(|count| format!("dropped {count}\n"));
        let total = 3 * QUEUED_MAX_BYTES as u64 / 1_000;
        (0..total).for_each(|number| spool.push(numbered(number)));
        spool.flush().unwrap();
        assert!(spool.is_blocked());
        let dropped = spool.dropped();
        assert!(dropped > 0 && (total - dropped) * 1_000 >= QUEUED_MAX_BYTES as u64);

        let mut lines = BufReader::new(reader).lines().map(Result::unwrap);
        for number in 0..total - dropped {
            assert_eq!(lines.next().unwrap().parse(), Ok(number));
        }
        assert_eq!(lines.next().unwrap(), format!("dropped {dropped}"));
        spool.push("resumed\n".to_owned());
        assert_eq!(lines.next().unwrap(), "resumed");
    }

    #[test]
    fn a_stream_that_keeps_up_has_every_line_after_a_flush() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let spool = Spool::new(file.reopen().unwrap());
        (0..1_000).for_each(|number| spool.push(numbered(number)));
        spool.flush().unwrap();
        let expected: String = (0..1_000).map(numbered).collect();
        assert!(std::fs::read_to_string(file.path()).unwrap() == expected);
    }

    #[test]
    fn a_failed_write_is_counted_and_reported() {
        let spool = Spool::new(io::Cursor::new([0; 10]));
        spool.push(numbered(0));
        assert_eq!(spool.flush().unwrap_err().kind(), io::ErrorKind::WriteZero);
        assert_eq!(spool.dropped(), 1);
    }
}
