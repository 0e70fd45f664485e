//! The handle to all links of a node.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock};

use bytes::Bytes;
use overlane_core::identity::{AccountKey, Signer};
use overlane_core::lane::{CloseReason, QuotaHint, SessionStatus};
use overlane_core::signal::{OfferGuard, Source};
use overlane_core::{Class, Coded, Did};
use overlane_policy::{Connecting, Policies};
use overlane_signal::LinkId;
use overlane_signal::registry::{Registry, Stage};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout};

use super::admission::Admission;
use super::claims::Forwarder;
use super::config::{EVENTS_WAITING_MAX, LinkConfig, SHUTDOWN_DEADLINE};
use super::connection::WebRtc;
use super::count::Held;
use super::dial::{PathMemory, UrlDials};
use super::driver::{Link, lock};
use super::error::{DownReason, LinkError};
use super::ice::{IceServers, LinkPath};
use super::queued::Queued;
use super::socket::SharedPort;
use super::transport::Connector;
use super::web::{WebConfig, WebSocketMode};
use super::websocket::nat::NatState;

/// This node's identity, clock and source of randomness.
pub trait LinkIdentity: fmt::Debug + Send + Sync + 'static {
    /// The current signer. It changes on key rotation, but keeps its account and network.
    fn signer(&self) -> Signer;

    /// Now, in milliseconds of Unix time.
    fn now_ms(&self) -> u64;

    /// 32 random bytes, never the same twice.
    fn nonce(&self) -> [u8; 32];
}

/// Something that happened on a link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinkEvent {
    /// A link is open. Emitted once, before any other event of the link.
    Up {
        /// The link.
        link: LinkId,
        /// The authenticated peer.
        peer: Did,
        /// The URL this node dialled; `None` if the peer dialled.
        dialed_url: Option<String>,
        /// The quota that the peer applies to each incoming stream.
        quota: QuotaHint,
        /// A fresh reading of the peer's clock. `None` if the peer dialled, because an offer does
        /// not sign any nonce of ours.
        witness: Option<ClockWitness>,
        /// The peer's account, whose key its signature proved.
        account: Option<Box<AccountKey>>,
        /// Another link to the peer has replaced it, so it only delivers frames that have already
        /// arrived.
        leaving: bool,
    },
    /// Payload frames, in their class's order. Report them with [`Links::taken`] once they are
    /// consumed, together or one by one.
    Frames {
        /// The link.
        link: LinkId,
        /// The lane.
        class: Class,
        /// One or more whole, unparsed frames, as slices of the message that carried them.
        frames: Vec<Bytes>,
    },
    /// A lane that refused a frame because it was full has room again.
    Room {
        /// The link.
        link: LinkId,
        /// The lane.
        class: Class,
    },
    /// The link is down. Emitted once, as the link's last event.
    Down {
        /// The link.
        link: LinkId,
        /// The peer.
        peer: Did,
        /// The reason.
        reason: DownReason,
    },
}

/// A reading of a peer's clock, from its signed answer to our fresh offer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockWitness {
    /// The peer's time, in milliseconds of Unix time.
    pub issued_ms: u64,
    /// When it was received, on the monotonic clock.
    pub heard: Instant,
}

impl ClockWitness {
    /// The peer's estimated Unix time at `now`, in milliseconds. It adds the time since the
    /// reading, so a delay in processing does not make it stale.
    pub fn at_ms(&self, now: Instant) -> u64 {
        let waited = now.saturating_duration_since(self.heard).as_millis();
        let waited_ms = u64::try_from(waited).unwrap_or(u64::MAX);
        self.issued_ms.saturating_add(waited_ms)
    }
}

/// A link that is open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinkUp {
    /// The link.
    pub link: LinkId,
    /// The authenticated peer.
    pub peer: Did,
}

/// A link's status, for operators.
#[derive(Debug, Clone, serde::Serialize)]
pub struct LinkStatus {
    /// The link.
    pub link: LinkId,
    /// The peer.
    pub peer: Did,
    /// The URL this node dialled; `None` if the peer dialled.
    pub dialed_url: Option<String>,
    /// The bytes that the peer may have in flight to this node.
    pub byte_window: u32,
    /// Whether it is being replaced or closed.
    pub leaving: bool,
    /// The network path, once the link is up.
    pub path: Option<LinkPath>,
    /// Where the peer accepts offers: the link's remote address with the port that the peer
    /// announced. `None` if it accepts none, or if the link is relayed.
    pub listens_at: Option<SocketAddr>,
    /// Whether the peer has been silent for a while, so that frames sent now may be lost.
    pub disturbed: bool,
    /// How far the peer's clock is ahead of this node's, in milliseconds, from what it showed when it answered this node's
    /// offer; `None` if the peer dialled.
    pub clock_ahead_ms: Option<i64>,
    /// Lanes, credit and counters.
    pub session: SessionStatus,
}

/// The state that all handles and tasks of a node's links share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) config: LinkConfig,
    pub(super) registry: Mutex<Registry<Arc<Link>>>,
    pub(super) url_dials: UrlDials,
    pub(super) events: mpsc::Sender<LinkEvent>,
    pub(super) held: Held,
    pub(super) identity: Arc<dyn LinkIdentity>,
    pub(super) connector: Arc<dyn Connector>,
    pub(super) guard: Mutex<OfferGuard>,
    /// Counts of refused offers, by code. Codes are constants, so the table is bounded.
    pub(super) refused: Mutex<BTreeMap<&'static str, u64>>,
    pub(super) last_full: Mutex<Option<(&'static str, Instant)>>,
    /// Counts of links that failed to open, by code.
    pub(super) not_opened: Mutex<BTreeMap<&'static str, u64>>,
    /// The bytes queued in the lanes of all links.
    pub(super) queued: Arc<Queued>,
    /// Incremented on every registry change, to wake waiters.
    pub(super) changes: watch::Sender<u64>,
    pub(super) stopping: watch::Sender<Stopping>,
    pub(super) epoch: Instant,
    /// The policies that are checked before a link is made. Set once, before the first link.
    pub(super) policies: OnceLock<Policies>,
    /// Judges the credentials in offers and answers; set once, before the first link.
    pub(super) admission: OnceLock<Arc<dyn Admission>>,
    pub(super) forwarder: Forwarder,
    pub(super) web: WebConfig,
    pub(super) nat: Arc<NatState>,
}

/// The stage of a shutdown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stopping {
    /// No shutdown has begun.
    No,
    /// Links close gracefully, and handshakes are cancelled.
    InOrder,
    /// Drivers stop waiting for the node to consume their events.
    Cut,
}

impl Shared {
    pub(super) fn count_refused(&self, code: &'static str) {
        one_more(&self.refused, code);
    }

    /// Counts a link that failed to open. One that was replaced or shut down is not counted.
    pub(super) fn count_not_opened(&self, reason: &DownReason) {
        if !matches!(
            reason,
            DownReason::Replaced { .. } | DownReason::ShuttingDown
        ) {
            one_more(&self.not_opened, reason.code());
        }
    }

    pub(super) fn changed(&self) {
        self.changes.send_modify(|changes| *changes += 1);
    }

    /// Resolves once a shutdown has reached `stage`.
    pub(super) fn stopping(&self, stage: Stopping) -> impl Future<Output = ()> + Send + use<> {
        let mut stopping = self.stopping.subscribe();
        async move {
            if stopping.wait_for(|now| *now >= stage).await.is_err() {
                std::future::pending().await
            }
        }
    }
}

fn one_more(table: &Mutex<BTreeMap<&'static str, u64>>, code: &'static str) {
    let mut table = lock(table);
    let count = table.entry(code).or_default();
    *count = count.saturating_add(1);
}

/// A handle to one link, which saves a lookup per call. It may outlive the link, and sends then
/// fail.
#[derive(Debug, Clone)]
pub struct LinkHandle(Arc<Link>);

impl LinkHandle {
    /// As [`Links::send`].
    ///
    /// # Errors
    /// As [`Links::send`].
    pub fn send(&self, class: Class, frame: Vec<u8>) -> Result<(), LinkError> {
        let link = self.0.id;
        let sent = self.0.send(class, frame);
        sent.map_err(|error| LinkError::Lane { link, error })
    }

    /// Asks for a [`LinkEvent::Room`] once the transport has accepted the frames that are in the lane now.
    pub fn await_drain(&self, class: Class) {
        self.0.await_drain(class);
    }

    /// As [`Links::taken`].
    pub fn taken(&self, class: Class, frames: usize) {
        self.0.taken(class, frames);
    }

    /// Whether the peer announced that it takes link frames, reused sealing contexts and signed runs.
    pub fn has_fast_path(&self) -> bool {
        self.0.has_feature(|transport| transport.has_fast_path())
    }

    /// Whether both ends agreed to save traffic.
    pub fn is_metered(&self) -> bool {
        self.0.has_feature(|transport| transport.is_metered())
    }

    /// Whether the peer accepts offers at a known address.
    pub fn is_listening(&self) -> bool {
        self.0.listens_at().is_some()
    }

    /// As [`LinkStatus::listens_at`].
    pub fn listens_at(&self) -> Option<SocketAddr> {
        self.0.listens_at()
    }

    /// The address from which the peer dialled this node's URL. `None` if this node dialled, or the ring carried the offer.
    pub fn caller(&self) -> Option<Source> {
        self.0.caller
    }

    /// Whether the link is moving a backlog, so that a missing answer may only be waiting behind it.
    pub fn is_backlogged(&self) -> bool {
        self.0.is_backlogged()
    }
}

/// A handle to all links of a node. Clones share them.
#[derive(Debug, Clone)]
pub struct Links {
    pub(super) shared: Arc<Shared>,
}

impl Links {
    /// Starts WebRTC links, and returns their event receiver. Dropping the receiver ends every
    /// link.
    pub fn start(
        config: LinkConfig,
        identity: Arc<dyn LinkIdentity>,
    ) -> (Self, mpsc::Receiver<LinkEvent>) {
        Self::start_with(config, WebConfig::default(), identity)
    }

    /// As [`Self::start`], with these settings for HTTP and WebSocket links.
    pub fn start_with(
        config: LinkConfig,
        web: WebConfig,
        identity: Arc<dyn LinkIdentity>,
    ) -> (Self, mpsc::Receiver<LinkEvent>) {
        let held = Held::default();
        let connector = WebRtc::new(config.connection.clone(), held.clone());
        Self::over_with(Arc::new(connector), held, config, web, identity)
    }

    /// Starts links over a custom transport only. WebSocket links are off.
    pub fn over(
        connector: Arc<dyn Connector>,
        held: Held,
        config: LinkConfig,
        identity: Arc<dyn LinkIdentity>,
    ) -> (Self, mpsc::Receiver<LinkEvent>) {
        let web = WebConfig {
            websocket: WebSocketMode::Off,
            ..WebConfig::default()
        };
        Self::over_with(connector, held, config, web, identity)
    }

    /// As [`Self::over`], with these settings for HTTP and WebSocket links.
    pub fn over_with(
        connector: Arc<dyn Connector>,
        held: Held,
        config: LinkConfig,
        mut web: WebConfig,
        identity: Arc<dyn LinkIdentity>,
    ) -> (Self, mpsc::Receiver<LinkEvent>) {
        // Several nodes may have been given clones of one client.
        web.client.memory = PathMemory::default();
        let (events, receiver) = mpsc::channel(EVENTS_WAITING_MAX);
        let registry = Registry::new(config.peers_max, config.handshakes_max);
        let queued = Queued::new(config.queued_max_bytes);
        let shared = Shared {
            nat: Arc::new(NatState::new(config.peers_max)),
            config,
            registry: Mutex::new(registry),
            url_dials: UrlDials::default(),
            events,
            held,
            identity,
            connector,
            guard: Mutex::new(OfferGuard::new()),
            refused: Mutex::default(),
            last_full: Mutex::default(),
            not_opened: Mutex::default(),
            queued: Arc::new(queued),
            changes: watch::Sender::new(0),
            stopping: watch::Sender::new(Stopping::No),
            epoch: Instant::now(),
            policies: OnceLock::new(),
            admission: OnceLock::new(),
            forwarder: Forwarder::default(),
            web,
        };
        let links = Self {
            shared: Arc::new(shared),
        };
        (links, receiver)
    }

    /// Checks these policies before each link is made. Only the first call has an effect.
    #[doc(hidden)]
    pub fn ask_policy(&self, policies: Policies) {
        let _ = self.shared.policies.set(policies);
    }

    /// Whether the policy allows a link with `peer`.
    pub(super) fn may_connect(&self, peer: Did, dialled: bool) -> Result<(), LinkError> {
        let allowed = self.shared.policies.get().map_or(Ok(()), |policies| {
            policies.connect(&Connecting { peer, dialled })
        });
        Ok(allowed?)
    }

    /// This node's DID.
    pub fn did(&self) -> Did {
        self.shared.identity.signer().did()
    }

    /// How many offers were refused since the start, by the code of the refusal.
    pub fn offers_refused(&self) -> BTreeMap<&'static str, u64> {
        lock(&self.shared.refused).clone()
    }

    /// How many links have failed to open since the start, by error code: unfinished handshakes,
    /// connections that found no path, and paths that a policy refused.
    pub fn not_opened(&self) -> BTreeMap<&'static str, u64> {
        lock(&self.shared.not_opened).clone()
    }

    #[doc(hidden)]
    pub fn count_refused(&self, code: &'static str) {
        self.shared.count_refused(code);
    }

    /// The STUN and TURN servers, with their last results.
    pub fn ice_servers(&self) -> &IceServers {
        &self.shared.config.connection.ice_servers
    }

    /// The UDP port on which this node accepts links; `None` over a custom transport.
    pub fn shared_port(&self) -> Option<&SharedPort> {
        self.shared.connector.shared_port()
    }

    /// The system resources that the links hold.
    pub fn held(&self) -> &Held {
        &self.shared.held
    }

    /// The bytes queued beyond the lanes' reserves, across all links: the limit, the current value
    /// and the peak.
    #[doc(hidden)]
    pub fn queued_levels(&self) -> [u64; 3] {
        let queued = &self.shared.queued;
        let (max, high_water) = queued.max_and_high_water_bytes();
        [max, queued.held_bytes(), high_water].map(|it| it as u64)
    }

    pub(super) fn config(&self) -> &LinkConfig {
        &self.shared.config
    }

    pub(super) fn web(&self) -> &WebConfig {
        &self.shared.web
    }

    /// Whether this node has [`WebConfig::metered`] set.
    pub fn is_metered(&self) -> bool {
        self.web().metered
    }

    /// Whether the link runs over a WebSocket. Such a link has no [`LinkStatus::path`].
    pub fn is_websocket(&self, link: LinkId) -> bool {
        self.handle(link).is_some_and(|it| it.0.is_websocket)
    }

    /// A handle to one link whose descriptions are exchanged; `None` if it is down.
    pub fn handle(&self, link: LinkId) -> Option<LinkHandle> {
        lock(&self.shared.registry).link(link).map(LinkHandle)
    }

    /// Queues a payload frame in its class's lane. Never waits.
    ///
    /// # Errors
    /// The lane is full, the link is down or going, or it is no payload frame.
    pub fn send(&self, link: LinkId, class: Class, frame: Vec<u8>) -> Result<(), LinkError> {
        let found = self.handle(link).ok_or(LinkError::Unknown(link))?;
        found.send(class, frame)
    }

    /// Reports that the node has consumed the oldest `frames` frames of this lane, so that the peer
    /// may send more. Does nothing if the link is down.
    pub fn taken(&self, link: LinkId, class: Class, frames: usize) {
        if let Some(found) = self.handle(link) {
            found.taken(class, frames);
        }
    }

    /// Closes a link once its queued frames are delivered, and waits until it is down. It is not an
    /// error if it already is. The caller must keep consuming events meanwhile, because received
    /// frames are emitted before the link's end.
    pub async fn close(&self, link: LinkId) {
        let local = DownReason::Session(CloseReason::Local);
        if let Some(retry) = self.webrtc_retry_of(link) {
            lock(&self.shared.registry).leave(retry, local.clone());
        }
        lock(&self.shared.registry).leave(link, local);
        let mut changes = self.shared.changes.subscribe();
        while lock(&self.shared.registry).link(link).is_some() && changes.changed().await.is_ok() {}
    }

    /// Ends a link at once because a payload frame was refused with this code. Never waits.
    pub fn cut(&self, link: LinkId, code: &'static str) {
        lock(&self.shared.registry).cut(link, DownReason::Payload { code });
    }

    /// Closes every link gracefully, refuses new ones, and waits until all resources are released.
    /// Links that are still waiting for the node to consume events after
    /// [`SHUTDOWN_DEADLINE`](super::config::SHUTDOWN_DEADLINE) are cut.
    pub async fn shutdown(&self) {
        self.shutdown_within(SHUTDOWN_DEADLINE).await;
    }

    /// As [`shutdown`](Self::shutdown), but cuts the remaining links after `limit` at the latest.
    #[doc(hidden)]
    pub async fn shutdown_within(&self, limit: std::time::Duration) {
        let shared = &self.shared;
        lock(&shared.registry).shut_down();
        shared.stopping.send_replace(Stopping::InOrder);
        let released = timeout(limit.min(SHUTDOWN_DEADLINE), shared.held.all_released());
        if released.await.is_err() {
            shared.stopping.send_replace(Stopping::Cut);
            shared.held.all_released().await;
        }
        if let Some(port) = self.shared_port() {
            port.close();
        }
    }

    /// Waits until a dial to `url` has a signed answer and its link is opening. Returns the node that has answered.
    #[doc(hidden)]
    pub async fn answered(&self, url: &str) -> Did {
        let mut changes = self.shared.changes.subscribe();
        loop {
            let links = lock(&self.shared.registry).links();
            let mut opening = links
                .into_iter()
                .filter(|(_, stage)| *stage == Stage::Opening);
            if let Some((link, _)) =
                opening.find(|(link, _)| link.dialed_url.as_deref() == Some(url))
            {
                return link.peer;
            }
            drop(opening);
            // This cannot fail, because `self` keeps the sender.
            let _ = changes.changed().await;
        }
    }

    /// Every link whose descriptions are exchanged, in the order of their numbers.
    pub fn status(&self) -> Vec<LinkStatus> {
        let links = lock(&self.shared.registry).links();
        let (now_ms, now) = (self.shared.identity.now_ms(), Instant::now());
        let status = |(link, stage): (Arc<Link>, Stage)| LinkStatus {
            link: link.id,
            peer: link.peer,
            dialed_url: link.dialed_url.clone(),
            byte_window: link.byte_window,
            leaving: stage == Stage::Leaving,
            path: link.path(),
            listens_at: link.listens_at(),
            disturbed: link.is_disturbed(),
            clock_ahead_ms: link.witness.map(|it| {
                let shown_ms = it.at_ms(now);
                let ahead_ms = i128::from(shown_ms).saturating_sub(i128::from(now_ms));
                i64::try_from(ahead_ms).unwrap_or(i64::MAX)
            }),
            session: link.status(),
        };
        links.into_iter().map(status).collect()
    }

    /// Whether the open link to `peer` is disturbed, if there is one. Cheaper than [`status`](Self::status).
    pub fn is_disturbed(&self, peer: Did) -> Option<bool> {
        let link = {
            let registry = lock(&self.shared.registry);
            registry.link(registry.up_to(peer)?)?
        };
        Some(link.is_disturbed())
    }
}
