//! The standard streams of a process that runs a node. Neither can block the node.

use std::io;
use std::sync::{Arc, LazyLock};

use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};

use super::spool::Spool;

pub(super) static STDERR: LazyLock<Arc<Spool>> = LazyLock::new(|| Spool::new(io::stderr()));
static STDOUT: LazyLock<Arc<Spool>> = LazyLock::new(|| Spool::new(io::stdout()));

const GAP_TARGET: &str = "overlane_daemon::logs";
const GAP_MESSAGE: &str = "log lines were dropped, because standard error did not take them";

/// Prints a line of the daemon's results. If standard output is blocked, the line waits and the caller does not.
pub fn print_result(line: &str) -> io::Result<()> {
    STDOUT.push(format!("{line}\n"));
    STDOUT.flush()
}

/// Prints a line on standard error, in order with the log.
pub fn print_notice(line: &str) {
    STDERR.push(format!("{line}\n"));
}

/// The state of standard error, if it is blocked or has lost lines.
pub(crate) fn log_problem() -> Option<String> {
    let dropped = STDERR.dropped();
    let lines = crate::api::counted(dropped, "line");
    if STDERR.is_blocked() {
        return Some(format!("the log is blocked, and has dropped {lines}"));
    }
    (dropped > 0).then(|| format!("the log has dropped {lines}"))
}

/// This is no event, because the filter must not hide it.
pub(super) fn text_gap(dropped: u64) -> String {
    format!(
        "{}  WARN {GAP_TARGET}: {GAP_MESSAGE} dropped={dropped}\n",
        timestamp()
    )
}

pub(super) fn json_gap(dropped: u64) -> String {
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
