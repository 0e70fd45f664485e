//! Files shared by reference between real daemons on loopback: sharing, fetching and revoking,
//! across restarts and kills of either side.

mod folders;

use std::fs;
use std::path::PathBuf;

use crate::support::{Answer, Place};
use overlane_daemon::api::{Client, FetchLine, FetchRequest, operations};
use overlane_node::home::Home;
use serde_json::Value;

/// Pseudo-random bytes, so that no two parts are equal.
fn bytes(size: usize) -> Vec<u8> {
    let mut hasher = blake3::Hasher::new();
    hasher.update(b"a file");
    let mut bytes = vec![0; size];
    hasher.finalize_xof().fill(&mut bytes);
    bytes
}

fn shared(place: &Place, name: &str, bytes: &[u8]) -> Value {
    let file = place.dir.path().join(name);
    fs::write(&file, bytes).expect("written");
    let shared = place.overlane(["share", name, "--json"]);
    assert_eq!(shared.code, 0, "{shared:?}");
    shared.json()
}

fn fetch(place: &Place, shared: &Value, to: &str) -> Answer {
    let ticket = shared["ticket"].as_str().expect("a ticket");
    place.overlane(["fetch", ticket, "-o", to, "--json"])
}

fn show(place: &Place, number: u64) -> Value {
    let shown = place.overlane(["ref", "show", &number.to_string(), "--json"]);
    assert_eq!(shown.code, 0, "{shown:?}");
    shown.json()
}

fn leftovers(place: &Place) -> Vec<PathBuf> {
    let entries = fs::read_dir(place.dir.path()).expect("a folder");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    paths
        .filter(|path| path.extension().is_some_and(|it| it == "part"))
        .collect()
}

#[test]
#[ignore = "slow"]
fn cli_share_fetch_and_revoke_survive_restarts() {
    let (ann, ben) = (Place::with_fixed_port(), Place::with_fixed_port());
    let (mut at_ann, mut at_ben) = (ann.daemon(), ben.daemon());
    let file = bytes(300_000);
    let shared = shared(&ann, "notes.bin", &file);
    let number = shared["number"].as_u64().expect("a number");
    assert_eq!(at_ann.running.terminate(), Some(0));
    let mut at_ann = ann.daemon();

    let fetched = fetch(&ben, &shared, "mine.bin");
    assert_eq!(fetched.code, 0, "{fetched:?}");
    assert_eq!(fetched.json()["from"], at_ann.up["did"]);
    assert_eq!(fetched.json()["hash"], shared["hash"]);
    assert_eq!(
        fs::read(ben.dir.path().join("mine.bin")).expect("a file"),
        file
    );
    assert_eq!(leftovers(&ben), Vec::<PathBuf>::new());
    let kept = fetched.json()["number"].as_u64().expect("a number");
    assert_eq!(show(&ann, number)["holders"][0], at_ben.up["did"]);
    assert_eq!(show(&ben, kept)["state"], "live");

    // Ben is offline when Ann revokes the share. She restarts before he does.
    assert_eq!(at_ben.running.terminate(), Some(0));
    let number = number.to_string();
    let held = ann.overlane(["ref", "drop", &number, "--json"]);
    held.is_refused(3, "refs/held_elsewhere");
    let revoked = ann.overlane([
        "ref",
        "revoke",
        &number,
        "--reason",
        "plan expired",
        "--json",
    ]);
    assert_eq!(revoked.code, 0, "{revoked:?}");
    assert_eq!(revoked.json()["state"], "revoked");
    let again = ann.overlane(["ref", "revoke", &number, "--reason", "again", "--json"]);
    again.is_refused(2, "refs/already_revoked");
    assert_eq!(at_ann.running.terminate(), Some(0));
    let back_at_ann = ann.daemon();
    let at_ben = ben.daemon();
    let added = ben.overlane(["peer", "add", back_at_ann.url(), "--json"]);
    assert_eq!(added.code, 0, "{added:?}");

    // He gets the reason, whether he was already notified or has to ask.
    let refused = fetch(&ben, &shared, "again.bin");
    let refusal = refused.is_refused(1, "refs/revoked");
    assert!(
        refusal["message"]
            .as_str()
            .expect("words")
            .contains("plan expired")
    );
    let known = show(&ben, kept);
    assert_eq!(known["state"], "revoked");
    assert_eq!(known["reason"]["text"], "plan expired");
    let words = ben.overlane(["ref", "list"]);
    assert!(words.out.contains("plan expired"), "{words:?}");
    // So does a node that comes later.
    let eve = Place::with_fixed_port();
    let at_eve = eve.daemon();
    let refused = fetch(&eve, &shared, "late.bin");
    let refusal = refused.is_refused(1, "refs/revoked");
    assert!(
        refusal["message"]
            .as_str()
            .expect("words")
            .contains("plan expired")
    );

    let kept = kept.to_string();
    let dropped = ben.overlane(["ref", "drop", &kept, "--json"]);
    assert_eq!(dropped.code, 0, "{dropped:?}");
    let gone = ben.overlane(["ref", "show", &kept, "--json"]);
    gone.is_refused(2, "refs/not_kept");
    drop((back_at_ann, at_ben, at_eve));
}

#[test]
#[ignore = "slow"]
fn cli_a_fetch_resumes_after_its_owner_is_killed() {
    let (ann, ben) = (Place::with_fixed_port(), Place::with_fixed_port());
    let (mut at_ann, mut at_ben) = (ann.daemon(), ben.daemon());
    let file = bytes(3_000_000);
    let shared = shared(&ann, "large.bin", &file);
    // She dials him, so that a restart links them again at once.
    let added = ann.overlane(["peer", "add", at_ben.url(), "--json"]);
    assert_eq!(added.code, 0, "{added:?}");
    let ticket = shared["ticket"].as_str().expect("a ticket").to_owned();

    // Ann is killed mid-transfer, with calls open on both sides and answers in flight. The same
    // fetch continues when she is back.
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let client = Client::of(&Home::at(ben.home()));
    let asked = FetchRequest {
        ticket,
        from: Some(0),
    };
    let mut come = Vec::new();
    let mut lines = runtime
        .block_on(client.lines(operations::FETCH.with(&asked)))
        .expect("lines");
    loop {
        match runtime.block_on(lines.next()).expect("a line") {
            Some(FetchLine::File { .. }) => {}
            Some(FetchLine::Part { at, bytes }) => {
                assert_eq!(at as usize, come.len(), "in order, none twice");
                come.extend(hex::decode(bytes).expect("bytes"));
                if at == 10 * 61_440 || at == 25 * 61_440 {
                    at_ann.running.kill();
                    at_ann = ann.daemon();
                }
            }
            Some(FetchLine::End) => break,
            other => panic!("{other:?}"),
        }
    }
    assert!(come == file, "whole, and the same");

    // Simulate Ben being killed mid-transfer. His next fetch resumes from the partial file.
    let place = ben.dir.path().join("mine.bin");
    let hash = shared["hash"].as_str().expect("a hash");
    let part = ben
        .dir
        .path()
        .join(format!("mine.bin.{}.part", &hash[..16]));
    fs::write(&part, &file[..1_000_000]).expect("what an earlier try left");
    at_ben.running.kill();
    let at_ben = ben.daemon();
    let fetched = fetch(&ben, &shared, "mine.bin");
    assert_eq!(fetched.code, 0, "{fetched:?}");
    assert_eq!(fetched.json()["resumed_at"], 1_000_000);
    assert!(fs::read(&place).expect("a file") == file);
    assert!(!part.exists());
    drop((at_ann, at_ben));
}

#[test]
#[ignore = "slow"]
fn cli_parts_are_fetched_in_ranges_and_can_be_read_as_raw_bytes() {
    let (ann, ben) = (Place::with_fixed_port(), Place::with_fixed_port());
    let _both = (ann.daemon(), ben.daemon());
    let (parts, from) = (40, 1_000);
    let file = bytes(parts * 61_440);
    let shared = shared(&ann, "large.bin", &file);
    let asked = FetchRequest {
        ticket: shared["ticket"].as_str().expect("a ticket").to_owned(),
        from: Some(from as u64),
    };
    let client = Client::of(&Home::at(ben.home()));
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let mut lines = client
            .lines(operations::FETCH.with(&asked).param("raw", true))
            .await
            .unwrap();
        assert!(matches!(
            lines.next().await,
            Ok(Some(FetchLine::File { .. }))
        ));
        for (index, part) in file[from..].chunks(61_440).enumerate() {
            let at = from + index * 61_440;
            let line = serde_json::json!({"event": "raw", "at": at, "length": part.len()});
            assert_eq!(lines.next::<Value>().await, Ok(Some(line)));
            assert!(lines.next_bytes(part.len()).await == Ok(Some(part)), "{at}");
        }
        assert_eq!(lines.next().await, Ok(Some(FetchLine::End)));
    });
    // A call's answer is stored at both ends. A range has at least two parts.
    let calls = ann.overlane(["status", "--json"]).json()["references"]["calls"].as_u64();
    assert!(
        calls.is_some_and(|it| it <= parts as u64 / 2 + 2),
        "{calls:?}"
    );
}

#[test]
#[ignore = "slow"]
fn cli_a_fetch_rejects_bad_data_and_overwrites_nothing() {
    let (ann, ben) = (Place::with_fixed_port(), Place::with_fixed_port());
    let _both = (ann.daemon(), ben.daemon());
    let file = bytes(100_000);
    let shared = shared(&ann, "notes.bin", &file);
    fs::write(ben.dir.path().join("there.bin"), "mine").expect("written");
    fetch(&ben, &shared, "there.bin").is_refused(2, "share/exists");

    // An earlier attempt left wrong bytes. They are detected at the end and discarded.
    let hash = shared["hash"].as_str().expect("a hash");
    let part = ben.dir.path().join(format!("bad.bin.{}.part", &hash[..16]));
    fs::write(&part, vec![0; 5_000]).expect("written");
    fetch(&ben, &shared, "bad.bin").is_refused(1, "share/wrong_hash");
    assert!(!part.exists() && !ben.dir.path().join("bad.bin").exists());
    assert_eq!(
        fetch(&ben, &shared, "bad.bin").code,
        0,
        "the next one is right"
    );

    // The owner has changed the file. The fetch is refused without revealing the file's path.
    fs::write(ann.dir.path().join("notes.bin"), "other").expect("written");
    let refused = fetch(&ben, &shared, "changed.bin").is_refused(1, "refs/refused");
    let words = refused["message"].as_str().expect("words");
    assert!(
        words.contains("changed") && !words.contains("notes.bin"),
        "{words}"
    );
}

#[test]
#[ignore = "slow"]
fn cli_references_say_what_is_wrong() {
    let place = Place::with_fixed_port();
    place
        .overlane(["ref", "list", "--json"])
        .is_refused(5, "api/not_running");
    let daemon = place.daemon();
    assert_eq!(place.overlane(["ref", "list"]).code, 0);
    place
        .overlane(["share", "nothing.txt", "--json"])
        .is_refused(2, "share/unreadable");
    place
        .overlane(["share", ".", "--json"])
        .is_refused(2, "share/no_file");
    place
        .overlane(["fetch", "ref:00", "--json"])
        .is_refused(2, "refs/bad_ticket");
    place
        .overlane(["ref", "drop", "7", "--json"])
        .is_refused(2, "refs/not_kept");
    // One's own ticket, and one whose node is gone.
    let own = shared(&place, "own.txt", b"own");
    fetch(&place, &own, "out.txt").is_refused(2, "refs/to_itself");
    let number = own["number"].as_u64().expect("a number").to_string();
    let other = Place::with_fixed_port();
    let mut at_other = other.daemon();
    let gone = shared(&other, "gone.txt", b"gone");
    assert_eq!(at_other.running.terminate(), Some(0));
    assert_eq!(fetch(&place, &gone, "out.txt").code, 5);
    // A share that nobody holds can be dropped, which invalidates its ticket.
    let dropped = place.overlane(["ref", "drop", &number, "--json"]);
    assert_eq!(dropped.code, 0, "{dropped:?}");
    let back = other.daemon();
    fetch(&other, &own, "out.txt").is_refused(1, "refs/unknown_ticket");
    // Applications cannot send in the node's reserved namespace.
    let reserved = [
        "send",
        back.did(),
        "x",
        "--namespace",
        "overlane/refs",
        "--json",
    ];
    place
        .overlane(reserved)
        .is_refused(2, "send/reserved_namespace");
    drop((daemon, back));
}

#[test]
#[ignore = "slow"]
fn cli_a_released_peer_holds_nothing_and_can_fetch_again() {
    let (ann, ben) = (Place::with_fixed_port(), Place::with_fixed_port());
    let (_at_ann, at_ben) = (ann.daemon(), ben.daemon());
    let shared = shared(&ann, "notes.bin", &bytes(100));
    assert_eq!(fetch(&ben, &shared, "first.bin").code, 0);
    let listed = ann.overlane(["ref", "peers", "--json"]).json();
    assert_eq!(listed["peers"][0]["did"], at_ben.up["did"]);
    let release = [
        "ref",
        "release",
        at_ben.up["did"].as_str().expect("a DID"),
        "--json",
    ];
    assert_eq!(ann.overlane(release).json()["exports"], 1);
    ann.overlane(release).is_refused(2, "refs/no_such_peer");
    assert_eq!(show(&ann, 1)["holders"], Value::Array(Vec::new()));
    let again = fetch(&ben, &shared, "second.bin");
    assert_eq!(again.code, 0, "{again:?}");
}

#[test]
#[ignore = "slow"]
fn cli_list_and_doctor_name_an_unattached_reference() {
    let ann = Place::with_fixed_port();
    tokio::runtime::Runtime::new()
        .expect("a runtime")
        .block_on(async {
            let node = overlane_node::Node::open(ann.home()).await.expect("a node");
            let room = overlane_node::objects::Object::new(());
            node.objects()
                .publish("room", room)
                .await
                .expect("published");
            node.shutdown().await;
        });
    let _daemon = ann.daemon();
    let listed = ann.overlane(["ref", "list"]);
    assert!(
        listed.out.contains("unavailable: unattached") && listed.out.contains("room"),
        "{listed:?}"
    );
    let doctor = ann.overlane(["doctor"]);
    assert!(doctor.out.contains("unattached: reference 1"), "{doctor:?}");
}

#[test]
fn cli_doctor_names_a_call_that_keeps_ending_its_program() {
    let place = Place::with_node();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let node = overlane_node::Node::open(place.home()).await.unwrap();
        let objects = node.objects();
        for run in 0..4 {
            let ticket = objects
                .publish("reports", |_: overlane_node::refs::Call| {
                    std::future::pending::<overlane_node::refs::Answer>()
                })
                .await
                .unwrap();
            if run == 0 {
                objects
                    .redeem_without_dialling(&ticket)
                    .await
                    .unwrap()
                    .notify("build", ())
                    .await
                    .unwrap();
            }
            objects.detach("reports", true).await.unwrap();
        }
        node.shutdown().await;
    });
    let stopped = place.overlane(["doctor"]);
    let _daemon = place.daemon();
    for doctor in [stopped, place.overlane(["doctor"])] {
        assert!(
            doctor
                .out
                .contains(r#"a call to method "build" of "reports""#),
            "{doctor:?}"
        );
    }
}
