//! A node whose replay store went back in time gets past its peers' windows by itself.

use std::sync::Arc;

use overlane_core::Class;
use overlane_core::replay::LEASE_SEQUENCES;
use overlane_core::replay::record::Record;
use overlane_core::store::{Change, Effect, RecordStore};
use overlane_core::wire::cbor::to_vec;
use overlane_storage_native::testkit::MemoryStore;

use super::DAY_MS;
use crate::mesh::Mesh;

/// Sends between nodes 0 and 1, and returns whether the message arrived.
fn arrives(mesh: &mut Mesh, from: usize) -> bool {
    let to = 1 - from;
    let before = mesh.nodes[to].taken.len();
    mesh.send(from, mesh.nodes[to].did, Class::Application, b"reading");
    mesh.run_for(1_100);
    mesh.nodes[to].taken.len() > before
}

/// Restarts a node with these records only.
fn revert(mesh: &mut Mesh, node: usize, records: Vec<Record>) {
    mesh.crash(node, true);
    let mut store = MemoryStore::new();
    for record in records {
        let (name, effect) = (record.id().name(), Effect::Write(Arc::new(to_vec(&record))));
        store.write(&[Change { name, effect }]).unwrap();
    }
    mesh.nodes[node].store = store;
    mesh.start(node, true);
}

#[test]
fn law_a_reverted_node_reuses_no_sequence() {
    let mut mesh = Mesh::new(2, 1);
    mesh.link(0, 1);
    assert!(arrives(&mut mesh, 0));
    let senders = mesh.peer(0).engine().senders();
    let image: Vec<_> = senders
        .map(|sender| Record::Sender(sender.clone()))
        .collect();
    for _ in 0..3 {
        assert!((0..LEASE_SEQUENCES + 5).all(|_| arrives(&mut mesh, 0)));
        revert(&mut mesh, 0, image.clone());
        mesh.link(0, 1);
    }
    assert!(mesh.refusals(1).is_empty());
}

#[test]
fn law_no_stream_stays_stale_after_a_clock_that_was_ahead() {
    for (reverted, relayed) in [(1, false), (2, false), (1, true), (2, true)] {
        let mut mesh = Mesh::new(3, 2);
        mesh.set_clocks(&[0, 1], 30 * DAY_MS);
        mesh.link(0, 1);
        assert!(arrives(&mut mesh, 0) && arrives(&mut mesh, 1));
        mesh.set_clocks(&[0, 1], 0);
        assert!(arrives(&mut mesh, 0));
        let old = mesh.nodes[0].receipts().pop().unwrap().signed;
        for node in 0..reverted {
            let receivers = mesh.peer(node).engine().receivers();
            let windows = receivers
                .map(|receiver| Record::Receiver(receiver.clone().into()))
                .collect();
            revert(&mut mesh, node, windows);
        }
        if relayed {
            mesh.apart.extend([0, 1]);
            mesh.link(0, 2);
            mesh.link(2, 1);
            mesh.join_ring();
            mesh.run_for(5_000);
        } else {
            mesh.link(0, 1);
        }
        // A peer reports its positions before any loss, on its link or at the first message of the ring.
        mesh.run_for(100);
        assert!(arrives(&mut mesh, 0));
        assert!(arrives(&mut mesh, 0) && arrives(&mut mesh, 1));
        assert_eq!(mesh.peer(0).counters().sends_refused["replay/stale"], 1);
        mesh.offer(0, &old, None);
        mesh.run_for(1_100);
        assert_eq!(mesh.taken_once(1).len(), 4);
        assert_eq!(mesh.peer(0).counters().sends_refused["replay/stale"], 1);
    }
}

#[test]
fn a_node_that_learns_of_its_rollback_asks_unlinked_destinations_before_any_loss() {
    // The query is refused if the application stream is the one that is behind, and admitted otherwise.
    for class in [Class::Application, Class::E2e] {
        let mut mesh = Mesh::new(3, 2);
        mesh.set_clocks(&[0, 1, 2], 30 * DAY_MS);
        for to in [1, 2] {
            mesh.link(0, to);
            mesh.send(0, mesh.nodes[to].did, class, b"forgotten");
        }
        assert!(arrives(&mut mesh, 1));
        mesh.set_clocks(&[0, 1, 2], 0);
        let receivers = mesh.peer(0).engine().receivers();
        let windows = receivers
            .map(|receiver| Record::Receiver(receiver.clone().into()))
            .collect();
        revert(&mut mesh, 0, windows);
        mesh.apart.extend([0, 1]);
        mesh.link(0, 2);
        mesh.link(2, 1);
        mesh.join_ring();
        mesh.run_for(11_000);
        mesh.send(0, mesh.nodes[1].did, class, b"new");
        mesh.run_for(1_100);
        assert_eq!(mesh.taken_once(1).len(), 2, "{class:?}");
    }
}

#[test]
fn a_skip_past_a_reported_position_survives_a_restart() {
    let mut mesh = Mesh::new(2, 3);
    mesh.link(0, 1);
    assert!(arrives(&mut mesh, 0));
    let position = 1_u64 << 62;
    let notice = [&[0x85, 1, 0, 0, 0][..], &to_vec(&position)].concat();
    mesh.send_in(1, mesh.nodes[0].did, "overlane/position", &notice);
    mesh.settle();
    mesh.crash(0, false);
    mesh.start(0, true);
    mesh.link(0, 1);
    assert!(arrives(&mut mesh, 0));
    assert!(mesh.nodes[1].taken.last().unwrap().sequence > position);
}

#[test]
fn mail_of_a_lost_history_makes_no_later_message_stale() {
    let mut mesh = Mesh::new(2, 4);
    mesh.with_mail(64);
    mesh.join_ring();
    // The first mail starts the stream far ahead, and the second has a valid date.
    for ahead_ms in [30 * DAY_MS, 0] {
        mesh.set_clocks(&[0], ahead_ms);
        mesh.mail(0, 1, b"forgotten");
        mesh.run_for(2_000);
    }
    revert(&mut mesh, 0, Vec::new());
    mesh.link(0, 1);
    mesh.join_one(0);
    mesh.run_for(20_000);
    assert_eq!(mesh.fetched(1), 1);
    assert!(arrives(&mut mesh, 0));
}

#[test]
fn a_false_position_does_not_exhaust_a_stream() {
    let mut mesh = Mesh::new(2, 3);
    mesh.link(0, 1);
    for (position, believed) in [(u64::MAX - 1, false), (1 << 62, true)] {
        assert!(arrives(&mut mesh, 0));
        let notice = [&[0x85, 1, 0, 0, 0][..], &to_vec(&position)].concat();
        mesh.send_in(1, mesh.nodes[0].did, "overlane/position", &notice);
        mesh.settle();
        assert!(arrives(&mut mesh, 0));
        assert_eq!(
            mesh.nodes[1].taken.last().unwrap().sequence > 1 << 62,
            believed
        );
    }
}
