//! The errors of receivers and senders.

use overlane_core::codes::SharedCode;
use overlane_core::replay::{Bad, Refusal};
use overlane_core::store::{RecordName, StoreError};
use overlane_core::transaction::{SignError, VerifyError};
use overlane_core::{Coded, Did};

/// Why a request was not admitted or signed, or a store was not opened.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum Error {
    /// The frame is malformed, forged or expired.
    #[error(transparent)]
    Invalid(#[from] VerifyError),
    /// The frame belongs to one of a node's own protocols.
    #[code(like = SharedCode::RefusedMessage, PeerMisbehaved)]
    #[error("the frame is not an application request: sign it with a `Sender`")]
    NotRequest,
    /// The request is addressed to this other receiver.
    #[code(like = SharedCode::WrongDestination)]
    #[error("the request is for another receiver, {0}")]
    WrongDestination(Did),
    /// This account is not among the receiver's [`Senders`](super::Senders).
    #[code(like = SharedCode::RefusedSender)]
    #[error("{0} may not send to this receiver")]
    NotAllowed(Did),
    /// The engine refused the call. The same frame may be admitted later, unless the refusal
    /// [is final](Refusal::is_final).
    ///
    /// [`Refusal::Replay`] is not a success: a crash may have come between the first admission and its effect.
    #[error(transparent)]
    Refused(Refusal),
    /// The request needs a record that is damaged.
    #[code(like = Refusal::StreamUnavailable)]
    #[error("record {record} is damaged ({bad}): close the store and call `admission::repair`")]
    Damaged {
        /// The record.
        record: RecordName,
        /// What is wrong with it.
        bad: Bad,
    },
    /// The store has lost history, so it could admit requests twice.
    #[code(of = inner)]
    #[error("{0}: call `admission::repair`")]
    NeedsRepair(StoreError),
    /// The store cannot be opened or repaired.
    #[error(transparent)]
    Store(StoreError),
    /// The body or the lifetime exceeds its limit.
    #[error(transparent)]
    Sign(#[from] SignError),
    /// The account could not delegate to a signing key.
    #[code(like = SharedCode::Delegation)]
    #[error("cannot make a signing key: {0}")]
    Delegation(String),
    /// The system has no randomness.
    #[code(like = SharedCode::Random, Usage)]
    #[error("the system's random number generator failed: {0}")]
    Random(String),
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::StreamUnavailable { record, bad, .. } => Self::Damaged { record, bad },
            refusal => Self::Refused(refusal),
        }
    }
}

impl From<StoreError> for Error {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::RolledBack { .. } | StoreError::Damaged { .. } => Self::NeedsRepair(error),
            _ => Self::Store(error),
        }
    }
}
