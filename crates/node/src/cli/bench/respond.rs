//! The serving side: consumes whatever arrives, and reports how many transactions it admitted.

use std::collections::HashMap;

use overlane_core::Did;
use overlane_node::Node;
use overlane_node::delivery::{BATCH_MAX, Disposition};

use crate::cli::output::Failure;

/// Messages that are only consumed.
pub(super) const LOAD: &str = "bench.load";
/// Single transactions that are counted.
pub(super) const COUNTED: &str = "bench.counted";
/// Asks for the sender's count, and carries the answer as eight big-endian bytes.
pub(super) const COUNT: &str = "bench.count";

/// Runs until the node fails or shuts down.
pub(super) async fn respond(node: Node) -> Result<(), Failure> {
    let (mut receiver, queue) = (node.receiver(), node.queue());
    // The ticket's uses bound the number of senders.
    let mut counts = HashMap::<Did, u64>::new();
    let mut previous_ack = None;
    loop {
        let messages = receiver.batch(BATCH_MAX, true).await?;
        for message in &messages {
            match message.namespace() {
                COUNTED => *counts.entry(message.from).or_default() += 1,
                COUNT => {
                    let count = counts.remove(&message.from).unwrap_or(0);
                    let reply = node.message(message.from, count.to_be_bytes().to_vec());
                    reply.namespace(COUNT).await?;
                }
                _ => {}
            }
        }
        let ids = messages.iter().map(|it| it.id).collect();
        // The next batch is leased while this acknowledgement is committed.
        if let Some(ack) = previous_ack.replace(queue.settle(ids, Disposition::Ack)) {
            ack.await?;
        }
    }
}
