//! Signed offers and answers, which authenticate the peer of a WebRTC link.
//!
//! The delegatee signs the session description, including the fingerprint of the DTLS certificate.
//! A link's peer is therefore the signer of the description whose fingerprint DTLS proved. Swapping
//! the fingerprint breaks the signature, and an account that signs another's description cannot
//! prove its fingerprint.
//!
//! Invariants:
//!
//! - [`OfferGuard`] admits an offer at most once while the process runs, however the clock changes.
//!   It refuses a description that another account has already signed.
//! - A [`Source`] takes no more slots of a limit than it leaves free for others.
//! - An answer signs its offer's digest, so it is valid for no other offer.

mod description;
mod error;
mod guard;
mod source;

pub use description::{
    Answer, Offer, OfferDigest, SIGNAL_TTL_DEFAULT_MS, SIGNAL_TTL_MAX_MS, SignalFacts,
};
pub use error::{SignalError, SignalRefusal};
pub use guard::{OFFER_GUARD_MAX, OfferGuard};
pub use source::Source;
