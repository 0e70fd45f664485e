//! The WebRTC implementation of [`Transport`].
//!
//! This module and the link above it work around these problems of the WebRTC crate. Each has a
//! test in `link::tests` that fails without the workaround.
//!
//! - It parks a channel's messages beyond 256 undrained ones, and may then stall. Every channel
//!   therefore has its own drain, and credit keeps bursts smaller than that.
//! - Its send buffer is unbounded. `send_buffer` bounds it, and every send has a deadline.
//! - It takes half a minute to report a vanished peer. Its ICE timeouts are shortened, its state
//!   ends the link, and a disturbed connection checks whether the peer's socket still exists
//!   (`probe`).
//! - Dropping a connection does not stop its driver, so the last handle closes it.
//! - Ed25519 certificates fail in DTLS, so each connection has its own ECDSA P-256 certificate. A
//!   shared one would let a peer splice a third node's handshake into a connection of its own.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use overlane_core::Class;
use overlane_core::lane::bounds::{LINK_WINDOW_WIDE_BYTES, WINDOW_SCALE_MAX};
use overlane_core::wire::bounds::FRAME_MAX_BYTES;
use rtc::peer_connection::certificate::CertificateParams;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;
use webrtc::data_channel::{DataChannel, DataChannelEvent, RTCDataChannelInit};
use webrtc::error::Error as RtcError;
use webrtc::peer_connection::crypto::{self, HashAlgorithm, RTCCryptoProvider, SignatureScheme};
use webrtc::peer_connection::{
    PeerConnection, PeerConnectionBuilder, PeerConnectionEventHandler, RTCCertificate,
    RTCConfigurationBuilder, RTCIceCandidateType, RTCIceGatheringState, RTCPeerConnectionIceEvent,
    RTCPeerConnectionState,
};

use super::count::Held;
use super::driver::lock;
use super::ice::{Gathering, LinkPath};
use super::mtu::Tag;
use super::network::scope::Scope;
use super::network::wildcard;
use super::probe;
use super::relay::Relayed;
use super::sdp::{Description, Fingerprint, Reach, SdpError};
use super::settings::settings;
use super::socket::{
    FarEnd, IceName, LinkRuntime, Share, SharedPort, byte_window, window_scale_max,
};
use super::stun::{Registration, StunClient, StunPeers};
use super::task_group::{AbortGuard, Work};
use super::transport::{
    Connector, EVENTS_MAX, Ended, Opened, Recovery, Transport, TransportError, TransportEvent,
    unless_stalled,
};
use super::tried::{Attempt, AttemptEnd, Attempts};

mod allowance;
mod bound;
mod describe;
mod monitor;
mod send_buffer;

pub use super::settings::{CHECKS_PER_OFFER_MAX, ConnectionConfig};

/// Makes WebRTC connections.
#[derive(Debug)]
pub struct WebRtc {
    config: ConnectionConfig,
    held: Held,
    port: SharedPort,
}

type Connected = (Arc<Connection>, mpsc::Receiver<TransportEvent>);

impl WebRtc {
    /// Creates a connector with these settings. Its system resources are counted in `held`.
    pub fn new(config: ConnectionConfig, held: Held) -> Self {
        let port = SharedPort::new(config.clone());
        Self { config, held, port }
    }

    /// Creates a connection on a port of its own, with an SCTP timeout that works with any peer.
    pub(crate) async fn connect(&self) -> Result<Connected, TransportError> {
        let (connection, events) = self.connect_with(Some(Recovery::Sctp)).await?;
        // This caller does not offer again.
        let _ = connection.reopen_with.set(None);
        Ok((connection, events))
    }

    /// Creates a connection on a port of its own. By default it expects a daemon, as most peers are.
    pub(crate) async fn connect_with(
        &self,
        recovery: Option<Recovery>,
    ) -> Result<Connected, TransportError> {
        let scope = Scope::of(&self.config);
        let recovery = recovery.unwrap_or(match scope.expects {
            Reach::Network => Recovery::Flow,
            Reach::Loopback => Recovery::Sctp,
        });
        self.create(scope, None, recovery).await
    }

    /// Creates a connection on the shared port, to answer `offer`.
    pub(crate) async fn connect_shared(&self, offer: &str) -> Result<Connected, TransportError> {
        let scope = Scope::of(&self.config);
        let mut remote = Description::parse(offer)?;
        let reach = scope.select(&mut remote.candidates, true)?;
        let recovery = describe::recovery(offer, &remote, reach == Reach::Network);
        let share = self.port.share(&scope, reach).await?;
        self.create(scope, Some(share), recovery).await
    }

    async fn create(
        &self,
        scope: Scope,
        share: Option<Share>,
        recovery: Recovery,
    ) -> Result<Connected, TransportError> {
        let crypto = crypto::default_provider().map_err(|error| open_error(&error))?;
        let certificate = certificate(crypto.as_ref()).map_err(|error| open_error(&error))?;
        let mtu_tag = getrandom::u64().map_err(|error| open_error(&error))?;
        let (peer_connection, state, runtime) =
            self.bound(&scope, &certificate, share, recovery).await?;
        let channels = match open_channels(peer_connection.as_ref()).await {
            Ok(channels) => channels,
            Err(error) => {
                let _ = peer_connection.close().await;
                return Err(open_error(&error));
            }
        };

        let (event_tx, events) = mpsc::channel(EVENTS_MAX);
        let mut tasks = JoinSet::new();
        let (proved, proves) = watch::channel(false);
        let mut drains = Vec::with_capacity(channels.len());
        for (class, channel) in Class::ALL.into_iter().zip(&channels) {
            let channel = Arc::clone(channel);
            let drain = drain(class, channel, proves.clone(), event_tx.clone());
            drains.push(runtime.beside().add_until(Box::pin(drain)));
        }
        let (expected, expects) = watch::channel(None);
        let (far_host, far_name) = (Arc::new(OnceLock::new()), Arc::new(OnceLock::new()));
        tasks.spawn(watch_state(
            state.subscribe(),
            expects,
            proved,
            Arc::downgrade(&peer_connection),
            (crypto, self.config.require_direct),
            RemoteEnd {
                bind: scope.pinned.then_some(self.config.bind),
                end: runtime.far_end(),
                runtime: Arc::clone(&runtime),
                relayed: runtime.relayed().clone(),
                tries: AttemptLog {
                    gathering: runtime.gathering().clone(),
                    attempts: self.config.ice_servers.attempts().clone(),
                },
                host: Arc::clone(&far_host),
                name: Arc::clone(&far_name),
                stun: Arc::clone(runtime.stun()),
                stun_peers: self.config.ice_servers.network().stun().clone(),
            },
            event_tx,
        ));
        let (sent_bytes, progress_at) = (Arc::default(), Arc::default());
        let monitor = monitor::Monitor {
            state: Arc::clone(&state),
            channels: channels.iter().map(Arc::downgrade).collect(),
            sent_bytes: Arc::clone(&sent_bytes),
            progress_at: Arc::clone(&progress_at),
            runtime: Arc::clone(&runtime),
            network: self.config.ice_servers.network().clone(),
        };
        let idle = runtime.idle();
        idle.watch(monitor.channels.clone(), Arc::clone(&sent_bytes));
        tasks.spawn(monitor.run(proves));
        let connection = Connection {
            peer_connection,
            channels,
            state,
            expected,
            scope,
            recovery,
            reopen_with: OnceLock::new(),
            shared_port: self.port.number(),
            mtu_tag: mtu_tag.to_be_bytes(),
            sent_bytes,
            progress_at,
            send_turn: tokio::sync::Mutex::default(),
            allowances: Mutex::default(),
            peer_listens_on_loopback: AtomicBool::new(false),
            peer_has_fast_path: AtomicBool::new(false),
            config: self.config.clone(),
            runtime,
            far_host,
            far_name,
            closed: AtomicBool::new(false),
            tasks: Mutex::new((drains, tasks)),
        };
        Ok((Arc::new(connection), events))
    }
}

#[async_trait]
impl Connector for WebRtc {
    async fn open(&self) -> Result<Opened, TransportError> {
        let (transport, events) = self.connect().await?;
        Ok(Opened { transport, events })
    }

    async fn open_with(&self, recovery: Option<Recovery>) -> Result<Opened, TransportError> {
        let (transport, events) = self.connect_with(recovery).await?;
        Ok(Opened { transport, events })
    }

    async fn accept(&self, offer: &str) -> Result<Opened, TransportError> {
        let (transport, events) = self.connect_shared(offer).await?;
        Ok(Opened { transport, events })
    }

    fn shared_port(&self) -> Option<&SharedPort> {
        Some(&self.port)
    }

    fn check(&self, sdp: &str) -> Result<(), SdpError> {
        let mut candidates = Description::parse(sdp)?.candidates;
        Scope::of(&self.config)
            .select(&mut candidates, true)
            .map(drop)
    }
}

fn certificate(crypto: &dyn RTCCryptoProvider) -> Result<RTCCertificate, RtcError> {
    let params = CertificateParams::new(vec!["overlane".to_owned()])
        .map_err(|error| RtcError::Other(error.to_string()))?;
    RTCCertificate::generate(crypto.crypto(), SignatureScheme::EcdsaP256Sha256, params)
}

async fn open_channels(
    peer_connection: &dyn PeerConnection,
) -> Result<Vec<Arc<dyn DataChannel>>, RtcError> {
    let mut channels = Vec::with_capacity(Class::ALL.len());
    for class in Class::ALL {
        let init = RTCDataChannelInit {
            ordered: true,
            negotiated: Some(u16::from(class.index())),
            ..RTCDataChannelInit::default()
        };
        channels.push(
            peer_connection
                .create_data_channel(class.name(), Some(init))
                .await?,
        );
    }
    Ok(channels)
}

fn open_error(error: &impl fmt::Display) -> TransportError {
    TransportError::Open(error.to_string())
}

/// The state that the library has reported. Only the latest value matters, so reporting never
/// blocks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct State {
    gathered: bool,
    foreign_channel: bool,
    /// An acknowledgement of outstanding data is late.
    overdue: bool,
    /// Data is outstanding and none of it is being acknowledged.
    stalled: bool,
    /// The monitor gave up on the path.
    path_failed: bool,
    connection: RTCPeerConnectionState,
}

/// Receives the library's callbacks. It runs on the driver's task, so it must never wait.
struct Handler {
    state: Arc<watch::Sender<State>>,
    gathering: Gathering,
    scope: Scope,
    /// The library does not know these as its own.
    shared_ports: Vec<u16>,
}

#[async_trait]
impl PeerConnectionEventHandler for Handler {
    async fn on_ice_candidate(&self, event: RTCPeerConnectionIceEvent) {
        let candidate = &event.candidate;
        match candidate.typ {
            RTCIceCandidateType::Relay => self.gathering.relays(&event.url),
            RTCIceCandidateType::Srflx => {
                let own_port = candidate.port == candidate.related_port
                    || self.shared_ports.contains(&candidate.port);
                if let Ok(address) = candidate.address.parse::<IpAddr>()
                    && !(self.scope.is_own(address) && own_port)
                {
                    self.gathering.mapped((address, candidate.port).into());
                }
            }
            _ => {}
        }
    }

    async fn on_ice_gathering_state_change(&self, gathering: RTCIceGatheringState) {
        let gathered = gathering == RTCIceGatheringState::Complete;
        self.state.send_modify(|state| state.gathered |= gathered);
    }

    async fn on_connection_state_change(&self, connection: RTCPeerConnectionState) {
        tracing::debug!(?connection, "connection state");
        self.state
            .send_modify(|state| state.connection = connection);
    }

    async fn on_data_channel(&self, _channel: Arc<dyn DataChannel>) {
        self.state.send_modify(|state| state.foreign_channel = true);
    }
}

/// Drains one channel immediately and independently, because the library stops reading all channels
/// while one has too many parked messages. Nothing is emitted until the peer has proved that it
/// holds the certificate that it signed for.
async fn drain(
    class: Class,
    channel: Arc<dyn DataChannel>,
    mut proves: watch::Receiver<bool>,
    events: mpsc::Sender<TransportEvent>,
) {
    if proves.wait_for(|proved| *proved).await.is_err() {
        return;
    }
    while let Some(event) = channel.poll().await {
        let event = match event {
            DataChannelEvent::OnOpen => TransportEvent::Open(class),
            DataChannelEvent::OnMessage(message) => {
                TransportEvent::Message(class, message.data.freeze())
            }
            DataChannelEvent::OnClose => TransportEvent::Ended(Ended::Closed),
            _ => continue,
        };
        if events.send(event).await.is_err() {
            return;
        }
    }
    // Report the end whatever stopped the stack, including a driver that died silently.
    let _ = events.send(TransportEvent::Ended(Ended::Closed)).await;
}

/// Converts state changes to events, and checks the DTLS certificate against the signed
/// fingerprint.
async fn watch_state(
    mut states: watch::Receiver<State>,
    expects: watch::Receiver<Option<Fingerprint>>,
    proved: watch::Sender<bool>,
    peer_connection: std::sync::Weak<dyn PeerConnection>,
    (crypto, require_direct): (Arc<dyn RTCCryptoProvider>, bool),
    far: RemoteEnd,
    events: mpsc::Sender<TransportEvent>,
) {
    let mut told_disturbed = false;
    let mut registration: Option<Registration> = None;
    loop {
        let state = *states.borrow();
        let disturbed = state.stalled || state.connection == RTCPeerConnectionState::Disconnected;
        if disturbed != told_disturbed {
            told_disturbed = disturbed;
            if let Some(registration) = &registration {
                registration.set_disturbed(disturbed);
            }
            let _ = events.send(TransportEvent::Disturbed(disturbed)).await;
        }
        tokio::select! {
            changed = states.changed() => if changed.is_err() { return },
            () = far.is_closed(), if disturbed || state.overdue => {
                let _ = events.send(TransportEvent::Ended(Ended::Vanished)).await;
                return;
            }
        }
        let state = *states.borrow_and_update();
        let ended = match state.connection {
            _ if state.foreign_channel => Some(Ended::ForeignChannel),
            _ if state.path_failed => Some(Ended::Lost),
            RTCPeerConnectionState::Failed => {
                if !*proved.borrow() {
                    far.tries.note_failed();
                }
                Some(Ended::Lost)
            }
            RTCPeerConnectionState::Closed => Some(Ended::Closed),
            RTCPeerConnectionState::Connected if !*proved.borrow() => {
                let Some(peer_connection) = peer_connection.upgrade() else {
                    return;
                };
                let seen = seen_fingerprint(peer_connection.as_ref(), crypto.as_ref()).await;
                let expected = *expects.borrow();
                let taken = taken(peer_connection.as_ref()).await;
                let path = taken.map(|it| it.path);
                if let Some(taken) = taken {
                    far.relayed.set(taken.by_own_relay);
                    // After a quick handshake only checks have been sent, and those do not show the chosen path.
                    if !taken.by_own_relay
                        && let Some(address) = taken.candidate
                    {
                        far.end.sent_to(address);
                    }
                    if let Some(remote) = taken.remote {
                        // As with the path, the first value is kept.
                        let _ = far.host.set(remote.ip());
                    }
                }
                if seen.is_none() {
                    // The library also reports a handshake that the peer aborted as connected.
                    far.tries.note(AttemptEnd::NotProved);
                    Some(Ended::Closed)
                } else if seen != expected {
                    far.tries.note(AttemptEnd::WrongCertificate);
                    Some(Ended::WrongCertificate)
                } else if require_direct && path.is_none_or(|it| it == LinkPath::Relayed) {
                    far.tries.note(AttemptEnd::Relayed);
                    Some(Ended::Relayed)
                } else {
                    far.tries.note(AttemptEnd::Connected(path));
                    let direct = taken
                        .filter(|taken| !taken.by_own_relay)
                        .and_then(|taken| taken.remote);
                    registration = direct.map(|remote| far.stun.register(&far.stun_peers, remote));
                    far.runtime
                        .release_records(taken.and_then(|taken| taken.candidate));
                    if let Some(path) = path {
                        let _ = events.send(TransportEvent::Path(path)).await;
                    }
                    proved.send_replace(true);
                    None
                }
            }
            _ => None,
        };
        if let Some(ended) = ended {
            let _ = events.send(TransportEvent::Ended(ended)).await;
            return;
        }
    }
}

/// Records the connection's attempts.
struct AttemptLog {
    gathering: Gathering,
    attempts: Attempts,
}

impl AttemptLog {
    fn note(&self, end: AttemptEnd) {
        self.attempts.note(Attempt {
            at: std::time::Instant::now(),
            end,
            ways: self.gathering.ways(),
        });
    }

    fn note_failed(&self) {
        let answered = self.gathering.ways().iter().any(|it| it.answered);
        self.note(match answered {
            true => AttemptEnd::NotProved,
            false => AttemptEnd::Silent,
        });
    }
}

/// The peer's socket, the local address to probe it from, the relay state, and the attempts made.
struct RemoteEnd {
    bind: Option<IpAddr>,
    end: FarEnd,
    runtime: Arc<LinkRuntime>,
    relayed: Relayed,
    tries: AttemptLog,
    /// The peer's address, once the path is known and is not relayed.
    host: Arc<OnceLock<IpAddr>>,
    name: Arc<OnceLock<IceName>>,
    stun: Arc<StunClient>,
    stun_peers: StunPeers,
}

impl RemoteEnd {
    /// Resolves once the peer's port or connection is reported as closed.
    async fn is_closed(&self) {
        match self.end.address() {
            Some(address) => {
                let bind = self.bind.unwrap_or(wildcard(address.ip()));
                probe::closed(bind, address, self.name.get()).await;
            }
            None => std::future::pending().await,
        }
    }
}

/// The fingerprint of the certificate that the other side proved to hold.
async fn seen_fingerprint(
    peer_connection: &dyn PeerConnection,
    crypto: &dyn RTCCryptoProvider,
) -> Option<Fingerprint> {
    let dtls = peer_connection.sctp().await?.transport();
    let certificates = dtls.get_remote_certificates().await.ok()?;
    let hash = crypto
        .crypto()
        .hash(HashAlgorithm::Sha256, certificates.first()?)
        .ok()?;
    hash.try_into().ok().map(Fingerprint)
}

/// The path that a connection took, according to its selected candidate pair.
#[derive(Debug, Clone, Copy)]
struct SelectedPath {
    path: LinkPath,
    /// Whether this node's own TURN server relays it.
    by_own_relay: bool,
    /// The address of the peer's candidate, which may be on its TURN server.
    candidate: Option<SocketAddr>,
    /// The peer's own address, unless it is relayed.
    remote: Option<SocketAddr>,
}

async fn taken(peer_connection: &dyn PeerConnection) -> Option<SelectedPath> {
    let dtls = peer_connection.sctp().await?.transport();
    let pair = dtls.ice_transport().get_selected_candidate_pair().await;
    let pair = pair.ok()??;
    let kinds = [pair.local().typ, pair.remote().typ];
    let path = if kinds.contains(&RTCIceCandidateType::Relay) {
        LinkPath::Relayed
    } else if kinds == [RTCIceCandidateType::Host; 2] {
        LinkPath::Host
    } else {
        LinkPath::Reflexive
    };
    let far = pair.remote();
    let own = far.typ != RTCIceCandidateType::Relay;
    let candidate = far
        .address
        .parse()
        .ok()
        .map(|ip| SocketAddr::new(ip, far.port));
    Some(SelectedPath {
        path,
        by_own_relay: pair.local().typ == RTCIceCandidateType::Relay,
        candidate,
        remote: if own { candidate } else { None },
    })
}

/// One WebRTC connection.
pub(crate) struct Connection {
    peer_connection: Arc<dyn PeerConnection>,
    channels: Vec<Arc<dyn DataChannel>>,
    state: Arc<watch::Sender<State>>,
    /// The fingerprint in the other side's session description.
    expected: watch::Sender<Option<Fingerprint>>,
    scope: Scope,
    /// The recovery that SCTP's timeout was chosen for.
    recovery: Recovery,
    reopen_with: OnceLock<Option<Recovery>>,
    /// The number of the node's shared port, if that is bound.
    shared_port: Option<u16>,
    mtu_tag: Tag,
    sent_bytes: Arc<AtomicU64>,
    progress_at: Arc<Mutex<Option<Instant>>>,
    /// Makes the data channels take turns.
    send_turn: tokio::sync::Mutex<()>,
    allowances: Mutex<allowance::Allowances>,
    peer_listens_on_loopback: AtomicBool,
    peer_has_fast_path: AtomicBool,
    config: ConnectionConfig,
    runtime: Arc<LinkRuntime>,
    far_host: Arc<OnceLock<IpAddr>>,
    /// The peer's ICE user name, if it can be that of a connection on a shared port.
    far_name: Arc<OnceLock<IceName>>,
    closed: AtomicBool,
    /// The four channel drains and the state task. They end with the connection.
    tasks: Mutex<(Vec<AbortGuard>, JoinSet<()>)>,
}

impl Connection {
    #[cfg(test)]
    pub(crate) fn cable(&self) -> super::socket::Cable {
        self.runtime.cable.clone()
    }

    #[cfg(test)]
    pub(crate) fn may_doze(&self) -> bool {
        let sleep = Duration::from_millis(self.config.keepalive_ms);
        self.runtime.doze(sleep).is_some()
    }

    #[cfg(test)]
    pub(crate) fn received_bytes(&self) -> u64 {
        self.runtime.received_bytes()
    }

    #[cfg(test)]
    pub(crate) fn granted_bytes(&self) -> usize {
        self.runtime.granted_bytes()
    }

    #[cfg(test)]
    pub(crate) fn channel(&self, class: Class) -> Arc<dyn DataChannel> {
        Arc::clone(&self.channels[usize::from(class.index())])
    }

    #[cfg(test)]
    pub(crate) fn peer_connection(&self) -> Arc<dyn PeerConnection> {
        Arc::clone(&self.peer_connection)
    }

    #[cfg(test)]
    pub(crate) fn expect_fingerprint(&self, fingerprint: Fingerprint) {
        self.expected.send_replace(Some(fingerprint));
    }
}

fn negotiation(action: &'static str) -> impl Fn(RtcError) -> TransportError {
    move |error| TransportError::Negotiation {
        action,
        cause: error.to_string(),
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection")
            .field("state", &*self.state.borrow())
            .finish_non_exhaustive()
    }
}

#[async_trait]
impl Transport for Connection {
    async fn offer(&self) -> Result<String, TransportError> {
        self.make_offer().await
    }

    async fn answer(&self, offer: &str) -> Result<String, TransportError> {
        self.make_answer(offer).await
    }

    async fn conclude(&self, answer: &str) -> Result<(), TransportError> {
        self.accept_answer(answer).await
    }

    async fn send(
        &self,
        class: Class,
        message: Vec<u8>,
        deadline: Duration,
    ) -> Result<(), TransportError> {
        if message.len() > FRAME_MAX_BYTES {
            return Err(TransportError::MessageTooLong {
                bytes: message.len(),
            });
        }
        let channel = self
            .channels
            .get(usize::from(class.index()))
            .ok_or(TransportError::Closed)?;
        let bytes = message.len();
        let send = async {
            self.reserve((class, channel.as_ref()), bytes).await?;
            let sent = channel.send(BytesMut::from(Bytes::from(message))).await;
            sent.map_err(|_| TransportError::Closed)?;
            self.sent_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
            self.runtime.idle().activity.notify_one();
            Ok(())
        };
        unless_stalled(|| self.progress_at(), (class, deadline), send).await
    }

    fn reopen_with(&self) -> Option<Recovery> {
        *self.reopen_with.get()?
    }

    fn progress_at(&self) -> Option<Instant> {
        *lock(&self.progress_at)
    }

    fn has_fast_path(&self) -> bool {
        self.peer_has_fast_path.load(Ordering::Acquire)
    }

    fn beside(&self, work: Work) {
        self.runtime.beside().add(work);
    }

    fn far_host(&self) -> Option<IpAddr> {
        // Callers dial this address later, and a loopback listener does not answer on any other.
        let on_loopback = self.peer_listens_on_loopback.load(Ordering::Relaxed);
        self.far_host
            .get()
            .copied()
            .filter(|host| host.is_loopback() || !on_loopback)
    }

    fn byte_window(&self) -> u32 {
        match self.runtime.has_flow() {
            true => LINK_WINDOW_WIDE_BYTES,
            false => byte_window(self.runtime.granted_bytes()),
        }
    }

    fn window_scale_max(&self) -> u8 {
        match self.runtime.has_flow() {
            true => WINDOW_SCALE_MAX,
            false => window_scale_max(self.runtime.granted_bytes()),
        }
    }

    async fn close(&self) {
        if self.closed.swap(true, Ordering::AcqRel) {
            return;
        }
        self.runtime.polled().notify_waiters();
        if let Err(error) = self.peer_connection.close().await {
            tracing::debug!(%error, "closing a connection");
        }
        if let Ok(mut tasks) = self.tasks.lock() {
            tasks.0.clear();
            tasks.1.abort_all();
        }
    }
}
