//! A sender of single transactions that has filled its part of the receive queue.

use std::time::Duration;

use overlane_node::delivery::{QueueLimits, SendState};
use overlane_node::{Message, Namespace, Node, NodeBuilder, Sealing};

use crate::support::Place;

const BUDGET_BYTES: u64 = 1_000_000;

/// More than the whole queue takes.
const SINGLES: usize = 400;

async fn assert_delivers(from: &Node, to: &Node) {
    let sent = from.message(to.did(), "hello").await.expect("accepted");
    let finished = tokio::time::timeout(Duration::from_secs(60), sent.finished()).await;
    let status = finished.expect("not held back").expect("a state");
    assert_eq!(status.state, SendState::Delivered);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn law_a_full_sender_of_singles_waits_and_blocks_nothing() {
    let places = [(); 3].map(|()| Place::with_node());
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

    let (sender, to) = (noisy.clone(), full.did());
    let flood = tokio::spawn(async move {
        let namespace = Namespace::new("logs").expect("a namespace");
        for number in 0..SINGLES {
            let body = &[number as u8; 4_000];
            let message = Message::Application { namespace, body };
            let sealing = [Sealing::Plain, Sealing::Sealed][number % 2];
            sender
                .transaction(to, message)
                .sealing(sealing)
                .await
                .expect("sent");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
    let stats = async || full.queue_stats().await.expect("statistics");
    while stats().await.blocked_senders != [noisy.did()] {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    // Its acknowledgement passes the transactions that wait.
    assert_delivers(&full, &noisy).await;
    assert_delivers(&other, &full).await;
    assert!(!flood.is_finished());
    assert!(stats().await.queue.high_water_bytes <= BUDGET_BYTES);

    let mut receiver = full.receiver().namespace("logs");
    for number in 0..SINGLES {
        let message = receiver.recv().await.expect("a message");
        assert_eq!(message.body[0], number as u8);
        message.ack().await.expect("acknowledged");
    }
    flood.await.expect("all sent");
    for node in [full, noisy, other] {
        node.shutdown().await;
    }
}
