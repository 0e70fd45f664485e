//! Presence and live messages to a group, through the command line and HTTP.

use std::collections::BTreeSet;

use serde_json::json;

use super::group_of;
use crate::support::{Place, Running, eventually, run_json, text};

fn follow(place: &Place) -> (Running, BTreeSet<String>) {
    let mut who = place.start(["group", "who", "team", "--follow", "--json"]);
    let mut here = BTreeSet::new();
    loop {
        let line = who.line();
        match text(&line["change"]) {
            "here" => here.insert(text(&line["member"]).to_owned()),
            "current" => return (who, here),
            // A busy machine can take longer to answer than the node waits.
            "unknown" => continue,
            _ => panic!("{line}"),
        };
    }
}

#[track_caller]
fn assert_change(who: &mut Running, change: &str, member: Option<&str>) {
    let line = who.line();
    assert_eq!(
        (text(&line["change"]), line["member"].as_str()),
        (change, member)
    );
}

fn listen(place: &Place) -> Running {
    place.start([
        "recv",
        "--live",
        "--group",
        "team",
        "--namespace",
        "heat",
        "--json",
    ])
}

#[test]
fn cli_a_room_shows_who_is_here_and_carries_live_messages_until_a_removal() {
    let (host, up, members) = group_of(2);
    let [(ann, at_ann), (ben, at_ben)] = &members[..] else {
        panic!("two members");
    };
    eventually(|| {
        let who = ann.overlane(["group", "who", "team", "--json"]).json();
        // A busy machine can take longer to answer than the node waits.
        let is_unknown = who["error"] == "live/no_host";
        assert!(is_unknown || who["here"] == json!([]), "{who}");
        !is_unknown
    });
    let (mut who, here) = follow(ann);
    assert_eq!(here, [at_ann.did().to_owned()].into());

    let mut at_member = listen(ben);
    assert_change(&mut who, "joined", Some(at_ben.did()));
    let mut at_host = listen(&host);
    assert_change(&mut who, "joined", Some(up.did()));
    let sent = run_json(
        ann,
        &[
            "send",
            "--live",
            "--group",
            "team",
            "--namespace",
            "heat",
            "21.5",
        ],
    );
    assert_eq!(
        sent["listeners"].as_array().map(Vec::len),
        Some(2),
        "{sent}"
    );
    for listener in [&mut at_member, &mut at_host] {
        let message = listener.line();
        assert_eq!(
            (text(&message["from"]), text(&message["text"])),
            (at_ann.did(), "21.5")
        );
    }
    drop(at_host);
    assert_change(&mut who, "left", Some(up.did()));

    run_json(&host, &["group", "remove", "team", at_ben.did()]);
    assert_change(&mut who, "left", Some(at_ben.did()));
    assert_eq!(at_member.line()["error"], "live/not_a_member");
    let refused = ben.overlane(["--json", "send", "--live", "--group", "team", "x"]);
    refused.is_refused(2, "live/not_a_member");

    for wrong in [
        "send --group team x",
        "send --live --group team ann x",
        "recv --group team",
    ] {
        assert_eq!(ann.overlane(wrong.split(' ')).code, 2, "{wrong}");
    }
}

#[test]
#[ignore = "slow"]
fn cli_what_a_room_sends_while_a_member_does_not_listen_is_no_loss() {
    let (_host, _up, members) = group_of(2);
    let [(ann, _), (ben, at_ben)] = &members[..] else {
        panic!("two members");
    };
    let (mut who, _) = follow(ann);
    let send = "send --live --group team --namespace heat x --json";
    for _ in 0..2 {
        let mut listener = listen(ben);
        assert_change(&mut who, "joined", Some(at_ben.did()));
        assert_eq!(ann.overlane(send.split(' ')).code, 0);
        assert_eq!(listener.line()["text"], "x");
        drop(listener);
        assert_change(&mut who, "left", Some(at_ben.did()));
        for _ in 0..3 {
            ann.overlane(send.split(' '));
        }
    }
    let incoming = run_json(ben, &["status"])["live"]["incoming"].take();
    let counts = incoming.as_object().expect("counts");
    assert!(!counts.contains_key("lost"), "{incoming}");
}

#[test]
#[ignore = "slow"]
fn cli_a_follower_of_the_presence_outlasts_its_daemon() {
    let (host, up, mut members) = group_of(2);
    let (ann, mut at_ann) = members.pop().expect("a member");
    let (ben, at_ben) = &members[0];
    let (leaves, _) = follow(ben);
    let (mut who, here) = follow(&ann);
    assert_eq!(here.len(), 2);

    at_ann.running.kill();
    assert_change(&mut who, "unknown", None);
    let (mut at_host, _) = follow(&host);
    drop(leaves);
    while at_host.line()["member"] != at_ben.did() {}
    let _at_ann = ann.daemon();
    assert_change(&mut who, "left", Some(at_ben.did()));
    assert_change(&mut who, "joined", Some(up.did()));
    assert_change(&mut who, "current", None);

    run_json(&host, &["group", "remove", "team", at_ann.did()]);
    assert_eq!(who.line()["error"], "live/not_a_member");
}

#[test]
#[ignore = "slow"]
fn cli_a_killed_host_makes_presence_unknown_and_health_says_so() {
    let (host, mut up, mut members) = group_of(2);
    let (ben, mut at_ben) = members.pop().expect("a member");
    let (ann, _at_ann) = &members[0];
    let (_stays, _) = follow(&ben);
    let (mut who, here) = follow(ann);
    assert_eq!(here.len(), 2);

    up.running.kill();
    assert_change(&mut who, "unknown", None);
    let unknown = ann.overlane(["--json", "group", "who", "team"]);
    unknown.is_refused(5, "live/no_host");
    for command in ["health", "doctor"] {
        let report = ann.overlane([command, "--json"]).out;
        assert!(
            report.contains("group team are stuck (live/no_host)"),
            "{report}"
        );
    }

    let _up = host.daemon();
    assert_change(&mut who, "current", None);
    at_ben.running.kill();
    assert_change(&mut who, "left", Some(at_ben.did()));
    assert!(
        !ann.overlane(["health", "--json"])
            .out
            .contains("live/no_host")
    );
}
