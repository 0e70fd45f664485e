//! Why a handshake is refused or a link ended, whatever its transport.

use overlane_core::Coded;
use overlane_core::Did;
use overlane_core::signal::SignalError;

use crate::LinkId;

/// Why a handshake is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HandshakeError {
    /// The link is not registered.
    Unknown(LinkId),
    /// The offer or answer is invalid.
    Signal(SignalError),
    /// A node other than the expected one signed it.
    OtherSigner {
        /// The expected signer.
        wanted: Did,
        /// The actual signer.
        found: Did,
    },
    /// Both sides offered at once, and the peer's offer wins.
    Crossed {
        /// The peer.
        peer: Did,
    },
    /// The link limit is reached.
    LinksFull {
        /// The limit.
        max: usize,
    },
    /// The handshake limit is reached.
    HandshakesFull {
        /// The limit.
        max: usize,
    },
    /// The offer's source has used its share of a limit.
    ShareFull {
        /// The number of slots that the source holds.
        held: usize,
        /// The kind of slot: "handshakes" or "links".
        places: &'static str,
    },
    /// The node is shutting down.
    ShuttingDown,
}

impl HandshakeError {
    /// The stable error code.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Unknown(_) => "link/unknown",
            Self::Signal(error) => error.code(),
            Self::OtherSigner { .. } => "link/other_signer",
            Self::Crossed { .. } => "link/crossed",
            Self::LinksFull { .. } => "link/links_full",
            Self::HandshakesFull { .. } => "link/handshakes_full",
            Self::ShareFull { .. } => "link/share_full",
            Self::ShuttingDown => "link/shutting_down",
        }
    }
}

impl From<SignalError> for HandshakeError {
    fn from(error: SignalError) -> Self {
        Self::Signal(error)
    }
}

/// Why this node ends a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum EndReason {
    /// The peer sent an invalid payload frame.
    #[error("closed by this node after a payload protocol violation ({code})")]
    Payload {
        /// The code of the frame's refusal.
        code: &'static str,
    },
    /// Another link to the same peer supersedes it.
    #[error("replaced by link {by} to the same peer")]
    Replaced {
        /// The other link.
        by: LinkId,
    },
    /// The node is shutting down.
    #[error("the node is shutting down")]
    ShuttingDown,
}

impl EndReason {
    /// The stable error code.
    pub const fn code(&self) -> &'static str {
        match self {
            Self::Payload { .. } => "link/payload_violation",
            Self::Replaced { .. } => "link/replaced",
            Self::ShuttingDown => "link/shutting_down",
        }
    }
}
