//! The sending side of delivery.

use overlane_core::Did;
use overlane_delivery::{DeliveryError, MessageId, NewMessage, Request, SendStatus, Tally, Until};

use super::QueueClient;
use crate::Node;

impl Node {
    /// The outbox: batch sends, and the states of sent messages.
    pub fn outbox(&self) -> Outbox {
        Outbox(self.queues())
    }
}

/// A node's outbox. Every method fails with a [`DeliveryError`] if the queue store is missing or
/// has failed, or the node has shut down.
#[derive(Debug, Clone)]
pub struct Outbox(pub(super) QueueClient);

fn only(mut statuses: Vec<SendStatus>) -> Result<SendStatus, DeliveryError> {
    statuses.pop().ok_or(DeliveryError::Closed)
}

impl Outbox {
    /// While this runs, the requests of tasks that are ready together share a commit of the queues.
    /// A task that blocks its thread would delay them, so only the daemon uses it.
    #[doc(hidden)]
    pub async fn gather_requests(&self) {
        self.0.gather().await;
    }

    /// Accepts all of these messages or none, and returns once they are durable. Sends to one
    /// destination keep the order in which they were first polled.
    ///
    /// # Errors
    /// A message is invalid, an idempotency key names another message, or the outbox is full.
    pub async fn send(
        &self,
        to: Did,
        messages: Vec<NewMessage>,
    ) -> Result<Vec<SendStatus>, DeliveryError> {
        self.0.send(to, messages).await
    }

    /// Sends a request, which a consumer answers with [`Received::reply`](super::Received::reply).
    ///
    /// ```no_run
    /// # use overlane_runtime::{Node, delivery::DeliveryError};
    /// # async fn ask(node: &Node, server: overlane_core::Did) -> Result<(), DeliveryError> {
    /// let reply = node.outbox().request(server, "ping").namespace("echo").await?;
    /// assert_eq!(reply.body, "ping");
    /// # Ok(()) }
    /// ```
    pub fn request(&self, to: Did, body: impl Into<bytes::Bytes>) -> super::RequestBuilder {
        super::RequestBuilder::new(self.0.clone(), to, body.into())
    }

    pub(crate) async fn send_one(
        self,
        to: Did,
        message: NewMessage,
    ) -> Result<SendHandle, DeliveryError> {
        let SendStatus { id, duplicate, .. } = only(self.send(to, vec![message]).await?)?;
        Ok(SendHandle {
            outbox: self,
            id,
            duplicate,
        })
    }

    /// The state of a message, now or once it has changed.
    ///
    /// # Errors
    /// The message is unknown.
    pub async fn status(&self, id: MessageId, until: Until) -> Result<SendStatus, DeliveryError> {
        only(self.0.ask(Request::Status(id, until)).await?)
    }

    /// The message that stands for a batch: a pending one if there is any, or else the first that
    /// failed. It is delivered only if all are. `None` for an empty batch.
    ///
    /// # Errors
    /// A message is unknown.
    pub async fn summary(&self, ids: Vec<MessageId>) -> Result<Option<SendStatus>, DeliveryError> {
        let mut statuses: Vec<SendStatus> = self.0.ask(Request::Summary(ids)).await?;
        Ok(statuses.pop())
    }

    /// Stops retransmitting a message. The state says whether a copy may still arrive.
    ///
    /// # Errors
    /// The message is unknown, or has already ended in another way.
    pub async fn cancel(&self, id: MessageId) -> Result<SendStatus, DeliveryError> {
        only(self.0.ask(Request::Cancel(id)).await?)
    }

    /// Cancels every pending message to a destination.
    pub async fn cancel_all(&self, to: Did) -> Result<Tally, DeliveryError> {
        self.0.ask(Request::CancelAll(to)).await
    }

    /// Sends the body of an expired or unconfirmed message as a new message, and returns that. If the
    /// old one was unconfirmed, both may arrive. A repeat returns the same new message.
    ///
    /// # Errors
    /// The message is in another state, its body was evicted, or the outbox is full.
    pub async fn retry(&self, id: MessageId) -> Result<SendStatus, DeliveryError> {
        only(self.0.ask(Request::Retry(id)).await?)
    }

    /// Retries the expired messages to a destination, in their order. `unconfirmed` includes those
    /// that may have arrived.
    ///
    /// # Errors
    /// The outbox became full. A repeat continues with the rest.
    pub async fn retry_all(&self, to: Did, unconfirmed: bool) -> Result<Tally, DeliveryError> {
        self.0.ask(Request::RetryAll { to, unconfirmed }).await
    }

    /// Pending messages in order of their ids, starting after `after`.
    pub async fn pending(
        &self,
        to: Option<Did>,
        after: Option<MessageId>,
        limit: usize,
    ) -> Result<Vec<SendStatus>, DeliveryError> {
        self.0
            .ask(Request::ListOutbox {
                to,
                failed: false,
                after,
                limit,
            })
            .await
    }

    /// Messages that ended without a confirmed delivery in the last 7 days.
    pub async fn failed(
        &self,
        to: Option<Did>,
        after: Option<MessageId>,
        limit: usize,
    ) -> Result<Vec<SendStatus>, DeliveryError> {
        self.0
            .ask(Request::ListOutbox {
                to,
                failed: true,
                after,
                limit,
            })
            .await
    }
}

/// A message that the outbox accepted. Dropping the handle does not affect the message.
#[derive(Debug, Clone)]
pub struct SendHandle {
    outbox: Outbox,
    id: MessageId,
    duplicate: bool,
}

impl SendHandle {
    /// The message's id. [`Outbox::status`] takes it, also after a restart.
    pub fn id(&self) -> MessageId {
        self.id
    }

    /// Whether an earlier send with the same idempotency key created the message.
    pub fn is_duplicate(&self) -> bool {
        self.duplicate
    }

    /// The current state.
    pub async fn status(&self) -> Result<SendStatus, DeliveryError> {
        self.outbox.status(self.id, Until::Now).await
    }

    /// Waits for the first attempt: the message is delivered, held, or queued for a known reason.
    pub async fn settled(&self) -> Result<SendStatus, DeliveryError> {
        self.outbox.status(self.id, Until::Settled).await
    }

    /// Waits until the message is delivered, or has expired or been cancelled or rejected.
    pub async fn finished(&self) -> Result<SendStatus, DeliveryError> {
        self.outbox.status(self.id, Until::Final).await
    }

    /// See [`Outbox::cancel`].
    pub async fn cancel(&self) -> Result<SendStatus, DeliveryError> {
        self.outbox.cancel(self.id).await
    }
}
