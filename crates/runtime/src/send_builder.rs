//! The one builder behind every way to send.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use overlane_core::Did;
use overlane_core::transaction::Message;
use overlane_peer::inbox::InboxError;
use overlane_peer::{Outgoing, Receipt, SendError, SendId};
use tokio::sync::{oneshot, watch};

use crate::delivery::{DeliveryError, NewMessage, Recipient, SendHandle};
use crate::runtime::{ArrivedReply, Posted, SendWaiter};
use crate::{Node, Progress, Sealing, Sending, SentMail};

/// Options of one send. `What` is a durable message by default, or a [`Single`] or [`Presigned`]
/// transaction, which bypass the outbox.
///
/// # Cancel safety
/// A durable message is accepted as a whole or not at all, and is usually accepted once the future has been polled.
/// Dropping the future does not take it back. Set a [`key`](Self::key) to repeat a cancelled send without a duplicate.
#[derive(Debug)]
#[must_use = "nothing is sent until this is awaited"]
pub struct SendBuilder<'n, What = NewMessage> {
    node: &'n Node,
    to: Did,
    /// The destination of a durable message. `to` is then a placeholder.
    recipient: Option<Recipient>,
    what: What,
}

/// One transaction that is signed once and never retransmitted.
#[derive(Debug)]
pub struct Single<'m> {
    message: Message<'m>,
    sealing: Sealing,
    in_run: bool,
    progress: Option<watch::Sender<Progress>>,
}

/// A transaction that was signed earlier.
#[derive(Debug)]
pub struct Presigned {
    signed: Bytes,
    via: Option<Did>,
}

impl<'n> SendBuilder<'n> {
    pub(crate) fn durable(node: &'n Node, to: Recipient, body: Bytes) -> Self {
        Self {
            node,
            recipient: Some(to),
            to: node.did(),
            what: NewMessage::new(body),
        }
    }

    /// Sets the namespace, which consumers can filter by. The default is `text`.
    pub fn namespace(mut self, namespace: impl Into<String>) -> Self {
        self.what.namespace = namespace.into();
        self
    }

    /// Sets the name to save the body under, such as `photo.jpg`: one path component of at most
    /// 255 bytes.
    pub fn file_name(mut self, name: impl Into<String>) -> Self {
        self.what.file_name = Some(name.into());
        self
    }

    /// Sets a header, which is sealed with the body.
    pub fn header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.what.headers.insert(name.into(), value.into());
        self
    }

    /// Sets an idempotency key. For 7 days, a send with the same key, destination and content returns
    /// the first message, and one with other content fails.
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.what.key = Some(key.into());
        self
    }

    /// Sets how long the message is retransmitted: 7 days by default, 30 at most.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.what = self.what.ttl(ttl);
        self
    }

    /// Gives the message a transaction of its own, and so its own digest.
    pub fn alone(mut self) -> Self {
        self.what.alone = true;
        self
    }
}

impl IntoFuture for SendBuilder<'_> {
    type Output = Result<SendHandle, DeliveryError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let to = self.recipient.unwrap_or(Recipient::Resolved(Ok(self.to)));
        Box::pin(self.node.outbox().send_one(to, self.what))
    }
}

impl<What> SendBuilder<'_, What> {
    /// Waits for queue capacity, then hands the send to the driver.
    async fn submit(
        &self,
        bytes: u64,
        posted: impl FnOnce(SendId, SendWaiter) -> Posted,
    ) -> Result<Sending, SendError> {
        let permit = self.node.parts().permits.take(self.to, bytes).await;
        self.node.give(permit.ok_or(SendError::Closed)?, posted)
    }

    async fn submit_held(
        &self,
        bytes: u64,
        posted: impl FnOnce(SendId, SendWaiter, ArrivedReply) -> Posted,
    ) -> Result<SentMail, SendError> {
        let (reply, arrival) = oneshot::channel();
        let receipt = self
            .submit(bytes, |id, awaited| posted(id, awaited, reply))
            .await?
            .await?;
        let arrived = arrival.await.unwrap_or(Err(InboxError::Closed));
        Ok(SentMail { receipt, arrived })
    }
}

impl<'n, 'm> SendBuilder<'n, Single<'m>> {
    pub(crate) fn single(node: &'n Node, to: Did, message: Message<'m>) -> Self {
        let what = Single {
            message,
            sealing: Sealing::Sealed,
            in_run: false,
            progress: None,
        };
        Self {
            node,
            to,
            recipient: None,
            what,
        }
    }

    /// Sets whether an application message is sealed. It is by default.
    pub fn sealing(mut self, sealing: Sealing) -> Self {
        self.what.sealing = sealing;
        self
    }

    /// Reports how much of a large message a link has taken.
    pub fn progress(mut self, progress: watch::Sender<Progress>) -> Self {
        self.what.progress = Some(progress);
        self
    }

    /// Lets the transaction share one signature with the others that wait for its link, which makes a stream of them
    /// much cheaper at both ends. It never waits for others, and a tab still gets single signatures.
    ///
    /// [`Receipt::signed`] may then be empty, so the transaction cannot be resent. [`sign`](Self::sign) and
    /// [`or_hold`](Self::or_hold) need those bytes, and ignore this option.
    pub fn in_run(mut self) -> Self {
        self.what.in_run = true;
        self
    }

    fn outgoing(&self) -> Result<Outgoing, SendError> {
        let outgoing = self
            .node
            .outgoing(self.to, &self.what.message, self.what.sealing)?;
        Ok(if self.what.in_run {
            outgoing.in_run()
        } else {
            outgoing
        })
    }

    /// Waits for queue capacity and returns a cancellable handle.
    pub async fn start(self) -> Result<Sending, SendError> {
        self.node
            .send_outgoing(self.outgoing()?, self.what.progress)
            .await
    }

    /// Like [`start`](Self::start), but fails with [`SendError::TooManyPending`] instead of waiting.
    /// The message follows the earlier ones of its stream, whether or not the [`Sending`] is awaited.
    pub fn try_start(self) -> Result<Sending, SendError> {
        let outgoing = self.outgoing()?;
        let permit = self
            .node
            .parts()
            .permits
            .take_now(self.to, outgoing.data_bytes());
        let posted = |id, awaited| Posted::Send(id, outgoing, self.what.progress, awaited);
        self.node
            .give(permit.ok_or(SendError::TooManyPending)?, posted)
    }

    /// Sends, and waits until the destination confirms the transaction or mail holders keep it. Only application
    /// messages can be held, and mail is lost if it expires or is evicted.
    ///
    /// # Errors
    /// [`SendError`] if nothing was sent. Later failures are in [`SentMail::arrived`], and the message may then still
    /// arrive.
    pub async fn or_hold(self) -> Result<SentMail, SendError> {
        let outgoing = self.outgoing()?;
        self.submit_held(outgoing.data_bytes(), |id, awaited, reply| {
            Posted::SendOrHold(id, outgoing, awaited, reply)
        })
        .await
    }

    /// Signs without sending, so that the bytes can be saved first. Send them soon with
    /// [`Node::presigned`]: they go stale after 32 later transactions to the same destination.
    pub async fn sign(self) -> Result<Receipt, SendError> {
        let outgoing = self.outgoing()?;
        self.submit(outgoing.data_bytes(), |id, awaited| {
            Posted::Sign(id, outgoing, awaited)
        })
        .await?
        .await
    }
}

impl<'n> IntoFuture for SendBuilder<'n, Single<'n>> {
    type Output = Result<Receipt, SendError>;
    type IntoFuture = BoxFuture<'n, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { self.start().await?.await })
    }
}

impl<'n> SendBuilder<'n, Presigned> {
    pub(crate) fn presigned(node: &'n Node, signed: Bytes) -> Self {
        // The peer reads the destination from the bytes; until then they share one queue.
        let what = Presigned { signed, via: None };
        Self {
            node,
            to: node.did(),
            recipient: None,
            what,
        }
    }

    /// Hands the transaction to this linked peer instead of routing it.
    pub fn via(mut self, peer: Did) -> Self {
        (self.to, self.what.via) = (peer, Some(peer));
        self
    }

    /// Waits for queue capacity and returns a cancellable handle.
    pub async fn start(self) -> Result<Sending, SendError> {
        let (signed, via) = (self.what.signed.clone(), self.what.via);
        self.submit(signed.len() as u64, |id, awaited| {
            Posted::Offer(id, signed, via, awaited)
        })
        .await
    }

    /// Routes the transaction, and waits until the destination confirms it or mail holders keep it.
    pub async fn or_hold(self) -> Result<SentMail, SendError> {
        let signed = self.what.signed.clone();
        self.submit_held(signed.len() as u64, |id, awaited, reply| {
            Posted::OfferOrHold(id, signed, awaited, reply)
        })
        .await
    }
}

impl<'n> IntoFuture for SendBuilder<'n, Presigned> {
    type Output = Result<Receipt, SendError>;
    type IntoFuture = BoxFuture<'n, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { self.start().await?.await })
    }
}
