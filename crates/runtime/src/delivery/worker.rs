//! Runs a handler for each received message, and settles the message by its result.
//!
//! Invariant: a message is acknowledged only after its handler has returned, and no failure of a
//! handler ends the worker.

use std::fmt::Display;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use overlane_delivery::{DeliveryError, Nack, NewMessage, QueuedMessage};
use tokio::task::JoinSet;

use super::{Received, Receiver};

/// Why a handler did not process its message. `?` turns any error into a retry with backoff.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum HandlerError {
    /// The message is retried, and parked if it keeps failing.
    Retry(Nack),
    /// A request fails at once, and its sender gets this reason. Any other message is retried.
    Reject(String),
}

impl HandlerError {
    /// A retry with backoff.
    pub fn retry(reason: impl Display) -> Self {
        Self::Retry(Nack::because(reason))
    }

    /// An error for the sender of a request.
    pub fn reject(reason: impl Display) -> Self {
        Self::Reject(reason.to_string())
    }
}

impl<E: std::error::Error> From<E> for HandlerError {
    fn from(error: E) -> Self {
        Self::retry(error)
    }
}

/// A handler's result. It answers a request, and is discarded for any other message.
pub trait IntoReply {
    /// The body and the headers of the reply.
    fn into_reply(self) -> NewMessage;
}

impl IntoReply for NewMessage {
    fn into_reply(self) -> NewMessage {
        self
    }
}

impl IntoReply for () {
    fn into_reply(self) -> NewMessage {
        NewMessage::new(Bytes::new())
    }
}

macro_rules! bodies {
    ($($body:ty),*) => {$(
        impl IntoReply for $body {
            fn into_reply(self) -> NewMessage {
                NewMessage::new(self)
            }
        }
    )*};
}

bodies!(Bytes, Vec<u8>, String, &'static str);

/// Passes the messages of a [`Receiver`] to a handler.
#[derive(Debug)]
#[must_use = "a worker receives nothing until it runs"]
pub struct Worker {
    receiver: Receiver,
    concurrency: usize,
    time_limit: Duration,
}

impl Worker {
    /// A worker that handles one message at a time, without a time limit.
    pub fn new(receiver: Receiver) -> Self {
        Self {
            receiver,
            concurrency: 1,
            time_limit: Duration::MAX,
        }
    }

    /// Runs up to this many handlers at once, and at least one. They may finish in any order.
    pub fn concurrency(mut self, handlers: usize) -> Self {
        self.concurrency = handlers.max(1);
        self
    }

    /// Cancels a handler at its first `await` after this time, which counts as a failure.
    pub fn time_limit(mut self, limit: Duration) -> Self {
        self.time_limit = limit;
        self
    }

    /// Handles messages until `stop` resolves or the node shuts down, then lets the running handlers
    /// finish. An error or a panic of a handler is logged and counts as a failure. Dropping this
    /// future cancels the handlers, which counts as their failure too.
    ///
    /// # Errors
    /// As [`Receiver::recv`], except for a shutdown.
    pub async fn run_until<F, R>(
        mut self,
        stop: impl Future,
        mut handler: impl FnMut(QueuedMessage) -> F,
    ) -> Result<(), DeliveryError>
    where
        F: Future<Output = Result<R, HandlerError>> + Send + 'static,
        R: IntoReply,
    {
        let (mut stop, mut jobs) = (pin!(stop), JoinSet::new());
        let prefetch = self.receiver.prefetch;
        let ended = loop {
            let free = self.concurrency - jobs.len();
            self.receiver.prefetch = prefetch.max(free);
            let received = tokio::select! {
                biased;
                _ = &mut stop => break Ok(()),
                Some(_) = jobs.join_next() => continue,
                received = self.receiver.recv(), if free > 0 => received,
            };
            let message = match received {
                Ok(message) => message,
                Err(DeliveryError::Closed) => break Ok(()),
                Err(error) => break Err(error),
            };
            let start = AssertUnwindSafe(|| handler(QueuedMessage::clone(&message)));
            let started = std::panic::catch_unwind(start).map_err(|_| panicked());
            let work = async move { started?.await.map(R::into_reply) };
            jobs.spawn(process(message, Box::pin(work), self.time_limit));
        };
        self.receiver.pause();
        while jobs.join_next().await.is_some() {}
        ended
    }
}

fn panicked() -> HandlerError {
    HandlerError::retry("the handler panicked")
}

async fn process(
    message: Received,
    work: BoxFuture<'static, Result<NewMessage, HandlerError>>,
    limit: Duration,
) {
    let result = match tokio::time::timeout(limit, AssertUnwindSafe(work).catch_unwind()).await {
        Ok(Ok(result)) => result,
        Ok(Err(_)) => Err(panicked()),
        Err(_) => Err(HandlerError::retry(format!(
            "exceeded its time limit of {limit:?}"
        ))),
    };
    let id = message.id;
    let settled = match result {
        Ok(reply) if message.is_request() => message.reply_with(reply).await,
        Ok(_) => message.ack().await,
        Err(HandlerError::Reject(reason)) if message.is_request() => {
            message.reply_error(&reason).await
        }
        Err(HandlerError::Reject(reason)) => retry(message, Nack::because(reason)).await,
        Err(HandlerError::Retry(nack)) => retry(message, nack).await,
    };
    if let Err(error) = settled {
        tracing::warn!(%id, %error, "the result of a handler was not recorded");
    }
}

async fn retry(message: Received, nack: Nack) -> Result<(), DeliveryError> {
    let (id, attempt) = (message.id, message.attempt);
    tracing::warn!(%id, attempt, reason = nack.reason, "a handler failed");
    message.nack(nack).await.map(drop)
}
