//! Requests and replies.

use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use overlane_delivery::{
    DeliveryError, MessageId, NewMessage, REQUEST_TIMEOUT_MAX_MS, Reply, Request, SendStatus,
};
use overlane_host::lifecycle::unsent_request;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::{QueueClient, Recipient, RequestError};

/// How long a request waits for its reply by default.
pub const REQUEST_TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);

/// Options of a request. Awaiting it sends the request and returns the reply, or a
/// [`RequestError`].
///
/// # Cancel safety
/// Dropping the future withdraws an undelivered request. A delivered one may still be handled, and its reply is
/// discarded. In a `select!` loop, pin the future outside the loop.
#[derive(Debug)]
#[must_use = "nothing is sent until this is awaited"]
pub struct RequestBuilder {
    client: QueueClient,
    to: Recipient,
    message: NewMessage,
}

impl RequestBuilder {
    pub(crate) fn new(client: QueueClient, to: Recipient, body: Bytes) -> Self {
        let message = NewMessage::new(body);
        let builder = Self {
            client,
            to,
            message,
        };
        builder.timeout(REQUEST_TIMEOUT_DEFAULT)
    }

    /// Sets how long to wait: 5 seconds by default, an hour at most. After that, no consumer gets
    /// the request.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.message.ttl_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        self
    }

    /// Sets the namespace, which consumers can filter by. The default is `text`.
    pub fn namespace(mut self, namespace: impl Into<String>) -> Self {
        self.message.namespace = namespace.into();
        self
    }

    /// Fails with [`NotSent`](super::RequestError::NotSent) if the request never left this node, so that
    /// [`may_have_run`](super::RequestError::may_have_run) is false for it.
    pub fn report_unsent(mut self) -> Self {
        self.message.reports_unsent = true;
        self
    }

    /// Sets a header.
    pub fn header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.message.headers.insert(name.into(), value.into());
        self
    }

    /// Sets an idempotency key. For 7 days, a repeat fails instead of running again.
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.message.key = Some(key.into());
        self
    }
}

impl IntoFuture for RequestBuilder {
    type Output = Result<Reply, DeliveryError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let turns = self.client.turns();
        match self.to {
            Recipient::Resolved(Err(error)) => Box::pin(std::future::ready(Err(error))),
            // The outbox waits for a dial by itself. After a suspend, only a waiting caller has the link checked.
            Recipient::Resolved(Ok(to)) if !turns.is_blocked(Some(to)) => {
                let reply = self.client.ask::<Reply>(Request::Call(to, self.message));
                if turns.waits.readiness().is_ready {
                    return Box::pin(reply);
                }
                let waits = turns.waits.clone();
                Box::pin(async move {
                    tokio::select! {
                        reply = reply => reply,
                        never = waits.ready().then(|()| std::future::pending()) => never,
                    }
                })
            }
            _ => self.send_in_turn(),
        }
    }
}

impl RequestBuilder {
    /// Waits for its name and its turn, which both count towards the timeout.
    fn send_in_turn(self) -> BoxFuture<'static, Result<Reply, DeliveryError>> {
        let Self {
            client,
            to,
            mut message,
        } = self;
        let mut turn = client.turns().take(to.expected());
        let (caller, submitted) = oneshot::channel();
        let started = Instant::now();
        client
            .runtime()
            .clone()
            .spawn(crate::deadline::inherited(async move {
                let resolved = timeout(Duration::from_millis(message.ttl_ms), async {
                    let to = to.resolve().await;
                    turn.reached().await;
                    to
                });
                let to = match resolved.await {
                    _ if caller.is_closed() => Err(DeliveryError::Closed),
                    _ if !(1..=REQUEST_TIMEOUT_MAX_MS).contains(&message.ttl_ms) => {
                        Err(RequestError::BadTimeout.into())
                    }
                    Ok(to) => to,
                    Err(_) => {
                        let dials = client.turns().waits.readiness().dials;
                        Err(unsent_request(dials, message.reports_unsent).into())
                    }
                };
                let waited_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
                message.ttl_ms = message.ttl_ms.saturating_sub(waited_ms).max(1);
                let _ = caller.send(to.map(|to| client.ask::<Reply>(Request::Call(to, message))));
                drop(turn);
            }));
        Box::pin(async { submitted.await.map_err(|_| DeliveryError::Closed)??.await })
    }
}

/// Submits the reply to request `id`.
pub(super) fn reply(
    client: &QueueClient,
    id: MessageId,
    message: NewMessage,
) -> impl Future<Output = Result<SendStatus, DeliveryError>> + Send + Unpin + use<> {
    let statuses = client.ask::<Vec<SendStatus>>(Request::Reply(id, message));
    statuses.map(|statuses| statuses?.pop().ok_or(DeliveryError::Closed))
}
