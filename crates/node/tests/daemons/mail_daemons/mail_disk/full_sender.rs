//! A sender of single transactions that has filled its part of the receive queue.

use std::time::Duration;

use overlane_node::delivery::{QueueLimits, SendState};
use overlane_node::{Message, Namespace, Node, NodeBuilder, Sealing};

use crate::support::Place;

const BUDGET_BYTES: u64 = 200_000;

/// More than the queue, the dispatch slots and the lane's credit take together.
const SINGLES: usize = 400;

async fn assert_delivers(from: &Node, to: &Node) {
    let sent = from.message(to.did(), "hello").await.expect("accepted");
    let finished = tokio::time::timeout(Duration::from_secs(60), sent.finished()).await;
    let status = finished.expect("not held back").expect("a state");
    assert_eq!(status.state, SendState::Delivered);
}

#[tokio::test(flavor = "multi_thread")]
async fn law_a_full_sender_of_single_transactions_blocks_nothing_on_its_link() {
    let places = [Place::new(), Place::new(), Place::new()];
    let mut limits = QueueLimits::default();
    limits.queue_bytes = BUDGET_BYTES;
    let builder = NodeBuilder::open(places[0].home()).await.expect("a home");
    let full = builder.queue_limits(limits).spawn().await.expect("a node");
    let noisy = Node::open(places[1].home()).await.expect("a node");
    let other = Node::open(places[2].home()).await.expect("a node");
    for node in [&noisy, &other] {
        node.connect(full.url().expect("a URL"))
            .await
            .expect("a link");
        assert_delivers(node, &full).await;
    }

    let namespace = Namespace::new("logs").expect("a namespace");
    for number in 0..SINGLES {
        let body = &[7; 4_000];
        let message = Message::Application { namespace, body };
        let sealing = [Sealing::Plain, Sealing::Sealed][number % 2];
        let sent = noisy.transaction(full.did(), message).sealing(sealing);
        let sending = sent.start().await.expect("started");
        sending.await.expect("sent");
    }
    // Its acknowledgement is behind all of them.
    assert_delivers(&full, &noisy).await;
    assert_delivers(&other, &full).await;
    let stats = full.queue_stats().await.expect("statistics");
    assert_eq!(stats.blocked_senders, [noisy.did()]);
    assert!(stats.queue.high_water_bytes <= BUDGET_BYTES / 4 * 3 + 5_000);
    let status = full.status().await.expect("a status");
    let refused = status.counters.refused["delivery/receiver_full"];
    assert_eq!(stats.queue.messages + refused, SINGLES as u64 + 3);
    for node in [full, noisy, other] {
        node.shutdown().await;
    }
}
