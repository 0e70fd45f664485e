//! A node on a full disk can be restarted and drained.

use std::fs;

use super::Disk;
use super::queues::node_on;
use crate::damaged_stores::{init, run, text, until};
use crate::support::{Pair, Place};

fn reports_a_full_disk(place: &Place) -> bool {
    ["health", "doctor"].into_iter().all(|command| {
        let answer = place.overlane([command]);
        answer.code == 1 && answer.out.contains("the disk is full")
    })
}

#[test]
#[ignore = "slow"]
fn cli_a_full_queue_disk_applies_backpressure() {
    let Some(disk) = Disk::of("42m") else { return };
    let mut pair = Pair::of(Place::with_node(), node_on(&disk));
    let lines: String = (0..40)
        .map(|it| format!("{}{it:02}\n", "0".repeat(199_998)))
        .collect();
    let send = ["send", pair.receiver.did(), "--lines", "--wait", "0"];
    let sent = pair.here.overlane_reading(send, lines.as_bytes());
    assert_eq!(sent.code, 0, "{sent:?}");
    // The first refusal need not last, because a checkpoint of the store's log returns some room.
    until(|| {
        let delivery = &run(&pair.here, &["status"])["delivery"];
        delivery["destinations"][0]["problem"] == "delivery/receiver_full"
            && reports_a_full_disk(&pair.there)
    });

    // Another file takes the rest, whenever there is any.
    disk.fill();
    assert_eq!(pair.receiver.running.terminate(), Some(0));
    disk.fill();
    let verified = pair.there.overlane(["store", "repair"]);
    assert!(!verified.out.contains("damaged"), "{verified:?}");
    disk.fill();
    pair.receiver = pair.there.daemon();
    let ballast = disk.fill();
    let first = pair.there.overlane(["recv", "--count", "5"]);
    assert_eq!(first.code, 0, "{}", first.err);
    fs::remove_file(ballast).expect("removed");

    pair.link();
    let rest = pair.there.overlane(["recv", "--count", "35"]);
    assert!(first.out + &rest.out == lines, "{}", rest.err);
    run(&pair.there, &["health", "--wait", "60"]);
}

#[test]
#[ignore = "slow"]
fn cli_a_full_outbox_disk_refuses_sends() {
    let Some(disk) = Disk::small() else { return };
    let (place, offline) = (node_on(&disk), run(&init(Place::new()), &["id"]));
    let mut daemon = place.daemon();
    let body = vec![b'x'; 300_000];
    let words = ["send", text(&offline["did_key"]), "--wait", "0", "--json"];
    let send = || place.overlane_reading(words, &body).json();
    let mut accepted = Vec::new();
    let refused = loop {
        match send() {
            sent if sent["id"].is_string() => accepted.push(sent),
            refused => break refused,
        }
    };
    assert_eq!(refused["error"], "delivery/outbox_full", "{refused}");
    assert!(accepted.len() >= 5 && text(&refused["message"]).contains("disk"));

    daemon.running.kill();
    disk.fill();
    let _daemon = place.daemon();
    disk.fill();
    assert!(reports_a_full_disk(&place));
    for sent in &accepted {
        run(&place, &["outbox", "cancel", text(&sent["id"])]);
    }
    until(|| send()["id"].is_string());
}
