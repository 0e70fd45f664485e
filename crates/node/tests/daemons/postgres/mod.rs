//! Daemons whose stores are in PostgreSQL. `scripts/postgres test` runs these tests.

mod advice;
mod failover;
mod homes;
mod manual;
mod migrate;
mod sql;

use std::fs::{self, File};
use std::io::Write;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::support::{Answer, Daemon, Place, Running};

/// A new home that keeps its data in the database at `url`.
fn home_on(url: &str) -> Place {
    let place = Place::with_node();
    configure(&place, url);
    place
}

fn configure(place: &Place, url: &str) {
    let set = place.overlane(["config", "set", "postgres.url", url]);
    assert_eq!(set.code, 0, "{set:?}");
}

/// A home as an operator sets it up on another machine: the key and the configuration.
fn standby_of(active: &Place) -> Place {
    let place = Place::new();
    fs::create_dir(place.home()).expect("a directory");
    for name in ["account.key", "delegated.key", "config.toml"] {
        if active.home().join(name).exists() {
            fs::copy(active.home().join(name), place.home().join(name)).expect("copied");
        }
    }
    place
}

/// Starts the daemon with its log in the file `log`, which cannot fill up as a pipe would.
fn start(place: &Place) -> Running {
    let log = File::create(place.dir.path().join("log")).expect("a file");
    Running::with_log(place.command(["run", "--json", "--log", "debug"]), log)
}

/// The next announcement of this mode.
fn becomes(running: &mut Running, mode: &str) -> Value {
    loop {
        let line = running.line();
        assert!(line["mode"].is_string(), "{line}");
        if line["mode"] == mode {
            return line;
        }
    }
}

fn active(place: &Place) -> Daemon {
    let mut running = start(place);
    let up = becomes(&mut running, "active");
    Daemon { running, up }
}

fn run(place: &Place, line: &str) -> Answer {
    place.overlane(line.split(' '))
}

#[track_caller]
fn ok(place: &Place, line: &str) -> Answer {
    let answer = run(place, line);
    assert_eq!(answer.code, 0, "{line}: {answer:?}");
    answer
}

/// The error of a command that must fail.
#[track_caller]
fn error(place: &Place, line: &str) -> Value {
    let answer = run(place, &format!("{line} --json"));
    assert_ne!(answer.code, 0, "{line}: {answer:?}");
    answer.json()["error"].clone()
}

fn lines(numbers: std::ops::Range<u32>) -> String {
    numbers.map(|number| format!("{number}\n")).collect()
}

/// Puts one message for each number into the outbox, without waiting for their delivery.
fn enqueue(from: &Place, to: &str, numbers: std::ops::Range<u32>) {
    let path = from.dir.path().join("lines");
    let mut file = File::create(&path).expect("a file");
    file.write_all(lines(numbers).as_bytes()).expect("written");
    let mut command = from.command(["send", to, "--lines"]);
    let sent = command.stdin(File::open(path).expect("a file")).output();
    let sent = sent.expect("a process");
    assert!(sent.status.success(), "{sent:?}");
}

/// Checks that exactly these messages arrive, in order.
#[track_caller]
fn receives(place: &Place, numbers: std::ops::Range<u32>) {
    let received = ok(
        place,
        &format!("recv --count {} --timeout 60s", numbers.len()),
    );
    assert!(received.out == lines(numbers), "{received:?}");
    assert_eq!(ok(place, "recv --timeout 0").out, "");
}

#[track_caller]
fn eventually(mut holds: impl FnMut() -> bool) {
    let started = Instant::now();
    while !holds() {
        assert!(started.elapsed() < Duration::from_secs(90), "gave up");
        std::thread::sleep(Duration::from_millis(100));
    }
}
