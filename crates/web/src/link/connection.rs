//! One running link: a task that drives a session over its transport.
//!
//! Invariants: the peer is notified of a link before its frames, and of its closure after them. A
//! link that was replaced while it opened is announced only if it brings frames, as the session has
//! acknowledged those.

use std::cell::RefCell;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll};

use futures_channel::oneshot;
use futures_util::task::AtomicWaker;
use overlane_core::identity::AccountKey;
use overlane_core::lane::{CloseReason, PerLane, Session, SessionConfig, SessionEvent};
use overlane_core::{Class, Did};
use overlane_peer::driver::link::error::{DownReason, LinkError};
use overlane_peer::driver::registry::Handle;
use overlane_peer::{LaneAnswer, LinkId};

use super::feed::Input;
use super::handshake::Slot;
use super::platform::{Sleep, has_fired, jitter, sleep, steady_ms};
use super::transport::{Transport, TransportEvent};
use super::{LinkStatus, Links};

/// The verified other end of a link.
#[derive(Debug)]
pub(super) struct Remote {
    pub(super) did: Did,
    pub(super) account: AccountKey,
    /// Whether the application asked for this link by URL.
    pub(super) is_pinned: bool,
    /// The peer's clock in its answer, and this tab's monotonic clock when that arrived.
    pub(super) witness_ms: Option<(u64, u64)>,
}

/// A handle to a running link.
#[derive(Clone)]
pub(super) struct Link(Rc<State>);

struct State {
    id: LinkId,
    remote: Remote,
    transport: &'static str,
    session: RefCell<Session>,
    /// Why this node ends the link.
    local_reason: RefCell<Option<DownReason>>,
    task: AtomicWaker,
}

impl Link {
    pub(super) fn id(&self) -> LinkId {
        self.0.id
    }

    pub(super) fn remote(&self) -> &Remote {
        &self.0.remote
    }

    pub(super) fn status(&self) -> LinkStatus {
        LinkStatus {
            peer: self.0.remote.did,
            transport: self.0.transport,
        }
    }

    /// Queues a frame. The task runs after the driver's turn, so the frames of one turn are batched.
    pub(super) fn send(&self, class: Class, frame: Vec<u8>) -> LaneAnswer {
        self.0.task.wake();
        match self.0.session.borrow_mut().send(class, frame) {
            Ok(()) => LaneAnswer::Placed,
            Err(error) if error.is_full() => LaneAnswer::Full,
            Err(_) => LaneAnswer::Gone,
        }
    }

    pub(super) fn await_drain(&self, class: Class) {
        self.0.session.borrow_mut().await_drain(class);
        self.0.task.wake();
    }

    /// Returns the credit of the lane's oldest frame.
    pub(super) fn taken(&self, class: Class) {
        let mut session = self.0.session.borrow_mut();
        session.taken(class, 1, steady_ms());
        if session.owes_grant() {
            self.0.task.wake();
        }
    }
}

impl Handle for Link {
    type Reason = DownReason;

    fn end(&self, reason: DownReason) {
        self.0.local_reason.borrow_mut().get_or_insert(reason);
        self.0.session.borrow_mut().close(steady_ms());
        self.0.task.wake();
    }

    fn cut(&self, reason: DownReason) {
        let mut session = self.0.session.borrow_mut();
        session.handle_transport_closed(reason.to_string(), steady_ms());
        self.0.local_reason.replace(Some(reason));
        self.0.task.wake();
    }
}

/// Receives the result of opening the link. Dropping the receiver earlier closes the link.
pub(super) type Opened = oneshot::Sender<Result<(), DownReason>>;

impl Links {
    /// Starts the task of a link whose descriptions are exchanged.
    pub(super) fn start(
        &self,
        slot: Slot,
        remote: Remote,
        transport: Box<dyn Transport>,
        opened: Option<Opened>,
    ) -> Result<(), LinkError> {
        let mut config = SessionConfig::new(self.0.host.signer().network());
        config.quota = self.0.options.quota;
        config.jitter_seed = jitter();
        if transport.name() == super::websocket::NAME {
            config.send_hello_once();
        }
        let (id, peer) = (slot.id, remote.did);
        let link = Link(Rc::new(State {
            id,
            remote,
            transport: transport.name(),
            session: RefCell::new(Session::new(config, steady_ms())),
            local_reason: RefCell::default(),
            task: AtomicWaker::new(),
        }));
        let handle = link.clone();
        self.0.registry.borrow_mut().attach(id, peer, handle)?;
        let task = Task {
            links: self.clone(),
            link,
            transport,
            opened,
            is_announced: false,
            unaccepted: PerLane::default(),
            transport_reason: None,
            timer: None,
            timer_due_ms: 0,
        };
        wasm_bindgen_futures::spawn_local(task.run(slot));
        Ok(())
    }
}

struct Task {
    links: Links,
    link: Link,
    transport: Box<dyn Transport>,
    opened: Option<Opened>,
    is_announced: bool,
    /// Messages in a send buffer that is over its limit. The session bounds them and then waits.
    unaccepted: PerLane<usize>,
    transport_reason: Option<DownReason>,
    timer: Option<Sleep>,
    timer_due_ms: u64,
}

impl Task {
    async fn run(mut self, slot: Slot) {
        let reason = poll_fn(|cx| self.poll(cx)).await;
        drop(slot);
        if self.is_announced {
            self.links.push(Input::Down(self.link, reason.clone()));
        }
        if let Some(opened) = self.opened {
            let _ = opened.send(Err(reason));
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<DownReason> {
        self.link.0.task.register(cx.waker());
        let opened = self.opened.take_if(|it| it.poll_canceled(cx).is_ready());
        if opened.is_some() {
            let (mut registry, id) = (self.links.0.registry.borrow_mut(), self.link.id());
            registry.leave(id, CloseReason::Local.into());
        }
        loop {
            let now_ms = steady_ms();
            // Before the timeouts, so that a tab that wakes first reads what arrived meanwhile.
            self.receive(cx, now_ms);
            self.expire(now_ms);
            let mut progressed = self.transmit(now_ms);
            while let Some(event) = self.next_event() {
                progressed = true;
                if let Some(reason) = self.report(event) {
                    return Poll::Ready(reason);
                }
            }
            if !progressed && !self.timer_has_fired(cx, now_ms) {
                return Poll::Pending;
            }
        }
    }

    fn receive(&mut self, cx: &mut Context<'_>, now_ms: u64) {
        while self.transport_reason.is_none()
            && let Poll::Ready(event) = self.transport.poll_event(cx)
        {
            let mut session = self.link.0.session.borrow_mut();
            match event {
                TransportEvent::Open(class) => {
                    session.handle_progress(now_ms);
                    session.handle_channel_open(class, now_ms);
                }
                TransportEvent::Message(class, bytes) => {
                    session.handle_message(class, bytes, now_ms);
                }
                TransportEvent::Ended(ended) => {
                    session.handle_transport_closed(ended.to_string(), now_ms);
                    self.transport_reason = Some(ended.into());
                }
            }
        }
    }

    fn expire(&mut self, now_ms: u64) {
        let mut session = self.link.0.session.borrow_mut();
        if self.transport.take_progress() {
            session.handle_progress(now_ms);
        }
        if session
            .poll_timeout()
            .is_some_and(|due_ms| due_ms <= now_ms)
        {
            session.handle_timeout(now_ms);
        }
    }

    /// Returns whether anything was sent.
    fn transmit(&mut self, now_ms: u64) -> bool {
        let mut sent = false;
        loop {
            let mut session = self.link.0.session.borrow_mut();
            for (class, count) in self.unaccepted.each_mut() {
                if *count > 0 && self.transport.has_room(class) {
                    (0..std::mem::take(count)).for_each(|_| session.handle_accepted(class, now_ms));
                }
            }
            let Some(message) = session.poll_transmit(now_ms) else {
                return sent;
            };
            sent = true;
            *self.unaccepted.of_mut(message.class) += 1;
            // If a page's wrapper of `send` blocks, Firefox runs the driver's turn meanwhile.
            drop(session);
            if let Err(reason) = self.transport.send(message.class, message.bytes) {
                let mut session = self.link.0.session.borrow_mut();
                session.handle_transport_closed(reason.to_string(), now_ms);
                self.transport_reason.get_or_insert(reason);
            }
        }
    }

    fn next_event(&self) -> Option<SessionEvent> {
        self.link.0.session.borrow_mut().poll_event_together()
    }

    /// Forwards a session event. Returns the reason if the link has closed.
    fn report(&mut self, event: SessionEvent) -> Option<DownReason> {
        let id = self.link.id();
        match event {
            SessionEvent::Open { .. } => {
                if self.links.0.registry.borrow_mut().up(id) {
                    self.announce(false);
                    if let Some(opened) = self.opened.take() {
                        let _ = opened.send(Ok(()));
                    }
                    self.links.changed();
                }
            }
            SessionEvent::Room { .. } if !self.is_announced => {}
            SessionEvent::Room { class } => self.links.push(Input::Room(id, class)),
            SessionEvent::Frames { class, frames } => {
                self.announce(true);
                self.links.push(Input::Frames(id, class, frames));
            }
            SessionEvent::Closed { reason } => {
                let local = self.link.0.local_reason.take();
                return Some(DownReason::of(reason, local, self.transport_reason.take()));
            }
        }
        None
    }

    fn announce(&mut self, is_leaving: bool) {
        if std::mem::replace(&mut self.is_announced, true) {
            return;
        }
        let quota = self.link.0.session.borrow().peer().map(|it| it.quota);
        self.links.push(Input::Up {
            link: self.link.clone(),
            quota: quota.unwrap_or_default(),
            is_leaving,
        });
    }

    /// The session's timeout moves later with every acknowledgement, so an earlier timer is kept.
    fn timer_has_fired(&mut self, cx: &mut Context<'_>, now_ms: u64) -> bool {
        if let Some(due_ms) = self.link.0.session.borrow().poll_timeout()
            && (self.timer.is_none() || due_ms < self.timer_due_ms)
        {
            self.timer = Some(sleep(due_ms.saturating_sub(now_ms)));
            self.timer_due_ms = due_ms;
        }
        has_fired(&mut self.timer, cx)
    }
}
