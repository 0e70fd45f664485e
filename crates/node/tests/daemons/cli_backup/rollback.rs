//! A replay store that is lost or rolled back stops the node, and `replay recover` is safe.

use std::fs;
use std::path::{Path, PathBuf};

use overlane_core::Coded;
use overlane_node::Node;

use crate::interrupted::copy;
use crate::support::{Pair, Place, event, run_text};

fn store(place: &Place) -> PathBuf {
    place.home().join("replay")
}

/// The receiver has a backup, then admitted the transaction in the sender's file `kept`, and was
/// killed.
fn admitted_after_a_backup(kind: &str) -> Pair {
    let mut pair = Pair::of(Place::with_node(), Place::with_store(kind));
    pair.transact(&["before the backup"]);
    pair.take();
    run_text(&pair.there, &["backup", "copy"]);
    pair.transact(&["once", "--keep", "kept"]);
    assert_eq!(pair.take()["text"], "once");
    pair.receiver.running.kill();
    pair
}

/// The node starts at once, refuses the replay, and admits new messages of both kinds.
fn assert_safe(pair: &mut Pair) {
    pair.receiver = pair.there.daemon();
    pair.link();
    // The sender may still use its link to the killed node, so this comes first: it is retried.
    pair.send(&["from the outbox", "--wait", "0"]);
    assert_eq!(pair.take()["text"], "from the outbox");
    let mut watch = pair.watch();
    run_text(&pair.here, &["transaction", "--signed", "kept"]);
    assert_eq!(event(&mut watch, "refused")["error"], "replay/fenced");
    watch.kill();
    pair.transact(&["single"]);
    assert_eq!(pair.take()["text"], "single");
    assert_eq!(pair.receiver.running.terminate(), Some(0));
    run_text(&pair.there, &["replay", "verify"]);
}

fn assert_noticed(kind: &str, harm: impl FnOnce(&Place)) -> Pair {
    let mut pair = admitted_after_a_backup(kind);
    harm(&pair.there);
    for command in ["run", "run", "replay verify", "bounds"] {
        let refused = pair.there.overlane(command.split(' ').chain(["--json"]));
        refused.is_refused(4, "store/rolled_back");
    }
    let refused = pair.there.overlane(["run"]);
    assert!(
        refused.err.contains("overlane replay recover"),
        "{refused:?}"
    );
    let doctor = pair.there.overlane(["doctor"]);
    assert!(
        doctor.code == 1 && doctor.out.contains("replay recover"),
        "{doctor:?}"
    );
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let opened = runtime.block_on(Node::open(pair.there.home()));
    assert_eq!(opened.err().map(|it| it.code()), Some("store/rolled_back"));

    run_text(&pair.there, &["replay", "recover"]);
    assert_safe(&mut pair);
    pair
}

#[test]
#[ignore = "slow"]
fn cli_a_reverted_home_sets_the_fence_and_still_gets_its_mail() {
    let mut pair = Pair::linked();
    assert_eq!(pair.receiver.running.terminate(), Some(0));
    let snapshot = pair.there.dir.path().join("snapshot");
    copy(&pair.there.home(), &snapshot);
    pair.receiver = pair.there.daemon();
    pair.link();
    pair.transact(&["once", "--keep", "kept"]);
    assert_eq!(pair.take()["text"], "once");
    assert_eq!(pair.receiver.running.terminate(), Some(0));
    pair.transact(&["waiting mail", "--wait", "0"]);

    copy(&snapshot, &pair.there.home());
    pair.receiver = pair.there.daemon();
    pair.link();
    assert_eq!(pair.take()["text"], "waiting mail");
    assert_eq!(pair.receiver.running.terminate(), Some(0));
    assert_safe(&mut pair);
}

#[test]
#[ignore = "slow"]
fn cli_a_deleted_replay_store_is_noticed() {
    for kind in ["journal", "files"] {
        let old = |place: &Place| place.dir.path().join("old");
        let pair = assert_noticed(kind, |place| {
            fs::rename(store(place), old(place)).expect("moved")
        });
        // The old store lacks what was admitted since the recovery.
        copy(&old(&pair.there), &store(&pair.there));
        pair.there
            .overlane(["run", "--json"])
            .is_refused(4, "store/rolled_back");
    }
}

#[test]
#[ignore = "slow"]
fn cli_a_replay_store_from_a_backup_is_noticed() {
    for kind in ["journal", "files"] {
        assert_noticed(kind, |place| {
            copy(&place.dir.path().join("copy/replay"), &store(place))
        });
    }
}

#[test]
#[ignore = "slow"]
fn cli_a_zeroed_journal_segment_is_noticed() {
    assert_noticed("journal", |place| {
        let segment = store(place).join("segment-0");
        let bytes = fs::read(&segment).expect("a segment");
        assert!(bytes.starts_with(b"OVJF"), "it is in use");
        fs::write(segment, vec![0; bytes.len()]).expect("zeroed");
    });
}

fn application_record(place: &Place) -> String {
    let list = run_text(place, &["replay", "list"]);
    let line = list
        .lines()
        .find(|it| it.contains("receiver") && it.ends_with("application"));
    line.expect("a record")[..40].to_owned()
}

#[test]
fn cli_a_record_deleted_with_its_presence_file_is_noticed() {
    assert_noticed("files", |place| {
        let name = application_record(place);
        for file in [format!("{name}.p"), name] {
            fs::remove_file(store(place).join(file)).expect("removed");
        }
    });
}

#[test]
#[ignore = "slow"]
fn cli_a_restored_node_starts_at_once_and_refuses_only_replays() {
    let mut pair = admitted_after_a_backup("journal");
    pair.send(&["while it was down", "--wait", "0"]);
    fs::remove_dir_all(pair.there.home()).expect("removed");
    run_text(&pair.there, &["restore", "copy"]);
    pair.receiver = pair.there.daemon();
    pair.link();
    assert_eq!(pair.take()["text"], "while it was down");
    assert_eq!(pair.receiver.running.terminate(), Some(0));
    assert_safe(&mut pair);
}

#[test]
#[ignore = "slow"]
fn cli_clearing_or_replacing_a_store_reopens_no_replay() {
    let mut pair = admitted_after_a_backup("files");
    let name = application_record(&pair.there);
    run_text(&pair.there, &["replay", "clear", &name, "--yes"]);
    assert_safe(&mut pair);

    fs::remove_file(store(&pair.there).join("kind")).expect("removed");
    let recovered = pair.there.overlane(["replay", "recover", "--json"]).json();
    assert!(
        Path::new(recovered["kept"].as_str().expect("a path"))
            .join(name)
            .exists()
    );
    assert_safe(&mut pair);
}
