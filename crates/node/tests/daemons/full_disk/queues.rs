//! A full disk under the outbox or the receive queue.

use std::fs;

use tempfile::TempDir;

use super::Disk;
use crate::support::{Pair, Place};

/// More than a store can have preallocated.
const BODY_BYTES: usize = 5_000_000;

/// Room for such a body beside the stores and the reserve.
const DISK: &str = "48m";

pub(super) fn node_on(disk: &Disk) -> Place {
    let dir = TempDir::new_in(&disk.root).expect("a folder on it");
    let place = Place::in_dir(dir);
    assert_eq!(place.overlane(["init", "--listen", "127.0.0.1:0"]).code, 0);
    place
}

fn assert_received_once(pair: &Pair, body: &str) {
    let last = pair.send(&["after"]);
    let id = last["id"].as_str().expect("an id");
    let shown = pair.here.overlane(["outbox", "show", id, "--wait", "90"]);
    assert_eq!(shown.code, 0, "{shown:?}");
    assert!(
        pair.there.overlane(["recv", "--timeout", "0"]).out == format!("before\n{body}\nafter\n")
    );
}

#[test]
#[ignore = "slow"]
fn a_keyed_retry_after_a_full_disk_arrives_once() {
    let Some(disk) = Disk::of(DISK) else { return };
    let mut pair = Pair::of(node_on(&disk), Place::with_node());
    let (to, body) = (pair.receiver.did().to_owned(), "x".repeat(BODY_BYTES));
    let send = ["send", &to, "--id", "large", "--json"];
    pair.send(&["before"]);
    let ballast = disk.fill();
    let refused = pair.here.overlane_reading(send, body.as_bytes());
    assert!(
        refused.json()["error"] == "delivery/outbox_full" && refused.out.contains("disk space"),
        "{refused:?}"
    );

    pair.sender.running.kill();
    fs::remove_file(ballast).expect("removed");
    pair.sender = pair.here.daemon();
    assert_eq!(pair.here.overlane_reading(send, body.as_bytes()).code, 0);
    assert_received_once(&pair, &body);
}

#[test]
#[ignore = "slow"]
fn a_receiver_with_a_full_disk_loses_nothing() {
    let Some(disk) = Disk::of(DISK) else { return };
    let mut pair = Pair::of(Place::with_node(), node_on(&disk));
    let body = "x".repeat(BODY_BYTES);
    pair.send(&["before"]);
    let ballast = disk.fill();
    let sent = pair
        .here
        .overlane_reading(["send", pair.receiver.did(), "--json"], body.as_bytes());
    assert_eq!(sent.json()["state"], "queued", "{sent:?}");

    pair.receiver.running.kill();
    fs::remove_file(ballast).expect("removed");
    pair.receiver = pair.there.daemon();
    pair.link();
    assert_received_once(&pair, &body);
}
