//! The store of the outbox and the receive queue: one table in an embedded database.
//!
//! Each value ends in a checksum, which is verified whenever the row is read.
//!
//! Reading and deleting messages writes too. The store therefore keeps a reserve file, draws on it
//! when the volume is full, and reports no room for messages before that point.

use std::path::Path;
use std::sync::Arc;

use overlane_core::store::StoreError;
use overlane_core::store::queue::{Changes, QueueStore, Row};
use redb::{TableDefinition, WriteTransaction};

use crate::database::{Bytes, Database, Form, ReadOnlyBytes};
use crate::vfs::{RealVfs, ReserveVfs, Vfs};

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

/// The reserve grows with the database, in which one commit may then rewrite more pages.
const RESERVE_MIN_BYTES: u64 = 2 << 20;
const RESERVE_MAX_BYTES: u64 = 64 << 20;
const RESERVE_FRACTION: u64 = 32;

/// Free space that messages leave to the other stores.
const HEADROOM_BYTES: u64 = 512 << 10;

/// What partly filled pages may add to one commit, beyond a tenth of its size.
const PADDING_BYTES: u64 = 2 << 20;

/// With less room, background work goes on, so that the node notices when the free space changes.
const WATCHED_ROOM_BYTES: u64 = 64 << 20;

/// The native [`QueueStore`]. It locks its folder until it is dropped.
#[derive(Debug)]
pub struct QueuesStore {
    /// The table as of the last commit, kept open between reads. Dropped before the database.
    snapshot: Option<ReadOnlyBytes>,
    database: Database,
    /// `None` while the store is only verified.
    reserve: Option<ReserveVfs>,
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
        let reserve = ReserveVfs::new(vfs, path);
        let mut store = Self::of(Database::open(Arc::new(reserve.clone()), path, FORM)?);
        store.reserve = Some(reserve);
        Ok(store)
    }

    pub(crate) fn of(database: Database) -> Self {
        Self {
            snapshot: None,
            database,
            reserve: None,
        }
    }

    fn wanted_reserve_bytes(&self) -> u64 {
        let file_bytes = self.database.file_bytes().unwrap_or_default();
        let extra = file_bytes / RESERVE_FRACTION / (1 << 19) * (1 << 19);
        RESERVE_MAX_BYTES.min(RESERVE_MIN_BYTES + extra)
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
        let deleted_bytes = self.writable().write(|transaction| {
            let (mut table, mut deleted_bytes) = (transaction.open_table(ROWS)?, 0);
            for (key, value) in changes {
                if let Some(value) = value {
                    let checked = [&value[..], &checksum(key, value)].concat();
                    table.insert(&key[..], &checked[..])?;
                } else if let Some(old) = table.remove(&key[..])? {
                    deleted_bytes += (key.len() + old.value().len()) as u64;
                }
            }
            Ok(deleted_bytes)
        })?;
        self.database.account_deleted(deleted_bytes);
        Ok(())
    }

    fn room(&mut self) -> Option<u64> {
        let free_bytes = self.database.free_bytes()?;
        let usable = free_bytes.saturating_sub(self.wanted_reserve_bytes() + HEADROOM_BYTES);
        // Small rows can take three times their size.
        Some((usable / 3).max(usable.saturating_sub(PADDING_BYTES) / 10 * 9))
    }

    fn compact(&mut self) -> Result<(), StoreError> {
        self.writable().compact()
    }

    fn maintain(&mut self) -> Result<bool, StoreError> {
        let more = self.writable().maintain()?;
        let (Some(reserve), Some(_)) = (&self.reserve, self.database.free_bytes()) else {
            return Ok(more);
        };
        if let Err(error) = reserve.refill(self.wanted_reserve_bytes()) {
            tracing::debug!(%error, "cannot refill the disk reserve");
        }
        Ok(more || self.room().is_some_and(|room| room < WATCHED_ROOM_BYTES))
    }
}
