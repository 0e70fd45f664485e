//! Commits envelopes, names, leaves and rows in one transaction.

use std::collections::BTreeMap;

use overlane_core::store::StoreError;
use overlane_core::wire::cbor::Writer;
use overlane_logs::{Change, Entry, LogId};
use overlane_recon::Record;
use redb::{ReadableTable as _, WriteTransaction};

use super::directory::Directory;
use super::order::{Order, TOP_RECORD, floor};
use super::pending::Pending;
use super::recent::NameChange;
use super::{ENVELOPES, LogsStore, NAMES, ROWS, named, numbered};
use crate::mutant::broken;
use crate::wal;
use crate::wal::front::CHECKPOINT_MIN_BYTES;
use crate::wal::log::Position;

/// On a full volume, each transaction needs few new pages, and later ones reuse those that it has freed.
const REMOVALS_PER_TRANSACTION: usize = 256;

/// The changes to one index, in order: each record, and whether it is added or removed.
type IndexChange = Vec<(Record, bool)>;

/// The new record count of each changed leaf, or `None` if it was deleted.
type Leaves = BTreeMap<Record, Option<usize>>;

/// What a transaction does to the names and the index, by log.
#[derive(Debug, Default)]
struct Plan {
    /// Names that are only buffered.
    late: BTreeMap<LogId, Vec<NameChange>>,
    /// Names that are filed: the buffered ones, then those of this transaction.
    filed: BTreeMap<LogId, Vec<NameChange>>,
    /// The changes to leaves.
    leaves: BTreeMap<(LogId, Order), IndexChange>,
}

impl LogsStore {
    /// Commits to the database, together with everything in the write-ahead log.
    pub(super) fn write_through(&mut self, mut changes: Vec<Change>) -> Result<(), StoreError> {
        self.reading = None;
        changes.splice(..0, self.logged_changes()?);
        self.write_changes(&changes, self.front.position())?;
        self.front.cover();
        self.pending = Pending::default();
        Ok(())
    }

    /// Deletes from the database the envelopes that the log has removed, ahead of a checkpoint that has no room. The
    /// log keeps its frames, and a recovery that applies them again finds those envelopes gone.
    pub(super) fn write_removals(&mut self) -> Result<(), StoreError> {
        self.database.check()?;
        let written = self.try_write_removals();
        self.database.poison_on(written)
    }

    fn try_write_removals(&mut self) -> Result<(), StoreError> {
        let (removals, bytes) = self.logged_removals()?;
        // A transaction takes pages itself, and fails the store if there are none.
        if bytes < CHECKPOINT_MIN_BYTES {
            return Ok(());
        }
        self.reading = None;
        for batch in removals.chunks(REMOVALS_PER_TRANSACTION) {
            self.write_changes(batch, self.front.uncovered_position())?;
        }
        self.pending = Pending::default();
        self.index_recovered()
    }

    /// Writes the changes and the log's position in one transaction.
    fn write_changes(
        &mut self,
        changes: &[Change],
        position: Option<Position>,
    ) -> Result<(), StoreError> {
        let plan = self.plan(changes)?;
        if broken!(IndexApart) {
            self.database.write(|it| write_envelopes(it, changes))?;
        }
        let (directories, recent) = (&self.directories, &self.recent);
        let (mut changed, mut late) = (Vec::new(), Vec::new());
        let (deleted, written) = self.database.write(|transaction| {
            wal::set_position(transaction, position)?;
            let bytes = write_envelopes(transaction, changes)?;
            for (log, namings) in &plan.late {
                late.push((*log, recent.write(transaction, log, namings)?));
            }
            for (log, namings) in &plan.filed {
                recent.erase(transaction, log)?;
                write_names(transaction, log, namings)?;
            }
            for (key, change) in &plan.leaves {
                // `plan` loaded all of them, and none has been evicted since.
                let Some(directory) = directories.get(key) else {
                    return Err(redb::Error::Corrupted(
                        "an index directory is missing".into(),
                    ));
                };
                changed.push((*key, write_index(transaction, *key, directory, change)?));
            }
            Ok(bytes)
        })?;
        self.database.account(deleted, written);
        for (key, leaves) in changed {
            if let Some(directory) = self.directories.get_mut(&key) {
                directory.take_over(&leaves);
            }
        }
        for (log, names) in late {
            self.recent.take_over(log, names);
        }
        for log in plan.filed.keys() {
            self.recent.forget(log);
        }
        self.let_directories_go(None);
        Ok(())
    }

    /// Decides which names to file, loads their directories, and drops the invalidated
    /// fingerprints.
    fn plan(&mut self, changes: &[Change]) -> Result<Plan, StoreError> {
        let mut plan = Plan::default();
        for change in changes {
            let (log, seq, id, comes) = match change {
                Change::Append { log, entry, .. } => (*log, entry.seq, entry.id, true),
                Change::Remove { log, seq, id } => (*log, *seq, *id, false),
                Change::Row { .. } => continue,
            };
            // The reserved maximum number is never indexed, and callers refuse it earlier.
            let record = Order::Numbers.record(seq, id);
            let numbers = plan.leaves.entry((log, Order::Numbers)).or_default();
            numbers.extend(record.map(|record| (record, comes)));
            let namings = plan.late.entry(log).or_default();
            namings.push((id, comes.then_some(seq)));
        }
        for (&(log, order), change) in &plan.leaves {
            self.load_directory(&log, order)?;
            self.note_changed(log, order, change.iter().map(|it| it.0));
        }
        for (log, namings) in &plan.late {
            let records = namings.iter().map(|it| Order::by_name(&it.0));
            self.note_changed(*log, Order::Names, records);
        }
        let envelopes = |log: &LogId| {
            let numbers = self.directories.get(&(*log, Order::Numbers));
            numbers.map_or(0, Directory::len)
        };
        for log in self.recent.due(&plan.late, envelopes) {
            self.load_directory(&log, Order::Names)?;
            let now = plan.late.remove(&log).unwrap_or_default();
            let namings: Vec<NameChange> = self.recent.namings(&log).chain(now).collect();
            let change = |(id, seq): &NameChange| (Order::by_name(id), seq.is_some());
            let change = namings.iter().map(change).collect();
            plan.leaves.insert((log, Order::Names), change);
            plan.filed.insert(log, namings);
        }
        Ok(plan)
    }

    pub(super) fn note_changed(
        &mut self,
        log: LogId,
        order: Order,
        records: impl Iterator<Item = Record>,
    ) {
        if let Some(directory) = self.directories.get_mut(&(log, order)) {
            directory.note_changed(records);
        }
    }
}

pub(super) fn write_names(
    transaction: &WriteTransaction,
    log: &LogId,
    namings: &[NameChange],
) -> Result<(), redb::Error> {
    let mut names = transaction.open_table(NAMES)?;
    for (id, seq) in namings {
        let key = named(log, id);
        match seq {
            Some(seq) => names.insert(&key[..], &seq.to_be_bytes()[..])?,
            None => names.remove(&key[..])?,
        };
    }
    Ok(())
}

/// Returns how many bytes of values were deleted and written.
pub(super) fn write_envelopes(
    transaction: &WriteTransaction,
    changes: &[Change],
) -> Result<(u64, u64), redb::Error> {
    let (mut deleted, mut written) = (0, 0);
    let mut envelopes = transaction.open_table(ENVELOPES)?;
    let mut rows = transaction.open_table(ROWS)?;
    for change in changes {
        let old = match change {
            Change::Append {
                log,
                entry,
                envelope,
            } => {
                let value = value_of(entry, envelope);
                written += value.len() as u64;
                envelopes.insert(&numbered(log, entry.seq)[..], &value[..])?
            }
            Change::Remove { log, seq, .. } => envelopes.remove(&numbered(log, *seq)[..])?,
            Change::Row { key, value } => {
                written += value.as_ref().map_or(0, Vec::len) as u64;
                match value {
                    Some(value) => rows.insert(&key[..], &value[..])?,
                    None => rows.remove(&key[..])?,
                }
            }
        };
        deleted += old.map_or(0, |old| old.value().len()) as u64;
    }
    Ok((deleted, written))
}

pub(super) fn value_of(entry: &Entry, envelope: &[u8]) -> Vec<u8> {
    let mut writer = Writer::append(Vec::with_capacity(envelope.len() + 96));
    writer.array(2).value(entry).bytes(envelope);
    writer.into_bytes()
}

pub(super) fn write_index(
    transaction: &WriteTransaction,
    (log, order): (LogId, Order),
    directory: &Directory,
    change: &IndexChange,
) -> Result<Leaves, redb::Error> {
    let mut table = transaction.open_table(order.leaves())?;
    let mut lines = transaction.open_table(order.lines())?;
    let mut by_leaf: BTreeMap<Record, IndexChange> = BTreeMap::new();
    for &(record, comes) in change {
        let lower = directory.leaf_of(&record).map_or(floor(0), |it| it.0);
        by_leaf.entry(lower).or_default().push((record, comes));
    }
    let last = directory.leaf_of(&TOP_RECORD).map(|it| it.0);
    let most = order.leaf_records();
    let mut counts = Leaves::new();
    // One leaf is in memory at a time, however many change.
    for (lower, change) in by_leaf {
        let leaf = table.get(&order.key(&log, &lower)[..])?;
        let leaf = leaf.map(|it| it.value().as_chunks().0.to_vec());
        let mut leaf: Vec<Record> = leaf.unwrap_or_default();
        let mut at_end = last.is_none_or(|it| it == lower);
        for (record, comes) in change {
            let place = leaf.partition_point(|it| *it < record);
            at_end &= comes && place == leaf.len();
            match (leaf.get(place) == Some(&record), comes) {
                (false, true) => leaf.insert(place, record),
                (true, false) => drop(leaf.remove(place)),
                _ => {}
            }
        }
        if leaf.is_empty() {
            let key = order.key(&log, &lower);
            table.remove(&key[..])?;
            lines.remove(&key[..])?;
            counts.insert(lower, None);
            continue;
        }
        // Appends leave full leaves behind. Other inserts split a leaf evenly.
        let piece = if at_end || leaf.len() <= most {
            most
        } else {
            leaf.len().div_ceil(leaf.len().div_ceil(most))
        };
        let mut lower = lower;
        for (at, piece) in leaf.chunks(piece).enumerate() {
            if let Some(first) = piece.first().filter(|_| at > 0) {
                lower = order.lower_of(first);
            }
            let count = u32::try_from(piece.len()).unwrap_or(u32::MAX);
            let key = order.key(&log, &lower);
            table.insert(&key[..], piece.as_flattened())?;
            lines.insert(&key[..], &count.to_be_bytes()[..])?;
            counts.insert(lower, Some(piece.len()));
        }
    }
    Ok(counts)
}
