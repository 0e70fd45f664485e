//! An embedded transactional database in its own directory.
//!
//! Invariants:
//!
//! - A transaction becomes durable with one flush of one file.
//! - After a failed call the database is poisoned until it is opened again.
//! - Data that a failed flush may have left only in the page cache is made durable before it is
//!   used.
//! - redb never sees a page that differs from what was written.
//!
//! # Why redb
//!
//! The `embedded` benchmark compares redb and SQLite. With a million rows of 240 bytes, on two
//! shared cores and a virtual disk:
//!
//! | | redb 4.6 | SQLite (WAL, FULL) |
//! |---|---:|---:|
//! | file | 570 MB | 298 MB |
//! | open after a clean close | 12 ms | below 1 ms |
//! | open after a kill | 2.5 s | 2 ms |
//! | 300 ranges of 16 rows, cold, warm | 9.3, 1.7 ms | 6.4, 4.2 ms |
//! | rows per second at 1, 64, 512 per transaction | 134, 25,574, 58,885 | 5,226, 12,918, 60,717 |
//! | peak memory | 22 MB | 23 MB |
//!
//! redb was chosen because:
//!
//! - It does its I/O through this crate's `Vfs`, so the crash and fault-injection suites cover its
//!   real files. SQLite's VFS is a C interface, and the workspace has no unsafe code.
//! - Every page's checksum is stored in its parent, so damage is detected where SQLite would return
//!   wrong data.
//! - Reads continue while a transaction is written.
//! - It is pure Rust.
//!
//! Its drawbacks are slow single-row transactions (so the stores put a log in front of it), larger files,
//! and a scan of the whole file after a kill.

mod backend;
mod maintenance;
mod open;
pub(crate) mod pages;
mod reclaim;
mod sums;

use std::fmt;
use std::path::Path;

use overlane_core::store::StoreError;
use redb::{ReadTransaction, ReadableDatabase as _, WriteTransaction};

use crate::folder::Folder;
use backend::Backend;
use maintenance::Maintenance;
pub(crate) use open::{Check, stored_version};
pub(crate) use reclaim::SHORT_BYTES;
use sums::Clean;

/// A table whose keys and values are byte strings.
pub(crate) type Bytes = redb::TableDefinition<'static, &'static [u8], &'static [u8]>;

/// A read-only snapshot of such a table.
pub(crate) type ReadOnlyBytes = redb::ReadOnlyTable<&'static [u8], &'static [u8]>;

/// The database's one file.
pub(crate) const DATABASE_FILE: &str = "database";

/// Present while a database is closed and all of it is known to be durable.
pub(crate) const CLEAN_FILE: &str = "clean";

/// Present from when damage is found until the database passes a full check.
const DAMAGED_FILE: &str = "damaged";

/// The schema and settings of one kind of database.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Form {
    /// The name of its kind.
    pub(crate) kind: &'static str,
    /// Its format version. A database with any other version is refused, unless `older` lists it.
    pub(crate) rows: u32,
    /// The size of its page cache.
    pub(crate) cache_bytes: usize,
    /// Creates its tables.
    pub(crate) make: Change,
    /// Older format versions that are accepted, and the migration from them, which must be
    /// idempotent.
    pub(crate) older: Option<(&'static [u32], Change)>,
}

/// The body of a write transaction.
pub(crate) type Change = fn(&WriteTransaction) -> Result<(), redb::Error>;

impl Form {
    fn settings(&self) -> String {
        settings(self.rows)
    }

    /// The migration for a directory with these settings, if they name an accepted older version.
    fn older_of(&self, said: &str) -> Option<Change> {
        let (rows, change) = self.older?;
        let older = rows.iter().any(|rows| said == settings(*rows));
        older.then_some(change)
    }
}

fn settings(rows: u32) -> String {
    format!("rows {rows}\n")
}

/// An open database. Dropping it closes the file cleanly and releases the lock.
pub(crate) struct Database {
    /// `None` only while it is dropped or its free pages are released.
    redb: Option<redb::Database>,
    form: Form,
    file: Backend,
    poisoned: Option<String>,
    upkeep: Maintenance,
    folder: Folder,
}

impl Database {
    fn redb(&self) -> Result<&redb::Database, StoreError> {
        self.check()?;
        self.redb.as_ref().ok_or_else(|| StoreError::Poisoned {
            cause: "the database is closed".to_owned(),
        })
    }

    /// Runs `read` on one consistent snapshot of the tables.
    pub(crate) fn read<T>(
        &self,
        read: impl FnOnce(&ReadTransaction) -> Result<T, redb::Error>,
    ) -> Result<T, StoreError> {
        let transaction = self.redb()?.begin_read().map_err(redb::Error::from);
        let done = transaction.and_then(|transaction| read(&transaction));
        done.map_err(|error| named(&error, &self.file, &self.folder.path))
    }

    /// Opens a snapshot of a table. Convert its errors with [`Self::named`].
    pub(crate) fn begin(&self, table: Bytes) -> Result<ReadOnlyBytes, StoreError> {
        self.read(|transaction| Ok(transaction.open_table(table)?))
    }

    /// Converts an error from reading a table.
    pub(crate) fn named(&self, error: &redb::Error) -> StoreError {
        named(error, &self.file, &self.folder.path)
    }

    /// The error for data that this program cannot have written.
    pub(crate) fn damaged(&self, cause: &dyn fmt::Display) -> StoreError {
        damaged(&self.folder.path, cause)
    }

    /// Runs `change` in one transaction, and returns once it is durable. After an error, either all
    /// or none of it is durable, and the database is poisoned.
    pub(crate) fn write<T>(
        &mut self,
        change: impl FnOnce(&WriteTransaction) -> Result<T, redb::Error>,
    ) -> Result<T, StoreError> {
        let done = transact(self.redb()?, change);
        self.upkeep.committed();
        done.map_err(|error| self.poison(&error))
    }

    /// Poisons the database if a call on its log has failed.
    pub(crate) fn poison_on<T>(&mut self, result: Result<T, StoreError>) -> Result<T, StoreError> {
        result.inspect_err(|error| self.poisoned = Some(error.to_string()))
    }

    fn poison(&mut self, error: &redb::Error) -> StoreError {
        let error = self.named(error);
        self.poisoned = Some(error.to_string());
        error
    }

    /// Closes the database and marks it, so that the next open neither reads nor rewrites it all.
    fn close(&mut self) -> Result<(), StoreError> {
        let closed = self.redb.take().map_or(Ok(()), redb::Database::close);
        closed.map_err(|error| self.named(&error.into()))?;
        self.check()?;
        if std::thread::panicking() {
            return Ok(());
        }
        let clean = Clean {
            file_bytes: self.file.length()?,
            freed_bytes: self.upkeep.freed_bytes,
            sums: self.file.take_sums()?,
        };
        self.folder.replace(CLEAN_FILE, &clean.encode())
    }

    pub(crate) fn folder(&self) -> &Folder {
        &self.folder
    }

    /// Durably changes its format version to that of `form`, which must need no migration.
    pub(crate) fn relabel(&mut self, form: Form) -> Result<(), StoreError> {
        if self.form.rows != form.rows {
            self.folder.mark_kind(form.kind, &form.settings())?;
            self.form = form;
        }
        Ok(())
    }

    /// The free space of its volume, if that is known.
    pub(crate) fn free_bytes(&self) -> Option<u64> {
        self.folder.free_bytes()
    }

    /// The length of its file, holes included.
    pub(crate) fn file_bytes(&self) -> Result<u64, StoreError> {
        self.file.length()
    }

    /// Fails if the database is poisoned or damaged.
    pub(crate) fn check(&self) -> Result<(), StoreError> {
        match (self.file.failure(), &self.poisoned) {
            (Some(damage @ StoreError::Damaged { .. }), _) => Err(damage),
            (_, Some(cause)) => Err(StoreError::Poisoned {
                cause: cause.clone(),
            }),
            (_, None) => Ok(()),
        }
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        // Without the marker the next open runs the recovery scan, which is always safe.
        let _ = self.close();
        if let Some(failure) = self.file.failure() {
            open::mark_damaged(&self.folder, &failure);
        }
    }
}

impl fmt::Debug for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Database")
            .field("folder", &self.folder.path)
            .field("poisoned", &self.poisoned)
            .finish_non_exhaustive()
    }
}

fn transact<T>(
    redb: &redb::Database,
    change: impl FnOnce(&WriteTransaction) -> Result<T, redb::Error>,
) -> Result<T, redb::Error> {
    let transaction = redb.begin_write()?;
    let value = change(&transaction)?;
    transaction.commit()?;
    Ok(value)
}

/// The underlying I/O failure if there was one, or else redb's error as damage.
fn named(error: &redb::Error, file: &Backend, folder: &Path) -> StoreError {
    file.failure().unwrap_or_else(|| damaged(folder, error))
}

fn damaged(folder: &Path, cause: &dyn fmt::Display) -> StoreError {
    StoreError::Damaged {
        path: folder.join(DATABASE_FILE).display().to_string(),
        cause: cause.to_string(),
    }
}
