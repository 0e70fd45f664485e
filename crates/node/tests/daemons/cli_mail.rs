//! `send` to an offline node, `inbox list | take | probe` and `doctor mail`, with real processes on
//! loopback.

use crate::mail_node::{Node, ring_of};
use crate::support::{Answer, Place, eventually};
use serde_json::{Value, json};
use tokio::task::block_in_place;

/// Mails that these nodes keep for one account.
const MAILS_KEPT: u64 = 2;

/// A DID that belongs to no node.
const NOBODY: &str = "5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a";

fn run(node: &Node, args: &[&str]) -> Answer {
    block_in_place(|| node.place.overlane(args))
}

/// Returns the output of a command that must succeed.
#[track_caller]
fn words(node: &Node, args: &[&str]) -> String {
    let answer = run(node, args);
    assert_eq!(answer.code, 0, "{answer:?}");
    answer.out
}

#[track_caller]
fn says(node: &Node, args: &[&str]) -> Value {
    let args: Vec<&str> = args.iter().copied().chain(["--json"]).collect();
    let answer = run(node, &args);
    assert_eq!(answer.code, 0, "{answer:?}");
    answer.json()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn cli_mail_is_held_taken_and_reported() {
    let mut nodes = ring_of(3, MAILS_KEPT).await;
    let (mut third, mut receiver) = (nodes.remove(2), nodes.remove(1));
    let mut sender = nodes.remove(0);
    let (to, from) = (receiver.did.clone(), sender.did.clone());
    // The sender is started again below, and listens elsewhere then.
    for node in [&sender, &receiver] {
        says(node, &["peer", "add", &third.url()]);
    }
    let to = to.as_str();

    // To an online node.
    let sent = words(&sender, &["send", to, "to you"]);
    assert!(sent.starts_with("delivered "), "{sent}");
    let sent = says(&sender, &["send", to, "to you too"]);
    assert_eq!(sent["arrived"], json!({"state": "delivered"}));
    let sent = says(
        &sender,
        &["transaction", to, "its link is enough", "--no-hold"],
    );
    assert_eq!(
        (&sent["arrived"], &sent["outcome"]["kind"]),
        (&Value::Null, &json!("placed"))
    );

    // To a node whose key nobody knows.
    let sent = run(&sender, &["transaction", NOBODY, "hello", "--json"]);
    let refusal = sent.is_refused(5, "seal/no_key");
    let why = refusal["message"].as_str().expect("words");
    assert!(why.contains("did:key"), "{why}");

    // To an offline node. A message is held only if it is sealed, small enough, and allowed to be
    // held.
    receiver.stop();
    sender
        .until(|seen| seen.holders == [third.did.clone()])
        .await;
    third.until(|seen| seen.holders == [from.clone()]).await;
    let large = "x".repeat(40_000);
    for args in [
        &["transaction", to, "now or never", "--no-hold", "--json"][..],
        &["transaction", to, "in the open", "--plain", "--json"],
        &["transaction", to, &large, "--json"],
    ] {
        run(&sender, args).is_refused(5, "route/destination_unreachable");
    }
    let sent = words(&sender, &["transaction", to, "letter one"]);
    let (_, held) = sent
        .split_once("held: the recipient is offline\n")
        .expect("held");
    assert_eq!(held.lines().count(), 2, "{held}");
    for by in ["this node", &third.did] {
        let mut lines = held.lines();
        let line = lines.find(|line| line.starts_with(&format!("  by {by} until ")));
        assert!(line.is_some_and(|line| line.ends_with(" GMT")), "{held}");
    }
    let sent = says(&sender, &["transaction", to, "letter two"]);
    assert_eq!(sent["arrived"]["state"], "held");
    let by = sent["arrived"]["by"].as_array().expect("holders");
    assert!(
        by.iter()
            .all(|it| it["until_ms"].is_u64() && it["did"].is_string())
    );
    // One more than the inbox holds.
    let refused = run(&sender, &["transaction", to, "letter three", "--json"]);
    let refusal = refused.is_refused(5, "inbox/not_held");
    let why = refusal["message"].as_str().expect("words");
    assert!(
        why.contains(&format!("{} refused with log/share_full", third.did)),
        "{why}"
    );
    let refused = run(&sender, &["transaction", to, "letter three"]);
    assert_eq!((refused.code, refused.out.as_str()), (5, ""));
    assert!(
        refused.err.contains("\ncode:  inbox/not_held\n")
            && refused.err.contains("may still arrive"),
        "{refused:?}"
    );

    // A restarted sender still knows what others hold for it.
    sender.stop();
    sender.start().await;
    let digest = sent["digest"].as_str().expect("a digest");
    let list = says(&sender, &["inbox", "list"]);
    let held = list["held"].as_array().expect("a list").iter();
    let held: Vec<&Value> = held.filter(|it| it["digest"] == digest).collect();
    assert_eq!(
        (held.len(), list["held"].as_array().map(Vec::len)),
        (1, Some(2))
    );
    assert_eq!(
        (&held[0]["destination"], &list["ended"]),
        (&json!(to), &json!([]))
    );
    let list = words(&sender, &["inbox", "list"]);
    assert!(
        list.contains(&format!("held for {to}: {digest} by ")),
        "{list}"
    );
    let list = words(&third, &["inbox", "list"]);
    assert!(
        list.ends_with(&format!("holding 2 messages for {to}\n")),
        "{list}"
    );

    // The receiver returns and takes its waiting mail.
    receiver.start().await;
    let recv = ["recv", "--count", "1", "--timeout", "120"];
    // The messages that arrived before it stopped come first.
    let mut queued = std::iter::repeat_with(|| words(&receiver, &recv));
    let first = queued
        .find(|body| body.starts_with("letter "))
        .expect("a letter");
    let second = says(&receiver, &recv);
    assert_eq!(
        (&second["from"], &second["sealed"]),
        (&json!(from), &json!(true))
    );
    let text = second["text"].as_str().expect("text");
    assert!(
        text.starts_with("letter ") && !first.contains(text),
        "{text}"
    );
    assert_eq!(words(&receiver, &["recv", "--timeout", "0"]), "");

    // The sender is notified, and the holders delete the mail.
    sender.until(|seen| seen.ended.len() == 2).await;
    third.holds(to, 0).await;
    let list = says(&sender, &["inbox", "list"]);
    assert_eq!(list["held"], json!([]));
    let ended = list["ended"].as_array().expect("a list");
    assert!(
        ended
            .iter()
            .all(|it| it["outcome"] == "taken" && it["at_ms"].is_u64()),
        "{list}"
    );
    let list = words(&sender, &["inbox", "list", "-v"]);
    assert!(
        list.contains(&format!("taken by {to}: {digest} (reported by ")),
        "{list}"
    );
    assert!(!list.contains("held for"), "{list}");

    // Probe the whole mail path.
    for node in [&mut sender, &mut receiver, &mut third] {
        node.until(|seen| seen.holders.len() == 2).await;
    }
    // Probe only once: taken mail is deleted a moment later, and these holders keep only two.
    sender.holds(to, 0).await;
    let probed = words(&receiver, &["inbox", "probe"]);
    assert_eq!(probed.lines().count(), 2, "{probed}");
    for line in probed.lines() {
        let taken = line.contains("  returned the test item in ");
        assert!(taken, "{line}");
    }
    receiver.stop();
    for args in [["inbox", "list", "--json"], ["inbox", "probe", "--json"]] {
        run(&receiver, &args).is_refused(5, "api/not_running");
    }
    let doctor = run(&receiver, &["doctor", "mail", "--json"]);
    assert_eq!(doctor.code, 1, "{doctor:?}");
}

#[test]
fn cli_inbox_of_a_lone_node_reports_unknown_holders() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    let list = place.overlane(["inbox", "list"]);
    assert_eq!(list.code, 0, "{list:?}");
    assert!(
        list.out.starts_with("no unread mail\nno mail holders yet"),
        "{list:?}"
    );
    let probe = place.overlane(["inbox", "probe", "--json"]);
    assert_eq!((probe.code, probe.json()), (1, json!({"holders": []})));
}

/// The first thing that a new user with two computers encounters.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn cli_mail_between_two_nodes_is_held_by_its_sender() {
    let mut nodes = ring_of(2, MAILS_KEPT).await;
    let (mut receiver, mut sender) = (nodes.remove(1), nodes.remove(0));
    let to = receiver.did_key.clone();
    let did = receiver.did.clone();
    receiver.stop();
    sender.until(|seen| seen.holders.is_empty()).await;
    let sent = words(&sender, &["send", &to, "letter one", "--wait", "60"]);
    assert!(
        sent.starts_with("held ")
            && sent.ends_with("only this node has a copy: keep it running)\n"),
        "{sent}"
    );
    let sent = says(&sender, &["send", &did, "letter two", "--wait", "60"]);
    assert_eq!(sent["arrived"]["state"], "held");
    let by = sent["arrived"]["by"].as_array().expect("holders");
    assert_eq!((by.len(), &by[0]["here"]), (1, &json!(true)));
    assert_eq!(by[0]["did"], json!(sender.did));
    let list = words(&sender, &["inbox", "list"]);
    assert!(list.contains(" by this node only until "), "{list}");
    for args in [
        &[
            "transaction",
            &did,
            "now or never",
            "--no-hold",
            "--wait",
            "0",
            "--json",
        ][..],
        &[
            "transaction",
            &did,
            "in the open",
            "--plain",
            "--wait",
            "0",
            "--json",
        ],
    ] {
        run(&sender, args).is_refused(5, "send/unreachable");
    }
    // The mail survives a restart of both nodes.
    sender.stop();
    sender.start().await;
    receiver.start().await;
    let added = receiver
        .place
        .overlane(["peer", "add", &sender.url(), "--json"]);
    assert_eq!(added.code, 0, "{added:?}");
    for _ in 0..2 {
        let letter = says(&receiver, &["recv", "--count", "1", "--timeout", "120"]);
        assert_eq!(letter["from"], json!(sender.did), "{letter}");
    }
    sender.until(|seen| seen.ended.len() == 2).await;
    sender.holds(&did, 0).await;
    // The sender has no configured peer and a new address. It finds the other node at its last
    // known address.
    sender.stop();
    std::fs::remove_file(sender.place.home().join("last-port")).expect("removed");
    sender.start().await;
    sender.until(|seen| seen.holders == [did.clone()]).await;
    let told = words(
        &sender,
        &["explain", sent["digest"].as_str().expect("text")],
    );
    assert!(told.contains("reported the outcome: taken"), "{told}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn cli_evicted_mail_is_reported_to_its_sender() {
    let mut nodes = ring_of(4, MAILS_KEPT).await;
    let url = nodes[3].url();
    for node in &nodes[..3] {
        says(node, &["peer", "add", &url]);
    }
    let (mut receiver, mut sender) = (nodes.remove(2), nodes.remove(0));
    let (to, other) = (receiver.did.clone(), &nodes[0]);
    receiver.stop();
    let is_gone =
        |seen: &crate::mail_node::Seen| seen.holders.len() == 2 && !seen.holders.contains(&to);
    sender.until(is_gone).await;
    for text in ["letter one", "letter two"] {
        let sent = says(&sender, &["transaction", &to, text]);
        assert_eq!(sent["arrived"]["state"], "held", "{sent}");
    }
    says(other, &["transaction", &to, "of another"]);
    sender.until(|seen| seen.ended.len() == 1).await;
    let list = words(&sender, &["inbox", "list"]);
    let end = list.lines().find(|line| line.starts_with("evicted: "));
    let end = end.unwrap_or_else(|| panic!("{list}"));
    assert!(
        end.contains(&format!(
            " for {to} was dropped from a full mailbox (reported by "
        )) && end.ends_with("; the outbox retransmits its own messages"),
        "{list}"
    );
    assert_eq!(list.matches("held for ").count(), 1, "{list}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn cli_health_warns_of_mail_behind_a_lost_one_until_its_sender_returns() {
    let mut nodes = ring_of(3, MAILS_KEPT).await;
    let (mut receiver, mut sender, mut holder) =
        (nodes.remove(2), nodes.remove(1), nodes.remove(0));
    let to = receiver.did.clone();
    receiver.stop();
    sender.until(|seen| seen.holders.len() == 1).await;
    holder.until(|seen| seen.holders.len() == 1).await;
    says(&sender, &["send", &to, "lost"]);
    holder.holds(&to, 1).await;
    for node in [&mut sender, &mut holder] {
        node.stop();
        let store = node.place.home().join("inbox");
        std::fs::remove_dir_all(&store).expect("removed");
        std::fs::remove_file(store.with_extension("marker")).expect("removed");
    }
    holder.start().await;
    for node in [&sender, &receiver] {
        says(node, &["peer", "add", &holder.url()]);
    }
    sender.start().await;
    sender.until(|seen| seen.holders.len() == 1).await;
    holder.until(|seen| seen.holders.len() == 1).await;
    says(&sender, &["send", &to, "discarded"]);
    holder.holds(&to, 1).await;
    sender.stop();
    receiver.start().await;
    holder.holds(&to, 0).await;
    let warning = "mail from 1 sender could not be queued";
    assert!(words(&receiver, &["health"]).contains(warning));
    sender.start().await;
    let received = words(&receiver, &["recv", "--count", "2", "--timeout", "60"]);
    assert_eq!(received.trim_end(), "lost\ndiscarded");
    assert!(!words(&receiver, &["health"]).contains(warning));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn cli_a_recovered_home_names_the_sender_of_mail_that_it_cannot_admit() {
    let mut nodes = ring_of(3, MAILS_KEPT).await;
    let (mut receiver, mut sender, mut holder) =
        (nodes.remove(2), nodes.remove(1), nodes.remove(0));
    let to = receiver.did.clone();
    receiver.stop();
    sender.until(|seen| seen.holders.len() == 1).await;
    holder.until(|seen| seen.holders.len() == 1).await;
    says(&sender, &["send", &to, "fenced"]);
    holder.holds(&to, 1).await;
    sender.stop();
    says(&receiver, &["replay", "recover", "--whole-home"]);
    receiver.start().await;
    let warning = "mail from 1 sender could not be queued";
    eventually(|| words(&receiver, &["health"]).contains(warning));
    let doctor = run(&receiver, &["doctor"]).out;
    assert!(
        doctor.contains(&format!("mail from {}", sender.did)),
        "{doctor}"
    );
    sender.start().await;
    let received = words(&receiver, &["recv", "--count", "1", "--timeout", "60"]);
    assert_eq!(received.trim_end(), "fenced");
    assert!(!words(&receiver, &["health"]).contains(warning));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn cli_taken_mail_does_not_return_after_a_restore() {
    let mut nodes = ring_of(2, MAILS_KEPT).await;
    let (mut receiver, mut sender) = (nodes.remove(1), nodes.remove(0));
    receiver.stop();
    sender.until(|seen| seen.holders.is_empty()).await;
    says(
        &sender,
        &["transaction", &receiver.did_key, "once", "--wait", "0"],
    );
    receiver.start().await;
    receiver.until(|seen| seen.came > 0).await;
    sender.stop();
    says(&receiver, &["backup", "copy"]);
    assert!(words(&receiver, &["recv", "--count", "1"]).contains("once"));
    receiver.stop();
    let home = receiver.place.home();
    std::fs::remove_dir_all(&home).expect("removed");
    says(&receiver, &["restore", "copy"]);
    receiver.start().await;
    sender.start().await;
    says(&receiver, &["peer", "add", &sender.url()]);
    receiver.until(|seen| !seen.holders.is_empty()).await;
    says(&receiver, &["inbox", "list", "--fetch"]);
    assert!(receiver.inbox().await.waiting.is_empty());
    // A consumer that acknowledges gets the restored copy once, marked as a redelivery.
    let restored = says(&receiver, &["recv", "--timeout", "0"]);
    assert_eq!(
        (&restored["text"], &restored["attempt"]),
        (&json!("once"), &json!(2))
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn cli_mail_below_the_window_is_explained() {
    let mut nodes = ring_of(2, MAILS_KEPT).await;
    let (mut receiver, mut sender) = (nodes.remove(1), nodes.remove(0));
    receiver.stop();
    sender.until(|seen| seen.holders.is_empty()).await;
    let sent = says(
        &sender,
        &["transaction", &receiver.did_key, "mail", "--wait", "0"],
    );
    let mail = sent["sequence"].as_u64().expect("a number");
    // After a restart, its next sequence number skips a whole lease.
    sender.stop();
    sender.start().await;
    receiver.start().await;
    says(&receiver, &["peer", "add", &sender.url()]);
    receiver.until(|seen| seen.came > 0).await;
    let sent = says(&sender, &["send", &receiver.did_key, "live"]);
    assert_eq!(sent["arrived"]["state"], "delivered");
    sender.holds(&receiver.did, 0).await;
    let explained = |sequence: u64| {
        let sequence = sequence.to_string();
        words(
            &receiver,
            &["explain", &sender.did, &sequence, "--class", "application"],
        )
    };
    // Custody ends, and the holder drops its copy, once the mail is in the receive queue.
    let waits = explained(mail);
    assert!(
        waits.contains("was admitted") && waits.contains("added to the receive queue"),
        "{waits}"
    );
    words(&receiver, &["recv", "--count", "1"]);
    assert!(explained(mail).contains("was admitted with this sequence number"));
    assert!(explained(mail + 1).contains("in a gap"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn holders_keep_mail_for_the_configured_lifetime() {
    const WEEK_MS: u128 = 7 * 24 * 3_600_000;
    let nodes = (0..3).map(|_| {
        let place = Place::with_node();
        let path = place.home().join("config.toml");
        let config = std::fs::read_to_string(&path).expect("the config");
        let config = config.replace("[inbox]", &format!("[inbox]\nlifetime_ms = {WEEK_MS}"));
        std::fs::write(path, config).expect("the config");
        Node::at(place, MAILS_KEPT)
    });
    let mut nodes = crate::mail_node::ring_with(nodes.collect()).await;
    let mut offline = nodes.remove(2);
    offline.stop();
    for node in &mut nodes {
        node.until(|seen| seen.holders.len() == 1).await;
    }
    let in_a_week = || {
        std::time::UNIX_EPOCH
            .elapsed()
            .expect("a clock")
            .as_millis()
            + WEEK_MS
    };
    let earliest = in_a_week();
    let sent = says(&nodes[0], &["transaction", &offline.did_key, "hello"]);
    let until_ms = sent["arrived"]["by"][0]["until_ms"]
        .as_u64()
        .expect("a holder");
    assert!(
        (earliest..=in_a_week()).contains(&until_ms.into()),
        "{sent}"
    );
}
