//! Reports that must not promise more than has happened.

use std::thread::sleep;
use std::time::Duration;

use super::{object, out, run, text};
use crate::support::{Pair, Place};

/// Repeats a command until its output contains `expected`, and returns that output.
fn await_output(place: &Place, command: &str, expected: &str) -> String {
    for _ in 0..360 {
        let output = out(place, command);
        if output.contains(expected) {
            return output;
        }
        sleep(Duration::from_millis(500));
    }
    panic!("no {expected:?} in {}", out(place, command));
}

#[test]
#[ignore = "slow"]
fn a_send_to_many_names_the_copies_that_only_this_node_has() {
    let (owner, member) = (Place::new(), Place::with_node());
    out(&owner, "init --private --listen 127.0.0.1:0");
    let (_daemon, mut device) = (owner.daemon(), member.daemon());
    let invitation = object(&owner, "invite");
    out(
        &member,
        &format!("join {} --wait 90", text(&invitation["ticket"])),
    );
    assert_eq!(device.running.terminate(), Some(0));
    let sent = object(&owner, "send --all hi --wait 0");
    let show = format!("outbox show {}", text(&sent["id"]));
    await_output(&owner, &show, "only this node has a copy");
    assert_eq!(object(&owner, &show)["recipients"][0]["only_here"], true);
    out(&owner, &format!("outbox cancel {}", text(&sent["id"])));
    assert_ne!(object(&owner, &show)["recipients"][0]["only_here"], true);
}

#[test]
#[ignore = "slow"]
fn mail_that_an_application_refuses_is_never_called_taken() {
    let there = Place::with_node();
    out(
        &there,
        &format!("app add billing --allow {}", "09".repeat(20)),
    );
    let mut pair = Pair::of(Place::with_node(), there);
    let id = object(&pair.there, "id");
    let send = format!("transaction {}", text(&id["did_key"]));
    assert_eq!(pair.receiver.running.terminate(), Some(0));
    await_output(&pair.here, "health", "0 links");
    let refused = object(&pair.here, &format!("{send} no --namespace billing"));
    let taken = object(&pair.here, &format!("{send} yes"));
    pair.start_receiver();
    await_output(&pair.here, "inbox list --json", "\"taken\"");
    await_output(&pair.here, "inbox list --json", "\"evicted\"");
    let mail = object(&pair.here, "inbox list");
    for (sent, outcome) in [(&taken, "taken"), (&refused, "evicted")] {
        let mut ended = mail["ended"].as_array().expect("a list").iter();
        let found = ended.find(|entry| entry["digest"] == sent["digest"]);
        assert_eq!(found.expect("it has ended")["outcome"], outcome);
    }
    assert_eq!(pair.drain(), "yes\n");
}

#[test]
#[ignore = "slow"]
fn health_warns_of_a_stalled_backlog_and_still_succeeds() {
    let there = Place::with_node();
    out(&there, "config set queue.max_bytes 64KiB");
    let pair = Pair::of(Place::with_node(), there);
    let lines = format!("{}\n", "x".repeat(10_000)).repeat(8);
    pair.send_lines(&lines, &["--wait", "0"]);
    let warning = await_output(&pair.here, "health", "has taken nothing");
    assert!(warning.contains("delivery/receiver_full"), "{warning}");
    assert_eq!(run(&pair.here, "health").code, 0);
    assert_eq!(out(&pair.there, "recv --count 8 --timeout 90"), lines);
    assert!(!out(&pair.here, "health").contains("warning"));
}

#[test]
#[ignore = "slow"]
fn a_sender_is_told_whether_it_may_leave() {
    let [server, ann, ben] = [Place::new(), Place::with_node(), Place::with_node()];
    out(&server, "init --private --listen 127.0.0.1:0");
    let [mut hub, _sender, mut recipient] = [&server, &ann, &ben].map(Place::daemon);
    for member in [&ben, &ann] {
        let invitation = object(&server, "invite");
        out(
            member,
            &format!("join {} --wait 90", text(&invitation["ticket"])),
        );
    }
    let send = format!("send {} hello --wait 90", recipient.did());
    out(&ann, &send);
    await_output(&ann, "outbox list", "no messages are pending");
    out(&ann, &format!("contact add ben {}", recipient.did()));
    assert_eq!(recipient.running.terminate(), Some(0));
    out(&ann, &send);
    await_output(&ann, "outbox list", "you may leave");
    assert!(object(&ann, "outbox list")["messages"][0]["server_until_ms"].is_u64());

    out(&ann, &format!("{send} --ttl 5s"));
    await_output(&ann, "outbox list --failed", "expired_unconfirmed");
    let retry = "outbox retry --to ben --unconfirmed";
    assert!(super::run(&ann, "doctor").out.contains(retry));
    assert_eq!(hub.running.terminate(), Some(0));
    assert!(out(&ann, retry).starts_with("retried 1 message"));
    await_output(
        &ann,
        "outbox list",
        "only this node has a copy: keep it running",
    );
    let stopped = super::run(&ann, "stop");
    assert_eq!(stopped.out, "stopped\n");
    assert!(
        stopped.err.contains("1 message that no other node has"),
        "{stopped:?}"
    );
}

#[test]
#[ignore = "slow"]
fn stop_warns_of_a_removal_until_its_advice_has_spread_it() {
    let [hub, ann, ben] = [Place::new(), Place::with_node(), Place::with_node()];
    out(&hub, "init --team --listen 127.0.0.1:0");
    let [mut server, _ann, mut leaver] = [&hub, &ann, &ben].map(Place::daemon);
    for (member, name) in [(&ben, "ben"), (&ann, "ann")] {
        let invitation = object(&hub, &format!("invite {name}"));
        out(
            member,
            &format!("join {} --wait 90", text(&invitation["ticket"])),
        );
    }
    assert_eq!(leaver.running.terminate(), Some(0));
    out(&hub, "member appoint ann");
    assert_eq!(server.running.terminate(), Some(0));

    out(&ann, "member remove ben");
    // The second run learns from the home that the removal is still unshared.
    for _ in 0..2 {
        out(&ann, "start");
        let stopped = run(&ann, "stop");
        assert!(
            stopped
                .err
                .contains("no other node has confirmed the removal of ben"),
            "{stopped:?}"
        );
        assert!(stopped.err.contains(" start`"), "{stopped:?}");
    }
    let _server = hub.daemon();
    out(&ann, "start");
    assert_eq!(run(&ann, "stop").err, "");
    assert!(out(&hub, "member list").contains("removed"));
}
