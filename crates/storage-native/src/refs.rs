//! The store for a node's reference tables, in an embedded database.
//!
//! Invariant (durable first): `commit` returns once all its rows are durable. An interrupted commit
//! is either whole or absent after the next open.
//!
//! The rows record each link's epoch and what was sent, processed and acknowledged. After a
//! restart, both ends can therefore tell whether either has lost state.

use std::path::Path;
use std::sync::Arc;

use overlane_core::store::StoreError;
use overlane_relay::refs::store::{Row, Store};
use overlane_relay::refs::table::Change;
use redb::{ReadableTable as _, TableDefinition, WriteTransaction};

use crate::database::{Database, Form};
use crate::vfs::{RealVfs, Vfs};

const ROWS: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("references");

pub(crate) const FORM: Form = Form {
    kind: "references",
    rows: 1,
    cache_bytes: REFS_CACHE_BYTES,
    make,
    older: None,
};

/// The size of the page cache. It is small because the rows are read only once, at open.
pub const REFS_CACHE_BYTES: usize = 4 * 1024 * 1024;

/// The store of a node's references. It locks its folder until it is dropped.
#[derive(Debug)]
pub struct RefsStore(pub(crate) Database);

impl RefsStore {
    /// Opens the store in a folder of the real file system, creating it if there is none.
    ///
    /// # Errors
    /// [`StoreError`] if the folder is unwritable, locked, damaged, or of another kind or format
    /// version.
    pub fn open(path: &Path) -> Result<Self, StoreError> {
        Self::open_on(Arc::new(RealVfs), path)
    }

    /// Opens the store on any file system.
    ///
    /// # Errors
    /// As [`RefsStore::open`].
    pub fn open_on(vfs: Arc<dyn Vfs>, path: &Path) -> Result<Self, StoreError> {
        Database::open(vfs, path, FORM).map(Self)
    }
}

fn make(transaction: &WriteTransaction) -> Result<(), redb::Error> {
    transaction.open_table(ROWS)?;
    Ok(())
}

impl Store for RefsStore {
    type Error = StoreError;

    fn rows(&mut self) -> Result<Vec<Row>, StoreError> {
        self.0.read(|transaction| {
            let table = transaction.open_table(ROWS)?;
            let rows = table.iter()?.map(|row| {
                let (key, value) = row?;
                Ok((key.value().to_vec(), value.value().to_vec()))
            });
            rows.collect()
        })
    }

    fn commit(&mut self, changes: Vec<Change>) -> Result<(), StoreError> {
        if changes.is_empty() {
            return self.0.check();
        }
        let (mut deleted, mut written) = (0, 0);
        self.0.write(|transaction| {
            let mut table = transaction.open_table(ROWS)?;
            for Change { key, value } in &changes {
                written += value.as_ref().map_or(0, Vec::len) as u64;
                let old = match value {
                    Some(value) => table.insert(&key[..], &value[..])?,
                    None => table.remove(&key[..])?,
                };
                deleted += old.map_or(0, |old| old.value().len()) as u64;
            }
            Ok(())
        })?;
        self.0.account(deleted, written);
        Ok(())
    }

    fn maintain(&mut self) -> Result<bool, StoreError> {
        self.0.maintain()
    }
}
