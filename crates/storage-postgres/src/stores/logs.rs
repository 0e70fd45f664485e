//! The logs of groups and of held mail.
//!
//! A reconciliation reads an index many times, so the indexes of recently used logs are cached in
//! memory, at 40 bytes an envelope. Envelopes are read only when they are asked for.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ops::Range;

use overlane_core::store::StoreError;
use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_logs::{Change, Entry, EnvelopeId, LogId, LogStore, Row, shared_place};
use overlane_recon::{Fingerprint, Item, ItemSet, RECORD_BYTES, Record, Storage};

use super::table::{Table, checksum, damaged, verify};
use crate::database::column;
use crate::{Lease, Params, Writer};

/// The memory for cached indexes, beyond the one in use.
pub const INDEXES_CACHE_BYTES: usize = 64 * 1024 * 1024;

/// The fixed cost of a cached index, which also bounds their number.
const INDEX_OVERHEAD_BYTES: usize = 16 * 1024;

/// Entries that one query reads for an index.
const INDEX_PAGE: usize = 16_384;

/// Which of a node's two log stores to open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogsKind {
    /// Groups and their posts.
    Groups,
    /// Mail held for other nodes.
    Mail,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Order {
    Numbers,
    Names,
}

impl Order {
    fn item(self, seq: u64, id: EnvelopeId) -> Item {
        let seq = match self {
            Self::Numbers => seq,
            Self::Names => shared_place(&id),
        };
        Item { seq, id }
    }
}

/// A log store.
#[derive(Debug)]
pub struct PostgresLogs {
    writer: Writer,
    rows: Table,
    /// The table of entries, with its schema.
    entries: String,
    /// Each index, and when it was last used.
    indexes: BTreeMap<(LogId, Order), (ItemSet, u64)>,
    uses: u64,
}

impl Lease {
    /// Opens a log store.
    ///
    /// # Errors
    /// Those of [`writer`](Self::writer).
    pub fn logs(&self, kind: LogsKind) -> Result<PostgresLogs, StoreError> {
        let name = match kind {
            LogsKind::Groups => "groups",
            LogsKind::Mail => "mail",
        };
        let rows = format!("{name}_rows");
        Ok(PostgresLogs {
            writer: self.store_writer(name, &rows)?,
            rows: Table::named(&rows),
            entries: format!("overlane_node.{name}_entries"),
            indexes: BTreeMap::new(),
            uses: 0,
        })
    }
}

/// The key that an entry's checksums are bound to.
fn key(log: &LogId, seq: u64) -> Vec<u8> {
    [&log.0[..], &seq.to_be_bytes()].concat()
}

impl PostgresLogs {
    /// Every log that has an envelope, ascending.
    ///
    /// # Errors
    /// The database fails.
    pub fn logs(&mut self) -> Result<Vec<LogId>, StoreError> {
        let sql = format!("SELECT DISTINCT log FROM {} ORDER BY log", self.entries);
        let rows = self.writer.read(&sql, &[])?;
        rows.iter().map(|row| self.array(row).map(LogId)).collect()
    }

    /// Up to `most` entries from number `from` on, with their envelopes.
    ///
    /// # Errors
    /// The database fails, or a row is damaged.
    pub fn envelopes(
        &mut self,
        log: &LogId,
        from: u64,
        most: usize,
    ) -> Result<Vec<(Entry, Vec<u8>)>, StoreError> {
        let rows = self.select(", envelope, envelope_checksum", log, from..=u64::MAX, most)?;
        rows.iter().map(|row| self.decode_whole(log, row)).collect()
    }

    fn select(
        &mut self,
        more_columns: &str,
        log: &LogId,
        seqs: std::ops::RangeInclusive<u64>,
        most: usize,
    ) -> Result<Vec<crate::Row>, StoreError> {
        let sql = format!(
            "SELECT seq, entry, entry_checksum{more_columns} FROM {}
            WHERE log = $1 AND seq BETWEEN $2 AND $3 ORDER BY seq LIMIT $4",
            self.entries
        );
        let (from, to) = (seqs.start().to_be_bytes(), seqs.end().to_be_bytes());
        let most = i64::try_from(most).unwrap_or(i64::MAX);
        let params: Params<'_> = &[&&log.0[..], &&from[..], &&to[..], &most];
        self.writer.read(&sql, params)
    }

    /// The first column.
    fn array<const N: usize>(&self, row: &crate::Row) -> Result<[u8; N], StoreError> {
        let array = column::<&[u8]>(row, 0)?.try_into();
        array.map_err(|_| damaged(self.writer.place(), "a key has the wrong length"))
    }

    fn decode(&self, log: &LogId, row: &crate::Row) -> Result<Entry, StoreError> {
        let (seq, place) = (u64::from_be_bytes(self.array(row)?), self.writer.place());
        let bytes = column(row, 1)?;
        verify(place, &key(log, seq), bytes, column(row, 2)?)?;
        let entry = from_slice(bytes).map_err(|error| damaged(place, error))?;
        Ok(Entry { seq, ..entry })
    }

    fn decode_whole(&self, log: &LogId, row: &crate::Row) -> Result<(Entry, Vec<u8>), StoreError> {
        let (entry, envelope): (_, Vec<u8>) = (self.decode(log, row)?, column(row, 3)?);
        let key = key(log, entry.seq);
        verify(self.writer.place(), &key, &envelope, column(row, 4)?)?;
        Ok((entry, envelope))
    }

    fn cached_index(&mut self, log: &LogId, order: Order) -> Result<LogIndex<'_>, StoreError> {
        self.writer.check()?;
        if !self.indexes.contains_key(&(*log, order)) {
            self.evict();
            let set = self.load_index(log, order)?;
            self.indexes.insert((*log, order), (set, 0));
        }
        self.uses += 1;
        let (set, used) = self.indexes.entry((*log, order)).or_default();
        *used = self.uses;
        Ok(LogIndex(set))
    }

    fn load_index(&mut self, log: &LogId, order: Order) -> Result<ItemSet, StoreError> {
        let (mut set, mut from) = (ItemSet::new(), 0);
        loop {
            let page = self.entries(log, from, INDEX_PAGE)?;
            for entry in &page {
                let inserted = set.insert(order.item(entry.seq, entry.id));
                inserted.map_err(|error| damaged(self.writer.place(), error))?;
            }
            match page.get(INDEX_PAGE - 1) {
                Some(last) => from = last.seq.saturating_add(1),
                None => return Ok(set),
            }
        }
    }

    /// Drops the least recently used indexes until the rest fit.
    fn evict(&mut self) {
        let cost = |set: &ItemSet| INDEX_OVERHEAD_BYTES + set.len() * RECORD_BYTES;
        let mut bytes: usize = self.indexes.values().map(|(set, _)| cost(set)).sum();
        while bytes > INDEXES_CACHE_BYTES {
            let oldest = self.indexes.iter().min_by_key(|(_, (_, used))| *used);
            let Some((&key, (set, _))) = oldest else {
                return;
            };
            bytes -= cost(set);
            self.indexes.remove(&key);
        }
    }

    fn update_indexes(&mut self, change: &Change) {
        let (log, seq, id, is_append) = match change {
            Change::Append { log, entry, .. } => (*log, entry.seq, entry.id, true),
            Change::Remove { log, seq, id } => (*log, *seq, *id, false),
            Change::Row { .. } => return,
        };
        for order in [Order::Numbers, Order::Names] {
            match self.indexes.get_mut(&(log, order)) {
                // No entry has the reserved number.
                Some((set, _)) if is_append => _ = set.insert(order.item(seq, id)),
                Some((set, _)) => _ = set.remove(&order.item(seq, id)),
                None => {}
            }
        }
    }
}

impl LogStore for PostgresLogs {
    type Error = StoreError;
    type Index<'s> = LogIndex<'s>;

    fn index(&mut self, log: &LogId) -> Result<LogIndex<'_>, StoreError> {
        self.cached_index(log, Order::Numbers)
    }

    fn shared_index(&mut self, log: &LogId) -> Result<LogIndex<'_>, StoreError> {
        self.cached_index(log, Order::Names)
    }

    fn seq_of(&mut self, log: &LogId, id: &EnvelopeId) -> Result<Option<u64>, StoreError> {
        let sql = format!(
            "SELECT seq, entry, entry_checksum FROM {} WHERE log = $1 AND id = $2",
            self.entries
        );
        let rows = self.writer.read(&sql, &[&&log.0[..], &&id.0[..]])?;
        let entry = rows.first().map(|row| self.decode(log, row));
        Ok(entry.transpose()?.map(|entry| entry.seq))
    }

    fn entry(&mut self, log: &LogId, seq: u64) -> Result<Option<Entry>, StoreError> {
        let rows = self.select("", log, seq..=seq, 1)?;
        rows.first().map(|row| self.decode(log, row)).transpose()
    }

    fn envelope(&mut self, log: &LogId, seq: u64) -> Result<Option<Vec<u8>>, StoreError> {
        let rows = self.select(", envelope, envelope_checksum", log, seq..=seq, 1)?;
        let whole = rows.first().map(|row| self.decode_whole(log, row));
        Ok(whole.transpose()?.map(|(_, envelope)| envelope))
    }

    fn entries(&mut self, log: &LogId, from: u64, most: usize) -> Result<Vec<Entry>, StoreError> {
        let rows = self.select("", log, from..=u64::MAX, most)?;
        rows.iter().map(|row| self.decode(log, row)).collect()
    }

    fn rows(&mut self, prefix: &[u8]) -> Result<Vec<Row>, StoreError> {
        self.rows.rows(&mut self.writer, prefix)
    }

    fn rows_from(
        &mut self,
        prefix: &[u8],
        from: &[u8],
        most: usize,
    ) -> Result<Vec<Row>, StoreError> {
        self.rows.rows_from(&mut self.writer, prefix, from, most)
    }

    fn commit(&mut self, changes: Vec<Change>) -> Result<(), StoreError> {
        // Removing first and appending what is left has the effect of the changes in their order.
        let (mut appended, mut rows) = (BTreeMap::new(), Vec::new());
        let (mut removed_logs, mut removed_seqs) = (Vec::new(), Vec::new());
        for change in &changes {
            match change {
                Change::Append {
                    log,
                    entry,
                    envelope,
                } => _ = appended.insert((log, entry.seq), (entry, envelope)),
                Change::Remove { log, seq, .. } => {
                    appended.remove(&(log, *seq));
                    removed_logs.push(&log.0[..]);
                    removed_seqs.push(seq.to_be_bytes().to_vec());
                }
                Change::Row { key, value } => rows.push((&**key, value.as_deref())),
            }
        }
        let mut new = Columns::default();
        for ((log, _), (entry, envelope)) in appended {
            new.push(log, entry, envelope);
        }
        let table = &self.entries;
        // The subquery makes the planner look up each row by its whole key.
        let delete = format!(
            "DELETE FROM {table} WHERE ctid = ANY(ARRAY(
                SELECT (SELECT ctid FROM {table} WHERE log = gone.log AND seq = gone.seq)
                FROM unnest($1::bytea[], $2::bytea[]) AS gone (log, seq)))"
        );
        let insert = format!(
            "INSERT INTO {table} SELECT * FROM unnest($1::bytea[], $2::bytea[], $3::bytea[],
                $4::bytea[], $5::bigint[], $6::bytea[], $7::bigint[])"
        );
        let removed: Params<'_> = &[&removed_logs, &removed_seqs];
        let added: Params<'_> = &[
            &new.logs,
            &new.seqs,
            &new.ids,
            &new.entries,
            &new.entry_sums,
            &new.envelopes,
            &new.envelope_sums,
        ];
        let mut statements = Vec::new();
        statements.extend((!removed_logs.is_empty()).then_some((&*delete, removed)));
        statements.extend((!new.logs.is_empty()).then_some((&*insert, added)));
        self.rows.commit(&mut self.writer, rows, &statements)?;
        changes.iter().for_each(|it| self.update_indexes(it));
        Ok(())
    }

    fn maintain(&mut self) -> Result<bool, StoreError> {
        self.evict();
        Ok(false)
    }
}

/// New entries, column by column.
#[derive(Default)]
struct Columns<'a> {
    logs: Vec<&'a [u8]>,
    seqs: Vec<Vec<u8>>,
    ids: Vec<&'a [u8]>,
    entries: Vec<Vec<u8>>,
    entry_sums: Vec<i64>,
    envelopes: Vec<&'a [u8]>,
    envelope_sums: Vec<i64>,
}

impl<'a> Columns<'a> {
    fn push(&mut self, log: &'a LogId, entry: &'a Entry, envelope: &'a [u8]) {
        let (key, encoded) = (key(log, entry.seq), to_vec(entry));
        self.logs.push(&log.0);
        self.seqs.push(entry.seq.to_be_bytes().to_vec());
        self.ids.push(&entry.id.0);
        self.entry_sums.push(checksum(&key, &encoded));
        self.entries.push(encoded);
        self.envelopes.push(envelope);
        self.envelope_sums.push(checksum(&key, envelope));
    }
}

/// The index of one log in one order.
#[derive(Debug)]
pub struct LogIndex<'s>(&'s mut ItemSet);

impl Storage for LogIndex<'_> {
    type Error = StoreError;

    fn position(&mut self, bound: u64) -> Result<usize, StoreError> {
        infallible(self.0.position(bound))
    }

    fn seq_at(&mut self, position: usize) -> Result<Option<u64>, StoreError> {
        infallible(self.0.seq_at(position))
    }

    fn visit(
        &mut self,
        range: Range<usize>,
        each: &mut dyn FnMut(&[Record]),
    ) -> Result<(), StoreError> {
        infallible(self.0.visit(range, each))
    }

    fn fingerprint(&mut self, range: Range<usize>) -> Result<Fingerprint, StoreError> {
        infallible(self.0.fingerprint(range))
    }

    fn work_bytes(&self) -> u64 {
        self.0.work_bytes()
    }
}

fn infallible<T>(result: Result<T, Infallible>) -> Result<T, StoreError> {
    let Ok(value) = result;
    Ok(value)
}
