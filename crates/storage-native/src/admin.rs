//! Operator access to a store while the node is stopped.
//!
//! A store is opened under its lock, so the holder of a [`StoreAdmin`] knows that no node is using
//! it. Nothing here destroys a record: clearing archives it.

use std::fmt;
use std::path::PathBuf;

use overlane_core::store::{Found, RecordName, RecordStore, StoreError};

use crate::StoreKind;

/// Statistics of an open store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreSummary {
    /// The kind of store.
    pub kind: StoreKind,
    /// Its directory.
    pub folder: PathBuf,
    /// The number of records that it holds or knows it should hold, including damaged ones.
    pub records: usize,
    /// The bytes that count against the budget.
    pub held_bytes: u64,
    /// The budget.
    pub budget_bytes: u64,
    /// Unrecognised directory entries. They are left alone and not counted as records.
    pub foreign_entries: usize,
    /// Cleared records that are archived. They count against no limit.
    pub cleared_kept: usize,
    /// Temporary files of an earlier process that were removed at open.
    pub leftovers_removed: usize,
}

/// The result of clearing a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cleared {
    /// What was found under the name.
    pub found: Found,
    /// The archived copy. It also records that the clear happened, and stays until an operator
    /// removes it.
    pub kept: PathBuf,
}

/// A store that an operator can inspect and repair. [`RecordStore::scan`] lists its records.
pub trait StoreAdmin: RecordStore + fmt::Debug {
    /// The store's statistics.
    fn summary(&self) -> StoreSummary;

    /// Reads one record again from the disk.
    ///
    /// # Errors
    /// [`StoreError::UnknownRecord`] when there is none of this name.
    fn show(&mut self, name: RecordName) -> Result<Found, StoreError>;

    /// Archives one record and forgets that it existed, so that its stream starts again. The caller
    /// must first warn about what may be replayed or lost. Prefer [`fence_record`](crate::fence::fence_record), after
    /// which nothing is admitted twice.
    ///
    /// # Errors
    /// [`StoreError::UnknownRecord`] when there is none of this name.
    fn clear(&mut self, name: RecordName) -> Result<Cleared, StoreError>;
}
