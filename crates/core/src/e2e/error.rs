//! Errors in receiving session messages.

use super::SessionId;
use crate::fault::{Coded, Fault};
use crate::wire::cbor::CborError;

/// Why an incoming session message was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SessionRefusal {
    /// The bytes are not a canonical session message.
    #[error("malformed session message: {0}")]
    Malformed(#[from] CborError),
    /// The handshake failed: it has the wrong keys, network or account, or was modified in transit.
    #[error("session handshake does not match its signer")]
    Handshake,
    /// The peer exceeded the handshake rate limit.
    #[error("session handshake rate limit exceeded")]
    Paced,
    /// The session is unknown here.
    #[error("unknown session {0:?}: it has ended, or this node restarted")]
    Unknown(SessionId),
    /// The message cannot be decrypted with its session's keys.
    #[error("cannot decrypt session message")]
    DoesNotOpen,
    /// The message is a duplicate.
    #[error("duplicate session message {number}")]
    Again {
        /// Its number.
        number: u64,
    },
}

impl Coded for SessionRefusal {
    fn code(&self) -> &'static str {
        match self {
            Self::Malformed(_) => "e2e/malformed",
            Self::Handshake => "e2e/handshake",
            Self::Paced => "e2e/paced",
            Self::Unknown(_) => "e2e/unknown_session",
            Self::DoesNotOpen => "e2e/does_not_open",
            Self::Again { .. } => "e2e/again",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::Paced | Self::Unknown(_) => Fault::RefusedByBound,
            _ => Fault::PeerMisbehaved,
        }
    }
}
