//! Why something could not be sealed or opened.

use crate::fault::{Coded, Fault};
use crate::wire::cbor::CborError;

/// Why something could not be sealed or opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SealError {
    /// A public key that gives every secret the same answer.
    #[error("the encryption key is a low-order point: ask its owner for a new contact card")]
    WeakKey,
    /// Not the form of a sealed message.
    #[error("malformed sealed message: {0}")]
    Malformed(CborError),
    /// It does not open: sealed to another key, for another network or origin, or changed on the way.
    #[error(
        "cannot decrypt the message: wrong key, network, sender or destination, or modified in transit"
    )]
    DoesNotOpen,
    /// What is inside, or was to be, is no application message, or one that is sealed itself.
    #[error("the decrypted content is not an application message: {0}")]
    NotAMessage(CborError),
    /// Too large for a message once sealed.
    #[error("sealed message too large: {size_bytes} bytes (limit {bound_bytes})")]
    TooLarge {
        /// Its size once sealed.
        size_bytes: usize,
        /// The bound.
        bound_bytes: usize,
    },
}

impl Coded for SealError {
    fn code(&self) -> &'static str {
        match self {
            Self::WeakKey => "seal/weak_key",
            Self::Malformed(_) => "seal/malformed",
            Self::DoesNotOpen => "seal/does_not_open",
            Self::NotAMessage(_) => "seal/not_a_message",
            Self::TooLarge { .. } => "seal/too_large",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::TooLarge { .. } => Fault::RefusedByBound,
            _ => Fault::PeerMisbehaved,
        }
    }
}
