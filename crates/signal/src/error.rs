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
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LinkError {
    /// No such link, or one that is down.
    #[error("link {0} is closed or does not exist")]
    Unknown(LinkId),
    /// The lane did not take the frame.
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
    /// The peer refused this node's offer.
    #[error("{url} refused the offer: {message} ({code})")]
    RefusedByPeer {
        /// The URL that was dialled.
        url: String,
        /// The peer's code.
        code: String,
        /// The peer's explanation.
        message: String,
    },
    /// The link did not open in time.
    #[error("cannot open a link to {peer}: {reason}")]
    NotOpened {
        /// The peer that answered.
        peer: Did,
        /// Why the attempt ended.
        reason: DownReason,
    },
    /// The peer is this node itself.
    #[error("the URL points to this node: use another node's URL")]
    Itself,
    /// The signer is not the node that was dialled, or that sent the offer.
    #[error("expected a signature by {wanted}, found one by {found}")]
    OtherSigner {
        /// The expected signer.
        wanted: Did,
        /// The actual signer.
        found: Did,
    },
    /// The peer's signed offer or answer states another protocol than this node's.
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
    /// Both sides offered at the same time, and the peer's offer wins.
    #[error("{peer} dialled this node at the same time; its link is used instead")]
    Crossed {
        /// The peer.
        peer: Did,
    },
    /// The embedding program's policy refused the link.
    #[error(transparent)]
    Policy(#[from] PolicyRefusal),
    /// The link limit is reached.
    #[error("too many links (limit {max}): raise links.max or leaves.max, or drop a peer")]
    LinksFull {
        /// The limit.
        max: usize,
    },
    /// The handshake limit is reached.
    #[error("too many handshakes in progress (limit {max}): retry later")]
    HandshakesFull {
        /// The limit.
        max: usize,
    },
    /// The offer's source has used its share of a limit.
    #[error("too many {places} from this address ({held}): retry later")]
    ShareFull {
        /// The number of slots that the source holds.
        held: usize,
        /// The kind of slot: "handshakes" or "links".
        places: &'static str,
    },
    /// The node is shutting down.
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

impl Coded for LinkError {
    fn code(&self) -> &'static str {
        match self {
            Self::Unknown(_) => "link/unknown",
            Self::Lane { error, .. } => error.code(),
            Self::Transport(error) => error.code(),
            Self::Signal(error) => error.code(),
            Self::Http(error) => error.code(),
            Self::RefusedByPeer { .. } => "link/refused_by_peer",
            Self::NotOpened { .. } => "link/not_opened",
            Self::Itself => "link/itself",
            Self::OtherSigner { .. } => "link/other_signer",
            Self::OtherProtocol { .. } => UPGRADE_REQUIRED,
            Self::Ring(error) => error.code(),
            Self::Crossed { .. } => "link/crossed",
            Self::Policy(refusal) => refusal.code(),
            Self::LinksFull { .. } => "link/links_full",
            Self::HandshakesFull { .. } => "link/handshakes_full",
            Self::ShareFull { .. } => "link/share_full",
            Self::ShuttingDown => "link/shutting_down",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::RefusedByPeer { code, .. } if FINAL_REFUSALS.contains(&code.as_str()) => {
                Fault::Rejected
            }
            Self::OtherProtocol { .. } => Fault::Rejected,
            Self::Unknown(_) | Self::RefusedByPeer { .. } | Self::ShuttingDown => {
                Fault::Unreachable
            }
            Self::Lane { error, .. } => error.fault(),
            Self::Transport(error) => error.fault(),
            Self::Signal(error) => error.fault(),
            Self::Http(error) => error.fault(),
            Self::NotOpened { reason, .. } => reason.fault(),
            Self::OtherSigner { .. } => Fault::PeerMisbehaved,
            Self::Ring(error) => error.fault(),
            Self::Policy(refusal) => refusal.fault(),
            Self::Itself => Fault::Usage,
            Self::Crossed { .. }
            | Self::LinksFull { .. }
            | Self::HandshakesFull { .. }
            | Self::ShareFull { .. } => Fault::RefusedByBound,
        }
    }
}

/// Why a link is down.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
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
    /// The peer sent a payload frame that no honest peer sends.
    #[error("closed by this node after a payload protocol violation ({code})")]
    Payload {
        /// The code of the frame's refusal.
        code: &'static str,
    },
    /// Another link to the same peer superseded it.
    #[error("replaced by link {by} to the same peer")]
    Replaced {
        /// The other link.
        by: LinkId,
    },
    /// The node is shutting down.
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

impl Coded for DownReason {
    fn code(&self) -> &'static str {
        match self {
            Self::Session(reason) => reason.code(),
            Self::Transport(ended) => ended.code(),
            Self::Send(error) => error.code(),
            Self::Payload { .. } => "link/payload_violation",
            Self::Replaced { .. } => "link/replaced",
            Self::ShuttingDown => "link/shutting_down",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::Session(reason) => reason.fault(),
            Self::Transport(ended) => ended.fault(),
            Self::Send(error) => error.fault(),
            Self::Payload { .. } => Fault::PeerMisbehaved,
            Self::Replaced { .. } => Fault::RefusedByBound,
            Self::ShuttingDown => Fault::Usage,
        }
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
