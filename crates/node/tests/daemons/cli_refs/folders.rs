//! Folders, tickets for scripts, and shares whose content is gone.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use crate::cli_refs::{bytes, leftovers, show};
use crate::support::Place;

#[track_caller]
fn out(place: &Place, args: &[&str]) -> String {
    let answer = place.overlane(args);
    assert_eq!(answer.code, 0, "{args:?}: {answer:?}");
    answer.out.trim_end().to_owned()
}

#[test]
#[ignore = "slow"]
fn cli_a_folder_fetch_resumes_after_a_restart() {
    let (ann, ben) = (Place::with_fixed_port(), Place::with_fixed_port());
    let (mut at_ann, _at_ben) = (ann.daemon(), ben.daemon());
    let (from, to) = (
        ann.dir.path().join("my photos"),
        ben.dir.path().join("my photos"),
    );
    fs::create_dir_all(from.join("2026/empty")).unwrap();
    for number in 0..40 {
        fs::write(from.join(format!("2026/é {number}")), bytes(number * 1_000)).unwrap();
    }
    let last = from.join("zoo.bin");
    fs::write(&last, bytes(200_000)).unwrap();
    symlink(ann.home().join("account.key"), from.join("link")).unwrap();
    let shared = ann.overlane(["share", "my photos", "--json"]).json();
    assert_eq!(
        (&shared["files"], &shared["skipped"]),
        (&41.into(), &1.into())
    );
    assert_eq!(shared["name"], "my photos/");
    let ticket = shared["ticket"].as_str().unwrap();
    let piped = ben.overlane(["fetch", ticket, "-o", "-"]);
    assert!(piped.code == 2 && piped.out.is_empty(), "{piped:?}");

    // The last file is away, which interrupts the fetch.
    let away = ann.dir.path().join("away");
    fs::rename(&last, &away).unwrap();
    ben.overlane(["fetch", ticket, "--json"])
        .is_refused(1, "refs/refused");
    assert_eq!(
        show(&ann, shared["number"].as_u64().unwrap())["state"],
        "unavailable"
    );
    assert!(!to.exists());
    fs::rename(&away, &last).unwrap();
    at_ann.running.kill();
    let _at_ann = ann.daemon();

    let fetched = ben.overlane(["fetch", ticket, "--json"]);
    assert!(
        fetched.json()["resumed_at"].as_u64() > Some(0),
        "{fetched:?}"
    );
    assert_eq!(fetched.json()["path"], "my photos");
    fs::remove_file(from.join("link")).unwrap();
    let compared = Command::new("diff").arg("-r").args([&from, &to]).status();
    assert!(compared.unwrap().success());
    assert!(leftovers(&ben).is_empty());
    ben.overlane(["fetch", ticket, "--json"])
        .is_refused(2, "share/exists");
}

#[test]
#[ignore = "slow"]
fn cli_a_ticket_survives_additions_and_names_changed_files() {
    let (ann, ben) = (Place::with_fixed_port(), Place::with_fixed_port());
    let (mut at_ann, _at_ben) = (ann.daemon(), ben.daemon());
    let (from, indexes) = (
        ann.dir.path().join("photos"),
        ann.home().join("share-indexes"),
    );
    fs::create_dir_all(from.join("old")).unwrap();
    for name in ["one", "old/two", "three"] {
        fs::write(from.join(name), name).unwrap();
    }
    let touch = |name: &str| {
        let file = fs::File::open(from.join(name)).unwrap();
        file.set_modified(std::time::UNIX_EPOCH).unwrap();
    };
    let shared = ann.overlane(["share", "photos", "--json"]).json();
    let (ticket, number) = (
        shared["ticket"].as_str().unwrap(),
        shared["number"].as_u64().unwrap(),
    );
    let single = out(&ann, &["share", "photos/one"]);
    touch("one");
    fs::create_dir(from.join("new")).unwrap();
    for name in [".directory", "new/four", "old/five"] {
        fs::write(from.join(name), "added").unwrap();
    }
    at_ann.running.kill();
    let _at_ann = ann.daemon();
    let fetches = |target: &str| {
        out(&ben, &["fetch", ticket, "-o", target]);
        let to = ben.dir.path().join(target);
        assert_eq!(fs::read_dir(&to).unwrap().count(), 3);
        assert_eq!(fs::read_dir(to.join("old")).unwrap().count(), 1);
        assert_eq!(fs::read_to_string(to.join("one")).unwrap(), "one");
    };
    fetches("with-index");
    assert_eq!(out(&ben, &["fetch", &single, "-o", "-"]), "one");

    // A release wrote no index, and a backup has none.
    let moved = ann.dir.path().join("indexes");
    fs::rename(&indexes, &moved).unwrap();
    assert_eq!(show(&ann, number)["state"], "live");
    fs::rename(&moved, &indexes).unwrap();

    fs::write(from.join("old/two"), "OLD/TWO").unwrap();
    let refused = ben
        .overlane(["fetch", ticket, "-o", "changed", "--json"])
        .is_refused(1, "refs/refused");
    for text in [&refused["message"], &show(&ann, number)["reason"]["text"]] {
        let text = text.as_str().unwrap();
        assert!(
            text.contains("\"old/two\" in the folder: it was changed"),
            "{text}"
        );
    }
    fs::rename(&indexes, &moved).unwrap();
    assert_eq!(show(&ann, number)["state"], "unavailable");
    fs::rename(&moved, &indexes).unwrap();
    fs::write(from.join("old/two"), "old/two").unwrap();
    fetches("put-back");

    out(
        &ann,
        &["ref", "revoke", &number.to_string(), "--reason", "done"],
    );
    assert_eq!(fs::read_dir(&indexes).unwrap().count(), 0);
}

#[test]
#[ignore = "slow"]
fn cli_a_ticket_is_reprinted_and_a_deleted_file_is_not_live() {
    let (ann, ben) = (Place::with_fixed_port(), Place::with_fixed_port());
    let (mut at_ann, _at_ben) = (ann.daemon(), ben.daemon());
    let (file, content) = (ann.dir.path().join("notes"), bytes(100_000));
    fs::write(&file, &content).unwrap();
    let ticket = out(&ann, &["share", "notes"]);
    assert!(
        ticket.starts_with("ref:") && !ticket.contains('\n'),
        "{ticket}"
    );
    let listed = ann.overlane(["ref", "list", "--json"]).json();
    let number = listed["references"][0]["number"].as_u64().unwrap();
    assert_eq!(at_ann.running.terminate(), Some(0));
    let _at_ann = ann.daemon();
    assert_eq!(out(&ann, &["ref", "ticket", &number.to_string()]), ticket);
    assert_eq!(show(&ann, number)["tickets"], 1);

    let piped = ben.command(["fetch", &ticket, "-o", "-"]).output().unwrap();
    assert!(piped.status.success() && piped.stdout == content);
    assert!(!ben.dir.path().join("-").exists());
    let theirs =
        ben.overlane(["ref", "list", "--json"]).json()["references"][0]["number"].to_string();
    ben.overlane(["ref", "ticket", &theirs, "--json"])
        .is_refused(2, "share/not_shared");

    assert_eq!(show(&ann, number)["state"], "live");
    fs::remove_file(&file).unwrap();
    let list = out(&ann, &["ref", "list"]);
    assert!(
        list.contains("unavailable: it was deleted") && !list.contains("live"),
        "{list}"
    );
    out(
        &ann,
        &["ref", "revoke", &number.to_string(), "--reason", "gone"],
    );
    ann.overlane(["ref", "ticket", &number.to_string(), "--json"])
        .is_refused(1, "refs/revoked");
}

#[test]
#[ignore = "slow"]
fn cli_a_sent_file_is_saved_under_its_name() {
    let pair = crate::support::Pair::linked();
    let (file, saved) = (
        pair.here.dir.path().join("my & é.txt"),
        pair.there.dir.path().join("in"),
    );
    for (text, name) in [("one", "my & é.txt"), ("two", "my & é-1.txt")] {
        fs::write(&file, text).unwrap();
        pair.send(&["--file", file.to_str().unwrap()]);
        let message = pair
            .there
            .overlane(["recv", "--count", "1", "--save", "in", "--json"])
            .json();
        assert_eq!(
            (&message["file_name"], &message["namespace"]),
            (&"my & é.txt".into(), &"text".into())
        );
        assert_eq!(message["saved"], format!("in/{name}"));
        assert_eq!(fs::read_to_string(saved.join(name)).unwrap(), text);
    }
    assert_eq!(fs::read_to_string(saved.join("my & é.txt")).unwrap(), "one");
}

#[test]
#[ignore = "slow"]
fn cli_a_copy_outlasts_edits_and_a_fetch_waits_for_its_owner() {
    let (ann, ben) = (Place::with_fixed_port(), Place::with_fixed_port());
    let (mut at_ann, _at_ben) = (ann.daemon(), ben.daemon());
    let from = ann.dir.path().join("site");
    fs::create_dir(&from).unwrap();
    fs::write(from.join("page"), "first").unwrap();
    symlink("page", from.join("link")).unwrap();
    let shared = ann.overlane(["share", "--copy", "site", "--json"]).json();
    assert_eq!(
        (&shared["copied"], &shared["skipped"]),
        (&true.into(), &1.into())
    );
    let ticket = shared["ticket"].as_str().unwrap();
    fs::write(from.join("page"), "edited").unwrap();
    assert_eq!(at_ann.running.terminate(), Some(0));

    let refused = ben.overlane(["fetch", ticket]);
    assert!(
        refused.code == 5 && refused.err.contains("owner is offline"),
        "{refused:?}"
    );
    let mut waiting = ben.start(["fetch", ticket, "-o", "./", "--json", "--wait"]);
    let bounded = ["fetch", ticket, "-o", "late", "--json", "--wait", "5s"];
    ben.overlane(bounded).is_refused(5, "refs/unreachable");
    let mut at_ann = ann.daemon();
    assert_eq!(waiting.line()["path"], "./site");
    assert_eq!(
        fs::read_to_string(ben.dir.path().join("site/page")).unwrap(),
        "first"
    );

    // The limit also holds for a ticket that the node knows.
    assert_eq!(at_ann.running.terminate(), Some(0));
    ben.overlane(bounded).is_refused(5, "refs/unreachable");
}

#[test]
#[ignore = "slow"]
fn cli_recv_warns_when_it_adds_a_line_feed_to_a_file() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    for (content, warns) in [("%PDF", true), ("text\n", false)] {
        fs::write(place.dir.path().join("report"), content).unwrap();
        out(&place, &["send", "self", "--file", "report"]);
        let received = place.overlane(["recv", "--timeout", "0"]);
        assert_eq!(
            received.err.contains("a line feed was added"),
            warns,
            "{received:?}"
        );
    }
}
