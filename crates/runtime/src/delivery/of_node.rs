//! The methods of [`Node`] that lead to its queues.

use bytes::Bytes;
use overlane_delivery::{DeliveryError, QueueStats, Request};

use super::{Destination, Outbox, ReceiveQueue, Recipient};
use crate::{Mailbox, Node, SendBuilder};

/// # Messages and queues
impl Node {
    /// Sends a durable message to a name, a [`Did`](overlane_core::Did) or any other [`Destination`]. It returns once the
    /// message is on disk, and has the options and guarantees of [`message`](Self::message).
    ///
    /// Awaiting the builder fails with [`DeliveryError::BadDestination`] if the name is unknown.
    /// Just after a start, a published name first waits until the node is [ready](crate::membership::Members::ready).
    ///
    /// ```
    /// # use overlane_runtime::delivery::to_json;
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let [ann, ben] = overlane_runtime::testing::linked(["ann", "ben"]).await?;
    /// ann.contacts().add("billing", ben.did()).await?;
    /// ann.message_to("billing", "text or bytes").await?;
    /// ann.message_to("billing", to_json(&[("apples", 3)])?).await?;
    /// # Ok(()) }
    /// ```
    pub fn message_to<'a>(
        &self,
        to: impl Into<Destination<'a>>,
        body: impl Into<Bytes>,
    ) -> SendBuilder<'_> {
        SendBuilder::durable(self, Recipient::of(to.into(), self), body.into())
    }

    /// The outbox: batch sends, and the states of sent messages.
    ///
    /// ```
    /// # use overlane_runtime::delivery::*;
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let [ann, ben] = overlane_runtime::testing::linked(["ann", "ben"]).await?;
    /// let batch = ["one", "two"].map(|body| NewMessage::new(body).namespace("jobs"));
    /// let sent = ann.outbox().send(ben.did(), batch.to_vec()).await?;
    /// let last = ann.outbox().status(sent[1].id, Until::Final).await?;
    /// assert_eq!(last.state, SendState::Delivered);
    /// # Ok(()) }
    /// ```
    pub fn outbox(&self) -> Outbox {
        Outbox(self.queues())
    }

    /// The receive queue. To consume messages, use [`receiver`](Self::receiver).
    ///
    /// ```
    /// # use overlane_runtime::delivery::*;
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let [ann, ben] = overlane_runtime::testing::linked(["ann", "ben"]).await?;
    /// # ann.message_to("ben", "???").await?;
    /// ben.receiver().recv().await?.park("not an order").await?;
    ///
    /// let parked = ben.queue().parked(Filter::default(), 10).await?;
    /// assert_eq!(parked[0].reason.as_deref(), Some("not an order"));
    /// ben.queue().settle(vec![parked[0].id], Disposition::Retry).await?; // or `Ack`, to delete it
    /// # Ok(()) }
    /// ```
    pub fn queue(&self) -> ReceiveQueue {
        ReceiveQueue(self.queues())
    }

    /// Depths, ages and counters of the outbox and the receive queue, and whether their store failed.
    ///
    /// # Errors
    /// The node has no queue store, or has shut down.
    pub async fn queue_stats(&self) -> Result<QueueStats, DeliveryError> {
        let mut stats = self
            .queues()
            .ask_with(Request::Stats, |stats: Box<QueueStats>| *stats)
            .await?;
        // Mail that cannot be admitted or decrypted never reaches the receive queue. It belongs to no application.
        if self.grant().is_none()
            && let Ok(lost) = self.seen(|peer| peer.lost_mail_senders()).await
        {
            let senders = &mut stats.unplaced_mail_senders;
            senders.extend(lost);
            senders.sort_unstable();
            senders.dedup();
        }
        Ok(stats)
    }

    /// Inspects and tests the mail that other nodes hold while this one is offline.
    pub fn mailbox(&self) -> Mailbox {
        Mailbox(self.unowned())
    }
}
