//! An embedded database in a folder of its own: tables of rows, changed in transactions.
//!
//! Invariants:
//!
//! - A transaction becomes durable with one flush of one file.
//! - After a failed call the database is poisoned until it is opened again.
//! - Data that a failed flush may have left only in the page cache is made durable before it is used.
//! - redb never sees a page that differs from what was written.
//!
//! # Why redb
//!
//! Two databases came into question, redb and SQLite. The bench program `embedded` measures both; on
//! a million rows of 240 bytes, on two shared cores and a virtual disk:
//!
//! | | redb 4.6 | SQLite (WAL, FULL) |
//! |---|---:|---:|
//! | file | 570 MB | 298 MB |
//! | open after an orderly end | 12 ms | below 1 ms |
//! | open after a kill | 2.5 s | 2 ms |
//! | 300 ranges of 16 rows, cold, warm | 9.3, 1.7 ms | 6.4, 4.2 ms |
//! | rows a second, 1, 64, 512 a transaction | 134, 25,574, 58,885 | 5,226, 12,918, 60,717 |
//! | memory at most | 22 MB | 23 MB |
//!
//! For redb: it reads and writes through this crate's own door to the disk, so the suites that
//! enumerate crashes and failing calls run over its real files (SQLite's door is a C interface, and
//! the workspace has no unsafe code); every page is under a checksum that its parent page holds,
//! so damage is noticed where a SQLite file just reads otherwise; readers go on while a
//! transaction is written; and it is Rust alone. Against it: single rows, which is why steps are
//! to be gathered into one transaction; the size of its files; and the open after a kill, which
//! walks the whole file.

mod backend;
mod open;
pub(crate) mod pages;
mod reclaim;
mod sums;
mod upkeep;

use std::fmt;
use std::path::Path;

use overlane_core::store::StoreError;
use redb::{ReadTransaction, ReadableDatabase as _, WriteTransaction};

use crate::folder::Folder;
use backend::Backend;
pub(crate) use open::{Check, version_of};
use sums::Clean;
use upkeep::Upkeep;

/// A table of byte strings by byte strings.
pub(crate) type Bytes = redb::TableDefinition<'static, &'static [u8], &'static [u8]>;

/// Such a table, read for a while.
pub(crate) type ReadOnlyBytes = redb::ReadOnlyTable<&'static [u8], &'static [u8]>;

/// The database's one file.
pub(crate) const DATABASE_FILE: &str = "database";

/// Present while a database is closed and all of it is known to be durable.
pub(crate) const CLEAN_FILE: &str = "clean";

/// Present from when damage is found until the database passes a full check.
const DAMAGED_FILE: &str = "damaged";

/// What a database holds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Form {
    /// The name of its kind.
    pub(crate) kind: &'static str,
    /// The form of its rows: another number is another program's, and is refused.
    pub(crate) rows: u32,
    /// How much of it is kept in memory.
    pub(crate) cache_bytes: usize,
    /// Makes its tables.
    pub(crate) make: Change,
    /// The forms of rows that are taken as well, and what makes this one of them. It may have been done before.
    pub(crate) older: Option<(&'static [u32], Change)>,
}

/// What is done in one transaction.
pub(crate) type Change = fn(&WriteTransaction) -> Result<(), redb::Error>;

impl Form {
    fn settings(&self) -> String {
        settings(self.rows)
    }

    /// What makes this form of the one that a folder's settings say, if they say an older one.
    fn older_of(&self, said: &str) -> Option<Change> {
        let (rows, change) = self.older?;
        let older = rows.iter().any(|rows| said == settings(*rows));
        older.then_some(change)
    }
}

fn settings(rows: u32) -> String {
    format!("rows {rows}\n")
}

/// A database that this process holds. Dropping it closes the file in order and gives up its lock.
pub(crate) struct Database {
    /// `None` only while it is dropped or its free pages are released.
    redb: Option<redb::Database>,
    form: Form,
    file: Backend,
    poisoned: Option<String>,
    upkeep: Upkeep,
    folder: Folder,
}

impl Database {
    fn redb(&self) -> Result<&redb::Database, StoreError> {
        self.check()?;
        self.redb.as_ref().ok_or_else(|| StoreError::Poisoned {
            cause: "the database is closed".to_owned(),
        })
    }

    /// Reads one state of the tables.
    pub(crate) fn read<T>(
        &self,
        read: impl FnOnce(&ReadTransaction) -> Result<T, redb::Error>,
    ) -> Result<T, StoreError> {
        let transaction = self.redb()?.begin_read().map_err(redb::Error::from);
        let done = transaction.and_then(|transaction| read(&transaction));
        done.map_err(|error| named(&error, &self.file, &self.folder.path))
    }

    /// A table as it is now, to be read for a while; errors of it are named by [`Self::named`].
    pub(crate) fn begin(&self, table: Bytes) -> Result<ReadOnlyBytes, StoreError> {
        self.read(|transaction| Ok(transaction.open_table(table)?))
    }

    /// An error of a table that is being read.
    pub(crate) fn named(&self, error: &redb::Error) -> StoreError {
        named(error, &self.file, &self.folder.path)
    }

    /// What was read is not what this program wrote.
    pub(crate) fn damaged(&self, cause: &dyn fmt::Display) -> StoreError {
        damaged(&self.folder.path, cause)
    }

    /// Changes the tables in one transaction, and returns when all of it is durable. After an
    /// error none of it may be, or all: the database is poisoned.
    pub(crate) fn write<T>(
        &mut self,
        change: impl FnOnce(&WriteTransaction) -> Result<T, redb::Error>,
    ) -> Result<T, StoreError> {
        let done = transact(self.redb()?, change);
        self.upkeep.committed();
        done.map_err(|error| self.poison(&error))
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

    /// The free space of its volume, if that is known.
    pub(crate) fn free_bytes(&self) -> Option<u64> {
        self.folder.free_bytes()
    }

    /// The length of its file, holes included.
    pub(crate) fn file_bytes(&self) -> Result<u64, StoreError> {
        self.file.length()
    }

    /// Refuses what is asked of a poisoned database.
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

/// The error of a call to the disk, where one failed, or what the database says.
fn named(error: &redb::Error, file: &Backend, folder: &Path) -> StoreError {
    file.failure().unwrap_or_else(|| damaged(folder, error))
}

fn damaged(folder: &Path, cause: &dyn fmt::Display) -> StoreError {
    StoreError::Damaged {
        path: folder.join(DATABASE_FILE).display().to_string(),
        cause: cause.to_string(),
    }
}
