//! Sealing: public-key encryption to one account, so that relays and holders cannot read a message.
//!
//! Invariants:
//!
//! - A sealed message decrypts only with the recipient's secret, and only for the network, origin
//!   and recipient that it was sealed for. A relay cannot reuse it in a transaction of its own.
//! - A sealed message reveals only its size and its ephemeral public key. The namespace and body
//!   are encrypted.
//!
//! Sealing is HPKE (RFC 9180) in base mode, with DHKEM(X25519, HKDF-SHA256), HKDF-SHA256 and
//! ChaCha20-Poly1305. Auth mode is unnecessary because the origin already signs the enclosing
//! transaction, and it would need the account's own key for every message.
//!
//! A leaked secret decrypts everything that was sealed to it. Forward secrecy comes from sealing to
//! the key of a [`DailyCard`], whose owner later erases it.

mod admitted;
mod card;
mod direct;
mod error;
mod key;
mod reuse;

pub use card::{CARD_TTL_MAX_MS, CardSubject, ContactCard, DailyCard, DailySubject};
pub use direct::{
    SEALED_NAMESPACE, SEALED_OVERHEAD_BYTES, SealContext, SealedMessage, is_sealed, open, seal,
    seal_data, sealed_bytes,
};
pub use error::SealError;
pub use key::{SealingKey, SealingSecret};
pub use reuse::{ContextKey, open_reusing};

pub(crate) use direct::{Seed, open_bytes, seal_bytes};
