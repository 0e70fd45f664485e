//! The store for logs and mail: envelopes by number, in an embedded database, with an index that
//! reconciliation can use without reading them. Small commits go to a [write-ahead log](crate::wal) first.
//!
//! Invariants:
//!
//! - **Durable first.** `commit` returns once all its changes are durable. An interrupted commit is
//!   either whole or absent after the next open.
//! - **One index.** The leaves hold exactly the numbers and names (IDs) of the envelopes: once
//!   ordered by number and, together with the recent names, once by name. They change in the same
//!   transaction as the envelopes.
//! - **Small memory.** Besides the database's bounded cache, memory holds one entry per leaf of a
//!   bounded number of logs, bounded sets of fingerprints and recent names, and the rows of the
//!   write-ahead log. It never holds a whole index.
//!
//! | table | key | value |
//! |---|---|---|
//! | `envelopes` | log, number | `[entry, envelope]` |
//! | `names` | log, name | number |
//! | `leaves` | log, lowest number of the leaf | up to [`LEAF_RECORDS`] records of 40 bytes |
//! | `directory` | log, lowest number of the leaf | how many records it has |
//! | `name-leaves` | log, lowest name of the leaf | up to [`NAME_LEAF_RECORDS`] records of 40 bytes, each at its shared place |
//! | `name-directory` | log, lowest name of the leaf | how many records it has |
//! | `recent-names` | log, records in its rows before | records of 40 bytes that neither `names` nor the `name-` tables know of yet |
//! | `rows` | any | any |
//!
//! A leaf's key is a lower bound of its numbers or names, and the first leaf's is zero. An empty
//! leaf is deleted. Leaves are never merged.
//!
//! Format 3 had no write-ahead log. Format 2 had no recent names, and format 1 had no `name-` tables either. Both could have records
//! in the wrong leaves, so opening such a store rebuilds both indexes in one transaction.

mod directory;
mod index;
mod order;
mod pending;
mod recent;
mod upgrade;
mod write;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex};

use overlane_core::store::StoreError;
use overlane_core::wire::cbor::Reader;
use overlane_logs::{Change, Entry, EnvelopeId, LogId, LogStore, Row};
use redb::{ReadTransaction, ReadableTable as _, TableDefinition, WriteTransaction};

use crate::database::{Bytes, Database, Form, ReadOnlyBytes};
use crate::vfs::{RealVfs, Vfs};
use crate::wal::front::{self, Front, Logged};
use crate::wal::overlay::Overlay;
use directory::Directory;
pub use index::LogIndex;
pub use order::{LEAF_RECORDS, NAME_LEAF_RECORDS};
use order::{Order, TOP_RECORD, floor};
pub(crate) use pending::write_salvaged;
use pending::{ENVELOPE_TAG, Pending, ROW_TAG, envelope_key};
pub use recent::{LARGE_LOG_ENVELOPES, RECENT_NAMES_MAX};
use recent::{RECENT, Recent};
pub(crate) use upgrade::rebuild_indexes;

/// The tables that hold data. All others are derived from the envelopes.
pub(crate) const DATA_TABLES: [&str; 2] = ["envelopes", "rows"];

const ENVELOPES: Bytes = TableDefinition::new("envelopes");
const NAMES: Bytes = TableDefinition::new("names");
const ROWS: Bytes = TableDefinition::new("rows");

/// The format that earlier releases stored, which has no write-ahead log.
const FORM: Form = Form {
    kind: "logs",
    rows: 3,
    cache_bytes: LOGS_CACHE_BYTES,
    make,
    older: Some((&[1, 2], upgrade::index_anew)),
};

pub(crate) const LOGGED_FORM: Form = Form {
    rows: 4,
    older: None,
    ..FORM
};

/// The format of the store in this folder.
pub(crate) fn form_in(vfs: &dyn Vfs, path: &Path) -> Form {
    front::form_in(vfs, path, FORM, LOGGED_FORM)
}

/// The size of the page cache: enough for the index of a million envelopes, and a margin.
pub const LOGS_CACHE_BYTES: usize = 48 * 1024 * 1024;

/// How much of the index is preloaded at open, so that the first query on a large log does not wait
/// for the disk.
pub const LOGS_WARMED_BYTES: usize = 40 * 1024 * 1024;

// Nine tenths of the cache are the read cache.
const _: () = assert!(LOGS_WARMED_BYTES < LOGS_CACHE_BYTES / 10 * 9);

/// The number of logs whose directories, one per order, are cached in memory.
pub const DIRECTORIES_CACHED: usize = 64;

/// The limit on cached fingerprints across all logs. At the limit, all but those of the queried log
/// are dropped.
pub const FINGERPRINTS_KEPT: usize = 65_536;

/// The store of a node's logs and mail. It locks its folder until it is dropped.
#[derive(Debug)]
pub struct LogsStore {
    // Dropped before each write transaction, and before the database is closed.
    reading: Option<Reading>,
    front: Front,
    pending: Pending,
    database: Database,
    directories: BTreeMap<(LogId, Order), Directory>,
    /// The use counter for LRU eviction of directories.
    uses: u64,
    recent: Recent,
}

/// Table snapshots that are kept open for the lookups of a whole batch.
#[derive(Debug)]
struct Reading {
    envelopes: ReadOnlyBytes,
    names: ReadOnlyBytes,
    rows: ReadOnlyBytes,
}

impl LogsStore {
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
    /// As [`LogsStore::open`].
    pub fn open_on(vfs: Arc<dyn Vfs>, path: &Path) -> Result<Self, StoreError> {
        let form = form_in(vfs.as_ref(), path);
        Self::of(Database::open(vfs, path, form)?)
    }

    pub(crate) fn of(database: Database) -> Result<Self, StoreError> {
        let recent = database.read(Recent::read)?;
        database.read(|transaction| warm(transaction, LOGS_WARMED_BYTES))?;
        let mut store = Self {
            reading: None,
            front: Front::open(&database, LOGGED_FORM)?,
            pending: Pending::default(),
            database,
            directories: BTreeMap::new(),
            uses: 0,
            recent,
        };
        let indexed = store.index_recovered();
        store.database.poison_on(indexed)?;
        Ok(store)
    }

    /// Makes the store hold `pause` while it closes, so that a copy of the open store can hold it too.
    #[must_use]
    pub fn closing_under(mut self, pause: Arc<Mutex<()>>) -> Self {
        self.front.pause = Some(pause);
        self
    }

    /// Gives a store of an earlier release the current format version now, instead of at its first small commit.
    ///
    /// # Errors
    /// The version cannot be written.
    pub fn upgrade(&mut self) -> Result<(), StoreError> {
        self.database.relabel(LOGGED_FORM)
    }

    /// Sends every commit to the database, for the tests of that layer.
    #[cfg(any(test, feature = "testkit"))]
    #[must_use]
    pub fn without_log(mut self) -> Self {
        self.front.is_used = false;
        self
    }

    /// Overrides [`LARGE_LOG_ENVELOPES`] and [`RECENT_NAMES_MAX`], so that tests can cross them
    /// often.
    #[cfg(any(test, feature = "testkit"))]
    #[must_use]
    pub fn filing(mut self, large_envelopes: usize, recent_max: usize) -> Self {
        (self.recent.large, self.recent.most) = (large_envelopes.max(1), recent_max);
        self
    }

    /// The number of durable name additions and removals that are not yet merged into the name
    /// index. It is at most [`RECENT_NAMES_MAX`].
    pub fn recent_names(&self) -> usize {
        self.recent.len()
    }

    /// The logs that have envelopes.
    ///
    /// # Errors
    /// They cannot be read.
    pub fn logs(&mut self) -> Result<Vec<LogId>, StoreError> {
        let mut known = BTreeSet::from_iter(self.pending.logs());
        self.database.read(|transaction| {
            let table = transaction.open_table(ENVELOPES)?;
            let mut from = Vec::new();
            loop {
                let next = table.range(&from[..]..)?.next().transpose()?;
                let log = next.and_then(|(key, _)| key.value().first_chunk().copied());
                let Some(log) = log.map(LogId) else {
                    return Ok(());
                };
                from = [&numbered(&log, u64::MAX)[..], &[0]].concat();
                known.insert(log);
            }
        })?;
        let mut logs = Vec::new();
        for log in known {
            if !self.entries(&log, 0, 1)?.is_empty() {
                logs.push(log);
            }
        }
        Ok(logs)
    }

    /// Checks both indexes of a log against its envelopes.
    ///
    /// # Errors
    /// They differ, or cannot be read.
    pub fn verify(&mut self, log: &LogId) -> Result<(), StoreError> {
        use overlane_recon::Storage as _;
        let entries = self.entries(log, 0, usize::MAX)?;
        for entry in &entries {
            if self.seq_of(log, &entry.id)? != Some(entry.seq) {
                return Err(self.damaged(format!(
                    "{} is missing from the index of log {log}",
                    entry.id
                )));
            }
        }
        for order in Order::BOTH {
            let items = entries.iter().map(|it| order.record(it.seq, it.id));
            let mut items: Vec<_> = items.flatten().collect();
            items.sort_unstable();
            let mut index = self.index_in(log, order)?;
            let mut held = Vec::new();
            let count = index.position(overlane_recon::bounds::TOP)?;
            index.visit(0..count, &mut |records| held.extend_from_slice(records))?;
            if items != held {
                return Err(self.damaged(format!(
                    "the index of log {log} by {order:?} does not match its envelopes"
                )));
            }
        }
        Ok(())
    }

    fn damaged(&self, cause: String) -> StoreError {
        self.database.damaged(&cause)
    }

    /// Loads the log's directory if it is not cached, and marks it as most recently used.
    fn load_directory(&mut self, log: &LogId, order: Order) -> Result<(), StoreError> {
        self.uses += 1;
        if let Some(directory) = self.directories.get_mut(&(*log, order)) {
            directory.used = self.uses;
            return Ok(());
        }
        let mut directory = self.database.read(|transaction| {
            let table = transaction.open_table(order.lines())?;
            let (from, to) = (order.key(log, &floor(0)), order.key(log, &TOP_RECORD));
            let leaves = table.range(&from[..]..=&to[..])?.map(|row| {
                let (key, count) = row?;
                Ok((order.lower(key.value()), count_of(count.value())))
            });
            leaves.collect::<Result<Directory, redb::Error>>()
        })?;
        directory.used = self.uses;
        self.directories.insert((*log, order), directory);
        Ok(())
    }

    /// Evicts the least recently used directories and the excess fingerprints, except those of
    /// `in_hand`.
    fn let_directories_go(&mut self, in_hand: Option<(LogId, Order)>) {
        let most = DIRECTORIES_CACHED * Order::BOTH.len();
        let over = self.directories.len().saturating_sub(most);
        if over > 0 {
            let others = self.directories.iter();
            let others = others.filter(|it| Some(*it.0) != in_hand);
            let mut others: Vec<_> = others.map(|it| (it.1.used, *it.0)).collect();
            others.sort_unstable();
            for (_, key) in others.into_iter().take(over) {
                self.directories.remove(&key);
            }
        }
        forget_fingerprints(&mut self.directories, in_hand, FINGERPRINTS_KEPT);
    }

    fn index_in(&mut self, log: &LogId, order: Order) -> Result<LogIndex<'_>, StoreError> {
        let key = (*log, order);
        self.load_directory(log, order)?;
        self.let_directories_go(Some(key));
        let leaves = self.database.begin(order.leaves())?;
        let gone = StoreError::Poisoned {
            cause: "an index directory is missing".into(),
        };
        let directory = self.directories.get_mut(&key).ok_or(gone)?;
        let unfiled = self.pending.unfiled(log, order, &self.recent);
        let database = &self.database;
        Ok(LogIndex::new(key, database, leaves, directory, unfiled))
    }

    fn look_up<T>(
        &mut self,
        look: impl FnOnce(&Reading, &Overlay) -> Result<T, redb::Error>,
    ) -> Result<T, StoreError> {
        self.database.check()?;
        let reading = match &mut self.reading {
            Some(reading) => reading,
            none => none.insert(Reading {
                envelopes: self.database.begin(ENVELOPES)?,
                names: self.database.begin(NAMES)?,
                rows: self.database.begin(ROWS)?,
            }),
        };
        look(reading, &self.front.overlay).map_err(|error| self.database.named(&error))
    }

    fn read_envelope<T>(
        &mut self,
        log: &LogId,
        seq: u64,
        read: impl Fn(u64, &[u8]) -> Option<T>,
    ) -> Result<Option<T>, StoreError> {
        let found = self.look_up(|tables, overlay| {
            if let Some(logged) = overlay.get(&envelope_key(log, seq)) {
                return Ok(logged.map(|value| read(seq, value)));
            }
            let row = tables.envelopes.get(&numbered(log, seq)[..])?;
            Ok(row.map(|row| read(seq, row.value())))
        })?;
        let bad = || self.damaged(format!("cannot decode envelope {seq} of log {log}"));
        found.map(|read| read.ok_or_else(bad)).transpose()
    }
}

/// Free space that is left for commits which delete envelopes.
const HEADROOM_BYTES: u64 = 2 << 20;

impl LogStore for LogsStore {
    type Error = StoreError;
    type Index<'s> = LogIndex<'s>;

    fn index(&mut self, log: &LogId) -> Result<LogIndex<'_>, StoreError> {
        self.index_in(log, Order::Numbers)
    }

    fn shared_index(&mut self, log: &LogId) -> Result<LogIndex<'_>, StoreError> {
        self.index_in(log, Order::Names)
    }

    fn seq_of(&mut self, log: &LogId, id: &EnvelopeId) -> Result<Option<u64>, StoreError> {
        if let Some(seq) = self
            .pending
            .seq_of(log, id)
            .or_else(|| self.recent.seq_of(log, id))
        {
            return self.database.check().map(|()| seq);
        }
        self.look_up(|tables, _| {
            let seq = tables.names.get(&named(log, id)[..])?;
            Ok(seq.map(|seq| number_of(seq.value())))
        })
    }

    fn entry(&mut self, log: &LogId, seq: u64) -> Result<Option<Entry>, StoreError> {
        self.read_envelope(log, seq, entry_in)
    }

    fn envelope(&mut self, log: &LogId, seq: u64) -> Result<Option<Vec<u8>>, StoreError> {
        self.read_envelope(log, seq, |_, value| envelope_in(value))
    }

    fn entries(&mut self, log: &LogId, from: u64, most: usize) -> Result<Vec<Entry>, StoreError> {
        let entries = self.look_up(|tables, overlay| {
            let range = (&log.0[..], &numbered(log, from)[..]);
            let entry = |key: &[u8], value: &[u8]| entry_in(number_of(key), value);
            overlay.scan((&tables.envelopes, &ENVELOPE_TAG), range, most, entry)
        })?;
        let entries: Option<Vec<Entry>> = entries.into_iter().collect();
        entries.ok_or_else(|| self.damaged(format!("cannot decode an envelope of log {log}")))
    }

    fn rows(&mut self, prefix: &[u8]) -> Result<Vec<Row>, StoreError> {
        self.rows_from(prefix, prefix, usize::MAX)
    }

    fn rows_from(
        &mut self,
        prefix: &[u8],
        from: &[u8],
        most: usize,
    ) -> Result<Vec<Row>, StoreError> {
        self.look_up(|tables, overlay| {
            let owned = |key: &[u8], value: &[u8]| (key.to_vec(), value.to_vec());
            overlay.scan((&tables.rows, &ROW_TAG), (prefix, from), most, owned)
        })
    }

    fn commit(&mut self, changes: Vec<Change>) -> Result<(), StoreError> {
        if changes.is_empty() || self.append(&changes)? {
            return self.database.check();
        }
        self.write_through(changes)
    }

    fn room(&mut self) -> Option<u64> {
        let kept_bytes = HEADROOM_BYTES + self.front.overlay.bytes() as u64;
        Some(self.database.free_bytes()?.saturating_sub(kept_bytes))
    }

    fn maintain(&mut self) -> Result<bool, StoreError> {
        if !self.front.fits(&self.database) {
            self.write_removals()?;
        }
        self.maintain_all()
    }
}

impl Logged for LogsStore {
    fn parts(&mut self) -> (&mut Front, &mut Database) {
        self.reading = None;
        (&mut self.front, &mut self.database)
    }

    fn checkpoint(&mut self) -> Result<(), StoreError> {
        self.write_through(Vec::new())
    }
}

impl Drop for LogsStore {
    fn drop(&mut self) {
        // After a failure the log stays, and the next open recovers it.
        let _ = self.close();
    }
}

fn make(transaction: &WriteTransaction) -> Result<(), redb::Error> {
    for table in [ENVELOPES, NAMES, RECENT, ROWS] {
        transaction.open_table(table)?;
    }
    for order in Order::BOTH {
        transaction.open_table(order.leaves())?;
        transaction.open_table(order.lines())?;
    }
    Ok(())
}

/// Drops the fingerprints of every directory but `in_hand`, if there are at least `most` in all.
fn forget_fingerprints(
    directories: &mut BTreeMap<(LogId, Order), Directory>,
    in_hand: Option<(LogId, Order)>,
    most: usize,
) {
    let kept: usize = directories.values().map(Directory::fingerprints).sum();
    if kept < most {
        return;
    }
    for (key, directory) in directories {
        if Some(*key) != in_hand {
            directory.forget_fingerprints();
        }
    }
}

/// Preloads up to `most_bytes` of leaves into the database's cache, and returns the bytes read.
fn warm(transaction: &ReadTransaction, most_bytes: usize) -> Result<usize, redb::Error> {
    let mut read = 0;
    for leaf in transaction.open_table(Order::Numbers.leaves())?.iter()? {
        let more = read + leaf?.1.value().len();
        if more > most_bytes {
            break;
        }
        read = more;
    }
    Ok(read)
}

fn entry_in(seq: u64, value: &[u8]) -> Option<Entry> {
    let mut reader = Reader::new(value);
    reader.expect_array(2).ok()?;
    let entry: Entry = reader.value().ok()?;
    Some(Entry { seq, ..entry })
}

fn envelope_in(value: &[u8]) -> Option<Vec<u8>> {
    let mut reader = Reader::new(value);
    reader.expect_array(2).ok()?;
    reader.value::<Entry>().ok()?;
    reader.bytes().ok().map(<[u8]>::to_vec)
}

const KEY_BYTES: usize = 40;

/// The key of a number in a log.
fn numbered(log: &LogId, seq: u64) -> [u8; KEY_BYTES] {
    let mut key = [0; KEY_BYTES];
    let source = log.0.into_iter().chain(seq.to_be_bytes());
    key.iter_mut().zip(source).for_each(|(to, from)| *to = from);
    key
}

fn named(log: &LogId, id: &EnvelopeId) -> [u8; 64] {
    let mut key = [0; 64];
    let source = log.0.into_iter().chain(id.0);
    key.iter_mut().zip(source).for_each(|(to, from)| *to = from);
    key
}

/// Decodes the number at the end of a key or value.
fn number_of(bytes: &[u8]) -> u64 {
    bytes.last_chunk().map_or(0, |it| u64::from_be_bytes(*it))
}

fn count_of(bytes: &[u8]) -> usize {
    let count = bytes.first_chunk().map_or(0, |it| u32::from_be_bytes(*it));
    count as usize
}

#[cfg(test)]
mod tests {
    use overlane_core::Did;
    use overlane_recon::RECORD_BYTES;

    use super::*;
    use crate::testkit::Disk;

    fn append(log: LogId, seq: u64) -> Change {
        let mut id = [0; 32];
        id[..8].copy_from_slice(&seq.to_be_bytes());
        let entry = Entry {
            seq,
            id: overlane_recon::Id(id),
            author: Did([1; 20]),
            slot: 0,
            stored_ms: seq,
            expires_ms: u64::MAX,
            bytes: 1,
        };
        Change::Append {
            log,
            entry,
            envelope: vec![1],
        }
    }

    fn open() -> LogsStore {
        LogsStore::open_on(Disk::new().vfs(), Path::new("/home/logs"))
            .unwrap()
            .without_log()
    }

    /// A transaction uses each log's own directory, however many logs it changes. The cache shrinks
    /// afterwards.
    #[test]
    fn law_logs_a_transaction_may_exceed_the_directory_cache() {
        const LOGS: usize = 2 * DIRECTORIES_CACHED + 2;
        let name = |log: usize| LogId([log as u8; 32]);
        let mut store = open();
        let many = 1..2 * LEAF_RECORDS as u64;
        for log in [name(0), name(LOGS - 1)] {
            let changes = many.clone().map(|seq| append(log, seq));
            store.commit(changes.collect()).unwrap();
        }
        let more = (0..LOGS).map(|log| append(name(log), many.end));
        store.commit(more.collect()).unwrap();
        let kept = DIRECTORIES_CACHED * Order::BOTH.len();
        assert_eq!(store.directories.len(), kept);
        for log in 0..LOGS {
            store.verify(&name(log)).unwrap();
            assert!(store.directories.len() <= kept);
        }
        assert_eq!(store.entries(&name(0), many.end, 9).unwrap().len(), 1);
    }

    /// A frequently used directory stays cached, whatever its key.
    #[test]
    #[ignore = "slow"]
    fn law_logs_directories_are_evicted_by_lru() {
        let name = |log: usize| LogId([log as u8; 32]);
        let mut store = open();
        for log in 0..3 * DIRECTORIES_CACHED {
            for used in [name(0), name(log)] {
                store.commit(vec![append(used, log as u64 + 1)]).unwrap();
            }
            assert!(store.directories.len() <= 2 * DIRECTORIES_CACHED);
        }
        let kept: Vec<LogId> = store.directories.keys().map(|it| it.0).collect();
        let last = 2 * DIRECTORIES_CACHED + 1..3 * DIRECTORIES_CACHED;
        let last = last.map(name);
        let wanted: Vec<LogId> = [name(0)].into_iter().chain(last).collect();
        let wanted: Vec<LogId> = wanted.into_iter().flat_map(|it| [it, it]).collect();
        assert_eq!(kept, wanted);
    }

    #[test]
    fn law_logs_the_fingerprints_kept_of_all_logs_are_bounded() {
        let mut directories = BTreeMap::new();
        for log in 0..4_u8 {
            let mut directory = Directory::default();
            for first in 0..10 {
                let fingerprint = overlane_recon::Fingerprint([1; 32]);
                directory.keep(floor(first), floor(first), &(0..100), fingerprint);
            }
            directories.insert((LogId([log; 32]), Order::Names), directory);
        }
        let in_hand = (LogId([2; 32]), Order::Names);
        let kept = |all: &BTreeMap<_, Directory>| {
            let kept = all.values().map(Directory::fingerprints);
            kept.collect::<Vec<_>>()
        };
        forget_fingerprints(&mut directories, Some(in_hand), 41);
        assert_eq!(kept(&directories), [10; 4]);
        forget_fingerprints(&mut directories, Some(in_hand), 40);
        assert_eq!(kept(&directories), [0, 0, 10, 0]);
        const { assert!(directory::CACHED_MAX < FINGERPRINTS_KEPT) };
    }

    /// Uses small limits, because reaching the real one takes over a million envelopes.
    #[test]
    fn law_logs_no_more_of_the_index_is_warmed_than_the_bound() {
        const LOG: LogId = LogId([3; 32]);
        let envelopes = 3 * LEAF_RECORDS as u64;
        let mut store = open();
        let changes = (1..=envelopes).map(|seq| append(LOG, seq));
        store.commit(changes.collect()).unwrap();
        let all = envelopes as usize * RECORD_BYTES;
        let warmed = |most| store.database.read(|it| warm(it, most)).unwrap();
        assert_eq!(warmed(all), all);
        assert_eq!(warmed(usize::MAX), all);
        let mut sizes = Vec::new();
        for most in (0..all).step_by(1_000) {
            let read = warmed(most);
            assert!(read <= most, "{read} of {most} bytes");
            sizes.push(read);
        }
        // The limit stops the preload, at a leaf boundary.
        sizes.dedup();
        assert!(sizes.len() >= 3 && sizes[0] == 0, "{sizes:?}");
    }
}
