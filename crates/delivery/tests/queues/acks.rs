//! A consumer's ack and the arrival after it share a commit.

use overlane_delivery::*;

use crate::hostile::bundle;
use crate::node::Node;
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
    node.queues.let_acks_wait();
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
