//! Why a frame was not queued, and why a link ended.

use super::bounds::{CONTROL_WINDOW_FRAMES, HELLOS_TAKEN_MAX, QUEUED_MAX, QUEUED_MAX_BYTES};
use crate::fault::{Coded, Fault};
use crate::ids::{Class, NetworkId};
use crate::wire::cbor::CborError;
use crate::wire::frame::FrameError;

/// Why a frame was not queued. The caller may retry or give up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    /// The lane's reserve and the shared slots are full.
    #[error(
        "send queue is full: the {class} lane holds {queued} frames (limit {QUEUED_MAX} per peer)"
    )]
    LaneFull {
        /// The lane.
        class: Class,
        /// The number of queued frames.
        queued: usize,
    },
    /// The lane's reserve of bytes and the shared bytes are full.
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
    /// The lane's byte reserve and the node-wide shared budget are both full.
    #[error("the send queues of this node are full (limits.queued_max_bytes)")]
    NodeFull {
        /// The lane.
        class: Class,
    },
    /// The frame is not a payload frame of this protocol, or is too large.
    #[error("not a payload frame: {0}")]
    NotPayload(FrameError),
    /// The link is closing or closed.
    #[error("the link is closing or closed")]
    Ended,
}

impl SendError {
    /// Whether a retry can succeed after [`SessionEvent::Room`](super::SessionEvent::Room).
    pub fn is_full(&self) -> bool {
        self.fault() == Fault::RefusedByBound
    }
}

impl Coded for SendError {
    fn code(&self) -> &'static str {
        match self {
            Self::LaneFull { .. } => "lane/full",
            Self::LaneFullBytes { .. } => "lane/full_bytes",
            Self::NodeFull { .. } => "lane/node_full",
            Self::NotPayload(_) => "lane/not_payload",
            Self::Ended => "lane/ended",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::LaneFull { .. } | Self::LaneFullBytes { .. } | Self::NodeFull { .. } => {
                Fault::RefusedByBound
            }
            Self::NotPayload(_) => Fault::Usage,
            Self::Ended => Fault::Unreachable,
        }
    }
}

/// Why a link generation ended.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CloseReason {
    /// This end closed it, and the peer received everything that was queued.
    #[error("closed by this node")]
    Local,
    /// The peer closed it, and both ends received everything that was queued.
    #[error("closed by the peer")]
    Peer,
    /// Not every channel answered its HELLO in time.
    #[error("handshake timed out after {deadline_ms} ms; no reply on: {waiting}")]
    HandshakeTimeout {
        /// The deadline.
        deadline_ms: u64,
        /// The names of the lanes that were not ready.
        waiting: String,
    },
    /// A closing link did not deliver what was queued in time.
    #[error("close timed out after {deadline_ms} ms; {unconfirmed} frames may be undelivered")]
    FinTimeout {
        /// The deadline.
        deadline_ms: u64,
        /// Frames that the peer has not confirmed.
        unconfirmed: u64,
    },
    /// A probe was not answered.
    #[error("keepalive timed out after {unanswered_ms} ms")]
    Gone {
        /// How long the probe went unanswered.
        unanswered_ms: u64,
    },
    /// The underlying transport closed.
    #[error("connection lost: {0}")]
    Transport(String),
    /// The peer violated the protocol.
    #[error("link protocol violation by the peer: {0}")]
    Violation(#[from] Violation),
}

impl Coded for CloseReason {
    fn code(&self) -> &'static str {
        match self {
            Self::Local => "link/closed_local",
            Self::Peer => "link/closed_peer",
            Self::HandshakeTimeout { .. } => "link/handshake_timeout",
            Self::FinTimeout { .. } => "link/fin_timeout",
            Self::Gone { .. } => "link/peer_gone",
            Self::Transport(_) => "link/transport_ended",
            Self::Violation(violation) => violation.code(),
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::Local => Fault::Usage,
            Self::Violation(violation) => violation.fault(),
            Self::FinTimeout { .. } => Fault::RefusedByBound,
            _ => Fault::Unreachable,
        }
    }
}

/// A violation of the link protocol, which an honest peer never commits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    /// The bytes are not a frame.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// A control frame is malformed or not canonical.
    #[error("malformed link control frame: {0}")]
    Control(#[from] CborError),
    /// A control frame on a channel that it does not belong to.
    #[error("control frame for the {belongs} channel arrived on the {arrived} channel")]
    WrongChannel {
        /// The channel that it belongs to.
        belongs: Class,
        /// The channel that it arrived on.
        arrived: Class,
    },
    /// The peer is on another network.
    #[error("the peer is on network {theirs}, but this node is on network {ours}")]
    WrongNetwork {
        /// This end's network.
        ours: NetworkId,
        /// The peer's network.
        theirs: NetworkId,
    },
    /// A HELLO that differs from the first.
    #[error("HELLO on the {0} channel contradicts the link's first HELLO")]
    HelloChanged(Class),
    /// More HELLOs on one channel than an honest end sends.
    #[error("too many HELLO frames on the {0} channel (limit {HELLOS_TAKEN_MAX})")]
    HelloFlood(Class),
    /// A frame before the channel's HELLO.
    #[error("frame arrived before HELLO on the {0} channel")]
    BeforeHello(Class),
    /// An acknowledgement of a HELLO or FIN that this end has not sent.
    #[error("unsolicited reply on the {0} channel")]
    Unasked(Class),
    /// A payload frame after the lane's FIN.
    #[error("payload frame arrived after FIN on the {0} lane")]
    AfterFin(Class),
    /// A FIN whose frame count differs from the number received.
    #[error("FIN on the {class} lane announced {announced} frames, but {received} arrived")]
    FinCount {
        /// The lane.
        class: Class,
        /// The count in the FIN.
        announced: u64,
        /// The number of frames received.
        received: u64,
    },
    /// More messages with payload on a lane than were granted.
    #[error("message window exceeded on the {0} lane")]
    OverLaneFrames(Class),
    /// More payload bytes on a lane than were granted.
    #[error("byte window exceeded on the {class} lane (limit {window_bytes})")]
    OverLaneBytes {
        /// The lane.
        class: Class,
        /// The lane's window.
        window_bytes: u64,
    },
    /// More payload bytes on the link than were granted.
    #[error("byte window of the link exceeded (limit {window_bytes})")]
    OverLinkBytes {
        /// The link's window.
        window_bytes: u64,
    },
    /// More unacknowledged control frames than the window allows.
    #[error("too many unacknowledged control frames (limit {CONTROL_WINDOW_FRAMES})")]
    OverControl,
    /// A gap in the control frame numbers.
    #[error("control frame {number} is out of order; the previous one was {heard}")]
    ControlGap {
        /// The number received.
        number: u64,
        /// The one before it.
        heard: u64,
    },
    /// Credit for data that was never sent.
    #[error("credit on the {0} lane exceeds the data sent")]
    CreditUnsent(Class),
    /// The peer acknowledged a control frame, a PING or link bytes that were never sent.
    #[error("the peer acknowledged a control frame that was never sent")]
    HeardUnsent,
}

impl Coded for Violation {
    fn code(&self) -> &'static str {
        match self {
            Self::Frame(error) => error.code(),
            Self::Control(_) => "link/control_malformed",
            Self::WrongChannel { .. } => "link/wrong_channel",
            Self::WrongNetwork { .. } => "link/wrong_network",
            Self::HelloChanged(_) => "link/hello_changed",
            Self::HelloFlood(_) => "link/hello_flood",
            Self::BeforeHello(_) => "link/before_hello",
            Self::Unasked(_) => "link/unasked",
            Self::AfterFin(_) => "link/after_fin",
            Self::FinCount { .. } => "link/fin_count",
            Self::OverLaneFrames(_) => "link/over_lane_frames",
            Self::OverLaneBytes { .. } => "link/over_lane_bytes",
            Self::OverLinkBytes { .. } => "link/over_link_bytes",
            Self::OverControl => "link/over_control",
            Self::ControlGap { .. } => "link/control_gap",
            Self::CreditUnsent(_) => "link/credit_unsent",
            Self::HeardUnsent => "link/heard_unsent",
        }
    }

    fn fault(&self) -> Fault {
        Fault::PeerMisbehaved
    }
}
