//! A restored sender confirms what arrives, whichever answer reaches it first.

use overlane_delivery::*;

use crate::node::texts;
use crate::pair::{A, B, Pair};

/// A restored sender whose backup has two pending messages, and a cancelled one between them.
fn restored() -> (Pair, [MessageId; 2]) {
    let mut pair = Pair::acquainted();
    let ids = pair.send(["first", "cancelled", "last"]);
    pair.a.ask(Request::Cancel(ids[1])).unwrap();
    pair.a.restore(pair.a.backup());
    (pair, [ids[0], ids[2]])
}

#[track_caller]
fn assert_delivered(mut pair: Pair, ids: [MessageId; 2]) {
    pair.run(20);
    assert_eq!(texts(&pair.b.drain()), ["first", "last"]);
    let states = ids.map(|id| pair.a.status(id).state);
    assert_eq!(states, [SendState::Delivered; 2]);
}

/// Runs until the destination answers with a proof, and drops that answer.
fn lose_a_proof(pair: &mut Pair) {
    for _ in 0..10 {
        for from in [B, A] {
            for action in std::mem::take(&mut pair.node(from).actions) {
                if let Some(input) = pair.act(from, action) {
                    pair.node(from).input(input);
                }
            }
        }
        let is_proof = |action: &mut Action| matches!(action, Action::Send { frame, .. } if wire::Frame::has_annex(frame));
        if pair.b.actions.extract_if(.., is_proof).count() > 0 {
            return;
        }
    }
    panic!("no proof was sent");
}

#[test]
fn a_lost_proof_loses_no_confirmation() {
    for relinks in [false, true] {
        let (mut pair, ids) = restored();
        lose_a_proof(&mut pair);
        if relinks {
            pair.link(true);
        }
        assert_delivered(pair, ids);
    }
}

#[test]
fn a_message_that_arrived_after_the_backup_is_confirmed() {
    let mut pair = Pair::acquainted();
    let id = pair.send([vec![7; 30_000]])[0];
    let backup = pair.a.backup();
    pair.run(1);
    pair.a.restore(backup);
    pair.link(true);
    pair.run(1);
    assert_eq!(pair.a.status(id).state, SendState::Delivered);
    assert_eq!(pair.b.drain().len(), 1);
}

/// The destination has fetched its mail, and the sender the acknowledgement, without a route.
fn acknowledged_by_mail() -> (Pair, [MessageId; 2]) {
    let (mut pair, ids) = restored();
    pair.linked = false;
    pair.run(2);
    pair.fetch(B);
    pair.run(1);
    pair.fetch(A);
    pair.run(2);
    (pair, ids)
}

#[test]
fn a_mailed_ack_that_precedes_the_route_loses_no_confirmation() {
    let (mut pair, ids) = acknowledged_by_mail();
    pair.linked = true;
    assert_delivered(pair, ids);
}

#[test]
fn nodes_that_never_meet_still_finish() {
    let (mut pair, ids) = acknowledged_by_mail();
    for owner in [B, A, B] {
        pair.run(40);
        pair.fetch(owner);
    }
    pair.run(5);
    assert_eq!(texts(&pair.b.drain()), ["first", "last"]);
    let states = ids.map(|id| pair.a.status(id).state);
    assert_eq!(states, [SendState::Delivered; 2]);
}

#[test]
fn a_message_behind_a_restored_backlog_reports_why_it_waits() {
    let (mut pair, _) = restored();
    pair.link(false);
    pair.run(1);
    let id = pair.send(["new"])[0];
    let settled = pair.a.statuses(Request::Status(id, Until::Settled));
    assert_eq!(settled.unwrap()[0].problem, Some("delivery/offline"));
    pair.link(true);
    pair.run(20);
    assert_eq!(texts(&pair.b.drain()), ["first", "last", "new"]);
    assert_eq!(pair.a.status(id).problem, None);
}
