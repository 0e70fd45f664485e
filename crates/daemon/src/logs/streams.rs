//! The standard streams of a process that runs a node. Neither can block the node.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};

use super::spool::Spool;

pub(super) static STDERR: PerProcess = PerProcess::new(stderr_spool);
static STDOUT: PerProcess =
    PerProcess::new(|| Spool::new(io::stdout(), WAIT_MAX, |_| String::new()));

/// The format of the log, which the line for a gap follows.
pub(super) static IS_JSON: AtomicBool = AtomicBool::new(false);

/// The longest that a pipe or a terminal holds up a caller.
const WAIT_MAX: Duration = Duration::from_millis(250);

const GAP_TARGET: &str = "overlane_daemon::logs";
const GAP_MESSAGE: &str = "log lines were dropped, because standard error did not take them";

/// A spool that is made anew after a fork. The child has no writing thread, and the queued lines are its parent's.
pub(super) struct PerProcess {
    make: fn() -> Arc<Spool>,
    made: Mutex<Option<(u32, Arc<Spool>)>>,
}

impl PerProcess {
    const fn new(make: fn() -> Arc<Spool>) -> Self {
        let made = Mutex::new(None);
        Self { make, made }
    }

    pub(super) fn spool(&self) -> Arc<Spool> {
        self.spool_of(std::process::id())
    }

    fn spool_of(&self, process: u32) -> Arc<Spool> {
        let mut made = self.made.lock();
        made.take_if(|(maker, _)| *maker != process);
        Arc::clone(&made.get_or_insert_with(|| (process, (self.make)())).1)
    }
}

#[cfg(unix)]
fn stderr_spool() -> Arc<Spool> {
    use rustix::fs::{FileType, fstat};

    /// A fork during a write would leave the standard library's lock of this stream taken for ever.
    struct Unlocked;

    impl io::Write for Unlocked {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            Ok(rustix::io::write(io::stderr(), bytes)?)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    // A file has no reader that could pause it, so a long write usually means only that its disk is busy.
    let stat = fstat(io::stderr());
    let is_file = stat.is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode).is_file());
    let wait_max = if is_file {
        super::spool::BLOCKED_AFTER
    } else {
        WAIT_MAX
    };
    Spool::new(Unlocked, wait_max, gap_line)
}

#[cfg(not(unix))]
fn stderr_spool() -> Arc<Spool> {
    Spool::new(io::stderr(), WAIT_MAX, gap_line)
}

/// Prints a line of the daemon's results. If standard output is blocked, the line waits and the caller does not.
pub fn print_result(line: &str) -> io::Result<()> {
    let stdout = STDOUT.spool();
    stdout.push(format!("{line}\n"));
    stdout.flush()
}

/// Prints a line on standard error, in order with the log.
pub fn print_notice(line: &str) {
    STDERR.spool().push(format!("{line}\n"));
}

/// The state of standard error, if it is blocked or has lost lines.
pub(crate) fn log_problem() -> Option<String> {
    let stderr = STDERR.spool();
    let dropped = stderr.dropped();
    let lines = crate::api::counted(dropped, "line");
    if stderr.is_blocked() {
        return Some(format!("the log is blocked, and has dropped {lines}"));
    }
    (dropped > 0).then(|| format!("the log has dropped {lines}"))
}

/// This is no event, because the filter must not hide it.
fn gap_line(dropped: u64) -> String {
    if !IS_JSON.load(Ordering::Relaxed) {
        let now = timestamp();
        return format!("{now}  WARN {GAP_TARGET}: {GAP_MESSAGE} dropped={dropped}\n");
    }
    let line = serde_json::json!({
        "timestamp": timestamp(),
        "level": "WARN",
        "fields": {"message": GAP_MESSAGE, "dropped": dropped},
        "target": GAP_TARGET,
    });
    format!("{line}\n")
}

fn timestamp() -> String {
    let mut text = String::new();
    // Writing to a string cannot fail.
    let _ = SystemTime.format_time(&mut Writer::new(&mut text));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forked_process_gets_a_spool_of_its_own() {
        let stream = PerProcess::new(|| Spool::new(io::sink(), WAIT_MAX, gap_line));
        let parent = stream.spool_of(1);
        assert!(Arc::ptr_eq(&parent, &stream.spool_of(1)));
        let child = stream.spool_of(2);
        assert!(!Arc::ptr_eq(&parent, &child));
        assert!(Arc::ptr_eq(&child, &stream.spool_of(2)));
    }
}
