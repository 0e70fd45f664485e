//! The algorithm's interface to a set. It lets an on-disk log answer without being loaded into
//! memory.

use core::convert::Infallible;
use core::ops::Range;

use crate::fingerprint;
use crate::item::{Fingerprint, Item, Record};

/// A set of items in record order. Positions are zero-based indices in that order.
///
/// An implementation must ensure that the set does not change while one message is processed, that
/// no two records are equal, and that no record has the seq 2^64-1.
pub trait Storage {
    /// The read error. In-memory sets use [`Infallible`].
    type Error: core::error::Error + 'static;

    /// The number of items with a seq below `bound`, which is the position where a range from
    /// `bound` starts.
    fn position(&mut self, bound: u64) -> Result<usize, Self::Error>;

    /// The seq of the item at `position`, `None` past the end.
    fn seq_at(&mut self, position: usize) -> Result<Option<u64>, Self::Error>;

    /// Passes the records of `range` to `each` in order, in slices as large as is convenient.
    fn visit(
        &mut self,
        range: Range<usize>,
        each: &mut dyn FnMut(&[Record]),
    ) -> Result<(), Self::Error>;

    /// The fingerprint of `range`. Override this to use a cache.
    fn fingerprint(&mut self, range: Range<usize>) -> Result<Fingerprint, Self::Error> {
        fingerprint::of_range(self, range)
    }

    /// Total bytes read or hashed, used to charge a peer for the work that it causes. Zero if not
    /// counted.
    fn work_bytes(&self) -> u64 {
        0
    }
}

/// A set that an [`Initiator`](crate::Initiator) can change. Later reads must reflect each change.
pub trait StorageMut: Storage {
    /// Adds an item, and returns whether it is new. Its seq is never 2^64-1. While an item moves to another seq, the
    /// set holds its id at both.
    fn insert_item(&mut self, item: Item) -> Result<bool, Self::Error>;

    /// Removes the old entry of an item that has moved to another seq, if it is present. Keep the item's body.
    fn remove_item(&mut self, item: &Item) -> Result<(), Self::Error>;
}

/// Unwraps a result that cannot be an error.
pub(crate) fn infallible<T>(result: Result<T, Infallible>) -> T {
    match result {
        Ok(value) => value,
        Err(never) => match never {},
    }
}
