//! The leaf role on virtual time.

use std::collections::BTreeSet;
use std::ops::Range;

use overlane_core::replay::Introducer;
use overlane_core::ring::{PathEnd, RingAnswer, RingError, WhyUnreachable};
use overlane_core::transaction::Payload;
use overlane_core::{Class, Did};
use overlane_peer::inbox::{Arrived, Said};
use overlane_peer::{Ask, Limits};
use overlane_relay::inbox::bounds::INBOX_MAILS;

use crate::mesh::Mesh;
use crate::ring_laws::MINUTE_MS;

/// A settled ring of the first `ring` nodes, and `others` that have not joined. All keep mail.
fn overlay(ring: usize, others: usize, seed: u64) -> Mesh {
    println!("seed {seed}");
    let mut mesh = Mesh::new(ring + others, seed);
    mesh.may_close = true;
    mesh.with_mail(INBOX_MAILS);
    for index in 0..ring {
        mesh.join_one(index);
        if index > 0 {
            mesh.link(index, 0);
        }
    }
    mesh.run_for(30_000);
    mesh
}

/// The leaf can link to nobody but `gateway`, like a browser on a WebSocket.
fn confine(mesh: &mut Mesh, leaf: usize, gateway: usize) {
    let others = (0..mesh.nodes.len()).filter(|&it| it != gateway);
    mesh.strangers.extend(others.map(|it| [leaf, it]));
}

fn join(mesh: &mut Mesh, leaf: usize, gateway: usize) {
    mesh.join_leaf(leaf);
    mesh.link(leaf, gateway);
}

/// The nodes of `ring` in clockwise order, starting after `index`.
pub(super) fn after(
    mesh: &Mesh,
    index: usize,
    ring: impl IntoIterator<Item = usize>,
) -> Vec<usize> {
    let own = mesh.nodes[index].did;
    let mut order: Vec<usize> = ring.into_iter().collect();
    order.sort_by_key(|&it| (mesh.nodes[it].did < own, mesh.nodes[it].did));
    order
}

fn gateway(mesh: &mut Mesh, leaf: usize) -> Option<Did> {
    mesh.peer(leaf).leaf_status().unwrap().gateway
}

/// Sends one sealed message for each pair, and checks that each arrives exactly once.
#[track_caller]
pub(super) fn assert_reach(mesh: &mut Mesh, pairs: &[(usize, usize)]) {
    let now_ms = mesh.now_ms;
    let body = |from: usize| format!("{from} at {now_ms}").into_bytes();
    for &(from, to) in pairs {
        let did = mesh.nodes[to].did;
        mesh.send_sealed(from, did, &body(from));
    }
    mesh.run_for(100);
    for &(from, to) in pairs {
        let taken = mesh.nodes[to].taken.iter();
        let copies = taken.filter(|it| it.body == body(from)).count();
        assert_eq!(copies, 1, "from {from} to {to}");
    }
}

fn both_ways(leaves: Range<usize>, others: &[usize]) -> Vec<(usize, usize)> {
    let pairs = leaves.flat_map(|leaf| others.iter().map(move |&other| (leaf, other)));
    pairs.flat_map(|(a, b)| [(a, b), (b, a)]).collect()
}

#[track_caller]
fn assert_outside_the_ring(mesh: &mut Mesh, ring: &[usize], leaves: Range<usize>) {
    for leaf in leaves {
        let did = mesh.nodes[leaf].did;
        for &node in ring {
            let ring = mesh.peer(node).ring().unwrap();
            assert!(!ring.needs().contains(&did) && !ring.linked().contains(&did));
        }
        assert!(mesh.peer(leaf).counters().forwarded.is_empty());
    }
}

#[test]
#[ignore = "slow"]
fn law_a_leaf_is_reached_via_its_gateway() {
    let mut mesh = overlay(12, 4, 1);
    let ring: Vec<usize> = (0..12).collect();
    for leaf in 12..16 {
        // The far side of the ring, so that neither registrar is the gateway.
        let far = after(&mesh, leaf, 0..12)[5];
        confine(&mut mesh, leaf, far);
        join(&mut mesh, leaf, far);
    }
    mesh.run_for(100);
    assert_reach(&mut mesh, &both_ways(12..16, &ring));
    assert_reach(&mut mesh, &both_ways(12..13, &[13, 14, 15]));
    // Leases are renewed.
    mesh.run_for(2 * MINUTE_MS);
    assert_reach(&mut mesh, &both_ways(12..16, &[0, 7]));
    assert_outside_the_ring(&mut mesh, &ring, 12..16);
    for leaf in 12..16 {
        assert_eq!(mesh.peer(leaf).links().count(), 1);
        let did = mesh.nodes[leaf].did;
        for from in [3, 12 + (leaf + 1) % 4] {
            let id = mesh.ask(from, Ask::Way(did));
            mesh.run_for(100);
            let answer = &mesh.nodes[from].ring.answers[&id];
            let arrives = matches!(answer, Ok(RingAnswer::Path(it)) if it.end == PathEnd::Arrives);
            assert!(arrives, "{answer:?}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn law_leaves_that_come_and_go_lose_no_message_of_others() {
    let mut returned = 0;
    for seed in 0..3 {
        let mut mesh = overlay(4, 6, seed);
        // Their messages cross the ring, past the links that are opening.
        for leaf in [4, 5] {
            confine(&mut mesh, leaf, leaf - 4);
            join(&mut mesh, leaf, leaf - 4);
        }
        mesh.run_for(100);
        let changes = |mesh: &mut Mesh| -> Vec<u64> {
            let of = |node| mesh.peer(node).ring().unwrap().counters().changes;
            (0..4).map(of).collect()
        };
        let before = changes(&mut mesh);
        let pairs = both_ways(4..6, &[0, 1, 2, 3]);
        for leaf in 6..10 {
            mesh.overheard = Some((leaf, Vec::new()));
            mesh.join_leaf(leaf);
            for node in 0..4 {
                mesh.link(leaf, node);
            }
            assert_reach(&mut mesh, &pairs);
            assert_outside_the_ring(&mut mesh, &[0, 1, 2, 3], leaf..leaf + 1);
            let (_, frames) = mesh.overheard.take().unwrap();
            // A run frame holds only its sender's own transactions, so it is never a returned one.
            let payloads = frames
                .iter()
                .filter_map(|frame| Payload::from_frame(frame).ok());
            let classes = payloads.map(|it| it.transaction().data().class());
            returned += classes.filter(|&it| it == Class::Application).count();
            mesh.crash(leaf, true);
            assert_reach(&mut mesh, &pairs);
        }
        mesh.run_for(30_000);
        assert_eq!(changes(&mut mesh), before);
    }
    assert!(returned > 0, "no message met an opening link");
}

#[test]
#[ignore = "slow"]
fn a_leaf_follows_ring_churn_and_outlives_its_gateway() {
    let mut mesh = overlay(6, 7, 2);
    let (leaf, confined) = (11, 12);
    let order = after(&mesh, confined, 0..6);
    let (stays, goes) = (order[2], order[0]);
    confine(&mut mesh, confined, stays);
    join(&mut mesh, confined, stays);
    join(&mut mesh, leaf, goes);
    mesh.run_for(5_000);
    assert_eq!(mesh.peer(leaf).links().count(), 2, "a standby link");

    // One leaf loses its gateway, and the other both registrars.
    let mut ring: Vec<usize> = (0..6).collect();
    for node in [goes, order[5]] {
        mesh.crash(node, true);
        ring.retain(|&it| it != node);
        mesh.run_for(MINUTE_MS);
        assert_reach(&mut mesh, &both_ways(leaf..confined + 1, &ring));
    }
    for node in 6..11 {
        mesh.join_one(node);
        mesh.link(node, stays);
        ring.push(node);
    }
    mesh.run_for(MINUTE_MS);
    assert_reach(&mut mesh, &both_ways(leaf..confined + 1, &ring));
    assert_outside_the_ring(&mut mesh, &ring, leaf..confined + 1);
    for leaf in [leaf, confined] {
        let order = after(&mesh, leaf, ring.iter().copied());
        let mut sides = [order[0], order[order.len() - 1]].map(|it| mesh.nodes[it].did);
        sides.sort_unstable();
        assert_eq!(mesh.peer(leaf).leaf_status().unwrap().registrars, sides);
    }
}

#[test]
#[ignore = "slow"]
fn mail_works_to_and_from_a_leaf() {
    let mut mesh = overlay(6, 2, 3);
    let (away, sender) = (6, 7);
    let order = after(&mesh, away, 0..6);
    let holders: BTreeSet<usize> = order[..3].iter().copied().collect();
    mesh.apart = [away, sender].into();
    confine(&mut mesh, away, order[3]);
    join(&mut mesh, away, order[3]);
    join(&mut mesh, sender, order[1]);
    mesh.run_for(100);
    mesh.crash(away, true);

    // The stale registration ends at the former gateway.
    let id = mesh.ask(order[2], Ask::Ping(mesh.nodes[away].did));
    mesh.run_for(100);
    let ended = Err(RingError::Unreachable {
        to: mesh.nodes[away].did,
        reporter: mesh.nodes[order[3]].did,
        why: WhyUnreachable::NoRoute,
    });
    assert_eq!(mesh.nodes[order[2]].ring.answers[&id], ended);

    let sent =
        [(sender, b"a"), (order[5], b"b")].map(|(from, it)| (from, mesh.mail(from, away, it)));
    mesh.run_for(10_000);
    for (from, id) in sent {
        assert_eq!(BTreeSet::from_iter(mesh.holders(from, id)), holders);
    }

    // It returns through another node.
    mesh.start(away, true);
    join(&mut mesh, away, order[4]);
    mesh.run_for(1_000);
    let taken = BTreeSet::from_iter(mesh.take_all(away));
    assert_eq!(taken, [b"a".to_vec(), b"b".to_vec()].into());
    mesh.run_for(5_000);
    for node in 0..8 {
        assert_eq!(mesh.held(node, away), 0);
    }
    let id = mesh.mail(sender, away, b"live");
    mesh.run_for(100);
    assert_eq!(mesh.nodes[sender].mail.arrived[&id], Ok(Arrived::Delivered));
}

#[test]
fn a_single_node_holds_mail_for_its_leaves() {
    let mut mesh = overlay(1, 2, 4);
    join(&mut mesh, 1, 0);
    let id = mesh.mail(1, 2, b"hello");
    mesh.run_for(10_000);
    assert_eq!(mesh.holders(1, id), [0]);
    assert!(mesh.peer(0).ring().unwrap().needs().is_empty());

    let deposit = Said::Deposit(mesh.nodes[1].sent[&id].clone().unwrap().signed.to_vec());
    mesh.say_of_mail(0, mesh.nodes[1].did, &deposit);
    mesh.run_for(1_000);
    assert_eq!(
        mesh.mail_of(1).counters.turned_away["inbox/not_a_holder"],
        1
    );
    assert_eq!(mesh.held(1, 2), 0);

    join(&mut mesh, 2, 0);
    mesh.run_for(1_000);
    assert_eq!(mesh.take_all(2), [b"hello"]);
}

#[test]
fn two_leaves_link_after_a_message_and_unlink_when_idle() {
    let mut mesh = overlay(2, 2, 5);
    join(&mut mesh, 2, 0);
    join(&mut mesh, 3, 1);
    mesh.run_for(5_000);
    assert!(!mesh.linked(2, 3));
    assert_reach(&mut mesh, &[(2, 3)]);
    let other = mesh.nodes[3].did;
    assert_eq!(mesh.peer(2).leaves(), [other]);

    let forwarded = |mesh: &mut Mesh| {
        [0, 1].map(|it| {
            mesh.peer(it)
                .counters()
                .forwarded
                .get("application")
                .copied()
        })
    };
    let before = forwarded(&mut mesh);
    for _ in 0..3 {
        mesh.run_for(4 * MINUTE_MS);
        assert_reach(&mut mesh, &[(2, 3)]);
    }
    assert_eq!(forwarded(&mut mesh), before);
    mesh.run_for(10 * MINUTE_MS);
    assert!(!mesh.linked(2, 3));

    // A leaf is no gateway for another.
    assert_reach(&mut mesh, &[(3, 2)]);
    mesh.crash(0, true);
    mesh.crash(1, true);
    assert_eq!(gateway(&mut mesh, 2), None);
    let id = mesh.send(2, mesh.nodes[0].did, Class::Application, b"nowhere");
    assert!(mesh.nodes[2].sent[&id].is_err());
    assert_reach(&mut mesh, &[(2, 3), (3, 2)]);
}

#[test]
fn law_leaves_are_limited_and_evicted_for_ring_links() {
    let mut mesh = overlay(1, 13, 6);
    mesh.peer(0).set_limits(&Limits {
        links_max: 12,
        ..Limits::default()
    });
    assert_eq!(mesh.peer(0).leaves_max(), 6);
    for leaf in 1..8 {
        confine(&mut mesh, leaf, 0);
        join(&mut mesh, leaf, 0);
        mesh.run_for(100);
    }
    assert_eq!(mesh.peer(0).leaves().len(), 6);
    let node = mesh.nodes[0].did;
    let refused = mesh.peer(7).leaf_status().unwrap();
    assert_eq!(refused.gateway, None);
    assert_eq!(refused.refused, [(node, "leaf/full")]);
    assert!(!mesh.linked(0, 7));

    for joiner in 8..14 {
        let did = mesh.nodes[joiner].did;
        mesh.peer(0).pin(did);
        mesh.join_one(joiner);
        mesh.link(joiner, 0);
        mesh.run_for(100);
        assert!(mesh.peer(0).links().count() <= 10, "two slots stay free");
    }
    assert!((8..14).all(|joiner| mesh.linked(0, joiner)));
    assert_eq!(mesh.peer(0).leaves().len(), 4);
    assert_eq!(gateway(&mut mesh, 1), Some(node), "the oldest stays");
}

#[test]
#[ignore = "slow"]
fn law_leaves_that_link_together_take_no_slot_of_the_ring() {
    const LEAVES: usize = 60;
    let mut mesh = overlay(8, LEAVES + 1, 9);
    mesh.peer(0).set_leaves_max(Some(LEAVES));
    // Every link is up before the first Attach arrives.
    for leaf in 8..=8 + LEAVES {
        confine(&mut mesh, leaf, 0);
        join(&mut mesh, leaf, 0);
    }
    mesh.run_for(100);
    assert_eq!(mesh.peer(0).leaves().len(), LEAVES);
    assert_eq!(mesh.peer(0).leaves_refused().0, 1);
    assert_eq!(mesh.peer(0).counters().links_evicted, 0);
    assert!((1..8).all(|node| mesh.linked(0, node)));
    let served = Vec::from_iter((8..=8 + LEAVES).filter(|&leaf| mesh.linked(0, leaf)));
    assert_reach(&mut mesh, &both_ways(0..1, &served));

    let node = mesh.peer(0);
    assert_eq!(
        node.slots().filter(|it| it.1.slot.is_leaf()).count(),
        LEAVES
    );
    let leaves = node.leaves();
    for record in node.engine().receivers() {
        let of_leaf = matches!(record.introducer, Introducer::Slot(slot) if slot.is_leaf());
        assert!(of_leaf || !leaves.contains(&record.stream.origin));
    }
}

#[test]
fn a_refused_leaf_backs_off() {
    let mut mesh = overlay(1, 1, 10);
    mesh.peer(0).set_leaves_max(Some(0));
    mesh.join_leaf(1);
    let node = mesh.nodes[0].did;
    for least_ms in [8_000, 16_000, 30_000, 30_000] {
        let refused_ms = mesh.now(1).steady_ms;
        mesh.link(1, 0);
        mesh.run_for(100);
        let pause_ms = mesh.peer(1).leaf_retry_ms(node).unwrap() - refused_ms;
        assert!((least_ms..least_ms * 4 / 3 + 100).contains(&pause_ms));
        mesh.run_for(pause_ms);
    }
}

#[test]
fn a_leaf_closes_a_link_whose_node_never_confirms_its_role() {
    let mut mesh = overlay(1, 1, 7);
    mesh.idle.insert(0);
    join(&mut mesh, 1, 0);
    mesh.run_for(20_000);
    assert!(!mesh.linked(0, 1));
    let refused = mesh.peer(1).leaf_status().unwrap().refused;
    assert_eq!(refused, [(mesh.nodes[0].did, "ring/no_answer")]);
}

#[test]
#[ignore = "slow"]
fn a_node_changes_its_role_across_restarts() {
    let mut mesh = overlay(5, 0, 8);
    let (ring, did) = ([0, 1, 2, 3], mesh.nodes[4].did);
    mesh.crash(4, true);
    mesh.start(4, true);
    join(&mut mesh, 4, 0);
    mesh.run_for(2 * MINUTE_MS);
    assert_outside_the_ring(&mut mesh, &ring, 4..5);
    assert_reach(&mut mesh, &both_ways(4..5, &ring));

    mesh.crash(4, true);
    mesh.start(4, true);
    mesh.join_one(4);
    mesh.link(4, 1);
    mesh.run_for(MINUTE_MS);
    let before = after(&mesh, 4, ring)[3];
    assert_eq!(
        mesh.peer(before).ring().unwrap().members().first(),
        Some(did)
    );
    assert_reach(&mut mesh, &both_ways(4..5, &ring));
}

fn join_metered(mesh: &mut Mesh, leaf: usize, gateway: usize) {
    mesh.join_leaf(leaf);
    mesh.peer(leaf).set_metered(true);
    mesh.link(leaf, gateway);
}

/// The leaf neither sends nor receives a frame.
#[track_caller]
fn assert_silent(mesh: &mut Mesh, leaf: usize, minutes: u64) {
    mesh.overheard = Some((leaf, Vec::new()));
    mesh.run_for(minutes * MINUTE_MS);
    assert_eq!(mesh.overheard.take().unwrap().1.len(), 0);
}

#[test]
fn law_an_idle_leaf_of_a_single_node_is_silent() {
    let mut mesh = overlay(1, 2, 11);
    join_metered(&mut mesh, 1, 0);
    join(&mut mesh, 2, 0);
    mesh.run_for(100);
    assert_reach(&mut mesh, &both_ways(1..2, &[0, 2]));
    mesh.run_for(MINUTE_MS);
    assert_eq!(mesh.peer(1).links().count(), 1);
    assert_silent(&mut mesh, 1, 30);
    assert_silent(&mut mesh, 2, 30);
}

#[test]
#[ignore = "slow"]
fn law_a_silent_leaf_stays_reachable_while_the_ring_changes() {
    let (mut mesh, leaf) = (overlay(0, 7, 12), 6);
    let order = after(&mesh, leaf, 0..6);
    let mut ring = vec![order[2]];
    mesh.join_one(order[2]);
    join_metered(&mut mesh, leaf, order[2]);
    mesh.run_for(MINUTE_MS);
    // Each pair displaces both registrars.
    for pair in [[order[1], order[4]], [order[0], order[5]]] {
        for node in pair {
            mesh.join_one(node);
            mesh.link(node, order[2]);
            ring.push(node);
        }
        mesh.run_for(2 * MINUTE_MS);
        assert_silent(&mut mesh, leaf, 2);
        let registrars = mesh.peer(leaf).leaf_status().unwrap().registrars;
        let expected = pair.map(|node| mesh.nodes[node].did);
        assert_eq!(BTreeSet::from_iter(registrars), expected.into());
        assert_reach(&mut mesh, &both_ways(leaf..leaf + 1, &ring));
    }
    for node in ring.split_off(3) {
        mesh.crash(node, true);
    }
    mesh.run_for(MINUTE_MS);
    assert_reach(&mut mesh, &both_ways(leaf..leaf + 1, &ring));
    assert_eq!(mesh.peer(leaf).links().count(), 1);
}

#[test]
fn a_silent_leaf_gets_mail_that_is_deposited_while_it_is_linked() {
    let mut mesh = overlay(1, 2, 13);
    join_metered(&mut mesh, 1, 0);
    // Without a link the sender only signs the message, and keeps it.
    mesh.join_leaf(2);
    let id = mesh.mail(2, 1, b"late");
    mesh.run_for(MINUTE_MS);
    let signed = mesh.nodes[2].sent[&id].clone().unwrap().signed.to_vec();
    mesh.link(2, 0);
    mesh.say_of_mail(2, mesh.nodes[0].did, &Said::Deposit(signed));
    mesh.run_for(MINUTE_MS + 1_000);
    assert_eq!(mesh.take_all(1), [b"late"]);
    mesh.run_for(2 * MINUTE_MS);
    assert_silent(&mut mesh, 1, 5);
}

#[test]
fn law_a_leaf_is_silent_again_after_an_outage_of_a_single_node() {
    let mut mesh = overlay(1, 2, 14);
    for leaf in [1, 2] {
        mesh.join_leaf(leaf);
        mesh.peer(leaf).set_metered(leaf == 2);
        mesh.mail(leaf, 0, b"reading");
    }
    mesh.run_for(10_000);
    assert_eq!([mesh.held(1, 0), mesh.held(2, 0)], [1, 0]);
    mesh.link(1, 0);
    mesh.run_for(1_000);
    assert_eq!(mesh.take_all(0), [b"reading"]);
    mesh.run_for(3 * MINUTE_MS);
    assert_eq!(mesh.held(1, 0), 0);
    assert_silent(&mut mesh, 1, 10);
}

#[test]
#[ignore = "slow"]
fn a_silent_leaf_is_reached_soon_after_both_of_its_registrars_restart() {
    // At least one of these restarts comes long before the next regular renewal.
    for phase_ms in [0, 5_000, 10_000] {
        let (mut mesh, leaf) = (overlay(3, 1, 14), 3);
        let order = after(&mesh, leaf, 0..3);
        let (gateway, registrars) = (order[1], [order[0], order[2]]);
        join_metered(&mut mesh, leaf, gateway);
        mesh.run_for(MINUTE_MS + phase_ms);
        for node in registrars {
            mesh.crash(node, true);
            mesh.start(node, true);
            mesh.join_one(node);
            mesh.link(node, gateway);
        }
        mesh.run_for(5_000);
        assert_reach(&mut mesh, &both_ways(leaf..leaf + 1, &registrars));
    }
}
