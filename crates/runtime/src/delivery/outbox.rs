//! The sending side of delivery.

use std::time::Duration;

use overlane_core::Did;
use overlane_delivery::{
    DeliveryError, MessageId, NewMessage, Request, SendState, SendStatus, Tally, Until,
};

use super::{QueueClient, Recipient};

/// How long a node without links waits for one, in case another node is dialling it.
const INCOMING_DIAL_WAIT: Duration = Duration::from_secs(1);

/// How many pending messages a flush lists at a time.
const FLUSH_PAGE: usize = 1_024;

/// A node's outbox. Every method fails with a [`DeliveryError`] if the queue store is missing or
/// has failed, or the node has shut down.
///
/// # Cancel safety
/// A method that changes the outbox takes effect as a whole or not at all, whether or not its future is dropped; give
/// messages [keys](NewMessage::key()) to repeat a send safely. Dropping any other future only stops waiting.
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
        super::RequestBuilder::new(self.0.clone(), Recipient::Resolved(Ok(to)), body.into())
    }

    /// Like [`send`](Self::send), for the next batch of a pipe. Repeating its latest batch, also after a restart,
    /// accepts nothing and returns only the last message's status.
    #[doc(hidden)]
    pub async fn send_piped(
        &self,
        position: super::PipePosition,
        to: Did,
        messages: Vec<NewMessage>,
    ) -> Result<Vec<SendStatus>, DeliveryError> {
        let bytes = super::client::submitted_bytes(&messages);
        self.0
            .submit(Request::SendPiped(position, to, messages), bytes)
            .await
    }

    pub(crate) async fn send_one(
        self,
        to: Recipient,
        message: NewMessage,
    ) -> Result<SendHandle, DeliveryError> {
        let messages = vec![message];
        let statuses = match to {
            Recipient::Resolved(to) => self.send(to?, messages).await?,
            Recipient::Awaited(..) => {
                let expected = to.expected();
                let bytes = super::client::submitted_bytes(&messages);
                let send = async { Ok(Request::Send(to.resolve().await?, messages)) };
                self.0.submit_later(expected, Box::pin(send), bytes).await?
            }
        };
        let SendStatus { id, duplicate, .. } = only(statuses)?;
        Ok(SendHandle {
            outbox: self,
            id,
            duplicate,
        })
    }

    /// Waits for a link to `to` that may be about to open, so that the next message does not become mail needlessly.
    #[doc(hidden)]
    pub async fn await_link(&self, to: Did) {
        let waits = &self.0.turns().waits;
        let started = tokio::time::Instant::now();
        waits
            .until(move |host| {
                host.peer().has_usable_link(to)
                    || host.peer().did() == to
                    || !host.readiness().dials.is_opening
            })
            .await;
        // With a backlog, the destination is already known to be offline.
        if self
            .pending(Some(to), None, 1)
            .await
            .is_ok_and(|backlog| backlog.is_empty())
        {
            let linked = waits
                .until(move |host| host.peer().did() == to || host.peer().links().next().is_some());
            let _ = tokio::time::timeout_at(started + INCOMING_DIAL_WAIT, linked).await;
        }
    }

    /// The state of a message, now or once it has changed.
    ///
    /// # Errors
    /// The message is unknown.
    pub async fn status(&self, id: MessageId, until: Until) -> Result<SendStatus, DeliveryError> {
        only(self.0.ask(Request::Status(id, until)).await?)
    }

    /// Waits until the outbox has no pending message, for at most `within`. A [`shutdown`](crate::Node::shutdown)
    /// is content with a server's copy, and waits only a few seconds.
    ///
    /// A message that expires or is rejected is no longer pending either. [`failed`](Self::failed) lists those, and
    /// [`SendHandle::delivered`] checks one message.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let [ann, ben] = overlane_runtime::testing::linked(["ann", "ben"]).await?;
    /// for reading in ["20.1", "20.4"] {
    ///     ann.message_to("ben", reading).await?;
    /// }
    /// ann.outbox().flush(std::time::Duration::from_secs(30)).await?;
    /// ann.shutdown().await;
    /// # assert_eq!(ben.queue_stats().await?.queue.messages, 2);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`DeliveryError::NotFlushed`] when the time is up. The messages stay in the outbox.
    pub async fn flush(&self, within: Duration) -> Result<(), DeliveryError> {
        if let Ok(emptied) = tokio::time::timeout(within, self.emptied()).await {
            return emptied;
        }
        match self.pending(None, None, 1).await?.pop() {
            Some(SendStatus { to, problem, .. }) => Err(DeliveryError::NotFlushed { to, problem }),
            None => Ok(()),
        }
    }

    async fn emptied(&self) -> Result<(), DeliveryError> {
        // Messages mostly end in order, so the last of a page ends last.
        while let Some(last) = self.pending(None, None, FLUSH_PAGE).await?.pop() {
            self.status(last.id, Until::Final).await?;
        }
        Ok(())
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

    /// Deletes the kept body of an expired or unconfirmed message, or those of a send to many. Counts the deleted ones.
    ///
    /// # Errors
    /// The message is unknown.
    pub async fn discard(&self, id: MessageId) -> Result<Tally, DeliveryError> {
        self.0.ask(Request::Discard(id)).await
    }

    /// Deletes all kept bodies for a destination, and ends the warnings about its messages. Pending ones stay.
    pub async fn discard_all(&self, to: Did) -> Result<Tally, DeliveryError> {
        self.0.ask(Request::DiscardAll(to)).await
    }

    /// Pending messages in the order of their acceptance for each destination, starting after `after`.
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

    /// Messages that ended without a confirmed delivery in the last 7 days, and older ones whose bodies are kept.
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

/// A message that the outbox accepted. Dropping the handle, or a future that waits for a state, does not
/// affect the message.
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

    /// Waits until the destination has stored the message, and fails if it ends in any other way. If the destination
    /// is offline, that can take the message's whole [time to live](crate::SendBuilder::ttl).
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let [ann, ben] = overlane_runtime::testing::linked(["ann", "ben"]).await?;
    /// ann.message_to("ben", "hello").await?.delivered().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`DeliveryError::NotDelivered`] if the message has expired or was cancelled or rejected.
    pub async fn delivered(&self) -> Result<(), DeliveryError> {
        let SendStatus {
            id, state, problem, ..
        } = self.finished().await?;
        match state {
            SendState::Delivered => Ok(()),
            _ => Err(DeliveryError::NotDelivered { id, state, problem }),
        }
    }

    /// Waits for the final state, which is `Ok` also if the message has expired or was cancelled or rejected.
    /// [`delivered`](Self::delivered) turns those into an error.
    pub async fn finished(&self) -> Result<SendStatus, DeliveryError> {
        self.outbox.status(self.id, Until::Final).await
    }

    /// See [`Outbox::cancel`].
    pub async fn cancel(&self) -> Result<SendStatus, DeliveryError> {
        self.outbox.cancel(self.id).await
    }
}
