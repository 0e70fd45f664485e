use overlane_core::identity::Life;
use overlane_core::transaction::{
    Data, ForkEvidence, HOP_BUDGET_MAX, Message, Namespace, Payload, Run, payloads_in,
};
use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_core::{Class, Coded, Did, TxId};

use super::*;
use crate::links::fast_path::tests::{LINK, NOW, deliver, drain, pair, peer, sent};
use crate::{Effect, LaneAnswer, Quota};

const OTHER_LINK: LinkId = LinkId(2);

fn outgoing(to: Did, number: u8) -> Outgoing {
    let message = Message::Application {
        namespace: Namespace::default(),
        body: &[number],
    };
    Outgoing::new(
        to,
        Data::parse(to_vec(&message)).unwrap(),
        TxId([number; 16]),
    )
}

fn burst(from: &mut Peer, to: Did, count: u8) {
    for number in 0..count {
        from.send(SendId(number.into()), outgoing(to, number).in_run(), NOW);
    }
}

fn payloads(frames: &[(Class, Vec<u8>)]) -> Vec<Payload> {
    let read = |frame: &[u8]| match Run::from_frame(frame, None, &|_| None).unwrap() {
        Some(run) => run.payloads().to_vec(),
        None => vec![Payload::from_frame(frame).unwrap()],
    };
    frames.iter().flat_map(|(_, frame)| read(frame)).collect()
}

/// The number of transactions in each frame.
fn lengths(frames: &[(Class, Vec<u8>)]) -> Vec<usize> {
    frames.iter().map(|(_, frame)| payloads_in(frame)).collect()
}

fn bodies(to: &mut Peer) -> Vec<u8> {
    let inputs = std::iter::from_fn(|| to.poll_queue_input());
    let arrivals = inputs.filter_map(|input| match input {
        overlane_delivery::Input::Arrival(arrival) => Some(arrival.body[0]),
        _ => None,
    });
    arrivals.collect()
}

fn pair_with_runs() -> (Peer, Peer) {
    let (mut from, to) = pair(true, Quota::UNLIMITED);
    from.handle_signed_runs(LINK, false);
    (from, to)
}

#[test]
fn law_runs_go_only_to_links_that_announce_them() {
    // The first payload waits for no other, so a burst takes two runs.
    for (is_metered, runs) in [(None, 0), (Some(false), 2), (Some(true), 20)] {
        let (mut from, mut to) = pair(true, Quota::UNLIMITED);
        if let Some(is_metered) = is_metered {
            from.handle_signed_runs(LINK, is_metered);
        }
        burst(&mut from, to.did(), 20);
        let frames = sent(&mut from);
        assert!(
            payloads(&frames)
                .iter()
                .all(|payload| payload.has_run() == (runs > 0))
        );
        assert_eq!(from.run_counts().runs, runs);
        deliver(&mut to, &frames);
        assert_eq!(bodies(&mut to), Vec::from_iter(0..20));
    }
}

#[test]
fn each_transaction_of_a_run_gets_its_own_verdict() {
    let (mut from, mut to) = pair_with_runs();
    burst(&mut from, to.did(), 8);
    let frames = sent(&mut from);
    assert_eq!(lengths(&frames), [1, 7]);
    let alone = |number: usize| {
        let run = Run::from_frame(&frames[1].1, None, &|_| None)
            .unwrap()
            .unwrap();
        let member = run.verify(&from.verify_context(NOW)).remove(number - 1);
        (Class::Application, member.unwrap().to_frame(|_| false))
    };
    let done = deliver(&mut to, &[alone(5), alone(2), frames[1].clone()]);
    assert_eq!(bodies(&mut to), [5, 2, 1, 3, 4, 6, 7]);
    assert_eq!(to.counters().refused.values().sum::<u64>(), 2);
    assert_eq!(done.credits, 3);
}

#[test]
fn law_a_run_frame_yields_evidence_of_a_fork() {
    let (mut from, mut to) = pair_with_runs();
    burst(&mut from, to.did(), 4);
    deliver(&mut to, &sent(&mut from));
    // The same account without its replay store uses the same sequences.
    let (mut twin, _) = pair_with_runs();
    for number in [0, 1, 9] {
        twin.send(
            SendId(number.into()),
            outgoing(to.did(), number).in_run(),
            NOW,
        );
    }
    deliver(&mut to, &sent(&mut twin)[1..]);
    let forks = Vec::from_iter(to.engine().forks());
    assert_eq!(forks.len(), 1);
    let evidence: ForkEvidence = from_slice(&forks[0].evidence).unwrap();
    assert!(evidence.verify().unwrap().facts().both_signed);
}

#[test]
fn a_run_frame_from_another_account_or_in_another_lane_is_refused() {
    let (mut from, mut to) = pair_with_runs();
    burst(&mut from, to.did(), 3);
    let (class, run) = sent(&mut from).remove(1);
    to.handle_link_up(OTHER_LINK, peer(3).did(), None, NOW);
    to.handle_frame(OTHER_LINK, class, &run, NOW);
    deliver(&mut to, &[(Class::Storage, run)]);
    assert!(bodies(&mut to).is_empty());
    assert_eq!(
        to.counters().refused.len(),
        2,
        "{:?}",
        to.counters().refused
    );
}

/// A sender whose driver has a run frame with the messages 1 to 4, and its receiver.
fn with_run_at_driver() -> (Peer, Peer) {
    let (mut from, to) = pair_with_runs();
    burst(&mut from, to.did(), 5);
    loop {
        match from.poll_effect().unwrap() {
            Effect::Write(batch) => from.handle_batch_done(batch.id, Ok(()), NOW),
            Effect::Send { frame, .. } if payloads_in(&frame) == 4 => return (from, to),
            Effect::Send { link, class, .. } => {
                from.handle_lane(link, class, LaneAnswer::Placed, NOW)
            }
            _ => {}
        }
    }
}

#[test]
fn a_run_frame_that_a_full_lane_returns_is_not_signed_again() {
    let (mut from, mut to) = with_run_at_driver();
    let counts = from.run_counts();
    from.handle_lane(LINK, Class::Application, LaneAnswer::Full, NOW);
    from.handle_lane_room(LINK, Class::Application, NOW);
    deliver(&mut to, &sent(&mut from));
    assert_eq!(bodies(&mut to), [1, 2, 3, 4]);
    assert_eq!((from.run_counts(), from.pending_sends()), (counts, 0));
}

#[test]
fn law_cancellation_holds_for_each_message_of_a_run_frame() {
    for cancelled in [1, 3] {
        for answer in [LaneAnswer::Placed, LaneAnswer::Full, LaneAnswer::Gone] {
            let (mut from, mut to) = with_run_at_driver();
            from.cancel(SendId(cancelled.into()), NOW);
            if answer == LaneAnswer::Gone {
                from.handle_link_up(OTHER_LINK, to.did(), None, NOW);
            }
            from.handle_lane(LINK, Class::Application, answer, NOW);
            from.handle_lane_room(LINK, Class::Application, NOW);
            deliver(&mut to, &sent(&mut from));
            let is_placed = answer == LaneAnswer::Placed;
            let later = (1..5).filter(|&number| !is_placed && number != cancelled);
            assert_eq!(bodies(&mut to), Vec::from_iter(later), "{answer:?}");
            let refused: u64 = from.counters().sends_refused.values().sum();
            assert_eq!((refused, from.pending_sends()), (u64::from(!is_placed), 0));
        }
    }
}

#[test]
fn law_bytes_that_are_returned_or_held_have_single_signatures() {
    let (mut from, to) = pair_with_runs();
    from.send(SendId(1), outgoing(to.did(), 1), NOW);
    from.sign_only(SendId(2), outgoing(to.did(), 2).in_run(), NOW);
    from.send_or_hold(SendId(3), outgoing(to.did(), 3).in_run(), NOW);
    let mut results = 0;
    while let Some(effect) = from.poll_effect() {
        match effect {
            Effect::Write(batch) => from.handle_batch_done(batch.id, Ok(()), NOW),
            Effect::Send { link, class, .. } => {
                from.handle_lane(link, class, LaneAnswer::Placed, NOW)
            }
            Effect::Sent { result, .. } => {
                assert!(
                    !Payload::from_frame(&result.unwrap().signed)
                        .unwrap()
                        .has_run()
                );
                results += 1;
            }
            _ => {}
        }
    }
    assert_eq!(results, 3);
}

#[test]
fn law_a_run_is_signed_again_for_a_link_that_takes_none() {
    let (mut from, mut to) = pair_with_runs();
    burst(&mut from, to.did(), 5);
    assert!(payloads(&drain(&mut from, LaneAnswer::Full, NOW).frames)[0].has_run());
    from.handle_link_up(OTHER_LINK, to.did(), None, NOW);
    from.handle_link_down(LINK, "replaced", NOW);
    let frames = sent(&mut from);
    assert!(!payloads(&frames).iter().any(Payload::has_run));
    deliver(&mut to, &frames);
    assert_eq!(bodies(&mut to), [0, 1, 2, 3, 4]);
}

#[test]
fn law_a_run_gets_single_signatures_when_its_route_changes() {
    let (mut from, to) = pair_with_runs();
    burst(&mut from, to.did(), 1);
    drain(&mut from, LaneAnswer::Full, NOW);
    let mut entry = from
        .outbound
        .take_out((LINK, Class::Application), 0)
        .unwrap();
    assert!(Payload::from_frame(&entry.frame()).unwrap().has_run());
    assert!(from.redirect(&mut entry, RelayFields::direct(peer(3).did()), NOW));
    let payload = Payload::from_frame(&entry.frame())
        .unwrap()
        .verify(&from.verify_context(NOW))
        .unwrap();
    assert!(!payload.has_run() && payload.digest() == entry.receipt.digest);
}

/// A relay between the returned origin and destination, which takes runs.
fn relayed() -> [Peer; 3] {
    let (mut relay, to) = pair_with_runs();
    let origin = peer(3);
    relay.handle_link_up(OTHER_LINK, origin.did(), None, NOW);
    [origin, relay, to]
}

fn pass_to_relay(origin: &Peer, relay: &mut Peer, payload: Payload) {
    let fields = RelayFields {
        hop_budget: HOP_BUDGET_MAX,
        ..RelayFields::direct(relay.did())
    };
    let life = Life {
        issued_ms: NOW.wall_ms,
        ttl_ms: 1_000,
    };
    let payload = Payload::carry(payload.into_transaction(), fields, &origin.signer, life).unwrap();
    relay.handle_frame(
        OTHER_LINK,
        Class::Application,
        &payload.to_frame(|_| false),
        NOW,
    );
}

#[test]
fn a_relay_signs_once_for_the_transactions_that_wait() {
    let [mut origin, mut relay, mut to] = relayed();
    origin.handle_link_up(LINK, to.did(), None, NOW);
    burst(&mut origin, to.did(), 10);
    for payload in payloads(&sent(&mut origin)) {
        pass_to_relay(&origin, &mut relay, payload);
    }
    let frames = sent(&mut relay);
    assert_eq!(relay.run_counts().runs, 2);
    for payload in &payloads(&frames)[1..] {
        assert!(payload.hop_proof().is_in_run() && !payload.transaction().proof().is_in_run());
    }
    deliver(&mut to, &frames);
    assert_eq!(bodies(&mut to), Vec::from_iter(0..10));
}

#[test]
fn law_an_origins_run_is_never_forwarded_or_resent() {
    let [mut origin, mut relay, to] = relayed();
    origin.handle_link_up(LINK, to.did(), None, NOW);
    origin.handle_signed_runs(LINK, false);
    burst(&mut origin, to.did(), 1);
    let frames = sent(&mut origin);
    pass_to_relay(&origin, &mut relay, payloads(&frames).remove(0));
    assert!(sent(&mut relay).is_empty());
    assert_eq!(relay.counters().refused["payload/misplaced_run"], 1);

    relay.offer_again(SendId(1), &frames[0].1, None, NOW);
    let refused = relay.poll_effect();
    assert!(
        matches!(refused, Some(Effect::Sent { result: Err(error), .. }) if error.code() == "send/not_signed")
    );
}
