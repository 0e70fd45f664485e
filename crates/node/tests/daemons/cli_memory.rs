//! A daemon's memory follows its load.

use crate::support::{Daemon, Place, eventually, run_text};

const MESSAGES: usize = 600;
const BODY_BYTES: usize = 100_000;

/// What may stay of the 60 MB. Each thread that has worked keeps up to 2 MiB at the end of its heap.
const KEPT_MAX_KIB: u64 = 6 << 10;

/// The resident memory without the program's code.
fn anonymous_kib(daemon: &Daemon) -> u64 {
    let path = format!("/proc/{}/status", daemon.running.child.id());
    let status = std::fs::read_to_string(path).unwrap();
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("RssAnon:"));
    line.unwrap().trim_end_matches("kB").trim().parse().unwrap()
}

#[test]
#[ignore = "slow"]
fn cli_memory_returns_after_a_backlog() {
    let place = Place::with_node();
    let daemon = place.daemon();
    run_text(&place, &["send", "self", "first"]);
    run_text(&place, &["recv", "--count", "1"]);
    let allowed_kib = anonymous_kib(&daemon) + KEPT_MAX_KIB;

    let lines = format!("{}\n", "x".repeat(BODY_BYTES)).repeat(MESSAGES);
    let sent = place.overlane_reading(["send", "self", "--lines"], lines.as_bytes());
    assert_eq!(sent.code, 0, "{sent:?}");
    let received = run_text(&place, &["recv", "--count", &MESSAGES.to_string()]);
    assert_eq!(received.len(), lines.len());
    eventually(|| anonymous_kib(&daemon) <= allowed_kib);
}
