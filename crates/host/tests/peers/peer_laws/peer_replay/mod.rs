//! The inputs of a peer's replay engine other than messages: clock witnesses, namespaces with their
//! own replay protection, and closed links.

mod fence;
mod positions;
mod repeats;

use overlane_core::identity::{Life, Signer};
use overlane_core::replay::{RIPE_MS, WITNESS_LIFE_MS};
use overlane_core::transaction::{Payload, RelayFields};
use overlane_core::{Class, Did};

use crate::mesh::{Mesh, START_MS};

const DAY_MS: u64 = 86_400_000;

/// Node 1 retired node 0's stream while its clock was a day ahead, and node 2's clock agreed. Both
/// clocks are now correct again. Nodes 0 and 1 are not linked.
fn retired_ahead_of_time(seed: u64) -> Mesh {
    let mut mesh = Mesh::new(3, seed);
    let dids = [0, 1, 2].map(|index: usize| mesh.nodes[index].did);
    let link = mesh.link(0, 1);
    mesh.send(0, dids[1], Class::Control, b"before");
    mesh.settle();
    mesh.cut(link);
    mesh.pass(RIPE_MS + 1);
    for index in [1, 2] {
        mesh.nodes[index].ahead_ms = DAY_MS;
    }
    // The local clock alone retires nothing without a fresh witness.
    let link = mesh.link(2, 1);
    mesh.send(1, dids[2], Class::Control, b"is it so late?");
    mesh.settle();
    assert_eq!(mesh.peer(1).engine().counters().retired_receiver, 0);
    assert_eq!(mesh.peer(1).engine().receivers().count(), 1);
    mesh.cut(link);
    // The residual risk: a peer with an equally wrong clock answers a fresh offer.
    let link = mesh.link(1, 2);
    mesh.send(1, dids[2], Class::Control, b"it is");
    mesh.settle();
    assert_eq!(mesh.peer(1).engine().counters().retired_receiver, 1);
    mesh.cut(link);
    for index in [1, 2] {
        mesh.nodes[index].ahead_ms = 0;
    }
    mesh
}

#[test]
fn law_two_clocks_a_fresh_link_confirms_a_clock_that_came_back() {
    for seed in 0..20 {
        let mut mesh = retired_ahead_of_time(seed);
        let receiver = mesh.nodes[1].did;
        let suspect = |mesh: &Mesh| {
            let refusals = mesh.refusals(1);
            refusals.get("replay/clock_suspect").copied().unwrap_or(0)
        };
        // An offer proves no freshness, so the link that node 0 dialled is not a witness.
        let link = mesh.link(0, 1);
        mesh.send(0, receiver, Class::Control, b"after");
        mesh.settle();
        assert_eq!(
            (suspect(&mesh), mesh.nodes[1].taken.len()),
            (1, 1),
            "{seed}"
        );
        mesh.cut(link);
        // Neither is an answer from a clock that agrees with no other.
        mesh.nodes[0].ahead_ms = DAY_MS;
        let link = mesh.link(1, 0);
        mesh.nodes[0].ahead_ms = 0;
        mesh.send(0, receiver, Class::Control, b"after");
        mesh.settle();
        assert_eq!(
            (suspect(&mesh), mesh.nodes[1].taken.len()),
            (2, 1),
            "{seed}"
        );
        mesh.cut(link);

        mesh.link(1, 0);
        mesh.send(0, receiver, Class::Control, b"after");
        mesh.settle();
        assert_eq!(
            (suspect(&mesh), mesh.nodes[1].taken.len()),
            (2, 2),
            "{seed}"
        );
        mesh.taken_once(1);
    }
}

#[test]
fn law_two_clocks_a_fresh_link_allows_retirement() {
    for (waited_ms, retired) in [(0, 1), (WITNESS_LIFE_MS + 1, 0)] {
        let mut mesh = Mesh::new(3, waited_ms);
        let dids = [0, 1, 2].map(|index: usize| mesh.nodes[index].did);
        let link = mesh.link(0, 1);
        mesh.send(0, dids[1], Class::Control, b"once");
        mesh.settle();
        mesh.cut(link);
        mesh.pass(RIPE_MS + 1);
        mesh.link(1, 2);
        mesh.pass(waited_ms);
        mesh.send(1, dids[2], Class::Control, b"the next transition");
        mesh.settle();
        assert_eq!(mesh.peer(1).engine().counters().retired_receiver, retired);
    }
}

/// Returns the same transaction, forwarded by `carrier` instead of its origin.
fn carried_by(carrier: &Signer, destination: Did, signed: &[u8]) -> Vec<u8> {
    let payload = Payload::from_frame(signed).unwrap();
    let life = Life {
        issued_ms: START_MS,
        ttl_ms: 600_000,
    };
    let relay = RelayFields::direct(destination);
    let transaction = payload.transaction().clone();
    let carried = Payload::carry(transaction, relay, carrier, life).unwrap();
    carried.to_frame(|_| false)
}

const SELF_GUARDED: &str = "onion";

/// Creates a mesh in which node 1 has a namespace with its own replay protection.
fn delegating(count: usize, seed: u64) -> Mesh {
    let mut mesh = Mesh::new(count, seed);
    mesh.crash(1, true);
    mesh.nodes[1].delegating = vec![SELF_GUARDED];
    mesh.start(1, true);
    mesh
}

#[test]
fn law_link_local_direct_messages_write_no_record() {
    for seed in 0..20 {
        let mut mesh = delegating(2, seed);
        mesh.link(0, 1);
        let to = mesh.nodes[1].did;
        for number in 0..40u8 {
            mesh.send_in(0, to, SELF_GUARDED, &[number]);
        }
        mesh.settle();
        let receipts = mesh.nodes[0].receipts();
        for receipt in &receipts {
            mesh.offer(0, &receipt.signed, None);
        }
        mesh.settle();
        let counters = *mesh.peer(1).engine().counters();
        assert_eq!((counters.link_local, mesh.nodes[1].taken.len()), (40, 40));
        // The link's window refuses the duplicates, and nothing was written to the store.
        assert_eq!(counters.replay + counters.stale, 40, "seed {seed}");
        assert_eq!(mesh.nodes[1].store.writes(), 0, "seed {seed}");
        assert_eq!(mesh.peer(1).engine().receivers().count(), 0);
    }
}

#[test]
fn law_link_local_every_other_message_keeps_the_durable_window() {
    let admitted = |mesh: &mut Mesh| {
        let counters = *mesh.peer(1).engine().counters();
        (counters.link_local, mesh.nodes[1].store.writes())
    };
    // A message of another namespace or class.
    let mut mesh = delegating(2, 1);
    mesh.link(0, 1);
    let to = mesh.nodes[1].did;
    mesh.send_in(0, to, "chat", b"kept");
    mesh.settle();
    assert_eq!(admitted(&mut mesh), (0, 1));
    mesh.send(0, to, Class::E2e, b"kept");
    mesh.settle();
    assert_eq!(admitted(&mut mesh), (0, 2));

    // A message on a link to a node other than its origin.
    let mut mesh = delegating(3, 2);
    let link = mesh.link(0, 1);
    let to = mesh.nodes[1].did;
    mesh.send_in(0, to, SELF_GUARDED, b"carried");
    mesh.settle();
    assert_eq!(admitted(&mut mesh), (1, 0));
    let signed = mesh.nodes[0].receipts()[0].signed.clone();
    mesh.cut(link);
    mesh.link(2, 1);
    let carried = carried_by(&mesh.nodes[2].signer, to, &signed);
    mesh.inject(2, 1, Class::Application, carried);
    mesh.settle();
    assert_eq!(mesh.refusals(1).len(), 0);
    assert_eq!(admitted(&mut mesh), (1, 1));

    // A namespace that was not registered.
    let mut mesh = Mesh::new(2, 3);
    mesh.link(0, 1);
    let to = mesh.nodes[1].did;
    mesh.send_in(0, to, SELF_GUARDED, b"kept");
    mesh.settle();
    assert_eq!(admitted(&mut mesh), (0, 1));
}

#[test]
fn law_link_local_a_window_ends_with_its_link() {
    let mut mesh = delegating(2, 5);
    let to = mesh.nodes[1].did;
    let mut link = mesh.link(0, 1);
    mesh.send_in(0, to, SELF_GUARDED, b"once a link");
    mesh.settle();
    let signed = mesh.nodes[0].receipts()[0].signed.clone();
    for generation in 1..=3u64 {
        let counters = *mesh.peer(1).engine().counters();
        assert_eq!(
            (counters.link_local, counters.replay),
            (generation, generation - 1)
        );
        mesh.offer(0, &signed, None);
        mesh.settle();
        let counters = *mesh.peer(1).engine().counters();
        assert_eq!(
            (counters.link_local, counters.replay),
            (generation, generation)
        );
        mesh.cut(link);
        link = mesh.link(0, 1);
        mesh.offer(0, &signed, None);
        mesh.settle();
    }
    assert_eq!(mesh.nodes[1].store.writes(), 0);
}
