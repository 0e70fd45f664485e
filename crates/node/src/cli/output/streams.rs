//! Writes lines to the standard streams. A command waits for its reader, and the daemon does not.

use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};

use overlane_node::logs::{print_notice, print_result};

static IS_DAEMON: AtomicBool = AtomicBool::new(false);

/// From now on, a blocked stream holds up neither the start, a change of mode nor the exit.
pub(in crate::cli) fn never_block() {
    IS_DAEMON.store(true, Ordering::Relaxed);
}

pub(super) fn to_stdout(line: &str) -> io::Result<()> {
    if IS_DAEMON.load(Ordering::Relaxed) {
        return print_result(line);
    }
    let mut out = io::stdout().lock();
    writeln!(out, "{line}").and_then(|()| out.flush())
}

pub(super) fn to_stderr(line: &str) -> io::Result<()> {
    if IS_DAEMON.load(Ordering::Relaxed) {
        print_notice(line);
        return Ok(());
    }
    writeln!(io::stderr().lock(), "{line}")
}
