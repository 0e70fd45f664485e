//! Cards: an account's signed statements of its sealing keys.
//!
//! A contact card names the long-term key. An Ed25519 account needs none, because its own key can be
//! sealed to. A daily card names a key that replaces the long-term one for a limited time.

use super::key::SealingKey;
use crate::identity::{Statement, StatementError, Subject, Verified, VerifyContext, sealed};
use crate::wire::cbor::record;

/// A contact card's maximum lifetime: thirty days. This limits how long senders keep using a lost sealing key. A longer
/// lifetime is refused with `statement/life_too_long`.
pub const CARD_TTL_MAX_MS: u64 = 30 * 24 * 3_600 * 1_000;

record! {
    /// The key an account's mail is sealed to.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    pub struct CardSubject(pub SealingKey);
}

/// A signed contact card: the account is its signer.
pub type ContactCard = Statement<CardSubject>;

impl ContactCard {
    /// Verifies that the card is currently valid.
    ///
    /// # Errors
    /// It is invalid or has expired.
    pub fn verify(self, context: &VerifyContext) -> Result<Verified<Self>, StatementError> {
        Verified::verify(self, context)
    }
}

impl sealed::Sealed for CardSubject {}

impl Subject for CardSubject {
    const NAME: &'static str = "contact card";
    const CONTEXT: &'static str = "overlane contact card";
    const TTL_MAX_MS: u64 = CARD_TTL_MAX_MS;
}

record! {
    /// The current one of a node's rotating keys.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    pub struct DailySubject: [DAILY_VERSION else "version of a daily card" at 1] {
        /// The key to seal to. Its owner keeps the secret until nothing sealed under this card can arrive.
        pub key: SealingKey,
        /// The node's long-term key. The card is void once the account has another.
        pub long_term: SealingKey,
    }
}

/// A signed daily card. Its subject is `[1, key, long-term key]`, where 1 is the version.
pub type DailyCard = Statement<DailySubject>;

const DAILY_VERSION: u64 = 1;

impl sealed::Sealed for DailySubject {}

impl Subject for DailySubject {
    const NAME: &'static str = "daily card";
    const CONTEXT: &'static str = "overlane daily card";
    const TTL_MAX_MS: u64 = CARD_TTL_MAX_MS;
}

impl DailyCard {
    /// Verifies that the card is currently valid.
    ///
    /// # Errors
    /// It is invalid or has expired.
    pub fn verify(self, context: &VerifyContext) -> Result<Verified<Self>, StatementError> {
        Verified::verify(self, context)
    }
}
