//! Background work on an open database: sealing, scrubbing and returning free space.

use overlane_core::store::StoreError;

use super::reclaim::is_short;
use super::{Database, transact};

/// Bytes that one step verifies.
const SCRUB_STEP_BYTES: usize = 1 << 20;

/// A file is compacted once this much, and an eighth of its length, was freed.
const COMPACT_MIN_BYTES: u64 = 1 << 20;
const COMPACT_FRACTION: u64 = 8;

/// On a volume that is short of space, free pages are released once this much was deleted.
const RECLAIM_MIN_BYTES: u64 = 64 << 10;

/// That reads the whole database, so the next time waits one step for each of these.
const RECLAIM_STEP_BYTES: u64 = 32 << 20;

#[derive(Debug)]
pub(super) struct Maintenance {
    /// Bytes deleted since free pages were last released.
    deleted_bytes: u64,
    /// Steps until they may be released again.
    reclaim_in: u64,
    /// Bytes deleted since the last compaction, less those written since.
    pub(super) freed_bytes: u64,
    /// `freed_bytes` at the previous step.
    freed_before: u64,
    /// Where the scrub continues; `None` once the whole file was verified.
    scrub_at: Option<u64>,
    /// Steps until the newest commit is sealed; 0 if it is.
    seal_in: u8,
}

impl Maintenance {
    /// `freed_bytes` is unknown after a crash. The open has then read the whole file anyway.
    pub(super) fn new(
        redb: &redb::Database,
        file_bytes: u64,
        freed_bytes: Option<u64>,
        scanned: bool,
    ) -> Result<Self, redb::Error> {
        // An earlier process may have left free pages. After a crash, the open has dealt with them.
        let deleted_bytes = freed_bytes.map_or(0, |_| RECLAIM_MIN_BYTES);
        let freed_bytes = match freed_bytes {
            Some(bytes) => bytes,
            None if file_bytes < COMPACT_MIN_BYTES * COMPACT_FRACTION => 0,
            None => {
                let stats = redb.begin_write()?.stats()?;
                // Half-full pages, in a file that grows by doubling, are normal.
                file_bytes.saturating_sub(4 * (stats.stored_bytes() + stats.metadata_bytes()))
            }
        };
        Ok(Self {
            deleted_bytes,
            reclaim_in: 0,
            freed_bytes,
            freed_before: freed_bytes,
            scrub_at: (!scanned).then_some(0),
            seal_in: 0,
        })
    }

    pub(super) fn committed(&mut self) {
        self.seal_in = 2;
    }
}

impl Database {
    /// Accounts for the values that a transaction deleted and wrote.
    pub(crate) fn account(&mut self, deleted_bytes: u64, written_bytes: u64) {
        let freed = self.upkeep.freed_bytes.saturating_add(deleted_bytes);
        self.upkeep.freed_bytes = freed.saturating_sub(written_bytes);
        self.account_deleted(deleted_bytes);
    }

    /// The same for a store that decides itself when to compact.
    pub(crate) fn account_deleted(&mut self, bytes: u64) {
        self.upkeep.deleted_bytes = self.upkeep.deleted_bytes.saturating_add(bytes);
    }

    /// Does one step of background work, and says whether more is left. No read may be in progress.
    pub(crate) fn maintain(&mut self) -> Result<bool, StoreError> {
        self.check()?;
        if let Some(offset) = self.upkeep.scrub_at {
            self.upkeep.scrub_at = self.file.scrub(offset, SCRUB_STEP_BYTES)?;
        }
        let freed = self.upkeep.freed_bytes;
        let sparse = freed >= COMPACT_MIN_BYTES.max(self.file.length()? / COMPACT_FRACTION);
        // While rows are still being deleted, compaction would move pages that are about to go.
        let shrinking = std::mem::replace(&mut self.upkeep.freed_before, freed) < freed;
        if sparse && !shrinking {
            self.compact()?;
        }
        let reclaims = self.upkeep.deleted_bytes >= RECLAIM_MIN_BYTES && is_short(&self.folder);
        self.upkeep.reclaim_in = self.upkeep.reclaim_in.saturating_sub(1);
        if reclaims && self.upkeep.reclaim_in == 0 {
            self.return_space(false)?;
        }
        if self.upkeep.seal_in == 1 {
            // After a crash, damage to the newest commit looks like an interrupted write and rolls it
            // back. An empty commit on top makes that rollback lose nothing.
            let sealed = transact(self.redb()?, |_| Ok(()));
            sealed.map_err(|error| self.poison(&error))?;
        }
        self.upkeep.seal_in = self.upkeep.seal_in.saturating_sub(1);
        let pending = self.upkeep.scrub_at.is_some() || self.upkeep.seal_in > 0;
        Ok(pending || reclaims || sparse && shrinking)
    }

    /// Shrinks the file to the rows that it holds. No read may be in progress.
    pub(crate) fn compact(&mut self) -> Result<(), StoreError> {
        self.check()?;
        self.upkeep.freed_bytes = 0;
        self.return_space(true)
    }

    /// A compaction that runs out of space fails the store, so it yields to punching holes unless
    /// the volume has room for the pages that it may copy.
    fn return_space(&mut self, compacts: bool) -> Result<(), StoreError> {
        let can_copy = |this: &Self, bytes: u64| {
            let free = this.free_bytes();
            free.is_none_or(|free| free >= bytes.saturating_add(COMPACT_MIN_BYTES))
        };
        let file_bytes = self.file.length()?;
        self.upkeep.deleted_bytes = 0;
        if !(compacts && can_copy(self, file_bytes)) {
            let used_bytes = self.reclaim()?;
            self.upkeep.reclaim_in = used_bytes.unwrap_or(file_bytes) / RECLAIM_STEP_BYTES;
            // Where files have no holes, only a compaction returns space.
            if !compacts || used_bytes.is_some_and(|used| !can_copy(self, 2 * used)) {
                return Ok(());
            }
        }
        match self.redb.as_mut().map(redb::Database::compact) {
            Some(Err(error)) => Err(self.poison(&error.into())),
            _ => Ok(()),
        }
    }
}
