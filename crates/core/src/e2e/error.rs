//! Errors in receiving session messages.

use super::SessionId;
use crate::fault::Coded;
use crate::wire::cbor::CborError;

/// Why an incoming session message was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
pub enum SessionRefusal {
    /// A session message could not be decoded.
    #[code("e2e/malformed", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("malformed session message: {0}")]
    Malformed(#[from] CborError),
    /// A session handshake does not match the identity of its signer.
    ///
    /// It has the wrong keys, network or account, or was modified in transit.
    #[code("e2e/handshake", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("session handshake does not match its signer")]
    Handshake,
    /// A peer exceeded the per-minute rate limit for session handshakes.
    #[code("e2e/paced", RefusedByBound)]
    #[remedy(NOTHING)]
    #[error("session handshake rate limit exceeded")]
    Paced,
    /// A message belongs to a session that was evicted or lost in a restart. The sender notices the silence and opens a
    /// new session.
    #[code("e2e/unknown_session", RefusedByBound)]
    #[remedy(NOTHING)]
    #[error("unknown session {0:?}: it has ended, or this node restarted")]
    Unknown(SessionId),
    /// A session message could not be decrypted.
    #[code("e2e/does_not_open", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("cannot decrypt session message")]
    DoesNotOpen,
    /// A session message was received twice.
    #[code("e2e/again", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("duplicate session message {number}")]
    Again {
        /// Its number.
        number: u64,
    },
}
