//! Runs a handler for each received message, and settles the message by its result.
//!
//! Invariant: a message is acknowledged only after its handler has returned, and no failure of a
//! handler ends the worker.

use std::any::Any;
use std::error::Error;
use std::fmt::Display;
use std::iter::successors;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use overlane_delivery::{DeliveryError, MessageId, Nack, NewMessage, QueuedMessage};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tracing::Instrument;

use super::jobs::Job;
use super::{Received, Receiver};

/// Why a handler did not process its message. `?` turns any error into a retry with backoff, among them
/// `anyhow::Error`, `Box<dyn Error>` and strings. A request fails at once instead, and its sender does not get the reason.
///
/// Only `Box<dyn Error + Send + Sync>` needs help: `.map_err(HandlerError::retry)?`, or [`retry_on_error`] around the
/// whole handler.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum HandlerError {
    /// The message is retried with backoff. A request is retried only if this has a [delay](Nack::delay).
    Retry(Nack),
    /// A request fails at once, and its sender gets this reason. Any other message is retried.
    Reject(String),
    /// No retry can succeed. A message is parked at once with this reason, and a request fails with it.
    Park(String),
}

impl HandlerError {
    /// A retry with backoff. A request fails at once, and the reason stays on this node.
    pub fn retry(reason: impl Display) -> Self {
        Self::Retry(Nack::because(with_causes(&reason)))
    }

    /// An error for the sender of a request.
    pub fn reject(reason: impl Display) -> Self {
        Self::Reject(final_reason(&reason))
    }

    /// Gives up on a message, such as a malformed one, so that its sender's later messages do not wait for its
    /// retries. [`ReceiveQueue::parked`](super::ReceiveQueue::parked) lists it, and
    /// [`peek_parked`](super::ReceiveQueue::peek_parked) also returns a body of up to 30 KiB.
    ///
    /// The reason includes the causes that `{:#}` shows, as for `anyhow`. The sender of a request does not get those.
    pub fn park(reason: impl Display) -> Self {
        Self::Park(final_reason(&reason))
    }
}

// A bound of `Display` would also cover the `Send + Sync` box, but it would conflict with programs' own conversions.
impl<'a, E: Into<Box<dyn Error + 'a>>> From<E> for HandlerError {
    fn from(error: E) -> Self {
        Self::retry(with_sources(&*error.into()))
    }
}

tokio::task_local! {
    /// Whether the running handler's reason for a failure stays on this node, as it does unless it serves a request.
    static IS_REASON_LOCAL: bool;
}

/// The sources of an error that a reason names. It also ends a chain that is a cycle.
const SOURCES_MAX: usize = 16;

fn with_sources(error: &dyn Error) -> String {
    let mut reason = error.to_string();
    for source in successors(error.source(), |&source| source.source()).take(SOURCES_MAX) {
        let text = source.to_string();
        // Many errors print their source themselves.
        if !reason.contains(&text) {
            reason = format!("{reason}: {text}");
        }
    }
    reason
}

fn with_causes(reason: &dyn Display) -> String {
    let brief = reason.to_string();
    let full = format!("{reason:#}");
    // For other types than errors, such as JSON values, the alternate form is another layout.
    if full.starts_with(&brief) {
        full
    } else {
        brief
    }
}

/// Causes may name paths and queries, so they are logged instead if another node may get the reason.
fn final_reason(reason: &dyn Display) -> String {
    let full = with_causes(reason);
    if IS_REASON_LOCAL
        .try_with(|is_local| *is_local)
        .unwrap_or(false)
    {
        return full;
    }
    let brief = reason.to_string();
    if brief != full {
        tracing::warn!(reason = full, "a handler failed");
    }
    brief
}

/// Adapts a handler that has its own error type, such as `anyhow::Error` or `Box<dyn Error + Send + Sync>`. Each of
/// its errors retries a message, or fails a request.
///
/// ```
/// # use overlane_runtime::delivery::*;
/// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let [ann, ben] = overlane_runtime::testing::linked(["ann", "ben"]).await?;
/// async fn shout(request: QueuedMessage) -> Result<String, Box<dyn std::error::Error + Send + Sync>> {
///     Ok(request.text().ok_or("not text")?.to_uppercase())
/// }
///
/// tokio::spawn(Worker::new(ben.receiver()).run(retry_on_error(shout)));
/// assert_eq!(ann.request("ben", "hello").await?.text(), Some("HELLO"));
/// # Ok(()) }
/// ```
pub fn retry_on_error<F, R, E>(
    mut handler: impl FnMut(QueuedMessage) -> F,
) -> impl FnMut(QueuedMessage) -> BoxFuture<'static, Result<R, HandlerError>>
where
    F: Future<Output = Result<R, E>> + Send + 'static,
    E: Display,
{
    move |message| {
        let work = handler(message);
        Box::pin(async move {
            work.await
                .map_err(|error| HandlerError::retry(format_args!("{error:#}")))
        })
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

/// Passes the messages of a [`Receiver`] to a handler, and settles each by the handler's result.
///
/// `Ok` acknowledges the message, and its [value](IntoReply) answers a request. A [`HandlerError`] retries, rejects
/// or parks it. A worker does not keep its node alive: if the last [`Node`](crate::Node) is dropped, it logs a
/// warning and ends.
///
/// With the receiver's [`prefetch`](Receiver::prefetch), the messages that were leased together are acknowledged
/// together. A crash repeats them all.
///
/// ```
/// # use overlane_runtime::delivery::*;
/// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let [ann, ben] = overlane_runtime::testing::linked(["ann", "ben"]).await?;
/// let worker = Worker::new(ben.receiver().namespace("sum")).concurrency(8);
/// tokio::spawn(worker.run(|request| async move {
///     let numbers: Vec<i32> = request.json().map_err(HandlerError::park)?;
///     Ok(to_json(&numbers.iter().sum::<i32>())?)
/// }));
///
/// let reply = ann.request("ben", to_json(&[1, 2, 3])?).namespace("sum").await?;
/// assert_eq!(reply.json::<i32>()?, 6);
/// ben.shutdown().await; // lets running handlers finish, and ends the worker
/// # Ok(()) }
/// ```
///
/// # State
/// Each call of the handler becomes a task, which must own what it uses. Clone the state in the closure, and move the
/// clone into an `async` block. An `async |message|` closure that captures anything does not compile.
///
/// ```
/// # use overlane_runtime::delivery::*;
/// # use std::sync::{Arc, atomic::{AtomicU32, Ordering}};
/// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let [ann, ben] = overlane_runtime::testing::linked(["ann", "ben"]).await?;
/// let visits = Arc::new(AtomicU32::new(0));
/// tokio::spawn(Worker::new(ben.receiver()).run(move |_request| {
///     let visits = visits.clone();
///     async move { Ok(to_json(&visits.fetch_add(1, Ordering::Relaxed))?) }
/// }));
///
/// ann.request("ben", "").await?;
/// assert_eq!(ann.request("ben", "").await?.json::<u32>()?, 1);
/// # Ok(()) }
/// ```
///
/// Handlers run in the `tracing` span that is current where the worker's future runs.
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

    /// Handles messages until the node shuts down; otherwise like [`run_until`](Self::run_until).
    ///
    /// # Errors
    /// As [`Receiver::recv`], except for a shutdown.
    pub async fn run<F, R>(
        self,
        handler: impl FnMut(QueuedMessage) -> F,
    ) -> Result<(), DeliveryError>
    where
        F: Future<Output = Result<R, HandlerError>> + Send + 'static,
        R: IntoReply,
    {
        self.run_until(std::future::pending::<()>(), handler).await
    }

    /// Handles messages until `stop` resolves or the node shuts down, then waits for the running
    /// handlers. An error or a panic of a handler is logged and counts as a failure.
    ///
    /// After `stop`, the handlers have all the time that they need. A [shutdown](crate::Node::shutdown) records
    /// their results only within its [grace period](crate::NodeBuilder::shutdown_grace), and then cancels them.
    ///
    /// # Cancel safety
    /// Dropping this future cancels the running handlers, which counts as their failure. Pass the other branch of a
    /// `select!` as `stop` instead.
    ///
    /// # Errors
    /// As [`Receiver::recv`], except for a shutdown.
    pub async fn run_until<F, R>(
        self,
        stop: impl Future,
        mut handler: impl FnMut(QueuedMessage) -> F,
    ) -> Result<(), DeliveryError>
    where
        F: Future<Output = Result<R, HandlerError>> + Send + 'static,
        R: IntoReply,
    {
        let (mut stop, mut running) = (pin!(stop), Running::new(self));
        let error = loop {
            let next = tokio::select! {
                biased;
                _ = &mut stop => break None,
                next = running.next() => next,
            };
            match next {
                Ok((message, job)) => running.start(message, job, &mut |message| {
                    let work = handler(message);
                    Box::pin(async move { work.await.map(R::into_reply) })
                }),
                Err(error) => break Some(error),
            }
        };
        running.finish(error).await
    }
}

type Work = BoxFuture<'static, Result<NewMessage, HandlerError>>;

/// The part of a running worker that does not depend on its handler's type, and so is compiled once.
struct Running {
    worker: Worker,
    prefetch: usize,
    tasks: JoinSet<()>,
    handled: Arc<Handled>,
}

/// The prefetched messages whose handlers have succeeded. Their jobs make a shutdown wait for the acknowledgement.
#[derive(Default)]
struct Handled(Mutex<Vec<(Received, Job)>>);

impl Handled {
    fn add(&self, message: Received, job: Job) {
        let mut handled = self.0.lock();
        handled.push((message, job));
    }

    /// Begins to acknowledge them. The future ends when that is durable.
    fn acknowledge(&self) -> Option<impl Future<Output = ()> + Send + use<>> {
        let mut handled = self.0.lock();
        let (messages, jobs): (Vec<_>, Vec<_>) = handled.drain(..).unzip();
        let acknowledged = Received::ack_all(messages)?;
        Some(async move {
            if let Err(error) = acknowledged.await {
                tracing::warn!(messages = jobs.len(), %error, "the results of handlers were not recorded");
            }
            drop(jobs);
        })
    }
}

/// Dropping a worker fails only the handlers that still run.
impl Drop for Handled {
    fn drop(&mut self) {
        drop(self.acknowledge());
    }
}

impl Running {
    fn new(worker: Worker) -> Self {
        Self {
            prefetch: worker.receiver.prefetch,
            worker,
            tasks: JoinSet::new(),
            handled: Arc::default(),
        }
    }

    /// Waits for the running handlers, and records each result at once.
    async fn join_all(&mut self) {
        loop {
            self.tasks.extend(self.handled.acknowledge());
            if self.tasks.join_next().await.is_none() {
                return;
            }
        }
    }

    /// Waits for a free slot and a message. During a shutdown, it waits for the end of that instead.
    fn next(&mut self) -> BoxFuture<'_, Result<(Received, Job), DeliveryError>> {
        Box::pin(async move {
            let receiver = &mut self.worker.receiver;
            let client = receiver.client().clone();
            loop {
                if !receiver.has_prefetched() {
                    self.tasks.extend(self.handled.acknowledge());
                }
                let free = self.worker.concurrency.saturating_sub(self.tasks.len());
                receiver.prefetch = self.prefetch.max(free);
                let message = tokio::select! {
                    biased;
                    Some(_) = self.tasks.join_next() => continue,
                    () = client.jobs().shutdown_begun() => break,
                    received = receiver.recv(), if free > 0 => received?,
                };
                if let Some(job) = Job::begin(&client) {
                    return Ok((message, job));
                }
                let mut unread = Nack::default();
                unread.unread = true;
                drop(message.nack(unread));
            }
            receiver.pause();
            tokio::select! {
                () = self.join_all() => client.jobs().shutdown_ended().await,
                () = client.jobs().shutdown_ended() => {}
            }
            Err(client.closed())
        })
    }

    fn start(
        &mut self,
        message: Received,
        job: Job,
        handler: &mut dyn FnMut(QueuedMessage) -> Work,
    ) {
        let start = AssertUnwindSafe(|| handler(QueuedMessage::clone(&message)));
        let is_local = !message.is_request();
        let work = IS_REASON_LOCAL
            .sync_scope(is_local, || std::panic::catch_unwind(start))
            .unwrap_or_else(|panic| Box::pin(std::future::ready(Err(panicked(&*panic, &message)))));
        let limit = self.worker.time_limit;
        let handled = (self.prefetch > 1).then(|| Arc::clone(&self.handled));
        let task = async move {
            let Some(message) = job.run(process(message, work, limit)).await else {
                return;
            };
            match handled {
                Some(handled) => handled.add(message, job),
                None => note_settled(message.id, message.ack().await),
            }
        };
        self.tasks.spawn(task.in_current_span());
    }

    fn finish(
        mut self,
        error: Option<DeliveryError>,
    ) -> BoxFuture<'static, Result<(), DeliveryError>> {
        self.worker.receiver.pause();
        if error.is_some() && self.worker.receiver.client().jobs().was_dropped() {
            tracing::warn!(
                "a worker ends because the last handle to its node was dropped; keep a Node while it runs"
            );
        }
        Box::pin(async move {
            self.join_all().await;
            drop(self.worker);
            error
                .filter(|error| *error != DeliveryError::Closed)
                .map_or(Ok(()), Err)
        })
    }
}

/// As with the causes of an error, the text of a request's panic goes only to the log.
fn panicked(panic: &(dyn Any + Send), message: &QueuedMessage) -> HandlerError {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    if let Some(text) = formatted.or_else(|| panic.downcast_ref::<&str>().copied()) {
        if !message.is_request() {
            return HandlerError::retry(format_args!("the handler panicked: {text}"));
        }
        tracing::warn!(id = %message.id, text, "a handler panicked");
    }
    HandlerError::retry("the handler panicked")
}

/// Runs the handler, and settles the message, unless it only needs an acknowledgement. Such a message is returned.
async fn process(message: Received, work: Work, limit: Duration) -> Option<Received> {
    let work = IS_REASON_LOCAL.scope(!message.is_request(), work);
    let result = match tokio::time::timeout(limit, AssertUnwindSafe(work).catch_unwind()).await {
        Ok(Ok(result)) => result,
        Ok(Err(panic)) => Err(panicked(&*panic, &message)),
        Err(_) => Err(HandlerError::retry(format!(
            "exceeded its time limit of {limit:?}"
        ))),
    };
    let id = message.id;
    let settled = match result {
        Ok(reply) if message.is_request() => message.reply_with(reply).await,
        Ok(_) => return Some(message),
        Err(HandlerError::Reject(reason) | HandlerError::Park(reason)) if message.is_request() => {
            message.reply_error(&reason).await
        }
        Err(HandlerError::Reject(reason)) => retry(message, Nack::because(reason)).await,
        Err(HandlerError::Park(reason)) => message.park(&reason).await.map(drop),
        Err(HandlerError::Retry(nack)) => retry(message, nack).await,
    };
    note_settled(id, settled);
    None
}

fn note_settled(id: MessageId, settled: Result<(), DeliveryError>) {
    if let Err(error) = settled {
        tracing::warn!(%id, %error, "the result of a handler was not recorded");
    }
}

async fn retry(message: Received, nack: Nack) -> Result<(), DeliveryError> {
    let (id, attempt) = (message.id, message.attempt);
    tracing::warn!(%id, attempt, reason = nack.reason, "a handler failed");
    message.nack(nack).await.map(drop)
}
