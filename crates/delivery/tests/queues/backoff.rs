//! Retries, the order behind them, and lease tokens.

use std::time::Duration;

use overlane_core::Did;
use overlane_delivery::*;

use crate::hostile::bundle;
use crate::node::{Node, arrival, carrier, texts};
use crate::pair::{A, B, HOLDER};

fn node_with(messages: &[(Did, &str, &str)]) -> Node {
    let mut node = Node::new(B, QueueLimits::default());
    for (number, (from, namespace, body)) in (0..).zip(messages) {
        let mut single = arrival(*from, body.to_string().into());
        (single.namespace, single.source.carrier) = (namespace.to_string().into(), carrier(number));
        node.arrive(single);
    }
    node
}

fn unordered() -> Filter {
    let mut filter = Filter::default();
    filter.unordered = true;
    filter
}

fn after(delay_ms: u64) -> Nack {
    Nack::default().delay(Duration::from_millis(delay_ms))
}

impl Node {
    /// Whether the request applied to all of its leases.
    fn applies(&mut self, request: Request) -> bool {
        matches!(self.ask(request), Ok(Response::Ids(missed)) if missed.is_empty())
    }

    fn nack(&mut self, messages: &[QueuedMessage], nack: Nack) -> bool {
        self.applies(Request::Nack(
            messages.iter().map(|it| it.lease).collect(),
            nack,
        ))
    }

    fn next(&mut self) -> Vec<QueuedMessage> {
        self.lease(1, &Filter::default(), 1)
    }
}

#[test]
fn law_an_ordered_consumer_never_skips_a_failing_message() {
    let mut node = node_with(&[(A, "text", "poison"), (A, "text", "later")]);
    let id = node.messages(Request::Peek(Filter::default(), 1))[0].id;
    for failures in 1..=12 {
        let leased = node.next();
        assert_eq!(texts(&leased), ["poison"]);
        // It also holds its lane during each retry.
        assert!(failures == 1 || node.lease(2, &Filter::default(), 9).is_empty());
        assert!(node.nack(&leased, Nack::default()));
        node.restart();
        let outlook = node.ask(Request::Outlook(ConsumerId(1), Filter::default()));
        let Ok(Response::Outlook(outlook)) = outlook else {
            panic!("another response")
        };
        let is_stuck = failures >= FAILURES_MAX;
        assert_eq!(outlook.stuck, is_stuck.then_some(id));
        assert_eq!(outlook.retry_in_ms.is_none(), is_stuck);
        let failing = &node.stats().failing[0];
        assert_eq!((failing.id, failing.failures), (id, failures));
        node.pass(60_000);
    }
    // One crash after many answers does not set it aside.
    node.next();
    node.submit(Request::Close(ConsumerId(1)));
    assert_eq!(node.stats().parked, 0);

    for (number, from, namespace) in [(7, HOLDER, "text"), (8, A, "other")] {
        let mut single = arrival(from, "unrelated".into());
        (single.namespace, single.source.carrier) = (namespace.into(), carrier(number));
        node.arrive(single);
    }
    assert_eq!(texts(&node.drain()), ["unrelated"; 2]);
    assert!(node.applies(Request::Nack(vec![id.into()], Nack::default().park())));
    assert_eq!(texts(&node.drain()), ["later"]);
    assert!(node.stats().failing.is_empty());
    assert!(node.backup().rows.keys().all(|key| key[0] != 97));
}

#[test]
fn a_failed_batch_comes_whole_once_its_first_message_succeeds() {
    let mut node = node_with(&["a", "b", "c"].map(|body| (A, "text", body)));
    let leased = node.lease(1, &Filter::default(), 9);
    assert!(node.nack(&leased, after(0)));
    for batch in [&["a"][..], &["b", "c"]] {
        let leased = node.lease(1, &Filter::default(), 9);
        assert_eq!(texts(&leased), batch);
        node.settle(&leased, Disposition::Ack);
    }
}

#[test]
fn an_unordered_consumer_parks_a_message_at_its_fifth_failure() {
    let mut node = node_with(&[(A, "text", "poison"), (A, "text", "later")]);
    for _ in 0..FAILURES_MAX {
        let leased = node.lease(1, &unordered(), 1);
        assert_eq!(texts(&leased), ["poison"]);
        assert!(node.nack(&leased, after(0)));
    }
    assert_eq!(node.stats().parked, 1);
    assert_eq!(texts(&node.drain()), ["later"]);
}

#[test]
fn a_limit_of_five_outlasts_a_minute_and_parks_with_body_and_reason() {
    let mut node = node_with(&[(A, "text", "poison"), (A, "text", "later")]);
    node.limits.failures_max = Some(5);
    node.restart();
    for delay_ms in [1_000, 4_000, 16_000, 60_000] {
        let leased = node.next();
        assert_eq!(texts(&leased), ["poison"]);
        assert!(node.nack(&leased, Nack::because(delay_ms)));
        node.pass(delay_ms - 1);
        node.restart();
        assert!(node.next().is_empty());
        let waiting = node.messages(Request::Peek(Filter::default(), 9));
        assert_eq!(texts(&waiting), ["poison", "later"]);
        assert_eq!(waiting[0].retry_in_ms, Some(1));
        node.pass(1);
    }
    let leased = node.next();
    assert_eq!(leased[0].reason.as_deref(), Some("60000"));
    assert!(node.nack(&leased, Nack::because("€".repeat(REASON_MAX_BYTES))));
    node.restart();
    assert_eq!(texts(&node.drain()), ["later"]);
    let parked = node.messages(Request::PeekParked(Filter::default(), 9));
    assert_eq!((texts(&parked), parked[0].failures), (vec!["poison"], 5));
    assert_eq!(parked[0].reason, Some("€".repeat(REASON_MAX_BYTES / 3)));
    node.settle(&parked, Disposition::Ack);
    assert!(
        node.backup()
            .rows
            .keys()
            .all(|key| !matches!(key[0], 30 | 31))
    );
}

#[test]
fn a_step_of_the_clock_does_not_prolong_a_delay() {
    let mut node = node_with(&[(A, "text", "a")]);
    let leased = node.next();
    node.nack(&leased, after(5_000));
    node.now.wall_ms -= 86_400_000;
    node.restart();
    assert!(node.next().is_empty());
    node.pass(5_000);
    assert_eq!(texts(&node.next()), ["a"]);
}

#[test]
fn a_token_reaches_only_its_own_lease() {
    let mut node = node_with(&[(A, "text", "job")]);
    let late = node.next();
    node.pass(30_000);
    let current = node.next();
    assert!(!node.nack(&late, after(0)));
    assert!(!node.applies(Request::Extend(vec![late[0].lease], 1)));
    let token = current[0].lease.to_string();
    assert_eq!(token.parse(), Ok(current[0].id));
    assert!(node.applies(Request::Extend(vec![token.parse().unwrap()], 90_000)));
    node.pass(89_999);
    assert_eq!(node.stats().leased, 1);
    node.pass(1);
    assert_eq!(node.stats().leased, 0);
}

#[test]
fn a_consumer_holds_no_more_than_it_asked_for() {
    let mut node = node_with(&[(A, "text", "a"), (A, "text", "b"), (A, "text", "c")]);
    let mut two = Filter::default();
    two.max_unacked = Some(2);
    let leased = node.lease(1, &two, 9);
    assert_eq!((leased.len(), node.lease(1, &two, 9).len()), (2, 0));
    node.settle(&leased[..1], Disposition::Ack);
    assert_eq!(texts(&node.lease(1, &two, 9)), ["c"]);
}

#[test]
#[ignore = "slow"]
fn many_held_lanes_all_resume_in_order() {
    let names: Vec<_> = (0..1_100).map(|it| it.to_string()).collect();
    let of = |body| names.iter().map(move |name| (A, name.as_str(), body));
    let mut node = node_with(&of("first").chain(of("second")).collect::<Vec<_>>());
    let leased = node.lease(1, &Filter::default(), names.len());
    node.nack(&leased, after(10));
    assert!(node.next().is_empty());
    node.pass(10);
    assert_eq!(texts(&node.drain()), ["first"; 1_100]);
    assert_eq!(texts(&node.drain()), ["second"; 1_100]);
}

#[test]
#[ignore = "slow"]
fn waiting_retries_are_bounded() {
    let mut node = Node::new(B, QueueLimits::default());
    for first in (0..RETRIES_MAX as u64 / 2 + 1_024).step_by(1_024) {
        let records: Vec<_> = (first..first + 1_024).map(|offset| (offset, "")).collect();
        node.arrive(bundle(A, 1, 0, &records));
    }
    for _ in 0..RETRIES_MAX / 2 / BATCH_MAX {
        let leased = node.lease(1, &unordered(), BATCH_MAX);
        assert!(node.nack(&leased, Nack::default()));
    }
    assert_eq!(node.stats().retrying, RETRIES_MAX as u64 / 2);
    assert!(node.lease(1, &unordered(), 1).is_empty());
}

/// Compares every lease with a search from the start of the queue.
#[test]
#[ignore = "slow"]
fn law_a_lease_takes_the_oldest_messages_that_no_retry_holds() {
    let lanes = [(A, "x"), (A, "y"), (HOLDER, "x")];
    for seed in 1..=20_u64 {
        let mut state = seed;
        let mut below = |bound: usize| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            (state >> 33) as usize % bound
        };
        let bodies: Vec<_> = (0..60).map(|it| it.to_string()).collect();
        let lane_of: Vec<_> = bodies.iter().map(|_| lanes[below(3)]).collect();
        let sent = lane_of.iter().zip(&bodies);
        let sent: Vec<_> = sent
            .map(|(lane, body)| (lane.0, lane.1, body.as_str()))
            .collect();
        let mut node = node_with(&sent);
        node.limits.failures_max = Some(u32::MAX);
        node.restart();
        // When each message is available; `None` while it is leased, and after its acknowledgement.
        let (mut due, mut held) = (vec![Some(0); 60], Vec::<QueuedMessage>::new());
        // Whether each was last leased by an ordered consumer, and whether its failure there holds its lane.
        let (mut ordered, mut failed) = ([false; 60], [false; 60]);
        for _ in 0..400 {
            node.pass(below(3) as u64);
            let now = node.now.steady_ms;
            if !held.is_empty() && below(3) > 0 {
                let message = [held.swap_remove(below(held.len()))];
                let at: usize = texts(&message)[0].parse().unwrap();
                if below(4) == 0 {
                    failed[at] = false;
                    node.settle(&message, Disposition::Ack);
                } else {
                    let delay_ms = below(30) as u64;
                    assert!(node.nack(&message, after(delay_ms)));
                    due[at] = Some(now + delay_ms);
                    let is_first = !(0..at).any(|it| lane_of[it] == lane_of[at] && failed[it]);
                    failed[at] |= ordered[at] && is_first;
                }
                continue;
            }
            let (mut filter, limit) = (Filter::default(), 1 + below(4));
            filter.unordered = below(4) == 0;
            filter.from = (below(4) == 0).then_some(A);
            let is_held = |at: usize| {
                (0..at).any(|it| lane_of[it] == lane_of[at] && (due[it] > Some(now) || failed[it]))
            };
            let expected: Vec<_> = (0..60)
                .filter(|at| due[*at].is_some_and(|due| due <= now))
                .filter(|at| filter.from.is_none_or(|from| from == lane_of[*at].0))
                .filter(|at| filter.unordered || !is_held(*at))
                .take(limit)
                .collect();
            let leased = node.lease(1, &filter, limit);
            let numbers: Vec<usize> = texts(&leased)
                .iter()
                .map(|it| it.parse().unwrap())
                .collect();
            assert_eq!(numbers, expected, "seed {seed}");
            for at in numbers {
                (due[at], ordered[at]) = (None, !filter.unordered);
            }
            held.extend(leased);
        }
    }
}
