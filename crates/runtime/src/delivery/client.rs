//! Requests to the queues' store worker.

use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use overlane_core::{Coded, Did};
use overlane_delivery::{
    App, ConsumerId, DeliveryError, Disposition, Filter, Grant, MessageId, NewMessage, QueueStats,
    QueuedMessage, Request, RequestId, Response, SendStatus, Tally, matches,
};
use overlane_home::HomeDir;
use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::jobs::Jobs;
use super::leasing::Answers;
use super::ordered_permits::OrderedPermits;
use super::turns::Turns;
use crate::deadline::{Deadline, bounded, inherited};
use crate::groups::SubscriptionSyncs;
use crate::runtime::{QueueInput, Reply, Worker};

/// The byte budget of bodies submitted to the outbox and not yet accepted. Further senders wait.
const SUBMITTED_MAX_BYTES: u32 = 32 << 20;

/// The overhead that each message counts towards that budget.
const MESSAGE_BYTES: usize = 256;

/// A send without an answer after this long may be waiting for its destination.
const HELD_AFTER: Duration = Duration::from_millis(50);

/// What these messages count towards the budget of submissions.
pub(super) fn submitted_bytes(messages: &[NewMessage]) -> usize {
    messages
        .iter()
        .map(|message| MESSAGE_BYTES + message.body.len())
        .sum()
}

type Answer<T> = Result<T, DeliveryError>;

/// A type that a [`Response`] carries.
pub(super) trait FromResponse: Sized + Send + 'static {
    fn from_response(response: Response) -> Option<Self>;
}

macro_rules! from_response {
    ($($variant:ident: $type:ty),*) => {$(
        impl FromResponse for $type {
            fn from_response(response: Response) -> Option<Self> {
                match response {
                    Response::$variant(value) => Some(value),
                    _ => None,
                }
            }
        }
    )*};
}

from_response!(Excerpts: Vec<Option<overlane_delivery::Excerpt>>);
from_response!(Backlog: Vec<overlane_delivery::BacklogMessage>);
from_response!(Subscriptions: Vec<overlane_delivery::SubscriptionState>);
from_response!(Activity: overlane_delivery::Activity, Apps: Vec<App>, Statuses: Vec<SendStatus>, Messages: Vec<QueuedMessage>, Ids: Vec<MessageId>, Stats: Box<QueueStats>, Tally: Tally, Fanout: overlane_delivery::FanoutStatus, Reply: overlane_delivery::Reply, Outlook: overlane_delivery::Outlook);

impl FromResponse for () {
    fn from_response(response: Response) -> Option<Self> {
        matches!(response, Response::Done).then_some(())
    }
}

/// Does not keep the node alive. With a grant, every request is confined to its application.
#[derive(Clone)]
pub(crate) struct QueueClient(Arc<Shared>, Option<Arc<Grant>>);

struct Shared {
    worker: Option<Worker<QueueInput>>,
    /// The node's runtime. Callers may be on another, or on none.
    runtime: Handle,
    jobs: Jobs,
    turns: Turns,
    subscription_syncs: SubscriptionSyncs,
    lost_home: OnceLock<HomeDir>,
    answers: Mutex<Answers>,
    /// The node shares its runtime with a program's tasks, which may block.
    is_embedded: AtomicBool,
    next_id: AtomicU64,
    submitted: OrderedPermits,
    refused: Mutex<BTreeMap<&'static str, u64>>,
    /// Namespaces whose messages only the SQL bridge may take.
    in_sql: OnceLock<Vec<String>>,
    #[cfg(feature = "postgres")]
    sql_health: OnceLock<Arc<super::sql::Health>>,
}

impl fmt::Debug for QueueClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QueueClient").finish_non_exhaustive()
    }
}

impl QueueClient {
    pub(crate) fn new(worker: Option<Worker<QueueInput>>, turns: Turns) -> Self {
        let submitted = OrderedPermits::new(SUBMITTED_MAX_BYTES as usize);
        let shared = Shared {
            worker,
            runtime: Handle::current(),
            jobs: Jobs::default(),
            turns,
            subscription_syncs: SubscriptionSyncs::default(),
            lost_home: OnceLock::new(),
            answers: Mutex::default(),
            is_embedded: AtomicBool::new(false),
            next_id: AtomicU64::new(0),
            submitted,
            refused: Mutex::default(),
            in_sql: OnceLock::new(),
            #[cfg(feature = "postgres")]
            sql_health: OnceLock::new(),
        };
        Self(Arc::new(shared), None)
    }

    pub(crate) fn with_grant(&self, grant: Option<Arc<Grant>>) -> Self {
        Self(Arc::clone(&self.0), grant)
    }

    pub(crate) fn has_store(&self) -> bool {
        self.0.worker.is_some()
    }

    pub(crate) fn runtime(&self) -> &Handle {
        &self.0.runtime
    }

    pub(crate) fn turns(&self) -> &Turns {
        &self.0.turns
    }

    pub(crate) fn subscription_syncs(&self) -> &SubscriptionSyncs {
        &self.0.subscription_syncs
    }

    /// Waits for the first read of the inbox, and for the subscriptions that the filter selects.
    pub(super) fn caught_up(&self, filter: &Filter) -> impl Future<Output = bool> + Send + use<> {
        let client = self.clone();
        let namespace = filter.namespace.clone();
        async move {
            let (has_mail, has_posts) = tokio::join!(
                client.turns().waits.inbox_read(),
                crate::groups::catch_up(&client, namespace)
            );
            has_mail && has_posts
        }
    }

    pub(crate) fn jobs(&self) -> &Jobs {
        &self.0.jobs
    }

    /// Records that the node ends because it has lost `home`.
    pub(crate) fn note_lost_home(&self, home: HomeDir) {
        self.0.lost_home.get_or_init(|| home);
    }

    pub(crate) fn lost_home(&self) -> Option<&HomeDir> {
        self.0.lost_home.get()
    }

    /// The error of a request to a node that has ended. Consumers take `Closed` for a regular end.
    pub(super) fn closed(&self) -> DeliveryError {
        self.lost_home()
            .map_or(DeliveryError::Closed, |home| home.loss().into())
    }

    pub(super) fn answers(&self) -> MutexGuard<'_, Answers> {
        self.0.answers.lock()
    }

    /// Turns [`gather`](Self::gather) off.
    pub(crate) fn mark_embedded(&self) {
        self.0.is_embedded.store(true, Ordering::Relaxed);
    }

    pub(super) async fn gather(&self) {
        if let Some(worker) = &self.0.worker
            && !self.0.is_embedded.load(Ordering::Relaxed)
        {
            worker.gather().await;
        }
    }

    pub(super) fn next_id(&self) -> u64 {
        self.0.next_id.fetch_add(1, Ordering::Relaxed)
    }

    pub(super) fn new_consumer(&self) -> ConsumerId {
        ConsumerId(self.next_id())
    }

    /// Hides these namespaces from other consumers. Called once, before there are any.
    #[cfg(feature = "postgres")]
    pub(super) fn route_to_sql(&self, namespaces: Vec<String>, health: Arc<super::sql::Health>) {
        self.0.in_sql.get_or_init(|| namespaces);
        self.0.sql_health.get_or_init(|| health);
    }

    pub(super) fn sql_status(&self) -> Option<super::SqlStatus> {
        #[cfg(feature = "postgres")]
        if let Some(health) = self.0.sql_health.get() {
            return Some(health.status());
        }
        None
    }

    pub(super) fn in_sql(&self) -> &[String] {
        self.0.in_sql.get().map_or(&[], Vec::as_slice)
    }

    /// Queues a request; `None` if no worker runs. The reply is then dropped.
    pub(super) fn post(&self, mut request: Request, reply: Option<Reply>) -> Option<RequestId> {
        if let Request::Receive { filter, .. } | Request::Outlook(_, filter) = &mut request {
            // Only the bridge gets here with a filter that lies within a route.
            let own = filter.namespace.as_deref();
            let routes = self.in_sql().iter();
            let others = routes.filter(|route| own.is_none_or(|own| !matches(route, own)));
            filter.except_namespaces.extend(others.cloned());
        }
        let id = RequestId(self.next_id());
        self.0
            .worker
            .as_ref()?
            .send(QueueInput::Request(id, self.confine(request), reply))
            .then_some(id)
    }

    /// Queues a request that `build` makes on the worker, when its turn comes.
    pub(super) fn defer(&self, build: impl FnOnce() -> Request + Send + 'static) {
        if let Some(worker) = &self.0.worker {
            let (id, client) = (RequestId(self.next_id()), self.clone());
            worker.send(QueueInput::Deferred(
                id,
                Box::new(move || client.confine(build())),
            ));
        }
    }

    fn confine(&self, request: Request) -> Request {
        match &self.1 {
            Some(grant) => Request::As(Grant::clone(grant), Box::new(request)),
            None => request,
        }
    }

    /// Submits a request immediately. `convert` runs on the worker, even if the caller has stopped
    /// waiting.
    pub(super) fn ask_with<R: FromResponse, T: Send + 'static>(
        &self,
        request: Request,
        convert: impl FnOnce(R) -> T + Send + 'static,
    ) -> Pending<T> {
        let waits = matches!(
            request,
            Request::Receive { .. } | Request::Status(..) | Request::Call(..)
        );
        let sends = matches!(
            request,
            Request::Send(..)
                | Request::SendPiped(..)
                | Request::SendMany(..)
                | Request::Call(..)
                | Request::Reply(..)
        );
        let (reply, answer) = oneshot::channel();
        let reply = move |response: Answer<Response>| {
            let value = response.and_then(|it| R::from_response(it).ok_or(DeliveryError::Closed));
            drop(reply.send(value.map(convert)));
        };
        let id = self.post(request, Some(Box::new(reply)));
        Pending {
            client: self.clone(),
            answer,
            id,
            abandon: id.filter(|_| waits),
            uncertain: sends && id.is_some(),
        }
    }

    pub(super) fn ask<R: FromResponse>(&self, request: Request) -> Pending<R> {
        self.ask_with(request, |value| value)
    }

    pub(super) async fn send(&self, to: Did, messages: Vec<NewMessage>) -> Answer<Vec<SendStatus>> {
        let bytes = submitted_bytes(&messages);
        self.submit(Request::Send(to, messages), bytes).await
    }

    /// Submits a send of this size once its turn has come and the budget allows it.
    pub(super) async fn submit<R: FromResponse>(&self, send: Request, bytes: usize) -> Answer<R> {
        let to = match send {
            Request::Send(to, _) | Request::SendPiped(_, to, _) => Some(to),
            _ => None,
        };
        if self.turns().is_blocked(to) {
            return self
                .submit_later(to, Box::pin(async { Ok(send) }), bytes)
                .await;
        }
        self.answer(self.enqueue(send, bytes).await?).await
    }

    /// Takes a turn at once, and submits the send that `prepare` yields in it. Dropping the future does not take it back.
    /// `to` is the account that it is expected to go to.
    pub(super) fn submit_later<R: FromResponse>(
        &self,
        to: Option<Did>,
        prepare: BoxFuture<'static, Answer<Request>>,
        bytes: usize,
    ) -> BoxFuture<'static, Answer<R>> {
        let mut turn = self.turns().take(to);
        let client = self.clone();
        let submitted = self.runtime().spawn(inherited(async move {
            let send = prepare.await?;
            turn.reached().await;
            let pending = client.enqueue(send, bytes).await;
            drop(turn);
            pending
        }));
        let client = self.clone();
        Box::pin(async move {
            client
                .answer(submitted.await.map_err(|_| DeliveryError::Closed)??)
                .await
        })
    }

    async fn enqueue<R: FromResponse>(&self, send: Request, bytes: usize) -> Answer<Pending<R>> {
        let bytes = u32::try_from(bytes)
            .unwrap_or(u32::MAX)
            .min(SUBMITTED_MAX_BYTES);
        let client = self.clone();
        let submit = move |permit| {
            client.ask_with(send, move |statuses: R| {
                drop(permit);
                statuses
            })
        };
        let pending = self.0.submitted.run(bytes, submit, self.runtime()).await;
        pending.ok_or(DeliveryError::Closed)
    }

    /// Holds a send that waits for its destination to the caller's deadline. After `None`, the answer needs only a commit.
    async fn answer_by_deadline<R>(&self, pending: &mut Pending<R>) -> Option<Answer<R>> {
        let id = pending.id.filter(|_| Deadline::exists())?;
        // If a later request is answered first, the delay is not the disk's.
        let overtaken = async {
            tokio::time::sleep(HELD_AFTER).await;
            let nothing = Request::Abandon(RequestId(self.next_id()));
            self.ask::<()>(nothing).await
        };
        tokio::select! {
            biased;
            answer = &mut *pending => return Some(answer),
            _ = overtaken => {}
        }
        let answer = bounded(pending).await;
        if answer.is_none() {
            self.post(Request::Abandon(id), None);
        }
        answer
    }

    async fn answer<R>(&self, mut pending: Pending<R>) -> Answer<R> {
        let early = self.answer_by_deadline(&mut pending).await;
        let answer = match early {
            Some(answer) => answer,
            None => pending.await,
        };
        answer.inspect_err(|error| *self.refused().entry(error.code()).or_default() += 1)
    }

    pub(crate) async fn subscriptions(
        &self,
        request: overlane_delivery::SubscriptionRequest,
    ) -> Answer<Vec<overlane_delivery::SubscriptionState>> {
        self.ask(Request::Subscription(request)).await
    }

    /// Sends that the outbox refused, by error code.
    pub(crate) fn refused(&self) -> MutexGuard<'_, BTreeMap<&'static str, u64>> {
        self.0.refused.lock()
    }

    /// Submits a [`Request::Receive`] of this consumer.
    pub(super) fn receive(&self, consumer: ConsumerId, request: Request) -> Pending<Unread> {
        let client = self.clone();
        self.ask_with(request, move |messages| {
            Unread::new(client, consumer, messages)
        })
    }
}

/// The response to a submitted request. Dropping it cancels a request that is still waiting.
#[derive(Debug)]
pub(super) struct Pending<T> {
    client: QueueClient,
    answer: oneshot::Receiver<Answer<T>>,
    id: Option<RequestId>,
    abandon: Option<RequestId>,
    /// Whether the request may have taken effect if it gets no answer.
    uncertain: bool,
}

impl<T> Future for Pending<T> {
    type Output = Answer<T>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Answer<T>> {
        let answer = std::task::ready!(Pin::new(&mut self.answer).poll(cx));
        self.abandon = None;
        Poll::Ready(answer.unwrap_or_else(|_| {
            Err(match self.client.has_store() {
                false => DeliveryError::NoStore,
                true if self.uncertain => DeliveryError::Uncertain {
                    cause: "the node stopped".to_owned(),
                },
                true => self.client.closed(),
            })
        }))
    }
}

impl<T> Pending<T> {
    /// The request, unless its response was taken. The caller must then cancel it.
    pub(super) fn take_unanswered(&mut self) -> Option<RequestId> {
        self.abandon.take()
    }

    /// Cancels a waiting request. It then yields its response if there is one, or else `Closed`.
    pub(super) fn abandon(&mut self) {
        if let Some(id) = self.abandon.take() {
            self.client.post(Request::Abandon(id), None);
        }
    }
}

impl<T> Drop for Pending<T> {
    fn drop(&mut self) {
        self.abandon();
    }
}

/// Leased messages that no program has seen. Dropping it returns them, and the attempt does not count.
#[derive(Debug)]
pub(super) struct Unread {
    client: QueueClient,
    consumer: ConsumerId,
    leased_at: Instant,
    pub(super) messages: std::vec::IntoIter<QueuedMessage>,
}

impl Unread {
    pub(super) fn new(
        client: QueueClient,
        consumer: ConsumerId,
        messages: Vec<QueuedMessage>,
    ) -> Self {
        Self {
            client,
            consumer,
            leased_at: Instant::now(),
            messages: messages.into_iter(),
        }
    }

    /// Empties it, and builds the request that returns its messages to the queue.
    pub(super) fn take_return(&mut self) -> Request {
        let ids = self.messages.by_ref().map(|message| message.id).collect();
        Request::Settle(ids, Disposition::Unread, Some(self.consumer))
    }

    /// The next message. Requests that have expired since they were leased are deleted instead.
    pub(super) fn pop(&mut self) -> Option<QueuedMessage> {
        loop {
            let mut message = self.messages.next()?;
            if let Some(left_ms) = &mut message.timeout_ms {
                let waited_ms = u64::try_from(self.leased_at.elapsed().as_millis());
                *left_ms = left_ms.saturating_sub(waited_ms.unwrap_or(u64::MAX));
            }
            if message.timeout_ms != Some(0) {
                return Some(message);
            }
            let delete = Request::Settle(vec![message.id], Disposition::Ack, None);
            self.client.post(delete, None);
        }
    }
}

impl Drop for Unread {
    fn drop(&mut self) {
        if self.messages.len() > 0 {
            let request = self.take_return();
            self.client.post(request, None);
        }
    }
}
