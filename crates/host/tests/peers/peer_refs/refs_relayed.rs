//! References between two peers that reach each other only through a relay.

use overlane_core::identity::Account;
use overlane_peer::refs::BODY_MAX_BYTES;
use overlane_peer::refs::{
    ACK_DEADLINE_MS, Ask, Effect, Handle, ROUTE_IDLE_MS, Reply, SEALED_REFERENCES_NAMESPACE, Token,
};
use overlane_relay::refs::table::{Local, LocalPromise};
use overlane_relay::refs::wire::{Body, Outcome};
use zeroize::Zeroizing;

use crate::mesh::Mesh;
use crate::peer_refs::asked;

const RELAY: usize = 0;
const OWNER: usize = 1;
const HOLDER: usize = 2;

/// The ticket's secret, and the content of every call and answer.
const SECRET: [u8; 32] = *b"no relay may read these 32 bytes";

struct Relayed {
    mesh: Mesh,
    token: Token,
    target: Local,
}

impl Relayed {
    /// Redeems a ticket through the relay.
    fn new(mut mesh: Mesh) -> Self {
        mesh.apart = [OWNER, HOLDER].into();
        for end in [OWNER, HOLDER] {
            mesh.with_references(end);
            mesh.link(RELAY, end);
        }
        mesh.join_ring();
        mesh.run_for(30_000);
        mesh.overheard = Some((RELAY, Vec::new()));
        let Ok(Reply::Handle(own)) = asked(&mut mesh, OWNER, Ask::Export) else {
            panic!("not exported");
        };
        let token = keep(&mut mesh, OWNER, own.local);
        let digest = blake3::derive_key("overlane reference ticket", &SECRET);
        asked(&mut mesh, OWNER, Ask::Admit(token, digest)).unwrap();
        let redeem = Ask::Redeem(mesh.nodes[OWNER].did, SECRET);
        let promise = promised(&mut mesh, redeem);
        let Outcome::Reference(Handle { local: target, .. }) = outcome(&mut mesh, promise) else {
            panic!("not redeemed");
        };
        keep(&mut mesh, HOLDER, target);
        assert!(!mesh.linked(OWNER, HOLDER));
        Self {
            mesh,
            token,
            target,
        }
    }

    fn call(&mut self, bytes: &[u8]) -> LocalPromise {
        let send = Ask::Send {
            target: self.target,
            bytes: bytes.to_vec(),
            refs: Vec::new(),
        };
        promised(&mut self.mesh, send)
    }

    fn assert_echoed(&mut self, promise: LocalPromise, bytes: &[u8]) {
        assert_eq!(
            outcome(&mut self.mesh, promise),
            Outcome::Data(Body::data(bytes))
        );
        assert!(self.relay_saw(SEALED_REFERENCES_NAMESPACE.as_bytes()) > 0);
        assert_eq!(self.relay_saw(&SECRET), 0);
    }

    fn relay_saw(&self, bytes: &[u8]) -> usize {
        let (_, frames) = self.mesh.overheard.as_ref().unwrap();
        frames
            .iter()
            .filter(|frame| frame.windows(bytes.len()).any(|it| it == bytes))
            .count()
    }
}

fn keep(mesh: &mut Mesh, at: usize, local: Local) -> Token {
    match asked(
        mesh,
        at,
        Ask::Keep {
            local,
            note: Vec::new(),
        },
    ) {
        Ok(Reply::Kept(token)) => token,
        other => panic!("{other:?}"),
    }
}

fn promised(mesh: &mut Mesh, ask: Ask) -> LocalPromise {
    match asked(mesh, HOLDER, ask) {
        Ok(Reply::Promise(promise)) => promise,
        other => panic!("{other:?}"),
    }
}

/// The outcome within 20 virtual seconds, which is less than the longest backoff.
fn outcome(mesh: &mut Mesh, promise: LocalPromise) -> Outcome<Handle> {
    let outcome = (0..200).find_map(|_| {
        while !mesh.nodes[OWNER].refs.calls.is_empty() {
            mesh.echo(OWNER);
        }
        mesh.run_for(100);
        mesh.became(HOLDER, promise)
    });
    outcome.expect("the call is answered")
}

#[test]
#[ignore = "slow"]
fn law_a_relay_reads_neither_tickets_nor_calls() {
    let mut with_cards = Mesh::new(3, 1);
    for (end, seed) in [(OWNER, 8), (HOLDER, 9)] {
        with_cards.with_account(end, Account::secp256k1(Zeroizing::new([seed; 32])).unwrap());
    }
    let largest: Vec<u8> = SECRET.into_iter().cycle().take(BODY_MAX_BYTES).collect();
    for mesh in [Mesh::new(3, 0), with_cards] {
        let mut net = Relayed::new(mesh);
        let promise = net.call(&largest);
        net.assert_echoed(promise, &largest);
    }
}

#[test]
#[ignore = "slow"]
fn law_a_call_whose_direct_link_ends_is_not_relayed_unsealed() {
    let mut net = Relayed::new(Mesh::new(3, 5));
    net.mesh.slow_lanes = true;
    // The link is cut at several points between a call and its answer.
    for steps in 0..8 {
        net.mesh.overheard = Some((RELAY, Vec::new()));
        let link = net.mesh.link(OWNER, HOLDER);
        let promises = [(); 4].map(|()| net.call(&SECRET));
        let mut left = 0..steps;
        net.mesh.run(|_| left.next().is_none());
        net.mesh.cut(link);
        for promise in promises {
            net.assert_echoed(promise, &SECRET);
        }
    }
    let refused = &net.mesh.peer(HOLDER).counters().sends_refused;
    assert!(
        refused.contains_key("send/unreachable"),
        "no cut caught an unsealed message"
    );
}

#[test]
fn law_a_relayed_reference_outlasts_an_offline_owner() {
    let mut net = Relayed::new(Mesh::new(3, 2));
    net.mesh.crash(OWNER, true);
    let promise = net.call(&SECRET);
    net.mesh.run_for(3 * ACK_DEADLINE_MS);
    net.mesh.start(OWNER, true);
    net.mesh.join_one(OWNER);
    net.mesh.link(RELAY, OWNER);
    net.mesh.ask_references(OWNER, Ask::Attach(net.token));
    net.assert_echoed(promise, &SECRET);
}

#[test]
#[ignore = "slow"]
fn an_idle_route_is_silent_and_reopens_for_a_call() {
    let mut net = Relayed::new(Mesh::new(3, 3));
    net.mesh.run_for(ROUTE_IDLE_MS);
    let before = net.relay_saw(b"overlane/refs");
    net.mesh.run_for(10 * ROUTE_IDLE_MS);
    assert_eq!(net.relay_saw(b"overlane/refs"), before);
    let promise = net.call(&SECRET);
    net.assert_echoed(promise, &SECRET);
}

/// Whether the owner lists the holder as absent, after pinging it.
fn is_absent(mesh: &mut Mesh) -> bool {
    let now = mesh.now(OWNER);
    mesh.peer(OWNER)
        .update_references(now, |references| references.probe_peers(now));
    mesh.drain(OWNER);
    mesh.run_for(3_000);
    assert!(mesh.references(OWNER).has_probed());
    mesh.references(OWNER)
        .peers(mesh.now(OWNER))
        .next()
        .unwrap()
        .absent_ms
        .is_some()
}

#[test]
fn law_an_idle_client_behind_a_relay_is_not_absent() {
    let Relayed { mut mesh, .. } = Relayed::new(Mesh::new(3, 3));
    mesh.run_for(3 * ROUTE_IDLE_MS);
    assert!(!is_absent(&mut mesh));
    let (now, commits) = (mesh.now(OWNER), mesh.references(OWNER).counters().commits);
    mesh.peer(OWNER).update_references(now, |references| {
        references.set_absence_limit(Some(20_000), now)
    });
    mesh.run_for(60_000);
    assert_eq!(mesh.references(OWNER).counters().commits, commits);
    mesh.crash(HOLDER, true);
    mesh.run_for(2_000);
    assert!(is_absent(&mut mesh));
    mesh.run_for(20_000);
    assert_eq!(mesh.references(OWNER).peers(mesh.now(OWNER)).count(), 0);
}

#[test]
fn a_message_that_does_not_open_is_dropped_and_frees_its_slot() {
    let mut net = Relayed::new(Mesh::new(3, 4));
    let owner = net.mesh.nodes[OWNER].did;
    net.mesh
        .send_in(HOLDER, owner, SEALED_REFERENCES_NAMESPACE, b"not sealed");
    net.mesh.run_for(1_000);
    let peer = net.mesh.peer(OWNER);
    assert_eq!((peer.counters().unclaimed, peer.queues()[3].0), (1, 0));
    let node = &net.mesh.nodes[OWNER];
    assert!(node.taken.is_empty());
    assert!(
        !node
            .refs
            .told
            .iter()
            .any(|it| matches!(it, Effect::Ended { .. }))
    );
}
