//! Every store resumes by itself once a full disk has room.

use std::fs;

use overlane_node::objects::{Object, Remote};
use overlane_node::refs::{Answer, Call, RefState, ReferenceError};
use overlane_node::share::{Fetch, share};
use overlane_node::testing;
use overlane_node::{Coded, Node};
use tempfile::TempDir;
use tokio::sync::{mpsc, oneshot};

use super::Disk;
use crate::damaged_stores::{fetches, init, run, share_from, until};
use crate::support::Place;

fn place_on(disk: &Disk) -> Place {
    let dir = TempDir::new_in(&disk.root).expect("a folder on it");
    Place::in_dir(dir)
}

#[test]
#[ignore = "slow"]
fn cli_all_stores_resume_without_a_restart() {
    let Some(disk) = Disk::of("48m") else { return };
    let (here, there, away) = (
        init(place_on(&disk)),
        init(Place::new()),
        init(Place::new()),
    );
    let (daemon, other) = (here.daemon(), there.daemon());
    run(&here, &["peer", "add", other.url()]);
    run(&here, &["group", "create", "team"]);
    let shared = share_from(&here, &there, "report.txt");
    run(&there, &["send", daemon.did(), "before"]);
    let away = run(&away, &["id"])["did_key"]
        .as_str()
        .expect("a key")
        .to_owned();
    let file = there.dir.path().join("outside.txt");
    fs::write(&file, "outside").expect("written");

    let ballast = disk.fill();
    let (post, large) = ("p".repeat(20_000), "m".repeat(2_000_000));
    let refused = |args: &[&str]| {
        // The queue store releases parts of its reserve, which would last for hundreds of calls.
        disk.fill();
        here.overlane(args).code == 4
    };
    until(|| refused(&["group", "post", "team", &post]));
    until(|| refused(&["share", file.to_str().expect("text")]));
    // The send during which the mail store fails waits for every holder's timeout.
    let mut sends = Vec::new();
    until(|| {
        disk.fill();
        sends.push(here.start(["transaction", &away, &post, "--wait", "0"]));
        run(&here, &["status"])["mail_failed"].is_string()
    });
    assert!(refused(&["transaction", &away, &post, "--wait", "0"]));
    there.overlane_reading(["send", daemon.did()], large.as_bytes());
    until(|| run(&here, &["status"])["delivery"]["disk_full"] == true);
    there.overlane(["send", daemon.did(), "meanwhile"]);
    assert_eq!(here.overlane(["health"]).code, 1);

    fs::remove_file(ballast).expect("removed");
    run(&here, &["health", "--wait", "90"]);
    let received = here.overlane(["recv", "--count", "3"]);
    assert!(
        received.out == format!("before\n{large}\nmeanwhile\n"),
        "{}",
        received.err
    );
    run(&here, &["group", "post", "team", "after"]);
    assert!(fetches(&there, &shared, "copy"));
    assert_eq!(
        run(&here, &["transaction", &away, "after"])["arrived"]["state"],
        "held"
    );
    assert_eq!(
        run(&here, &["send", other.did(), "after"])["state"],
        "delivered"
    );
    assert_eq!(here.overlane(["recv", "--timeout", "0"]).out, "");
}

#[test]
#[ignore = "slow"]
fn cli_the_replay_store_resumes_and_still_refuses_replays() {
    let Some(disk) = Disk::small() else { return };
    let (here, there) = (place_on(&disk), Place::with_node());
    run(
        &here,
        &["init", "--listen", "127.0.0.1:0", "--store", "files"],
    );
    let (daemon, other) = (here.daemon(), there.daemon());
    run(&there, &["peer", "add", daemon.url()]);
    run(
        &there,
        &["transaction", daemon.did(), "once", "--keep", "signed"],
    );

    let ballast = disk.fill();
    until(|| {
        // The replay store would draw on it.
        let _ = fs::remove_file(here.home().join("queues/reserve"));
        disk.fill();
        there.overlane(["peer", "ping", daemon.did()]);
        there.overlane(["transaction", "--signed", "signed", "--wait", "0"]);
        here.overlane([
            "transaction",
            other.did(),
            "x",
            "--class",
            "storage",
            "--wait",
            "0",
        ]);
        run(&here, &["status"])["store"]["state"] == "failed"
    });
    fs::remove_file(ballast).expect("removed");
    run(&here, &["health", "--wait", "90"]);
    there.overlane(["transaction", "--signed", "signed", "--wait", "0"]);
    run(&there, &["transaction", daemon.did(), "after"]);
    assert_eq!(here.overlane(["recv", "--count", "2"]).out, "once\nafter\n");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_reopened_store_keeps_only_durable_references() {
    let Some(disk) = Disk::small() else { return };
    let place = place_on(&disk);
    let node = Node::open(place.home()).await.expect("a node");
    let echo = |call: Call| async move { Answer::bytes(call.bytes) };
    let old = node.refs().export(echo).await.expect("exported");
    let token = old.token(b"kept").await.expect("kept");

    let ballast = disk.fill();
    while old.token(&[7; 4_000]).await.is_ok() {}
    let mut health = node.watch_health();
    let failed = health.wait_for(|it| it.references_failed.is_some()).await;
    drop(failed.expect("running"));
    fs::remove_file(ballast).expect("removed");
    drop(health.wait_for(|it| it.is_well()).await.expect("running"));

    assert!(matches!(old.state(), RefState::Broken(_)));
    let refused = old.send("old", &[]).await.map(drop);
    assert!(matches!(refused, Err(ReferenceError::StoreFailed { .. })));
    let restored = node.refs().restore(token).await.expect("restored");
    // It must not release a handle of the reopened store.
    drop(old);
    let pending = restored.send("hello", &[]).await.expect("sent");
    assert_eq!(pending.await.expect("an answer").bytes, "hello");
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn law_a_full_disk_repeats_no_method_and_loses_no_answer() {
    let Some(disk) = Disk::small() else { return };
    let place = place_on(&disk);
    let (server, client) = (
        Node::open(place.home()).await.unwrap(),
        testing::node().await.unwrap(),
    );
    let (started, mut starts) = mpsc::unbounded_channel();
    let device = Object::new(started).method("flash", async |started, ()| {
        let (finish, finished) = oneshot::channel::<u8>();
        started.send(finish)?;
        Ok(finished.await?)
    });
    let ticket = server.objects().publish("device", device).await.unwrap();
    let remote = client.objects().redeem(&ticket).await.unwrap();
    let local = server
        .objects()
        .redeem_without_dialling(&ticket)
        .await
        .unwrap();
    let mut flash = async |device: &Remote| {
        (
            tokio::spawn(device.call::<u8>("flash", ()).into_future()),
            starts.recv().await.unwrap(),
        )
    };
    let (short, finish_short) = flash(&remote).await;
    let (long, finish_long) = flash(&remote).await;
    let (own, _finish_own) = flash(&local).await;

    let ballast = disk.fill();
    while local.reference().token(&[7; 4_000]).await.is_ok() {}
    assert_eq!(own.await.unwrap().unwrap_err().code(), "refs/disconnected");
    finish_short.send(1).unwrap();
    fs::remove_file(ballast).expect("removed");
    assert_eq!(short.await.unwrap(), Ok(1));
    // A repeat would start before this call.
    let (later, finish_later) = flash(&remote).await;
    finish_long.send(2).unwrap();
    finish_later.send(3).unwrap();
    assert_eq!((long.await.unwrap(), later.await.unwrap()), (Ok(2), Ok(3)));
    assert!(starts.is_empty());
    assert_eq!(
        local.call::<u8>("flash", ()).await.unwrap_err().code(),
        "refs/disconnected"
    );
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "slow"]
fn cli_doctor_warns_of_a_home_on_tmpfs() {
    let Some(disk) = Disk::small() else { return };
    let doctor = init(place_on(&disk)).overlane(["doctor"]);
    let line = doctor.out.lines().find(|line| line.contains("is on tmpfs"));
    assert!(
        line.is_some_and(|it| it.starts_with("warning")),
        "{doctor:?}"
    );
}

#[tokio::test]
#[ignore = "slow"]
async fn a_save_fails_on_a_full_disk_and_resumes_once_it_has_room() -> anyhow::Result<()> {
    let Some(disk) = Disk::of("1m") else {
        return Ok(());
    };
    let [ann, ben] = testing::team(["ann", "ben"]).await?;
    let source = tempfile::NamedTempFile::new()?;
    let content = b"0123456".repeat(100_000);
    fs::write(&source, &content)?;
    let ticket = share(&ann, source.path()).await?.ticket;
    let ballast = disk.root.join("ballast");
    fs::write(&ballast, &content)?;

    let path = disk.root.join("copy");
    let saved = Fetch::of(&ben, &ticket).await?.save(&path).await;
    assert_eq!(saved.expect_err("no room").code(), "share/io");
    assert!(!path.exists());
    fs::remove_file(ballast)?;
    Fetch::of(&ben, &ticket).await?.save(&path).await?;
    assert!(fs::read(&path)? == content);
    Ok(())
}
