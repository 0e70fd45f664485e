//! The queue store's database, and the checkpoint that writes to it while reads go on.
//!
//! Each value ends in a checksum, which is verified whenever the row is read.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};

use overlane_core::store::StoreError;
use overlane_core::store::queue::{Changes, Row};
use redb::{TableDefinition, WriteTransaction};

use crate::database::{Bytes, Database, ReadOnlyBytes};
use crate::wal;
use crate::wal::log::Position;
use crate::wal::overlay::{Batch, Change};

pub(crate) const ROWS_TABLE: &str = "queues";
const ROWS: Bytes = TableDefinition::new(ROWS_TABLE);

const CHECKSUM_BYTES: usize = 8;

pub(super) fn make(transaction: &WriteTransaction) -> Result<(), redb::Error> {
    transaction.open_table(ROWS)?;
    Ok(())
}

fn checksum(key: &[u8], value: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let hash = blake3::Hasher::new().update(value).update(key).finalize();
    hash.as_bytes().first_chunk().copied().unwrap_or_default()
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Applies changes in order and sets the log's position, atomically. `None` ends the log.
pub(super) fn write<'a>(
    database: &mut Database,
    changes: impl Iterator<Item = Change<'a>>,
    position: Option<Position>,
) -> Result<(), StoreError> {
    let deleted_bytes = database.write(|transaction| {
        wal::set_position(transaction, position)?;
        let (mut table, mut deleted_bytes) = (transaction.open_table(ROWS)?, 0);
        for (key, value) in changes {
            if let Some(value) = value {
                let checked = [value, &checksum(key, value)[..]].concat();
                table.insert(key, &checked[..])?;
            } else if let Some(old) = table.remove(key)? {
                deleted_bytes += (key.len() + old.value().len()) as u64;
            }
        }
        Ok(deleted_bytes)
    })?;
    database.account_deleted(deleted_bytes);
    Ok(())
}

/// Applies the rows of a salvaged log to the salvaged copy of its database.
pub(crate) fn write_salvaged(copy: &mut Database, rows: &Changes) -> Result<(), StoreError> {
    write(copy, wal::borrowed(rows), None)
}

pub(super) struct Table {
    /// The rows as of the last write that has ended. Dropped before the database.
    snapshot: Option<ReadOnlyBytes>,
    database: Arc<Mutex<Database>>,
    checkpoint: Option<JoinHandle<Result<Position, StoreError>>>,
    /// The length of the file after that write.
    pub(super) file_bytes: u64,
    /// The size of the values that reads have visited since the last checkpoint began.
    pub(super) read_bytes: usize,
}

impl Table {
    pub(super) fn new(database: Database) -> Self {
        Self {
            snapshot: None,
            file_bytes: database.file_bytes().unwrap_or_default(),
            database: Arc::new(Mutex::new(database)),
            checkpoint: None,
            read_bytes: 0,
        }
    }

    /// The first row in `from..=to` that is not `hidden`.
    pub(super) fn first(
        &mut self,
        from: &[u8],
        to: &[u8],
        hidden: impl Fn(&[u8]) -> bool,
    ) -> Result<Option<Row>, StoreError> {
        let database = &self.database;
        let table = match &mut self.snapshot {
            Some(table) => table,
            none => none.insert(lock(database).begin(ROWS)?),
        };
        let named = |error: redb::StorageError| lock(database).named(&error.into());
        for row in table.range(from..=to).map_err(named)? {
            let (key, value) = row.map_err(named)?;
            let (key, value) = (key.value(), value.value());
            self.read_bytes = self.read_bytes.saturating_add(value.len());
            if hidden(key) {
                continue;
            }
            return match value.split_last_chunk() {
                Some((value, sum)) if *sum == checksum(key, value) => {
                    Ok(Some((key.to_vec(), value.to_vec())))
                }
                _ => Err(lock(database).damaged(&"checksum mismatch in a row")),
            };
        }
        Ok(None)
    }

    /// Runs `change` on the database. No checkpoint may be running.
    pub(super) fn change<T>(&mut self, change: impl FnOnce(&mut Database) -> T) -> T {
        // An open snapshot would keep freed pages from being reused.
        self.snapshot = None;
        let mut database = lock(&self.database);
        let done = change(&mut database);
        self.file_bytes = database.file_bytes().unwrap_or_default();
        done
    }

    pub(super) fn is_busy(&self) -> bool {
        self.checkpoint.is_some()
    }

    /// Starts to write a checkpoint on another thread, which holds `pause` meanwhile. Returns `false`
    /// if the system has no thread to spare.
    pub(super) fn begin_checkpoint(
        &mut self,
        batch: Batch,
        position: Position,
        pause: Arc<Mutex<()>>,
    ) -> Result<bool, StoreError> {
        if self.snapshot.is_none() {
            self.snapshot = Some(lock(&self.database).begin(ROWS)?);
        }
        let database = Arc::clone(&self.database);
        let thread = thread::Builder::new().name("overlane-checkpoint".to_owned());
        let spawned = thread.spawn(move || {
            let _running = lock(&pause);
            let mut database = lock(&database);
            write(&mut database, changes_of(&batch), Some(position)).map(|()| position)
        });
        self.checkpoint = spawned.ok();
        Ok(self.is_busy())
    }

    /// The position of the checkpoint, if one was running and has ended or is awaited.
    pub(super) fn end_checkpoint(&mut self, wait: bool) -> Result<Option<Position>, StoreError> {
        let Some(thread) = self.checkpoint.take_if(|it| wait || it.is_finished()) else {
            return Ok(None);
        };
        let written = thread.join().unwrap_or_else(|_| {
            let cause = "a checkpoint panicked".to_owned();
            Err(StoreError::Poisoned { cause })
        });
        self.change(|_| ());
        written.map(Some)
    }
}

pub(super) fn changes_of(batch: &Batch) -> impl Iterator<Item = Change<'_>> {
    batch
        .iter()
        .map(|(key, value)| (&key[..], value.as_deref()))
}
