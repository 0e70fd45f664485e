//! Peers that request everything, never finish, lie, or send other authors' envelopes.

use crate::support::*;
use overlane_core::Coded;
use overlane_logs::bounds::{
    ASKED_MAX, CHECK_WORK_BYTES, OWED_MAX, PEERS_MAX, PUSH_IDS, SHARELESS_MAX, STAGED_MAX,
    WORK_BYTES_PER_MINUTE,
};
use overlane_logs::{Allowance, Frame, LogId, Space, Turn};
use overlane_recon::{Initiator, ItemSet, Limits, Patience, Request};

fn ask(host: &mut Node, from: u8, payload: &[u8]) {
    let frame = Frame::Recon {
        log: LOG,
        space: Space::Numbered,
        turn: Turn::Ask,
        payload,
    };
    host.handle_frame(peer(from), &frame.to_bytes(), NOW_MS)
        .unwrap();
}

/// The opening message of an empty set: 15 bytes that request everything.
fn everything() -> Vec<u8> {
    let Ok(payload) = overlane_recon::initiate(&mut ItemSet::new(), &Limits::default());
    payload
}

fn host_of(posts: u64) -> Node {
    host_allowing(posts, Allowance::default())
}

fn host_allowing(posts: u64, allowance: Allowance) -> Node {
    let mut host = node(Plain {
        allowance,
        ..Plain::of(&[1, 2], &[9])
    });
    for number in 0..posts {
        if host.is_full() {
            host.flush(NOW_MS).unwrap();
        }
        host.post(LOG, envelope(2, number), peer(2), NOW_MS)
            .unwrap();
    }
    host.flush(NOW_MS).unwrap();
    events(&mut host);
    host
}

#[test]
fn law_a_peer_that_reads_nothing_gets_no_more_answers() {
    let mut host = host_of(3_000);
    ask(&mut host, 1, &everything());
    host.flush(NOW_MS).unwrap();
    for _ in 0..100 {
        ask(&mut host, 1, &everything());
        host.flush(NOW_MS).unwrap();
    }
    let words = words(&owed(&mut host));
    let count = |word: &str| words.iter().filter(|it| it.starts_with(word)).count();
    assert_eq!((count("push"), count("recon")), (PUSH_IDS, 1));
    assert_eq!(count("log/unread"), 100);
    // The send queue of a peer that reads nothing is bounded, and holds no envelope bytes.
    ask(&mut host, 1, &everything());
    host.flush(NOW_MS).unwrap();
    for _ in 0..2 * OWED_MAX {
        ask(&mut host, 1, &everything());
    }
    host.flush(NOW_MS).unwrap();
    assert_eq!(owed(&mut host).len(), OWED_MAX);
}

#[test]
fn law_repeated_full_syncs_are_charged() {
    const PUSH_BYTES: u64 = 1 << 20;
    let allowance = Allowance {
        push_bytes: PUSH_BYTES,
        ..Allowance::default()
    };
    let mut host = host_allowing(3_000, allowance);
    let mut answered = 0_u64;
    loop {
        ask(&mut host, 1, &everything());
        host.flush(NOW_MS).unwrap();
        let words = words(&owed(&mut host));
        if words.last().unwrap() == "log/exhausted" {
            break;
        }
        answered += 1;
        assert!(answered < 100_000);
    }
    let pushed = host.counters().pushed * 28;
    assert!(pushed <= PUSH_BYTES + PUSH_IDS as u64 * 28);
    assert!(answered >= PUSH_BYTES / (PUSH_IDS as u64 * 28));
    // Another peer is still served, and the first is served again a minute later.
    ask(&mut host, 2, &everything());
    host.flush(NOW_MS).unwrap();
    assert_eq!(words(&owed(&mut host)).last().unwrap(), "recon");
    let frame = Frame::Recon {
        log: LOG,
        space: Space::Numbered,
        turn: Turn::Ask,
        payload: &everything(),
    };
    host.handle_frame(peer(1), &frame.to_bytes(), NOW_MS + 60_000)
        .unwrap();
    host.flush(NOW_MS + 60_000).unwrap();
    assert_eq!(words(&owed(&mut host)).last().unwrap(), "recon");
}

#[test]
fn law_checking_envelopes_is_charged_before_it_is_done() {
    let mut host = host_of(0);
    let mut sent = 0;
    loop {
        send(&mut host, 1, &envelope(1, sent));
        if sent % 512 == 511 {
            host.flush(NOW_MS).unwrap();
            if words(&owed(&mut host)).last().unwrap() == "log/exhausted" {
                break;
            }
        }
        sent += 1;
    }
    let most = WORK_BYTES_PER_MINUTE / CHECK_WORK_BYTES;
    assert!(sent <= most + 512, "{sent}");
    assert!(host.counters().kept <= most);
}

#[test]
fn law_a_peer_that_never_ends_costs_no_more_than_it_may() {
    // The peer repeats its opening message forever. The host keeps no state between rounds.
    let mut host = host_of(500);
    let mut set: ItemSet = (1..=400)
        .map(|seq| overlane_recon::Item {
            seq,
            id: overlane_recon::Id([seq as u8; 32]),
        })
        .collect();
    for _ in 0..200 {
        let mut initiator = Initiator::open(&mut set, Limits::default(), Patience::default(), 0);
        let Some(Request::Recon(payload)) = initiator.poll_transmit() else {
            panic!()
        };
        ask(&mut host, 1, &payload);
        host.flush(NOW_MS).unwrap();
        assert_eq!(words(&owed(&mut host)).last().unwrap(), "recon");
    }
    assert_eq!(host.counters().answered, 200);
    assert_eq!(host.counters().kept, 500);
}

#[test]
fn law_questions_that_wait_for_a_flush_are_few() {
    let mut host = host_of(10);
    for _ in 0..20 {
        ask(&mut host, 1, &everything());
    }
    host.flush(NOW_MS).unwrap();
    assert_eq!(host.counters().answered, ASKED_MAX as u64);
    // An invalid payload is refused with its own code, and the session remains usable.
    owed(&mut host);
    ask(&mut host, 1, &[0x82, 0x02, 0x80]);
    ask(&mut host, 1, &[0xff]);
    host.flush(NOW_MS).unwrap();
    let words = words(&owed(&mut host));
    assert_eq!(
        words,
        ["reject/malformed_header", "reject/noncanonical_cbor"]
    );
}

#[test]
fn law_a_stranger_learns_nothing_and_leaves_nothing() {
    let mut host = host_of(10);
    ask(&mut host, 5, &everything());
    send(&mut host, 5, &envelope(5, 1));
    // A log that does not exist gives the same refusal.
    let elsewhere = Frame::Recon {
        log: LogId([1; 32]),
        space: Space::Shared,
        turn: Turn::Ask,
        payload: &everything(),
    };
    host.handle_frame(peer(5), &elsewhere.to_bytes(), NOW_MS)
        .unwrap();
    // A member may not send another author's envelope, but a holder may.
    send(&mut host, 1, &envelope(2, 77));
    send(&mut host, 9, &envelope(2, 78));
    host.flush(NOW_MS).unwrap();
    let frames = owed(&mut host);
    let to = |seed: u8| {
        words(
            &frames
                .iter()
                .filter(|it| it.to == did(seed))
                .cloned()
                .collect::<Vec<_>>(),
        )
    };
    assert_eq!(to(5), ["log/not_here", "log/not_here", "log/not_here"]);
    assert_eq!(to(1), ["log/not_its_author"]);
    assert_eq!(to(9), ["ack 11"]);
}

#[test]
fn law_removing_a_member_stops_its_sync() {
    let mut host = host_of(100);
    ask(&mut host, 1, &everything());
    host.flush(NOW_MS).unwrap();
    for _ in 0..10 {
        assert!(host.poll_transmit().unwrap().is_some());
    }
    host.rules().members.remove(&did(1));
    let rest = words(&owed(&mut host));
    assert!(rest.is_empty(), "neither envelopes nor names: {rest:?}");
    ask(&mut host, 1, &everything());
    assert_eq!(words(&owed(&mut host)), ["log/not_here"]);
}

#[test]
fn law_a_batch_and_the_peers_in_memory_are_bounded() {
    let mut host = host_of(0);
    for number in 0..STAGED_MAX as u64 + 10 {
        send(&mut host, 1, &envelope(1, number));
    }
    assert!(host.is_full());
    host.flush(NOW_MS).unwrap();
    let words = words(&owed(&mut host));
    assert!(words.iter().any(|it| it == "log/busy"));
    assert!(host.counters().kept <= STAGED_MAX as u64);
    let mut refused = 0;
    for at in 0..=PEERS_MAX as u32 {
        let mut account = did(0);
        account.0[..4].copy_from_slice(&(at + 1_000).to_be_bytes());
        let stranger = overlane_logs::Peer { account, slot: at };
        let frame = Frame::Send {
            log: LOG,
            envelope: b"x",
        }
        .to_bytes();
        host.handle_frame(stranger, &frame, NOW_MS).unwrap();
        refused += 1;
    }
    let told = owed(&mut host).len();
    assert!(told < refused, "who has no place is not answered");
    let none = host.handle_frame(peer(1), b"no frame", NOW_MS).unwrap_err();
    assert_eq!(none.code(), "log/malformed");
}

/// A host sends posts by invented accounts. They are accepted up to a limit, which does not apply
/// to members.
#[test]
fn law_group_authors_without_a_share_are_bounded() {
    let mut host = node(Plain {
        shares: Some([did(1), did(2)].into()),
        ..Plain::of(&[1, 2], &[9])
    });
    let mut told = Vec::new();
    for number in 0..=SHARELESS_MAX as u32 {
        let mut author = [3; 20];
        author[..4].copy_from_slice(&number.to_be_bytes());
        for post in 0..2_u8 {
            send(&mut host, 9, &[&author[..], &[post]].concat());
        }
        host.flush(NOW_MS).unwrap();
        told.extend(words(&owed(&mut host)));
    }
    let (acks, refused) = told.split_at(2 * SHARELESS_MAX);
    assert!(acks.iter().all(|it| it.starts_with("ack")));
    assert_eq!(refused, ["log/authors_full", "log/authors_full"]);
    // A member's first post is still accepted, as is another by an author that is already in the
    // log.
    send(&mut host, 1, &envelope(1, 1));
    let mut author = [3; 20];
    author[..4].copy_from_slice(&0_u32.to_be_bytes());
    send(&mut host, 9, &[&author[..], &[9]].concat());
    host.flush(NOW_MS).unwrap();
    let told = words(&owed(&mut host));
    assert!(told.iter().all(|it| it.starts_with("ack")), "{told:?}");
}

#[test]
fn law_idle_members_are_evicted_for_others() {
    let mut host = node(Plain::of(&[1], &[9]));
    let frame = Frame::Send {
        log: LOG,
        envelope: b"no envelope",
    };
    for at in 0..PEERS_MAX as u32 {
        let mut other = peer(2);
        other.account.0[..4].copy_from_slice(&at.to_be_bytes());
        host.rules().members.insert(other.account);
        host.handle_frame(other, &frame.to_bytes(), NOW_MS).unwrap();
    }
    for (told, kept) in [(PEERS_MAX, 0), (1, 1)] {
        send(&mut host, 1, &envelope(1, 1));
        host.flush(NOW_MS).unwrap();
        assert_eq!((owed(&mut host).len(), host.counters().kept), (told, kept));
    }
}
