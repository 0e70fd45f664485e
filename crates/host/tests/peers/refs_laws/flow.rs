//! Calls wait for room, share frames and commits, and leave nothing behind.

use overlane_core::Coded;
use overlane_peer::refs::{
    self, ACK_DEADLINE_MS, Ask, AskId, AskOptions, CALLS_MAX, Effect, References, Reply,
    SILENCE_MAX_MS, STALL_MAX_MS, UNANSWERED_MAX, WIDEN_AFTER_MS,
};
use overlane_relay::refs::Limits;
use overlane_relay::refs::table::Local;
use overlane_relay::refs::wire::{Body, FRAME_MAX_BYTES, Hardness, Outcome, Reason};

use super::SECRET;
use super::fixture::{Net, broken, did, object, promise, said, send};

/// Node 1 holds an object of node 0, whose service answers nothing yet.
fn stalled(limits: Limits) -> (Net, Local) {
    let mut net = Net::limited(2, 0, limits);
    net.share(0, SECRET);
    let target = net.give(0, 1, SECRET);
    net.nodes[0].refs.echoes = false;
    net.run_for(1_000);
    (net, target)
}

fn burst(net: &mut Net, target: Local, calls: usize) -> Vec<AskId> {
    (0..calls)
        .map(|number| net.ask_references(1, send(target, &number.to_be_bytes(), &[])))
        .collect()
}

pub(super) fn update<T>(
    net: &mut Net,
    at: usize,
    change: impl FnOnce(&mut References, overlane_peer::Now) -> T,
) -> T {
    let now = net.now(at);
    let result = net
        .peer(at)
        .update_references(now, |references| change(references, now));
    net.drain(at);
    net.run_steps();
    result.unwrap()
}

pub(super) fn load(net: &Net, at: usize) -> refs::ReferenceLoad {
    net.references(at).current_load(net.now(at))
}

fn code(net: &Net, ask: AskId) -> Option<&'static str> {
    net.answer(1, ask)
        .map(|answer| answer.map_or_else(|error| error.code(), |_| "sent"))
}

#[test]
#[ignore = "slow"]
fn law_a_slow_service_makes_only_its_own_callers_wait() {
    let (mut net, slow) = stalled(refs::limits());
    net.share(0, [8; 32]);
    let other = net.give(0, 1, [8; 32]);
    let asks = burst(&mut net, slow, UNANSWERED_MAX + 5);
    net.run_steps();
    assert_eq!(
        (
            net.references(0).open_calls(),
            net.nodes[0].refs.calls.len()
        ),
        (UNANSWERED_MAX, CALLS_MAX)
    );
    // Releasing the promises frees no room.
    for &ask in &asks[..5] {
        let sent = promise(net.answer(1, ask).unwrap());
        net.release(1, sent.into());
    }
    net.call(1, other, b"other", &[]);
    assert_eq!(&net.nodes[0].refs.calls[CALLS_MAX].body.bytes[..], b"other");
    // A nested call has room, and starts although nothing finishes.
    let mut nested = AskOptions::default();
    nested.is_nested = true;
    update(&mut net, 1, |references, now| {
        references.ask_with(AskId(0), send(slow, b"nested", &[]), nested, now)
    });
    net.run_for(8 * WIDEN_AFTER_MS);
    assert_eq!(
        &net.nodes[0].refs.calls.last().unwrap().body.bytes[..],
        b"nested"
    );
    assert_eq!(load(&net, 1).unsent_calls, 5);
    while !net.nodes[0].refs.calls.is_empty() {
        net.echo(0);
    }
    net.nodes[0].refs.echoes = true;
    net.run_for(10_000);
    let served = &net.nodes[0].refs;
    let numbers = served
        .order
        .iter()
        .filter_map(|id| served.given[id][..].try_into().ok());
    assert!(numbers.map(usize::from_be_bytes).eq(0..asks.len()));
    (0..2).for_each(|at| net.assert_at_rest(at));
    assert_eq!(net.references(0).known().1, 0);
}

#[test]
fn law_calls_to_a_stalled_object_fail_unsent_until_it_answers() {
    let (mut net, target) = stalled(Limits {
        promises: 4,
        ..refs::limits()
    });
    let last = burst(&mut net, target, 5)[4];
    net.run_for(STALL_MAX_MS - 1_000);
    assert_eq!(code(&net, last), None);
    net.run_for(2_000);
    assert_eq!(
        (code(&net, last), load(&net, 1).stalled),
        (Some("refs/window_full"), 1)
    );
    assert!(net.asked(1, send(target, b"fails at once", &[])).is_err());
    net.nodes[0].refs.echoes = true;
    net.run_for(1_000);
    assert_eq!(
        (net.nodes[0].refs.order.len(), load(&net, 1).stalled),
        (4, 0)
    );
    net.call(1, target, b"works again", &[]);
}

#[test]
fn law_a_silent_peer_is_reported_and_keeps_its_epoch() {
    let (mut net, target) = stalled(Limits {
        unacked_frames: 1,
        ..refs::limits()
    });
    net.frame_faults.loss_percent = 100;
    let asks = burst(&mut net, target, 2);
    net.run_for(SILENCE_MAX_MS + 1_000);
    assert_eq!(
        [code(&net, asks[0]), code(&net, asks[1])],
        [Some("sent"), Some("refs/window_full")]
    );
    net.run_for(ACK_DEADLINE_MS);
    assert_eq!(load(&net, 1).silent_peers, 1);
    net.frame_faults.loss_percent = 0;
    net.run_for(10_000);
    assert_eq!(
        (net.nodes[0].refs.order.len(), load(&net, 1).silent_peers),
        (1, 0)
    );
    assert!(net.ends_told(1).is_empty());
}

#[test]
fn drops_share_frames() {
    let (mut net, target) = stalled(refs::limits());
    let objects = Vec::from_iter((0..60).map(|_| net.export(0)));
    let list = net.call(1, target, b"", &[]);
    let (call, outcome) = (
        net.nodes[0].refs.calls[0].id,
        Outcome::Data(Body::of(objects)),
    );
    net.asked(0, Ask::Answer { call, outcome }).unwrap();
    net.release(1, list.into());
    let sent = |net: &Net| {
        net.references(1)
            .fars()
            .next()
            .unwrap()
            .link
            .unwrap()
            .sent
            .0
    };
    let before = sent(&net);
    net.became(1, list)
        .unwrap()
        .refs()
        .for_each(|handle| net.release(1, handle.local));
    net.run_for(1_000);
    assert_eq!(
        (
            sent(&net) - before,
            net.references(0).counters().drops_executed
        ),
        (2, 60)
    );
}

#[test]
fn successive_calls_take_three_commits_each_and_no_replay_record() {
    let (mut net, target) = stalled(refs::limits());
    net.nodes[0].refs.echoes = true;
    let commits =
        |net: &Net| net.references(0).counters().commits + net.references(1).counters().commits;
    let records = |net: &Net| net.nodes[0].batches + net.nodes[1].batches;
    let (before, records_before) = (commits(&net), records(&net));
    for _ in 0..5 {
        let call = net.call(1, target, b"", &[]);
        assert!(net.became(1, call).is_some());
        net.release(1, call.into());
    }
    assert_eq!(commits(&net) - before, 15);
    assert_eq!(records(&net), records_before);
}

#[test]
fn crash_after_an_early_pipelined_call_repeats_it_flagged_and_in_order() {
    let (mut net, target) = stalled(refs::limits());
    let (token, own) = net
        .references(0)
        .offered()
        .map(|(token, own, _)| (token, own))
        .next()
        .unwrap();
    let first = net.call(1, target, b"first", &[]);
    net.call(1, first.into(), b"pipelined", &[]);
    let (call, outcome) = (
        net.nodes[0].refs.calls.remove(0).id,
        Outcome::Reference(own.into()),
    );
    net.ask_references(0, Ask::Answer { call, outcome });
    let early = net.nodes[0].refs.calls[0].clone();
    net.crash(0, false);
    net.asked(0, Ask::Attach(token)).unwrap();
    net.resolve(0, own.into());
    let repeat = &net.nodes[0].refs.calls[0];
    assert_eq!(
        (early.again, repeat.again, repeat.id),
        (false, true, early.id)
    );
    net.call(1, target, b"direct", &[]);
    net.crash(0, true);
    net.asked(0, Ask::Attach(token)).unwrap();
    let bodies = Vec::from_iter(
        net.nodes[0]
            .refs
            .calls
            .iter()
            .map(|call| &call.body.bytes[..]),
    );
    assert_eq!(bodies, [&b"pipelined"[..], b"direct"]);
}

#[test]
fn crash_with_an_oversized_call_or_answer_leaves_a_store_that_opens() {
    let (mut net, target) = stalled(refs::limits());
    let (large, (own, _)) = (vec![0; FRAME_MAX_BYTES + 1], net.share(0, [8; 32]));
    let asked = net.call(1, target, b"", &[]);
    net.call(0, own, &large, &[own; 65]);
    net.unlink(0, 1);
    let (call, outcome) = (
        net.nodes[0].refs.calls[0].id,
        Outcome::Data(Body::data(&large)),
    );
    net.asked(0, Ask::Answer { call, outcome }).unwrap();
    net.crash(0, true);
    net.link(0, 1);
    net.run_for(1_000);
    assert!(
        broken(&net.became(1, asked).unwrap())
            .unwrap()
            .1
            .contains("does not fit a frame")
    );
    assert_eq!(load(&net, 0).unattached_calls, 1);
}

#[test]
fn a_handler_learns_that_its_caller_has_given_up_or_restarted() {
    let (mut net, target) = stalled(refs::limits());
    let [first, _] = [b"1", b"2"].map(|body| net.call(1, target, body, &[]));
    let ids = Vec::from_iter(net.nodes[0].refs.calls.iter().map(|call| Some(call.id)));
    net.release(1, first.into());
    net.run_for(1_000);
    assert_eq!(
        [(); 2].map(|()| net.peer(0).references_mut().unwrap().poll_abandoned()),
        [ids[0], None]
    );
    net.crash(1, true);
    net.run_for(1_000);
    assert_eq!(
        net.peer(0).references_mut().unwrap().poll_abandoned(),
        ids[1]
    );
}

#[test]
fn law_revoking_frees_the_service_and_fails_its_waiting_calls() {
    let (mut net, target) = stalled(refs::limits());
    let last = burst(&mut net, target, CALLS_MAX + 1)[CALLS_MAX];
    net.run_steps();
    let object = net.nodes[0].refs.calls[0].target;
    let (hardness, reason, text) = (Hardness::Soft, Reason(300), "over".to_owned());
    net.asked(
        0,
        Ask::Revoke {
            object,
            hardness,
            reason,
            text,
        },
    )
    .unwrap();
    assert!(net.nodes[0].refs.told.contains(&Effect::Detach(object)));
    let outcome = net
        .became(1, promise(net.answer(1, last).unwrap()))
        .unwrap();
    assert_eq!(
        (broken(&outcome), net.references(0).open_calls()),
        (Some((300, "over".to_owned())), CALLS_MAX)
    );
}

#[test]
fn law_waiting_calls_outlast_the_last_reference_to_their_object() {
    let (mut net, root) = stalled(refs::limits());
    let (made, own) = (net.call(1, root, b"", &[]), net.export(0));
    net.resolve(0, own);
    let target = net.became(1, made).unwrap().refs().next().unwrap().local;
    burst(&mut net, target, CALLS_MAX + 1);
    [(0, own), (1, made.into()), (1, target)]
        .into_iter()
        .for_each(|(at, local)| net.release(at, local));
    net.run_for(1_000);
    assert_eq!(net.nodes[0].refs.calls.len(), CALLS_MAX + 1);
    assert!(
        net.nodes[0]
            .refs
            .told
            .contains(&Effect::Detach(object(own)))
    );
    net.crash(0, true);
    assert_eq!(
        net.references(0).open_calls(),
        0,
        "no later process could answer them"
    );
}

#[test]
fn law_the_longest_absent_ticket_holder_makes_room_or_both_ends_name_the_limit() {
    let mut net = Net::new(5, 0);
    net.share(0, SECRET);
    net.nodes[0].refs.echoes = false;
    update(&mut net, 0, |references, _| references.set_peers_max(3));
    let held = [1, 2, 3].map(|client| net.give(0, client, SECRET));
    let refused = net.asked(4, Ask::Redeem(did(0), SECRET)).unwrap_err();
    assert_eq!(
        (refused.code(), load(&net, 0).refuses_peers),
        ("refs/peers_full", true)
    );
    net.call(1, held[0], b"unanswered", &[]);
    for client in [1, 3, 2] {
        net.run_for(1_000);
        net.unlink(0, client);
    }
    net.give(0, 4, SECRET);
    let holders = |net: &Net| net.references(0).kept().next().unwrap().holders;
    assert_eq!(
        (holders(&net), load(&net, 0).refuses_peers),
        ([1, 2, 4].map(did).to_vec(), false)
    );
    update(&mut net, 0, |references, now| {
        references.release_peer(AskId(0), did(1), now)
    });
    assert_eq!(
        (net.answer(0, AskId(0)), holders(&net)),
        (Some(Ok(Reply::Done)), [2, 4].map(did).to_vec())
    );
    net.link(0, 1);
    net.run_for(1_000);
    assert_eq!(
        said(net.state(1, held[0])).unwrap().0,
        Reason::DISCONNECTED.0
    );
    net.give(0, 1, SECRET);
}
