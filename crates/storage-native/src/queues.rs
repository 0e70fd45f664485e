//! The store of the outbox and the receive queue: one table in an embedded database.
//!
//! Each value ends in a checksum, which is verified whenever the row is read.

use std::path::Path;
use std::sync::Arc;

use overlane_core::store::StoreError;
use overlane_core::store::queue::{Changes, QueueStore, Row};
use redb::{TableDefinition, WriteTransaction};

use crate::database::{Bytes, Database, Form, ReadOnlyBytes};
use crate::vfs::{RealVfs, Vfs};

const ROWS: Bytes = TableDefinition::new("queues");

pub(crate) const FORM: Form = Form {
    kind: "queues",
    rows: 1,
    cache_bytes: QUEUES_CACHE_BYTES,
    make,
    older: None,
};

/// How much of the queue database is cached in memory.
pub const QUEUES_CACHE_BYTES: usize = 16 * 1024 * 1024;

const CHECKSUM_BYTES: usize = 8;

/// The native [`QueueStore`]. It locks its folder until it is dropped.
#[derive(Debug)]
pub struct QueuesStore {
    /// The table as of the last commit, kept open between reads. Dropped before the database.
    snapshot: Option<ReadOnlyBytes>,
    database: Database,
}

impl QueuesStore {
    /// Opens the store in this folder, creating it if there is none.
    ///
    /// # Errors
    /// The folder is unwritable, locked, corrupt, or of another kind or format version.
    pub fn open(path: &Path) -> Result<Self, StoreError> {
        Self::open_on(Arc::new(RealVfs), path)
    }

    /// Opens the store on any file system.
    ///
    /// # Errors
    /// As [`QueuesStore::open`].
    pub fn open_on(vfs: Arc<dyn Vfs>, path: &Path) -> Result<Self, StoreError> {
        Database::open(vfs, path, FORM).map(Self::of)
    }

    pub(crate) fn of(database: Database) -> Self {
        let snapshot = None;
        Self { snapshot, database }
    }

    /// Reads every row.
    pub(crate) fn verify(&mut self) -> Result<(), StoreError> {
        let mut from = Vec::new();
        while let Some((key, _)) = self.first(&from, &[u8::MAX])? {
            from = key;
            from.push(0);
        }
        Ok(())
    }

    fn writable(&mut self) -> &mut Database {
        // An open snapshot would keep freed pages from being reused.
        self.snapshot = None;
        &mut self.database
    }
}

fn make(transaction: &WriteTransaction) -> Result<(), redb::Error> {
    transaction.open_table(ROWS)?;
    Ok(())
}

fn checksum(key: &[u8], value: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let hash = blake3::Hasher::new().update(value).update(key).finalize();
    hash.as_bytes().first_chunk().copied().unwrap_or_default()
}

impl QueueStore for QueuesStore {
    fn first(&mut self, from: &[u8], to: &[u8]) -> Result<Option<Row>, StoreError> {
        let database = &self.database;
        let table = match &mut self.snapshot {
            Some(table) => table,
            none => none.insert(database.begin(ROWS)?),
        };
        let row = table
            .range(from..=to)
            .and_then(|mut rows| rows.next().transpose());
        let Some((key, value)) = row.map_err(|error| database.named(&error.into()))? else {
            return Ok(None);
        };
        let key = key.value();
        match value.value().split_last_chunk() {
            Some((value, sum)) if *sum == checksum(key, value) => {
                Ok(Some((key.to_vec(), value.to_vec())))
            }
            _ => Err(database.damaged(&"checksum mismatch in a row")),
        }
    }

    fn commit(&mut self, changes: &Changes) -> Result<(), StoreError> {
        self.writable().write(|transaction| {
            let mut table = transaction.open_table(ROWS)?;
            for (key, value) in changes {
                match value {
                    Some(value) => {
                        let checked = [&value[..], &checksum(key, value)].concat();
                        table.insert(&key[..], &checked[..])?
                    }
                    None => table.remove(&key[..])?,
                };
            }
            Ok(())
        })
    }

    fn compact(&mut self) -> Result<(), StoreError> {
        self.writable().compact()
    }

    fn maintain(&mut self) -> Result<bool, StoreError> {
        self.writable().maintain()
    }
}
