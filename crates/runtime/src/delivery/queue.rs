//! Inspecting the receive queue, and settling its messages by id.

use std::time::Duration;

use overlane_delivery::{
    DeliveryError, Disposition, Filter, LeaseToken, MessageId, Nack, NewMessage, QueuedMessage,
    Request, SendStatus,
};
use overlane_host::lifecycle::Freshness;

use super::QueueClient;

/// A node's receive queue. Every method fails with a [`DeliveryError`] if the queue store is missing
/// or has failed, or the node has shut down.
///
/// # Cancel safety
/// A method that changes the queue is submitted at once, and takes effect also if its future is dropped. The others
/// only read.
#[derive(Debug, Clone)]
pub struct ReceiveQueue(pub(super) QueueClient);

impl ReceiveQueue {
    /// Like [`Receiver::caught_up`](super::Receiver::caught_up), for the consumers of this filter.
    pub fn caught_up(&self, filter: &Filter) -> impl Future<Output = bool> + Send + use<> {
        self.0.caught_up(filter)
    }

    /// Whether the node has read its inbox since it was last offline. It does not wait.
    #[doc(hidden)]
    pub fn has_read_inbox(&self) -> bool {
        let readiness = self.0.turns().waits.readiness();
        readiness.is_ready && readiness.inbox == Some(Freshness::Current)
    }

    /// Acknowledges, fails, returns or retries messages. The request is submitted at once; the future
    /// resolves when it is durable, to the ids that it did not apply to.
    pub fn settle(
        &self,
        ids: Vec<MessageId>,
        how: Disposition,
    ) -> impl Future<Output = Result<Vec<MessageId>, DeliveryError>> + Send + Unpin + use<> {
        self.0.ask(Request::Settle(ids, how, None))
    }

    /// Answers request `id` with this message's body and headers, and acknowledges the request in the
    /// same commit. With the message's key, a repeat returns the first reply.
    pub fn reply(
        &self,
        id: MessageId,
        reply: NewMessage,
    ) -> impl Future<Output = Result<SendStatus, DeliveryError>> + Send + Unpin + use<> {
        super::request::reply(&self.0, id, reply)
    }

    /// Returns leased messages for a retry. Resolves to the ids whose lease had already ended.
    pub fn nack(
        &self,
        leases: Vec<LeaseToken>,
        nack: Nack,
    ) -> impl Future<Output = Result<Vec<MessageId>, DeliveryError>> + Send + Unpin + use<> {
        self.0.ask(Request::Nack(leases, nack))
    }

    /// Lets timed leases end this long from now. Resolves to the ids whose lease had already ended.
    pub fn extend(
        &self,
        leases: Vec<LeaseToken>,
        lease: Duration,
    ) -> impl Future<Output = Result<Vec<MessageId>, DeliveryError>> + Send + Unpin + use<> {
        let lease_ms = u64::try_from(lease.as_millis()).unwrap_or(u64::MAX);
        self.0.ask(Request::Extend(leases, lease_ms))
    }

    /// Like [`extend`](Self::extend), and takes back the leases that a restart of the node has ended,
    /// unless another consumer has their message by now.
    pub fn resume(
        &self,
        leases: Vec<LeaseToken>,
        lease: Duration,
    ) -> impl Future<Output = Result<Vec<MessageId>, DeliveryError>> + Send + Unpin + use<> {
        let lease_ms = u64::try_from(lease.as_millis()).unwrap_or(u64::MAX);
        self.0.ask(Request::Resume(leases, lease_ms))
    }

    /// The consumers, and at most `limit` of the leased messages that the filter selects.
    pub async fn activity(
        &self,
        filter: Filter,
        limit: usize,
    ) -> Result<super::Activity, DeliveryError> {
        self.0.ask(Request::Activity(filter, limit)).await
    }

    /// An unacknowledged message in any state, with its whole body if `body` is set. Nothing is leased.
    pub async fn get(
        &self,
        id: MessageId,
        body: bool,
    ) -> Result<Option<QueuedMessage>, DeliveryError> {
        let only = |mut messages: Vec<QueuedMessage>| messages.pop();
        self.0.ask_with(Request::Inspect { id, body }, only).await
    }

    /// The oldest messages that wait for a consumer or a retry, without their bodies.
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

    /// Like [`peek`](Self::peek), for parked messages.
    pub async fn peek_parked(
        &self,
        filter: Filter,
        limit: usize,
    ) -> Result<Vec<QueuedMessage>, DeliveryError> {
        self.0.ask(Request::PeekParked(filter, limit)).await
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
