//! The interface between the replay engine and a record store.
//!
//! A **record** is a named value that is written atomically: after any crash, it has its previous
//! or its new value. The engine stages records into batches, the store makes each batch durable,
//! and only then does the engine release the batch's results.
//!
//! Each invariant of a store has a conformance test of the same name:
//!
//! - **release**: a write that returned survives a crash.
//! - **atomicity**, **order**: each record is written atomically, and batches take effect in order.
//! - **removals-last**: a batch's removals become durable no earlier than its writes.
//! - **fail-closed**: after a failed write, every call fails until the store is reopened.
//! - **isolation**, **never-delete**: a corrupt record affects no other, and is never overwritten.
//! - **missing**, **own-key**: a lost record, or one stored under the wrong name, is detected.
//! - **one-scan**: writes read nothing after the initial scan.
//! - **budget**: a batch that exceeds the budget is refused, and nothing is evicted.
//! - **clear-one**: clearing a record resets only that record, and preserves a copy.

pub mod envelope;
pub mod queue;
#[cfg(feature = "testkit")]
pub mod testkit;

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use crate::fault::Coded;
use crate::ids::{NotHex, parse_hex};

/// A record's name in a store: the first 20 bytes of the BLAKE3 hash of its record key, printed as
/// 40 hex digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RecordName(pub [u8; 20]);

impl RecordName {
    /// The name of the record with this key.
    pub fn of(record_key: &[u8]) -> Self {
        let mut name = [0; 20];
        let hash = blake3::hash(record_key);
        name.iter_mut()
            .zip(hash.as_bytes())
            .for_each(|(to, from)| *to = *from);
        Self(name)
    }
}

impl fmt::Display for RecordName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for RecordName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RecordName({self})")
    }
}

impl FromStr for RecordName {
    type Err = NotHex;

    /// Accepts lower-case digits only, so that each name has one spelling.
    fn from_str(text: &str) -> Result<Self, NotHex> {
        let lower = !text.bytes().any(|byte| byte.is_ascii_uppercase());
        lower
            .then(|| parse_hex(text).map(Self))
            .flatten()
            .ok_or(NotHex { digits: 40 })
    }
}

/// A record's new value. The store's writer encodes it, outside the engine's lock.
pub trait Image: fmt::Debug + Send + Sync {
    /// Encodes the whole record.
    fn whole(&self) -> Vec<u8>;

    /// The number of batches that have written the record since it was created, including this one.
    /// Zero if the value is not versioned.
    fn version(&self) -> u64 {
        0
    }

    /// Appends a delta from the record's value in the previous batch, and returns the two versions.
    /// Returns `None`, appending nothing, if there is no previous value or the whole record is
    /// shorter. The records' owner applies deltas (`replay::record::apply`).
    fn delta_into(&self, _into: &mut Vec<u8>) -> Option<Step> {
        None
    }

    /// Like `delta_into`, but allocates its own buffer.
    fn delta(&self) -> Option<Delta> {
        let mut bytes = Vec::new();
        let Step { from, to } = self.delta_into(&mut bytes)?;
        Some(Delta { from, to, bytes })
    }
}

/// The versions before and after a delta.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Step {
    /// The only version that the delta applies to.
    pub from: u64,
    /// The resulting version.
    pub to: u64,
}

/// A record's change from one version to the next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delta {
    /// The only version that the delta applies to.
    pub from: u64,
    /// The resulting version.
    pub to: u64,
    /// The encoded change. It includes `from`, so it cannot be applied to another version.
    pub bytes: Vec<u8>,
}

impl Image for Vec<u8> {
    fn whole(&self) -> Vec<u8> {
        self.clone()
    }
}

/// A batch's effect on one record.
#[derive(Debug)]
pub enum Effect {
    /// Writes this value. It is shared, so that a store can keep a record's newest image and encode
    /// it in full when it compacts.
    Write(Arc<dyn Image>),
    /// Deletes the record.
    Remove,
}

/// One record's change in a batch.
#[derive(Debug)]
pub struct Change {
    /// The record.
    pub name: RecordName,
    /// The effect on it.
    pub effect: Effect,
}

/// The result of scanning one record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Found {
    /// The bytes, intact as far as the store can tell. The engine checks that they decode and
    /// belong under this name.
    Bytes(Vec<u8>),
    /// The bytes are corrupt.
    Torn(String),
    /// The bytes are intact, but belong to the record named here. Only something other than the
    /// store can have moved them.
    Foreign(RecordName),
    /// The entry exists, but reading it failed.
    Unreadable(String),
    /// The record was once durable, but is gone.
    Missing,
}

/// The largest record that a store accepts. It is twelve times the largest replay record (5,089
/// bytes), yet small enough to bound a read with a corrupt length.
pub const RECORD_BYTES_MAX: usize = 64 * 1024;

/// All records of a store, including missing ones, from a single scan.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Scan {
    /// One entry per name, ascending.
    pub records: Vec<(RecordName, Found)>,
}

/// A store of named records, with one owner at a time. Calls block until their changes are durable,
/// so never make them on an async worker.
pub trait RecordStore: Send {
    /// Reads all records.
    ///
    /// # Errors
    /// [`StoreError`] when the store as a whole cannot be listed.
    fn scan(&mut self) -> Result<Scan, StoreError>;

    /// Applies a batch, and returns once it is durable. Each name may appear at most once.
    ///
    /// No removal becomes durable before all of its batch's writes. State that must outlive a
    /// record, such as the floors of retired streams, is therefore never lost with it.
    ///
    /// An error poisons the store: every later call fails until it is reopened. The exceptions are
    /// [`StoreError::BudgetExhausted`], [`StoreError::CapacityExhausted`],
    /// [`StoreError::BadRecord`] and [`StoreError::RecordTooLarge`], which are detected before
    /// anything is written.
    ///
    /// # Errors
    /// [`StoreError`]. Each of the batch's records then has its previous or its new value, and none
    /// of its results may be released.
    fn write(&mut self, batch: &[Change]) -> Result<(), StoreError>;

    /// Marks the end of the written data, so that a later loss of its tail can be detected. The
    /// writer calls it after a few idle milliseconds, and before closing the store.
    ///
    /// # Errors
    /// [`StoreError`]; the store is then poisoned, as after [`write`](Self::write).
    fn seal(&mut self) -> Result<(), StoreError> {
        Ok(())
    }
}

/// Why a store refused an operation, or failed closed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum StoreError {
    /// Reading or writing a store failed.
    #[code("store/io", StoreFailedClosed)]
    #[remedy = "check the directory's owner and permissions and the state of its disk; a running node retries by \
                itself"]
    #[error("{action} {path}: {cause}")]
    Io {
        /// The operation, such as "open", "write" or "flush".
        action: &'static str,
        /// The file or folder.
        path: String,
        /// The platform's error message.
        cause: String,
    },
    /// The disk or a disk quota is full.
    #[code("store/full", StoreFailedClosed)]
    #[remedy = "free some space; a running node then resumes by itself"]
    #[error("no space left while writing {path}: free some space")]
    Full {
        /// The file or folder.
        path: String,
    },
    /// The replay store has reached its size budget. Records are never evicted to make room.
    #[code("store/budget_exhausted", RefusedByBound)]
    #[remedy = "stop the node and inspect the store with `{overlane} replay verify`"]
    #[error("store budget exceeded: {needed_bytes} bytes needed (limit {budget_bytes})")]
    BudgetExhausted {
        /// The budget.
        budget_bytes: u64,
        /// The store's size after the write, or on opening.
        needed_bytes: u64,
    },
    /// The browser's store has reached its record capacity. It was opened with too low a capacity, or other code wrote
    /// to it.
    ///
    /// Nothing is evicted to make room.
    #[code("store/capacity_exhausted", RefusedByBound)]
    #[remedy = "open it with its original capacity; the inspect page lists its records"]
    #[error("store capacity exceeded: {needed} records needed (limit {capacity})")]
    CapacityExhausted {
        /// The record capacity.
        capacity: u64,
        /// The number of records after the write, or on opening.
        needed: u64,
    },
    /// The browser provides no persistent storage. The page is in a private window or a sandboxed frame, storage is
    /// disabled, or the page is not served over HTTPS or from localhost.
    #[code("store/no_storage", StoreFailedClosed)]
    #[remedy = "open the page in a normal window over HTTPS; see docs/guides/browser.md"]
    #[error("no persistent storage for {path}: {cause}")]
    NoStorage {
        /// The store.
        path: String,
        /// The platform's error message.
        cause: String,
    },
    /// The browser does not support durable IndexedDB transactions.
    #[code("store/not_strict", StoreFailedClosed)]
    #[remedy = "use a browser that supports strict durability; see docs/guides/browser.md"]
    #[error("cannot use {path}: this platform does not support durable commits")]
    NotStrict {
        /// The store.
        path: String,
    },
    /// The browser's store cannot be upgraded while a page with an older version has it open.
    #[code("store/blocked", StoreFailedClosed)]
    #[remedy = "close the site's other tabs, then reload this one"]
    #[error("{path} is open in a page with an older version: close that page")]
    Blocked {
        /// The store.
        path: String,
    },
    /// Another process has the store open.
    ///
    /// In a browser, it is another page.
    #[code("store/locked", StoreFailedClosed)]
    #[remedy = "stop that process first"]
    #[error("{path} is in use by {}: stop it first", holder(*.pid))]
    Locked {
        /// The store's folder.
        path: String,
        /// The process that holds it, if the lock file records one.
        pid: Option<u32>,
    },
    /// An earlier write failed, so the store refuses all writes until it is reopened.
    #[code("store/poisoned", StoreFailedClosed)]
    #[remedy(DISK)]
    #[error("the store is closed after a failure: {cause}")]
    Poisoned {
        /// The first failure.
        cause: String,
    },
    /// A store's file `kind` is damaged, or names another type of store or a later format.
    #[code("store/wrong_kind", StoreFailedClosed)]
    #[remedy = "for the replay store, set `store` in config.toml to the type that the home was created with; for \
                another store, use the release that wrote it or run `{overlane} store repair`"]
    #[error("{path} has the wrong store type: {cause}")]
    WrongKind {
        /// The store's folder.
        path: String,
        /// What was found instead.
        cause: String,
    },
    /// A corrupt record in the replay store cannot be updated.
    ///
    /// A batch would have overwritten it.
    #[code("store/bad_record", StoreFailedClosed)]
    #[remedy = "stop the node and run `{overlane} replay verify`"]
    #[error("record {name} is marked as damaged: stop the node and clear it to unblock its stream")]
    BadRecord {
        /// The record.
        name: RecordName,
    },
    /// A record exceeds the store's size limit.
    #[code("store/record_too_large", Rejected)]
    #[remedy(NOTHING)]
    #[error("record {name} is too large: {bytes} bytes (limit {bytes_max})")]
    RecordTooLarge {
        /// The record.
        name: RecordName,
        /// Its length.
        bytes: usize,
        /// The limit.
        bytes_max: usize,
    },
    /// A store is damaged. The error names its file or directory.
    ///
    /// The affected records cannot be identified.
    #[code("store/damaged", StoreFailedClosed)]
    #[remedy = "stop the node and run `{overlane} store repair`, or for the replay store `{overlane} replay recover`; \
                do not delete a store or copy an old one into place"]
    #[error("{path} is damaged: {cause}")]
    Damaged {
        /// The file or folder.
        path: String,
        /// A description of the damage.
        cause: String,
    },
    /// The store has no record with that name.
    #[code("store/unknown_record", Usage)]
    #[remedy = "list the records with `{overlane} replay list`"]
    #[error("the store has no record named {name}")]
    UnknownRecord {
        /// The name asked for.
        name: RecordName,
    },
    /// The replay store was deleted, damaged or replaced by an older copy, or its marker is unreadable.
    ///
    /// The replay store lacks records that it once made durable.
    #[code("store/rolled_back", StoreFailedClosed)]
    #[remedy = "run `{overlane} replay recover`, then start the node; do not delete replay.marker"]
    #[error(
        "the replay store {path} was lost or rolled back ({cause}), so the node could admit messages twice"
    )]
    RolledBack {
        /// The store's directory.
        path: String,
        /// The evidence from the rollback marker.
        cause: String,
    },
    /// A database server failed or refused, or must not be used.
    #[code(code, StoreFailedClosed)]
    #[error("{message}")]
    Database {
        /// The stable code.
        code: &'static str,
        /// The database and the cause. It never contains a password.
        message: String,
    },
}

fn holder(pid: Option<u32>) -> String {
    pid.map_or_else(
        || String::from("another process or page"),
        |pid| format!("process {pid}"),
    )
}
