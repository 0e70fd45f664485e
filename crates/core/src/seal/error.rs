//! Why something could not be sealed or opened.

use crate::fault::{Coded, Fault};
use crate::wire::cbor::CborError;

/// Why something could not be sealed or opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SealError {
    /// The public key is a low-order point, which gives the same shared secret for every private
    /// key.
    #[error("the encryption key is a low-order point: ask its owner for a new contact card")]
    WeakKey,
    /// The bytes are not a canonical sealed message.
    #[error("malformed sealed message: {0}")]
    Malformed(CborError),
    /// Decryption failed: it was sealed to another key, network or origin, or was modified in
    /// transit.
    #[error(
        "cannot decrypt the message: wrong key, network, sender or destination, or modified in transit"
    )]
    DoesNotOpen,
    /// The inner message is not an application message, or is itself sealed.
    #[error("the decrypted content is not an application message: {0}")]
    NotAMessage(CborError),
    /// The sealed message would exceed the size limit.
    #[error("sealed message too large: {size_bytes} bytes (limit {bound_bytes})")]
    TooLarge {
        /// Its size once sealed.
        size_bytes: usize,
        /// The limit.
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
            Self::TooLarge { .. } => Fault::Rejected,
            _ => Fault::PeerMisbehaved,
        }
    }
}
