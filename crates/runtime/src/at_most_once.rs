//! The methods of [`Node`] that bypass the queues' guarantees.

use std::time::Duration;

use bytes::Bytes;
use overlane_core::Did;
use overlane_core::identity::Verified;
use overlane_core::receipt::AdmissionReceipt;
use overlane_core::transaction::Message;
use overlane_peer::{Admission, Receipt};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::error::NodeError;
use crate::node::Node;
use crate::runtime::Command;
use crate::{Messages, Presigned, SendBuilder, Single};

/// How long to wait for a receipt before requesting it again.
const ASK_AGAIN: Duration = Duration::from_secs(2);

/// # At-most-once messages
///
/// These methods bypass the queues' guarantees. Use them only where a lost message does no harm.
impl Node {
    /// Can lose the message, and encrypts only `Message::Application`; use [`message`](Self::message) instead.
    ///
    /// Sends one transaction without the outbox: it arrives at most once. Awaiting the builder waits for queue
    /// capacity, the destination's key, its rate limit and a sequence number, and returns once a link has the
    /// transaction. The [`Receipt`] is no proof of delivery. An error before signing uses no sequence number.
    ///
    /// # Cancel safety
    /// Dropping the future while it waits for queue capacity sends nothing. After that, the message is sent anyway.
    pub fn transaction<'m>(&self, to: Did, message: Message<'m>) -> SendBuilder<'_, Single<'m>> {
        SendBuilder::single(self, to, message)
    }

    /// Can lose the message, and adds no encryption; use [`message`](Self::message) instead.
    ///
    /// Sends the bytes of [`Receipt::signed`]. The destination admits them at most once: it refuses them if it has
    /// admitted a copy, if their signature has expired, or if they are below its replay window.
    pub fn presigned(&self, signed: impl Into<Bytes>) -> SendBuilder<'_, Presigned> {
        SendBuilder::presigned(self, signed.into())
    }

    /// Requests the destination's signed proof that it has admitted a transaction and recorded it
    /// on disk.
    ///
    /// Returns `None` on timeout: the transaction was refused, has not arrived, or has left the
    /// replay window. Dropping the future only stops waiting.
    ///
    /// # Errors
    /// [`NodeError::Closed`].
    pub async fn receipt(
        &self,
        sent: &Receipt,
        within: Duration,
    ) -> Result<Option<Verified<AdmissionReceipt>>, NodeError> {
        let of = Admission {
            stream: sent.stream,
            sequence: sent.sequence,
            digest: sent.digest,
        };
        let deadline = Instant::now() + within;
        let commands = &self.parts().commands;
        while Instant::now() < deadline {
            let (reply, answer) = oneshot::channel();
            let asked = commands.send(Command::Receipt(of, reply)).await;
            asked.map_err(|_| NodeError::Closed)?;
            let until = deadline.min(Instant::now() + ASK_AGAIN);
            match timeout_at(until, answer).await {
                Ok(Ok(receipt)) => return Ok(Some(*receipt)),
                // The limit on awaited receipts is reached, so retry later.
                Ok(Err(_)) => tokio::time::sleep_until(until).await,
                Err(_) => {}
            }
        }
        let given_up = commands.send(Command::NoReceipt(of)).await;
        given_up.map_err(|_| NodeError::Closed)?;
        Ok(None)
    }

    /// Loses a message if the program fails on it; use [`receiver`](Self::receiver) instead.
    ///
    /// Returns an at-most-once reader of admitted messages. All readers share one queue.
    pub fn messages(&self) -> Messages {
        self.parts().messages.clone()
    }
}
