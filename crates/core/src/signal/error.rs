//! Why an offer or an answer is refused.

use super::guard::OFFER_GUARD_MAX;
use crate::fault::{Coded, Fault};
use crate::identity::{DelegationError, LifeError};
use crate::ids::Did;
use crate::wire::bounds::{SDP_MAX_BYTES, SIGNAL_MAX_BYTES};
use crate::wire::cbor::CborError;

/// Why an offer or an answer is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SignalError {
    /// The input exceeds the size limit for offers and answers.
    #[error("offer or answer too large: {size_bytes} bytes (limit {SIGNAL_MAX_BYTES})")]
    Oversized {
        /// Its size.
        size_bytes: usize,
    },
    /// The session description exceeds its size limit.
    #[error("session description too large: {size_bytes} bytes (limit {SDP_MAX_BYTES})")]
    DescriptionTooLong {
        /// Its size.
        size_bytes: usize,
    },
    /// The bytes are not a canonical offer or answer.
    #[error("malformed offer or answer: {0}")]
    Malformed(#[from] CborError),
    /// Its delegation is invalid.
    #[error(transparent)]
    Delegation(#[from] DelegationError),
    /// It is well-formed, but was refused.
    #[error("rejected offer or answer from {signer}: {refusal}")]
    Refused {
        /// The account it claims.
        signer: Did,
        /// The reason.
        refusal: SignalRefusal,
    },
}

/// Why a well-formed offer or answer was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SignalRefusal {
    /// Its validity period is too long, or does not include the current time.
    #[error(transparent)]
    Life(LifeError),
    /// Its signature does not verify.
    #[error("invalid signature")]
    BadSignature,
    /// The answer belongs to another offer.
    #[error("the answer belongs to a different offer")]
    OtherOffer,
    /// The offer is a replay.
    #[error("the offer has already been used")]
    Replayed,
    /// Another account has already signed this session description.
    #[error("the session description was already signed by {first}")]
    Resigned {
        /// The account that signed it first.
        first: Did,
    },
    /// The offer expires no later than offers that the guard has forgotten, so it could be a
    /// replay.
    #[error(
        "too old to check for replays: its expiry is {last_ms}, and the cache starts after {floor_ms}"
    )]
    BeforeFloor {
        /// Its expiry time.
        last_ms: u64,
        /// The latest expiry time of a forgotten offer.
        floor_ms: u64,
    },
    /// The guard is full of unexpired offers.
    #[error("the replay cache for offers is full (limit {OFFER_GUARD_MAX}); retry later")]
    GuardFull,
    /// The offer's source already holds as many slots as remain free.
    #[error("too many recent offers from this address ({held}); retry later")]
    ShareFull {
        /// The slots that the source holds.
        held: usize,
    },
}

impl Coded for SignalError {
    fn code(&self) -> &'static str {
        match self {
            Self::Oversized { .. } => "signal/oversized",
            Self::DescriptionTooLong { .. } => "signal/description_too_long",
            Self::Malformed(_) => "signal/malformed",
            Self::Delegation(error) => error.code(),
            Self::Refused { refusal, .. } => match refusal {
                SignalRefusal::Life(LifeError::FromTheFuture { .. }) => "signal/from_the_future",
                SignalRefusal::Life(LifeError::Expired { .. }) => "signal/expired",
                SignalRefusal::Life(LifeError::TooLong { .. }) => "signal/life_too_long",
                SignalRefusal::BadSignature => "signal/bad_signature",
                SignalRefusal::OtherOffer => "signal/other_offer",
                SignalRefusal::Replayed => "signal/replayed",
                SignalRefusal::Resigned { .. } => "signal/resigned",
                SignalRefusal::BeforeFloor { .. } => "signal/before_floor",
                SignalRefusal::GuardFull => "signal/guard_full",
                SignalRefusal::ShareFull { .. } => "signal/share_full",
            },
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::Delegation(error) => error.fault(),
            Self::Refused {
                refusal:
                    SignalRefusal::Life(_)
                    | SignalRefusal::BeforeFloor { .. }
                    | SignalRefusal::GuardFull
                    | SignalRefusal::ShareFull { .. },
                ..
            } => Fault::RefusedByBound,
            _ => Fault::PeerMisbehaved,
        }
    }
}
