//! The open journal's index: each record's version, the location of its newest value, and its
//! charge against the budget. Values that changed since the snapshot are shared images, which are
//! encoded whole only for a checkpoint or an exact budget check.

use std::hash::BuildHasher as _;
use std::sync::Arc;

use foldhash::fast::RandomState;
use hashbrown::HashTable;
use overlane_core::store::{Image, RecordName, StoreError};

use super::bad::Bad;
use super::snapshot::{Listed, RECORD_OVERHEAD_BYTES, SnapshotSlot};

/// The version of a value that no delta applies to.
const NO_VERSION: u64 = u64::MAX;

#[derive(Debug, Clone)]
pub(super) struct Entry {
    pub(super) version: u64,
    /// The number of the frame that changed it last.
    pub(super) stamp: u64,
    pub(super) place: Location,
    /// An upper bound on its length, which assumes that deltas only add bytes.
    pub(super) bytes_bound: u64,
}

#[derive(Debug, Clone)]
pub(super) enum Location {
    Snapshot(SnapshotSlot),
    Image(Arc<dyn Image>),
    Bad(Arc<Bad>),
}

/// One record's state at the start of a checkpoint.
#[derive(Debug)]
pub(super) struct Frozen {
    pub(super) name: RecordName,
    pub(super) entry: Entry,
}

/// A record's row number, which is stable until the record is removed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Row(u32);

#[derive(Debug)]
struct TableRow {
    name: RecordName,
    entry: Option<Entry>,
}

/// A compact hash index over a vector of rows. A batch looks each record up once, and the index is
/// small enough to stay in the CPU cache.
#[derive(Debug)]
pub(super) struct Table {
    index: HashTable<u32>,
    hashed: RandomState,
    rows: Vec<TableRow>,
    free: Vec<u32>,
    held_bound: u64,
    budget_bytes: u64,
}

impl Table {
    pub(super) fn new(budget_bytes: u64) -> Self {
        Self {
            index: HashTable::new(),
            hashed: RandomState::default(),
            rows: Vec::new(),
            free: Vec::new(),
            held_bound: 0,
            budget_bytes,
        }
    }

    pub(super) fn row(&self, name: RecordName) -> Option<Row> {
        let is_own = |row: &u32| {
            self.rows
                .get(*row as usize)
                .is_some_and(|it| it.name == name)
        };
        self.index
            .find(hash(&self.hashed, name), is_own)
            .copied()
            .map(Row)
    }

    pub(super) fn entry_at(&self, row: Row) -> Option<&Entry> {
        self.rows.get(row.0 as usize)?.entry.as_ref()
    }

    pub(super) fn entry(&self, name: RecordName) -> Option<&Entry> {
        self.entry_at(self.row(name)?)
    }

    pub(super) fn len(&self) -> usize {
        self.index.len()
    }

    pub(super) fn held_bytes(&self) -> u64 {
        self.held_bound
    }

    pub(super) fn budget_bytes(&self) -> u64 {
        self.budget_bytes
    }

    pub(super) fn put(&mut self, name: RecordName, entry: Entry) {
        let row = self.row(name).unwrap_or_else(|| self.new_row(name));
        self.put_at(row, entry);
    }

    /// Prefetches a value that is about to be dropped. The cache misses of one batch then overlap,
    /// instead of stalling each drop in turn.
    pub(super) fn fetch(&self, row: Row) {
        if let Some(Location::Image(image)) = self.entry_at(row).map(|entry| &entry.place) {
            let _version = image.version();
        }
    }

    /// Replaces the entry in an existing row.
    pub(super) fn put_at(&mut self, row: Row, entry: Entry) {
        let Some(held) = self.rows.get_mut(row.0 as usize) else {
            return;
        };
        let bytes = counted(entry.bytes_bound);
        let old = held.entry.replace(entry);
        let old = old.map_or(0, |old| counted(old.bytes_bound));
        self.held_bound = self.held_bound.saturating_sub(old).saturating_add(bytes);
    }

    pub(super) fn remove(&mut self, name: RecordName) {
        let rows = &self.rows;
        let is_own = |row: &u32| rows.get(*row as usize).is_some_and(|it| it.name == name);
        let Ok(found) = self.index.find_entry(hash(&self.hashed, name), is_own) else {
            return;
        };
        let (row, _) = found.remove();
        self.free.push(row);
        let held = self.rows.get_mut(row as usize);
        if let Some(old) = held.and_then(|held| held.entry.take()) {
            self.held_bound = self.held_bound.saturating_sub(counted(old.bytes_bound));
        }
    }

    fn new_row(&mut self, name: RecordName) -> Row {
        let held = TableRow { name, entry: None };
        let row = match self.free.pop() {
            Some(row) => row,
            // A store has at most the snapshot's `ENTRIES_MAX` rows, so this fits.
            None => u32::try_from(self.rows.len()).unwrap_or(u32::MAX),
        };
        match self.rows.get_mut(row as usize) {
            Some(free) => *free = held,
            None => self.rows.push(held),
        }
        let Self {
            index,
            hashed,
            rows,
            ..
        } = self;
        let hash_of = |row: &u32| {
            rows.get(*row as usize)
                .map_or(0, |it| hash(hashed, it.name))
        };
        index.insert_unique(hash(hashed, name), row, hash_of);
        Row(row)
    }

    /// Checks that the current contents fit the budget.
    pub(super) fn check_budget(&self) -> Result<(), StoreError> {
        self.refuse_beyond(self.held_bound)
    }

    /// Whether a batch that frees `leaving` bytes and adds `coming` bytes fits. The sizes are upper
    /// bounds, so only `true` is conclusive.
    pub(super) fn fits(&self, leaving: u64, coming: u64) -> bool {
        let needed = self
            .held_bound
            .saturating_sub(leaving)
            .saturating_add(coming);
        needed <= self.budget_bytes || needed <= self.held_bound
    }

    /// Checks the budget with exact new lengths, where `None` is a removal.
    ///
    /// # Errors
    /// [`StoreError::BudgetExhausted`].
    pub(super) fn check_exactly(
        &mut self,
        change: &[(RecordName, Option<u64>)],
    ) -> Result<(), StoreError> {
        self.count_exactly();
        let needed = self.needed(change);
        if needed <= self.held_bound {
            return Ok(());
        }
        self.refuse_beyond(needed)
    }

    fn needed(&self, change: &[(RecordName, Option<u64>)]) -> u64 {
        change
            .iter()
            .fold(self.held_bound, |needed, (name, bytes)| {
                let old = self
                    .entry(*name)
                    .map_or(0, |entry| counted(entry.bytes_bound));
                let new = bytes.map_or(0, counted);
                needed.saturating_sub(old).saturating_add(new)
            })
    }

    fn refuse_beyond(&self, needed_bytes: u64) -> Result<(), StoreError> {
        if needed_bytes > self.budget_bytes {
            return Err(StoreError::BudgetExhausted {
                budget_bytes: self.budget_bytes,
                needed_bytes,
            });
        }
        Ok(())
    }

    fn count_exactly(&mut self) {
        self.held_bound = 0;
        for entry in self.rows.iter_mut().filter_map(|held| held.entry.as_mut()) {
            if let Location::Image(image) = &entry.place {
                entry.bytes_bound = image.whole().len() as u64;
            }
            let bytes = counted(entry.bytes_bound);
            self.held_bound = self.held_bound.saturating_add(bytes);
        }
    }

    /// Every record as it is now, in the order of the names.
    pub(super) fn freeze(&self) -> Vec<Frozen> {
        let mut frozen: Vec<Frozen> = self
            .rows
            .iter()
            .filter_map(|held| {
                let (name, entry) = (held.name, held.entry.clone()?);
                Some(Frozen { name, entry })
            })
            .collect();
        frozen.sort_unstable_by_key(|frozen| frozen.name);
        frozen
    }

    /// Points the records that are unchanged since `freeze` at the new, durable snapshot.
    pub(super) fn thaw(&mut self, stamps: &[u64], listed: &[Listed]) {
        for (stamp, listed) in stamps.iter().zip(listed) {
            let row = self
                .row(listed.name)
                .and_then(|row| self.rows.get_mut(row.0 as usize));
            let Some(entry) = row.and_then(|held| held.entry.as_mut()) else {
                continue;
            };
            if entry.stamp != *stamp || matches!(entry.place, Location::Bad(_)) {
                continue;
            }
            entry.place = Location::Snapshot(SnapshotSlot::of(listed));
            // Its bytes were corrupted while the store was open. The engine still has the value, so
            // force the next write to be whole, which repairs it.
            if listed.bad.is_some() {
                entry.version = NO_VERSION;
            }
        }
    }
}

/// A name is already a hash, but a remote peer can choose its input. A per-process key prevents
/// hash flooding.
fn hash(state: &RandomState, RecordName(name): RecordName) -> u64 {
    let [first, ..] = name.as_chunks::<8>().0 else {
        return 0;
    };
    state.hash_one(u64::from_ne_bytes(*first))
}

/// What a record of this length counts against the budget.
pub(super) const fn counted(record_bytes: u64) -> u64 {
    record_bytes.saturating_add(RECORD_OVERHEAD_BYTES as u64)
}
