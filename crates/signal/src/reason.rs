//! Why a handshake is refused or a link ended, whatever its transport.

use overlane_core::signal::SignalError;
use overlane_core::{Coded, Codes, Did};

use crate::LinkId;
use crate::error::{DownReason, LinkError};

/// Why a handshake is refused.
#[derive(Debug, Clone, PartialEq, Eq, Coded)]
pub enum HandshakeError {
    /// The link is not registered.
    #[code(like = LinkError::Unknown)]
    Unknown(LinkId),
    /// The offer or answer is invalid.
    #[code(of = inner)]
    Signal(SignalError),
    /// A node other than the expected one signed it.
    #[code(like = LinkError::OtherSigner)]
    OtherSigner {
        /// The expected signer.
        wanted: Did,
        /// The actual signer.
        found: Did,
    },
    /// Both sides offered at once, and the peer's offer wins.
    #[code(like = LinkError::Crossed)]
    Crossed {
        /// The peer.
        peer: Did,
    },
    /// The link limit is reached.
    #[code(like = LinkError::LinksFull)]
    LinksFull {
        /// The limit.
        max: usize,
    },
    /// The handshake limit is reached.
    #[code(like = LinkError::HandshakesFull)]
    HandshakesFull {
        /// The limit.
        max: usize,
    },
    /// The offer's source has used its share of a limit.
    #[code(like = LinkError::ShareFull)]
    ShareFull {
        /// The number of slots that the source holds.
        held: usize,
        /// The kind of slot: "handshakes" or "links".
        places: &'static str,
    },
    /// The node is shutting down.
    #[code(like = LinkError::ShuttingDown)]
    ShuttingDown,
}

impl From<SignalError> for HandshakeError {
    fn from(error: SignalError) -> Self {
        Self::Signal(error)
    }
}

/// Why this node ends a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Codes)]
pub enum EndReason {
    /// The peer sent an invalid payload frame.
    #[code(like = DownReason::Payload)]
    #[error("closed by this node after a payload protocol violation ({code})")]
    Payload {
        /// The code of the frame's refusal.
        code: &'static str,
    },
    /// Another link to the same peer supersedes it.
    #[code(like = DownReason::Replaced)]
    #[error("replaced by link {by} to the same peer")]
    Replaced {
        /// The other link.
        by: LinkId,
    },
    /// The node is shutting down.
    #[code(like = LinkError::ShuttingDown)]
    #[error("the node is shutting down")]
    ShuttingDown,
}
