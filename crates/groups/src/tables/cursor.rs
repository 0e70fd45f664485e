//! The position of a table's watcher.

use std::fmt;
use std::str::FromStr;

use overlane_core::wire::cbor::{from_slice, record, to_vec};

use super::VERSION;

record! {
    /// A watcher's position in a table's changes. The default is the start. It is meant for one watch, and not for
    /// storage: once the node has restarted, a cursor gets every value and deletion again.
    #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
    pub struct TableCursor: [VERSION else "table cursor version"] {
        /// The index whose changes it counts, or zero at the start.
        pub(super) index: u64,
        /// The deletions below this change precede the watch.
        pub(super) start: u64,
        pub(super) next: u64,
        /// What the last marker said.
        pub(super) marker: Option<bool>,
    }
}

/// The text is not a table's cursor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("invalid table cursor: pass the one of the previous page, or none to begin")]
pub struct BadTableCursor;

impl fmt::Display for TableCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(to_vec(self)))
    }
}

impl FromStr for TableCursor {
    type Err = BadTableCursor;

    fn from_str(text: &str) -> Result<Self, BadTableCursor> {
        let bytes = hex::decode(text).map_err(|_| BadTableCursor)?;
        from_slice(&bytes).map_err(|_| BadTableCursor)
    }
}
