//! Why an offer or an answer is refused.

use super::guard::OFFER_GUARD_MAX;
use crate::codes::SignalLife;
use crate::fault::Coded;
use crate::identity::{DelegationError, LifeError};
use crate::ids::Did;
use crate::wire::bounds::{SDP_MAX_BYTES, SIGNAL_MAX_BYTES};
use crate::wire::cbor::CborError;

/// Why an offer or an answer is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
pub enum SignalError {
    /// The offer or answer exceeds the size limit.
    #[code("signal/oversized", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("offer or answer too large: {size_bytes} bytes (limit {SIGNAL_MAX_BYTES})")]
    Oversized {
        /// Its size.
        size_bytes: usize,
    },
    /// The session description in the offer exceeds 16 KiB.
    #[code("signal/description_too_long", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("session description too large: {size_bytes} bytes (limit {SDP_MAX_BYTES})")]
    DescriptionTooLong {
        /// Its size.
        size_bytes: usize,
    },
    /// The offer or answer could not be decoded.
    #[code("signal/malformed", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("malformed offer or answer: {0}")]
    Malformed(#[from] CborError),
    /// Its delegation is invalid.
    #[error(transparent)]
    Delegation(#[from] DelegationError),
    /// It is well-formed, but was refused.
    #[code(of = refusal)]
    #[error("rejected offer or answer from {signer}: {refusal}")]
    Refused {
        /// The account it claims.
        signer: Did,
        /// The reason.
        refusal: SignalRefusal,
    },
}

/// Why a well-formed offer or answer was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
pub enum SignalRefusal {
    /// Its validity period is too long, or does not include the current time.
    #[code(of = SignalLife::from(inner))]
    #[error(transparent)]
    Life(LifeError),
    /// The offer or answer has an invalid signature.
    #[code("signal/bad_signature", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("invalid signature")]
    BadSignature,
    /// The answer belongs to a different offer.
    #[code("signal/other_offer", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the answer belongs to a different offer")]
    OtherOffer,
    /// The offer has already been used.
    #[code("signal/replayed", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the offer has already been used")]
    Replayed,
    /// The session description was already signed by a different node.
    #[code("signal/resigned", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the session description was already signed by {first}")]
    Resigned {
        /// The account that signed it first.
        first: Did,
    },
    /// The offer is too old to be checked against this node's replay cache.
    ///
    /// It expires no later than offers that the guard has forgotten.
    #[code("signal/before_floor", RefusedByBound)]
    #[remedy(RETRIED)]
    #[error(
        "too old to check for replays: its expiry is {last_ms}, and the cache starts after {floor_ms}"
    )]
    BeforeFloor {
        /// Its expiry time.
        last_ms: u64,
        /// The latest expiry time of a forgotten offer.
        floor_ms: u64,
    },
    /// The replay cache for offers is full.
    #[code("signal/guard_full", RefusedByBound)]
    #[remedy = "retry later, when cached offers have expired"]
    #[error("the replay cache for offers is full (limit {OFFER_GUARD_MAX}); retry later")]
    GuardFull,
    /// One source address has used its share of the replay cache for offers.
    #[code("signal/share_full", RefusedByBound)]
    #[remedy = "retry later; behind a reverse proxy, list the proxy in `http.trusted_proxies` on the refusing node"]
    #[error("too many recent offers from this address ({held}); retry later")]
    ShareFull {
        /// The slots that the source holds.
        held: usize,
    },
}
