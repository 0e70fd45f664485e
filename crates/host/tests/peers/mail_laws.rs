//! Mail between whole peers, on virtual time. An offline recipient gets each mail once, while
//! holders join, leave, lie and fail.

mod mail_alone;
mod mail_clocks;
mod mail_ends;
mod mail_hostile;
mod mail_servers;
mod mail_stops;

use std::collections::BTreeSet;

use crate::mesh::broken::{Broken, caught};
use crate::mesh::{Mesh, data_in, signer, without_queues};
use overlane_core::identity::Life;
use overlane_core::mail::{MAIL_DATA_MAX_BYTES, MAIL_LIFE_DEFAULT_MS, Removal, RemovalSubject};
use overlane_core::replay::CUSTODY_CAPACITY;
use overlane_core::{Class, Coded};
use overlane_peer::inbox::{Arrived, HeldElsewhere, InboxError, MailEvent, Said};
use overlane_peer::{Event, SendId};
use overlane_relay::inbox::bounds::INBOX_MAILS;
use overlane_relay::inbox::{Frame, OutcomeKind};

const MINUTE_MS: u64 = 60_000;

/// The seeds for the tests that start from a settled ring.
const SEEDS: [u64; 1] = [1];

/// Creates a ring of nodes with mail stores. Each starts with a link to the first.
fn ring_of(nodes: usize, seed: u64, mails_max: u64) -> Mesh {
    let mut mesh = Mesh::new(nodes, seed);
    mesh.with_mail(mails_max);
    for index in 1..nodes {
        mesh.link(0, index);
    }
    mesh.join_ring();
    mesh.run_for(3 * MINUTE_MS);
    mesh
}

/// Restarts a node and rejoins it through node `by`.
fn comes_back(mesh: &mut Mesh, index: usize, by: usize) {
    mesh.start(index, true);
    mesh.link(index, by);
    mesh.join_one(index);
}

/// Returns the nodes in ring order, starting after `index`.
fn behind(mesh: &Mesh, index: usize) -> Vec<usize> {
    let mut all: Vec<usize> = (0..mesh.nodes.len()).collect();
    all.sort_by_key(|&it| mesh.nodes[it].did);
    let at = all.iter().position(|&it| it == index).unwrap();
    all.rotate_left(at);
    all.remove(0);
    all
}

/// Picks the offline recipient, the sender and the holders.
fn cast(mesh: &Mesh) -> (usize, usize, Vec<usize>) {
    let away = 1;
    let behind = behind(mesh, away);
    let sender = *behind.last().unwrap();
    (away, sender, behind[..3].to_vec())
}

fn letters(mesh: &mut Mesh, from: usize, to: usize, count: u8) -> Vec<SendId> {
    let send = |it: u8| mesh.mail(from, to, &[it; 5]);
    (0..count).map(send).collect()
}

fn arrived(mesh: &Mesh, from: usize, id: SendId) -> &'static str {
    match mesh.nodes[from].mail.arrived.get(&id) {
        None => "nothing yet",
        Some(Ok(Arrived::Delivered)) => "delivered",
        Some(Ok(Arrived::Held(_))) => "held",
        Some(Err(error)) => error.code(),
    }
}

fn bodies(count: u8) -> BTreeSet<Vec<u8>> {
    (0..count).map(|it| vec![it; 5]).collect()
}

fn taken(mesh: &mut Mesh, index: usize) -> BTreeSet<Vec<u8>> {
    mesh.take_all(index).into_iter().collect()
}

#[test]
#[ignore = "slow"]
fn mail_to_an_online_node_is_delivered() {
    let mut mesh = ring_of(5, 1, INBOX_MAILS);
    let (to, from, holders) = cast(&mesh);
    let ids = letters(&mut mesh, from, to, 3);
    mesh.run_for(1_000);
    for id in ids {
        assert_eq!(arrived(&mesh, from, id), "delivered");
    }
    assert_eq!(mesh.nodes[to].taken.len(), 3, "as any message");
    for holder in holders {
        assert_eq!(mesh.held(holder, to), 0);
    }
}

#[test]
fn mail_that_reaches_a_holder_after_its_owner_returned_is_announced() {
    let mut mesh = Mesh::new(3, 1);
    mesh.with_mail(INBOX_MAILS);
    mesh.link(0, 1);
    mesh.join_ring();
    // The sender has no link, and only a later deposit brings its mail out.
    mesh.mail(2, 1, b"late");
    mesh.run_for(20_000);
    let signed = mesh.nodes[2].receipts().pop().unwrap().signed;
    mesh.say_of_mail(1, mesh.nodes[0].did, &Said::Deposit(signed.to_vec()));
    assert_eq!(mesh.fetched(1), 0);
    mesh.run_for(2_000);
    assert_eq!(mesh.fetched(1), 1);
}

#[test]
#[ignore = "slow"]
fn law_what_a_sender_held_while_isolated_reaches_distant_holders() {
    for join in [Mesh::join_one, Mesh::join_leaf] {
        let mut mesh = ring_of(9, 1, INBOX_MAILS);
        let (away, from, holders) = cast(&mesh);
        mesh.enqueue(from, away, b"first contact");
        mesh.run_for(10_000);
        mesh.crash(away, true);
        mesh.crash(from, true);
        mesh.run_for(2 * MINUTE_MS);
        mesh.start(from, true);
        join(&mut mesh, from);
        mesh.enqueue(from, away, b"isolated");
        mesh.run_for(10_000);
        assert_eq!(mesh.held(from, away), 1);
        mesh.link(from, holders[0]);
        mesh.run_for(20_000);
        mesh.crash(from, true);
        mesh.run_for(2 * MINUTE_MS);
        comes_back(&mut mesh, away, holders[0]);
        mesh.run_for(MINUTE_MS);
        let queued = mesh.nodes[away].mail.queued.iter();
        assert_eq!(Vec::from_iter(queued.map(|(_, body)| body)), [b"isolated"]);
    }
}

fn law_mail_comes_once_to_one_who_was_away() {
    for seed in SEEDS {
        let mut mesh = ring_of(6, seed, INBOX_MAILS);
        let (away, from, holders) = cast(&mesh);
        mesh.crash(away, true);
        // Send before anybody has noticed that the recipient is offline, and again afterwards.
        let mut ids = letters(&mut mesh, from, away, 4);
        mesh.run_for(2 * MINUTE_MS);
        for it in 4..8 {
            ids.push(mesh.mail(from, away, &[it; 5]));
        }
        mesh.run_for(MINUTE_MS);
        for &id in &ids {
            assert_eq!(arrived(&mesh, from, id), "held", "seed {seed}");
            let by: BTreeSet<usize> = mesh.holders(from, id).into_iter().collect();
            assert_eq!(by, holders.iter().copied().collect(), "seed {seed}");
        }
        for &holder in &holders {
            assert_eq!(mesh.held(holder, away), 8, "seed {seed}");
        }
        comes_back(&mut mesh, away, from);
        mesh.run_for(2 * MINUTE_MS);
        assert_eq!(mesh.fetched(away), 8, "seed {seed}");
        assert_eq!(mesh.mail_of(away).drained.len(), 3, "seed {seed}");
        // Mail in custody that was not taken is deleted nowhere, and is fetched again after a
        // crash.
        mesh.crash(away, true);
        comes_back(&mut mesh, away, from);
        mesh.run_for(2 * MINUTE_MS);
        assert_eq!(
            taken(&mut mesh, away),
            bodies(8),
            "seed {seed}: all that was told to be held"
        );
        mesh.run_for(2 * MINUTE_MS);
        for &holder in &holders {
            assert_eq!(mesh.held(holder, away), 0, "seed {seed}: let go of");
        }
        // The sender was notified once for each mail.
        let ended = |event: &&Event| matches!(event, Event::Mail(MailEvent::Ended { kind, .. }) if *kind == OutcomeKind::Taken);
        let told = mesh.nodes[from].events.iter().filter(ended).count();
        assert_eq!(told, 8, "seed {seed}");
        assert!(mesh.mail_of(from).held.is_empty());
        // Nothing is delivered again.
        mesh.crash(away, true);
        comes_back(&mut mesh, away, from);
        mesh.run_for(2 * MINUTE_MS);
        assert!(mesh.mail_of(away).waiting.is_empty(), "seed {seed}");
        assert_eq!(mesh.opened(away).len(), 8, "seed {seed}");
    }
}

#[test]
#[ignore = "slow"]
fn law_mail_comes_once() {
    law_mail_comes_once_to_one_who_was_away();
    // Only without queues does mail wait in custody, where an early release loses it.
    let said = without_queues(|| {
        law_mail_comes_once_to_one_who_was_away();
        caught(
            Broken::MailReleasedUntaken,
            law_mail_comes_once_to_one_who_was_away,
        )
    });
    assert!(said.contains("all that was told to be held"), "{said}");
}

/// The first message after its sender's restart is a lease ahead of the mail, and comes before any holder is asked.
#[test]
#[ignore = "slow"]
fn law_mail_comes_once_though_live_messages_overtook_it() {
    assert_eq!(untaken_of_overtaken_mail(false), 0);
}

/// The sequence number alone cannot distinguish a duplicate from a different mail by a sender that
/// was restored from a backup.
#[test]
#[ignore = "slow"]
fn mail_below_the_window_is_taken_only_if_known() {
    let untaken = || untaken_of_overtaken_mail(true);
    assert_eq!(without_queues(untaken), 1);
    // The receive queue remembers digests across a crash.
    assert_eq!(untaken(), 0);
}

/// Counts the mails that are evicted.
fn untaken_of_overtaken_mail(forgets_digests: bool) -> usize {
    let mut mesh = ring_of(6, 1, INBOX_MAILS);
    let (away, from, holders) = cast(&mesh);
    let to = mesh.nodes[away].did;
    mesh.crash(away, true);
    mesh.run_for(2 * MINUTE_MS);
    let ids = letters(&mut mesh, from, away, 4);
    mesh.run_for(MINUTE_MS);
    let last = mesh.nodes[from].sent[&ids[3]].clone().unwrap();
    mesh.crash(from, true);
    comes_back(&mut mesh, from, holders[0]);
    mesh.run_for(2 * MINUTE_MS);
    mesh.start(away, true);
    mesh.link(away, from);
    // One of them also arrives live, while it is still within the replay window.
    mesh.offer(from, &last.signed, Some(to));
    mesh.send(from, to, Class::Application, b"overtakes");
    mesh.run_for(10);
    let live = mesh.nodes[away].taken.iter();
    let live = live.filter(|it| it.class == Class::Application);
    assert_eq!(live.count(), 2);
    assert_eq!(mesh.fetched(away), 0);
    if forgets_digests {
        mesh.crash(away, true);
        comes_back(&mut mesh, away, from);
    } else {
        mesh.join_one(away);
    }
    mesh.run_for(2 * MINUTE_MS);
    assert_eq!(taken(&mut mesh, away), bodies(3));
    // A mail has a receipt although the window never held it.
    let first = mesh.nodes[from].sent[&ids[0]].clone().unwrap();
    let admission = overlane_peer::Admission {
        stream: first.stream,
        sequence: first.sequence,
        digest: first.digest,
    };
    assert!(mesh.ask_receipt(from, admission));
    mesh.run_for(2 * MINUTE_MS);
    assert!(
        mesh.nodes[from]
            .proofs
            .iter()
            .any(|proof| proof.digest == first.digest)
    );
    assert_eq!(mesh.mail_of(from).held.len(), 0);
    for holder in holders {
        assert_eq!(mesh.held(holder, away), 0);
    }
    let ends = mesh
        .mail_of(from)
        .ended
        .into_iter()
        .flat_map(|mail| mail.end);
    let evicted = ends.filter(|end| end.kind == OutcomeKind::Evicted).count();
    let lost = |event: &Event| matches!(event, Event::Mail(MailEvent::Lost { .. }));
    assert_eq!(mesh.nodes[away].events.iter().any(lost), evicted > 0);
    evicted
}

fn law_mail_that_was_told_to_be_held_is_durable() {
    for seed in SEEDS {
        let mut mesh = ring_of(5, seed, INBOX_MAILS);
        let (away, from, holders) = cast(&mesh);
        mesh.crash(away, true);
        mesh.run_for(2 * MINUTE_MS);
        let id = mesh.mail(from, away, &[0; 5]);
        // Every holder loses power at the instant that the mail is reported as held.
        let mut held = false;
        for _ in 0..60_000 {
            mesh.run_for(1);
            held = arrived(&mesh, from, id) == "held";
            if held {
                break;
            }
        }
        assert!(held, "seed {seed}");
        for &holder in &holders {
            mesh.crash(holder, false);
            assert_eq!(
                mesh.held(holder, away),
                1,
                "seed {seed}: told, and not durable"
            );
        }
    }
}

#[test]
#[ignore = "slow"]
fn law_mail_reported_held_is_held() {
    law_mail_that_was_told_to_be_held_is_durable();
    let said = caught(
        Broken::MailToldBeforeDurable,
        law_mail_that_was_told_to_be_held_is_durable,
    );
    assert!(said.contains("told, and not durable"), "{said}");
}

fn law_mail_outlives_all_but_one_of_its_holders() {
    let mut mesh = ring_of(9, 4, INBOX_MAILS);
    let (away, from, holders) = cast(&mesh);
    mesh.crash(away, true);
    // The nearest successors join later and displace all the current holders.
    let behind = behind(&mesh, away);
    for &later in &holders {
        mesh.crash(later, true);
    }
    mesh.run_for(4 * MINUTE_MS);
    let first: BTreeSet<usize> = behind[3..6].iter().copied().collect();
    let ids = letters(&mut mesh, from, away, 6);
    mesh.run_for(MINUTE_MS);
    for id in ids {
        let by: BTreeSet<usize> = mesh.holders(from, id).into_iter().collect();
        assert_eq!(by, first);
    }
    for &later in &holders {
        comes_back(&mut mesh, later, from);
    }
    mesh.run_for(4 * MINUTE_MS);
    for holder in 0..mesh.nodes.len() {
        let holds = holders.contains(&holder);
        let held = mesh.held(holder, away);
        assert_eq!(
            held,
            if holds { 6 } else { 0 },
            "handed on, then let go of: {holder}"
        );
    }
    // Two nodes of the chain fail permanently at the same time.
    mesh.crash(holders[0], true);
    mesh.crash(holders[2], true);
    mesh.run_for(4 * MINUTE_MS);
    comes_back(&mut mesh, away, from);
    mesh.run_for(3 * MINUTE_MS);
    assert_eq!(taken(&mut mesh, away), bodies(6));
}

#[test]
#[ignore = "slow"]
fn law_mail_is_handed_off() {
    law_mail_outlives_all_but_one_of_its_holders();
    let said = caught(
        Broken::MailDroppedByLeaver,
        law_mail_outlives_all_but_one_of_its_holders,
    );
    assert!(
        said.contains("handed on") || said.contains("left"),
        "{said}"
    );
}

/// Sends a removal of all waiting mail in the name of `as_node`. Returns how many mails are still
/// held.
fn removed_by(
    mesh: &mut Mesh,
    stranger: usize,
    as_node: usize,
    away: usize,
    held: &[usize],
) -> usize {
    let (_, from, _) = cast(mesh);
    let digests = mesh.mail_of(from).held.into_iter().map(|it| it.digest);
    let life = Life {
        issued_ms: mesh.now_ms,
        ttl_ms: 60_000,
    };
    let subject = RemovalSubject::of(digests).unwrap();
    let as_node = signer(
        u8::try_from(as_node).unwrap(),
        crate::mesh::NETWORK,
        crate::mesh::START_MS,
    );
    let removal = Removal::sign(subject, &as_node, life).unwrap();
    let frame = Frame::Remove(Box::new(removal)).to_bytes();
    for &holder in held {
        let to = mesh.nodes[holder].did;
        if holder != stranger {
            mesh.say_of_mail(stranger, to, &Said::Inbox(frame.clone()));
        }
    }
    mesh.run_for(5_000);
    held.iter().map(|&it| mesh.held(it, away)).sum()
}

#[test]
#[ignore = "slow"]
fn law_mail_is_removed_by_its_owner_alone() {
    let mut mesh = ring_of(6, 2, INBOX_MAILS);
    let (away, from, holders) = cast(&mesh);
    mesh.crash(away, true);
    mesh.run_for(2 * MINUTE_MS);
    letters(&mut mesh, from, away, 3);
    mesh.run_for(MINUTE_MS);
    let all = 3 * holders.len();
    // A stranger, the sender and a holder, each under its own identity.
    let stranger = behind(&mesh, away)[3];
    for by in [stranger, from, holders[0]] {
        assert_eq!(
            removed_by(&mut mesh, by, by, away, &holders),
            all,
            "by {by}"
        );
    }
    // A stranger cannot shadow the inbox: it announces that it holds it, but gets no request.
    let announce = Frame::Announce(mesh.nodes[away].did).to_bytes();
    for &holder in &holders {
        let to = mesh.nodes[holder].did;
        mesh.say_of_mail(stranger, to, &Said::Inbox(announce.clone()));
    }
    mesh.run_for(MINUTE_MS);
    assert_eq!(mesh.held(stranger, away), 0);
    // The same request under the owner's identity removes the mail, so the identity is what counts.
    let left = removed_by(&mut mesh, stranger, away, away, &holders);
    assert_eq!(left, 0, "the test would not notice");
}

#[test]
#[ignore = "slow"]
fn mail_over_a_limit_is_refused_or_waits_for_custody() {
    without_queues(custody_fills_up);
}

fn custody_fills_up() {
    let mut mesh = ring_of(5, 3, 2 * INBOX_MAILS);
    let (away, from, holders) = cast(&mesh);
    mesh.crash(away, true);
    mesh.run_for(2 * MINUTE_MS);
    let count = u8::try_from(2 * INBOX_MAILS).unwrap();
    let ids = letters(&mut mesh, from, away, count);
    mesh.run_for(MINUTE_MS);
    for &id in &ids {
        assert_eq!(arrived(&mesh, from, id), "held");
    }
    let over = mesh.mail(from, away, b"one more");
    mesh.run_for(MINUTE_MS);
    assert_eq!(arrived(&mesh, from, over), "inbox/not_held");
    let Some(Err(InboxError::NotHeld { refused, .. })) = mesh.nodes[from].mail.arrived.get(&over)
    else {
        panic!("refused by all")
    };
    assert!(
        refused.values().all(|code| code == "log/share_full"),
        "{refused:?}"
    );
    comes_back(&mut mesh, away, from);
    mesh.run_for(2 * MINUTE_MS);
    let status = mesh.mail_of(away);
    assert_eq!(status.waiting.len(), CUSTODY_CAPACITY);
    assert_eq!(status.custody, CUSTODY_CAPACITY);
    // The status says how long the waiting mail is held, and when room frees up if nothing is
    // taken.
    let (now_ms, day_ms) = (mesh.now_ms, MAIL_LIFE_DEFAULT_MS);
    let waits_until = status.waits_until_ms.unwrap();
    let held_since = |it: u64| (now_ms - 10 * MINUTE_MS..now_ms).contains(&(it - day_ms));
    assert!(held_since(waits_until), "{waits_until} at {now_ms}");
    assert!(status.full_until_ms.unwrap() > waits_until);
    for &holder in &holders {
        assert_eq!(
            mesh.held(holder, away),
            usize::from(count),
            "nothing is let go of"
        );
    }
    // The mail is taken in batches, with a crash in between.
    assert_eq!(mesh.take_all(away).len(), CUSTODY_CAPACITY);
    mesh.crash(away, true);
    comes_back(&mut mesh, away, from);
    for _ in 0..4 {
        mesh.run_for(2 * MINUTE_MS);
        mesh.take_all(away);
    }
    let all: BTreeSet<_> = mesh.opened(away).into_iter().collect();
    assert_eq!(all, bodies(count));
    mesh.run_for(2 * MINUTE_MS);
    for &holder in &holders {
        assert_eq!(mesh.held(holder, away), 0);
    }
    assert_eq!(mesh.nodes[away].mail.not_taken, Vec::<&str>::new());
    mesh.take_mail(away);
    mesh.run_for(100);
    assert_eq!(mesh.nodes[away].mail.not_taken, ["inbox/empty"]);
}

#[test]
#[ignore = "slow"]
fn mail_must_be_sealed_and_within_size_to_be_held() {
    let mut mesh = ring_of(5, 5, INBOX_MAILS);
    let (away, from, holders) = cast(&mesh);
    mesh.crash(away, true);
    mesh.run_for(2 * MINUTE_MS);
    let to = mesh.nodes[away].did;
    let open = mesh.mail_data(from, to, data_in("chat", b"in the open"));
    let storage = mesh.mail_data(from, to, crate::mesh::data(Class::Storage, b"no mail"));
    let large = mesh.mail(from, away, &vec![7; MAIL_DATA_MAX_BYTES]);
    mesh.run_for(MINUTE_MS);
    assert_eq!(arrived(&mesh, from, open), "mail/not_sealed");
    assert_eq!(arrived(&mesh, from, storage), "mail/not_application");
    assert_eq!(arrived(&mesh, from, large), "mail/too_large");
    for holder in holders {
        assert_eq!(mesh.held(holder, away), 0);
    }
}

#[test]
#[ignore = "slow"]
fn mail_needs_a_store_to_be_sent_or_held() {
    let mut mesh = Mesh::new(4, 6);
    for index in 1..4 {
        mesh.link(0, index);
    }
    mesh.join_ring();
    mesh.run_for(2 * MINUTE_MS);
    let id = mesh.mail(0, 1, b"with no store");
    mesh.run_for(MINUTE_MS);
    assert_eq!(arrived(&mesh, 0, id), "inbox/no_store");
    assert_eq!(mesh.nodes[1].taken.len(), 1, "it went its way all the same");
    // Only one node of the ring has a mail store.
    mesh.nodes[0].mail.give_store(INBOX_MAILS);
    mesh.crash(0, true);
    mesh.start(0, true);
    for index in 1..4 {
        mesh.link(0, index);
    }
    mesh.join_one(0);
    mesh.run_for(2 * MINUTE_MS);
    let there = mesh.mail(0, 1, b"to one who is there");
    mesh.run_for(MINUTE_MS);
    assert_eq!(arrived(&mesh, 0, there), "delivered");
    mesh.crash(1, true);
    mesh.run_for(2 * MINUTE_MS);
    let away = mesh.mail(0, 1, b"to one who is not");
    mesh.run_for(2 * MINUTE_MS);
    // It is the only node of the chain that holds the mail.
    assert_eq!(mesh.holders(0, away), [0]);
}

/// Counts the notifications to a node that its mail was taken.
fn ends_told(mesh: &Mesh, index: usize) -> usize {
    let ended = |event: &&Event| matches!(event, Event::Mail(MailEvent::Ended { kind, .. }) if *kind == OutcomeKind::Taken);
    mesh.nodes[index].events.iter().filter(ended).count()
}

#[test]
#[ignore = "slow"]
fn mail_outcome_reaches_a_restarted_sender_once() {
    let mut mesh = ring_of(6, 1, INBOX_MAILS);
    let (away, from, holders) = cast(&mesh);
    mesh.crash(away, true);
    mesh.run_for(2 * MINUTE_MS);
    let ids = letters(&mut mesh, from, away, 3);
    mesh.run_for(MINUTE_MS);
    for &id in &ids {
        assert_eq!(arrived(&mesh, from, id), "held");
    }
    // The sender is offline while its mail is taken.
    mesh.crash(from, true);
    mesh.run_for(MINUTE_MS);
    comes_back(&mut mesh, away, holders[0]);
    mesh.run_for(2 * MINUTE_MS);
    assert_eq!(taken(&mut mesh, away), bodies(3));
    mesh.run_for(MINUTE_MS);
    assert_eq!(ends_told(&mesh, from), 0);
    comes_back(&mut mesh, from, holders[0]);
    mesh.run_for(2 * MINUTE_MS);
    assert_eq!(ends_told(&mesh, from), 3);
    // After a restart it still knows the outcomes, and is not notified again.
    mesh.crash(from, true);
    comes_back(&mut mesh, from, holders[0]);
    mesh.run_for(2 * MINUTE_MS);
    let mail = mesh.mail_of(from);
    assert_eq!((mail.held.len(), mail.ended.len()), (0, 3));
    let to = mesh.nodes[away].did;
    let taken = |it: &HeldElsewhere| {
        it.destination == to && it.end.is_some_and(|end| end.kind == OutcomeKind::Taken)
    };
    assert!(mail.ended.iter().all(taken));
    assert_eq!(ends_told(&mesh, from), 3);
}

#[test]
#[ignore = "slow"]
fn mail_taken_is_deleted_by_a_returning_holder() {
    let mut mesh = ring_of(6, 1, INBOX_MAILS);
    let (away, from, holders) = cast(&mesh);
    mesh.crash(away, true);
    mesh.run_for(2 * MINUTE_MS);
    // More mails than fit a replay window.
    letters(&mut mesh, from, away, 60);
    mesh.run_for(MINUTE_MS);
    assert_eq!(mesh.held(holders[1], away), 60);
    mesh.crash(holders[1], true);
    mesh.run_for(2 * MINUTE_MS);
    comes_back(&mut mesh, away, from);
    mesh.run_for(2 * MINUTE_MS);
    assert_eq!(taken(&mut mesh, away), bodies(60));
    mesh.run_for(MINUTE_MS);
    // Restart all nodes that were online then, so that only their stores have the information.
    for index in [away, holders[0], holders[2]] {
        mesh.crash(index, true);
        comes_back(&mut mesh, index, from);
        mesh.run_for(MINUTE_MS);
    }
    assert_eq!(mesh.held(holders[1], away), 60);
    comes_back(&mut mesh, holders[1], from);
    mesh.run_for(MINUTE_MS);
    for &holder in &holders {
        assert_eq!(mesh.held(holder, away), 0, "holder {holder}");
    }
    assert_eq!(mesh.opened(away).len(), 60);
    let mail = mesh.mail_of(away);
    assert!(
        mail.waiting.is_empty() && mail.counters.lost.is_empty(),
        "{mail:?}"
    );
}

/// Only sequence leases are written, one for 64 messages.
#[test]
#[ignore = "slow"]
fn law_an_idle_node_sends_and_writes_little() {
    let mut mesh = ring_of(5, 1, INBOX_MAILS);
    let totals = |mesh: &mut Mesh| {
        let of = |index| {
            let frames = mesh.peer(index).counters().frames_received;
            (frames, mesh.nodes[index].batches)
        };
        (0..5).map(of).fold((0, 0), |a, b| (a.0 + b.0, a.1 + b.1))
    };
    let before = totals(&mut mesh);
    mesh.run_for(10 * MINUTE_MS);
    let after = totals(&mut mesh);
    let (frames, writes) = ((after.0 - before.0) / 5, (after.1 - before.1) / 5);
    assert!((100..=200).contains(&frames), "{frames} frames a node");
    assert!(writes <= 4, "{writes} writes a node");
    for index in 0..5 {
        assert_eq!(mesh.peer(index).ring().unwrap().linked().len(), 4);
    }
}
