//! Persists the tables, committing each step before releasing its outputs.
//!
//! Invariant: no effect of a change is visible before the change is durable. A change runs on the
//! tables, its rows are committed, and only then is its result returned. If the commit fails, the
//! result is discarded and the tables refuse further changes until they are reopened from the
//! store. The frame that caused it was not acknowledged, so the peer retransmits it.

use super::limits::Limits;
use super::table::{Change, LoadError, Tables};
use overlane_core::Coded;

/// A row's key and value.
pub type Row = (Vec<u8>, Vec<u8>);

/// A transactional key-value store for the tables.
pub trait Store {
    /// The store's error type.
    type Error;

    /// All rows, in any order.
    ///
    /// # Errors
    /// They cannot be read.
    fn rows(&mut self) -> Result<Vec<Row>, Self::Error>;

    /// Applies the changes atomically and durably.
    ///
    /// # Errors
    /// It is not known whether they are durable.
    fn commit(&mut self, changes: Vec<Change>) -> Result<(), Self::Error>;

    /// Does one step of background work, such as verifying or compacting, and says whether more is
    /// left. A node calls it about once a second after each use, until it returns `false`.
    ///
    /// # Errors
    /// The store is damaged or cannot be written, and must be reopened.
    fn maintain(&mut self) -> Result<bool, Self::Error> {
        Ok(false)
    }
}

/// Tables whose changes are committed to a store.
///
/// Events are not stored, so a crash loses those that the application has not handled. At each start, it must resolve
/// [`Tables::unanswered`] and review [`Tables::concerns`], as the [crate's page](crate#surviving-restarts) shows.
#[derive(Debug)]
pub struct DurableTables<S> {
    tables: Tables,
    store: S,
    failed: bool,
}

/// Why the tables could not be opened, or a change may not be durable.
#[derive(Debug, thiserror::Error, Coded)]
pub enum StoreError<E> {
    /// The reference store is damaged or cannot be written, so references are unavailable. After the store is reopened,
    /// a program must restore its references by token.
    #[code("refs/store_failed", StoreFailedClosed)]
    #[remedy(DISK_OR_DAMAGE)]
    #[error("reference store failed: {0}")]
    Store(E),
    /// The reference store is corrupt and was not loaded.
    #[code("refs/store_corrupt", StoreFailedClosed)]
    #[remedy = "stop the node and run `{overlane} store repair references`"]
    #[error("reference store is corrupt: {0}")]
    Load(LoadError),
    /// The reference store is closed after an earlier failure.
    #[code("refs/store_closed", StoreFailedClosed)]
    #[remedy(DISK_OR_DAMAGE)]
    #[error("reference store is closed after an earlier failure: reopen it")]
    Closed,
}

impl<S: Store> DurableTables<S> {
    /// Loads the tables from `store`, which may be empty. All links start disconnected.
    ///
    /// # Errors
    /// The store fails, or its rows are corrupt.
    pub fn open(mut store: S, limits: Limits) -> Result<Self, StoreError<S::Error>> {
        let rows = store.rows().map_err(StoreError::Store)?;
        let rows = rows.iter().map(|(key, value)| (&key[..], &value[..]));
        let mut tables = Tables::load(limits, rows).map_err(StoreError::Load)?;
        let links: Vec<_> = tables.links().collect();
        for link in links {
            tables.handle_disconnected(link);
        }
        Ok(Self {
            tables,
            store,
            failed: false,
        })
    }

    /// The current tables.
    pub fn tables(&self) -> &Tables {
        &self.tables
    }

    /// Runs `change` on the tables, commits the changed rows, then returns its result.
    ///
    /// # Errors
    /// The store fails now, or failed earlier. No frame or event may be released in that case.
    pub fn change<T>(
        &mut self,
        change: impl FnOnce(&mut Tables) -> T,
    ) -> Result<T, StoreError<S::Error>> {
        if self.failed {
            return Err(StoreError::Closed);
        }
        let result = change(&mut self.tables);
        let changes = self.tables.take_changes();
        if !changes.is_empty()
            && let Err(error) = self.store.commit(changes)
        {
            self.failed = true;
            return Err(StoreError::Store(error));
        }
        Ok(result)
    }

    /// Does one step of the store's [background work](Store::maintain). After opening and after changes, call it about
    /// once a second until it returns `false`.
    ///
    /// # Errors
    /// The store fails now, or failed earlier.
    pub fn maintain(&mut self) -> Result<bool, StoreError<S::Error>> {
        if self.failed {
            return Err(StoreError::Closed);
        }
        let result = self.store.maintain();
        self.failed = result.is_err();
        result.map_err(StoreError::Store)
    }

    /// Returns the store, so that it can be reopened.
    pub fn into_store(self) -> S {
        self.store
    }
}
