//! What an operator sees of full, parked, damaged and restored queues.

use std::fs;
use std::time::Duration;

use serde_json::{Value, json};

use crate::cli_doctor::{broken, doctor, found};
use crate::support::{Pair, Place, run_text};

fn json_lines(text: &str) -> impl Iterator<Item = Value> {
    text.lines()
        .map(|line| serde_json::from_str(line).expect("JSON"))
}

/// Polls the delivery status until the field at `pointer` has this value.
#[track_caller]
fn wait_for(place: &Place, pointer: &str, value: impl Into<Value>) -> Value {
    let (value, mut status) = (value.into(), Value::Null);
    for _ in 0..1_200 {
        status = place.overlane(["status", "--json"]).json()["delivery"].take();
        if status.pointer(pointer) == Some(&value) {
            return status;
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    panic!("{pointer} is not {value}: {status}");
}

#[track_caller]
fn assert_step(place: &Place, args: &[&str], name: &str, finding: &str, text: &str) {
    let (steps, ..) = doctor(place, args);
    let matches = |it: &Value| it["step"] == name && it["finding"] == finding && found(it, text);
    assert!(steps.iter().any(matches), "{steps:#?}");
}

/// Receives and acknowledges messages, and returns their ids.
fn receive(place: &Place, count: usize) -> Vec<Value> {
    let text = run_text(
        place,
        &[
            "recv",
            "--json",
            "--count",
            &count.to_string(),
            "--timeout",
            "60s",
        ],
    );
    json_lines(&text).map(|it| it["id"].clone()).collect()
}

fn send(pair: &Pair, text: &str) -> Value {
    pair.send(&[text, "--wait", "0"])["id"].take()
}

fn configured(setting: &str) -> Place {
    let place = Place::with_node();
    let config = format!("listen = '127.0.0.1:0'\n{setting}\n");
    fs::write(place.home().join("config.toml"), config).expect("written");
    place
}

/// Replaces a stopped node's home with its backup.
fn restore(place: &Place) {
    // Inspecting a backup must leave it restorable.
    for command in ["doctor", "bounds", "replay verify"] {
        let answer = place.overlane(format!("--home copy --json {command}").split(' '));
        assert!(answer.out.contains("backup/is_copy"), "{answer:?}");
    }
    fs::remove_dir_all(place.home()).expect("removed");
    run_text(place, &["restore", "copy"]);
}

#[test]
#[ignore = "slow"]
fn both_ends_report_a_full_receive_queue_until_it_is_consumed() {
    let pair = Pair::of(Place::with_node(), configured("queue.max_bytes = 30000"));
    let (here, there) = (&pair.here, &pair.there);
    let (from, to) = (pair.sender.did(), pair.receiver.did());
    let ids: Vec<_> = (0..3).map(|_| send(&pair, &"x".repeat(10_000))).collect();
    let sender = wait_for(here, "/destinations/0/problem", "delivery/receiver_full");
    let receiver = wait_for(there, "/blocked_senders", json!([from]));
    for (depth, messages) in [(&sender["outbox"], 2), (&receiver["queue"], 1)] {
        assert_eq!(depth["messages"], messages, "{depth}");
        assert!(depth["oldest_age_ms"].as_u64() > Some(0), "{depth}");
    }

    for args in [&[][..], &["peer", to]] {
        assert_step(here, args, "delivery", "warning", "delivery/receiver_full");
    }
    assert_eq!(
        broken(there)["found"],
        format!("the receive queue is full for {from}")
    );
    assert_step(there, &["peer", from], "senders", "bad", from);
    run_text(there, &["health"]);
    for command in ["status", "bounds"] {
        assert!(run_text(here, &[command]).contains("outbox: 2 messages, oldest "));
        assert!(run_text(there, &[command]).contains("receive queue: 1 message, oldest "));
    }
    let bound = json_lines(&run_text(there, &["bounds", "--json"]))
        .find(|it| it["name"] == "queue.max_bytes");
    let bound = bound.expect("a bound");
    assert_eq!(
        (&bound["limit"], &bound["current"]),
        (&json!(30_000), &receiver["queue"]["bytes"])
    );
    assert!(run_text(here, &["metrics"]).contains("\noverlane_outbox_messages 2.0\n"));
    assert!(run_text(there, &["metrics"]).contains("\noverlane_queue_messages 1.0\n"));

    assert_eq!(receive(there, 3), ids);
    wait_for(here, "/outbox/messages", 0);
    assert_step(
        here,
        &["peer", to],
        "delivery",
        "good",
        "no pending messages",
    );
    run_text(there, &["doctor"]);
}

#[test]
#[ignore = "slow"]
fn doctor_finds_parked_messages_and_a_damaged_queue_store() {
    let mut pair = Pair::of(Place::with_node(), configured("queue.max_failures = 1"));
    send(&pair, "poison");
    run_text(
        &pair.there,
        &["recv", "--count", "1", "--no-ack", "--lease", "1ms"],
    );
    wait_for(&pair.there, "/parked", 1);
    assert_step(&pair.there, &[], "parked", "warning", "1 parked message");
    assert_eq!(pair.receiver.running.terminate(), Some(0));
    assert_step(&pair.there, &[], "parked", "warning", "1 parked message");
    assert!(run_text(&pair.there, &["bounds"]).contains("receive queue: 1 message, oldest "));

    let store = overlane_node::home::Home::at(pair.there.home()).queues_path();
    for file in fs::read_dir(store).expect("a folder") {
        fs::write(file.expect("an entry").path(), [0x55; 8_192]).expect("written");
    }
    assert_eq!(broken(&pair.there)["step"], "queues");
}

#[test]
#[ignore = "slow"]
fn a_restored_receive_queue_redelivers_its_ids() {
    let mut pair = Pair::linked();
    let before = send(&pair, "before the backup");
    wait_for(&pair.here, "/outbox/messages", 0);
    run_text(&pair.there, &["backup", "copy"]);
    let after = send(&pair, "after the backup");
    assert_eq!(receive(&pair.there, 2), [before.clone(), after]);
    wait_for(&pair.here, "/outbox/messages", 0);
    assert_eq!(pair.receiver.running.terminate(), Some(0));
    let pending = send(&pair, "while it is offline");

    restore(&pair.there);
    assert_step(&pair.there, &[], "queue", "good", "1 message");
    pair.receiver = pair.there.daemon();
    pair.link();
    assert_eq!(receive(&pair.there, 2), [before, pending]);
    wait_for(&pair.there, "/queue/messages", 0);
    assert_step(&pair.there, &[], "restore", "warning", "1 gap");
}

#[test]
#[ignore = "slow"]
fn a_restored_outbox_sends_no_duplicates() {
    for delivered_since in [false, true] {
        let mut pair = Pair::linked();
        let mut ids = vec![send(&pair, "first")];
        wait_for(&pair.here, "/outbox/messages", 0);
        assert_eq!(pair.receiver.running.terminate(), Some(0));
        // Too large for one mail.
        ids.push(send(&pair, &"pending ".repeat(10_000)));
        run_text(&pair.here, &["backup", "copy"]);
        if delivered_since {
            pair.receiver = pair.there.daemon();
            pair.link();
            ids.push(send(&pair, "after the backup"));
            wait_for(&pair.here, "/outbox/messages", 0);
            assert_eq!(pair.receiver.running.terminate(), Some(0));
        }
        pair.sender.running.kill();

        restore(&pair.here);
        assert_step(&pair.here, &[], "outbox", "good", "1 message");
        (pair.sender, pair.receiver) = (pair.here.daemon(), pair.there.daemon());
        pair.link();
        let new = send(&pair, "after the restore");
        assert!(!ids.contains(&new), "{new} is reused");
        ids.push(new);
        wait_for(&pair.here, "/outbox/messages", 0);
        assert_eq!(receive(&pair.there, ids.len()), ids);
        wait_for(&pair.there, "/queue/messages", 0);
    }
}
