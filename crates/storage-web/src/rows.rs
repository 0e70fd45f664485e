//! The layout of the object store, independent of any browser API.
//!
//! | key | value |
//! |---|---|
//! | 20 bytes: a record's name | the record in its [envelope](overlane_core::store::envelope) |
//! | a number, from 1 | a [`frame`]: one batch that is not yet folded into the rows |
//! | `directory/a`, `directory/b` | two copies of the [`directory`]: every name that should have a row |
//! | `seal` | the newest frame's number and record names, written when the store is idle |
//! | `owner` | the DID of the node that signs from this store, if any |
//! | `bad/NAME` | why the record is corrupt, if its row does not show it |
//! | `kept/NUMBER` | a preserved copy of a damaged frame |
//! | `cleared/NAME/NUMBER` | a preserved copy of a record that an operator cleared |
//!
//! The frames are a write-ahead log. Each batch is one frame, and so one IndexedDB request, however
//! many records it changes. When the frames reach their limit, the next batch **folds**
//! (checkpoints) them. In one transaction, it writes the changed records' rows and the directory,
//! and deletes the frames. Even after a crash, the rows therefore hold the records as of the last
//! fold, and the frames hold the later batches in order. [`load()`] combines the two.

pub mod directory;
pub mod frame;
mod load;

pub use load::{ApplyDeltas, Base, Entry, Loaded, load};

use overlane_core::store::RecordName;

/// The key of a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Key {
    /// A frame's number.
    Frame(u64),
    /// A record's name.
    Record(RecordName),
    /// A string key.
    Text(String),
    /// A key of a kind that the store never uses.
    Other,
}

/// One row of the object store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    /// Its key.
    pub key: Key,
    /// Its value, or `None` if that is not bytes and so was not written by the store.
    pub bytes: Option<Vec<u8>>,
}

/// The keys of the two copies of the directory.
pub const DIRECTORIES: [&str; 2] = ["directory/a", "directory/b"];

/// The key of the seal.
pub const SEAL: &str = "seal";

/// The key of the owner's DID.
pub const OWNER: &str = "owner";

/// The key prefix for copies of cleared records.
pub const CLEARED: &str = "cleared/";

/// The key of the row that says why a record is corrupt.
pub fn bad_key(name: RecordName) -> String {
    format!("bad/{name}")
}

/// The key under which a damaged frame is preserved.
pub fn kept_key(number: u64) -> String {
    format!("kept/{number}")
}

/// The key under which a cleared record is preserved. `number` makes it unique.
pub fn cleared_key(name: RecordName, number: u64) -> String {
    format!("{CLEARED}{name}/{number}")
}
