//! Custody: mail that has been admitted but that the application has not yet taken.
//!
//! Invariant (custody): a mail is dispatched only by being taken, and is taken at most once.
//!
//! Mail from a relay inbox enters the replay window and custody in one batch. Until it is taken, a
//! duplicate is recognised as the same mail, by any route, across restarts and however far the
//! window has moved. Taking it is a separate durable step, after which the window and the gaps
//! refuse duplicates. An entry is removed only by being taken or by expiring, never because holders
//! stop offering the mail.

use crate::ids::TransactionDigest;
use crate::wire::cbor::record;

/// The maximum number of mails in custody, across all streams. More are refused with `replay/relay_custody_full`, and
/// stay with their holders.
pub const CUSTODY_CAPACITY: usize = 64;

record! {
    /// One mail in custody.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    pub struct CustodyEntry {
        /// Its sequence.
        pub sequence: u64,
        /// Its digest.
        pub digest: TransactionDigest,
        /// Its recorded expiry time, after which no holder can deliver it.
        pub spent_ms: u64,
    }
}
