//! A backup holds no body that a consumer has acknowledged.

use std::fs::{self, File};
use std::path::Path;

use super::text;
use crate::support::Place;

fn holds(path: &Path, wanted: &str) -> bool {
    match fs::read_dir(path) {
        Ok(mut entries) => entries.any(|entry| holds(&entry.unwrap().path(), wanted)),
        Err(_) => String::from_utf8_lossy(&fs::read(path).unwrap()).contains(wanted),
    }
}

#[test]
fn cli_a_backup_holds_no_acknowledged_body() {
    let place = Place::with_node();
    let daemon = place.daemon();
    let input = place.dir.path().join("lines");
    // The second batch stays as one page, whose first few messages are acknowledged.
    let kept = "still waiting\n".repeat(400);
    for lines in [
        "already read\n".repeat(300),
        "already read\n".repeat(3) + &kept,
    ] {
        fs::write(&input, lines).unwrap();
        let mut send = place.command(["send", "self", "--lines"]);
        let sent = send.stdin(File::open(&input).unwrap()).output().unwrap();
        assert!(sent.status.success(), "{sent:?}");
    }
    let read = place.overlane(["recv", "--count", "303", "--timeout", "90"]);
    assert_eq!(read.out, "already read\n".repeat(303));

    let backup = place.dir.path().join("backup");
    assert_eq!(place.overlane(["backup", text(&backup)]).code, 0);
    assert!(holds(&backup, "still waiting") && !holds(&backup, "already read"));
    drop(daemon);

    let restored = Place::new();
    assert_eq!(restored.overlane(["restore", text(&backup)]).code, 0);
    let _daemon = restored.daemon();
    let read = restored.overlane(["recv", "--count", "400", "--timeout", "90"]);
    assert_eq!(read.out, kept);
}
