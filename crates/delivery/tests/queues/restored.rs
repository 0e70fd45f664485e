//! A restored sender confirms what arrives, whichever answer reaches it first.

use std::mem::take;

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

/// Runs until the sender asks for a receipt, and drops that request.
fn lose_a_receipt(pair: &mut Pair) {
    for _ in 0..10 {
        for from in [A, B] {
            for action in take(&mut pair.node(from).actions) {
                if let Some(input) = pair.act(from, action) {
                    pair.node(from).input(input);
                }
            }
        }
        let is_request = |it: &Action| matches!(it, Action::AskReceipt(..));
        if let Some(index) = pair.a.actions.iter().position(is_request) {
            pair.a.actions.remove(index);
            return;
        }
    }
    panic!("no receipt was requested");
}

#[test]
fn a_link_that_comes_up_before_the_receipt_loses_no_confirmation() {
    let (mut pair, ids) = restored();
    lose_a_receipt(&mut pair);
    pair.link(true);
    assert_delivered(pair, ids);
}

#[test]
fn a_lost_receipt_for_a_large_bundle_is_soon_asked_for_again() {
    let mut pair = Pair::acquainted();
    let id = pair.send([vec![7; 30_000]])[0];
    let backup = pair.a.backup();
    // The destination has it already, so no acknowledgement empties the restored window.
    pair.run(1);
    pair.a.restore(backup);
    pair.link(true);
    lose_a_receipt(&mut pair);
    pair.run(3);
    assert_eq!(pair.a.status(id).state, SendState::Delivered);
}

#[test]
fn a_probe_that_is_answered_before_the_receipt_loses_no_confirmation() {
    let (mut pair, ids) = restored();
    lose_a_receipt(&mut pair);
    assert_delivered(pair, ids);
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
    assert_eq!(states, [SendState::Unconfirmed; 2]);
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
