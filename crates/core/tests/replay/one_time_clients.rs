//! Nodes that link once, and send nothing that can be mail.

use overlane_core::replay::{
    Introducer, Outcome, RIPE_MS, SLOT_FLOOR, SLOT_POOL, SLOTS, STREAM_CAPACITY, Signing,
};
use overlane_core::{Class, StreamKey};

use crate::support::*;

fn request(node: &Node, origin: u64) -> Item {
    Item {
        may_be_mail: false,
        ..node.item(stream(origin), 1, 1)
    }
}

fn reply(node: &mut Node, stream: StreamKey) -> u64 {
    let signing = Signing {
        is_busy: false,
        may_be_mail: false,
    };
    let ticket = node.engine.stage_signing(stream, signing, node.now);
    match node.answer(ticket) {
        Outcome::Reserved(reservation) => reservation.first(),
        other => panic!("{other:?}"),
    }
}

/// The origin links, sends a request, gets replies in two classes, and leaves.
fn serve(node: &mut Node, origin: u64) -> &'static str {
    let slot = node.engine.claim_slot(did(origin)).unwrap();
    node.engine.handle_witness(node.now.wall_ms, node.now);
    let outcome = node.admit(request(node, origin), Introducer::Slot(slot));
    for class in [Class::Control, Class::Application] {
        reply(
            node,
            StreamKey {
                class,
                ..outgoing(origin)
            },
        );
    }
    node.engine.release_slot(slot);
    word(&outcome)
}

#[test]
#[ignore = "slow"]
fn law_a_full_table_refuses_newcomers_and_forgets_no_client() {
    let capacity = (usize::from(SLOTS) * SLOT_FLOOR + SLOT_POOL) as u64;
    let mut node = Node::new();
    node.engine.evict_senders();
    let (neighbour, departed) = (outgoing(u64::MAX), outgoing(u64::MAX - 1));
    let [first, last] = [neighbour, departed].map(|stream| reply(&mut node, stream));
    for client in 1..=capacity {
        node.pass(40);
        assert_eq!(serve(&mut node, client), "first");
        assert_eq!(
            reply(&mut node, neighbour),
            first + client,
            "a stream in use stays"
        );
    }
    assert_eq!(node.engine.senders().count(), STREAM_CAPACITY);
    assert_eq!(node.engine.next_sequence(&departed), None);

    let mut node = node.restarted();
    node.engine.evict_senders();
    node.now.wall_ms -= DAY_MS;
    assert!(reply(&mut node, departed) > last);
    node.now.wall_ms += DAY_MS;
    assert_eq!(serve(&mut node, 1), "replay/replay");
    assert_eq!(serve(&mut node, 0), "replay/stream_share_full");
    node.pass(RIPE_MS);
    assert_eq!(serve(&mut node, 0), "first");
}

#[test]
fn law_only_what_may_be_mail_keeps_its_streams_for_a_week() {
    let mut node = Node::new();
    let (unsealed, sealed) = (request(&node, 1), node.item(stream(2), 2, 1));
    node.admit(sealed.clone(), Introducer::Own);
    node.reserve(outgoing(2), 1).unwrap();
    assert_eq!(
        [1, 2].map(|origin| serve(&mut node, origin)),
        ["first", "late"]
    );
    node.pass(DAY_MS / 6);
    serve(&mut node, 3);
    for (origin, is_kept) in [(1, false), (2, true)] {
        assert_eq!(node.engine.receiver(&stream(origin)).is_some(), is_kept);
        assert_eq!(
            node.engine.next_sequence(&outgoing(origin)).is_some(),
            is_kept
        );
    }
    node.now.wall_ms = START.wall_ms;
    let as_mail = [unsealed, sealed].map(|item| word(&node.admit(item, Introducer::Inbox)));
    assert_eq!(as_mail, ["replay/spent_mail", "replay/replay"]);
}

#[test]
fn the_report_of_a_full_table_ends_with_its_cause() {
    let mut node = Node::new();
    node.engine.limit_streams(1);
    serve(&mut node, 1);
    assert!(!node.engine.refuses_new_streams(node.now.steady_ms));
    node.pass(RIPE_MS - 1);
    assert_eq!(serve(&mut node, 2), "replay/stream_share_full");
    assert!(node.engine.refuses_new_streams(node.now.steady_ms));
    node.pass(1);
    reply(&mut node, outgoing(2));
    assert!(!node.engine.refuses_new_streams(node.now.steady_ms));

    assert_eq!(
        [2, 3].map(|origin| serve(&mut node, origin)),
        ["first", "replay/stream_share_full"]
    );
    node.pass(RIPE_MS);
    assert!(
        !node.engine.refuses_new_streams(node.now.steady_ms),
        "even without a transition"
    );
}
