//! The links of a browser tab: WebRTC data channels, or a WebSocket where those do not connect.
//!
//! The protocol is that of the native links: sessions come from [`overlane_core::lane`], and the
//! handshake, the registry and the errors from [`overlane_peer::driver`]. This module supplies the
//! browser's transports and timers. Each link is a task; the driver exchanges inputs and effects with
//! them through [`Links::feed`] and [`Links::command`].

mod connection;
mod dial;
mod feed;
mod handshake;
mod http;
mod join;
mod membership;
mod peers;
pub(crate) mod platform;
mod transport;
mod webrtc;
mod websocket;

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};

use futures_util::future::LocalBoxFuture;
use overlane_core::Did;
use overlane_core::identity::Signer;
use overlane_core::lane::{CloseReason, QuotaHint};
use overlane_core::ordered::OrderedMap;
use overlane_core::signal::OfferGuard;
use overlane_core::wire::cbor::to_vec;
use overlane_host::lifecycle::Dial;
use overlane_peer::LinkId;
use overlane_peer::driver::link::dialling::LastPaths;
use overlane_peer::driver::registry::{Registry, Stage};
use overlane_peer::driver::{HANDSHAKES_DEFAULT_MAX, PEERS_DEFAULT_MAX};
use overlane_peer::membership::Gate;

pub(crate) use join::{JoinError, Joined, target_of};
pub(crate) use overlane_peer::driver::link::error::LinkError;
pub(crate) use overlane_peer::driver::link::fallback::WebSocketMode;
pub(crate) use webrtc::IceServer;

use connection::Link;
use feed::{Input, RingRequests};
use membership::Registrar;
use peers::JoinedPeer;
use platform::{Listener, race};

/// The node's interface to its links.
pub(crate) trait Host {
    /// The current delegatee.
    fn signer(&self) -> Signer;

    /// [`Links::feed`] has work. This must only schedule the driver, never run it.
    fn wake(&self);

    /// Durably replaces the saved membership, or returns why it cannot. Calls never overlap.
    fn save_membership(&self, bytes: Vec<u8>) -> LocalBoxFuture<'static, Result<(), String>>;

    /// Saves how the nodes were last reached. Nothing waits for it.
    fn save_paths(&self, bytes: Vec<u8>);

    /// The progress of a dial to a joined node, which decides how long calls wait for it.
    fn report_dial(&self, url: &str, dial: Dial);

    /// A background dial of `url` failed, and will be retried.
    fn dial_failed(&self, _url: &str, _error: &JoinError) {}
}

/// A tab's link settings.
#[derive(Debug, Default)]
pub(crate) struct LinkOptions {
    pub(crate) ice_servers: Vec<IceServer>,
    /// Whether WebRTC may use only TURN relays, which hides the tab's address from its peers.
    pub(crate) relay_only: bool,
    pub(crate) websocket: WebSocketMode,
    /// The quota that the node announces to its direct peers.
    pub(crate) quota: QuotaHint,
}

/// An open link.
#[derive(Debug, Clone)]
pub(crate) struct LinkStatus {
    pub(crate) peer: Did,
    /// `webrtc` or `websocket`.
    pub(crate) transport: &'static str,
}

/// A handle to all links of a tab. Its tasks run until [`shutdown`](Self::shutdown).
#[derive(Clone)]
pub(crate) struct Links(Rc<Shared>);

struct Shared {
    options: LinkOptions,
    host: Rc<dyn Host>,
    registrar: Registrar,
    registry: RefCell<Registry<Link>>,
    guard: RefCell<OfferGuard>,
    /// Inputs queued for the peer. Each link's credit bounds its frames here.
    inputs: RefCell<VecDeque<Input>>,
    asks: RefCell<RingRequests>,
    kept: RefCell<OrderedMap<String, JoinedPeer>>,
    paths: RefCell<LastPaths>,
    /// Whether the application named a node on this machine. Only then may peers direct
    /// connectivity checks to loopback.
    uses_loopback: Cell<bool>,
    is_frozen: Cell<bool>,
    is_stopping: Cell<bool>,
    /// The tasks in [`Links::until`].
    waiting: RefCell<Vec<Waker>>,
    listeners: RefCell<Vec<Listener>>,
}

impl Links {
    /// `gate` is the peer's, with the saved membership already published.
    pub(crate) fn new(
        options: LinkOptions,
        gate: Gate,
        paths: LastPaths,
        host: Rc<dyn Host>,
    ) -> Result<Self, LinkError> {
        webrtc::check(&options)?;
        let links = Self(Rc::new(Shared {
            options,
            host,
            registrar: Registrar::new(gate),
            registry: RefCell::new(Registry::new(PEERS_DEFAULT_MAX, HANDSHAKES_DEFAULT_MAX)),
            guard: RefCell::default(),
            inputs: RefCell::default(),
            asks: RefCell::default(),
            kept: RefCell::default(),
            paths: RefCell::new(paths),
            uses_loopback: Cell::new(false),
            is_frozen: Cell::new(false),
            is_stopping: Cell::new(false),
            waiting: RefCell::default(),
            listeners: RefCell::default(),
        }));
        links.0.listeners.replace(links.watch_page());
        Ok(links)
    }

    /// The open links.
    pub(crate) fn status(&self) -> Vec<LinkStatus> {
        let links = self.0.registry.borrow().links().into_iter();
        let open = links.filter(|(_, stage)| *stage == Stage::Up);
        open.map(|(link, _)| link.status()).collect()
    }

    /// Closes every link gracefully, and waits until all have ended. It does not need the driver.
    pub(crate) async fn shutdown(&self) {
        self.0.is_stopping.set(true);
        self.0.listeners.take();
        self.0.registry.borrow_mut().shut_down();
        self.changed();
        let ended = || self.0.registry.borrow().links().is_empty().then_some(());
        self.until(ended).await;
    }

    /// Ends every link at once, without waiting for its queued frames.
    pub(crate) fn cut_all(&self, cause: &str) {
        let mut registry = self.0.registry.borrow_mut();
        for (link, _) in registry.links() {
            registry.cut(link.id(), CloseReason::Transport(cause.to_owned()).into());
        }
    }

    /// Saves the paths if `note` returns that it has changed them.
    pub(crate) fn note_path(&self, note: impl FnOnce(&mut LastPaths) -> bool) {
        if note(&mut self.0.paths.borrow_mut()) {
            self.0.host.save_paths(to_vec(&*self.0.paths.borrow()));
        }
    }

    fn link(&self, id: LinkId) -> Option<Link> {
        self.0.registry.borrow().link(id)
    }

    fn link_to_peer(&self, peer: Did) -> Option<Link> {
        let registry = self.0.registry.borrow();
        registry.link(registry.up_to(peer)?)
    }

    /// Makes the tasks in [`until`](Self::until) check their conditions again.
    fn changed(&self) {
        self.0.waiting.take().into_iter().for_each(Waker::wake);
    }

    /// Waits until `check` returns a value. It is called again after every [`changed`](Self::changed).
    async fn until<T>(&self, mut check: impl FnMut() -> Option<T>) -> T {
        poll_fn(|cx| {
            if let Some(value) = check() {
                return Poll::Ready(value);
            }
            let mut waiting = self.0.waiting.borrow_mut();
            if !waiting.iter().any(|it| it.will_wake(cx.waker())) {
                waiting.push(cx.waker().clone());
            }
            Poll::Pending
        })
        .await
    }

    /// The result of `work`, unless the node shuts down first.
    async fn unless_stopping<T>(
        &self,
        work: impl Future<Output = Result<T, LinkError>>,
    ) -> Result<T, LinkError> {
        let stopping = || self.0.is_stopping.get();
        let stopped = self.until(|| stopping().then_some(Err(LinkError::ShuttingDown)));
        race(stopped, Box::pin(work)).await
    }

    /// Runs `task` until it ends or the node shuts down.
    fn spawn(&self, task: impl AsyncFnOnce(&Self) + 'static) {
        let links = self.clone();
        wasm_bindgen_futures::spawn_local(async move {
            let task = async {
                task(&links).await;
                Ok(())
            };
            let _ = links.unless_stopping(task).await;
            // Releases the wakers of this task.
            links.changed();
        });
    }
}
