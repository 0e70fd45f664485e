//! A new message never gets a used id.

use std::time::Duration;

use overlane_delivery::*;

use crate::node::{Node, texts};
use crate::pair::{A, B, DAY_MS, Pair};
use crate::rollbacks::{assert_states, settle};

fn assert_unknown(node: &mut Node, id: MessageId) {
    let status = node.ask(Request::Status(id, Until::Now));
    assert_eq!(status.unwrap_err(), DeliveryError::Unknown(id));
}

#[test]
fn law_a_node_that_sends_to_itself_reuses_no_id_after_a_revert() {
    let mut node = Node::new(A, QueueLimits::default());
    let order = |node: &mut Node, bytes: usize| {
        let request = Request::Send(A, vec![NewMessage::new(vec![7; bytes])]);
        let id = node.statuses(request).unwrap()[0].id;
        let got = node.drain().remove(0);
        assert_eq!((got.id, got.body.len()), (id, bytes));
        assert_eq!(node.status(id).state, SendState::Delivered);
        id
    };
    order(&mut node, 1);
    let image = node.backup();
    for bytes in [1, 2 * PART_BYTES] {
        node.revert(image.clone());
        let before = order(&mut node, bytes);
        node.revert(image.clone());
        assert_ne!(order(&mut node, bytes), before);
        assert_unknown(&mut node, before);
    }
}

#[test]
fn law_homes_that_go_back_together_reuse_no_id() {
    for live in [true, false] {
        let mut pair = Pair::acquainted();
        let images = (pair.a.backup(), pair.b.backup());
        let before = pair.send(["tea"])[0];
        pair.run(1);
        pair.a.revert(images.0);
        pair.b.revert(images.1);
        pair.linked = live;
        let after = pair.send(["coffee"])[0];
        settle(&mut pair);
        assert_ne!(after, before);
        assert_eq!(pair.b.drain()[0].id, after);
        assert_unknown(&mut pair.a, before);
    }
}

#[test]
fn a_bundle_of_several_runs_gives_each_message_its_id() {
    let mut pair = Pair::strangers();
    (pair.linked, pair.holds) = (false, false);
    let mut ids = Vec::new();
    for _ in 0..3 {
        pair.a.restart();
        ids.extend(pair.send(["one", "two"]));
    }
    pair.link(true);
    pair.run(2);
    pair.b.restart();
    assert_eq!(
        Vec::from_iter(pair.b.drain().iter().map(|message| message.id)),
        ids
    );
}

#[test]
fn the_ids_of_earlier_runs_last_as_long_as_their_keys() {
    let mut pair = Pair::acquainted();
    let keyed = || Request::Send(B, vec![NewMessage::new("first").key("key")]);
    let id = pair.a.statuses(keyed()).unwrap()[0].id;
    for _ in 0..10 {
        pair.run(1);
        pair.a.restart();
        pair.send(["later"]);
    }
    pair.run(1);
    pair.a.pass(REMEMBERED_MS - DAY_MS);
    assert_states(&mut pair, &[id], SendState::Delivered);
    assert_eq!(pair.a.statuses(keyed()).unwrap()[0].id, id);
    pair.a.pass(2 * REMEMBERED_MS);
    assert_unknown(&mut pair.a, id);
    assert!(pair.a.backup().rows.keys().all(|key| key[0] != 115));
}

#[test]
fn earlier_runs_are_forgotten_although_later_messages_keep_expiring() {
    let mut pair = Pair::acquainted();
    for _ in 0..10 {
        pair.send(["delivered"]);
        pair.run(1);
        pair.a.restart();
    }
    pair.link(false);
    let mut has_runs_after = |days| {
        for _ in 0..days / 5 {
            let brief = NewMessage::new("brief").ttl(Duration::from_secs(60));
            pair.a.statuses(Request::Send(B, vec![brief])).unwrap();
            pair.a.pass(5 * DAY_MS);
        }
        pair.a.backup().rows.keys().any(|key| key[0] == 115)
    };
    assert!(has_runs_after(35), "their keys may still be renewed");
    assert!(!has_runs_after(35));
}

#[test]
fn a_repeat_cannot_take_an_id_that_is_queued_or_still_to_come() {
    // A label whose extension repeats `[epoch 1, no term, offset]`.
    let repeat = |offset, of: u8, body: &'static str| {
        let label = [&b"text\xfe\x84\x80\xf6\xf6\x83\x01\x00"[..], &[of]].concat();
        wire::Record::split(offset, label.into(), body.into())
    };
    let plain =
        |offset, body: &'static str| wire::Record::split(offset, "text".into(), body.into());
    let mut node = Node::new(B, QueueLimits::default());
    let bundles: [Vec<_>; 3] = [
        plain(1, "one").chain(plain(3, "three")).collect(),
        (repeat(4, 1, "queued").chain(repeat(5, 2, "between")))
            .chain(repeat(6, 9, "ahead").chain(repeat(7, 0, "free")))
            .chain(repeat(8, 0, "twice"))
            .collect(),
        plain(9, "nine").collect(),
    ];
    for records in bundles {
        let bundle = wire::Bundle {
            epoch: 1,
            from: 0,
            acked: 0,
            delayed: false,
            records,
        };
        node.arrive(crate::node::arrival(
            A,
            wire::Frame::Bundle(bundle).encode(),
        ));
    }
    let got = node.drain();
    assert_eq!(
        texts(&got),
        ["one", "three", "between", "ahead", "free", "twice", "nine"]
    );
    let offsets = got
        .iter()
        .map(|message| message.id.to_string().split_off(25));
    assert_eq!(Vec::from_iter(offsets), ["1", "3", "5", "6", "0", "8", "9"]);
    assert_eq!(node.stats().queue.bytes, 0);
}
