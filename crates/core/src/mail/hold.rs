//! Hold proofs: a holder's signed statement of when it accepted a mail and how long it keeps it.

use super::MAIL_LIFE_MAX_MS;
use crate::identity::{Statement, Subject, sealed};
use crate::ids::TransactionDigest;
use crate::wire::cbor::record;

/// The default retention time of a mail: one day.
pub const MAIL_LIFE_DEFAULT_MS: u64 = 24 * 3_600 * 1_000;

const _: () = assert!(MAIL_LIFE_DEFAULT_MS <= MAIL_LIFE_MAX_MS);

record! {
    /// The transaction that is held.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    pub struct HoldSubject(pub TransactionDigest);
}

/// A holder's signed statement that it holds a transaction.
///
/// `issued_ms` is the hold time, and the holder keeps the mail until the statement expires. The
/// destination uses the proof to verify the payload. The sender gets it without the payload, as a
/// receipt.
pub type HoldProof = Statement<HoldSubject>;

impl HoldProof {
    /// The transaction held.
    pub fn digest(&self) -> TransactionDigest {
        self.subject().0
    }

    /// The hold time: when the holder accepted the mail, by its own clock.
    pub fn held_ms(&self) -> u64 {
        self.life().issued_ms
    }

    /// The last instant at which the holder keeps the mail.
    pub fn until_ms(&self) -> u64 {
        self.life().last_ms()
    }
}

impl sealed::Sealed for HoldSubject {}

impl Subject for HoldSubject {
    const NAME: &'static str = "hold proof";
    const CONTEXT: &'static str = "overlane held mail";
    const TTL_MAX_MS: u64 = MAIL_LIFE_MAX_MS;
}
