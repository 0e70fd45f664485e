//! The driver of one link, which connects its session to its transport.
//!
//! Invariants:
//!
//! - Transport events are consumed immediately, even while the node's event queue is full.
//! - A class's messages reach its channel one at a time, in the session's order.
//! - Received frames are emitted before the link's end is.
//! - A link whose frames were acknowledged is reported to the node with those frames, in order,
//!   even if it was replaced between opening and being reported.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU16;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;

use futures_util::future::{BoxFuture, Fuse};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use overlane_core::identity::AccountKey;
use overlane_core::lane::bounds::HANDSHAKE_DEADLINE_MS;
use overlane_core::lane::{
    CloseReason, PerLane, QuotaHint, SendError, Session, SessionEvent, SessionStatus,
};
use overlane_core::signal::Source;
use overlane_core::{Class, Did};
use overlane_signal::LinkId;
use overlane_signal::registry::Handle;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::{Instant, Sleep};

use super::count::Counted;
use super::error::DownReason;
use super::ice::LinkPath;
use super::links::{ClockWitness, LinkEvent, Shared, Stopping};
use super::queued::{Queued, Share};
use super::transport::{Transport, TransportError, TransportEvent};

/// The maximum number of transport events handled, or session events emitted, in one go.
const EVENTS_AT_ONCE: usize = 64;

/// How long a link counts as backlogged after its transport's last progress. A WebSocket shows the
/// progress of its sending direction only with the peer's keepalives, which come every 4.5 s.
const BACKLOGGED_FOR: Duration = Duration::from_secs(7);

/// The peer's identity, and the facts that only the dialling side knows.
#[derive(Debug)]
pub(super) struct PeerFacts {
    pub(super) peer: Did,
    /// The dialled URL; `None` if the peer offered.
    pub(super) url: Option<String>,
    /// What the peer's clock showed when it answered; `None` if the peer offered.
    pub(super) witness: Option<ClockWitness>,
    /// The peer's account, whose key its signature proved.
    pub(super) account: Option<Box<AccountKey>>,
    /// The port on which the peer accepts offers, if any.
    pub(super) listens: Option<NonZeroU16>,
    /// The address from which the peer dialled this node's URL, if it did.
    pub(super) caller: Option<Source>,
}

/// The state of a link that its handles share with its driver.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) id: LinkId,
    pub(super) peer: Did,
    /// The dialled URL; `None` if the peer offered.
    pub(super) dialed_url: Option<String>,
    pub(super) byte_window: u32,
    pub(super) is_websocket: bool,
    /// What the peer's clock showed when it answered; `None` if the peer offered.
    pub(super) witness: Option<ClockWitness>,
    account: Option<Box<AccountKey>>,
    listens: Option<NonZeroU16>,
    pub(super) caller: Option<Source>,
    session: Mutex<Session>,
    /// Its share of the node's queue budget.
    share: Share,
    queued: Arc<Queued>,
    /// Why this node is ending the link, unless it is a plain close.
    fate: Mutex<Option<DownReason>>,
    /// The peer has been silent for a while.
    disturbed: AtomicBool,
    /// The network path, once the link is up.
    path: OnceLock<LinkPath>,
    /// The address of the peer's host, if that is known.
    far_host: OnceLock<IpAddr>,
    transport: OnceLock<Weak<dyn Transport>>,
    wake: Notify,
    epoch: Instant,
}

impl Link {
    pub(super) fn new(
        id: LinkId,
        asked: PeerFacts,
        byte_window: u32,
        session: Session,
        queued: Arc<Queued>,
        epoch: Instant,
    ) -> Self {
        let PeerFacts {
            peer,
            url,
            witness,
            account,
            listens,
            caller,
        } = asked;
        Self {
            id,
            peer,
            dialed_url: url,
            byte_window,
            is_websocket: false,
            witness,
            account,
            listens,
            caller,
            session: Mutex::new(session),
            share: Share::default(),
            queued,
            fate: Mutex::new(None),
            disturbed: AtomicBool::new(false),
            path: OnceLock::new(),
            far_host: OnceLock::new(),
            transport: OnceLock::new(),
            wake: Notify::new(),
            epoch,
        }
    }

    pub(super) fn send(&self, class: Class, frame: Vec<u8>) -> Result<(), SendError> {
        let mut session = self.session();
        let waited = session.queued(class) > 0;
        let sent = if session.exceeds_reserve(class, frame.len()) {
            let (queued, share) = (&self.queued, &self.share);
            queued.counted(&mut session, share, |session| session.send(class, frame))
        } else {
            session.send(class, frame)
        };
        drop(session);
        // If frames were already queued, the driver will wake for those. After a refusal it must
        // wake to wait for room.
        if !waited || sent.is_err() {
            self.wake.notify_one();
        }
        sent
    }

    pub(super) fn await_drain(&self, class: Class) {
        self.session().await_drain(class);
        self.wake.notify_one();
    }

    pub(super) fn taken(&self, class: Class, frames: usize) {
        let now_ms = self.now_ms();
        let mut session = self.session();
        session.taken(class, frames, now_ms);
        let owes = session.owes_grant();
        drop(session);
        if owes {
            self.wake.notify_one();
        }
    }

    /// Closes the link gracefully. If it is open, queued frames are sent first.
    pub(super) fn close(&self) {
        let now_ms = self.now_ms();
        self.session().close(now_ms);
        self.wake.notify_one();
    }

    /// Whether the peer has been silent for a while, so that frames sent now may be lost.
    pub(super) fn is_disturbed(&self) -> bool {
        self.disturbed.load(Ordering::Relaxed)
    }

    pub(super) fn has_feature(&self, has: impl FnOnce(&dyn Transport) -> bool) -> bool {
        let transport = self.transport.get().and_then(Weak::upgrade);
        transport.is_some_and(|transport| has(&*transport))
    }

    /// Whether its transport is moving a backlog.
    pub(super) fn is_backlogged(&self) -> bool {
        let transport = self.transport.get().and_then(Weak::upgrade);
        let progress_at = transport.and_then(|it| it.progress_at());
        progress_at.is_some_and(|at| at.elapsed() < BACKLOGGED_FOR)
    }

    /// The network path, once the link is up.
    pub(super) fn path(&self) -> Option<LinkPath> {
        self.path.get().copied()
    }

    /// The address at which the peer accepts offers, if it has one and its host is known.
    pub(super) fn listens_at(&self) -> Option<SocketAddr> {
        let host = *self.far_host.get()?;
        Some((host, self.listens?.get()).into())
    }

    pub(super) fn status(&self) -> SessionStatus {
        self.session().status()
    }

    /// Applies a change that queues nothing, and updates the link's share of the node's budget.
    fn counted<T>(&self, change: impl FnOnce(&mut Session) -> T) -> T {
        let mut session = self.session();
        self.queued.counted_less(&mut session, &self.share, change)
    }

    fn session(&self) -> MutexGuard<'_, Session> {
        lock(&self.session)
    }

    fn now_ms(&self) -> u64 {
        self.ms_at(Instant::now())
    }

    fn ms_at(&self, at: Instant) -> u64 {
        u64::try_from(at.duration_since(self.epoch).as_millis()).unwrap_or(u64::MAX)
    }
}

impl Handle for Link {
    type Reason = DownReason;

    /// As [`Link::close`], for a reason of this node's own.
    fn end(&self, reason: DownReason) {
        lock(&self.fate).get_or_insert(reason);
        self.close();
    }

    /// Ends the link at once, without notifying the peer. Nothing more is sent or received.
    fn cut(&self, reason: DownReason) {
        let now_ms = self.now_ms();
        let words = reason.to_string();
        lock(&self.fate).replace(reason);
        self.session().handle_transport_closed(words, now_ms);
        self.wake.notify_one();
    }
}

/// Locks a mutex, ignoring poisoning. Every change is one call, so a panic leaves none half done.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Reports once that the link is open, or why it failed to open.
pub(super) type OpenedSender = oneshot::Sender<Result<(), DownReason>>;

/// A pending reservation in the node's event queue.
type PendingPermit = Pin<Box<dyn Future<Output = Option<mpsc::OwnedPermit<LinkEvent>>> + Send>>;

type Sending =
    FuturesUnordered<Pin<Box<dyn Future<Output = (Class, Result<(), TransportError>)> + Send>>>;

/// One PING and its PONG serve both ends, but their timers run in step, so both would send one. The
/// end that answered the offer therefore waits this much longer.
const PING_STAGGER: Duration = Duration::from_secs(1);

/// Drives one link until it is down.
pub(super) struct Driver {
    link: Arc<Link>,
    shared: Arc<Shared>,
    transport: Arc<dyn Transport>,
    transport_events: mpsc::Receiver<TransportEvent>,
    opened: Option<OpenedSender>,
    /// The `Up` event has been emitted.
    up_emitted: bool,
    /// Changes when the node's queues have room again.
    room: watch::Receiver<u64>,
    /// The peer's quota, once its HELLO has arrived.
    quota: Option<QuotaHint>,
    /// Messages of the session that wait for their channel; the session bounds them.
    outbox: PerLane<VecDeque<Vec<u8>>>,
    /// Whether each channel has a send in progress.
    busy: PerLane<bool>,
    sending: Sending,
    /// Events that did not fit the node's queue: at most one round of events, and an `Up`.
    pending: VecDeque<LinkEvent>,
    reserving: Option<PendingPermit>,
    /// The node has dropped its event receiver.
    deaf: bool,
    /// Resolves when shutdown stops waiting for the peer, and for the node to consume events.
    cut: Fuse<BoxFuture<'static, ()>>,
    /// The session's timer. It is reused, because creating one takes a runtime lock.
    timer: Pin<Box<Sleep>>,
    /// How the transport ended, if it did.
    transport_ended: Option<DownReason>,
    _task: Counted,
}

impl Driver {
    pub(super) fn new(
        link: Arc<Link>,
        shared: Arc<Shared>,
        transport: Arc<dyn Transport>,
        transport_events: mpsc::Receiver<TransportEvent>,
        opened: OpenedSender,
    ) -> Self {
        let task = shared.held.tasks.one();
        let _ = link.transport.set(Arc::downgrade(&transport));
        let queued = Arc::clone(&link.queued);
        let cut = shared.stopping(Stopping::Cut).boxed().fuse();
        Self {
            link,
            shared,
            transport,
            transport_events,
            opened: Some(opened),
            up_emitted: false,
            room: queued.room(),
            quota: None,
            outbox: PerLane::default(),
            busy: PerLane::default(),
            sending: FuturesUnordered::new(),
            pending: VecDeque::new(),
            reserving: None,
            deaf: false,
            cut,
            timer: Box::pin(tokio::time::sleep_until(Instant::now())),
            transport_ended: None,
            _task: task,
        }
    }

    /// Runs the link until it ends, and releases all its resources.
    pub(super) async fn run(mut self) {
        let reason = loop {
            if let Some(reason) = self.turn() {
                break reason;
            }
            self.wait().await;
        };
        self.sending.clear();
        // Release its share of the node's queue budget.
        self.link.counted(|_| ());
        self.transport.close().await;
        let (link, peer) = (self.link.id, self.link.peer);
        tracing::debug!(%link, %peer, %reason, "link down");
        lock(&self.shared.registry).remove(link);
        self.shared.changed();
        if let Some(opened) = self.opened.take() {
            self.shared.count_not_opened(&reason);
            let _ = opened.send(Err(reason.clone()));
        }
        if self.up_emitted && !self.deaf {
            let down = LinkEvent::Down { link, peer, reason };
            tokio::select! {
                // This fails only if the node has dropped its receiver.
                _ = self.shared.events.send(down) => {}
                () = &mut self.cut => {}
            }
        }
    }

    /// Does all the work that needs no waiting. Returns the reason once the link is down.
    fn turn(&mut self) -> Option<DownReason> {
        loop {
            self.transmit();
            if !self.pending.is_empty() {
                return None;
            }
            self.room.mark_unchanged();
            // Take only as many events as the node's queue has room for, so that none is left
            // pending unless another link is quicker.
            let places = self.shared.events.capacity().clamp(1, EVENTS_AT_ONCE);
            let events: Vec<_> = self.link.counted(|session| {
                std::iter::from_fn(|| session.poll_event_together())
                    .take(places)
                    .collect()
            });
            if events.is_empty() {
                return None;
            }
            for event in events {
                match event {
                    SessionEvent::Open { peer } => self.open(peer.quota),
                    // The node does not know this link, so it has not sent on it.
                    SessionEvent::Room { .. } if !self.up_emitted => {}
                    SessionEvent::Room { class } => self.emit_event(LinkEvent::Room {
                        link: self.link.id,
                        class,
                    }),
                    SessionEvent::Frames { class, frames } => {
                        // The session acknowledges these frames, so report the link even if it was
                        // replaced first.
                        self.emit_up(true);
                        self.emit_event(LinkEvent::Frames {
                            link: self.link.id,
                            class,
                            frames,
                        });
                    }
                    SessionEvent::Closed { reason } => return Some(self.down_reason(reason)),
                }
            }
        }
    }

    fn open(&mut self, quota: QuotaHint) {
        self.quota = Some(quota);
        if !lock(&self.shared.registry).up(self.link.id) {
            // It was replaced and is closing. The node learns of it only if it delivers frames.
            return;
        }
        self.emit_up(false);
        if let Some(opened) = self.opened.take() {
            let _ = opened.send(Ok(()));
        }
        self.shared.changed();
    }

    /// Emits the `Up` event, once.
    fn emit_up(&mut self, leaving: bool) {
        let Some(quota) = self.quota.filter(|_| !self.up_emitted) else {
            return;
        };
        self.up_emitted = true;
        let (link, peer) = (self.link.id, self.link.peer);
        tracing::debug!(%link, %peer, leaving, "link up");
        self.emit_event(LinkEvent::Up {
            link,
            peer,
            dialed_url: self.link.dialed_url.clone(),
            quota,
            witness: self.link.witness,
            account: self.link.account.clone(),
            leaving,
        });
    }

    fn down_reason(&mut self, reason: CloseReason) -> DownReason {
        let fate = lock(&self.link.fate).take();
        DownReason::of(reason, fate, self.transport_ended.take())
    }

    /// Moves the session's outgoing messages to their channels, in order.
    fn transmit(&mut self) {
        let now_ms = self.link.now_ms();
        self.link.counted(|session| {
            while let Some(transmit) = session.poll_transmit(now_ms) {
                let outbox = self.outbox.of_mut(transmit.class);
                outbox.push_back(transmit.bytes);
            }
        });
        let deadline = self.shared.config.send_deadline();
        for (class, busy) in self.busy.each_mut() {
            if *busy {
                continue;
            }
            if let Some(message) = self.outbox.of_mut(class).pop_front() {
                *busy = true;
                let transport = Arc::clone(&self.transport);
                self.sending.push(Box::pin(async move {
                    (class, transport.send(class, message, deadline).await)
                }));
            }
        }
    }

    /// Sends an event to the node, or keeps it until the queue has room.
    fn emit_event(&mut self, event: LinkEvent) {
        if self.deaf {
            return;
        }
        if !self.pending.is_empty() {
            return self.pending.push_back(event);
        }
        match self.shared.events.try_send(event) {
            Ok(()) => {}
            Err(TrySendError::Full(event)) => {
                self.pending.push_back(event);
                self.reserve();
            }
            Err(TrySendError::Closed(_)) => self.node_is_gone(),
        }
    }

    fn node_is_gone(&mut self) {
        self.deaf = true;
        self.pending.clear();
        self.reserving = None;
        self.link.end(DownReason::ShuttingDown);
    }

    fn set_timer(&mut self, due: Instant) {
        let late = due + PING_STAGGER;
        if ![due, late].contains(&self.timer.deadline()) {
            // Only the timeouts of an idle link are that far away.
            let idle = due > Instant::now() + Duration::from_millis(HANDSHAKE_DEADLINE_MS);
            let yields = idle && self.link.witness.is_none();
            self.timer.as_mut().reset(if yields { late } else { due });
        }
    }

    /// Waits for the next input, and passes it to the session.
    async fn wait(&mut self) {
        let (timeout, owes_room) = {
            let session = self.link.session();
            (session.poll_timeout(), session.owes_room())
        };
        let due = timeout.map(|ms| self.link.epoch + Duration::from_millis(ms));
        if let Some(due) = due {
            self.set_timer(due);
        }
        let ended = self.transport_ended.is_some();
        tokio::select! {
            event = self.transport_events.recv(), if !ended => self.take(event),
            Some((class, sent)) = self.sending.next() => self.sent(class, sent),
            permit = reserved(&mut self.reserving) => self.place(permit),
            () = self.link.wake.notified() => {}
            _ = self.room.changed(), if owes_room => {}
            () = &mut self.cut => {
                self.node_is_gone();
                // A graceful close would go on waiting for queued frames, which takes seconds on a slow line.
                self.link.cut(DownReason::ShuttingDown);
            }
            () = &mut self.timer, if due.is_some() => self.time_out(),
        }
    }

    fn time_out(&self) {
        let progress_at = self.transport.progress_at();
        let mut session = self.link.session();
        if let Some(at) = progress_at {
            session.handle_progress(self.link.ms_at(at));
        }
        session.handle_timeout(self.link.now_ms());
    }

    fn take(&mut self, event: Option<TransportEvent>) {
        let mut event = event;
        for _ in 0..EVENTS_AT_ONCE {
            self.take_one(event);
            event = match self.transport_events.try_recv() {
                Ok(event) if self.transport_ended.is_none() => Some(event),
                _ => return,
            };
        }
        self.take_one(event);
    }

    fn take_one(&mut self, event: Option<TransportEvent>) {
        let now_ms = self.link.now_ms();
        match event {
            Some(TransportEvent::Open(class)) => {
                let mut session = self.link.session();
                session.handle_progress(now_ms);
                session.handle_channel_open(class, now_ms);
            }
            Some(TransportEvent::Message(class, message)) => {
                self.link.session().handle_message(class, message, now_ms);
            }
            Some(TransportEvent::Disturbed(disturbed)) => {
                self.link.disturbed.store(disturbed, Ordering::Relaxed);
            }
            Some(TransportEvent::Path(path)) => {
                self.link.session().handle_progress(now_ms);
                let _ = self.link.path.set(path);
                if let Some(host) = self.transport.far_host() {
                    let _ = self.link.far_host.set(host);
                }
            }
            Some(TransportEvent::Ended(ended)) => self.transport_over(ended.into()),
            None => self.transport_over(TransportError::Closed.into()),
        }
    }

    fn sent(&mut self, class: Class, sent: Result<(), TransportError>) {
        *self.busy.of_mut(class) = false;
        match sent {
            Ok(()) => {
                let now_ms = self.link.now_ms();
                self.link.session().handle_accepted(class, now_ms);
            }
            // A separate event reports why it closed.
            Err(TransportError::Closed) => {}
            Err(error) => self.transport_over(error.into()),
        }
    }

    fn transport_over(&mut self, ended: DownReason) {
        let now_ms = self.link.now_ms();
        let mut session = self.link.session();
        session.handle_transport_closed(ended.to_string(), now_ms);
        drop(session);
        self.transport_ended.get_or_insert(ended);
    }

    fn place(&mut self, permit: Option<mpsc::OwnedPermit<LinkEvent>>) {
        self.reserving = None;
        match (permit, self.pending.pop_front()) {
            (Some(permit), Some(event)) => drop(permit.send(event)),
            (Some(_), None) => {}
            (None, _) => return self.node_is_gone(),
        }
        if !self.pending.is_empty() {
            self.reserve();
        }
    }

    /// Starts waiting for room in the node's event queue.
    fn reserve(&mut self) {
        let events = self.shared.events.clone();
        self.reserving = Some(Box::pin(async move { events.reserve_owned().await.ok() }));
    }
}

async fn reserved(reserving: &mut Option<PendingPermit>) -> Option<mpsc::OwnedPermit<LinkEvent>> {
    match reserving {
        Some(reserving) => reserving.await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
#[path = "driver_tests.rs"]
mod tests;
