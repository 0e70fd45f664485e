//! Why a frame was not queued, and why a link ended.

use super::bounds::{CONTROL_WINDOW_FRAMES, HELLOS_TAKEN_MAX, QUEUED_MAX, QUEUED_MAX_BYTES};
use crate::fault::{Coded, Fault};
use crate::ids::{Class, NetworkId};
use crate::wire::cbor::CborError;
use crate::wire::frame::FrameError;

/// Why a frame was not queued. The caller may retry or give up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
pub enum SendError {
    /// The send queue for this peer has reached its frame limit.
    ///
    /// The lane's reserve and the shared slots are full.
    #[code("lane/full", RefusedByBound)]
    #[remedy = "wait for it to drain; if it stays full, check the peer with `{overlane} doctor peer DID`"]
    #[error(
        "send queue is full: the {class} lane holds {queued} frames (limit {QUEUED_MAX} per peer)"
    )]
    LaneFull {
        /// The lane.
        class: Class,
        /// The number of queued frames.
        queued: usize,
    },
    /// The send queue for this peer has reached its byte limit, because the peer reads too slowly.
    ///
    /// The lane's reserve of bytes and the shared bytes are full.
    #[code("lane/full_bytes", RefusedByBound)]
    #[remedy = "wait for it to drain; a peer that stops reading is disconnected automatically"]
    #[error(
        "send queue is full: the {class} lane holds {queued_bytes} bytes (limit \
         {QUEUED_MAX_BYTES} per peer)"
    )]
    LaneFullBytes {
        /// The lane.
        class: Class,
        /// The queued bytes.
        queued_bytes: usize,
    },
    /// The send queues of all links together have reached their byte limit.
    ///
    /// The lane's byte reserve and the node-wide shared budget are both full.
    #[code("lane/node_full", RefusedByBound)]
    #[remedy = "wait for them to drain, or raise `limits.queued_max_bytes`"]
    #[error("the send queues of this node are full (limits.queued_max_bytes)")]
    NodeFull {
        /// The lane.
        class: Class,
    },
    /// The data passed to a lane is not a payload frame.
    ///
    /// It may also be too large.
    #[code("lane/not_payload", Usage)]
    #[remedy(NOTHING)]
    #[error("not a payload frame: {0}")]
    NotPayload(FrameError),
    /// The link is closing or closed and accepts no more frames.
    #[code("lane/ended", Unreachable)]
    #[remedy = "wait until `{overlane} peer list` shows the link again; the outbox retries automatically"]
    #[error("the link is closing or closed")]
    Ended,
}

impl SendError {
    /// Whether a retry can succeed after [`SessionEvent::Room`](super::SessionEvent::Room).
    pub fn is_full(&self) -> bool {
        self.fault() == Fault::RefusedByBound
    }
}

/// Why a link generation ended.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
pub enum CloseReason {
    /// This node closed the link after the peer had received all queued frames.
    #[code("link/closed_local", Usage)]
    #[remedy(NOTHING)]
    #[error("closed by this node")]
    Local,
    /// The peer closed the link after receiving all queued frames.
    ///
    /// This end has also received everything that was queued.
    #[code("link/closed_peer", Unreachable)]
    #[remedy(NOTHING)]
    #[error("closed by the peer")]
    Peer,
    /// The handshake of a new link timed out.
    ///
    /// Not every channel answered its HELLO in time.
    #[code("link/handshake_timeout", Unreachable)]
    #[remedy(FIREWALL)]
    #[error("handshake timed out after {deadline_ms} ms; no reply on: {waiting}")]
    HandshakeTimeout {
        /// The deadline.
        deadline_ms: u64,
        /// The names of the lanes that were not ready.
        waiting: String,
    },
    /// Closing the link timed out. Queued frames may not have been delivered.
    #[code("link/fin_timeout", RefusedByBound)]
    #[remedy(RESEND)]
    #[error("close timed out after {deadline_ms} ms; {unconfirmed} frames may be undelivered")]
    FinTimeout {
        /// The deadline.
        deadline_ms: u64,
        /// Frames that the peer has not confirmed.
        unconfirmed: u64,
    },
    /// The peer did not answer a keepalive probe for 45 seconds.
    #[code("link/peer_gone", Unreachable)]
    #[remedy = "check that it is running and online; the node reconnects automatically"]
    #[error("keepalive timed out after {unanswered_ms} ms")]
    Gone {
        /// How long the probe went unanswered.
        unanswered_ms: u64,
    },
    /// The link's underlying connection was lost.
    #[code("link/transport_ended", Unreachable)]
    #[remedy = "check the network; the node reconnects automatically"]
    #[error("connection lost: {0}")]
    Transport(String),
    /// The peer violated the protocol.
    #[code(of = inner)]
    #[error("link protocol violation by the peer: {0}")]
    Violation(#[from] Violation),
}

/// A violation of the link protocol, which an honest peer never commits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
pub enum Violation {
    /// The bytes are not a frame.
    #[code(of = inner, PeerMisbehaved)]
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// A link control frame could not be decoded.
    #[code("link/control_malformed", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("malformed link control frame: {0}")]
    Control(#[from] CborError),
    /// A link control frame arrived on the wrong channel.
    #[code("link/wrong_channel", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("control frame for the {belongs} channel arrived on the {arrived} channel")]
    WrongChannel {
        /// The channel that it belongs to.
        belongs: Class,
        /// The channel that it arrived on.
        arrived: Class,
    },
    /// The other node belongs to a different network.
    #[code("link/wrong_network", PeerMisbehaved)]
    #[remedy(NETWORK)]
    #[error("the peer is on network {theirs}, but this node is on network {ours}")]
    WrongNetwork {
        /// This end's network.
        ours: NetworkId,
        /// The peer's network.
        theirs: NetworkId,
    },
    /// The peer sent a HELLO that contradicts its first one.
    #[code("link/hello_changed", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("HELLO on the {0} channel contradicts the link's first HELLO")]
    HelloChanged(Class),
    /// The peer sent too many HELLO frames.
    ///
    /// They exceed what an honest end sends on one channel.
    #[code("link/hello_flood", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("too many HELLO frames on the {0} channel (limit {HELLOS_TAKEN_MAX})")]
    HelloFlood(Class),
    /// The peer sent a frame before its HELLO.
    #[code("link/before_hello", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("frame arrived before HELLO on the {0} channel")]
    BeforeHello(Class),
    /// The peer sent an unsolicited reply.
    ///
    /// It acknowledged a HELLO or FIN that this end has not sent.
    #[code("link/unasked", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("unsolicited reply on the {0} channel")]
    Unasked(Class),
    /// The peer sent data on a lane after closing it.
    #[code("link/after_fin", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("payload frame arrived after FIN on the {0} lane")]
    AfterFin(Class),
    /// The peer closed a lane with a frame count that does not match the frames received.
    #[code("link/fin_count", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("FIN on the {class} lane announced {announced} frames, but {received} arrived")]
    FinCount {
        /// The lane.
        class: Class,
        /// The count in the FIN.
        announced: u64,
        /// The number of frames received.
        received: u64,
    },
    /// The peer exceeded a lane's flow control window in frames.
    #[code("link/over_lane_frames", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("message window exceeded on the {0} lane")]
    OverLaneFrames(Class),
    /// The peer exceeded a lane's flow control window in bytes.
    #[code("link/over_lane_bytes", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("byte window exceeded on the {class} lane (limit {window_bytes})")]
    OverLaneBytes {
        /// The lane.
        class: Class,
        /// The lane's window.
        window_bytes: u64,
    },
    /// The peer exceeded the link's flow control window in bytes.
    #[code("link/over_link_bytes", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("byte window of the link exceeded (limit {window_bytes})")]
    OverLinkBytes {
        /// The link's window.
        window_bytes: u64,
    },
    /// The peer exceeded the flow control window for control frames.
    #[code("link/over_control", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("too many unacknowledged control frames (limit {CONTROL_WINDOW_FRAMES})")]
    OverControl,
    /// Link control frames are missing or out of order.
    #[code("link/control_gap", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("control frame {number} is out of order; the previous one was {heard}")]
    ControlGap {
        /// The number received.
        number: u64,
        /// The one before it.
        heard: u64,
    },
    /// The peer returned flow control credit for data that was never sent.
    #[code("link/credit_unsent", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("credit on the {0} lane exceeds the data sent")]
    CreditUnsent(Class),
    /// The peer acknowledged a control frame that was never sent.
    ///
    /// The same holds for a PING, and for link bytes.
    #[code("link/heard_unsent", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the peer acknowledged a control frame that was never sent")]
    HeardUnsent,
}
