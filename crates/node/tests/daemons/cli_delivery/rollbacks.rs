//! A home that is put back from an image, and mail that its sender withdraws.

use std::process::Command;

use super::{object, out, run};
use crate::support::{Pair, eventually, text};

fn readings(prefix: &str, count: usize) -> String {
    (0..count)
        .map(|number| format!("{prefix} {number}\n"))
        .collect()
}

#[test]
#[ignore = "slow"]
fn a_reflashed_sender_delivers_its_new_messages_and_both_ends_say_so() {
    let mut pair = Pair::linked();
    pair.deliver("first\nsecond\n");
    let (home, image) = (pair.here.home(), pair.here.dir.path().join("image"));
    pair.sender.running.terminate();
    let copied = Command::new("cp").arg("-a").args([&home, &image]).status();
    assert!(copied.expect("cp").success());
    pair.sender = pair.here.daemon();
    pair.link();
    pair.deliver(&readings("old", 20));
    pair.drain();
    pair.sender.running.terminate();
    pair.receiver.running.terminate();

    std::fs::remove_dir_all(&home).expect("removed");
    std::fs::rename(&image, &home).expect("renamed");
    pair.sender = pair.here.daemon();
    let sent = pair.send_lines(&readings("new", 30), &[]).json();
    pair.start_receiver();
    pair.await_delivery(&sent["last_id"]);
    assert_eq!(pair.drain(), readings("new", 30));
    for place in [&pair.here, &pair.there] {
        let report = run(place, "doctor").out;
        assert!(report.contains("forgotten"), "{report}");
    }
}

#[test]
#[ignore = "slow"]
fn a_command_that_only_its_sender_held_ends_with_its_cancellation_or_expiry() {
    let mut pair = Pair::linked();
    pair.deliver("first\nsecond\n");
    pair.drain();
    pair.receiver.running.terminate();
    pair.sender.running.terminate();
    pair.sender = pair.here.daemon();
    let cancelled = pair.send(&["cancelled"]);
    assert_eq!(cancelled["state"], "held");
    let (expired, kept) = (pair.send(&["expired", "--ttl", "6s"]), pair.send(&["kept"]));
    let answer = object(
        &pair.here,
        &format!("outbox cancel {}", text(&cancelled["id"])),
    );
    assert_eq!(answer["state"], "cancelled");
    eventually(|| out(&pair.here, "outbox list --failed").contains(text(&expired["id"])));
    let failed = out(&pair.here, "outbox list --failed --json");
    assert!(!failed.contains("_unconfirmed"), "{failed}");
    pair.start_receiver();
    pair.await_delivery(&kept["id"]);
    assert_eq!(pair.drain(), "kept\n");
}
