//! A node that lost its replay store refuses every replay, and admits new traffic at once.

use overlane_core::Class;
use overlane_core::identity::CLOCK_SKEW_MS;
use overlane_core::replay::Fence;
use overlane_core::store::{Found, RecordStore};
use overlane_storage_native::testkit::MemoryStore;

use crate::mesh::Mesh;

const SENDER: usize = 0;
const RELAY: usize = 1;
const RECEIVER: usize = 2;

fn send(mesh: &mut Mesh, body: &[u8]) -> Vec<u8> {
    let id = mesh.send(SENDER, mesh.nodes[RECEIVER].did, Class::Application, body);
    mesh.run_for(100);
    mesh.nodes[SENDER].sent[&id]
        .as_ref()
        .unwrap()
        .signed
        .to_vec()
}

fn bodies(mesh: &Mesh) -> Vec<&[u8]> {
    mesh.nodes[RECEIVER]
        .taken
        .iter()
        .map(|it| it.body.as_slice())
        .collect()
}

fn fenced(mesh: &Mesh) -> u64 {
    mesh.refusals(RECEIVER)
        .get("replay/fenced")
        .copied()
        .unwrap_or_default()
}

/// The receiver admits a message and loses its store. Returns that message.
fn lose_store(mesh: &mut Mesh, damaged_fence: bool) -> Vec<u8> {
    mesh.link(SENDER, RECEIVER);
    let old = send(mesh, b"old");
    mesh.crash(RECEIVER, true);
    mesh.pass(10);
    let (mut store, mut fence) = (MemoryStore::new(), Fence::default());
    fence.raise(mesh.now(RECEIVER).wall_ms);
    store.write(&[fence.to_change()]).unwrap();
    if damaged_fence {
        store.put(Fence::name(), Found::Missing);
    }
    mesh.nodes[RECEIVER].store = store;
    mesh.start(RECEIVER, true);
    old
}

/// The sender's clock is equal to the receiver's, as far ahead as allowed, or nearly as far behind.
fn meshes() -> impl Iterator<Item = Mesh> {
    let skews = [(0, 0), (CLOCK_SKEW_MS, 0), (0, CLOCK_SKEW_MS - 1_000)];
    (0..12)
        .zip(skews.into_iter().cycle())
        .map(|(seed, (sender, receiver))| {
            let mut mesh = Mesh::new(3, seed);
            mesh.nodes[SENDER].ahead_ms = sender;
            mesh.nodes[RECEIVER].ahead_ms = receiver;
            mesh
        })
}

#[test]
fn law_fence_a_linked_origin_gets_only_new_transactions_through() {
    for (index, mut mesh) in meshes().enumerate() {
        let old = lose_store(&mut mesh, index % 2 == 1);
        mesh.link(SENDER, RECEIVER);
        mesh.link(RELAY, RECEIVER);
        // Without a ring there are no challenges, so this is the rule for links alone.
        mesh.offer(SENDER, &old, None);
        mesh.offer(RELAY, &old, None);
        mesh.run_for(100);
        assert_eq!(fenced(&mesh), 2);
        send(&mut mesh, b"new");
        assert_eq!(bodies(&mesh), [b"old", b"new"]);
    }
}

#[test]
#[ignore = "slow"]
fn law_fence_a_relayed_origin_gets_through_after_a_challenge() {
    for mut mesh in meshes() {
        let old = lose_store(&mut mesh, false);
        mesh.apart.extend([SENDER, RECEIVER]);
        mesh.link(SENDER, RELAY);
        mesh.link(RELAY, RECEIVER);
        mesh.join_ring();
        mesh.run_for(5_000);
        // The first refusal causes the challenge, unless ring traffic did.
        for _ in 0..2 {
            let before = fenced(&mesh);
            mesh.offer(RELAY, &old, None);
            mesh.run_for(2_000);
            assert_eq!(fenced(&mesh), before + 1);
        }
        send(&mut mesh, b"new");
        assert!(!mesh.linked(SENDER, RECEIVER));
        assert_eq!(bodies(&mesh), [b"old", b"new"]);
    }
}

#[test]
#[ignore = "slow"]
fn law_fence_two_recovered_nodes_answer_each_others_challenges() {
    for mut mesh in meshes() {
        lose_store(&mut mesh, false);
        mesh.crash(SENDER, true);
        let mut fence = Fence::default();
        fence.raise(mesh.now(SENDER).wall_ms);
        let store = &mut mesh.nodes[SENDER].store;
        store.write(&[fence.to_change()]).unwrap();
        mesh.start(SENDER, true);
        mesh.apart.extend([SENDER, RECEIVER]);
        mesh.link(SENDER, RELAY);
        mesh.link(RELAY, RECEIVER);
        mesh.join_ring();
        mesh.run_for(5_000);
        // This one causes the challenge, unless ring traffic did.
        send(&mut mesh, b"first");
        mesh.run_for(2_000);
        send(&mut mesh, b"new");
        assert!(!mesh.linked(SENDER, RECEIVER));
        assert_eq!(bodies(&mesh).last().unwrap(), b"new");
    }
}

#[test]
fn law_fence_ends_one_clock_skew_after_the_recovery() {
    let mut mesh = Mesh::new(3, 1);
    let old = lose_store(&mut mesh, false);
    mesh.pass(CLOCK_SKEW_MS + 1);
    // A forwarded transaction needs no challenge now. This one is lost on its link at first.
    let link = mesh.link(SENDER, RECEIVER);
    let id = mesh.send(SENDER, mesh.nodes[RECEIVER].did, Class::Application, b"new");
    mesh.run(|mesh| mesh.nodes[SENDER].sent.contains_key(&id));
    mesh.cut(link);
    mesh.crash(RECEIVER, false);
    mesh.start(RECEIVER, true);
    let new = mesh.nodes[SENDER].sent[&id]
        .as_ref()
        .unwrap()
        .signed
        .clone();
    mesh.link(RELAY, RECEIVER);
    mesh.offer(RELAY, &old, None);
    mesh.offer(RELAY, &new, None);
    mesh.run_for(100);
    assert_eq!(
        (fenced(&mesh), bodies(&mesh)),
        (1, vec![&b"old"[..], b"new"])
    );
}
