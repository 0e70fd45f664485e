//! The errors of opening and using a link, and the reasons why one ends.

use overlane_core::lane::{CloseReason, SendError};
use overlane_core::ring::RingError;
use overlane_core::signal::SignalError;
use overlane_core::{Coded, Did, Fault};
use overlane_policy::PolicyRefusal;
use overlane_policy::membership::{OtherProtocol, UPGRADE_REQUIRED};

use super::http::HttpError;
use super::transport::{Ended, TransportError};
use crate::LinkId;
use crate::protocol::difference;
use crate::registry::{EndReason, HandshakeError};

/// An error of a link operation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
pub enum LinkError {
    /// The link is closed or does not exist.
    #[code("link/unknown", Unreachable)]
    #[remedy = "list the open links with `{overlane} status`"]
    #[error("link {0} is closed or does not exist")]
    Unknown(LinkId),
    /// The lane did not take the frame.
    #[code(of = error)]
    #[error("link {link}: {error}")]
    Lane {
        /// The link.
        link: LinkId,
        /// The lane's error.
        error: SendError,
    },
    /// The connection could not be made.
    #[error(transparent)]
    Transport(#[from] TransportError),
    /// The peer's offer or answer is refused.
    #[error(transparent)]
    Signal(#[from] SignalError),
    /// The peer's signalling endpoint could not be reached.
    #[error(transparent)]
    Http(#[from] HttpError),
    /// The other node refused the link.
    #[code("link/refused_by_peer", refusal_fault(code))]
    #[remedy(PEER_CODE)]
    #[error("{url} refused the offer: {message} ({code})")]
    RefusedByPeer {
        /// The URL that was dialled.
        url: String,
        /// The peer's code.
        code: String,
        /// The peer's explanation.
        message: String,
    },
    /// The peer accepted the offer, but the connection could not be established.
    #[code("link/not_opened", reason.fault())]
    #[remedy(FIREWALL)]
    #[error("cannot open a link to {peer}: {reason}")]
    NotOpened {
        /// The peer that answered.
        peer: Did,
        /// Why the attempt ended.
        reason: DownReason,
    },
    /// The URL points to this node.
    #[code("link/itself", Usage)]
    #[remedy = "use another node's URL"]
    #[error("the URL points to this node: use another node's URL")]
    Itself,
    /// The offer or answer was signed by an unexpected node, so no link was opened.
    #[code("link/other_signer", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("expected a signature by {wanted}, found one by {found}")]
    OtherSigner {
        /// The expected signer.
        wanted: Did,
        /// The actual signer.
        found: Did,
    },
    /// The peer's signed offer or answer states another protocol than this node's.
    #[code(like = overlane_policy::codes::OverlayCode::UpgradeRequired)]
    #[error("{}", difference(&own.to_string(), &peer.to_string(), *protocol, release.as_deref()))]
    OtherProtocol {
        /// This node.
        own: Did,
        /// The peer.
        peer: Did,
        /// The peer's protocol.
        protocol: u32,
        /// The release that the peer claims.
        release: Option<String>,
    },
    /// The node could not be reached via the ring, or declined.
    #[error(transparent)]
    Ring(#[from] RingError),
    /// Both nodes dialled each other at once, and the peer's offer took precedence.
    #[code("link/crossed", RefusedByBound)]
    #[remedy = "no action needed; the link opens automatically"]
    #[error("{peer} dialled this node at the same time; its link is used instead")]
    Crossed {
        /// The peer.
        peer: Did,
    },
    /// The embedding program's policy refused the link.
    #[error(transparent)]
    Policy(#[from] PolicyRefusal),
    /// The node has reached its link limit.
    #[code("link/links_full", RefusedByBound)]
    #[remedy = "raise that node's `links.max`, or its `leaves.max` for leaves, or remove a peer with `{overlane} peer \
                drop URL`"]
    #[error("too many links (limit {max}): raise links.max or leaves.max, or drop a peer")]
    LinksFull {
        /// The limit.
        max: usize,
    },
    /// Too many link handshakes are in progress.
    #[code("link/handshakes_full", RefusedByBound)]
    #[remedy = "retry later"]
    #[error("too many handshakes in progress (limit {max}): retry later")]
    HandshakesFull {
        /// The limit.
        max: usize,
    },
    /// One source address has used its share of the node's links or handshakes: at most half of `links.max` plus
    /// `leaves.max`. Members of a private overlay are not counted by address.
    #[code("link/share_full", RefusedByBound)]
    #[remedy = "retry later; on the refusing node, raise `leaves.max`, or list its reverse proxy in \
                `http.trusted_proxies`"]
    #[error("too many {places} from this address ({held}): retry later")]
    ShareFull {
        /// The number of slots that the source holds.
        held: usize,
        /// The kind of slot: "handshakes" or "links".
        places: &'static str,
    },
    /// The node is shutting down.
    #[code("link/shutting_down", Unreachable)]
    #[remedy(START)]
    #[error("the node is shutting down")]
    ShuttingDown,
}

impl LinkError {
    /// The record of a handshake that failed because the peer has another protocol.
    pub fn other_protocol(&self, was_dialled: bool, now_ms: u64) -> Option<OtherProtocol> {
        match self {
            Self::OtherProtocol {
                peer,
                protocol,
                release,
                ..
            } => Some(OtherProtocol {
                peer: *peer,
                protocol: *protocol,
                release: release.clone(),
                was_dialled,
                at_ms: now_ms,
            }),
            _ => None,
        }
    }
}

/// The codes with which a peer refuses every repeat of an offer too.
const FINAL_REFUSALS: [&str; 7] = [
    "overlay/not_member",
    "overlay/removed",
    "overlay/other_overlay",
    "overlay/invitation_expired",
    "overlay/invitation_used",
    "overlay/invitation_revoked",
    UPGRADE_REQUIRED,
];

fn refusal_fault(code: &str) -> Fault {
    if FINAL_REFUSALS.contains(&code) {
        Fault::Rejected
    } else {
        Fault::Unreachable
    }
}

/// Why a link is down.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
pub enum DownReason {
    /// The link's session ended for this reason.
    #[error(transparent)]
    Session(#[from] CloseReason),
    /// The underlying connection ended.
    #[error(transparent)]
    Transport(#[from] Ended),
    /// A frame could not be handed to the connection.
    #[error(transparent)]
    Send(#[from] TransportError),
    /// The peer sent an invalid payload, so this node closed the link.
    #[code("link/payload_violation", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("closed by this node after a payload protocol violation ({code})")]
    Payload {
        /// The code of the frame's refusal.
        code: &'static str,
    },
    /// The link was replaced by a newer link to the same peer.
    #[code("link/replaced", RefusedByBound)]
    #[remedy(NOTHING)]
    #[error("replaced by link {by} to the same peer")]
    Replaced {
        /// The other link.
        by: LinkId,
    },
    /// The node is shutting down.
    #[code(like = LinkError::ShuttingDown, Usage)]
    #[error("the node is shutting down")]
    ShuttingDown,
}

impl DownReason {
    /// The most specific cause for a session that ended with `reason`. `local` is why this node
    /// ended it, and `transport` how its transport ended, if either did.
    #[doc(hidden)]
    pub fn of(reason: CloseReason, local: Option<Self>, transport: Option<Self>) -> Self {
        let cause = match reason {
            CloseReason::Local => local,
            CloseReason::Transport(_) => transport.or(local),
            _ => None,
        };
        cause.unwrap_or(Self::Session(reason))
    }

    /// Whether a retry may succeed: the network lost packets, or the peer was slow.
    #[doc(hidden)]
    pub const fn may_pass(&self) -> bool {
        matches!(
            self,
            Self::Session(CloseReason::HandshakeTimeout { .. })
                | Self::Transport(Ended::Lost | Ended::Vanished | Ended::Closed)
                | Self::Send(TransportError::SendDeadline { .. })
        )
    }
}

impl From<HandshakeError> for LinkError {
    fn from(error: HandshakeError) -> Self {
        match error {
            HandshakeError::Unknown(link) => Self::Unknown(link),
            HandshakeError::Signal(error) => Self::Signal(error),
            HandshakeError::OtherSigner { wanted, found } => Self::OtherSigner { wanted, found },
            HandshakeError::Crossed { peer } => Self::Crossed { peer },
            HandshakeError::LinksFull { max } => Self::LinksFull { max },
            HandshakeError::HandshakesFull { max } => Self::HandshakesFull { max },
            HandshakeError::ShareFull { held, places } => Self::ShareFull { held, places },
            HandshakeError::ShuttingDown => Self::ShuttingDown,
        }
    }
}

impl From<EndReason> for DownReason {
    fn from(reason: EndReason) -> Self {
        match reason {
            EndReason::Payload { code } => Self::Payload { code },
            EndReason::Replaced { by } => Self::Replaced { by },
            EndReason::ShuttingDown => Self::ShuttingDown,
        }
    }
}
