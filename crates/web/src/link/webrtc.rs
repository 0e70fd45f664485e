//! The transport over `RTCPeerConnection`.

use std::task::{Context, Poll};

use futures_channel::mpsc::{self, UnboundedReceiver};
use futures_util::StreamExt;
use js_sys::{Array, Promise};
use overlane_core::Class;
use overlane_core::lane::PerLane;
use overlane_peer::driver::link::error::DownReason;
use overlane_peer::driver::link::transport::{Ended, TransportError};
use wasm_bindgen::{JsCast, JsValue};
use wasm_bindgen_futures::JsFuture;
use web_sys::{
    Event, EventTarget, RtcConfiguration, RtcDataChannel, RtcDataChannelInit, RtcDataChannelState,
    RtcDataChannelType, RtcIceGatheringState, RtcIceServer, RtcIceTransportPolicy,
    RtcPeerConnection, RtcPeerConnectionState, RtcSdpType, RtcSessionDescriptionInit,
};

use super::LinkOptions;
use super::platform::{Listener, Sleep, describe, has_fired, sleep, timeout};
use super::transport::{SEND_BUFFER_MAX_BYTES, Transport, TransportEvent, binary};

/// The name of this transport in a link's status.
pub(super) const NAME: &str = "webrtc";

/// The longest wait for candidates. A TURN allocation takes two round trips.
const GATHER_FULL_MS: u64 = 2_400;

/// The wait for ICE servers in a first offer to a URL.
const GATHER_QUICK_MS: u64 = 200;

/// The wait for further interfaces once every expected kind of candidate is there.
const GATHER_GRACE_MS: u64 = 50;

/// How long a connection may stay `disconnected`. Browsers report that after 5 to 10 s of silence,
/// but `failed` only after up to 30 s.
const DISCONNECTED_MAX_MS: u64 = 4_000;

/// How long a connection without local candidates may take, as when a policy forbids UDP.
const NO_CANDIDATE_MAX_MS: u64 = 1_000;

/// A message that is at least this long can delay the ones behind it by seconds.
const BULK_MIN_BYTES: usize = 4 * 1024;

/// A STUN or TURN server, as in `RTCIceServer`. The browser decides which URLs it supports.
#[derive(Clone, Default)]
pub(crate) struct IceServer {
    pub(crate) urls: Vec<String>,
    pub(crate) username: Option<String>,
    pub(crate) credential: Option<String>,
}

impl std::fmt::Debug for IceServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("IceServer").field(&self.urls).finish()
    }
}

impl IceServer {
    fn is_turn(&self) -> bool {
        let is_turn = |url: &String| url.to_ascii_lowercase().starts_with("turn");
        self.urls.iter().any(is_turn)
    }

    fn to_js(&self) -> RtcIceServer {
        let server = RtcIceServer::new();
        server.set_urls(&Array::from_iter(self.urls.iter().map(JsValue::from)));
        if let Some(username) = &self.username {
            server.set_username(username);
        }
        if let Some(credential) = &self.credential {
            server.set_credential(credential);
        }
        server
    }
}

/// Reports invalid ICE settings at once. Later, the WebSocket fallback would hide them.
pub(super) fn check(options: &LinkOptions) -> Result<(), TransportError> {
    if options.relay_only && !options.ice_servers.iter().any(IceServer::is_turn) {
        let cause = "relay-only links need a TURN server in iceServers";
        return Err(TransportError::Open(cause.to_owned()));
    }
    if options.ice_servers.is_empty() {
        return Ok(());
    }
    match RtcPeerConnection::new_with_configuration(&configuration(options)) {
        Ok(connection) => connection.close(),
        // A browser without WebRTC can still use a WebSocket.
        Err(error) if error.is_instance_of::<js_sys::ReferenceError>() => {}
        Err(error) => {
            let cause = format!("check iceServers: {}", describe(&error));
            return Err(TransportError::Open(cause));
        }
    }
    Ok(())
}

fn configuration(options: &LinkOptions) -> RtcConfiguration {
    let configuration = RtcConfiguration::new();
    let servers = options.ice_servers.iter().map(IceServer::to_js);
    configuration.set_ice_servers(&Array::from_iter(servers));
    if options.relay_only {
        configuration.set_ice_transport_policy(RtcIceTransportPolicy::Relay);
    }
    configuration
}

/// How long a description waits for its candidates. It is signed, so none can be added later.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Gather {
    /// For a node with a URL. It normally learns this tab's address from the connectivity checks,
    /// and needs candidates only to open its own NAT or firewall.
    Quick,
    Full,
}

enum Signal {
    Event(TransportEvent),
    /// The connection's state, its candidates or a send buffer changed.
    Changed,
}

/// Why a connection is given up unless it connects in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Trouble {
    Disconnected,
    NoCandidate,
    /// Chromium gathers for ever on a machine without a network.
    StillGathering,
}

/// One peer connection with the four negotiated channels.
pub(super) struct WebRtc {
    connection: RtcPeerConnection,
    channels: PerLane<RtcDataChannel>,
    /// Drained in a microtask after each browser event.
    signals: UnboundedReceiver<Signal>,
    /// The candidate type that takes longest to gather with these servers.
    slowest_candidate: &'static str,
    has_servers: bool,
    trouble: Option<Trouble>,
    give_up: Option<Sleep>,
    /// The size of the send buffers at their last progress, plus the bytes sent since.
    buffered_bytes: usize,
    received_bulk: bool,
    _listeners: Vec<Listener>,
}

impl WebRtc {
    pub(super) fn open(options: &LinkOptions) -> Result<Self, TransportError> {
        let connection = RtcPeerConnection::new_with_configuration(&configuration(options))
            .map_err(|error| TransportError::Open(describe(&error)))?;
        let channels = PerLane(Class::ALL.map(|class| channel(&connection, class)));
        let (sender, signals) = mpsc::unbounded();
        // The first poll checks the state even if no event ever comes.
        drop(sender.unbounded_send(Signal::Changed));
        let mut listeners = Vec::new();
        let mut listen = |target: &EventTarget, name, class, read: fn(Class, &Event) -> Signal| {
            let sender = sender.clone();
            let forward = move |event| drop(sender.unbounded_send(read(class, &event)));
            listeners.push(Listener::new(target, name, forward));
        };
        for (class, channel) in channels.each() {
            listen(channel, "open", class, |class, _| {
                Signal::Event(TransportEvent::Open(class))
            });
            listen(channel, "message", class, |class, event| {
                let message = binary(event).map(|it| TransportEvent::Message(class, it));
                Signal::Event(message.unwrap_or_else(TransportEvent::Ended))
            });
            listen(channel, "close", class, |_, _| {
                Signal::Event(TransportEvent::Ended(Ended::Closed))
            });
            listen(channel, "bufferedamountlow", class, |_, _| Signal::Changed);
        }
        listen(&connection, "datachannel", Class::Control, |_, _| {
            Signal::Event(TransportEvent::Ended(Ended::ForeignChannel))
        });
        for name in ["connectionstatechange", "icecandidate"] {
            listen(&connection, name, Class::Control, |_, _| Signal::Changed);
        }
        let has_servers = !options.ice_servers.is_empty();
        let slowest_candidate = match options.ice_servers.iter().any(IceServer::is_turn) {
            true => " typ relay",
            false if has_servers => " typ srflx",
            false => " typ host",
        };
        Ok(Self {
            connection,
            channels,
            signals,
            slowest_candidate,
            has_servers,
            trouble: None,
            give_up: None,
            buffered_bytes: 0,
            received_bulk: false,
            _listeners: listeners,
        })
    }

    /// This side's description, as the one that offers.
    pub(super) async fn offer(&self, gather: Gather) -> Result<String, TransportError> {
        let offer = negotiate("create an offer", self.connection.create_offer()).await?;
        self.describe(&offer, gather).await
    }

    /// This side's description, in answer to `offer`.
    pub(super) async fn answer(&self, offer: &str) -> Result<String, TransportError> {
        self.apply(RtcSdpType::Offer, offer).await?;
        let answer = negotiate("create an answer", self.connection.create_answer()).await?;
        self.describe(&answer, Gather::Full).await
    }

    /// Applies the answer to this side's offer.
    pub(super) async fn conclude(&self, answer: &str) -> Result<(), TransportError> {
        self.apply(RtcSdpType::Answer, answer).await
    }

    async fn apply(&self, kind: RtcSdpType, sdp: &str) -> Result<(), TransportError> {
        let remote = RtcSessionDescriptionInit::new(kind);
        remote.set_sdp(sdp);
        let applied = self.connection.set_remote_description(&remote);
        let action = "apply the peer's session description";
        negotiate(action, applied).await.map(drop)
    }

    async fn describe(&self, local: &JsValue, gather: Gather) -> Result<String, TransportError> {
        let (sender, mut candidates) = mpsc::unbounded();
        let found = move |_| {
            let _ = sender.unbounded_send(());
        };
        let _listener = Listener::new(&self.connection, "icecandidate", found);
        let applied = self.connection.set_local_description(local.unchecked_ref());
        negotiate("gather candidates", applied).await?;
        let gathered = async {
            while !self.has_gathered() && !self.local_sdp().contains(self.slowest_candidate) {
                candidates.next().await;
            }
            let complete = async {
                while !self.has_gathered() {
                    candidates.next().await;
                }
            };
            timeout(GATHER_GRACE_MS, complete).await;
        };
        match gather {
            Gather::Quick if !self.has_servers => None,
            Gather::Quick => timeout(GATHER_QUICK_MS, gathered).await,
            Gather::Full => timeout(GATHER_FULL_MS, gathered).await,
        };
        Ok(self.local_sdp())
    }

    fn has_gathered(&self) -> bool {
        self.connection.ice_gathering_state() == RtcIceGatheringState::Complete
    }

    fn local_sdp(&self) -> String {
        let local = self.connection.local_description();
        local.map(|it| it.sdp()).unwrap_or_default()
    }

    fn check_state(&mut self) -> Result<(), Ended> {
        let trouble = match self.connection.connection_state() {
            RtcPeerConnectionState::Failed => return Err(Ended::Lost),
            RtcPeerConnectionState::Closed => return Err(Ended::Closed),
            RtcPeerConnectionState::Connected => None,
            RtcPeerConnectionState::Disconnected => Some(Trouble::Disconnected),
            _ if self.local_sdp().contains("a=candidate:") => None,
            _ if self.has_gathered() => Some(Trouble::NoCandidate),
            _ => Some(Trouble::StillGathering),
        };
        if std::mem::replace(&mut self.trouble, trouble) != trouble {
            self.give_up = trouble.map(|trouble| match trouble {
                Trouble::Disconnected => sleep(DISCONNECTED_MAX_MS),
                Trouble::NoCandidate => sleep(NO_CANDIDATE_MAX_MS),
                Trouble::StillGathering => sleep(GATHER_FULL_MS),
            });
        }
        Ok(())
    }
}

impl Transport for WebRtc {
    fn name(&self) -> &'static str {
        NAME
    }

    fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<TransportEvent> {
        while let Poll::Ready(Some(signal)) = self.signals.poll_next_unpin(cx) {
            if let Signal::Event(event) = signal {
                self.received_bulk |=
                    matches!(&event, TransportEvent::Message(_, it) if it.len() >= BULK_MIN_BYTES);
                return Poll::Ready(event);
            }
            if let Err(ended) = self.check_state() {
                return Poll::Ready(TransportEvent::Ended(ended));
            }
        }
        match has_fired(&mut self.give_up, cx) {
            true => Poll::Ready(TransportEvent::Ended(Ended::Lost)),
            false => Poll::Pending,
        }
    }

    fn send(&mut self, class: Class, message: Vec<u8>) -> Result<(), DownReason> {
        self.buffered_bytes = self.buffered_bytes.saturating_add(message.len());
        let channel = self.channels.of(class);
        match channel.send_with_u8_array(&message) {
            Err(error) if channel.ready_state() == RtcDataChannelState::Open => {
                let (action, cause) = ("send on a data channel", describe(&error));
                Err(TransportError::Negotiation { action, cause }.into())
            }
            _ => Ok(()),
        }
    }

    fn has_room(&self, class: Class) -> bool {
        self.channels.of(class).buffered_amount() <= SEND_BUFFER_MAX_BYTES
    }

    fn take_progress(&mut self) -> bool {
        let buffered = self.channels.iter().map(|it| it.buffered_amount() as usize);
        let buffered: usize = buffered.sum();
        let sent_bulk = self.buffered_bytes.saturating_sub(buffered) >= BULK_MIN_BYTES;
        if sent_bulk {
            self.buffered_bytes = buffered;
        }
        std::mem::take(&mut self.received_bulk) || sent_bulk
    }
}

impl Drop for WebRtc {
    fn drop(&mut self) {
        self.connection.close();
    }
}

fn channel(connection: &RtcPeerConnection, class: Class) -> RtcDataChannel {
    let init = RtcDataChannelInit::new();
    init.set_negotiated(true);
    init.set_id(class.index().into());
    let channel = connection.create_data_channel_with_data_channel_dict(class.name(), &init);
    channel.set_binary_type(RtcDataChannelType::Arraybuffer);
    channel.set_buffered_amount_low_threshold(SEND_BUFFER_MAX_BYTES);
    channel
}

async fn negotiate(action: &'static str, step: Promise) -> Result<JsValue, TransportError> {
    let result = JsFuture::from(step).await;
    result.map_err(|error| TransportError::Negotiation {
        action,
        cause: describe(&error),
    })
}
