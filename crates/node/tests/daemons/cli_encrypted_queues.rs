//! The queues of a home whose key is sealed, as a thief of its disk and as its operator see them.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use serde_json::Value;

use crate::support::{Answer, Daemon, Place};

const SECRET: &str = "CONFIDENTIAL";

fn holds_plaintext(path: &Path) -> bool {
    match fs::read_dir(path) {
        Ok(mut entries) => entries.any(|it| holds_plaintext(&it.expect("an entry").path())),
        Err(_) => fs::read(path).is_ok_and(|it| String::from_utf8_lossy(&it).contains(SECRET)),
    }
}

fn ok(place: &Place, args: &[&str]) -> Answer {
    let answer = place.overlane(args.iter().chain(&["--json"]));
    assert_eq!(answer.code, 0, "{args:?}: {answer:?}");
    answer
}

/// Runs a command that is given the key file `first`.
fn unlocked(place: &Place, args: &[&str]) -> Value {
    let mut command = place.command(args.iter().chain(&["--json"]));
    let output = command.env("OVERLANE_KEY_FILE", "first").output();
    let output = output.expect("a process");
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"))
}

fn with_key_files() -> Place {
    let place = Place::with_node();
    for (name, byte) in [("first", 1), ("second", 2)] {
        let path = place.dir.path().join(name);
        fs::write(&path, [byte; 32]).expect("written");
        fs::set_permissions(path, fs::Permissions::from_mode(0o600)).expect("a mode");
    }
    place
}

fn start(place: &Place, key_file: &str) -> Daemon {
    let mut running = place.start(["run", "--json", "--set", &format!("key.file={key_file}")]);
    let up = running.line();
    Daemon { running, up }
}

/// Sends the node a message whose body, header and idempotency key are secret.
fn send(place: &Place, number: u32) -> Value {
    let text = format!("{SECRET}-{number}");
    let header = format!("note={text}");
    let args = ["send", "self", &text, "--id", &text];
    ok(place, &[&args[..], &["--header", &header]].concat()).json()
}

fn receive(place: &Place, number: u32) {
    let message = ok(place, &["recv", "--count", "1", "--timeout", "60s"]).json();
    assert_eq!(message["text"], format!("{SECRET}-{number}"), "{message}");
    assert_eq!(message["headers"]["note"], message["text"], "{message}");
}

fn warns_of_plaintext(place: &Place) -> bool {
    let doctor = place.overlane(["doctor", "--json"]);
    doctor.out.contains(r#""step":"encryption""#)
}

#[test]
#[ignore = "slow"]
fn cli_sealing_a_key_encrypts_the_queues_for_good() {
    let place = with_key_files();
    let mut daemon = place.daemon();
    let first = send(&place, 1);
    receive(&place, 1);
    send(&place, 2);
    let sealed = ok(&place, &["key", "seal", "--key-file", "first"]).json();
    assert_eq!(sealed["queues_encrypted"], false);
    assert!(warns_of_plaintext(&place));
    daemon.running.kill();
    assert!(holds_plaintext(&place.home()));

    let mut daemon = start(&place, "first");
    let repeated = send(&place, 1);
    assert_eq!(repeated["id"], first["id"], "{repeated}");
    send(&place, 3);
    ok(&place, &["key", "rotate"]);
    assert!(!warns_of_plaintext(&place));
    daemon.running.kill();
    assert!(!holds_plaintext(&place.home()));

    let changed = unlocked(&place, &["key", "seal", "--key-file", "second"]);
    assert_eq!(changed["queues_encrypted"], true, "{changed}");
    let mut daemon = start(&place, "second");
    receive(&place, 2);
    assert_eq!(daemon.running.terminate(), Some(0));

    let dir = place.dir.path();
    fs::rename(dir.join("second"), dir.join("first")).expect("renamed");
    assert_eq!(
        unlocked(&place, &["key", "seal"])["sealed_under"],
        "nothing"
    );
    ok(&place, &["app", "add", "billing"]);
    let _daemon = place.daemon();
    receive(&place, 3);
    assert!(!holds_plaintext(&place.home()));
}

#[test]
#[ignore = "slow"]
fn cli_encrypted_queues_are_backed_up_checked_and_repaired() {
    let place = with_key_files();
    let mut daemon = place.daemon();
    send(&place, 1);
    assert_eq!(daemon.running.terminate(), Some(0));
    let sealed = ok(&place, &["key", "seal", "--key-file", "first"]).json();
    assert_eq!(sealed["queues_encrypted"], true);
    assert!(!holds_plaintext(&place.home()));
    let mut daemon = start(&place, "first");
    send(&place, 2);
    ok(&place, &["backup", "copy"]);
    assert_eq!(daemon.running.terminate(), Some(0));

    // None of these is given the key file.
    fs::remove_dir_all(place.home()).expect("removed");
    ok(&place, &["restore", "copy"]);
    ok(&place, &["store", "verify"]);
    let bounds = place.overlane(["bounds"]);
    assert!(
        bounds.out.contains("receive queue: 2 messages"),
        "{bounds:?}"
    );
    let refused = place.overlane(["app", "add", "billing", "--json"]);
    refused.is_refused(2, "home/key_locked");

    // A repair that finds rows missing reads and rewrites the others.
    let mut daemon = start(&place, "first");
    send(&place, 3);
    daemon.running.kill();
    fs::remove_file(place.home().join("queues/segment-3")).expect("removed");
    let locked = place.overlane(["store", "repair", "queues"]);
    assert!(
        locked.out.contains("the queues are encrypted"),
        "{locked:?}"
    );
    let repaired = unlocked(&place, &["store", "repair", "queues"]);
    assert_eq!(repaired["stores"][0]["state"], "repaired", "{repaired}");
    let _daemon = start(&place, "first");
    ok(&place, &["queue", "retry", "--all"]);
    (1..=3).for_each(|number| receive(&place, number));
    assert!(!holds_plaintext(place.dir.path()));
}
