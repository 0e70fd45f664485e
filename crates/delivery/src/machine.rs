//! Both queues over one store: gathers inputs, commits once, then releases the outputs.

mod apps;
mod calls;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::mem::take;

use bytes::Bytes;
use overlane_core::identity::{AccountKey, CLOCK_SKEW_MS};
use overlane_core::replay::{DELIVERY_NAMESPACE, Now};
use overlane_core::store::StoreError;
use overlane_core::{Did, TransactionDigest};

use crate::accounts;
use crate::apps::{Apps, Grant};
use crate::clock::Clock;
use crate::codec::Field;
use crate::features::{self, Report};
use crate::label::Answer;
use crate::outbox::{Operation, Outbox};
use crate::queue::ReceiveQueue;
use crate::rows::{Rows, Stored, Table};
use crate::wire::{Ack, Bundle, Flow, Frame, Position, Probe};
use crate::{
    Action, Arrival, DeliveryError, Input, NewMessage, QueueCounters, QueueLimits, QueueStats,
    QueueStore, Request, RequestId, Response, Route,
};
use calls::{Job, LOOPBACK};

/// The version of the rows, whichever store holds them. Version 2 only adds to version 1.
pub(crate) const ROWS_VERSION: u64 = 2;

/// Input that shares one commit, at most.
const ROUND_MAX_BYTES: usize = 4 << 20;

/// What any input counts towards that.
const INPUT_BYTES: usize = 512;

/// Timers that fire in one round, at most.
const ROUND_TIMERS_MAX: usize = 64;

/// The monotonic clock stands still during a suspend, so timers are looked at at least this often.
const TIMER_CHECK_MS: u64 = 60_000;

/// The store is compacted after this long without a commit, once it has shrunk to half of its peak
/// and by at least [`COMPACT_MIN_BYTES`].
const COMPACT_IDLE_MS: u64 = 1_000;
const COMPACT_MIN_BYTES: u64 = 1 << 20;

/// Changes that no output waits for, such as the effect of an acknowledgement, wait this long to
/// share a commit. Their own commit would delay the next message.
const COMMIT_DELAY_MS: u64 = 10;

/// While messages arrive at least this often, a consumer's ack may wait [`ACK_DELAY_MS`] for the
/// commit of the next one.
const ARRIVING_MS: u64 = 10;
const ACK_DELAY_MS: u64 = 2;

/// A node that is still joining the ring holds its own mail, and hands it off once it has joined. A
/// stop waits until this long after the first link.
const HANDOFF_MS: u64 = 2_500;

/// The token of a send whose result matters only if it fails.
pub(crate) const UNTRACKED: u64 = 0;

/// What [`Queues`] wants done.
#[derive(Debug)]
pub enum Output {
    /// For the transport.
    Action(Action),
    /// For the caller of a request.
    Response(RequestId, Result<Response, DeliveryError>),
}

/// What the outbox and the receive queue share.
pub(crate) struct Context {
    pub(crate) rows: Rows,
    pub(crate) own: Did,
    pub(crate) now: Now,
    pub(crate) clock: Clock,
    /// The nodes that have a link to this one.
    pub(crate) linked: BTreeSet<Did>,
    pub(crate) limits: QueueLimits,
    pub(crate) apps: Apps,
    pub(crate) counters: QueueCounters,
    /// Bytes charged to the outbox's budget.
    pub(crate) outbox_bytes: u64,
    /// Bytes of expired messages that are kept for a retry.
    pub(crate) expired_bytes: u64,
    /// Whether consumers read large bodies with [`Queues::read_part`].
    pub(crate) reads_parts: bool,
    random: blake3::OutputReader,
    last_token: u64,
    /// Outputs that wait for the next commit.
    staged: Vec<Output>,
    /// Frames that this node has sent to itself.
    loopback: Vec<Bytes>,
}

impl Context {
    pub(crate) fn act(&mut self, action: Action) {
        match action {
            Action::Send { to, frame, .. } if to == self.own => self.loopback.push(frame),
            Action::Stored {
                ticket: LOOPBACK, ..
            } => {}
            action => self.staged.push(Output::Action(action)),
        }
    }

    pub(crate) fn send(&mut self, to: Did, token: u64, frame: &Frame, route: Route) {
        let frame = frame.encode();
        self.act(Action::Send {
            to,
            token,
            frame,
            route,
        });
    }

    pub(crate) fn respond(&mut self, id: RequestId, response: Response) {
        self.staged.push(Output::Response(id, Ok(response)));
    }

    pub(crate) fn refuse(&mut self, id: RequestId, error: DeliveryError) {
        self.staged.push(Output::Response(id, Err(error)));
    }

    pub(crate) fn random(&mut self) -> u64 {
        let mut bytes = [0; 8];
        self.random.fill(&mut bytes);
        u64::from_be_bytes(bytes)
    }

    /// A number greater than all earlier ones.
    pub(crate) fn token(&mut self) -> u64 {
        self.last_token += 1;
        self.last_token
    }

    /// The monotonic time after this delay.
    pub(crate) fn after(&self, delay_ms: u64) -> u64 {
        self.now.steady_ms.saturating_add(delay_ms)
    }
}

/// A node's outbox and receive queue.
///
/// Give it inputs and requests until it [is full](Self::is_full) or none is left, call
/// [`flush`](Self::flush), then drain [`poll_output`](Self::poll_output). Call `flush` also when
/// [`poll_timeout`](Self::poll_timeout) is due.
pub struct Queues {
    cx: Context,
    outbox: Outbox,
    queue: ReceiveQueue,
    /// Accepted together at the flush, so that they share pages.
    sends: Vec<(RequestId, Did, Vec<NewMessage>)>,
    jobs: Vec<(RequestId, Job)>,
    unanswered: BTreeSet<RequestId>,
    /// The unanswered requests that are confined to an application.
    confined: BTreeMap<RequestId, Grant>,
    /// This round's arrivals that their senders retransmit.
    retransmittable: Vec<u64>,
    /// When the first of the current links came up.
    linked_ms: u64,
    /// [`Request::MailAcks`] that wait for a handoff.
    stopping: Vec<RequestId>,
    round_bytes: usize,
    peak_bytes: u64,
    committed_ms: u64,
    /// When changes are committed even if no output waits for them.
    commit_at_ms: Option<u64>,
    /// The consumers' acks whose answers are staged; `None` if those never wait.
    acks: Option<BTreeSet<RequestId>>,
    /// Until when the next message is expected.
    arriving_until_ms: u64,
    failure: Option<StoreError>,
    outputs: VecDeque<Output>,
}

impl fmt::Debug for Queues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Queues")
            .field("failure", &self.failure)
            .finish_non_exhaustive()
    }
}

/// `None` if the arrival did not come from an outbox, and `Some(None)` if its frame is malformed.
fn frame_of(arrival: &Arrival) -> Option<Option<Frame>> {
    if arrival.namespace == DELIVERY_NAMESPACE {
        return Some(Frame::decode(&arrival.body).ok());
    }
    let position = Position::of(arrival.tx_id).filter(|_| arrival.source.sealed)?;
    Some(Some(Frame::Bundle(Bundle::of_single(position, arrival))))
}

/// Marks a store that was restored from a backup. New messages then start a new epoch, so that no
/// offset names two bodies, and queued messages count as possibly consumed already.
///
/// # Errors
/// The store cannot be written.
pub fn mark_restored(store: &mut dyn QueueStore) -> Result<(), StoreError> {
    store.commit(&[(Table::Restored.key(&[]), Some(true.to_bytes()))].into())
}

impl Queues {
    /// Opens the queues of node `own`. `seed` must be random. No message body is read.
    ///
    /// # Errors
    /// The store fails, is corrupt, or has another format version.
    pub fn open(
        store: Box<dyn QueueStore>,
        own: Did,
        limits: QueueLimits,
        seed: [u8; 32],
        now: Now,
    ) -> Result<Self, StoreError> {
        let mut rows = Rows::new(store);
        match rows.get(&Table::Version.key(&[]))? {
            None | Some(1) => rows.lazily(|rows| rows.put(Table::Version.key(&[]), &ROWS_VERSION)),
            Some(ROWS_VERSION) => {}
            Some(version) => {
                let cause =
                    format!("it has format version {version}: use the release that wrote it");
                return Err(StoreError::WrongKind {
                    path: "the queue store".to_owned(),
                    cause,
                });
            }
        }
        let restored = rows.get(&Table::Restored.key(&[]))? == Some(true);
        if restored {
            rows.delete(Table::Restored.key(&[]));
        }
        let heads = rows.all(Table::Outgoing)?;
        let mut cx = Context {
            clock: crate::outbox::open_clock(&mut rows, &heads, now)?,
            expired_bytes: rows.get(&Table::ExpiredBytes.key(&[]))?.unwrap_or_default(),
            apps: Apps::open(&mut rows)?,
            rows,
            own,
            now,
            linked: BTreeSet::new(),
            limits,
            counters: QueueCounters::default(),
            outbox_bytes: 0,
            reads_parts: false,
            random: blake3::Hasher::new_keyed(&seed).finalize_xof(),
            last_token: UNTRACKED,
            staged: Vec::new(),
            loopback: Vec::new(),
        };
        // Tokens are also probe nonces, which must differ from those of an earlier process.
        cx.last_token = (features::OWN << features::NONCE_SHIFT) | (cx.random() >> 32);
        let outbox = Outbox::open(&mut cx, heads, restored)?;
        let queue = ReceiveQueue::open(&mut cx, restored)?;
        cx.clock.save_with_commit(&mut cx.rows);
        cx.rows.commit()?;
        Ok(Self {
            peak_bytes: cx.outbox_bytes + cx.expired_bytes + queue.bytes(&cx),
            cx,
            outbox,
            queue,
            sends: Vec::new(),
            jobs: Vec::new(),
            unanswered: BTreeSet::new(),
            confined: BTreeMap::new(),
            retransmittable: Vec::new(),
            linked_ms: 0,
            stopping: Vec::new(),
            round_bytes: 0,
            committed_ms: now.steady_ms,
            commit_at_ms: None,
            acks: None,
            arriving_until_ms: 0,
            failure: None,
            outputs: VecDeque::new(),
        })
    }

    /// The latest single transactions that were stored and their senders, oldest first.
    ///
    /// # Errors
    /// The store cannot be read.
    pub fn receiptable(&mut self) -> Result<Vec<(Did, TransactionDigest)>, StoreError> {
        self.cx.rows.all(Table::Receiptable)
    }

    /// The public keys of the nodes that it has conversations with, for the transport to learn after
    /// a start. Those with pending messages come last, so that a cache keeps them.
    ///
    /// # Errors
    /// The store cannot be read.
    pub fn account_keys(&mut self) -> Result<Vec<AccountKey>, StoreError> {
        let (outbox, queue) = (&self.outbox, &self.queue);
        let mut keys = accounts::recall(&mut self.cx, |it| outbox.knows(it) || queue.knows(it))?;
        keys.sort_by_cached_key(|key| outbox.has_pending(key.did()));
        Ok(keys)
    }

    /// From now on, a message of more than [`PART_BYTES`](crate::PART_BYTES) is leased with an empty
    /// body, and its consumer calls [`read_part`](Self::read_part). This keeps every flush short.
    pub fn lease_without_large_bodies(&mut self) {
        self.cx.reads_parts = true;
    }

    /// From now on, the transport admits only the single transactions that fit the
    /// [`allowance`](Self::allowance). Otherwise a full sender is held back by not releasing its
    /// arrivals, which stops everything on its link.
    pub fn use_allowance(&mut self) {
        self.queue.singles.allowance.get_or_insert_default();
    }

    /// From now on, while a consumer waits and messages keep arriving, an ack shares the commit of the
    /// next arrival instead of delaying it. Its answer then takes up to 2 ms longer.
    pub fn let_acks_wait(&mut self) {
        self.acks.get_or_insert_default();
    }

    /// What the receive queue can take as of the last [`flush`](Self::flush).
    pub fn allowance(&self) -> crate::Allowance {
        let allowance = self.queue.singles.allowance.clone();
        allowance
            .filter(|_| self.failure.is_none())
            .unwrap_or_default()
    }

    /// One part of a large received message. `index` counts from zero, and must be within the body.
    /// `None` if the message was acknowledged.
    ///
    /// # Errors
    /// The store cannot be read.
    pub fn read_part(
        &mut self,
        id: crate::MessageId,
        index: u64,
    ) -> Result<Option<Bytes>, StoreError> {
        let offset = id.offset.saturating_add(index);
        self.cx.rows.get(&Table::Part.at(&id.conversation, offset))
    }

    /// How many received messages are unacknowledged: all, and those that waited as mail.
    pub fn unread(&self) -> (u64, u64) {
        self.queue.unread()
    }

    /// Why the store failed, if it did.
    pub fn failure(&self) -> Option<&StoreError> {
        self.failure.as_ref()
    }

    /// Whether it must flush before it takes more.
    pub fn is_full(&self) -> bool {
        self.round_bytes >= ROUND_MAX_BYTES
    }

    /// Counts time during which the machine was suspended and its monotonic clock stood still.
    /// Otherwise that time looks like a step of the wall clock, which expires nothing.
    pub fn count_suspend(&mut self, ms: u64) {
        self.cx.clock.pass(ms);
    }

    fn set_time(&mut self, now: Now) {
        self.cx.now = now;
        if let Some(step) = self.cx.clock.tick(now) {
            self.outbox.handle_step(step);
            self.save_clock();
        }
    }

    /// A link or a live transaction shows that another node's clock agrees with this one.
    fn confirm_clock(&mut self) {
        if self.cx.clock.confirm() {
            self.outbox.wake();
            self.save_clock();
        } else if self.cx.clock.is_stale() {
            self.save_clock();
        }
    }

    fn save_clock(&mut self) {
        if self.failure.is_none() && self.cx.rows.room() > 0 {
            self.cx.clock.save(&mut self.cx.rows);
        }
    }

    /// Takes a report from the transport.
    pub fn handle(&mut self, input: Input, now: Now) {
        self.set_time(now);
        self.round_bytes += INPUT_BYTES;
        match &input {
            // A link that is reported again after a step proves nothing about the new time.
            Input::Linked(peer) if !self.cx.linked.contains(peer) => {
                self.confirm_clock();
                self.queue.mailed_acks.hurry();
                if self.cx.linked.is_empty() {
                    self.linked_ms = now.steady_ms;
                }
            }
            Input::Arrival(it) if it.source.mail.is_none() => {
                // One that was admitted before a step proves nothing about the new time.
                let recent = it.source.received_ms.abs_diff(now.wall_ms) <= CLOCK_SKEW_MS;
                if self.cx.clock.is_unsettled() || (recent && self.cx.clock.is_behind()) {
                    self.confirm_clock();
                }
            }
            _ => {}
        }
        let handled = match input {
            Input::Arrival(arrival) => self.handle_arrival(*arrival),
            Input::Refused(arrival) => {
                self.retransmittable.push(arrival.ticket);
                if let (Some(Some(Frame::Bundle(bundle))), None) =
                    (frame_of(&arrival), &self.failure)
                {
                    self.queue.refuse_bundle(&mut self.cx, &arrival, &bundle);
                }
                Ok(())
            }
            Input::LinkAck(ticket, from, ack) => {
                self.retransmittable.push(ticket);
                match self.failure {
                    None => self.outbox.take_ack(&mut self.cx, from, ack, false),
                    Some(_) => Ok(()),
                }
            }
            _ if self.failure.is_some() => Ok(()),
            Input::Key(key) if self.outbox.knows(key.did()) || self.queue.knows(key.did()) => {
                accounts::remember(&mut self.cx, &key)
            }
            Input::Result(_, token, outcome) if self.queue.mailed_acks.awaits(token) => {
                let acks = &mut self.queue.mailed_acks;
                acks.handle_result(&mut self.cx, token, &outcome);
                Ok(())
            }
            input => self.outbox.handle(&mut self.cx, &input),
        };
        if let Err(error) = handled {
            self.fail(error);
        }
    }

    fn handle_arrival(&mut self, arrival: Arrival) -> Stored {
        self.round_bytes += arrival.body.len();
        self.arriving_until_ms = self.cx.after(ARRIVING_MS);
        let (cx, from) = (&mut self.cx, arrival.source.from);
        let frame = if let Some(frame) = frame_of(&arrival) {
            frame
        } else if self.failure.is_some() {
            // Nobody retransmits it, so it is never released: its sender is held back.
            return Ok(());
        } else {
            return self.queue.handle_single(cx, arrival);
        };
        self.retransmittable.push(arrival.ticket);
        let report = Report::decode(&arrival.body).filter(|_| frame.is_none());
        match frame.or(report.as_ref().map(|it| Frame::Ack(it.ack))) {
            Some(Frame::Bundle(Bundle { epoch, .. }) | Frame::Probe(Probe { epoch, .. }))
                if self.failure.is_some() =>
            {
                let ack = Ack {
                    epoch,
                    next: 0,
                    flow: Flow::Failed,
                    rejected: None,
                    echo: None,
                };
                cx.send(from, UNTRACKED, &Frame::Ack(ack), Route::Control);
            }
            _ if self.failure.is_some() => {}
            Some(Frame::Bundle(bundle)) if arrival.source.sealed => {
                for reply in self.queue.take_bundle(cx, &arrival, bundle)? {
                    self.outbox.handle_reply(cx, from, &reply);
                }
            }
            Some(Frame::Probe(probe)) => self.queue.handle_probe(&arrival, probe),
            Some(Frame::Ack(ack)) => {
                self.outbox.learn(cx, &arrival.source, &ack, report)?;
                self.outbox.handle_ack(cx, &arrival.source, ack)?;
                if arrival.source.sealed {
                    // Unless it is confirmed, it is also mailed.
                    cx.act(Action::Stored {
                        ticket: arrival.ticket,
                        mail: false,
                    });
                }
            }
            _ => match crate::skip::Skip::decode(&arrival.body) {
                Some(skip) if arrival.source.sealed => self.queue.skip(cx, &arrival, skip)?,
                _ => cx.counters.invalid_frames += 1,
            },
        }
        Ok(())
    }

    /// Takes a request. `id` must differ from those of all unanswered requests.
    pub fn request(&mut self, id: RequestId, request: Request, now: Now) {
        self.set_time(now);
        self.round_bytes += INPUT_BYTES;
        if let Some(failure) = self.failure.clone() {
            let response = match request {
                Request::Stats => Ok(Response::Stats(self.stats())),
                _ => Err(failure.into()),
            };
            return self.outputs.push_back(Output::Response(id, response));
        }
        self.unanswered.insert(id);
        let served = self.serve(id, request).transpose();
        if let Some(Err(error)) = served.map(|response| self.stage(id, response)) {
            self.fail(error);
        }
    }

    fn stage(&mut self, id: RequestId, response: Result<Response, DeliveryError>) -> Stored {
        match response {
            Err(DeliveryError::StoreFailed(error)) => return Err(error),
            response => self.cx.staged.push(Output::Response(id, response)),
        }
        Ok(())
    }

    /// `None` if the request is answered later.
    fn serve(
        &mut self,
        id: RequestId,
        request: Request,
    ) -> Result<Option<Response>, DeliveryError> {
        let Self {
            cx, outbox, queue, ..
        } = self;
        let one = |status| Response::Statuses(vec![status]);
        Ok(match request {
            Request::Send(to, messages) => {
                self.round_bytes += messages.iter().map(|it| it.body.len()).sum::<usize>();
                self.sends.push((id, to, messages));
                None
            }
            Request::Call(to, message) => {
                self.defer(id, Job::Call(to, message));
                None
            }
            Request::Reply(to, message) => {
                self.defer(id, Job::Reply((to, Answer::Consumer), message));
                None
            }
            Request::Decline(to) => {
                let empty = NewMessage::new(Bytes::new());
                self.defer(id, Job::Reply((to, Answer::NoConsumer), empty));
                None
            }
            Request::Status(message, until) => outbox.status(cx, id, message, until)?.map(one),
            Request::Cancel(message) => Some(one(outbox.cancel(cx, message)?)),
            Request::CancelAll(to) => {
                outbox.begin_bulk(id, to, None, Operation::Cancel);
                None
            }
            Request::Retry(message) => Some(one(outbox.retry(cx, message)?)),
            Request::RetryAll { to, unconfirmed } => {
                outbox.begin_bulk(id, to, None, Operation::Retry(unconfirmed));
                None
            }
            Request::MailAcks => {
                self.stopping.push(id);
                None
            }
            Request::ListOutbox {
                to,
                failed,
                after,
                limit,
            } => Some(Response::Statuses(outbox.list(
                cx,
                (to, None),
                failed,
                after,
                limit,
            )?)),
            Request::Receive {
                consumer,
                mut filter,
                limit,
                lease_ms,
                wait,
            } => {
                if filter.at_most_once {
                    // Such readers return transactions, and a message to oneself has none.
                    filter.except_senders.insert(cx.own);
                }
                queue.requests.note_consumer(cx, consumer, &filter);
                queue.receive(crate::queue::Demand {
                    id,
                    consumer,
                    filter,
                    limit,
                    lease_ms,
                    wait,
                });
                None
            }
            Request::Settle(ids, how, consumer) => {
                if let (Some(acks), crate::Disposition::Ack) = (&mut self.acks, how) {
                    acks.insert(id);
                }
                Some(Response::Ids(queue.settle_all(cx, ids, how, consumer)?))
            }
            Request::Nack(tokens, nack) => Some(Response::Ids(queue.nack(cx, tokens, &nack)?)),
            Request::Extend(tokens, lease_ms) => {
                Some(Response::Ids(queue.extend(cx, tokens, lease_ms)))
            }
            Request::Outlook(consumer, filter) => {
                Some(Response::Outlook(queue.outlook(cx, consumer, &filter)))
            }
            Request::Inspect { id, body } => Some(Response::Messages(Vec::from_iter(
                queue.inspect(cx, id, body)?,
            ))),
            Request::Close(consumer) => {
                queue.close(cx, consumer)?;
                Some(Response::Done)
            }
            Request::ListQueue {
                filter,
                parked,
                limit,
            } => Some(Response::Messages(
                queue.list(cx, &filter, parked, limit, false)?,
            )),
            Request::Peek(filter, limit) => Some(Response::Messages(
                queue.list(cx, &filter, false, limit, true)?,
            )),
            Request::PeekParked(filter, limit) => Some(Response::Messages(
                queue.list(cx, &filter, true, limit, true)?,
            )),
            Request::Abandon(other) => {
                if queue.abandon(other) || outbox.abandon(other) {
                    cx.respond(other, Response::Done);
                }
                Some(Response::Done)
            }
            Request::Stats => Some(Response::Stats(self.read_stats()?)),
            Request::App(request) => Some(Response::Apps(self.serve_app(request)?)),
            Request::As(grant, request) => self.serve_as(id, grant, *request)?,
        })
    }

    /// The statistics of both queues, uncommitted changes included.
    ///
    /// # Errors
    /// The store cannot be read.
    pub fn read_stats(&mut self) -> Result<Box<QueueStats>, StoreError> {
        let oldest_age_ms = self.queue.oldest_age_ms(&mut self.cx)?;
        let mut stats = self.stats();
        stats.queue.oldest_age_ms = oldest_age_ms;
        stats.disk_full = self.cx.rows.room() < crate::BUNDLE_BYTES as u64
            || self.outbox.lacks_disk(&mut self.cx)
            || self.queue.lacks_disk(&mut self.cx);
        Ok(stats)
    }

    fn stats(&self) -> Box<QueueStats> {
        let mut stats = QueueStats {
            counters: self.cx.counters,
            failure: self.failure.clone(),
            ..QueueStats::default()
        };
        self.outbox.report(&self.cx, &mut stats);
        self.queue.report(&self.cx, &mut stats);
        self.report_apps(&mut stats);
        Box::new(stats)
    }

    /// Runs due timers, commits pending writes, then releases the outputs that depend on them.
    pub fn flush(&mut self, now: Now) {
        self.set_time(now);
        self.round_bytes = 0;
        if self.failure.is_none()
            && let Err(error) = self.commit()
        {
            self.fail(error);
        }
        if self.commit_at_ms.is_none() || self.failure.is_some() {
            self.release_staged();
        }
        let released = self.retransmittable.drain(..).map(Action::Release);
        self.outputs.extend(released.map(Output::Action));
    }

    fn release_staged(&mut self) {
        self.acks.iter_mut().for_each(BTreeSet::clear);
        for output in self.cx.staged.drain(..) {
            if let Output::Response(id, _) = &output {
                self.unanswered.remove(id);
                self.confined.remove(id);
            }
            self.outputs.push_back(output);
        }
    }

    /// Commits what the last [`flush`](Self::flush) left for later. Call it before a shutdown.
    pub fn close(&mut self) {
        if self.cx.clock.is_stale() {
            self.save_clock();
        }
        self.cx.clock.save_with_commit(&mut self.cx.rows);
        if self.failure.is_none()
            && let Err(error) = self.cx.rows.commit()
        {
            self.fail(error);
        }
        // Inputs since the last flush have not been written.
        if self.round_bytes == 0 {
            self.release_staged();
        }
    }

    /// How long the changes may wait to share a commit.
    fn commit_delay_ms(&self) -> u64 {
        let is_about_acks = |output: &Output| match output {
            Output::Response(id, _) => self.acks.as_ref().is_some_and(|acks| acks.contains(id)),
            Output::Action(action) => self.acks.is_some() && matches!(action, Action::Consumed(..)),
        };
        if self.cx.staged.is_empty() {
            COMMIT_DELAY_MS
        } else if self.cx.now.steady_ms < self.arriving_until_ms
            && self.queue.awaits_arrivals()
            && self.cx.staged.iter().all(is_about_acks)
        {
            ACK_DELAY_MS
        } else {
            0
        }
    }

    fn commit(&mut self) -> Stored {
        // Otherwise a crash would turn a long idle run into downtime.
        if self.cx.clock.is_stale() && self.cx.rows.next_timer_in_ms(&self.cx.clock).is_some() {
            self.save_clock();
            self.commit_at_ms = Some(0);
        }
        for _ in 0..ROUND_TIMERS_MAX {
            let Some(keys) = self.cx.rows.pop_timer(&self.cx.clock)? else {
                break;
            };
            self.outbox.expire(&mut self.cx, keys)?;
            // Each round's expiries are committed, which bounds the changes in memory.
            self.commit_at_ms = Some(0);
        }
        self.outbox.check_calls(&mut self.cx)?;
        for (id, to, messages) in take(&mut self.sends) {
            let accepted = self
                .outbox
                .accept(&mut self.cx, to, messages, self.queue.knows(to));
            self.stage(id, accepted.map(Response::Statuses))?;
        }
        self.run_jobs()?;
        self.outbox.advance(&mut self.cx)?;
        self.loop_back()?;
        if self
            .stop_at_ms()
            .is_some_and(|at_ms| at_ms <= self.cx.now.steady_ms)
        {
            for id in take(&mut self.stopping) {
                self.queue.mailed_acks.finish(id);
            }
        }
        let staged = self.cx.staged.len();
        self.queue.advance(&mut self.cx)?;
        self.hand_over_requests(staged);
        if self.loop_back()? {
            self.outbox.advance(&mut self.cx)?;
        }
        self.peak_bytes = self.peak_bytes.max(self.bytes());
        let now_ms = self.cx.now.steady_ms;
        let at_ms = (now_ms + self.commit_delay_ms()).min(self.commit_at_ms.unwrap_or(u64::MAX));
        if self.cx.rows.is_urgent() && at_ms > now_ms {
            self.commit_at_ms = Some(at_ms);
            return Ok(());
        }
        self.commit_at_ms = None;
        self.cx.clock.save_with_commit(&mut self.cx.rows);
        if self.cx.rows.commit()? {
            self.committed_ms = now_ms;
        } else if self.compact_at_ms().is_some_and(|at_ms| at_ms <= now_ms) {
            self.peak_bytes = self.bytes();
            self.cx.rows.compact()?;
        }
        Ok(())
    }

    /// When a stop that was announced can go ahead.
    fn stop_at_ms(&self) -> Option<u64> {
        (!self.stopping.is_empty()).then(|| {
            let has_mail = self.outbox.needs_holders(&self.cx) || self.queue.mailed_acks.is_owing();
            match has_mail && !self.cx.linked.is_empty() {
                true => self.linked_ms + HANDOFF_MS,
                false => 0,
            }
        })
    }

    fn bytes(&self) -> u64 {
        self.cx.outbox_bytes + self.cx.expired_bytes + self.queue.bytes(&self.cx)
    }

    fn compact_at_ms(&self) -> Option<u64> {
        let freed = self.peak_bytes.saturating_sub(self.bytes());
        (freed >= self.bytes().max(COMPACT_MIN_BYTES))
            .then_some(self.committed_ms + COMPACT_IDLE_MS)
    }

    /// Does one step of the store's background work, and says whether more is left. An error fails the queues.
    pub fn maintain(&mut self) -> bool {
        self.failure.is_none()
            && self.cx.rows.maintain().unwrap_or_else(|error| {
                self.fail(error);
                false
            })
    }

    /// Fails closed: nothing that waited for the commit is released.
    fn fail(&mut self, error: StoreError) {
        tracing::error!(%error, "the queue store failed");
        for output in take(&mut self.cx.staged) {
            if let Output::Response(id, Ok(_)) = output {
                self.unanswered.remove(&id);
                let cause = error.to_string();
                self.outputs.push_back(Output::Response(
                    id,
                    Err(DeliveryError::Uncertain { cause }),
                ));
            }
        }
        for id in take(&mut self.unanswered) {
            self.outputs
                .push_back(Output::Response(id, Err(error.clone().into())));
        }
        self.sends.clear();
        self.jobs.clear();
        self.failure = Some(error);
    }

    /// The next output.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// When [`flush`](Self::flush) is next due, on the monotonic clock.
    pub fn poll_timeout(&self) -> Option<u64> {
        let cx = &self.cx;
        let timer = cx.rows.next_timer_in_ms(&cx.clock);
        let timer = timer.map(|in_ms| cx.after(in_ms.min(TIMER_CHECK_MS)));
        let due = [
            timer,
            self.outbox.due_ms(cx),
            self.queue.due_ms(),
            self.queue.requests.due_ms(cx),
            (!cx.loopback.is_empty()).then_some(cx.now.steady_ms),
            self.stop_at_ms(),
            self.commit_at_ms.or(self.compact_at_ms()),
        ];
        due.into_iter()
            .flatten()
            .min()
            .filter(|_| self.failure.is_none())
    }
}
