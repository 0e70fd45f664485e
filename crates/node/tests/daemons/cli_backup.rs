//! `backup` takes a consistent snapshot, and `restore` causes no duplicates.

mod access;
mod acknowledged;
mod old_state;
mod paths;
mod rollback;

use std::fs;
use std::path::Path;

use crate::support::{Pair, Place};
use axum::http::Method;
use overlane_core::replay::LEASE_SEQUENCES;
use overlane_daemon::api::{ClassName, Client, SendReceipt, SendRequest};
use overlane_node::home::Home;

fn text(path: &Path) -> &str {
    path.to_str().expect("text")
}

/// Sends `count` messages and returns the last sequence number.
fn sends(pair: &Pair, count: u64) -> u64 {
    let client = Client::of(&Home::at(pair.here.home()));
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let asked = SendRequest {
        destination: pair.receiver.did().to_owned(),
        namespace: "text".to_owned(),
        class: ClassName::Application,
        body: "00".to_owned(),
        plain: false,
        wait_ms: 10_000,
        receipt_ms: 0,
        hold: false,
    };
    let mut last = 0;
    for _ in 0..count {
        let sent = runtime.block_on(client.call(Method::POST, "/v1/transactions", &asked));
        let sent: SendReceipt = sent.expect("sent");
        last = sent.sequence;
    }
    last
}

#[test]
#[ignore = "slow"]
fn cli_a_live_backup_restores_without_replays() {
    for kind in ["journal", "files"] {
        let mut pair = Pair::of(Place::with_store(kind), Place::with_store(kind));
        pair.send(&["one"]);
        pair.take();
        let copies = pair.here.dir.path().join("copy");
        let copy = text(&copies);
        let backup = pair.here.overlane(["backup", copy, "--json"]);
        assert_eq!(backup.code, 0, "{backup:?}");
        let backup = backup.json();
        assert_eq!(backup["did"], pair.sender.did());
        assert!(
            backup["records"].as_u64().is_some_and(|it| it > 0),
            "{backup}"
        );
        assert!(
            backup["cost"]
                .as_str()
                .is_some_and(|it| it.contains("starts at once")),
            "{backup}"
        );
        pair.here
            .overlane(["backup", copy, "--json"])
            .is_refused(2, "backup/there");
        // The backup must not run as a home, because the node would sign and admit everything
        // again.
        pair.here
            .overlane(["--home", copy, "--json", "run"])
            .is_refused(2, "backup/is_copy");
        // After the backup, the node signs more messages than one lease covers.
        let after = sends(&pair, LEASE_SEQUENCES + 6);
        let count = (LEASE_SEQUENCES + 6).to_string();
        let taken = pair.there.overlane(["recv", "--count", &count, "--json"]);
        assert_eq!(taken.code, 0, "{taken:?}");
        assert_eq!(pair.sender.running.terminate(), Some(0));

        let home = pair.here.dir.path().join("again");
        let of_home = |args: &[&str]| {
            let home = ["--home", text(&home), "--json"];
            pair.here.overlane(home.iter().chain(args))
        };
        assert_eq!(of_home(&["restore", copy]).code, 0);
        of_home(&["restore", copy]).is_refused(2, "backup/there");
        let verified = of_home(&["replay", "verify"]);
        assert_eq!(verified.code, 0, "{verified:?}");
        let floor = of_home(&["replay", "floor"]);
        assert_eq!(floor.code, 0, "{floor:?}");
        assert!(floor.json()["fence_ms"].as_u64() > backup["taken_ms"].as_u64());
        // A home that version 0.1.0 restored has no fence, and still waits.
        let waits = home.join("restored.json");
        fs::write(&waits, r#"{"until_ms": 99999999999999}"#).expect("written");
        of_home(&["run"]).is_refused(3, "backup/not_ripe");
        let doctor = of_home(&["doctor"]);
        assert!(
            doctor.code == 1 && doctor.out.contains("backup/not_ripe"),
            "{doctor:?}"
        );
        fs::write(&waits, r#"{"until_ms": 1}"#).expect("written");
        let mut running = pair.here.start(["--home", text(&home), "run", "--json"]);
        assert_eq!(running.line()["did"], pair.sender.did());
        let added = of_home(&["peer", "add", pair.receiver.url()]);
        assert_eq!(added.code, 0, "{added:?}");
        let sent = of_home(&["send", pair.receiver.did(), "from what was put back"]);
        assert_eq!(sent.code, 0, "{sent:?}");
        let sequence = sent.json()["sequence"].as_u64().expect("a number");
        assert!(sequence > after, "{sequence} was signed before: {after}");
        assert_eq!(pair.take()["text"], "from what was put back");
        assert_eq!(running.terminate(), Some(0));
    }
}

#[test]
fn cli_an_incomplete_backup_is_not_restored() {
    let place = Place::with_node();
    // A backup also works for a stopped node that has never run.
    let copied = place.overlane(["backup", "copy", "--json"]);
    assert_eq!(
        (copied.code, &copied.json()["records"]),
        (0, &0.into()),
        "{copied:?}"
    );
    let copy = place.dir.path().join("copy");
    let restore = || place.overlane(["--home", "again", "restore", "copy", "--json"]);
    let config = fs::read(copy.join("config.toml")).expect("copied");
    fs::write(copy.join("config.toml"), b"network = 2").expect("changed");
    restore().is_refused(4, "backup/not_whole");
    fs::write(copy.join("config.toml"), &config).expect("mended");
    fs::create_dir(copy.join("replay")).expect("made");
    fs::write(copy.join("replay").join("stray"), b"x").expect("added");
    restore().is_refused(4, "backup/not_whole");
    fs::remove_dir_all(copy.join("replay")).expect("removed");
    let list = fs::read(copy.join("backup.json")).expect("a list");
    fs::remove_file(copy.join("backup.json")).expect("removed");
    restore().is_refused(4, "backup/not_whole");
    let mut future: serde_json::Value = serde_json::from_slice(&list).expect("JSON");
    future["taken_ms"] = 99_999_999_999_999_u64.into();
    fs::write(copy.join("backup.json"), future.to_string()).expect("changed");
    restore().is_refused(2, "backup/clock_behind");
    fs::write(copy.join("backup.json"), list).expect("put back");
    assert!(!place.dir.path().join("again").join("account.key").exists());
    assert_eq!(restore().code, 0);
    let id = |home: &str| place.overlane(["--home", home, "id", "--json"]).json()["did"].clone();
    assert_eq!(id("again"), id("home"));
}
