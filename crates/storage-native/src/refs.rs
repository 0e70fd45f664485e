//! The store for a node's reference tables, in an embedded database behind a [write-ahead log](crate::wal).
//!
//! Invariant (durable first): `commit` returns once all its rows are durable. An interrupted commit
//! is either whole or absent after the next open.
//!
//! The rows record each link's epoch and what was sent, processed and acknowledged. After a
//! restart, both ends can therefore tell whether either has lost state.

use std::path::Path;
use std::sync::{Arc, Mutex};

use overlane_core::store::StoreError;
use overlane_core::store::queue::Changes;
use overlane_relay::refs::store::{Row, Store};
use overlane_relay::refs::table::Change;
use redb::{TableDefinition, WriteTransaction};

use crate::database::{Bytes, Database, Form};
use crate::vfs::{RealVfs, Vfs};
use crate::wal::front::{self, Front, Logged};
use crate::wal::log::Position;
use crate::wal::{self, overlay};

pub(crate) const ROWS_TABLE: &str = "references";
const ROWS: Bytes = TableDefinition::new(ROWS_TABLE);

/// The format that earlier releases stored, which has no log.
const FORM: Form = Form {
    kind: "references",
    rows: 1,
    cache_bytes: REFS_CACHE_BYTES,
    make,
    older: None,
};

pub(crate) const LOGGED_FORM: Form = Form { rows: 2, ..FORM };

/// The format of the store in this folder.
pub(crate) fn form_in(vfs: &dyn Vfs, path: &Path) -> Form {
    front::form_in(vfs, path, FORM, LOGGED_FORM)
}

/// The size of the page cache. It is small because the rows are read only once, at open.
pub const REFS_CACHE_BYTES: usize = 4 * 1024 * 1024;

/// The store of a node's references. It locks its folder until it is dropped.
#[derive(Debug)]
pub struct RefsStore {
    front: Front,
    database: Database,
}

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
        let form = form_in(vfs.as_ref(), path);
        Self::of(Database::open(vfs, path, form)?)
    }

    pub(crate) fn of(database: Database) -> Result<Self, StoreError> {
        let front = Front::open(&database, LOGGED_FORM)?;
        Ok(Self { front, database })
    }

    /// Makes the store hold `pause` while it closes, so that a copy of the open store can hold it too.
    #[must_use]
    pub fn closing_under(mut self, pause: Arc<Mutex<()>>) -> Self {
        self.front.pause = Some(pause);
        self
    }

    /// Commits to the database, together with everything in the log.
    fn write_through(&mut self, changes: &[Change]) -> Result<(), StoreError> {
        let changes = changes
            .iter()
            .map(|change| (&change.key[..], change.value.as_deref()));
        let all = self.front.overlay.changes().chain(changes);
        write(&mut self.database, all, self.front.position())?;
        self.front.cover();
        Ok(())
    }
}

fn make(transaction: &WriteTransaction) -> Result<(), redb::Error> {
    transaction.open_table(ROWS)?;
    Ok(())
}

/// Applies changes in order and sets the log's position, atomically.
pub(crate) fn write<'a>(
    database: &mut Database,
    changes: impl Iterator<Item = overlay::Change<'a>>,
    position: Option<Position>,
) -> Result<(), StoreError> {
    let (mut deleted, mut written) = (0, 0);
    database.write(|transaction| {
        wal::set_position(transaction, position)?;
        let mut table = transaction.open_table(ROWS)?;
        for (key, value) in changes {
            written += value.map_or(0, <[u8]>::len) as u64;
            let old = match value {
                Some(value) => table.insert(key, value)?,
                None => table.remove(key)?,
            };
            deleted += old.map_or(0, |old| old.value().len()) as u64;
        }
        Ok(())
    })?;
    database.account(deleted, written);
    Ok(())
}

impl Logged for RefsStore {
    fn parts(&mut self) -> (&mut Front, &mut Database) {
        (&mut self.front, &mut self.database)
    }

    fn checkpoint(&mut self) -> Result<(), StoreError> {
        self.write_through(&[])
    }
}

impl Drop for RefsStore {
    fn drop(&mut self) {
        // After a failure the log stays, and the next open recovers it.
        let _ = self.close();
    }
}

impl Store for RefsStore {
    type Error = StoreError;

    fn rows(&mut self) -> Result<Vec<Row>, StoreError> {
        let table = self.database.begin(ROWS)?;
        let owned = |key: &[u8], value: &[u8]| (key.to_vec(), value.to_vec());
        let rows = self
            .front
            .overlay
            .scan((&table, &[]), (&[], &[]), usize::MAX, owned);
        rows.map_err(|error| self.database.named(&error))
    }

    fn commit(&mut self, changes: Vec<Change>) -> Result<(), StoreError> {
        if changes.is_empty() {
            return self.database.check();
        }
        let bytes = |change: &Change| overlay::bytes_of((&change.key, change.value.as_deref()));
        if self
            .front
            .wants(&self.database, changes.iter().map(bytes).sum())
        {
            // The last change of a key counts.
            let mut rows = Changes::new();
            rows.extend(
                changes
                    .iter()
                    .map(|change| (change.key.clone(), change.value.clone())),
            );
            if self.front.append(&mut self.database, rows)? {
                return Ok(());
            }
        }
        self.write_through(&changes)
    }

    fn maintain(&mut self) -> Result<bool, StoreError> {
        self.maintain_all()
    }
}
