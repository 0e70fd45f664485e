//! A group that outgrows a member's disk.

use std::fs;

use tempfile::TempDir;

use super::Disk;
use crate::damaged_stores::{init, run, text, until};
use crate::support::Place;

#[test]
#[ignore = "slow"]
fn cli_a_group_leaves_room_for_messages_and_can_be_left_on_a_full_disk() {
    let Some(disk) = Disk::of("60m") else { return };
    let dir = TempDir::new_in(&disk.root).expect("a folder on it");
    let (device, hub) = (init(Place::in_dir(dir)), init(Place::new()));
    let (small, large) = (device.daemon(), hub.daemon());
    run(&device, &["peer", "add", large.url()]);
    run(&hub, &["group", "create", "team"]);
    let id = run(&device, &["id"]);
    let invited = run(&hub, &["group", "invite", "team", text(&id["did_key"])]);
    run(&device, &["group", "join", text(&invited["ticket"])]);
    let lines = format!("{}\n", "x".repeat(50_000)).repeat(400);
    assert_eq!(
        hub.overlane_reading(["group", "post", "team", "--lines"], lines.as_bytes())
            .code,
        0
    );

    until(|| {
        device
            .overlane(["group", "post", "team", "mine"])
            .err
            .contains("disk is nearly full")
    });
    let message = "m".repeat(1_000_000);
    assert_eq!(
        hub.overlane_reading(["send", small.did()], message.as_bytes())
            .code,
        0
    );
    assert_eq!(
        device.overlane(["recv", "--count", "1"]).out.trim_end(),
        message
    );
    assert_eq!(
        run(&device, &["send", large.did(), "alarm"])["state"],
        "delivered"
    );

    disk.fill();
    run(&device, &["group", "leave", "team", "--yes"]);
    until(|| fs::write(disk.root.join("returned"), vec![7; 5 << 20]).is_ok());
}
