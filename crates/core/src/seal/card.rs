//! Contact cards: an account's signed statement of its sealing key.
//!
//! An Ed25519 account needs none, because its own key can be sealed to. An account of another kind,
//! or one that keeps its account key off the node, publishes a card.

use super::key::SealingKey;
use crate::identity::{Statement, StatementError, Subject, Verified, VerifyContext, sealed};
use crate::wire::cbor::{CborError, Decode, Encode, Reader, Writer};

/// A contact card's maximum lifetime: thirty days. This limits how long senders keep using a lost
/// sealing key.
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
