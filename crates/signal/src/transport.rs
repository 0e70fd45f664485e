//! The errors of link transports.

use overlane_core::tunnel::{PeerKey, TunnelError};
use overlane_core::wire::bounds::FRAME_MAX_BYTES;
use overlane_core::{Class, Coded};

use super::sdp::SdpError;

/// How a transport ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
pub enum Ended {
    /// The peer closed the connection.
    #[code("transport/closed_by_peer", Unreachable)]
    #[remedy(RETRIED)]
    #[error("the peer closed the connection")]
    Closed,
    /// The connection was lost: the peer stopped responding, the path carried no data, or this machine's address
    /// changed.
    ///
    /// The transport's handshake may also have failed.
    #[code("transport/lost", Unreachable)]
    #[remedy = "check the network; the node reconnects automatically"]
    #[error("the peer stopped responding")]
    Lost,
    /// The peer's process exited without closing the link. The last frames sent may be lost.
    ///
    /// The peer's host reports its socket as closed.
    #[code("transport/vanished", Unreachable)]
    #[remedy(RESEND)]
    #[error("the peer's process exited without closing the link")]
    Vanished,
    /// The peer's certificate or WebSocket key does not match its signed offer or answer. Nothing was sent.
    #[code("transport/wrong_certificate", PeerMisbehaved)]
    #[remedy = "check the network path for a proxy or an attacker that intercepts the connection"]
    #[error("the peer's certificate does not match its signed fingerprint")]
    WrongCertificate,
    /// The link would use a TURN relay, but `links.require` is "direct". The peer is reached through other nodes
    /// instead.
    #[code("transport/relayed", RefusedByBound)]
    #[remedy = "to allow relayed links, set `links.require` to \"any\""]
    #[error("the link would be relayed by a TURN server, and links.require is \"direct\"")]
    Relayed,
    /// The peer opened an unexpected data channel or broke the WebSocket framing.
    #[code("transport/foreign_channel", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the peer opened an unexpected data channel")]
    ForeignChannel,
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
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
pub enum TransportError {
    /// A local socket or connection could not be created.
    ///
    /// There is no socket, file descriptor or certificate for it.
    #[code("transport/open", RefusedByBound)]
    #[remedy = "check the open file limit with `ulimit -n`, and that `links.bind` and `links.ports` allow binding a \
                UDP port"]
    #[error("cannot open a connection: {0}")]
    Open(String),
    /// The other side's session description is refused.
    #[error(transparent)]
    Sdp(#[from] SdpError),
    /// WebRTC negotiation failed.
    #[code("transport/negotiation", PeerMisbehaved)]
    #[remedy(RETRIED)]
    #[error("cannot {action}: {cause}")]
    Negotiation {
        /// The operation that failed.
        action: &'static str,
        /// The stack's error message.
        cause: String,
    },
    /// Sending timed out because the peer stopped reading.
    #[code("transport/send_deadline", PeerMisbehaved)]
    #[remedy = "check whether the peer is stuck; the node reconnects automatically"]
    #[error(
        "send on the {class} channel timed out after {deadline_ms} ms: the peer is not reading"
    )]
    SendDeadline {
        /// The channel.
        class: Class,
        /// The timeout, in milliseconds.
        deadline_ms: u64,
    },
    /// A transport message exceeds the frame size limit.
    ///
    /// The limit is [`FRAME_MAX_BYTES`].
    #[code("transport/message_too_long", Usage)]
    #[remedy(NOTHING)]
    #[error("message too large: {bytes} bytes (limit {FRAME_MAX_BYTES})")]
    MessageTooLong {
        /// Its length.
        bytes: usize,
    },
    /// The connection is closed.
    #[code("transport/closed", Unreachable)]
    #[remedy(RETRIED)]
    #[error("the connection is closed")]
    Closed,
}
