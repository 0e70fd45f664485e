//! Frees unused key tables while no caller runs a receiver's code.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::thread;
use std::time::{Duration, Instant};

use overlane_core::identity::{expire_key_tables, key_tables_bytes};

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

static IS_RUNNING: AtomicBool = AtomicBool::new(false);

/// Starts the process's thread for that if there are tables. It ends with the last table.
pub(super) fn watch_key_tables() {
    if key_tables_bytes() == 0 || IS_RUNNING.load(SeqCst) || IS_RUNNING.swap(true, SeqCst) {
        return;
    }
    let builder = thread::Builder::new().name("overlane-tables".to_owned());
    // After a failure the flag stays set, so that no request pays for another attempt.
    if let Err(error) = builder.spawn(run) {
        tracing::warn!(%error, "cannot start the thread that frees unused key tables");
    }
}

fn run() {
    while key_tables_bytes() > 0 {
        expire_key_tables(Instant::now());
        thread::sleep(CHECK_INTERVAL);
    }
    IS_RUNNING.store(false, SeqCst);
    // A table that was built just now found the flag still set.
    watch_key_tables();
}
