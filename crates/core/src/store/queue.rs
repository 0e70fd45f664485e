//! The contract between message delivery and the store that holds its outbox and receive queue.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::StoreError;

/// A key and its value.
pub type Row = (Vec<u8>, Vec<u8>);

/// A key and a value that the store may still hold.
pub type SharedRow = (Vec<u8>, Bytes);

/// New values by key. `None` deletes the row.
pub type Changes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// Makes the changes of [`QueueStore::commit_aside`] durable. It blocks, and may run on any thread.
pub type Flush = Box<dyn FnOnce() -> Result<(), StoreError> + Send>;

/// An ordered key-value store with atomic, durable commits. Calls may block.
///
/// After any error the caller makes no further call until the store is reopened.
pub trait QueueStore: Send {
    /// The row with the smallest key in `from..=to`.
    ///
    /// # Errors
    /// The store cannot be read, or the row is corrupt.
    fn first(&mut self, from: &[u8], to: &[u8]) -> Result<Option<Row>, StoreError>;

    /// Like [`first`](Self::first), for a store that can spare the copy of a value.
    ///
    /// # Errors
    /// As `first`.
    fn first_shared(&mut self, from: &[u8], to: &[u8]) -> Result<Option<SharedRow>, StoreError> {
        Ok(self
            .first(from, to)?
            .map(|(key, value)| (key, value.into())))
    }

    /// Applies all changes, and returns once they are durable.
    ///
    /// # Errors
    /// The write failed. The reopened store holds either all of the changes or none.
    fn commit(&mut self, changes: &Changes) -> Result<(), StoreError>;

    /// Like [`commit`](Self::commit), for a store that would otherwise copy the changes.
    ///
    /// # Errors
    /// As `commit`.
    fn commit_owned(&mut self, changes: Changes) -> Result<(), StoreError> {
        self.commit(&changes)
    }

    /// Applies all changes, and may leave it to a [`Flush`] to make them durable. Later commits do
    /// not wait for that, and also make them durable. With `None` they are durable already.
    ///
    /// # Errors
    /// As [`commit`](Self::commit).
    fn commit_aside(&mut self, changes: &Changes) -> Result<Option<Flush>, StoreError> {
        self.commit(changes).map(|()| None)
    }

    /// How many more bytes of messages the store can take while keeping its reserve, or `None` if
    /// it cannot tell. Both queues lower their budgets to it. Called at most once for each commit.
    fn room(&mut self) -> Option<u64> {
        None
    }

    /// Returns the space of deleted rows to the system. Called when the queues are idle.
    ///
    /// # Errors
    /// The write failed. No row is lost.
    fn compact(&mut self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Does one step of background work, such as verifying or compacting, and says whether more is
    /// left. A node calls it about once a second after each use, until it returns `false`.
    ///
    /// # Errors
    /// The store is damaged or cannot be written, and must be reopened.
    fn maintain(&mut self) -> Result<bool, StoreError> {
        Ok(false)
    }
}
