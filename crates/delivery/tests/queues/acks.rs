//! A consumer's ack shares the next arrival's commit, or is synced beside it.

use overlane_core::store::StoreError;
use overlane_delivery::*;

use crate::hostile::bundle;
use crate::node::{Memory, Node};
use crate::pair::{A, B};

fn wait(node: &mut Node) -> RequestId {
    node.submit(Request::Receive {
        consumer: ConsumerId(1),
        filter: Filter::default(),
        limit: 1,
        lease_ms: None,
        wait: true,
    })
}

/// A node whose first message has just arrived and is leased, and the request that acknowledges it.
fn leased() -> (Node, Request) {
    let mut node = Node::new(B, QueueLimits::default());
    node.restart_with(|settings| settings.lets_acks_wait = true);
    node.arrive(bundle(A, 1, 0, &[(0, "a")]));
    let ids = vec![node.lease(1, &Filter::default(), 1)[0].id];
    (node, Request::Settle(ids, Disposition::Ack, None))
}

#[test]
fn law_an_ack_that_waits_is_answered_only_once_it_is_durable() {
    for end in ["arrival", "timeout", "close"] {
        let (mut node, ack) = leased();
        let (next, stored) = (wait(&mut node), node.backup().rows);
        let ack = node.submit(ack);
        assert!(!node.responses.contains_key(&ack) && node.backup().rows == stored);
        match end {
            "arrival" => node.arrive(bundle(A, 1, 1, &[(1, "b")])),
            "timeout" => node.pass(2),
            _ => {
                node.queues.close();
                node.flush();
            }
        }
        assert!(node.responses[&ack].is_ok(), "{end}");
        assert_eq!(node.responses.contains_key(&next), end == "arrival");
        node.restart();
        assert_eq!(node.stats().queue.messages, u64::from(end == "arrival"));
    }
}

#[test]
fn an_ack_waits_only_if_an_arrival_is_expected() {
    let (mut node, ack) = leased();
    assert!(node.ask(ack).is_ok(), "no consumer waits");
    let (mut node, ack) = leased();
    wait(&mut node);
    node.pass(10);
    assert!(node.ask(ack).is_ok(), "nothing has arrived lately");
}

/// Leaves every commit that it may to a flush, which has this result.
struct Drafting(Memory, Result<(), StoreError>);

impl QueueStore for Drafting {
    fn first(&mut self, from: &[u8], to: &[u8]) -> Result<Option<Row>, StoreError> {
        self.0.first(from, to)
    }

    fn commit(&mut self, changes: &Changes) -> Result<(), StoreError> {
        self.0.commit(changes)
    }

    fn commit_aside(&mut self, changes: &Changes) -> Result<Option<Flush>, StoreError> {
        let result = self.1.clone();
        self.0.commit(changes)?;
        Ok(Some(Box::new(move || result)))
    }
}

/// A node whose only message is acknowledged aside, and that request.
fn acked_aside(result: Result<(), StoreError>) -> (Node, Request, Aside) {
    let (mut node, ack) = leased();
    node.open(Drafting(node.store.clone(), result));
    let Request::Settle(ids, ..) = &ack else {
        panic!("another request")
    };
    let id = node.submit(Request::Settle(ids.clone(), Disposition::Ack, None));
    let aside = node.queues.poll_aside().unwrap();
    assert!(aside.requests().eq([id]) && !node.responses.contains_key(&id));
    (node, ack, aside)
}

#[test]
fn law_an_arrival_does_not_wait_for_the_sync_of_an_ack() {
    let (mut node, _, aside) = acked_aside(Ok(()));
    let next = wait(&mut node);
    node.arrive(bundle(A, 1, 1, &[(1, "b")]));
    assert!(matches!(&node.responses[&next], Ok(Response::Messages(it)) if it.len() == 1));
    assert!(matches!(&aside.finish()[..], [(_, Ok(Response::Ids(it)))] if it.is_empty()));
}

#[test]
fn law_no_response_reveals_an_ack_before_it_is_durable() {
    let (mut node, again, _unfinished) = acked_aside(Ok(()));
    for request in [again, Request::Stats] {
        let id = node.submit(request);
        assert!(!node.responses.contains_key(&id));
        assert!(node.queues.poll_aside().unwrap().requests().eq([id]));
    }
    // Other responses need a commit, even without changes.
    node.store.0.lock().unwrap().full = true;
    let unknown = node.ask(Request::Extend(Vec::new(), 1));
    assert!(matches!(unknown, Err(DeliveryError::Uncertain { .. })));
}

#[test]
fn an_ack_whose_sync_fails_is_uncertain() {
    let full = StoreError::Full {
        path: "disk".into(),
    };
    let answers = acked_aside(Err(full)).2.finish();
    assert!(matches!(
        &answers[..],
        [(_, Err(DeliveryError::Uncertain { .. }))]
    ));
}
