//! Migrates formats 1 and 2 by rebuilding the index from the envelopes and their names.
//!
//! Format 1 had no name index. It also had a bug: a transaction over more logs than the directory
//! cache holds put records into the wrong leaves, and nothing repaired them later. Some builds
//! carried such leaves into format 2.

use overlane_logs::LogId;
use overlane_recon::Record;
use redb::{ReadableTable as _, Table, WriteTransaction};

use super::order::{LEAF_RECORDS, NAME_LEAF_RECORDS, Order, floor};
use super::{ENVELOPES, NAMES, entry_in, number_of};

/// Rebuilds both indexes unconditionally, because an older release, which updates only the number
/// index, may have used the database since an interrupted migration. Reads each envelope once and
/// holds one leaf in memory. The transaction's pages stay in the database's bounded cache.
pub(super) fn index_anew(transaction: &WriteTransaction) -> Result<(), redb::Error> {
    super::make(transaction)?;
    index_the_numbers(transaction)?;
    index_the_names(transaction)
}

/// Builds every index of a new database that holds only envelopes and rows.
pub(crate) fn rebuild_indexes(transaction: &WriteTransaction) -> Result<(), redb::Error> {
    let mut names = transaction.open_table(NAMES)?;
    for envelope in transaction.open_table(ENVELOPES)?.iter()? {
        let (key, value) = envelope?;
        let log = key.value().first_chunk().copied().map(LogId);
        if let Some((log, entry)) = log.zip(entry_in(number_of(key.value()), value.value())) {
            names.insert(
                &super::named(&log, &entry.id)[..],
                &entry.seq.to_be_bytes()[..],
            )?;
        }
    }
    drop(names);
    index_anew(transaction)
}

fn index_the_numbers(transaction: &WriteTransaction) -> Result<(), redb::Error> {
    let mut made = IndexBuilder::new(transaction, Order::Numbers)?;
    for envelope in transaction.open_table(ENVELOPES)?.iter()? {
        let (key, value) = envelope?;
        let (key, value) = (key.value(), value.value());
        let log = key.first_chunk().copied();
        let read = log.zip(entry_in(number_of(key), value));
        let Some((log, entry)) = read else {
            let (log, seq) = (log.map(LogId), number_of(key));
            let cause = format!("cannot decode envelope {seq} of log {log:?}");
            return Err(redb::Error::Corrupted(cause));
        };
        made.add(LogId(log), entry.seq, entry.id)?;
    }
    made.write()
}

fn index_the_names(transaction: &WriteTransaction) -> Result<(), redb::Error> {
    let mut made = IndexBuilder::new(transaction, Order::Names)?;
    for name in transaction.open_table(NAMES)?.iter()? {
        let (key, seq) = name?;
        let key = key.value();
        let (log, id) = key.split_at_checked(32).unwrap_or_default();
        let (Ok(log), Ok(id)) = (log.try_into(), id.try_into()) else {
            return Err(redb::Error::Corrupted("invalid index entry".into()));
        };
        made.add(LogId(log), number_of(seq.value()), overlane_recon::Id(id))?;
    }
    made.write()
}

/// The number of records in a rebuilt leaf. Name leaves keep room for random inserts.
const fn filled(order: Order) -> usize {
    match order {
        Order::Numbers => LEAF_RECORDS,
        Order::Names => NAME_LEAF_RECORDS * 3 / 4,
    }
}

/// Builds the index in one order, from records in ascending order.
struct IndexBuilder<'t> {
    order: Order,
    leaves: Table<'t, &'static [u8], &'static [u8]>,
    lines: Table<'t, &'static [u8], &'static [u8]>,
    log: Option<LogId>,
    leaf: Vec<Record>,
    lower: Record,
}

impl<'t> IndexBuilder<'t> {
    /// Replaces the existing index with an empty one.
    fn new(transaction: &'t WriteTransaction, order: Order) -> Result<Self, redb::Error> {
        transaction.delete_table(order.leaves())?;
        transaction.delete_table(order.lines())?;
        Ok(Self {
            order,
            leaves: transaction.open_table(order.leaves())?,
            lines: transaction.open_table(order.lines())?,
            log: None,
            leaf: Vec::new(),
            lower: floor(0),
        })
    }

    fn add(&mut self, log: LogId, seq: u64, id: overlane_recon::Id) -> Result<(), redb::Error> {
        let Some(record) = self.order.record(seq, id) else {
            return Ok(());
        };
        let other = self.log != Some(log);
        if other || self.leaf.len() >= filled(self.order) {
            self.write()?;
            self.log = Some(log);
            self.lower = if other {
                floor(0)
            } else {
                self.order.lower_of(&record)
            };
        }
        self.leaf.push(record);
        Ok(())
    }

    fn write(&mut self) -> Result<(), redb::Error> {
        let Some(log) = self.log.filter(|_| !self.leaf.is_empty()) else {
            return Ok(());
        };
        let key = self.order.key(&log, &self.lower);
        let count = u32::try_from(self.leaf.len()).unwrap_or(u32::MAX);
        self.leaves.insert(&key[..], self.leaf.as_flattened())?;
        self.lines.insert(&key[..], &count.to_be_bytes()[..])?;
        self.leaf.clear();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::path::Path;

    use overlane_core::Did;
    use overlane_core::store::StoreError;
    use overlane_logs::{Change, Entry, EnvelopeId, LogStore as _};

    use super::super::directory::Directory;
    use super::super::write::{write_envelopes, write_index, write_names};
    use super::super::{LOGS_CACHE_BYTES, LogsStore};
    use super::*;
    use crate::database::{Database, Form};
    use crate::testkit::{CrashChoices, Disk, Mutant};

    const FOLDER: &str = "/home/logs";
    const LOGS: [LogId; 3] = [LogId([1; 32]), LogId([2; 32]), LogId([0xff; 32])];

    const FIRST: Form = Form {
        kind: "logs",
        rows: 1,
        cache_bytes: LOGS_CACHE_BYTES,
        make: super::super::make,
        older: None,
    };

    fn id(seq: u64) -> EnvelopeId {
        overlane_recon::Id(*blake3::hash(&seq.to_be_bytes()).as_bytes())
    }

    fn append(log: LogId, seq: u64) -> Change {
        let entry = Entry {
            seq,
            id: id(seq),
            author: Did([1; 20]),
            slot: 0,
            stored_ms: 5,
            expires_ms: 9,
            bytes: 1,
        };
        let envelope = vec![seq as u8];
        Change::Append {
            log,
            entry,
            envelope,
        }
    }

    fn open(disk: &Disk) -> Result<LogsStore, StoreError> {
        LogsStore::open_on(disk.vfs(), Path::new(FOLDER))
    }

    /// Writes a format 1 store with this many envelopes in each log.
    fn first_form(disk: &Disk, envelopes: [u64; 3]) {
        let database = Database::open(disk.vfs(), Path::new(FOLDER), FIRST).unwrap();
        let mut store = LogsStore::of(database).unwrap().without_log();
        for (log, count) in LOGS.into_iter().zip(envelopes) {
            let changes = (1..=count).map(|seq| append(log, seq)).collect();
            store.commit(changes).unwrap();
        }
        // Format 1 had no name index.
        let forget = |transaction: &WriteTransaction| {
            transaction.delete_table(Order::Names.leaves())?;
            transaction.delete_table(Order::Names.lines())?;
            Ok(())
        };
        store.database.write(forget).unwrap();
    }

    fn check(disk: &Disk, envelopes: [u64; 3]) -> Result<(), String> {
        let mut store = open(disk).map_err(|error| format!("does not open: {error}"))?;
        for (log, count) in LOGS.into_iter().zip(envelopes) {
            store.verify(&log).map_err(|error| error.to_string())?;
            let held = store.entries(&log, 0, usize::MAX).unwrap().len();
            assert_eq!(held as u64, count);
        }
        // The store must also accept further writes.
        let more = (10_001..10_300).map(|seq| append(LOGS[1], seq));
        store.commit(more.collect()).unwrap();
        store.verify(&LOGS[1]).map_err(|error| error.to_string())
    }

    #[test]
    fn law_logs_an_older_store_gets_a_name_index() {
        let filled = filled(Order::Names) as u64;
        for envelopes in [[0, 0, 0], [3, 0, 1], [filled, filled + 1, 5 * filled + 7]] {
            let disk = Disk::new();
            first_form(&disk, envelopes);
            check(&disk, envelopes).unwrap();
            let mut again = open(&disk).unwrap();
            again.verify(&LOGS[1]).unwrap();
            drop(again);
            // The older release refuses a format that it cannot maintain.
            let older = Database::open(disk.vfs(), Path::new(FOLDER), FIRST).unwrap_err();
            assert!(older.to_string().contains("version 4"), "{older}");
        }
    }

    #[test]
    fn law_logs_a_store_without_recent_names_is_taken_over() {
        let (disk, second) = (Disk::new(), Form { rows: 2, ..FIRST });
        let old = || Database::open(disk.vfs(), Path::new(FOLDER), second);
        let mut store = LogsStore::of(old().unwrap()).unwrap().without_log();
        let changes = (1..=3_000).map(|seq| append(LOGS[1], seq));
        store.commit(changes.collect()).unwrap();
        let forget = |it: &WriteTransaction| Ok(it.delete_table(super::super::RECENT)?);
        assert!(store.database.write(forget).unwrap());
        drop(store);
        check(&disk, [0, 3_000, 0]).unwrap();
        assert!(open(&disk).unwrap().recent_names() > 0);
        // The older release would miss the recent names, so it must refuse the store.
        assert!(old().unwrap_err().to_string().contains("version 4"));
    }

    /// The index includes what an older release changed after an interrupted migration.
    #[test]
    fn law_logs_an_index_that_was_made_before_is_made_anew() {
        let disk = Disk::new();
        first_form(&disk, [3, 200, 1]);
        let old = || Database::open(disk.vfs(), Path::new(FOLDER), FIRST).unwrap();
        old().write(index_anew).unwrap();
        let name = |transaction: &WriteTransaction| {
            let changes = [append(LOGS[0], 4), append(LOGS[1], 201)];
            write_envelopes(transaction, &changes)?;
            let numbers = Order::Numbers;
            for (log, seq) in [(LOGS[0], 4), (LOGS[1], 201)] {
                write_names(transaction, &log, &[(id(seq), Some(seq))])?;
                let record = numbers.record(seq, id(seq));
                let key = numbers.key(&log, &floor(0));
                let mut leaves = transaction.open_table(numbers.leaves())?;
                let mut leaf = leaves.get(&key[..])?.unwrap().value().to_vec();
                leaf.extend(record.unwrap());
                let count = (leaf.len() / overlane_recon::RECORD_BYTES) as u32;
                leaves.insert(&key[..], &leaf[..])?;
                let mut lines = transaction.open_table(numbers.lines())?;
                lines.insert(&key[..], &count.to_be_bytes()[..])?;
            }
            Ok(())
        };
        old().write(name).unwrap();
        check(&disk, [4, 201, 1]).unwrap();
    }

    /// Reproduces the old bug, by changing one log's leaves with an empty directory.
    fn damage_the_numbers(disk: &Disk) {
        let key = (LOGS[1], Order::Numbers);
        let mut database = Database::open(disk.vfs(), Path::new(FOLDER), FIRST).unwrap();
        let changes = |it: &[Change], transaction: &WriteTransaction, directory| {
            write_envelopes(transaction, it)?;
            let records = it.iter().map(|it| match it {
                Change::Append { entry, .. } => (entry.seq, entry.id, true),
                Change::Remove { seq, id, .. } => (*seq, *id, false),
                Change::Row { .. } => panic!("no change of the index"),
            });
            for (seq, id, comes) in records.clone() {
                write_names(transaction, &key.0, &[(id, comes.then_some(seq))])?;
            }
            let records = records.map(|(seq, id, comes)| (key.1.record(seq, id).unwrap(), comes));
            write_index(transaction, key, directory, &records.collect()).map(drop)
        };
        let (log, seq) = (LOGS[1], 7);
        let removed = [Change::Remove {
            log,
            seq,
            id: id(7),
        }];
        let none = Directory::default();
        let gone = |it: &WriteTransaction| changes(&removed, it, &none);
        database.write(gone).unwrap();
        let comes = |it: &WriteTransaction| changes(&[append(log, 1_001)], it, &none);
        database.write(comes).unwrap();
    }

    #[test]
    fn law_logs_leaves_damaged_by_an_older_release_are_rebuilt() {
        let envelopes = [3, 1_000, 1];
        let damaged = || {
            let disk = Disk::new();
            first_form(&disk, envelopes);
            damage_the_numbers(&disk);
            disk
        };
        check(&damaged(), envelopes).unwrap();
        // The damage is real, and building only the name index does not repair it.
        let disk = damaged();
        let mut database = Database::open(disk.vfs(), Path::new(FOLDER), FIRST).unwrap();
        database.write(index_the_names).unwrap();
        let mut store = LogsStore::of(database).unwrap();
        let words = store.verify(&LOGS[1]).unwrap_err().to_string();
        assert!(words.contains("by Numbers"), "{words}");
        drop(store);
        // The full migration still repairs it afterwards.
        check(&disk, envelopes).unwrap();
    }

    /// Checks every crash during the migration, and returns the number of distinct images.
    fn crashes() -> Result<usize, String> {
        let envelopes = [5, 40, 0];
        let disk = Disk::new();
        first_form(&disk, envelopes);
        let from = disk.position();
        drop(open(&disk).map_err(|error| format!("on a sound disk: {error}"))?);
        let choices = CrashChoices {
            exhaustive_max: 3,
            samples: 4,
            seed: 7,
            last_kept: false,
        };
        let recording = disk.recording();
        let (mut seen, mut violation) = (HashSet::new(), None);
        for position in from..=recording.len() {
            recording.crash_images(position, choices, |image| {
                if violation.is_none() && seen.insert(image.digest()) {
                    let why = check(&Disk::from_image(&image), envelopes).err();
                    violation = why.map(|why| format!("effect {position}, seed 7: {why}"));
                }
            });
        }
        violation.map_or(Ok(seen.len()), Err)
    }

    #[test]
    #[ignore = "slow"]
    fn crash_logs_an_interrupted_upgrade_loses_nothing() {
        let images = crashes().unwrap_or_else(|why| panic!("{why}"));
        println!("logs of form 1: {images} distinct crash images, 0 violations");
        assert!(images > 20, "{images}");
    }

    #[test]
    #[ignore = "slow"]
    fn law_logs_an_early_version_bump_is_caught_by_a_crash() {
        let caught = Mutant::FormFirst.run(crashes);
        assert!(caught.is_err(), "{caught:?}");
    }
}
