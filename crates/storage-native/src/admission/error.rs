//! The errors of receivers and senders.

use overlane_core::replay::{Bad, Refusal};
use overlane_core::store::{RecordName, StoreError};
use overlane_core::transaction::{SignError, VerifyError};
use overlane_core::{Coded, Did, Fault};

/// Why a request was not admitted or signed, or a store was not opened.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The frame is malformed, forged or expired.
    #[error(transparent)]
    Invalid(#[from] VerifyError),
    /// The frame belongs to one of a node's own protocols.
    #[error("the frame is not an application request: sign it with a `Sender`")]
    NotRequest,
    /// The request is addressed to this other receiver.
    #[error("the request is for another receiver, {0}")]
    WrongDestination(Did),
    /// This account is not among the receiver's [`Senders`](super::Senders).
    #[error("{0} may not send to this receiver")]
    NotAllowed(Did),
    /// The engine refused the call. The same frame may be admitted later, unless the refusal
    /// [is final](Refusal::is_final).
    ///
    /// [`Refusal::Replay`] is not a success: a crash may have come between the first admission and its effect.
    #[error(transparent)]
    Refused(Refusal),
    /// The request needs a record that is damaged.
    #[error("record {record} is damaged ({bad}): close the store and call `admission::repair`")]
    Damaged {
        /// The record.
        record: RecordName,
        /// What is wrong with it.
        bad: Bad,
    },
    /// The store has lost history, so it could admit requests twice.
    #[error("{0}: call `admission::repair`")]
    NeedsRepair(StoreError),
    /// The store cannot be opened or repaired.
    #[error(transparent)]
    Store(StoreError),
    /// The body or the lifetime exceeds its limit.
    #[error(transparent)]
    Sign(#[from] SignError),
    /// The account could not delegate to a signing key.
    #[error("cannot make a signing key: {0}")]
    Delegation(String),
    /// The system has no randomness.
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

impl Coded for Error {
    fn code(&self) -> &'static str {
        match self {
            Self::Invalid(error) => error.code(),
            Self::NotRequest => "policy/refused_message",
            Self::WrongDestination(_) => "payload/wrong_destination",
            Self::NotAllowed(_) => "policy/refused_sender",
            Self::Refused(refusal) => refusal.code(),
            Self::Damaged { .. } => "replay/stream_unavailable",
            Self::NeedsRepair(error) | Self::Store(error) => error.code(),
            Self::Sign(error) => error.code(),
            Self::Delegation(_) => "node/delegation",
            Self::Random(_) => "node/random",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::Invalid(error) => error.fault(),
            Self::NotRequest | Self::WrongDestination(_) => Fault::PeerMisbehaved,
            Self::NotAllowed(_) => Fault::Rejected,
            Self::Refused(refusal) => refusal.fault(),
            Self::Damaged { .. } => Fault::StoreFailedClosed,
            Self::NeedsRepair(error) | Self::Store(error) => error.fault(),
            Self::Sign(error) => error.fault(),
            Self::Delegation(_) | Self::Random(_) => Fault::Usage,
        }
    }
}
