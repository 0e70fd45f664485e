//! A pair of nodes starts exactly one new epoch when a store is lost or restored from a backup.

use overlane_peer::refs::{Ask, EPOCH_PAUSE_MS, ReferenceError, Reply};
use overlane_relay::refs::wire::{Body, Outcome, Reason};

use crate::refs_laws::SECRET;
use crate::refs_laws::fixture::{Net, broken, did, promise, said};
use crate::refs_laws::refs_bounds::begin;

#[test]
fn law_a_lost_store_starts_a_new_epoch() {
    let mut net = Net::new(2, 0);
    net.share(0, SECRET);
    let before = net.give(0, 1, SECRET);
    net.unlink(0, 1);
    net.nodes[1].refs.rows.clear();
    net.crash(1, false);
    net.advance(5_000);
    net.link(0, 1);
    let after = net.give(0, 1, SECRET);
    assert_eq!(net.ends_told(0), ["refs/other_epoch"]);
    let calls = net.call(1, after, b"anew", &[]);
    net.run_for(1_000);
    assert_eq!(
        net.became(1, calls),
        Some(Outcome::Data(Body::data(b"anew")))
    );
    let _ = before;
    // The object's owner lost its store. The holder finds out when it calls.
    net.unlink(0, 1);
    net.nodes[0].refs.rows.clear();
    net.crash(0, false);
    net.link(0, 1);
    let lost = net.call(1, after, b"nobody", &[]);
    net.run_for(10_000);
    assert_eq!(net.ends_told(1), ["refs/peer_closed"]);
    assert_eq!(
        said(net.state(1, after)),
        Some((Reason::DISCONNECTED.0, String::new()))
    );
    let outcome = net.became(1, lost).unwrap();
    assert_eq!(broken(&outcome).unwrap().0, Reason::DISCONNECTED.0);
}

#[test]
fn law_a_restored_reference_store_is_detected() {
    let mut net = Net::new(2, 0);
    net.share(0, SECRET);
    let target = net.give(0, 1, SECRET);
    let Ok(Reply::Kept(_)) = net.asked(
        1,
        Ask::Keep {
            local: target,
            note: Vec::new(),
        },
    ) else {
        panic!("it is kept");
    };
    let backup = net.nodes[1].refs.rows.clone();
    net.call(1, target, b"forgotten", &[]);
    net.run_for(1_000);
    net.unlink(0, 1);
    net.nodes[1].refs.rows = backup;
    net.crash(1, false);
    net.link(0, 1);
    net.run_for(1_000);
    assert_eq!(net.ends_told(0), ["refs/peer_rolled_back"]);
    let told = net.ends_told(1);
    assert!(
        told == ["refs/we_rolled_back"] || told == ["refs/peer_closed"],
        "{told:?}"
    );
}

#[test]
fn law_crossed_requests_start_one_epoch() {
    for seed in 0..16 {
        let mut net = Net::new(2, seed);
        net.share(0, SECRET);
        net.share(1, [8; 32]);
        (net.frame_faults.reorders, net.frame_faults.loss_percent) = (true, 30);
        let one = net.ask_references(0, Ask::Redeem(did(1), [8; 32]));
        let later_ms = net.random.below(3);
        net.advance(later_ms);
        let other = net.ask_references(1, Ask::Redeem(did(0), SECRET));
        net.run_for(10_000);
        net.frame_faults.loss_percent = 0;
        net.run_for(10_000);
        for (at, id) in [(0, one), (1, other)] {
            let promise = promise(net.answer(at, id).unwrap());
            let became = net.became(at, promise);
            assert!(
                matches!(became, Some(Outcome::Reference(_))),
                "seed {seed}: {became:?}"
            );
        }
        assert_eq!(
            net.ends_told(0).len() + net.ends_told(1).len(),
            0,
            "seed {seed}"
        );
    }
}

#[test]
fn law_epoch_pause_limits_repeated_restarts() {
    let mut net = Net::new(2, 0);
    for epoch in 1..=50 {
        net.inject(1, 0, &begin(epoch));
    }
    net.nodes[1].refs.rows.clear();
    assert_eq!(net.references(0).counters().begins, 1);
    assert_eq!(net.references(0).counters().refused_begins, 49);
    // The highest epoch number has no successor, and nothing overflows.
    net.advance(EPOCH_PAUSE_MS);
    net.inject(1, 0, &begin(u64::MAX));
    assert_eq!(net.references(0).counters().begins, 2);
    net.inject(1, 0, b"\xff");
    let id = net.ask_references(0, Ask::Redeem(did(1), SECRET));
    net.run_steps();
    let refused = net.answer(0, id).unwrap().unwrap_err();
    assert!(
        matches!(refused, ReferenceError::NoAnswer { .. }),
        "{refused:?}"
    );
}
