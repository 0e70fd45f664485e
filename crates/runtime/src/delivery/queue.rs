//! Inspecting the receive queue, and settling its messages by id.

use overlane_delivery::{
    DeliveryError, Disposition, Filter, MessageId, QueueStats, QueuedMessage, Request,
};

use super::QueueClient;
use crate::Node;

impl Node {
    /// The receive queue. To consume messages, use [`receiver`](Self::receiver).
    pub fn queue(&self) -> ReceiveQueue {
        ReceiveQueue(self.parts().queues.clone())
    }

    /// Depths, ages and counters of the outbox and the receive queue, and whether their store failed.
    ///
    /// # Errors
    /// The node has no queue store, or has shut down.
    pub async fn queue_stats(&self) -> Result<QueueStats, DeliveryError> {
        self.parts()
            .queues
            .ask_with(Request::Stats, |stats: Box<QueueStats>| *stats)
            .await
    }
}

/// A node's receive queue. Every method fails with a [`DeliveryError`] if the queue store is missing
/// or has failed, or the node has shut down.
#[derive(Debug, Clone)]
pub struct ReceiveQueue(pub(super) QueueClient);

impl ReceiveQueue {
    /// Acknowledges, fails, returns or retries messages. The request is submitted at once; the future
    /// resolves when it is durable, to the ids that it did not apply to.
    pub fn settle(
        &self,
        ids: Vec<MessageId>,
        how: Disposition,
    ) -> impl Future<Output = Result<Vec<MessageId>, DeliveryError>> + Send + Unpin + use<> {
        self.0.ask(Request::Settle(ids, how, None))
    }

    /// The oldest messages that wait for a consumer, without their bodies.
    pub async fn waiting(
        &self,
        filter: Filter,
        limit: usize,
    ) -> Result<Vec<QueuedMessage>, DeliveryError> {
        self.0
            .ask(Request::ListQueue {
                filter,
                parked: false,
                limit,
            })
            .await
    }

    /// Like [`waiting`](Self::waiting), with the bodies of up to 30 KiB and at most 136 messages.
    /// Nothing is leased, and no attempt is counted.
    pub async fn peek(
        &self,
        filter: Filter,
        limit: usize,
    ) -> Result<Vec<QueuedMessage>, DeliveryError> {
        self.0.ask(Request::Peek(filter, limit)).await
    }

    /// The oldest parked messages, without their bodies.
    pub async fn parked(
        &self,
        filter: Filter,
        limit: usize,
    ) -> Result<Vec<QueuedMessage>, DeliveryError> {
        self.0
            .ask(Request::ListQueue {
                filter,
                parked: true,
                limit,
            })
            .await
    }
}
