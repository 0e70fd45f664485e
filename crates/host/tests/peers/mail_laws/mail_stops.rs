//! What the sender of a single transaction learns when its destination crashes or stops.

use overlane_core::Class;
use overlane_core::replay::Fence;
use overlane_core::store::RecordStore;
use overlane_peer::inbox::Said;
use overlane_relay::inbox::{Discard, OutcomeKind};
use overlane_storage_native::testkit::MemoryStore;

use super::{INBOX_MAILS, MINUTE_MS, arrived, comes_back, ring_of};
use crate::mesh::Mesh;

const SENDER: usize = 0;
const RECIPIENT: usize = 1;
const HOLDER: usize = 2;

/// The recipient crashes between the admission and the storage of a transaction, which is then mailed.
fn after_a_lossy_crash() -> Mesh {
    let mut mesh = ring_of(3, 1, INBOX_MAILS);
    let id = mesh.mail(SENDER, RECIPIENT, b"lost");
    mesh.run(|mesh| mesh.nodes[SENDER].sent.contains_key(&id));
    let stream = mesh.nodes[SENDER].sent[&id].as_ref().unwrap().stream;
    let is_admitted = |event: &overlane_peer::Event| matches!(event, overlane_peer::Event::Admitted { stream: of, .. } if *of == stream);
    while !mesh.nodes[RECIPIENT].events.iter().any(is_admitted) {
        mesh.run_one_sync(1);
    }
    mesh.crash(RECIPIENT, true);
    mesh.run_for(MINUTE_MS);
    assert_eq!(arrived(&mesh, SENDER, id), "held");
    assert_eq!(mesh.held(HOLDER, RECIPIENT), 1);
    mesh
}

fn recipient_returns(mesh: &mut Mesh, via: usize) {
    comes_back(mesh, RECIPIENT, via);
    mesh.run_for(MINUTE_MS);
}

fn outcomes(mesh: &mut Mesh) -> Vec<OutcomeKind> {
    mesh.mail_of(SENDER)
        .ended
        .iter()
        .map(|mail| mail.end.unwrap().kind)
        .collect()
}

#[test]
#[ignore = "slow"]
fn law_rejected_mail_leaves_its_holders_and_its_sender_learns_that() {
    for (offline, online) in [(SENDER, HOLDER), (HOLDER, SENDER)] {
        let mut mesh = after_a_lossy_crash();
        mesh.crash(offline, true);
        recipient_returns(&mut mesh, online);
        assert_eq!(mesh.held(online, RECIPIENT), 0);
        if online == SENDER {
            assert_eq!(outcomes(&mut mesh), [OutcomeKind::Evicted]);
        }
        // This node brings its copy back.
        comes_back(&mut mesh, offline, online);
        mesh.run_for(3 * MINUTE_MS);
        assert_eq!(
            [SENDER, HOLDER].map(|node| mesh.held(node, RECIPIENT)),
            [0, 0]
        );
        assert_eq!(outcomes(&mut mesh), [OutcomeKind::Evicted]);
        assert_eq!(mesh.mail_of(RECIPIENT).counters.lost["replay/replay"], 1);
        assert_eq!(mesh.fetched(RECIPIENT), 0, "the replay window stays closed");
    }
}

#[test]
fn only_its_recipient_discards_mail() {
    let mut mesh = after_a_lossy_crash();
    let discard = Discard::of(mesh.mail_of(SENDER).held[0].digest);
    mesh.say_of_mail(
        SENDER,
        mesh.nodes[HOLDER].did,
        &Said::Inbox(discard.to_bytes()),
    );
    mesh.run_for(1_000);
    assert_eq!(mesh.held(HOLDER, RECIPIENT), 1);
}

#[test]
fn law_a_stop_mails_the_confirmations_that_it_owes() {
    let mut mesh = ring_of(3, 1, INBOX_MAILS);
    mesh.crash(RECIPIENT, true);
    mesh.enqueue(SENDER, RECIPIENT, b"as mail");
    mesh.run_for(MINUTE_MS);
    assert_ne!(mesh.held(HOLDER, RECIPIENT), 0);
    mesh.crash(SENDER, true);
    mesh.run_for(MINUTE_MS);
    comes_back(&mut mesh, RECIPIENT, HOLDER);
    mesh.time(|mesh| mesh.nodes[RECIPIENT].mail.queued.first().map(drop));
    assert_eq!(mesh.held(HOLDER, SENDER), 0, "it is still owed");
    assert!(mesh.stop(RECIPIENT).0.is_empty());
    assert_ne!(mesh.held(HOLDER, SENDER), 0);
}

#[test]
fn law_a_graceful_stop_confirms_what_it_stores() {
    let mut mesh = ring_of(2, 1, INBOX_MAILS);
    let mut ids = Vec::new();
    for number in 0..12 {
        if number == 8 {
            mesh.peer(RECIPIENT).pause_intake();
            assert!(!mesh.peer(RECIPIENT).has_confirmed());
        }
        ids.push(mesh.mail(SENDER, RECIPIENT, &[number]));
        mesh.run_one_sync(1);
    }
    mesh.send(
        SENDER,
        mesh.nodes[RECIPIENT].did,
        Class::Application,
        b"sent once",
    );
    mesh.run_steps();
    assert!(mesh.peer(RECIPIENT).has_confirmed());
    mesh.unlink(SENDER, RECIPIENT);
    let now = mesh.now(RECIPIENT);
    mesh.peer(RECIPIENT).finish_intake(now);
    mesh.drain(RECIPIENT);
    mesh.run_steps();
    let stored = mesh.taken_once(RECIPIENT).len();
    mesh.crash(RECIPIENT, true);
    mesh.run_for(MINUTE_MS);
    let confirmed = ids
        .iter()
        .filter(|id| arrived(&mesh, SENDER, **id) == "delivered")
        .count();
    assert_eq!((confirmed, stored), (8, 9));
    recipient_returns(&mut mesh, SENDER);
    assert_eq!(mesh.fetched(RECIPIENT), 4);
}

fn recover_replay_store(mesh: &mut Mesh) {
    let (mut store, mut fence) = (MemoryStore::new(), Fence::default());
    fence.raise(mesh.now(RECIPIENT).wall_ms);
    store.write(&[fence.to_change()]).unwrap();
    mesh.nodes[RECIPIENT].store = store;
}

#[test]
#[ignore = "slow"]
fn law_a_clock_reading_outlasts_a_restart_but_no_recovery() {
    for recovers_again in [false, true] {
        let mut mesh = ring_of(3, 1, INBOX_MAILS);
        mesh.crash(RECIPIENT, true);
        recover_replay_store(&mut mesh);
        // As in a daemon, the ring exists before the first link, whose peer is then challenged.
        mesh.start(RECIPIENT, true);
        mesh.join_one(RECIPIENT);
        mesh.link(RECIPIENT, SENDER);
        mesh.run_for(MINUTE_MS);
        mesh.crash(RECIPIENT, true);
        let id = mesh.mail(SENDER, RECIPIENT, b"within the fence");
        mesh.run_for(MINUTE_MS);
        assert_eq!(arrived(&mesh, SENDER, id), "held");
        mesh.crash(SENDER, true);
        if recovers_again {
            recover_replay_store(&mut mesh);
        }
        recipient_returns(&mut mesh, HOLDER);
        assert_eq!(mesh.fetched(RECIPIENT), usize::from(!recovers_again));
        assert_eq!(mesh.held(HOLDER, RECIPIENT), 0);
    }
}

#[test]
fn law_an_origin_whose_clock_went_back_cannot_repeat_a_transaction_through_the_fence() {
    for class in [Class::Control, Class::Application] {
        let mut mesh = ring_of(2, 1, INBOX_MAILS);
        let to = mesh.nodes[RECIPIENT].did;
        mesh.set_clocks(&[SENDER], 4 * MINUTE_MS);
        let id = mesh.send(SENDER, to, class, b"once");
        mesh.run_for(1_000);
        assert_eq!(mesh.taken_once(RECIPIENT).len(), 1);
        let signed = mesh.nodes[SENDER].sent[&id]
            .as_ref()
            .unwrap()
            .signed
            .clone();
        mesh.crash(RECIPIENT, true);
        recover_replay_store(&mut mesh);
        mesh.crash(SENDER, true);
        mesh.set_clocks(&[SENDER], 0);
        for node in [SENDER, RECIPIENT] {
            mesh.start(node, true);
            mesh.join_one(node);
        }
        mesh.link(RECIPIENT, SENDER);
        mesh.run_for(5_000);
        // The sender has answered the challenge, at a time before that of its first transaction.
        let origin = mesh.nodes[SENDER].did;
        assert!(!mesh.peer(RECIPIENT).engine().wants_clock_reading(origin));
        let fenced = |mesh: &mut Mesh| mesh.refusals(RECIPIENT).get("replay/fenced").copied();
        let before = fenced(&mut mesh).unwrap_or(0);
        mesh.offer(SENDER, &signed, None);
        mesh.send(SENDER, to, class, b"new");
        mesh.run_for(5_000);
        assert_eq!(mesh.taken_once(RECIPIENT).len(), 2, "{class}");
        assert!(fenced(&mut mesh) > Some(before), "{class}");
    }
}
