//! Errors in receiving and sending session messages.

use super::bounds::{
    BODY_MAX_BYTES, SESSION_ANSWER_MS, SESSION_TRIES, SESSION_WAITING_MAX,
    SESSION_WAITING_MAX_BYTES,
};
use super::frame::SessionId;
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
    /// The response matches no pending handshake.
    #[error("handshake response matches no pending handshake ({0:?})")]
    Unasked(SessionId),
    /// The session is unknown here. The peer is notified.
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
            Self::Unasked(_) => "e2e/unasked",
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

/// Why a body could not be sent in a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
    /// The body exceeds the size limit.
    #[error("body too large for a session: {bytes} bytes (limit {BODY_MAX_BYTES})")]
    TooLarge {
        /// Its size.
        bytes: usize,
    },
    /// Too many bodies are already waiting for a session with this peer.
    #[error(
        "too many messages are waiting for a session with this peer (limit {SESSION_WAITING_MAX} \
         messages or {SESSION_WAITING_MAX_BYTES} bytes)"
    )]
    WaitingFull,
    /// The peer did not answer the handshake.
    #[error("session handshake timed out after {SESSION_TRIES} attempts of {SESSION_ANSWER_MS} ms")]
    NoAnswer,
    /// The session ended before the body was sent.
    #[error("the session ended before the message was sent")]
    Ended,
    /// The peer's key is a low-order point, which gives the same shared secret for every private
    /// key.
    #[error("the peer's public key is a low-order point and cannot secure a session")]
    WeakKey,
}

impl Coded for SessionError {
    fn code(&self) -> &'static str {
        match self {
            Self::TooLarge { .. } => "e2e/too_large",
            Self::WaitingFull => "e2e/waiting_full",
            Self::NoAnswer => "e2e/no_answer",
            Self::Ended => "e2e/ended",
            Self::WeakKey => "e2e/weak_key",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::TooLarge { .. } | Self::Ended => Fault::Usage,
            Self::WaitingFull => Fault::RefusedByBound,
            Self::NoAnswer => Fault::Unreachable,
            Self::WeakKey => Fault::PeerMisbehaved,
        }
    }
}
