//! A consumer of the receive queue.

use std::future::poll_fn;
use std::ops::Deref;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use futures_util::future::BoxFuture;
use overlane_core::Did;
use overlane_delivery::{
    ConsumerId, DeliveryError, Disposition, Filter, MessageId, Nack, NewMessage, Outlook,
    QueuedMessage, Request,
};

use super::client::{Pending, QueueClient, Unread};
use super::leasing::{Demand, Leasing, RESERVATION};

/// Dropping it ends its leases, unless they are timed.
#[derive(Debug)]
struct Consumer {
    id: ConsumerId,
    client: QueueClient,
    keeps_leases: AtomicBool,
    /// A message has failed since the last one was handed out.
    failed: AtomicBool,
}

impl Drop for Consumer {
    fn drop(&mut self) {
        if !*self.keeps_leases.get_mut() {
            self.client.post(Request::Close(self.id), None);
        }
    }
}

/// A stream of received messages, in each sender's order. It ends when the node shuts down, or
/// after an error. Its futures, and the receiver itself, can be dropped at any time: a message that the program
/// has not seen is never lost, and counts as no failure.
#[derive(Debug)]
pub struct Receiver {
    // Dropped before the consumer, so that unread messages do not count as failed.
    pending: Option<Leasing>,
    unread: Option<Unread>,
    consumer: Arc<Consumer>,
    filter: Filter,
    pub(super) prefetch: usize,
    lease_ms: Option<u64>,
    /// Doubles whenever an answer went to another receiver, so that one which is polled rarely gets its share.
    reservation: Duration,
    ended: bool,
}

impl Receiver {
    pub(crate) fn new(client: QueueClient) -> Self {
        let consumer = Arc::new(Consumer {
            id: client.new_consumer(),
            client,
            keeps_leases: AtomicBool::new(false),
            failed: AtomicBool::new(false),
        });
        Self {
            pending: None,
            unread: None,
            consumer,
            filter: Filter::default(),
            prefetch: 1,
            lease_ms: None,
            reservation: RESERVATION,
            ended: false,
        }
    }

    /// Receives only messages in this namespace. `tele.*` selects `tele` and every namespace below it.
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

    /// Names it in the queue's [activity](super::ReceiveQueue::activity).
    pub fn id(&self) -> ConsumerId {
        self.consumer.id
    }

    /// The filter of later requests.
    pub fn filter_mut(&mut self) -> &mut Filter {
        &mut self.filter
    }

    /// Continues with a sender's later messages while one waits for a retry.
    #[must_use]
    pub fn unordered(mut self) -> Self {
        self.filter.unordered = true;
        self
    }

    /// Waits while this many messages are leased and not settled.
    #[must_use]
    pub fn max_unacked(mut self, messages: usize) -> Self {
        self.filter.max_unacked = Some(messages.max(1));
        self
    }

    /// Leases this many messages at a time, which is faster. When one fails, the rest return to the
    /// queue to keep their order. The default is 1.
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
            *consumer.keeps_leases.get_mut() = true;
        }
        self
    }

    /// Waits for the next message.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let [ann, ben] = overlane_runtime::testing::linked(["ann", "ben"]).await?;
    /// # ann.message_to("ben", "hello").await?;
    /// let mut receiver = ben.receiver();
    /// let mut tick = tokio::time::interval(std::time::Duration::from_millis(1));
    /// let message = loop {
    ///     tokio::select! {
    ///         message = receiver.recv() => break message?,
    ///         _ = tick.tick() => {}
    ///     }
    /// };
    /// message.ack().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Cancel safety
    /// Keeps its progress: the next call continues the same request. If that call does not come soon and
    /// another receiver wants the message, the other one gets it. [`pause`](Self::pause) ends the request at once.
    ///
    /// # Errors
    /// The queue store is missing or has failed, or the node has shut down.
    pub async fn recv(&mut self) -> Result<Received, DeliveryError> {
        poll_fn(|cx| self.poll_recv(cx)).await
    }

    /// Leases up to `limit` messages, waiting for the first if `wait` is set. Settle them by id with
    /// [`ReceiveQueue::settle`](super::ReceiveQueue::settle).
    ///
    /// # Cancel safety
    /// Keeps its progress as [`recv`](Self::recv) does, except that a call without `wait` starts anew.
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
            .flat_map(|it| std::iter::from_fn(move || it.pop()))
            .take(limit)
            .collect())
    }

    /// Waits until the node has read its inbox, and the subscriptions that this receiver selects have synced. Only then does
    /// an empty queue mean that nothing waits, so begin an idle limit after it. Returns `false` if no server is answering, or
    /// the time has run out.
    ///
    /// It takes time only after a start, a lost link or a suspend: at most 3 seconds if no server answers, and 10 if one
    /// does. A subscription may take 5 seconds more.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = overlane_runtime::testing::node().await?;
    /// let mut receiver = node.receiver();
    /// receiver.caught_up().await;
    /// while let Ok(message) = tokio::time::timeout(Duration::from_millis(500), receiver.recv()).await {
    ///     message?.ack().await?;
    /// }
    /// # Ok(()) }
    /// ```
    pub fn caught_up(&self) -> impl Future<Output = bool> + Send + use<> {
        self.consumer.client.caught_up(&self.filter)
    }

    /// How many messages it holds, and when its next retry is due. The request is submitted at once.
    pub fn outlook(
        &self,
    ) -> impl Future<Output = Result<Outlook, DeliveryError>> + Send + Unpin + use<> {
        let (client, filter) = (&self.consumer.client, self.filter.clone());
        client.ask(Request::Outlook(self.consumer.id, filter))
    }

    /// Stops waiting, and returns the prefetched messages to the queue without counting an attempt.
    pub fn pause(&mut self) {
        (self.pending, self.unread) = (None, None);
    }

    /// Lets its leases last until they are settled or the node stops, so that dropping it during a
    /// shutdown counts no failure.
    pub fn keep_leases(&self) {
        self.consumer.keeps_leases.store(true, Ordering::Relaxed);
    }

    /// Whether the next message is here already. A request does not count, because it may expire before it is taken.
    pub(super) fn has_prefetched(&self) -> bool {
        let is_held_back = self.consumer.failed.load(Ordering::Relaxed) && !self.filter.unordered;
        let mut unread = self.unread.iter().flat_map(|it| it.messages.as_slice());
        !is_held_back && unread.any(|message| message.timeout_ms.is_none())
    }

    pub(super) fn client(&self) -> &QueueClient {
        &self.consumer.client
    }

    fn poll_fill(
        &mut self,
        cx: &mut Context<'_>,
        limit: usize,
        wait: bool,
    ) -> Poll<Result<(), DeliveryError>> {
        if let Some(namespace) = &self.filter.namespace
            && (self.consumer.client.in_sql().iter())
                .any(|route| overlane_delivery::matches(route, namespace))
        {
            let namespace = namespace.clone();
            return Poll::Ready(Err(DeliveryError::RoutedToSql { namespace }));
        }
        while self
            .unread
            .as_ref()
            .is_none_or(|unread| unread.messages.len() == 0)
        {
            let pending = self.pending.get_or_insert_with(|| {
                let demand = Demand {
                    consumer: self.consumer.id,
                    filter: self.filter.clone(),
                    limit,
                    lease_ms: self.lease_ms,
                    wait,
                    reservation: self.reservation,
                };
                Leasing::start(&self.consumer.client, demand)
            });
            let answer = ready!(Pin::new(pending).poll(cx));
            self.pending = None;
            self.unread = answer?;
            if self.unread.is_some() {
                self.reservation = RESERVATION;
                break;
            }
            self.reservation *= 2;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Result<Received, DeliveryError>> {
        if self.consumer.failed.swap(false, Ordering::Relaxed) && !self.filter.unordered {
            self.unread = None;
        }
        loop {
            ready!(self.poll_fill(cx, self.prefetch, true))?;
            if let Some(message) = self.unread.as_mut().and_then(Unread::pop) {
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
/// again with backoff, and its sender's later messages in that namespace wait for it. A request fails at once.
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

    /// Answers a [request](QueuedMessage::is_request) and acknowledges it in the same commit. Like
    /// [`ack`](Self::ack), this is submitted at once. It fails if the sender has stopped waiting. If the reply is too
    /// large, the request fails too.
    pub fn reply(self, body: impl Into<Bytes>) -> BoxFuture<'static, Result<(), DeliveryError>> {
        self.reply_with(NewMessage::new(body))
    }

    /// Like [`reply`](Self::reply), but the request fails with this reason.
    pub fn reply_error(self, reason: &str) -> BoxFuture<'static, Result<(), DeliveryError>> {
        self.reply_with(NewMessage::failure(reason))
    }

    /// Like [`reply`](Self::reply), with the body and the headers of this message.
    pub fn reply_with(
        mut self,
        reply: NewMessage,
    ) -> BoxFuture<'static, Result<(), DeliveryError>> {
        self.settled = true;
        let (client, lease) = (self.consumer.client.clone(), self.message.lease);
        let replied = super::request::reply(&client, lease.id(), reply);
        Box::pin(async move {
            replied.await.map(drop).inspect_err(|error| {
                let nack = Nack::because(error.to_string().as_str());
                client.post(Request::Nack(vec![lease], nack), None);
            })
        })
    }

    /// Parks a message that no retry can help, so that later messages do not wait for it.
    /// [`ReceiveQueue::parked`](super::ReceiveQueue::parked) lists it with this reason. Otherwise like
    /// [`nack`](Self::nack).
    pub fn park(
        self,
        reason: &str,
    ) -> impl Future<Output = Result<bool, DeliveryError>> + Send + Unpin + use<> {
        self.nack(Nack::because(reason).park())
    }

    /// Returns the message for a retry, like [`ack`](Self::ack) at once. Resolves to `false` if its
    /// lease had already ended, in which case nothing changes.
    pub fn nack(
        mut self,
        nack: Nack,
    ) -> impl Future<Output = Result<bool, DeliveryError>> + Send + Unpin + use<> {
        self.settled = true;
        self.consumer.failed.store(true, Ordering::Relaxed);
        self.ask_applied(Request::Nack(vec![self.message.lease], nack))
    }

    /// Lets a timed lease end this long from now. Resolves to `false` if it had already ended.
    pub fn extend(
        &self,
        lease: Duration,
    ) -> impl Future<Output = Result<bool, DeliveryError>> + Send + Unpin + use<> {
        let lease_ms = u64::try_from(lease.as_millis()).unwrap_or(u64::MAX);
        self.ask_applied(Request::Extend(vec![self.message.lease], lease_ms))
    }

    /// Acknowledges messages of one receiver in one commit, even if the result is dropped.
    pub(super) fn ack_all(mut messages: Vec<Self>) -> Option<Pending<()>> {
        let consumer = Arc::clone(&messages.first()?.consumer);
        let mut ids = Vec::with_capacity(messages.len());
        for message in &mut messages {
            message.settled = true;
            ids.push(message.id);
        }
        let request = Request::Settle(ids, Disposition::Ack, Some(consumer.id));
        Some(consumer.client.ask_with(request, |_: Vec<MessageId>| ()))
    }

    fn ask_applied(&self, request: Request) -> Pending<bool> {
        let applied = |missed: Vec<MessageId>| missed.is_empty();
        self.consumer.client.ask_with(request, applied)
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
            self.consumer.failed.store(true, Ordering::Relaxed);
            let nack = Request::Nack(vec![self.message.lease], Nack::default());
            self.consumer.client.post(nack, None);
        }
    }
}
