//! The storage interface for logs.
//!
//! A store must guarantee that:
//!
//! - A commit is atomic, and durable when it returns.
//! - Reads see committed data only.
//! - The index works without reading envelopes, and only a directory of it is kept in memory as the
//!   log grows.

use super::id::{EnvelopeId, LogId};
use crate::id::envelope_id;
use overlane_core::Did;
use overlane_core::wire::cbor::record;
use overlane_recon::Storage;

record! {
    /// An envelope's metadata.
    ///
    /// Encoded as `[id, author, slot, stored_ms, expires_ms, bytes]`. The number is part of the row's
    /// key instead.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct Entry {
        /// Its number in the log. Never zero or `u64::MAX`.
        pub seq: u64 [skip],
        /// Its ID.
        pub id: EnvelopeId [via envelope_id],
        /// Its author.
        pub author: Did,
        /// The connection slot that it arrived on.
        pub slot: u32,
        /// Its arrival time, by this node's clock.
        pub stored_ms: u64,
        /// The time after which it expires.
        pub expires_ms: u64,
        /// Its size in bytes.
        pub bytes: u32,
    }
}

/// One change of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Adds an envelope. Its number and ID are both unused in the log.
    Append {
        /// The log.
        log: LogId,
        /// Its metadata.
        entry: Entry,
        /// Its bytes.
        envelope: Vec<u8>,
    },
    /// Deletes an envelope.
    Remove {
        /// The log.
        log: LogId,
        /// Its number.
        seq: u64,
        /// Its ID.
        id: EnvelopeId,
    },
    /// Writes or deletes a small metadata row.
    Row {
        /// Its key.
        key: Vec<u8>,
        /// Its new value, or `None` to delete it.
        value: Option<Vec<u8>>,
    },
}

/// A metadata row's key and value.
pub type Row = (Vec<u8>, Vec<u8>);

/// Stores envelopes by log and number, indexes for reconciliation, and metadata rows. Every call
/// blocks.
pub trait LogStore {
    /// The store's error type.
    type Error: std::error::Error + 'static;

    /// The index of a log in one order.
    type Index<'s>: Storage<Error = Self::Error>
    where
        Self: 's;

    /// The committed index of a log, ordered by number. It is empty if the log has no envelopes.
    ///
    /// # Errors
    /// It cannot be read.
    fn index(&mut self, log: &LogId) -> Result<Self::Index<'_>, Self::Error>;

    /// The committed index ordered by ID, with each item at its
    /// [`shared_place`](super::shared_place). This order is the same at all holders, however they
    /// number the log.
    ///
    /// # Errors
    /// It cannot be read.
    fn shared_index(&mut self, log: &LogId) -> Result<Self::Index<'_>, Self::Error>;

    /// The number of an envelope.
    ///
    /// # Errors
    /// It cannot be read.
    fn seq_of(&mut self, log: &LogId, id: &EnvelopeId) -> Result<Option<u64>, Self::Error>;

    /// The metadata of the envelope with this number.
    ///
    /// # Errors
    /// It cannot be read.
    fn entry(&mut self, log: &LogId, seq: u64) -> Result<Option<Entry>, Self::Error>;

    /// The bytes of the envelope with this number.
    ///
    /// # Errors
    /// It cannot be read.
    fn envelope(&mut self, log: &LogId, seq: u64) -> Result<Option<Vec<u8>>, Self::Error>;

    /// Up to `most` entries from number `from` on, ascending.
    ///
    /// # Errors
    /// They cannot be read.
    fn entries(&mut self, log: &LogId, from: u64, most: usize) -> Result<Vec<Entry>, Self::Error>;

    /// All rows whose key starts with `prefix`, ascending.
    ///
    /// # Errors
    /// They cannot be read.
    fn rows(&mut self, prefix: &[u8]) -> Result<Vec<Row>, Self::Error>;

    /// Up to `most` rows whose key starts with `prefix` and is at least `from`, ascending. The
    /// default reads all rows of the prefix first.
    ///
    /// # Errors
    /// They cannot be read.
    fn rows_from(
        &mut self,
        prefix: &[u8],
        from: &[u8],
        most: usize,
    ) -> Result<Vec<Row>, Self::Error> {
        let rows = self.rows(prefix)?.into_iter();
        Ok(rows
            .filter(|(key, _)| key.as_slice() >= from)
            .take(most)
            .collect())
    }

    /// Applies the changes in order, atomically and durably.
    ///
    /// # Errors
    /// It is unknown whether the changes are durable. The store refuses further use until it is
    /// reopened.
    fn commit(&mut self, changes: Vec<Change>) -> Result<(), Self::Error>;

    /// The free space that envelopes may take, or `None` if it cannot tell. Held mail takes no more
    /// than it leaves of this.
    fn room(&mut self) -> Option<u64> {
        None
    }

    /// Does one step of background work, such as verifying or compacting, and says whether more is
    /// left. A node calls it about once a second after each use, until it returns `false`.
    ///
    /// # Errors
    /// The store is damaged or cannot be written, and must be reopened.
    fn maintain(&mut self) -> Result<bool, Self::Error> {
        Ok(false)
    }
}
