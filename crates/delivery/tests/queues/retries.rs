//! Expired bodies, retries, cancels by destination, and the budget that they share.

use overlane_core::{Coded, Did};
use overlane_delivery::*;

use crate::node::{Node, texts};
use crate::pair::{A, B, Pair};

fn brief(body: &str, key: Option<&str>) -> NewMessage {
    let mut message = NewMessage::new(body.to_owned());
    (message.ttl_ms, message.key) = (5_000, key.map(str::to_owned));
    message
}

/// Two nodes without a link, whose sender has found out and transmits nothing.
fn offline() -> Pair {
    let mut pair = Pair::acquainted();
    (pair.linked, pair.holds) = (false, false);
    pair.send(["pending"]);
    pair.run(1);
    pair
}

fn expire(pair: &mut Pair, messages: Vec<NewMessage>) -> Vec<MessageId> {
    let statuses = pair.a.statuses(Request::Send(B, messages)).unwrap();
    pair.a.pass(5_000);
    statuses.iter().map(|it| it.id).collect()
}

fn tally(node: &mut Node, request: Request) -> (u64, u64) {
    let Response::Tally(tally) = node.ask(request).unwrap() else {
        panic!("another response")
    };
    (tally.messages, tally.unconfirmed)
}

fn retry_all(unconfirmed: bool) -> Request {
    Request::RetryAll { to: B, unconfirmed }
}

fn arrivals(pair: &mut Pair) -> Vec<QueuedMessage> {
    pair.link(true);
    pair.run(3);
    pair.b.drain()
}

#[test]
fn expired_messages_are_retried_once_and_in_order() {
    let mut pair = offline();
    let bodies: Vec<_> = (0..90)
        .map(|number| format!("{number:02}").repeat([1, 20_000, 50_000][number % 3] / 2 + 1))
        .collect();
    let mut messages: Vec<_> = bodies.iter().map(|it| brief(it, None)).collect();
    messages[2].file_name = Some("large.txt".into());
    let ids = expire(&mut pair, messages);
    assert_eq!(pair.a.status(ids[89]).state, SendState::Expired);
    pair.a.restart();
    let first = pair.a.statuses(Request::Retry(ids[0])).unwrap().remove(0);
    let again = pair.a.statuses(Request::Retry(ids[0])).unwrap().remove(0);
    assert_eq!((again.id, again.duplicate), (first.id, true));
    assert_eq!(pair.a.status(ids[0]).retried_as, Some(first.id));
    assert_eq!(tally(&mut pair.a, retry_all(false)), (89, 0));
    assert_eq!(tally(&mut pair.a, retry_all(true)), (0, 0));
    assert_eq!(pair.a.stats().expired_bytes, 0);
    let arrived = arrivals(&mut pair);
    assert!(texts(&arrived[1..]) == bodies);
    assert_eq!(arrived[3].file_name(), Some("large.txt"));
    let refused = pair.a.ask(Request::Retry(first.id)).unwrap_err();
    assert_eq!(refused.code(), "delivery/not_retryable");
}

#[test]
fn a_message_that_may_have_arrived_is_retried_only_on_request() {
    let mut pair = Pair::acquainted();
    pair.linked = false;
    let id = expire(&mut pair, vec![brief("maybe", None)])[0];
    assert_eq!(pair.a.status(id).state, SendState::ExpiredUnconfirmed);
    assert_eq!(tally(&mut pair.a, retry_all(false)), (0, 1));
    assert_eq!(tally(&mut pair.a, retry_all(true)), (1, 1));
}

#[test]
fn law_a_key_arrives_once_through_expiry_and_retry() {
    type Ending = fn(&mut Pair, MessageId);
    let endings: [Ending; 3] = [
        |pair, _| pair.a.pass(5_000),
        |pair, id| drop(pair.a.ask(Request::Cancel(id)).unwrap()),
        |pair, id| {
            pair.a.pass(5_000);
            pair.a.ask(Request::Retry(id)).unwrap();
        },
    ];
    for ending in endings {
        let mut pair = offline();
        let send = |pair: &mut Pair| {
            let twins = vec![brief("order", Some("key")); 2];
            pair.a.statuses(Request::Send(B, twins)).unwrap().remove(1)
        };
        let old = send(&mut pair).id;
        ending(&mut pair, old);
        let new = send(&mut pair);
        assert!(new.id != old && new.state == SendState::Queued);
        assert_eq!(pair.a.stats().expired_bytes, 0);
        assert_eq!(tally(&mut pair.a, retry_all(true)), (0, 0));
        assert_eq!(texts(&arrivals(&mut pair)), ["pending", "order"]);
        pair.a.pass(REMEMBERED_MS - 4_000);
        let last = send(&mut pair);
        assert_eq!((last.id, last.state), (new.id, SendState::Delivered));
    }
}

#[test]
fn bodies_with_a_chosen_lifetime_are_evicted_for_pending_ones_and_after_a_week() {
    let mut pair = offline();
    pair.a.limits.outbox_bytes = 200_000;
    pair.a.restart();
    let ids = expire(&mut pair, vec![brief(&"x".repeat(40_000), None); 4]);
    assert!(pair.a.stats().expired_bytes > 160_000);
    pair.send([vec![0; 100_000]]);
    let stats = pair.a.stats();
    assert!(stats.expired_bytes > 0 && stats.expired_bytes + stats.outbox.bytes <= 200_000);
    let refused = pair.a.ask(Request::Retry(ids[0])).unwrap_err();
    assert_eq!(refused.code(), "delivery/not_retryable");
    pair.a.ask(Request::Retry(ids[3])).unwrap();
    // The pending messages have the default lifetime, and would be kept.
    pair.a.ask(Request::CancelAll(B)).unwrap();
    assert!(pair.a.stats().expired_bytes > 0);
    pair.a.pass(REMEMBERED_MS);
    pair.a.pass(REMEMBERED_MS);
    assert_eq!(pair.a.stats().expired_bytes, 0);
}

#[test]
fn cancel_by_destination_affects_only_it() {
    let mut pair = offline();
    let ids = pair.send(vec![vec![0; 40_000]; 100]);
    let other = Request::Send(Did([9; 20]), vec![NewMessage::new("stays")]);
    pair.a.ask(other).unwrap();
    assert_eq!(tally(&mut pair.a, Request::CancelAll(B)), (101, 1));
    assert_eq!(pair.a.status(ids[99]).state, SendState::Cancelled);
    assert_eq!(tally(&mut pair.a, Request::CancelAll(Did([9; 20]))).0, 1);
    pair.a.actions.clear();
    pair.send(["later"]);
    assert_eq!(texts(&arrivals(&mut pair)), ["later"]);
}

#[test]
fn law_dead_destinations_leave_room_for_a_live_one() {
    let mut limits = QueueLimits::default();
    limits.outbox_bytes = 400_000;
    let mut node = Node::new(A, limits);
    let send = |node: &mut Node, to, bytes| {
        node.ask(Request::Send(to, vec![NewMessage::new(vec![0; bytes])]))
    };
    for dead in 10..110 {
        for bytes in [50_000, 3_000, 200, 0] {
            while send(&mut node, Did([dead; 20]), bytes).is_ok() {}
        }
    }
    node.actions.clear();
    let refused = send(&mut node, B, 12_000).unwrap_err();
    assert_eq!(refused.code(), "delivery/outbox_full");
    assert!(matches!(node.actions[..], [Action::Ping(B)]));
    node.input(Input::Online(B));
    send(&mut node, B, 12_000).unwrap();
}
