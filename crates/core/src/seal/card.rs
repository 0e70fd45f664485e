//! Cards: an account's signed statements of its sealing keys.
//!
//! A contact card names the long-term key. An Ed25519 account needs none, because its own key can be
//! sealed to. A daily card names a key that replaces the long-term one for a limited time.

use super::key::SealingKey;
use crate::identity::{Statement, StatementError, Subject, Verified, VerifyContext, sealed};
use crate::wire::cbor::{CborError, Decode, Encode, Reader, Writer};

/// A contact card's maximum lifetime: thirty days. This limits how long senders keep using a lost sealing key. A longer
/// lifetime is refused with `statement/life_too_long`.
pub const CARD_TTL_MAX_MS: u64 = 30 * 24 * 3_600 * 1_000;

/// The key an account's mail is sealed to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct CardSubject(pub SealingKey);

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

impl Encode for CardSubject {
    fn encode(&self, writer: &mut Writer) {
        writer.value(&self.0);
    }
}

impl<'a> Decode<'a> for CardSubject {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.value().map(Self)
    }
}

/// The current one of a node's rotating keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct DailySubject {
    /// The key to seal to. Its owner keeps the secret until nothing sealed under this card can arrive.
    pub key: SealingKey,
    /// The node's long-term key. The card is void once the account has another.
    pub long_term: SealingKey,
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

impl Encode for DailySubject {
    fn encode(&self, writer: &mut Writer) {
        writer.array(3).uint(DAILY_VERSION);
        writer.value(&self.key).value(&self.long_term);
    }
}

impl<'a> Decode<'a> for DailySubject {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(3)?;
        let at = reader.at();
        if reader.uint()? != DAILY_VERSION {
            return Err(Reader::invalid(at, "version of a daily card"));
        }
        Ok(Self {
            key: reader.value()?,
            long_term: reader.value()?,
        })
    }
}
