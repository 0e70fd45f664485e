//! Homes that are deleted, renamed or replaced while their node runs, and homes whose restore is unfinished.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use overlane_node::api::ServeApi;
use overlane_node::delivery::Worker;
use overlane_node::home::{Home, KeyLock, Sources};
use overlane_node::{Coded, Node, NodeBuilder};

use crate::interrupted::{assert_has_data, has_invitation, used_home};
use crate::support::{Daemon, Pair, Place, run_json, run_text, text};

/// When each file and directory at or below `path` was last changed.
fn changes(path: &Path) -> BTreeMap<PathBuf, SystemTime> {
    let modified = path.metadata().unwrap().modified().unwrap();
    let entries = fs::read_dir(path).into_iter().flatten();
    let inner = entries.flat_map(|entry| changes(&entry.unwrap().path()));
    inner.chain([(path.to_owned(), modified)]).collect()
}

fn assert_reports_loss(daemon: &mut Daemon) {
    assert_eq!(daemon.running.line()["error"], "home/lost");
    assert_eq!(daemon.running.child.wait().unwrap().code(), Some(4));
}

#[test]
#[ignore = "slow"]
fn law_a_renamed_home_confirms_nothing_more_and_loses_nothing() {
    let mut pair = Pair::of(Place::with_node(), Place::with_fixed_port());
    assert_eq!(
        pair.send(&["before", "--wait", "90s"])["state"],
        "delivered"
    );
    let moved = Place::new();
    fs::rename(pair.there.home(), moved.home()).unwrap();
    let late = pair.send(&["after", "--wait", "0"]);
    assert_reports_loss(&mut pair.receiver);
    let late = pair
        .here
        .overlane(["outbox", "show", text(&late["id"]), "--json"]);
    assert_ne!(text(&late.json()["state"]), "delivered");
    assert!(!pair.there.home().exists());

    let _daemon = moved.daemon();
    let received = run_text(&moved, &["recv", "--count", "2", "--timeout", "90s"]);
    assert_eq!(received, "before\nafter\n");
}

#[test]
#[ignore = "slow"]
fn law_a_node_leaves_the_next_home_at_its_path_alone() {
    for is_terminated in [false, true] {
        let place = used_home("files");
        let mut old = place.daemon();
        run_text(&place, &["send", "self", "unread"]);
        old.running.signal("-STOP");
        fs::remove_dir_all(place.home()).unwrap();
        run_text(&place, &["init", "--listen", "127.0.0.1:0"]);
        let new = place.daemon();
        new.running.signal("-STOP");
        let before = changes(&place.home());
        if is_terminated {
            old.running.signal("-TERM");
        }
        old.running.signal("-CONT");
        old.running.child.wait().unwrap();
        assert_eq!(changes(&place.home()), before);
        new.running.signal("-CONT");
        assert_eq!(run_json(&place, &["status"])["did"], new.did());
    }
}

#[test]
fn cli_an_idle_node_ends_when_its_home_is_deleted() {
    let place = Place::with_store("files");
    let mut daemon = place.daemon();
    daemon.running.signal("-STOP");
    fs::remove_dir_all(place.home()).unwrap();
    daemon.running.signal("-CONT");
    assert_reports_loss(&mut daemon);
    assert!(!place.home().exists());
}

#[test]
#[ignore = "slow"]
fn cli_an_idle_node_ends_when_any_store_loses_a_file() {
    let files = [
        "queues/database",
        "inbox/database",
        "groups/kind",
        "references/database",
        "replay/kind",
        "replay.marker",
    ];
    for (index, file) in files.into_iter().enumerate() {
        let place = Place::with_node();
        let mut daemon = place.daemon();
        run_text(&place, &["health"]);
        let (file, copy) = (place.home().join(file), place.dir.path().join("copy"));
        if index % 2 == 0 {
            fs::remove_file(file).unwrap();
        } else {
            fs::copy(&file, &copy).unwrap();
            fs::rename(copy, file).unwrap();
        }
        assert_reports_loss(&mut daemon);
    }
}

#[tokio::test]
async fn an_embedded_node_ends_when_a_store_is_swapped_for_its_copy() {
    let place = Place::new();
    let node = Node::open(place.home()).await.unwrap();
    node.message_to(node.did(), "stored").await.unwrap();
    let (queues, moved) = (place.home().join("queues"), place.dir.path().join("moved"));
    fs::rename(&queues, &moved).unwrap();
    crate::interrupted::copy(&moved, &queues);
    assert!(node.message_to(node.did(), "lost").await.is_err());
    node.ended().await;
    assert_eq!(node.status().await.unwrap_err().code(), "home/lost");
    node.shutdown().await;
}

#[tokio::test]
async fn an_embedded_node_ends_with_the_loss_of_its_home() {
    let place = Place::new();
    let builder = NodeBuilder::open(place.home()).await.unwrap();
    let node = builder.serve_api().spawn().await.unwrap();
    // The queues open in the background, and would otherwise report the loss as an error of their own.
    node.queue_stats().await.unwrap();
    let worker = tokio::spawn(Worker::new(node.receiver()).run(|_| async { Ok(()) }));
    fs::rename(place.home(), place.dir.path().join("moved")).unwrap();
    fs::create_dir(place.home()).unwrap();
    fs::write(Home::at(place.home()).socket_path(), "").unwrap();
    let before = changes(&place.home());
    assert!(
        node.contacts()
            .add("ann", overlane_node::Did([1; 20]))
            .await
            .is_err()
    );

    node.ended().await;
    assert_eq!(node.status().await.unwrap_err().code(), "home/lost");
    let error = worker.await.unwrap().unwrap_err().to_string();
    assert!(error.contains("deleted, moved or replaced"), "{error}");
    node.shutdown().await;
    assert_eq!(changes(&place.home()), before);
}

#[tokio::test]
async fn a_waiting_worker_fails_with_the_loss_of_its_queue_store() {
    let place = Place::new();
    let node = Node::open(place.home()).await.unwrap();
    let worker = tokio::spawn(Worker::new(node.receiver()).run(|_| async { Ok(()) }));
    fs::rename(place.home().join("queues"), place.dir.path().join("moved")).unwrap();
    let error = worker.await.unwrap().unwrap_err();
    assert_eq!(error.code(), "delivery/store_failed", "{error}");
    node.shutdown().await;
}

#[tokio::test]
async fn the_first_commit_after_a_loss_fails() {
    for lost in ["overlane.lock", "queues"] {
        let place = Place::new();
        let node = Node::open(place.home()).await.unwrap();
        node.message_to(node.did(), "stored").await.unwrap();
        fs::rename(place.home().join(lost), place.dir.path().join(lost)).unwrap();
        assert!(node.message_to(node.did(), "lost").await.is_err(), "{lost}");
        node.shutdown().await;
    }
}

/// Tests share their working directory, so a symbolic link stands in for one that changes.
#[tokio::test]
async fn a_node_keeps_its_home_when_the_given_path_changes_its_meaning() {
    let place = Place::with_store("files");
    let link = place.dir.path().join("link");
    std::os::unix::fs::symlink(place.home(), &link).unwrap();
    let home = Home::at(&link);
    let settings = home.settings(&Sources::default()).unwrap();
    let builder = home.open(&settings, &KeyLock::Open).unwrap().builder;
    fs::remove_file(link).unwrap();
    let node = builder.spawn().await.unwrap();
    node.message_to(node.did(), "stored").await.unwrap();
    node.contacts()
        .add("ann", overlane_node::Did([1; 20]))
        .await
        .unwrap();
    node.shutdown().await;
    assert!(run_text(&place, &["contact", "list"]).contains("ann"));
}

#[test]
fn cli_a_daemon_keeps_its_home_when_its_link_is_repointed() {
    let (place, linked, next) = (Place::with_node(), Place::new(), Place::with_node());
    std::os::unix::fs::symlink(place.home(), linked.home()).unwrap();
    let mut daemon = linked.daemon();
    fs::remove_file(linked.home()).unwrap();
    std::os::unix::fs::symlink(next.home(), linked.home()).unwrap();
    let before = changes(&next.home());

    assert_eq!(
        run_json(&place, &["status"])["home"],
        linked.home().to_str().unwrap()
    );
    fs::write(place.dir.path().join("file"), "text").unwrap();
    for line in ["health", "backup backup", "share --copy file"] {
        run_text(&place, &line.split(' ').collect::<Vec<_>>());
    }
    assert_eq!(daemon.running.terminate(), Some(0));
    assert!(!Home::at(place.home()).socket_path().exists());
    assert_eq!(changes(&next.home()), before);
}

#[tokio::test]
#[ignore = "slow"]
async fn cli_a_half_restored_home_accepts_only_a_restore() {
    let place = Place::new();
    let home = Home::at(place.home());
    let backup = place.dir.path().join("backup");
    run_text(&used_home("files"), &["backup", backup.to_str().unwrap()]);
    crate::interrupted::copy(&backup, &place.home());
    fs::remove_file(place.home().join("backup.json")).unwrap();
    fs::remove_dir_all(home.queues_path()).unwrap();
    fs::remove_file(home.key_path()).unwrap();
    fs::write(place.home().join("restore-1.pending"), "").unwrap();

    for has_key in [false, true] {
        if has_key {
            fs::copy(backup.join("account.key"), home.key_path()).unwrap();
        }
        for line in [
            "start",
            "run",
            "run --enrol",
            "init",
            "init --if-missing",
            "status",
            "backup other",
            "replay recover",
            "store repair queues",
            "restore --confirm",
            "member list",
            "config set name ann",
            "peer add http://127.0.0.1:1",
        ] {
            println!("{line}, with the key: {has_key}");
            let answer = place.overlane(line.split(' ').chain(["--json"]));
            let refusal = answer.is_refused(2, "home/restore_unfinished");
            assert!(text(&refusal["next"]).contains("restore DIR"), "{refusal}");
        }
        for command in ["doctor", "health"] {
            let answer = place.overlane([command]);
            assert!(
                answer.code == 1 && answer.out.contains("unfinished"),
                "{answer:?}"
            );
        }
        let error = Node::open(place.home()).await.unwrap_err();
        assert_eq!(error.code(), "home/restore_unfinished");
        run_text(&place, &["stop"]);
    }

    fs::write(home.key_path(), "the only copy of another key").unwrap();
    place
        .overlane(["restore", "backup", "--json"])
        .is_refused(2, "backup/there");
    fs::copy(backup.join("account.key"), home.key_path()).unwrap();
    run_text(&place, &["restore", "backup"]);
    assert_has_data(&home);
    assert!(!has_invitation(&home));
}

#[test]
#[ignore = "slow"]
fn cli_a_home_that_has_run_with_a_leftover_mark_opens_and_is_not_overwritten() {
    let place = used_home("files");
    run_text(&place, &["backup", "backup"]);
    let mark = place.home().join("restore-1.pending");
    fs::write(&mark, "").unwrap();
    place
        .overlane(["restore", "backup", "--json"])
        .is_refused(2, "backup/there");
    assert_eq!(place.daemon().running.terminate(), Some(0));
    assert!(!mark.exists());
    assert_has_data(&Home::at(place.home()));
}
