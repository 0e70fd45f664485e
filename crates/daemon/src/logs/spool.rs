//! Writes lines to a stream that may block for ever, such as a paused terminal or a full pipe.
//!
//! A thread does the writing. While the stream keeps up, a caller waits for its own line, so a program that exits or
//! crashes next has logged it, and callers cannot outrun the thread. A plain background writer would need every
//! embedding program to hold a guard for that.
//!
//! A token bucket decides whether the stream keeps up. Only the time inside a write is charged to it, so neither the
//! number of callers nor a busy processor makes a stream look slow.
//!
//! Invariant: each line is written in order, or counted in a line that takes its place.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

/// Lines are dropped once this much is waiting, and until all of it is written.
const QUEUED_MAX_BYTES: usize = 1 << 20;

/// The bucket gains this fraction of the elapsed time, which bounds what a slow stream costs its callers.
const WAIT_FRACTION: u32 = 10;

/// It also gains this much for each line, so a stream that takes 1,000 lines a second always keeps up.
const WAIT_PER_LINE: Duration = Duration::from_millis(1);

/// A stream counts as blocked once one write has taken this long.
pub(super) const BLOCKED_AFTER: Duration = Duration::from_secs(2);

/// The longest flush of a stream that is slow but not blocked.
const FLUSH_MAX: Duration = Duration::from_secs(5);

/// How often a full stream in non-blocking mode is tried again.
const FULL_RETRY: Duration = Duration::from_millis(10);

/// How often a stream whose writes fail is offered the line for its gap, if nothing else is logged.
const GAP_RETRY: Duration = Duration::from_secs(2);

/// Makes the line that stands for this many dropped ones.
pub(super) type GapLine = fn(u64) -> String;

pub(super) struct Spool {
    state: Mutex<State>,
    stream: Mutex<Stream>,
    /// The capacity of the token bucket, and the longest wait of one caller.
    wait_max: Duration,
    queued: Condvar,
    drained: Condvar,
}

struct State {
    /// An empty line only asks for the report of a gap.
    lines: VecDeque<String>,
    bytes: usize,
    /// The lines that were ever queued, and those of them whose write has returned.
    accepted: u64,
    finished: u64,
    /// When the current write began.
    writing_since: Option<Instant>,
    tokens: Duration,
    dropped: u64,
    /// The dropped lines that belong before the queued ones, and those that belong after them.
    gap_before: u64,
    gap_after: u64,
    /// The result of the latest write, if it failed.
    error: Option<io::Error>,
    has_thread: bool,
}

impl State {
    fn is_idle(&self) -> bool {
        self.finished == self.accepted
    }

    fn enqueue(&mut self, line: String) {
        self.accepted += 1;
        self.bytes += line.len();
        self.lines.push_back(line);
    }
}

struct Stream {
    writer: Box<dyn Write + Send>,
    gap_line: GapLine,
    /// Whether a failed write has left part of a line.
    is_torn: bool,
}

impl Stream {
    /// Writes the line for a gap, if there is one, and then `line`.
    fn write_after_gap(&mut self, gap: &mut u64, line: &str) -> io::Result<()> {
        if self.is_torn {
            self.write("\n")?;
        }
        if *gap > 0 {
            self.write(&(self.gap_line)(*gap))?;
            *gap = 0;
        }
        self.write(line)
    }

    fn write(&mut self, text: &str) -> io::Result<()> {
        let mut rest = text.as_bytes();
        while !rest.is_empty() {
            let written = retrying(|| self.writer.write(rest))?;
            if written == 0 {
                return Err(ErrorKind::WriteZero.into());
            }
            rest = rest.get(written..).unwrap_or_default();
            self.is_torn = !rest.is_empty();
        }
        retrying(|| self.writer.flush())
    }
}

/// Any process that shares a stream can make it non-blocking, as Node.js does with its pipes.
fn retrying<T>(mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match call() {
            Err(error) if error.kind() == ErrorKind::WouldBlock => std::thread::sleep(FULL_RETRY),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}

impl Spool {
    pub(super) fn new(
        writer: impl Write + Send + 'static,
        wait_max: Duration,
        gap_line: GapLine,
    ) -> Arc<Self> {
        let state = State {
            lines: VecDeque::new(),
            bytes: 0,
            accepted: 0,
            finished: 0,
            writing_since: None,
            tokens: wait_max,
            dropped: 0,
            gap_before: 0,
            gap_after: 0,
            error: None,
            has_thread: false,
        };
        let stream = Stream {
            writer: Box::new(writer),
            gap_line,
            is_torn: false,
        };
        Arc::new(Self {
            state: Mutex::new(state),
            stream: Mutex::new(stream),
            wait_max,
            queued: Condvar::new(),
            drained: Condvar::new(),
        })
    }

    /// Writes, queues or drops a line, which includes its line break.
    pub(super) fn push(self: &Arc<Self>, line: String) {
        let mut state = self.state.lock();
        if !state.has_thread {
            // If the system refuses a thread, the lines wait for the next attempt.
            let spool = Arc::clone(self);
            let thread = std::thread::Builder::new().name("overlane-log".to_owned());
            state.has_thread = thread.spawn(move || spool.write_lines()).is_ok();
        }
        if state.gap_after > 0 || state.bytes >= QUEUED_MAX_BYTES {
            state.gap_after += 1;
            state.dropped += 1;
            return;
        }
        state.enqueue(line);
        let number = state.accepted;
        let patience = |state: &State| (state.finished < number).then_some(state.tokens);
        self.wait(&mut state, self.wait_max, patience);
    }

    /// Waits for the queued lines, unless the stream is blocked. Fails if the last of them could not be written.
    pub(super) fn flush(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        if state.is_idle() && state.gap_before > 0 {
            state.enqueue(String::new());
        }
        let patience = |state: &State| (!state.is_idle()).then_some(BLOCKED_AFTER);
        self.wait(&mut state, FLUSH_MAX, patience);
        if !state.is_idle() {
            return Ok(());
        }
        state.error.take().map_or(Ok(()), Err)
    }

    /// Wakes the thread and waits for at most `longest`. `patience` says how long one write may take, or ends the wait.
    fn wait(
        &self,
        state: &mut MutexGuard<'_, State>,
        longest: Duration,
        patience: impl Fn(&State) -> Option<Duration>,
    ) {
        self.queued.notify_one();
        let until = Instant::now() + longest;
        while state.has_thread
            && let Some(patience) = patience(state)
        {
            let now = Instant::now();
            let limit = until.min(state.writing_since.unwrap_or(now) + patience);
            if limit <= now {
                break;
            }
            self.drained.wait_for(state, limit - now);
        }
    }

    pub(super) fn is_blocked(&self) -> bool {
        let since = self.state.lock().writing_since;
        since.is_some_and(|since| since.elapsed() >= BLOCKED_AFTER)
    }

    /// The lines that found no room or whose write failed.
    pub(super) fn dropped(&self) -> u64 {
        self.state.lock().dropped
    }

    /// Runs for the rest of the process.
    fn write_lines(&self) {
        let mut stream = self.stream.lock();
        let mut state = self.state.lock();
        let mut last_began = Instant::now();
        loop {
            let Some(line) = state.lines.pop_front() else {
                self.wait_for_lines(&mut state);
                continue;
            };
            let began = Instant::now();
            let earned = began.duration_since(last_began) / WAIT_FRACTION;
            last_began = began;
            state.tokens = self.wait_max.min(state.tokens + earned);
            state.bytes -= line.len();
            state.writing_since = Some(began);
            let mut gap = state.gap_before;
            drop(state);

            let result = stream.write_after_gap(&mut gap, &line);
            let took = began.elapsed();

            state = self.state.lock();
            let lost = u64::from(result.is_err() && !line.is_empty());
            state.tokens = state.tokens.saturating_sub(took) + WAIT_PER_LINE;
            state.writing_since = None;
            state.finished += 1;
            state.dropped += lost;
            state.gap_before = gap + lost;
            state.error = result.err();
        }
    }

    fn wait_for_lines(&self, state: &mut MutexGuard<'_, State>) {
        if state.gap_after > 0 {
            state.gap_before += std::mem::take(&mut state.gap_after);
            state.enqueue(String::new());
            return;
        }
        // Each waiting caller has one line in the queue, so it soon empties. Waking all of them for each line is slow.
        self.drained.notify_all();
        if state.gap_before == 0 {
            return self.queued.wait(state);
        }
        self.queued.wait_for(state, GAP_RETRY);
        if state.is_idle() {
            state.enqueue(String::new());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};

    use super::*;

    /// No wait ends early on a loaded machine.
    const PATIENT: Duration = Duration::from_secs(60);
    const HASTY: Duration = Duration::from_millis(10);

    fn numbered(number: u64) -> String {
        format!("{number:0999}\n")
    }

    fn gap_line(count: u64) -> String {
        format!("dropped {count}\n")
    }

    /// A file on a disk with room for this many bytes.
    #[derive(Clone, Default)]
    struct Disk(Arc<Mutex<(String, usize)>>);

    impl Write for Disk {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let (text, room) = &mut *self.0.lock();
            let taken = bytes.len().min(*room);
            if taken == 0 {
                return Err(ErrorKind::StorageFull.into());
            }
            *room -= taken;
            text.push_str(str::from_utf8(&bytes[..taken]).unwrap());
            Ok(taken)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn assert_blocks_and_resumes(reader: impl io::Read, writer: impl Write + Send + 'static) {
        let spool = Spool::new(writer, HASTY, gap_line);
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
    fn law_a_blocked_stream_gets_each_line_in_order_or_its_count() {
        let (reader, writer) = io::pipe().unwrap();
        assert_blocks_and_resumes(reader, writer);
    }

    #[cfg(unix)]
    #[test]
    fn a_full_non_blocking_stream_is_treated_as_a_blocked_one() {
        let (reader, writer) = std::os::unix::net::UnixStream::pair().unwrap();
        writer.set_nonblocking(true).unwrap();
        assert_blocks_and_resumes(reader, writer);
    }

    #[test]
    fn a_stream_that_keeps_up_has_every_line_of_many_threads_without_a_flush() {
        const THREADS: u64 = 32;
        let each = 3 * QUEUED_MAX_BYTES as u64 / 1_000 / THREADS;
        let file = tempfile::NamedTempFile::new().unwrap();
        let spool = &Spool::new(file.reopen().unwrap(), PATIENT, gap_line);
        std::thread::scope(|scope| {
            for thread in 0..THREADS {
                let numbers = thread * each..(thread + 1) * each;
                scope.spawn(move || numbers.for_each(|number| spool.push(numbered(number))));
            }
        });
        let text = std::fs::read_to_string(file.path()).unwrap();
        let mut numbers: Vec<u64> = text.lines().map(|line| line.parse().unwrap()).collect();
        numbers.sort_unstable();
        assert!(numbers.into_iter().eq(0..THREADS * each));
    }

    #[test]
    fn the_gap_of_a_full_disk_gets_its_line_once_there_is_room() {
        type Prompt = fn(&Arc<Spool>);
        let prompts: [(Prompt, &str); 3] = [
            (|spool| spool.push("four\n".to_owned()), "four\n"),
            (|spool| spool.flush().unwrap(), ""),
            (|_| {}, ""),
        ];
        for (prompt, rest) in prompts {
            let disk = Disk::default();
            disk.0.lock().1 = "one\ntw".len();
            let spool = Spool::new(disk.clone(), PATIENT, gap_line);
            for line in ["one\n", "two\n", "three\n"] {
                spool.push(line.to_owned());
            }
            assert_eq!(spool.flush().unwrap_err().kind(), ErrorKind::StorageFull);
            disk.0.lock().1 = usize::MAX;
            prompt(&spool);
            let began = Instant::now();
            while !disk.0.lock().0.contains("dropped") {
                assert!(began.elapsed() < PATIENT, "the gap was never reported");
                std::thread::sleep(HASTY);
            }
            assert_eq!(disk.0.lock().0, format!("one\ntw\ndropped 2\n{rest}"));
            assert_eq!(spool.dropped(), 2);
        }
    }
}
