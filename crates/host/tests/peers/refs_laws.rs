//! The invariants of a node's references, on virtual time.

mod bare_tables;
mod departures;
mod fatal_calls;
mod fixture;
mod flow;
mod one_time_clients;
mod promises;
mod refs_bounds;
mod refs_epochs;
mod rollbacks;
mod slow_paths;
mod visits;

use overlane_core::Did;
use overlane_host::Report;
use overlane_peer::refs::{ASK_WITHIN_MS, Ask, EPOCH_PAUSE_MS, ReferenceError, Reply, WAITING_MAX};
use overlane_relay::refs::SendError;
use overlane_relay::refs::wire::{Body, Hardness, Outcome, Reason};

use crate::mesh::FrameFaults;
use fixture::{Net, broken, did, handle, object, said, send};

const SECRET: [u8; 32] = [7; 32];

/// The number of seeds for the fault tests. Set `REFS_SEEDS` for a longer run.
fn seeds() -> u64 {
    let asked = std::env::var("REFS_SEEDS").ok();
    asked.map_or(24, |seeds| seeds.parse().expect("a number"))
}

/// Makes numbered echo calls from one node to another while `harm` injects faults, and checks the
/// results after the faults end.
fn calls_over(mut net: Net, calls: u32, mut harm: impl FnMut(&mut Net, u32)) {
    let (_, token) = net.share(0, SECRET);
    let target = net.give(0, 1, SECRET);
    let Ok(Reply::Kept(kept)) = net.asked(
        1,
        Ask::Keep {
            local: target,
            note: Vec::new(),
        },
    ) else {
        panic!("it is kept");
    };
    net.frame_faults = FrameFaults {
        loss_percent: 20,
        duplicate_percent: 20,
        reorders: true,
    };
    let mut durable = Vec::new();
    let mut asked = Vec::new();
    for number in 0..calls {
        let id = net.ask_references(1, send(target, &number.to_be_bytes(), &[]));
        asked.push((number, id));
        for _ in 0..net.random.below(12) {
            net.step();
        }
        let life = net.references(1).counters().commits;
        for (number, id) in std::mem::take(&mut asked) {
            match net.answer(1, id) {
                Some(Ok(Reply::Promise(promise))) => durable.push((number, promise)),
                Some(Err(ReferenceError::Tables(SendError::WindowFull(_)))) => {}
                Some(other) => panic!("{other:?}"),
                None => asked.push((number, id)),
            }
        }
        harm(&mut net, number);
        if net.references(1).counters().commits < life {
            // The node restarted. Calls that were not durable never got a promise.
            asked.clear();
        }
        if net.references(0).exports() == 0 {
            net.ask_references(0, Ask::Attach(token));
        }
        if number % 16 == 0 {
            net.advance(100);
        }
    }
    net.frame_faults = FrameFaults::default();
    net.run_for(30_000);
    let ends = (net.ends_told(0), net.ends_told(1));
    assert!(
        ends.0.is_empty() && ends.1.is_empty(),
        "honest nodes: {ends:?}"
    );
    let given: Vec<u32> = net.nodes[0]
        .refs
        .order
        .iter()
        .map(|id| u32::from_be_bytes(net.nodes[0].refs.given[id][..].try_into().unwrap()))
        .collect();
    assert!(
        given.is_sorted_by(|one, next| one < next),
        "once each, in order: {given:?}"
    );
    for (number, promise) in &durable {
        assert!(
            given.contains(number),
            "call {number} was promised, and lost"
        );
        if let Some(outcome) = net.became(1, *promise) {
            let echo = Body::data(&number.to_be_bytes());
            assert_eq!(outcome, Outcome::Data(echo), "the answer to {number}");
        }
    }
    assert!(
        durable.len() >= calls as usize / 4,
        "{} of {calls}",
        durable.len()
    );
    assert!(net.nodes[0].refs.calls.is_empty() && net.references(0).open_calls() == 0);
    // The reference still works, and nothing waits.
    let last = net.call(1, target, b"last", &[]);
    net.run_for(20_000);
    assert_eq!(
        net.became(1, last),
        Some(Outcome::Data(Body::data(b"last")))
    );
    (0..2).for_each(|at| net.assert_at_rest(at));
    assert_eq!(net.asked(1, Ask::Forget(kept)), Ok(Reply::Done));
}

#[test]
#[ignore = "slow"]
fn law_calls_arrive_once_and_in_order_despite_faults() {
    for seed in 0..seeds() {
        println!("seed {seed}");
        calls_over(Net::new(2, seed), 120, |_, _| {});
    }
}

/// Either node is killed at any point between receiving, committing and sending. The commit in
/// flight may or may not become durable.
#[test]
#[ignore = "slow"]
fn crash_of_either_node_loses_and_repeats_no_call() {
    for seed in 0..seeds() {
        println!("seed {seed}");
        calls_over(Net::new(2, 1_000 + seed), 120, |net, _| {
            if net.random.below(6) == 0 {
                let at = usize::try_from(net.random.below(2)).unwrap();
                let lands = net.random.below(2) == 0;
                net.crash(at, lands);
            }
        });
    }
}

#[test]
fn law_durable_first_no_output_precedes_the_commit() {
    let mut net = Net::new(2, 0);
    net.share(0, SECRET);
    let target = net.give(0, 1, SECRET);
    // The caller neither answers nor sends before its commit.
    let id = net.ask_references(1, send(target, b"one", &[]));
    net.deliver_from(1);
    assert!(net.answer(1, id).is_none() && net.frames_in_flight() + net.slots_held(0) == 0);
    net.commit_references(1);
    assert!(net.answer(1, id).is_some() && net.frames_in_flight() == 1);
    // The callee neither dispatches the call nor frees its slot before its own commit.
    let calls = net.nodes[0].refs.calls.len();
    net.deliver_from(1);
    assert_eq!(
        (net.slots_held(0), net.nodes[0].refs.calls.len()),
        (1, calls)
    );
    net.commit_references(0);
    assert_eq!(
        (net.slots_held(0), net.nodes[0].refs.calls.len()),
        (0, calls + 1)
    );
}

#[test]
fn law_fails_closed_after_a_failed_commit() {
    let mut net = Net::new(2, 0);
    net.share(0, SECRET);
    let target = net.give(0, 1, SECRET);
    let waiting = net.ask_references(1, send(target, b"one", &[]));
    let commit = net.nodes[1].refs.committing.take().unwrap();
    let second = net.ask_references(1, send(target, b"two", &[]));
    net.report(
        1,
        Report::References(commit.id, Err("the disk is full".to_owned())),
    );
    for id in [waiting, second] {
        let refused = net.answer(1, id).unwrap().unwrap_err();
        assert!(
            matches!(refused, ReferenceError::StoreFailed { .. }),
            "{refused:?}"
        );
    }
    let after = net.ask_references(1, Ask::Export);
    let refused = net.answer(1, after).unwrap().unwrap_err();
    assert!(refused.to_string().contains("the disk is full"));
    let frames = net.peer(1).counters().frames_received;
    net.inject(0, 1, b"\x80");
    assert_eq!(net.peer(1).counters().frames_received, frames + 1);
    assert_eq!(net.slots_held(1), 0, "its place is free");
    assert!(net.frames_in_flight() == 0 && net.nodes[1].refs.committing.is_none());
    assert_eq!(net.references(1).poll_timeout(), None);
    // After a restart from the durable state, everything continues.
    net.crash(1, false);
    net.run_steps();
    assert_eq!(
        net.nodes[0].refs.order.len(),
        0,
        "what was not durable was not sent"
    );
    let outcome = net.redeem(1, 0, SECRET);
    assert!(matches!(outcome, Outcome::Reference(_)), "{outcome:?}");
}

#[test]
fn law_only_kept_references_survive_restarts() {
    let mut net = Net::new(2, 0);
    let (_, token) = net.share(0, SECRET);
    let target = net.give(0, 1, SECRET);
    let Ok(Reply::Kept(kept)) = net.asked(
        1,
        Ask::Keep {
            local: target,
            note: b"n".to_vec(),
        },
    ) else {
        panic!("it is kept");
    };
    net.crash(0, true);
    net.crash(1, true);
    net.run_steps();
    // No service is attached yet, so the call waits, across one more restart.
    let back = handle(net.asked(1, Ask::Restore(kept)));
    assert_eq!(back, target, "it is itself");
    let waits = net.call(1, back, b"hello", &[]);
    net.run_for(1_000);
    assert_eq!(net.became(1, waits), None);
    net.crash(0, true);
    net.run_for(1_000);
    handle(net.asked(0, Ask::Attach(token)));
    net.run_for(1_000);
    assert_eq!(
        net.became(1, waits),
        Some(Outcome::Data(Body::data(b"hello")))
    );
    // The owner is notified once the reference is forgotten and the holder's process has ended.
    assert_eq!(net.asked(1, Ask::Forget(kept)), Ok(Reply::Done));
    net.crash(1, true);
    net.run_for(1_000);
    let holders: Vec<_> = net.references(0).kept().map(|kept| kept.holders).collect();
    assert_eq!(holders, [Vec::<Did>::new()]);
    assert_eq!(net.asked(0, Ask::Forget(token)), Ok(Reply::Done));
    let outcome = net.redeem(1, 0, SECRET);
    assert_eq!(
        broken(&outcome),
        Some((Reason::UNKNOWN_TICKET.0, String::new()))
    );
}

#[test]
fn law_a_service_is_revoked_when_its_process_ends() {
    let mut net = Net::new(2, 0);
    net.share(0, SECRET);
    let here = net.give(0, 1, SECRET);
    // An answer returns an object that is not persisted.
    net.nodes[0].refs.echoes = false;
    let asked = net.call(1, here, b"give me one", &[]);
    let passing = net.export(0);
    net.resolve(0, passing);
    let Some(Outcome::Reference(given)) = net.became(1, asked) else {
        panic!("it is given");
    };
    // A call is also in progress when the process ends.
    let open = net.call(1, given.local, b"are you there", &[]);
    assert_eq!(net.nodes[0].refs.calls.len(), 1);
    net.crash(0, true);
    net.run_for(1_000);
    let ended = (
        Reason::SERVICE_ENDED.0,
        "the program that offered it ended".to_owned(),
    );
    assert_eq!(said(net.state(1, given.local)), Some(ended.clone()));
    assert_eq!(net.became(1, open).as_ref().and_then(broken), Some(ended));
    assert_eq!(net.state(1, here), None, "what is kept is not");
}

#[test]
fn law_revocation_reaches_every_holder() {
    for hardness in [Hardness::Soft, Hardness::Hard] {
        let mut net = Net::new(3, 0);
        let (local, _) = net.share(0, SECRET);
        let held = net.give(0, 1, SECRET);
        let Ok(Reply::Kept(kept)) = net.asked(
            1,
            Ask::Keep {
                local: held,
                note: Vec::new(),
            },
        ) else {
            panic!("it is kept");
        };
        net.unlink(0, 1);
        let crossed = net.call(1, held, b"crosses it", &[]);
        let why = (Reason::FIRST_FREE.0, "plan expired".to_owned());
        let revoke = Ask::Revoke {
            object: object(local),
            hardness,
            reason: Reason::FIRST_FREE,
            text: "plan expired".to_owned(),
        };
        assert_eq!(net.asked(0, revoke), Ok(Reply::Done));
        assert_eq!(said(net.state(0, local)), Some(why.clone()));
        net.run_for(1_000);
        assert_eq!(net.state(1, held), None, "it is away");
        net.crash(0, true);
        net.link(0, 1);
        net.run_for(10_000);
        assert_eq!(said(net.state(1, held)), Some(why.clone()));
        assert_eq!(
            net.became(1, crossed).as_ref().and_then(broken),
            Some(why.clone())
        );
        // The state is the same after the holder restarts, and in the answer to a call.
        net.crash(1, true);
        net.run_for(1_000);
        let state = net.references(1).kept().next().unwrap().state;
        assert_eq!(said(Some(state)), Some(why.clone()));
        let Ok(Reply::Handle(back)) = net.asked(1, Ask::Restore(kept)) else {
            panic!("it is restored");
        };
        let later = net.call(1, back.local, b"later", &[]);
        net.run_for(1_000);
        assert_eq!(
            net.became(1, later).as_ref().and_then(broken),
            Some(why.clone())
        );
        // A node that redeems the ticket later gets the same error.
        assert_eq!(broken(&net.redeem(2, 0, SECRET)), Some(why));
    }
}

#[test]
fn law_a_forwarded_reference_is_called_via_its_forwarder() {
    let mut net = Net::new(3, 0);
    // Nodes 0 and 2 communicate only through node 1.
    net.unlink(0, 2);
    let (origin, _) = net.share(0, SECRET);
    let (_, _) = net.share(1, [8; 32]);
    let at_one = net.give(0, 1, SECRET);
    let one_at_two = net.give(1, 2, [8; 32]);
    net.nodes[1].refs.echoes = false;
    let asked = net.call(2, one_at_two, b"pass it on", &[]);
    net.resolve(1, at_one);
    let Some(Outcome::Reference(at_two)) = net.became(2, asked) else {
        panic!("it is passed on");
    };
    let calls = net.call(2, at_two.local, b"from afar", &[]);
    net.run_for(1_000);
    assert_eq!(
        net.became(2, calls),
        Some(Outcome::Data(Body::data(b"from afar")))
    );
    assert_eq!(net.nodes[0].refs.order.len(), 1);
    // The middle node releases the reference. It is not dropped, because the third node holds it.
    net.release(1, at_one);
    net.run_for(1_000);
    let again = net.call(2, at_two.local, b"again", &[]);
    net.run_for(1_000);
    assert_eq!(
        net.became(2, again),
        Some(Outcome::Data(Body::data(b"again")))
    );
    let revoke = Ask::Revoke {
        object: object(origin),
        hardness: Hardness::Soft,
        reason: Reason(300),
        text: "no more".to_owned(),
    };
    assert_eq!(net.asked(0, revoke), Ok(Reply::Done));
    net.run_for(1_000);
    assert_eq!(
        said(net.state(2, at_two.local)),
        Some((300, "no more".to_owned()))
    );
}

#[test]
fn law_a_protocol_violation_ends_only_its_own_link() {
    let mut net = Net::new(3, 0);
    net.share(0, SECRET);
    let (one, two) = (net.give(0, 1, SECRET), net.give(0, 2, SECRET));
    // Undecodable bytes, and an invalid frame.
    for (round, garbage) in [&b"\xff\xff"[..], b"\x82\x02\x41\x00"]
        .into_iter()
        .enumerate()
    {
        net.inject(1, 0, garbage);
        net.run_for(100);
        let ends = net.ends_told(0);
        assert_eq!(ends.len(), round + 1);
        assert_eq!(ends[round], "refs/malformed");
        assert_eq!(net.ends_told(1)[round], "refs/peer_closed", "it is told");
        assert_eq!(
            said(net.state(1, one)),
            Some((Reason::DISCONNECTED.0, String::new()))
        );
        let calls = net.call(2, two, b"still here", &[]);
        net.run_for(100);
        assert_eq!(
            net.became(2, calls),
            Some(Outcome::Data(Body::data(b"still here")))
        );
        // The peer may start a new epoch after a pause.
        net.run_for(EPOCH_PAUSE_MS);
        net.give(0, 1, SECRET);
    }
}

#[test]
fn law_calls_to_silent_or_unlinked_nodes_fail() {
    let mut net = Net::new(2, 0);
    net.frame_faults.loss_percent = 100;
    let waiting: Vec<_> = (0..WAITING_MAX)
        .map(|_| net.ask_references(1, Ask::Redeem(did(0), SECRET)))
        .collect();
    let over = net.ask_references(1, Ask::Redeem(did(0), SECRET));
    net.run_steps();
    let refused = net.answer(1, over).unwrap().unwrap_err();
    assert!(
        matches!(refused, ReferenceError::TooManyWaiting { .. }),
        "{refused:?}"
    );
    assert!(waiting.iter().all(|&id| net.answer(1, id).is_none()));
    net.run_for(ASK_WITHIN_MS);
    for id in waiting {
        let refused = net.answer(1, id).unwrap().unwrap_err();
        assert!(
            matches!(refused, ReferenceError::NoAnswer { .. }),
            "{refused:?}"
        );
    }
    net.unlink(0, 1);
    let refused = net.asked(1, Ask::Redeem(did(0), SECRET)).unwrap_err();
    assert!(
        matches!(refused, ReferenceError::Unreachable { .. }),
        "{refused:?}"
    );
    let own = net.asked(1, Ask::Redeem(did(1), SECRET)).unwrap_err();
    assert!(matches!(own, ReferenceError::ToItself { .. }), "{own:?}");
}

#[test]
fn law_dropped_handles_reach_the_owner() {
    let mut net = Net::new(2, 0);
    let (_, token) = net.share(0, SECRET);
    let target = net.give(0, 1, SECRET);
    let held = net.asked(0, Ask::Forget(token)).unwrap_err();
    assert_eq!(held, ReferenceError::HeldElsewhere { holders: 1 });
    net.release(1, target);
    net.run_for(1_000);
    assert_eq!(net.asked(0, Ask::Forget(token)), Ok(Reply::Done));
    let state = net.references(1).known();
    assert_eq!(state.0, 2, "the doors are left");
}
