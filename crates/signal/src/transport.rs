//! The errors of link transports.

use overlane_core::tunnel::{PeerKey, TunnelError};
use overlane_core::wire::bounds::FRAME_MAX_BYTES;
use overlane_core::{Class, Coded, Fault};

use super::sdp::SdpError;

/// How a transport ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Ended {
    /// The other side closed it.
    #[error("the peer closed the connection")]
    Closed,
    /// The peer was silent for too long, or the transport's handshake failed.
    #[error("the peer stopped responding")]
    Lost,
    /// The peer's host reports its socket as closed: the process exited without closing the link.
    #[error("the peer's process exited without closing the link")]
    Vanished,
    /// The certificate is not the one whose fingerprint was signed.
    #[error("the peer's certificate does not match its signed fingerprint")]
    WrongCertificate,
    /// It would use a TURN server, but links must be direct.
    #[error("the link would be relayed by a TURN server, and links.require is \"direct\"")]
    Relayed,
    /// The peer opened a data channel other than the four lanes.
    #[error("the peer opened an unexpected data channel")]
    ForeignChannel,
}

impl Coded for Ended {
    fn code(&self) -> &'static str {
        match self {
            Self::Closed => "transport/closed_by_peer",
            Self::Lost => "transport/lost",
            Self::Vanished => "transport/vanished",
            Self::WrongCertificate => "transport/wrong_certificate",
            Self::Relayed => "transport/relayed",
            Self::ForeignChannel => "transport/foreign_channel",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::Closed | Self::Lost | Self::Vanished => Fault::Unreachable,
            Self::Relayed => Fault::RefusedByBound,
            Self::WrongCertificate | Self::ForeignChannel => Fault::PeerMisbehaved,
        }
    }
}

/// The nearest WebRTC equivalent: the signed key plays the part of the certificate.
impl From<TunnelError> for Ended {
    fn from(error: TunnelError) -> Self {
        match error {
            TunnelError::Framing => Self::ForeignChannel,
            _ => Self::WrongCertificate,
        }
    }
}

/// The key in the peer's verified description of a WebSocket link.
pub fn tunnel_key(description: &str) -> Result<PeerKey, TransportError> {
    PeerKey::from_description(description).map_err(|error| TransportError::Negotiation {
        action: "open a WebSocket link",
        cause: error.to_string(),
    })
}

/// An error of a transport operation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransportError {
    /// No connection could be made: no socket, no file descriptor, no certificate.
    #[error("cannot open a connection: {0}")]
    Open(String),
    /// The other side's session description is refused.
    #[error(transparent)]
    Sdp(#[from] SdpError),
    /// The WebRTC stack refused.
    #[error("cannot {action}: {cause}")]
    Negotiation {
        /// The operation that failed.
        action: &'static str,
        /// The stack's error message.
        cause: String,
    },
    /// The send buffer stayed full.
    #[error(
        "send on the {class} channel timed out after {deadline_ms} ms: the peer is not reading"
    )]
    SendDeadline {
        /// The channel.
        class: Class,
        /// The timeout, in milliseconds.
        deadline_ms: u64,
    },
    /// Longer than [`FRAME_MAX_BYTES`].
    #[error("message too large: {bytes} bytes (limit {FRAME_MAX_BYTES})")]
    MessageTooLong {
        /// Its length.
        bytes: usize,
    },
    /// The connection is closed.
    #[error("the connection is closed")]
    Closed,
}

impl Coded for TransportError {
    fn code(&self) -> &'static str {
        match self {
            Self::Open(_) => "transport/open",
            Self::Sdp(error) => error.code(),
            Self::Negotiation { .. } => "transport/negotiation",
            Self::SendDeadline { .. } => "transport/send_deadline",
            Self::MessageTooLong { .. } => "transport/message_too_long",
            Self::Closed => "transport/closed",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::Open(_) => Fault::RefusedByBound,
            Self::Sdp(error) => error.fault(),
            Self::Negotiation { .. } | Self::SendDeadline { .. } => Fault::PeerMisbehaved,
            Self::MessageTooLong { .. } => Fault::Usage,
            Self::Closed => Fault::Unreachable,
        }
    }
}
