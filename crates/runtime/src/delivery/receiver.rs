//! A consumer of the receive queue.

use std::future::poll_fn;
use std::ops::Deref;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::Stream;
use overlane_core::Did;
use overlane_delivery::{
    ConsumerId, DeliveryError, Disposition, Filter, MessageId, QueuedMessage, Request,
};

use super::client::{Pending, QueueClient, Unread};
use crate::Node;

impl Node {
    /// A consumer of the receive queue. Several consumers share the messages.
    pub fn receiver(&self) -> Receiver {
        let client = self.parts().queues.clone();
        let consumer = Arc::new(Consumer {
            id: client.new_consumer(),
            client,
            timed: false,
        });
        Receiver {
            pending: None,
            unread: None,
            consumer,
            filter: Filter::default(),
            prefetch: 1,
            lease_ms: None,
            ended: false,
        }
    }
}

/// Dropping it ends its leases, unless they are timed.
#[derive(Debug)]
struct Consumer {
    id: ConsumerId,
    client: QueueClient,
    timed: bool,
}

impl Drop for Consumer {
    fn drop(&mut self) {
        if !self.timed {
            self.client.post(Request::Close(self.id), None);
        }
    }
}

/// A stream of received messages, in each sender's order. It ends when the node shuts down, or
/// after an error. All of its futures can be dropped without losing a message.
#[derive(Debug)]
pub struct Receiver {
    // Dropped before the consumer, so that messages nobody saw do not count as failed.
    pending: Option<Pending<Unread>>,
    unread: Option<Unread>,
    consumer: Arc<Consumer>,
    filter: Filter,
    prefetch: usize,
    lease_ms: Option<u64>,
    ended: bool,
}

impl Receiver {
    /// Receives only messages in this namespace.
    #[must_use]
    pub fn namespace(mut self, namespace: impl Into<String>) -> Self {
        self.filter.namespace = Some(namespace.into());
        self
    }

    /// Receives only this sender's messages.
    #[must_use]
    pub fn from(mut self, sender: Did) -> Self {
        self.filter.from = Some(sender);
        self
    }

    /// Replaces the whole filter.
    #[must_use]
    pub fn filter(mut self, filter: Filter) -> Self {
        self.filter = filter;
        self
    }

    /// Leases this many messages at a time. More is faster, but a message that fails then comes
    /// again after the others of its batch. The default is 1.
    #[must_use]
    pub fn prefetch(mut self, messages: usize) -> Self {
        self.prefetch = messages;
        self
    }

    /// Redelivers a message that is not acknowledged within this time. By default a lease lasts
    /// until the message or the receiver is dropped.
    #[must_use]
    pub fn lease(mut self, lease: Duration) -> Self {
        self.lease_ms = Some(u64::try_from(lease.as_millis()).unwrap_or(u64::MAX));
        // Untimed leases that are already out must still end with the consumer.
        if let (None, None, Some(consumer)) = (
            &self.pending,
            &self.unread,
            Arc::get_mut(&mut self.consumer),
        ) {
            consumer.timed = true;
        }
        self
    }

    /// Waits for the next message.
    ///
    /// # Errors
    /// The queue store is missing or has failed, or the node has shut down.
    pub async fn recv(&mut self) -> Result<Received, DeliveryError> {
        poll_fn(|cx| self.poll_recv(cx)).await
    }

    /// Leases up to `limit` messages, waiting for the first if `wait` is set. Settle them by id with
    /// [`ReceiveQueue::settle`](super::ReceiveQueue::settle).
    ///
    /// # Errors
    /// As [`recv`](Self::recv).
    pub async fn batch(
        &mut self,
        limit: usize,
        wait: bool,
    ) -> Result<Vec<QueuedMessage>, DeliveryError> {
        if !wait {
            self.pending = None;
        }
        poll_fn(|cx| self.poll_fill(cx, limit, wait)).await?;
        Ok(self
            .unread
            .iter_mut()
            .flat_map(|it| &mut it.messages)
            .take(limit)
            .collect())
    }

    fn poll_fill(
        &mut self,
        cx: &mut Context<'_>,
        limit: usize,
        wait: bool,
    ) -> Poll<Result<(), DeliveryError>> {
        if let Some(namespace) = &self.filter.namespace
            && self.consumer.client.in_sql().contains(namespace)
        {
            let namespace = namespace.clone();
            return Poll::Ready(Err(DeliveryError::RoutedToSql { namespace }));
        }
        if self.unread.as_ref().is_none_or(|it| it.messages.len() == 0) {
            let pending = self.pending.get_or_insert_with(|| {
                let (consumer, filter, lease_ms) =
                    (self.consumer.id, self.filter.clone(), self.lease_ms);
                self.consumer.client.receive(
                    consumer,
                    Request::Receive {
                        consumer,
                        filter,
                        limit,
                        lease_ms,
                        wait,
                    },
                )
            });
            let answer = ready!(Pin::new(pending).poll(cx));
            self.pending = None;
            self.unread = Some(answer?);
        }
        Poll::Ready(Ok(()))
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Result<Received, DeliveryError>> {
        loop {
            ready!(self.poll_fill(cx, self.prefetch, true))?;
            if let Some(message) = self.unread.as_mut().and_then(|it| it.messages.next()) {
                let consumer = Arc::clone(&self.consumer);
                return Poll::Ready(Ok(Received {
                    message,
                    consumer,
                    settled: false,
                }));
            }
        }
    }
}

impl Stream for Receiver {
    type Item = Result<Received, DeliveryError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.ended {
            return Poll::Ready(None);
        }
        let next = ready!(self.poll_recv(cx));
        self.ended = next.is_err();
        Poll::Ready(Some(next).filter(|it| !matches!(it, Err(DeliveryError::Closed))))
    }
}

/// A leased message. Dropping it without [`ack`](Self::ack) counts as a failure: the message comes
/// again, and is parked if it keeps failing.
#[derive(Debug)]
pub struct Received {
    message: QueuedMessage,
    consumer: Arc<Consumer>,
    settled: bool,
}

impl Received {
    /// Removes the message from the queue. The request is submitted at once, and the future resolves
    /// when it is durable; drop the future to go on without waiting.
    pub fn ack(mut self) -> impl Future<Output = Result<(), DeliveryError>> + Send + Unpin + use<> {
        self.settled = true;
        self.consumer
            .client
            .ask_with(self.request(Disposition::Ack), |_: Vec<MessageId>| ())
    }

    fn request(&self, how: Disposition) -> Request {
        Request::Settle(vec![self.message.id], how, Some(self.consumer.id))
    }
}

impl Deref for Received {
    type Target = QueuedMessage;

    fn deref(&self) -> &QueuedMessage {
        &self.message
    }
}

impl Drop for Received {
    fn drop(&mut self) {
        if !self.settled {
            self.consumer
                .client
                .post(self.request(Disposition::Fail), None);
        }
    }
}
