#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test fails by panicking"
)]

use std::iter::from_fn;

use overlane_core::identity::{Account, Delegatee, Delegation, Life, Signer, VerifyContext};
use overlane_core::seal::SealingSecret;
use overlane_core::store::Scan;
use overlane_core::transaction::{Data, Message, Namespace, Payload};
use overlane_core::wire::cbor::to_vec;
use overlane_core::{Class, NetworkId, TxId};
use overlane_delivery::wire::{Ack, Flow, Frame, Probe};
use overlane_delivery::{Action, Input, Route};
use zeroize::Zeroizing;

use super::*;
use crate::refs::Block;
use crate::{DISPATCH_QUEUE_MAX, Effect, LaneAnswer, Outgoing, Quota, SendId};

pub(crate) const LINK: LinkId = LinkId(1);

pub(crate) const NOW: Now = Now {
    wall_ms: 1_800_000_000_000,
    steady_ms: 0,
};

const ACK: Ack = Ack {
    epoch: 1,
    next: 2,
    flow: Flow::Open,
    rejected: None,
    echo: None,
    lost: None,
};

fn account(number: u8) -> Account {
    Account::ed25519(Zeroizing::new([number; 32])).unwrap()
}

pub(crate) fn peer(number: u8) -> Peer {
    let (account, network, now_ms) = (account(number), NetworkId(7), NOW.wall_ms);
    let delegatee = Delegatee::from_seed(Zeroizing::new([number + 100; 32]));
    let life = Life {
        issued_ms: now_ms,
        ttl_ms: 86_400_000,
    };
    let delegation = Delegation::issue(&account, &delegatee, network, life).unwrap();
    let delegation = delegation.verify(&VerifyContext { network, now_ms });
    let signer = Signer::new(delegatee, delegation.unwrap()).unwrap();
    let mut peer = Peer::new(signer.into(), Some(Scan::default()), NOW);
    let secret = SealingSecret::for_account(&account).unwrap();
    peer.sealing = crate::seal::Sealing::new(Some(secret.into()), None, false);
    peer.attach_queues(Vec::new(), [number; 32], NOW);
    peer.poll_block();
    peer
}

/// A sender and its linked receiver, which has this direct quota.
pub(crate) fn pair(announced: bool, quota: Quota) -> (Peer, Peer) {
    let (mut from, mut to) = (peer(1), peer(2));
    from.learn(account(2).key(), NOW);
    from.handle_link_up(LINK, to.did(), None, NOW);
    to.handle_link_up(LINK, from.did(), None, NOW);
    from.handle_quota_hint(to.did(), quota.direct_hint());
    if announced {
        from.handle_fast_path(LINK);
    }
    (from, to)
}

/// What a peer did until it was idle.
#[derive(Default)]
pub(crate) struct Done {
    pub(crate) frames: Vec<(Class, Vec<u8>)>,
    pub(crate) credits: usize,
    key_agreements: usize,
    cut: bool,
}

pub(crate) fn drain(peer: &mut Peer, answer: LaneAnswer, now: Now) -> Done {
    let mut done = Done::default();
    while let Some(effect) = peer.poll_effect() {
        match effect {
            Effect::Send { link, class, frame } => {
                done.frames.push((class, frame));
                peer.handle_lane(link, class, answer, now);
            }
            Effect::Verify { ticket, job } => peer.handle_verified(ticket, job.run(), now),
            Effect::Seal { ticket, job } => {
                done.key_agreements += usize::from(!job.is_symmetric());
                peer.handle_sealed(ticket, job.run(), now);
            }
            Effect::Write(batch) => peer.handle_batch_done(batch.id, Ok(()), now),
            Effect::Taken { .. } => done.credits += 1,
            Effect::AwaitDrain { link, class } => peer.handle_lane_room(link, class, now),
            Effect::Cut { .. } => done.cut = true,
            _ => {}
        }
    }
    done
}

pub(crate) fn sent(peer: &mut Peer) -> Vec<(Class, Vec<u8>)> {
    drain(peer, LaneAnswer::Placed, NOW).frames
}

pub(crate) fn deliver(to: &mut Peer, frames: &[(Class, Vec<u8>)]) -> Done {
    for (class, frame) in frames {
        to.handle_frame(LINK, *class, frame, NOW);
    }
    drain(to, LaneAnswer::Placed, NOW)
}

fn is_link_frame((_, frame): &(Class, Vec<u8>)) -> bool {
    LinkFrame::parse(frame).is_some()
}

fn block(bytes: &[u8]) -> Block<'_> {
    let (id, index) = ([7; 16], 3);
    Block { id, index, bytes }
}

fn send_sealed(from: &mut Peer, to: Did, number: u8, now: Now) -> Vec<(Class, Vec<u8>)> {
    let message = Message::Application {
        namespace: Namespace::default(),
        body: &[number],
    };
    let data = Data::parse(to_vec(&message)).unwrap();
    let seed = SealSeed::new(Zeroizing::new([number; 32]));
    let outgoing = Outgoing::new(to, data, TxId([number; 16])).sealed(seed);
    from.send(SendId(number.into()), outgoing, now);
    drain(from, LaneAnswer::Placed, now).frames
}

#[test]
fn law_blocks_use_link_frames_only_where_negotiated() {
    let bytes: Vec<u8> = (0..=u8::MAX).cycle().take(60 * 1024).collect();
    for (announced, quota, link_frames) in [
        (true, Quota::UNLIMITED, 1),
        (false, Quota::UNLIMITED, 0),
        (true, Quota::per_second(0, 1 << 20), 0),
    ] {
        let (mut from, mut to) = pair(announced, quota);
        let id = from.send_block(to.did(), block(&bytes), NOW).unwrap();
        let frames = sent(&mut from);
        let unsigned = frames.iter().filter(|it| is_link_frame(it));
        assert_eq!(unsigned.count(), link_frames);
        assert!(matches!(from.poll_block(), Some(BlockEvent::Sent(it)) if it == id));
        assert_eq!(deliver(&mut to, &frames).credits, frames.len());
        let body = block(&bytes).to_body();
        let is_it = |did, came: &[u8]| did == from.did() && came == body;
        assert!(matches!(to.poll_block(), Some(BlockEvent::Received(did, it)) if is_it(did, &it)));
    }
}

#[test]
fn link_frames_share_their_link_fairly() {
    let (mut from, to) = pair(true, Quota::UNLIMITED);
    for _ in 0..3 {
        from.send_block(to.did(), block(&[0; 40_000]), NOW).unwrap();
    }
    assert_eq!(drain(&mut from, LaneAnswer::Full, NOW).frames.len(), 1);
    assert!(send_sealed(&mut from, to.did(), 1, NOW).is_empty());
    from.handle_lane_room(LINK, Class::Application, NOW);
    let kinds: Vec<_> = sent(&mut from).iter().map(is_link_frame).collect();
    assert_eq!(kinds, [true, false, true, true]);
    assert_eq!(from_fn(|| from.poll_block()).count(), 3);

    let id = from.send_block(to.did(), block(b"late"), NOW).unwrap();
    drain(&mut from, LaneAnswer::Full, NOW);
    assert!(!from.is_settled());
    from.handle_link_down(LINK, "closed", NOW);
    assert!(matches!(from.poll_block(), Some(BlockEvent::Sent(it)) if it == id));
    assert!(sent(&mut from).is_empty() && from.is_settled());
}

/// Places the frames that a peer offers, on a link whose transport accepts none of them yet.
fn sent_undrained(peer: &mut Peer, now: Now) -> Vec<usize> {
    let mut sizes = Vec::new();
    while let Some(effect) = peer.poll_effect() {
        match effect {
            Effect::Send { link, class, frame } => {
                sizes.push(frame.len());
                peer.handle_lane(link, class, LaneAnswer::Placed, now);
            }
            Effect::Write(batch) => peer.handle_batch_done(batch.id, Ok(()), now),
            _ => {}
        }
    }
    sizes
}

#[test]
fn law_a_message_overtakes_the_blocks_that_a_slow_link_has_not_taken() {
    for has_link_frames in [true, false] {
        let (mut from, to) = pair(has_link_frames, Quota::UNLIMITED);
        for _ in 0..24 {
            from.send_block(to.did(), block(&[0; 40_000]), NOW).unwrap();
        }
        assert_eq!(sent_undrained(&mut from, NOW).len(), 2);
        let message = Message::Application {
            namespace: Namespace::default(),
            body: b"urgent",
        };
        let data = Data::parse(to_vec(&message)).unwrap();
        from.send(SendId(1), Outgoing::new(to.did(), data, TxId([1; 16])), NOW);
        assert!(matches!(sent_undrained(&mut from, NOW)[..], [bytes] if bytes < 1_000));

        // The window follows the time that the transport takes.
        let mut now = NOW;
        for (took_ms, frames) in [(500, 1), (250, 1), (10, 2), (10, 4), (10, 8), (400, 2)] {
            now.steady_ms += took_ms;
            from.handle_lane_room(LINK, Class::Application, now);
            assert_eq!(sent_undrained(&mut from, now).len(), frames);
        }
        assert!(!from.is_settled());
        from.handle_link_down(LINK, "closed", now);
        sent_undrained(&mut from, now);
        assert_eq!(from_fn(|| from.poll_block()).count(), 24);
        assert!(from.is_settled());
    }
}

#[test]
fn law_a_link_frames_credit_waits_for_the_frames_ahead_of_it() {
    let (mut from, mut to) = pair(true, Quota::UNLIMITED);
    let signed = send_sealed(&mut from, to.did(), 1, NOW);
    to.handle_frame(LINK, Class::Application, &signed[0].1, NOW);
    let frame = LinkFrame::Block(b"x").to_frame();
    to.handle_frame(LINK, Class::Application, &frame, NOW);
    assert!(to.poll_block().is_some());
    let is_credit = |it: &Effect| matches!(it, Effect::Taken { .. });
    assert!(!to.effects.iter().any(is_credit));
    assert_eq!(deliver(&mut to, &[]).credits, 2);
}

#[test]
fn a_malformed_link_frame_or_an_oversized_block_cuts_the_link() {
    let probe = Frame::Probe(Probe {
        epoch: 1,
        nonce: 2,
        acked: 0,
        ended: None,
    })
    .encode();
    for frames in [
        vec![b"OvPy\x82\x09\x40".to_vec()],
        vec![LinkFrame::Ack(&probe).to_frame()],
        vec![LinkFrame::Block(&[0; 64_000]).to_frame()],
    ] {
        let (_, mut to) = pair(true, Quota::UNLIMITED);
        let frames: Vec<_> = frames.into_iter().map(|it| (Class::Control, it)).collect();
        assert!(deliver(&mut to, &frames).cut);
    }
}

#[test]
fn only_acknowledgements_of_the_delivery_frames_are_link_frames() {
    let probe = Frame::Probe(Probe {
        epoch: 1,
        nonce: 2,
        acked: 0,
        ended: None,
    });
    for (announced, frame, expected) in [
        (true, Frame::Ack(ACK), true),
        (false, Frame::Ack(ACK), false),
        (true, probe, false),
    ] {
        let (mut from, to) = pair(announced, Quota::UNLIMITED);
        let action = Action::Send {
            to: to.did(),
            token: 0,
            frame: frame.encode(),
            route: Route::Control,
        };
        from.handle_queue_action(action, NOW);
        let kinds: Vec<_> = sent(&mut from).iter().map(is_link_frame).collect();
        assert_eq!(kinds, [expected]);
    }
}

#[test]
fn law_acks_hold_their_slots_until_released() {
    let (from, mut to) = pair(true, Quota::UNLIMITED);
    let frame = LinkFrame::Ack(&Frame::Ack(ACK).encode()).to_frame();
    let frames = vec![(Class::Control, frame); DISPATCH_QUEUE_MAX];
    for _ in 0..2 {
        assert_eq!(deliver(&mut to, &frames).credits, frames.len());
        let tickets = from_fn(|| to.poll_queue_input()).filter_map(|input| match input {
            Input::LinkAck(ticket, did, ACK) if did == from.did() => Some(ticket),
            _ => None,
        });
        let tickets: Vec<_> = tickets.collect();
        assert_eq!(tickets.len(), DISPATCH_QUEUE_MAX / 2);
        for ticket in tickets {
            to.handle_queue_action(Action::Release(ticket), NOW);
        }
    }
}

#[test]
fn law_context_reuse_is_negotiated_and_expires() {
    let later = Now {
        steady_ms: CONTEXT_LIFE_MS,
        ..NOW
    };
    for (announced, expected) in [(true, [1, 0, 1, 0]), (false, [1; 4])] {
        let (mut from, mut to) = pair(announced, Quota::UNLIMITED);
        let agreements = [(1, NOW), (2, NOW), (3, later), (4, later)].map(|(number, now)| {
            let frames = send_sealed(&mut from, to.did(), number, now);
            let payload = Payload::from_frame(&frames[0].1).unwrap();
            assert!(overlane_core::seal::is_sealed(
                &payload.transaction().data().message()
            ));
            let agreements = deliver(&mut to, &frames).key_agreements;
            let mut inputs = from_fn(|| to.poll_queue_input());
            assert!(inputs.any(|it| matches!(it, Input::Arrival(it) if it.body[..] == [number])));
            agreements
        });
        assert_eq!(agreements, expected);
        assert_eq!(from.outbound.bytes()[1], 0);
    }
}

#[test]
fn a_forwarded_origins_delegation_outlasts_its_links_cache() {
    let (mut from, mut to) = pair(true, Quota::UNLIMITED);
    let mut origin = peer(3);
    origin.learn(account(2).key(), NOW);
    origin.handle_link_up(LINK, to.did(), None, NOW);
    let signed = send_sealed(&mut origin, to.did(), 1, NOW);
    from.offer_again(SendId(1), &signed[0].1, None, NOW);
    deliver(&mut to, &sent(&mut from));
    to.handle_link_down(LINK, "closed", NOW);
    let kept = |it: &Peer| to.links.forwarded(it.signer.delegation().digest());
    assert!(kept(&origin).is_some() && kept(&from).is_none());
}
