//! Why something could not be sealed or opened.

use crate::fault::Coded;
use crate::wire::cbor::CborError;

/// Why something could not be sealed or opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
pub enum SealError {
    /// The destination's encryption key is a low-order point and would protect nothing.
    ///
    /// It gives the same shared secret for every private key.
    #[code("seal/weak_key", PeerMisbehaved)]
    #[remedy = "ask its owner to publish a new contact card"]
    #[error("the encryption key is a low-order point: ask its owner for a new contact card")]
    WeakKey,
    /// A sealed message could not be decoded.
    #[code("seal/malformed", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("malformed sealed message: {0}")]
    Malformed(CborError),
    /// A sealed message could not be decrypted. It was encrypted for another key, sender or network, or was modified in
    /// transit.
    #[code("seal/does_not_open", PeerMisbehaved)]
    #[remedy = "if this node's key or contact card changed recently, ask the sender to send the message again"]
    #[error(
        "cannot decrypt the message: wrong key, network, sender or destination, or modified in transit"
    )]
    DoesNotOpen,
    /// The decrypted content is not an application message, or is sealed twice.
    #[code("seal/not_a_message", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the decrypted content is not an application message: {0}")]
    NotAMessage(CborError),
    /// The message exceeds the size limit once it is encrypted.
    #[code("seal/too_large", Rejected)]
    #[remedy = "split it, or run `{overlane} share FILE` and send the ticket"]
    #[error("sealed message too large: {size_bytes} bytes (limit {bound_bytes})")]
    TooLarge {
        /// Its size once sealed.
        size_bytes: usize,
        /// The limit.
        bound_bytes: usize,
    },
}
