//! Fills each limit of a node's references.

use overlane_core::Did;
use overlane_core::overlay::OverlayId;
use overlane_core::replay::Now;
use overlane_core::wire::cbor::Writer;
use overlane_peer::membership::{Gate, Membership};
use overlane_peer::policy::Policies;
use overlane_peer::refs::files::{About, Note};
use overlane_peer::refs::{Ask, AskId, Effect, ReferenceError, References, Reply, STRAYS_MAX};
use overlane_peer::refs::{
    BODY_MAX_BYTES, EXPORTS_MAX, FARS_MAX, KEPT_MAX, NOTE_MAX_BYTES, TICKETS_MAX,
};
use overlane_relay::refs::table::LocalObject;
use overlane_relay::refs::wire::{Body, Epoch, Frame, Outcome, Resume, Seq};
use overlane_relay::refs::{Limits, SendError};

use crate::mesh::{NETWORK, START_MS};
use crate::refs_laws::SECRET;
use crate::refs_laws::fixture::{Net, did, handle, send};

#[test]
fn law_an_offline_node_holds_at_most_a_window_of_calls() {
    let limits = Limits {
        unacked_frames: 8,
        ..Limits::default()
    };
    let mut net = Net::limited(2, 0, limits);
    net.share(0, SECRET);
    let target = net.give(0, 1, SECRET);
    net.run_for(1_000);
    net.unlink(0, 1);
    let calls: Vec<_> = (0..8).map(|_| net.call(1, target, b"waits", &[])).collect();
    let refused = net.asked(1, send(target, b"over", &[])).unwrap_err();
    assert!(
        matches!(refused, ReferenceError::Tables(SendError::WindowFull(_))),
        "{refused:?}"
    );
    net.link(0, 1);
    net.run_for(1_000);
    assert!(calls.iter().all(|&call| net.became(1, call).is_some()));
}

#[test]
fn law_offered_and_kept_references_are_bounded() {
    let mut net = Net::new(1, 0);
    let one = net.export(0);
    for _ in 1..EXPORTS_MAX {
        net.ask_references(0, Ask::Export);
    }
    assert_eq!(net.asked(0, Ask::Export), Err(ReferenceError::ExportsFull));
    let keep = |note: Vec<u8>| Ask::Keep { local: one, note };
    let long = vec![0; NOTE_MAX_BYTES + 1];
    let refused = net.asked(0, keep(long)).unwrap_err();
    assert!(matches!(refused, ReferenceError::NoteTooLong { .. }));
    let Ok(Reply::Kept(first)) = net.asked(0, keep(vec![0; NOTE_MAX_BYTES])) else {
        panic!("it is kept");
    };
    for _ in 1..KEPT_MAX {
        net.ask_references(0, keep(Vec::new()));
    }
    assert_eq!(
        net.asked(0, keep(Vec::new())),
        Err(ReferenceError::KeptFull)
    );
    for number in 0..TICKETS_MAX {
        let digest = [u8::try_from(number).unwrap(); 32];
        assert_eq!(net.asked(0, Ask::Admit(first, digest)), Ok(Reply::Done));
    }
    let refused = net.asked(0, Ask::Admit(first, [99; 32]));
    assert_eq!(refused, Err(ReferenceError::TicketsFull));
    assert_eq!(net.asked(0, Ask::Forget(first)), Ok(Reply::Done));
    assert!(matches!(net.asked(0, keep(Vec::new())), Ok(Reply::Kept(_))));
    let none = net.asked(0, Ask::Restore(first)).unwrap_err();
    assert!(matches!(none, ReferenceError::NotKept { .. }));
}

#[test]
fn law_the_largest_body_fits_and_one_over_a_frame_is_refused() {
    let mut net = Net::new(2, 0);
    net.share(0, SECRET);
    let target = net.give(0, 1, SECRET);
    let largest = vec![7; BODY_MAX_BYTES];
    let call = net.call(1, target, &largest, &[]);
    net.run_for(100);
    assert_eq!(
        net.became(1, call),
        Some(Outcome::Data(Body::data(&largest)))
    );
    let over = vec![7; BODY_MAX_BYTES + 1_024];
    let refused = net.asked(1, send(target, &over, &[])).unwrap_err();
    assert_eq!(refused, ReferenceError::Tables(SendError::TooLarge));
}

#[test]
fn law_strangers_are_bounded_and_idle_ones_evicted() {
    let (refs, now) = (&mut alone(0), NOW);
    for number in 0..FARS_MAX {
        refs.handle_linked(stranger(number), now);
        refs.handle_message(stranger(number), 1, &begin(1), now);
    }
    assert_eq!(refs.fars().count(), FARS_MAX);
    // All of them are linked, so no slot is free.
    refs.handle_linked(stranger(FARS_MAX), now);
    refs.handle_message(stranger(FARS_MAX), 1, &begin(1), now);
    assert_eq!(refs.fars().count(), FARS_MAX);
    assert_eq!(refs.counters().refused_begins, 1);
    // A peer that is unlinked and shares nothing is evicted.
    refs.handle_unlinked(stranger(5), now);
    refs.handle_message(stranger(FARS_MAX), 1, &begin(1), now);
    assert_eq!(refs.fars().count(), FARS_MAX);
    assert!(refs.fars().any(|far| far.did == stranger(FARS_MAX)));
    assert!(refs.fars().all(|far| far.did != stranger(5)));
    // Frames from a peer without shared state are answered with the end of the epoch, at a limited
    // rate.
    refs.handle_linked(stranger(5), now);
    let resume = Frame::Resume(Resume {
        epoch: Epoch(1),
        sent: Seq(1),
        recv: Seq(1),
        acked: Seq(1),
    });
    let mut writer = Writer::new();
    writer.array(2).uint(2).bytes(&resume.to_bytes());
    for _ in 0..2 * STRAYS_MAX {
        refs.handle_message(stranger(5), 2, writer.as_bytes(), now);
    }
    let commit = refs.poll_commit().unwrap();
    refs.handle_committed(commit.id, Ok(()));
    let mut over = 0;
    while let Some(effect) = refs.poll_effect() {
        over += usize::from(matches!(effect, Effect::Say { peer, .. } if peer == stranger(5)));
    }
    assert_eq!(over, STRAYS_MAX);
}

pub(crate) fn begin(epoch: u64) -> Vec<u8> {
    let mut writer = Writer::new();
    writer
        .array(3)
        .uint(0)
        .value(&Epoch(epoch))
        .value(&Limits::default());
    writer.into_bytes()
}

pub(crate) const NOW: Now = Now {
    wall_ms: START_MS,
    steady_ms: 0,
};

/// References without a peer, which has fewer connection slots than they have room for nodes.
pub(crate) fn alone(number: u8) -> References {
    References::open(did(number), Limits::default(), &[], NOW).unwrap()
}

/// Commits, and returns the effects that this releases.
pub(crate) fn commit(refs: &mut References) -> Vec<Effect> {
    while let Some(commit) = refs.poll_commit() {
        refs.handle_committed(commit.id, Ok(()));
    }
    std::iter::from_fn(|| refs.poll_effect()).collect()
}

pub(crate) fn asked(refs: &mut References, ask: Ask) -> Result<Reply, ReferenceError> {
    refs.ask(AskId(0), ask, NOW);
    let answer = commit(refs).into_iter().find_map(|effect| match effect {
        Effect::Answer(_, answer) => Some(answer),
        _ => None,
    });
    answer.expect("it is answered")
}

/// Delivers the messages of node `sender`.
fn deliver(sender: u8, from: &mut References, to: &mut References, sequence: &mut u64) {
    for effect in commit(from) {
        if let Effect::Say { peer, data } = effect {
            from.handle_said(peer);
            *sequence += 1;
            to.handle_message(did(sender), *sequence, data.message().body(), NOW);
        }
    }
}

fn stranger(number: usize) -> Did {
    let mut did = [0xee; 20];
    did[..8].copy_from_slice(&(number as u64).to_be_bytes());
    Did(did)
}

#[test]
fn law_refused_peers_are_evicted_before_accepted_ones() {
    for (secret, stays) in [(SECRET, true), ([0; 32], false)] {
        let (refs, guest, now) = (&mut alone(0), &mut alone(1), NOW);
        let (local, note) = (handle(asked(refs, Ask::Export)), Vec::new());
        let Ok(Reply::Kept(token)) = asked(refs, Ask::Keep { local, note }) else {
            panic!("it is kept");
        };
        let digest = blake3::derive_key("overlane reference ticket", &SECRET);
        assert_eq!(asked(refs, Ask::Admit(token, digest)), Ok(Reply::Done));
        refs.handle_linked(did(1), now);
        guest.handle_linked(did(0), now);
        guest.ask(AskId(1), Ask::Redeem(did(0), secret), now);
        let mut sequence = 0;
        let has_knocked = (0..8).any(|_| {
            deliver(0, refs, guest, &mut sequence);
            deliver(1, guest, refs, &mut sequence);
            refs.counters().tickets_redeemed + refs.counters().tickets_unknown > 0
        });
        assert!(has_knocked);
        // The answer is never acknowledged.
        refs.handle_unlinked(did(1), now);
        // This peer shares nothing, and was seen later.
        let now = Now {
            steady_ms: 1,
            ..now
        };
        refs.handle_message(stranger(0), 1, &begin(1), now);
        for number in 1..FARS_MAX {
            refs.handle_linked(stranger(number), now);
            refs.handle_message(stranger(number), 1, &begin(1), now);
        }
        assert_eq!(refs.fars().any(|far| far.did == did(1)), stays);
        assert_eq!(refs.counters().refused_begins, 0);
    }
}

fn about() -> About {
    About {
        name: "notes.txt".to_owned(),
        size: 7,
        hash: [3; 32],
        is_public: false,
    }
}

#[test]
fn law_finished_downloads_make_room_and_running_ones_stay() {
    let mut net = Net::new(2, 0);
    let note = Note::Fetched {
        from: did(0),
        ticket: [2; 32],
        about: about(),
    };
    let [running, finished] = [[1; 32], [2; 32]].map(|secret| {
        net.share(0, secret);
        let (local, note) = (net.give(0, 1, secret), note.to_bytes());
        match net.asked(1, Ask::Keep { local, note }) {
            Ok(Reply::Kept(token)) => (local, token),
            other => panic!("{other:?}"),
        }
    });
    net.release(1, finished.0);
    let local = net.export(1);
    let keep = || Ask::Keep {
        local,
        note: Vec::new(),
    };
    for _ in 2..KEPT_MAX {
        net.ask_references(1, keep());
    }
    assert!(matches!(net.asked(1, keep()), Ok(Reply::Kept(_))));
    assert_eq!(net.asked(1, keep()), Err(ReferenceError::KeptFull));
    assert!(net.asked(1, Ask::Restore(running.1)).is_ok());
    assert!(net.asked(1, Ask::Restore(finished.1)).is_err());
}

#[test]
fn law_removed_holders_and_offline_holders_of_files_make_room() {
    let file = Note::Shared {
        path: "notes.txt".into(),
        modified_ns: 9,
        about: about(),
    };
    for (note, is_removed, is_online, stays) in [
        (Vec::new(), false, false, true),
        (Vec::new(), true, false, false),
        (file.to_bytes(), false, true, true),
        (file.to_bytes(), false, false, false),
    ] {
        let (refs, holder, now) = (&mut alone(0), &mut alone(1), NOW);
        let local = handle(asked(refs, Ask::Export));
        let Ok(Reply::Kept(token)) = asked(refs, Ask::Keep { local, note }) else {
            panic!("it is kept");
        };
        let digest = blake3::derive_key("overlane reference ticket", &SECRET);
        assert_eq!(asked(refs, Ask::Admit(token, digest)), Ok(Reply::Done));
        refs.handle_linked(did(1), now);
        holder.handle_linked(did(0), now);
        holder.ask(AskId(1), Ask::Redeem(did(0), SECRET), now);
        let mut sequence = 0;
        for _ in 0..8 {
            deliver(0, refs, holder, &mut sequence);
            deliver(1, holder, refs, &mut sequence);
        }
        assert_eq!(refs.kept().next().unwrap().holders, [did(1)]);
        if refs.kept().all(|kept| kept.note.is_empty()) {
            // An unanswered call keeps the holder of a service. The first two objects are the bootstrap objects.
            holder.ask(AskId(2), send(LocalObject(3).into(), b"", &[]), now);
            deliver(1, holder, refs, &mut sequence);
            assert_eq!(refs.open_calls(), 1);
        }
        if !is_online {
            refs.handle_unlinked(did(1), now);
        }
        if is_removed {
            let (gate, network, owner) = (Gate::default(), NETWORK, did(0));
            let overlay = OverlayId { network, owner };
            gate.publish(Membership::new(overlay, did(0)));
            refs.set_policies(Policies::default().in_overlay(gate));
        }
        for number in 0..FARS_MAX {
            refs.handle_linked(stranger(number), now);
            refs.handle_message(stranger(number), 1, &begin(1), now);
        }
        assert_eq!(refs.fars().any(|far| far.did == did(1)), stays);
        assert_eq!(refs.counters().refused_begins, u64::from(stays));
    }
}

#[test]
fn law_revoked_shares_make_room_but_other_revoked_objects_stay() {
    use overlane_relay::refs::wire::{Hardness, Reason};

    let share = Note::Shared {
        path: "notes.txt".into(),
        modified_ns: 9,
        about: about(),
    }
    .to_bytes();
    let refs = &mut alone(0);
    let [published, older, newer] =
        [b"published".to_vec(), share.clone(), share.clone()].map(|note| {
            let local = handle(asked(refs, Ask::Export));
            let Ok(Reply::Kept(token)) = asked(refs, Ask::Keep { local, note }) else {
                panic!("it is kept");
            };
            let (object, text) = (super::fixture::object(local), "done".to_owned());
            asked(
                refs,
                Ask::Revoke {
                    object,
                    hardness: Hardness::Soft,
                    reason: Reason::FIRST_FREE,
                    text,
                },
            )
            .unwrap();
            token
        });
    let local = handle(asked(refs, Ask::Export));
    let keep = || Ask::Keep {
        local,
        note: share.clone(),
    };
    for _ in 3..KEPT_MAX {
        asked(refs, keep()).unwrap();
    }
    for evicted in [older, newer] {
        assert!(
            !refs.current_load(NOW).is_store_full && asked(refs, Ask::Restore(evicted)).is_ok()
        );
        asked(refs, keep()).unwrap();
        assert!(asked(refs, Ask::Restore(evicted)).is_err());
    }
    assert_eq!(asked(refs, keep()), Err(ReferenceError::KeptFull));
    assert!(refs.current_load(NOW).is_store_full && asked(refs, Ask::Restore(published)).is_ok());
}
