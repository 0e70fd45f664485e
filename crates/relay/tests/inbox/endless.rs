//! A fetch from a holder that never finishes is aborted, and the owner still gets the others' mail.

use crate::support::*;
use overlane_core::wire::cbor::Writer;
use overlane_logs::bounds::{PEER_IDLE_MS, PEERS_MAX};
use overlane_logs::{Frame, LogId, Peer, Space, Turn};
use overlane_recon::{Bound, End, Report};
use overlane_relay::inbox::bounds::{DRAIN_IDLE_MS, DRAIN_PUSHES_MAX, DRAIN_ROUNDS_MAX};
use overlane_relay::inbox::{Drain, DrainEvent};

const LIAR: u8 = 9;
const MAILS: u64 = 12;

/// The malicious holder's next frames, given the number that it has sent so far.
type Script<'a> = &'a mut dyn FnMut(u64) -> Vec<Vec<u8>>;

fn log() -> LogId {
    LogId::inbox(&did(OWNER))
}

fn answer(payload: &[u8]) -> Vec<u8> {
    let (log, space, turn) = (log(), Space::Shared, Turn::Answer);
    let frame = Frame::Recon {
        log,
        space,
        turn,
        payload,
    };
    frame.to_bytes()
}

fn push(envelope: &[u8]) -> Vec<u8> {
    let frame = Frame::Push {
        log: log(),
        seq: 1,
        envelope,
    };
    frame.to_bytes()
}

/// A RECON message whose fingerprints match no set, and differ for each number.
fn cover(number: u64) -> Vec<u8> {
    let mut cover = Writer::new();
    cover.array(2).uint(1).array(2);
    for upper in [number + 1, u64::MAX] {
        let fingerprint = blake3::hash(&(number ^ upper).to_be_bytes());
        let range = cover.array(3).uint(upper).uint(1);
        range.bytes(fingerprint.as_bytes());
    }
    cover.into_bytes()
}

/// A RECON message that lists a mail that is never pushed.
fn names(number: u64) -> Vec<u8> {
    let mut cover = Writer::new();
    cover.array(2).uint(1).array(1);
    let list = cover.array(3).uint(u64::MAX).uint(2).array(1);
    list.bytes(blake3::hash(&number.to_be_bytes()).as_bytes());
    cover.into_bytes()
}

/// The owner fetches from two honest holders and the malicious one at once. Returns the malicious
/// holder's report and frame count. By the time that fetch ends, the owner must have all the other
/// mail.
fn drain_with_hostile(says: Script<'_>, most: u64) -> (Report, u64) {
    let mut world = World::of(&[1, 2]);
    for number in 0..MAILS {
        world.deposit(1 + (number % 2) as u8, mail(20, number, T0_MS), 20);
    }
    world.drain.set_holders([1, 2, LIAR].map(did));
    for holder in [1, 2, LIAR] {
        world.drain.start(did(holder), world.now_ms);
    }
    let (mut fetched, mut settled, mut spoke) = (0, 0, 0);
    loop {
        world.settle();
        while let Some(event) = world.drain.poll_event() {
            match event {
                DrainEvent::Fetched(_) => fetched += 1,
                DrainEvent::Drained { from, report } if from == did(LIAR) => {
                    assert_eq!((fetched, settled), (MAILS, 2), "of the others");
                    assert!(!is_asked(&mut world.drain, world.now_ms), "it is left");
                    return (*report, spoke);
                }
                DrainEvent::Drained { report, .. } => {
                    assert_eq!(report.end, Some(End::Settled));
                    settled += 1;
                }
                DrainEvent::Refused { from, .. } => assert_eq!(from, did(LIAR)),
            }
        }
        for frame in says(spoke) {
            spoke += 1;
            assert!(spoke <= most, "it never ends");
            let now_ms = world.now_ms + spoke;
            world.drain.handle_log_frame(did(LIAR), &frame, now_ms);
        }
        world.drain.handle_timeout(world.now_ms + spoke);
    }
}

/// Whether any fetch is still running.
fn is_asked(drain: &mut Drain, now_ms: u64) -> bool {
    drain.handle_timeout(now_ms);
    drain.poll_timeout().is_some()
}

#[test]
fn mail_an_endless_holder_is_abandoned() {
    let rounds = u64::from(DRAIN_ROUNDS_MAX);
    // It answers every request with new differing fingerprints.
    let (report, spoke) = drain_with_hostile(&mut |it| vec![answer(&cover(it))], 2 * rounds);
    assert_eq!(report.end, Some(End::GaveUp(Bound::Rounds)));
    assert_eq!((u64::from(report.rounds), spoke), (rounds, rounds));
    // It keeps listing mail but pushes none, with a new id each time or the same one.
    let (report, spoke) = drain_with_hostile(&mut |it| vec![answer(&names(it))], 2 * rounds);
    assert_eq!(report.end, Some(End::GaveUp(Bound::Stalled)));
    assert_eq!((report.missing.len() as u64, spoke < rounds), (spoke, true));
    let (report, again) = drain_with_hostile(&mut |_| vec![answer(&names(0))], 2 * rounds);
    assert_eq!(report.end, Some(End::GaveUp(Bound::Stalled)));
    assert_eq!((report.missing.len(), again), (1, spoke));
    // It pushes invalid mail, a hundred at a time, and never answers.
    let nothing = |_| vec![push(b"no mail"); 100];
    let (report, spoke) = drain_with_hostile(&mut { nothing }, 2 * DRAIN_PUSHES_MAX);
    assert_eq!(report.end, Some(End::GaveUp(Bound::Pushes)));
    assert_eq!(report.pushes, DRAIN_PUSHES_MAX + 1);
    assert!(spoke < DRAIN_PUSHES_MAX + 101);
}

/// Pushing the same mail once a second does not reset the idle timeout.
#[test]
fn mail_a_repeating_holder_counts_as_silent() {
    let mut world = World::of(&[1]);
    world.deposit(1, mail(20, 1, T0_MS), 20);
    let held = world.at(1).logs().store().clone();
    let envelope = {
        use overlane_logs::LogStore;
        let mut held = held;
        let seq = held.entries(&log(), 0, 1).unwrap()[0].seq;
        held.envelope(&log(), seq).unwrap().unwrap()
    };
    let mut drain = Drain::new(did(OWNER), at(T0_MS));
    drain.set_holders([did(LIAR)]);
    drain.start(did(LIAR), T0_MS);
    let mut now_ms = T0_MS;
    let report = loop {
        drain.handle_log_frame(did(LIAR), &push(&envelope), now_ms);
        drain.handle_timeout(now_ms);
        let ended = std::iter::from_fn(|| drain.poll_event()).find_map(|it| match it {
            DrainEvent::Drained { report, .. } => Some(report),
            _ => None,
        });
        if let Some(report) = ended {
            break report;
        }
        now_ms += 1_000;
        assert!(now_ms <= T0_MS + 2 * DRAIN_IDLE_MS, "it never ends");
    };
    assert_eq!(report.end, Some(End::GaveUp(Bound::Idle)));
    assert_eq!((report.received, now_ms), (1, T0_MS + DRAIN_IDLE_MS));
}

/// A request dated in the future is dropped, and a running fetch blocks a new one. The fetch must
/// therefore end when the clock is corrected.
#[test]
fn mail_holders_are_asked_again_after_a_clock_fix() {
    let mut world = World::of(&[1]);
    world.deposit(1, mail(20, 1, T0_MS), 20);
    world.drain.set_holders([did(1)]);
    world.drain.start(did(1), world.now_ms + 86_400_000);
    assert!(world.drain.poll_log_transmit().is_some(), "and it is lost");
    world.drain.handle_timeout(world.now_ms);
    assert!(fetches(&mut world));
}

#[test]
fn mail_strangers_cannot_lock_out_an_owner() {
    let is_answered = |world: &mut World, stranger: usize, now_ms| {
        let mut account = did(LIAR);
        account.0[..8].copy_from_slice(&(stranger as u64).to_be_bytes());
        let (log, envelope) = (log(), &b"no mail"[..]);
        let frame = Frame::Send { log, envelope }.to_bytes();
        let (holder, by) = (world.at(1), Peer { account, slot: 1 });
        holder.handle_log_frame(by, &frame, now_ms).unwrap();
        holder.poll_log_transmit().unwrap().is_some()
    };
    for spoke_ms in [T0_MS - PEER_IDLE_MS - 1, T0_MS + 86_400_000] {
        let mut world = World::of(&[1]);
        world.deposit(1, mail(20, 1, T0_MS), 20);
        for stranger in 0..=PEERS_MAX {
            let answered = is_answered(&mut world, stranger, spoke_ms);
            assert_eq!(answered, stranger < PEERS_MAX);
        }
        assert!(fetches(&mut world));
        assert!(!is_answered(&mut world, PEERS_MAX, T0_MS));
        world.at(1).maintain(T0_MS).unwrap();
        assert!(is_answered(&mut world, PEERS_MAX, T0_MS));
    }
}

/// Whether a fetch from the first holder returns a mail.
fn fetches(world: &mut World) -> bool {
    world.drain.start(did(1), world.now_ms);
    world.settle();
    let mut events = std::iter::from_fn(|| world.drain.poll_event());
    events.any(|it| matches!(it, DrainEvent::Fetched(_)))
}
