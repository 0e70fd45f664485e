//! Nodes that link once to a node whose table is crowded.

use overlane_core::replay::{Introducer, SIGN_WITHIN_MS, STREAM_CAPACITY};

use crate::support::*;

const RESIDENTS: u64 = 4;

/// A node whose table is a quarter full, with a stream from each of the origins from 1 on.
fn crowded() -> Node {
    let mut node = Node::new();
    node.engine.limit_streams(4 * RESIDENTS as usize);
    (1..=RESIDENTS).for_each(|origin| visit(&mut node, origin));
    assert_eq!(node.engine.receivers().count() as u64, RESIDENTS);
    node
}

fn offer(
    node: &mut Node,
    origin: u64,
    introducer: Introducer,
    is_first_hand: bool,
) -> &'static str {
    let item = Item {
        is_first_hand,
        ..node.item(stream(origin), 1, 1)
    };
    let ticket = node.engine.stage_visit(item, introducer, node.now);
    word(&node.answer(ticket))
}

/// The origin links, sends a transaction and a duplicate, gets a reply, and leaves.
fn visit(node: &mut Node, origin: u64) {
    let slot = node.engine.claim_slot(did(origin)).unwrap();
    for answer in ["first", "replay/replay"] {
        assert_eq!(offer(node, origin, Introducer::Slot(slot), true), answer);
    }
    node.reserve(outgoing(origin), 1).unwrap();
    node.engine.release_slot(slot);
}

#[test]
#[ignore = "slow"]
fn law_more_visitors_than_either_table_holds_leave_no_records() {
    let mut node = crowded();
    for visitor in 0..=STREAM_CAPACITY as u64 {
        node.pass(1_000);
        visit(&mut node, 100 + visitor);
    }
    assert_eq!(node.engine.receivers().count() as u64, RESIDENTS);
    assert!(node.restarted().engine.senders().count() < 80);
}

#[test]
fn law_a_transaction_that_others_may_have_seen_is_admitted_once_in_a_crowded_table() {
    let mut node = crowded();
    let connect =
        |node: &mut Node, peer| Introducer::Slot(node.engine.claim_slot(did(peer)).unwrap());
    let (relay, own) = (connect(&mut node, 9), connect(&mut node, 11));
    assert_eq!(offer(&mut node, 10, relay, true), "first");
    assert_eq!(offer(&mut node, 11, own, false), "first");
    let mut node = node.restarted();
    node.engine.limit_streams(4 * RESIDENTS as usize);
    for origin in [1, 10, 11] {
        let own = connect(&mut node, origin);
        assert_eq!(
            offer(&mut node, origin, own, true),
            "replay/replay",
            "{origin}"
        );
    }
}

#[test]
fn law_only_a_departed_visitors_stream_retires_and_it_reuses_no_sequence() {
    let mut node = crowded();
    let (resident, connected, offline, departed) = (1, 10, 11, 12);
    visit(&mut node, connected);
    visit(&mut node, departed);
    node.engine.claim_slot(did(connected)).unwrap();
    let reserve = |node: &mut Node, destination| node.reserve(outgoing(destination), 1).unwrap();
    let kept = [resident, connected, offline];
    let next = kept.map(|destination| reserve(&mut node, destination) + 1);
    let last = reserve(&mut node, departed);
    node.pass(SIGN_WITHIN_MS + 1);
    visit(&mut node, 13);
    assert_eq!(node.engine.counters().retired_sender, 1);
    assert_eq!(
        kept.map(|destination| reserve(&mut node, destination)),
        next
    );
    let mut node = node.restarted();
    node.now.wall_ms -= 10 * SIGN_WITHIN_MS;
    assert!(reserve(&mut node, departed) > last);
}
