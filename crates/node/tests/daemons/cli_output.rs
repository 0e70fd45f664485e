//! What commands print for people: escaping, warnings and honest results.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;

use crate::support::{Answer, Pair, Place};

/// Sets a colour and the window title, starts a line of its own, and reverses what follows.
const HOSTILE: &str = "\x1b[31mRED\x1b]0;t\x07\r\nFAKE\u{9b}\u{202e}";
const ESCAPED: &str = r"\u{1b}[31mRED\u{1b}]0;t\u{7}\r\nFAKE\u{9b}\u{202e}";

#[track_caller]
fn ok(place: &Place, args: &[&str]) -> Answer {
    let answer = place.overlane(args);
    assert_eq!(answer.code, 0, "{answer:?}");
    answer
}

#[track_caller]
fn assert_escaped(text: &str) {
    assert!(text.contains(ESCAPED), "{text:?}");
    let is_active = |it: char| it != '\n' && it.is_control() || it == '\u{202e}';
    assert!(!text.contains(is_active), "{text:?}");
    assert!(!text.contains("\nFAKE"), "{text:?}");
}

#[test]
fn a_revocation_reason_is_escaped_in_errors_and_lists() {
    let Pair { here, there, .. } = &Pair::linked();
    fs::write(here.dir.path().join("file"), "contents").expect("written");
    let shared = ok(here, &["share", "file", "--json"]).json();
    let ticket = shared["ticket"].as_str().expect("a ticket");
    ok(here, &["ref", "revoke", "1", "--reason", HOSTILE]);

    let refused = there.overlane(["fetch", ticket, "-o", "copy"]);
    assert_ne!(refused.code, 0);
    assert_escaped(&refused.err);
    assert_escaped(&ok(here, &["ref", "list"]).out);
    assert_escaped(&ok(here, &["ref", "show", "1"]).out);

    // JSON has the exact text, and is inert too.
    let refused = there.overlane(["fetch", ticket, "-o", "copy", "--json"]);
    let message = refused.json()["message"].take();
    assert!(message.as_str().expect("text").contains(HOSTILE));
    assert!(!refused.out.contains(['\x1b', '\u{9b}', '\u{202e}']));
}

#[test]
#[ignore = "slow"]
fn messages_are_escaped_for_people_and_exact_in_a_pipe() {
    let pair = Pair::linked();
    pair.send(&[HOSTILE, "--namespace", HOSTILE, "--wait", "60"]);
    assert_escaped(&ok(&pair.there, &["queue", "list"]).out);
    let piped = ok(&pair.there, &["recv", "--count", "1"]).out;
    assert_eq!(piped, format!("{HOSTILE}\n"));
}

#[test]
fn a_refused_argument_is_escaped() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    for args in [
        &["send", HOSTILE, "text"][..],
        &["ref", "show", "\nFAKE\u{202e}"],
    ] {
        let refused = place.overlane(args);
        assert_eq!(refused.code, 2);
        assert!(refused.err.contains(r"\nFAKE"), "{refused:?}");
        assert!(!refused.err.contains(['\x1b', '\u{202e}']), "{refused:?}");
        assert!(!refused.err.contains("\nFAKE"), "{refused:?}");
    }
}

#[test]
#[ignore = "slow"]
fn every_class_that_sends_plaintext_warns() {
    let pair = Pair::linked();
    let to = pair.receiver.did();
    pair.send(&["linked", "--wait", "60"]);
    for class in ["application", "e2e", "control", "storage"] {
        let args = [
            "transaction",
            to,
            "TOPSECRET",
            "--class",
            class,
            "--keep",
            class,
        ];
        let warned = ok(&pair.here, &args).err.contains("sends plaintext");
        let signed = fs::read(pair.here.dir.path().join(class)).expect("a file");
        let plaintext = signed.windows(9).any(|it| it == b"TOPSECRET");
        assert_eq!((warned, plaintext), (class != "application", warned));
    }
    let asked = ok(
        &pair.here,
        &["transaction", to, "x", "--class", "e2e", "--plain"],
    );
    assert!(!asked.err.contains("plaintext"), "{asked:?}");
    assert!(
        ok(&pair.here, &["transaction", "-h"])
            .out
            .contains("plaintext")
    );
}

#[test]
#[ignore = "slow"]
fn send_overwrites_only_files_of_its_own_kind() {
    let pair = Pair::linked();
    let (to, notes) = (pair.receiver.did(), pair.here.dir.path().join("notes"));
    fs::write(&notes, "my notes").expect("written");
    for (command, flag, own) in [
        ("transaction", "--keep", "signed"),
        ("send", "--receipt-file", "proof"),
    ] {
        let refused = pair
            .here
            .overlane([command, to, "never", flag, "notes", "--json"]);
        refused.is_refused(2, "cli/write");
        assert_eq!(fs::read_to_string(&notes).expect("a file"), "my notes");
        let args = [command, to, "sent", flag, own, "--wait", "60"];
        assert!(!ok(&pair.here, &args).err.contains("replacing"));
        assert!(ok(&pair.here, &args).err.contains("replacing the earlier"));
    }
    let received = ok(&pair.there, &["recv", "--count", "4"]).out;
    assert_eq!(received, "sent\n".repeat(4));
}

#[test]
#[ignore = "slow"]
fn readers_fail_when_the_node_stops() {
    for signal in ["-TERM", "-KILL"] {
        let pair = Pair::linked();
        ok(&pair.there, &["group", "create", "team"]);
        ok(&pair.there, &["group", "post", "team", "hello"]);
        pair.send(&["hello"]);
        // Each reader has connected once it has printed a line.
        let readers = ["group log team --follow", "recv"].map(|args| {
            let mut command = pair.there.command(args.split(' '));
            let command = command.stdout(Stdio::piped()).stderr(Stdio::piped());
            let mut child = command.spawn().expect("a process");
            let mut line = String::new();
            let mut lines = BufReader::new(child.stdout.as_mut().expect("a pipe"));
            lines.read_line(&mut line).expect("a line");
            assert!(line.ends_with("hello\n"), "{line}");
            child
        });
        pair.receiver.running.signal(signal);
        for reader in readers {
            let ended = reader.wait_with_output().expect("its end");
            let err = String::from_utf8_lossy(&ended.stderr);
            assert_eq!(ended.status.code(), Some(5), "{signal}: {err}");
            assert!(err.contains("the node has stopped"), "{signal}: {err}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn peer_add_and_list_report_the_real_state() {
    let (here, there, gone) = (Place::with_node(), Place::with_node(), Place::with_node());
    let (daemon, other, mut stopped) = (here.daemon(), there.daemon(), gone.daemon());
    assert_eq!(stopped.running.terminate(), Some(0));
    let dead = ok(&here, &["peer", "add", stopped.url(), "--wait", "60"]).out;
    assert!(
        dead.contains("but there is no link yet") && dead.contains("\n  cause "),
        "{dead}"
    );
    let live = ok(&here, &["peer", "add", other.url(), "--wait", "60"]).out;
    assert!(live.ends_with("the link is up\n"), "{live}");

    // The other node has no configured peer, only a neighbour.
    let listed = (0..2_000).find_map(|_| {
        Some(ok(&there, &["peer", "list"]).out).filter(|it| it.contains(daemon.did()))
    });
    let listed = listed.expect("the neighbour is listed");
    assert!(listed.starts_with("neighbours in the ring:\n"), "{listed}");
}

#[test]
#[ignore = "slow"]
fn a_group_ticket_can_be_printed_again() {
    let Pair { here, receiver, .. } = &Pair::linked();
    let key = receiver.up["did_key"].as_str().expect("a key");
    ok(here, &["group", "create", "team"]);
    let ticket = ok(here, &["group", "invite", "team", key]).out;
    assert_eq!(ok(here, &["group", "ticket", "team"]).out, ticket);
    let again = here.overlane(["group", "invite", "team", key]);
    assert!(
        again.err.contains("overlane group ticket team"),
        "{again:?}"
    );
    let unknown = here.overlane(["group", "ticket", "other", "--json"]);
    unknown.is_refused(2, "api/no_such_group");
}

#[test]
#[ignore = "slow"]
fn fetch_waits_for_holders_and_recv_saves_the_body() {
    let (here, there) = (Place::with_node(), Place::with_node());
    let holder = here.daemon();
    let key = ok(&there, &["id", "--json"]).json()["did_key"].take();
    let body = [0xff, 0x00, 0xfe];
    fs::write(here.dir.path().join("body"), body).expect("written");
    let key = key.as_str().expect("a key");
    let args = ["transaction", key, "--file", "body", "--wait", "0"];
    assert!(ok(&here, &args).out.starts_with("held: "));

    ok(&there, &["peer", "add", holder.url()]);
    let _daemon = there.daemon();
    let listed = ok(&there, &["inbox", "list", "--fetch", "--wait", "120"]).out;
    assert!(listed.starts_with("1 unread message; "), "{listed}");
    let taken = ok(
        &there,
        &["recv", "--count", "1", "--save", "mail", "--json"],
    )
    .json();
    let saved = there
        .dir
        .path()
        .join(taken["saved"].as_str().expect("a path"));
    assert_eq!(fs::read(saved).expect("a file"), body);
}

#[test]
#[ignore = "slow"]
fn recv_saves_a_short_binary_body() {
    let pair = Pair::linked();
    let to = pair.receiver.did();
    assert_eq!(
        pair.here
            .overlane_reading(["send", to], &[0xff; 2_000])
            .code,
        0
    );
    let line = ok(&pair.there, &["recv", "--count", "1", "--save", "in"]).out;
    let path = line.trim_end();
    let saved = fs::read(pair.there.dir.path().join(path)).expect("a file");
    assert_eq!(saved, [0xff; 2_000]);
}

#[test]
#[ignore = "slow"]
fn export_uses_or_asks_for_the_passphrase() {
    let place = Place::new();
    for name in ["first", "second"] {
        let path = place.dir.path().join(name);
        fs::write(&path, format!("the {name} passphrase\n")).expect("written");
        fs::set_permissions(path, PermissionsExt::from_mode(0o600)).expect("a mode");
    }
    let made = ok(&place, &["init", "--passphrase-file", "first", "--json"]).json();
    ok(
        &place,
        &["key", "export", "copy", "--passphrase-file", "first"],
    );
    let import = "--home other key import copy --passphrase-file first --json";
    assert_eq!(place.overlane(import.split(' ')).json()["did"], made["did"]);
    let refused = place.overlane(["key", "export", "again", "--passphrase-file", "second"]);
    assert_eq!(refused.code, 2);
    assert!(
        refused.err.contains("OVERLANE_KEY_PASSPHRASE_FILE"),
        "{refused:?}"
    );
}
