//! A write buffer for the name index of large logs.
//!
//! Names are hashes, so each name in a batch lands on a different page and leaf. Indexing 64 small
//! envelopes directly would rewrite most of a megabyte. A transaction instead writes its **recent**
//! names as one row, and thousands are later **filed** (merged into the index) together.
//!
//! Invariants:
//!
//! - **Recent is durable.** A row is written in the same transaction as its envelopes, and deleted
//!   in the one that files it.
//! - **Few are recent.** After any transaction there are at most [`RECENT_NAMES_MAX`], and small
//!   logs have none.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use overlane_logs::{EnvelopeId, LogId};
use overlane_recon::{Id, Record, record_id, record_seq};
use redb::{ReadTransaction, ReadableTable, TableDefinition, WriteTransaction};

use super::order::{Order, record};
use super::{NAMES, named, numbered};
use crate::database::Bytes;
use crate::mutant::broken;

pub(super) const RECENT: Bytes = TableDefinition::new("recent-names");

/// The maximum number of buffered name additions and removals across all logs. Above it, those of
/// the log with the most are merged into its index.
pub const RECENT_NAMES_MAX: usize = 8_192;

/// The number of envelopes from which a log's names are buffered. A smaller log, such as any inbox,
/// occupies few pages anyway.
pub const LARGE_LOG_ENVELOPES: usize = 2_048;

/// The number that marks a removed name in a row. No envelope has it.
const GONE: u64 = 0;

/// A name and its new number, or `None` if it is removed.
pub(super) type NameChange = (EnvelopeId, Option<u64>);

/// The recent names of all logs.
#[derive(Debug)]
pub(super) struct Recent {
    logs: BTreeMap<LogId, OfLog>,
    /// [`RECENT_NAMES_MAX`], except in tests.
    pub(super) most: usize,
    /// [`LARGE_LOG_ENVELOPES`], except in tests.
    pub(super) large: usize,
}

#[derive(Debug, Default)]
struct OfLog {
    names: BTreeMap<EnvelopeId, Name>,
    /// The number of records in its rows. A name that was added and removed has two.
    written: usize,
    /// Derived from `names` when a query first needs it.
    unfiled: OnceLock<Unfiled>,
}

/// The current state of a recent name.
#[derive(Debug, Clone, Copy)]
pub(super) struct Name {
    seq: Option<u64>,
    /// Whether the leaves have it.
    filed: bool,
}

impl Recent {
    /// Loads the recent names from their rows.
    pub(super) fn read(transaction: &ReadTransaction) -> Result<Self, redb::Error> {
        let mut this = Self {
            logs: BTreeMap::new(),
            most: RECENT_NAMES_MAX,
            large: LARGE_LOG_ENVELOPES,
        };
        let filed = transaction.open_table(NAMES)?;
        for row in transaction.open_table(RECENT)?.iter()? {
            let (key, value) = row?;
            let log = key.value().first_chunk().copied().map(LogId);
            let (Some(log), (records, [])) = (log, value.value().as_chunks()) else {
                return Err(redb::Error::Corrupted(
                    "cannot decode the recent index entries".into(),
                ));
            };
            let seq = |record| Some(record_seq(record)).filter(|seq| *seq != GONE);
            let namings = records.iter().map(|it| (Id(*record_id(it)), seq(it)));
            this.take_over(log, look_up(&filed, &log, namings)?);
        }
        Ok(this)
    }

    /// The number of unfiled additions and removals.
    pub(super) fn len(&self) -> usize {
        self.logs.values().map(|it| it.written).sum()
    }

    /// The number of a recent name, or `Some(None)` if it was removed.
    pub(super) fn seq_of(&self, log: &LogId, id: &EnvelopeId) -> Option<Option<u64>> {
        Some(self.logs.get(log)?.names.get(id)?.seq)
    }

    /// A log's unfiled names, ascending.
    pub(super) fn namings(&self, log: &LogId) -> impl Iterator<Item = NameChange> {
        self.names(log).map(|(id, name)| (*id, name.seq))
    }

    /// The difference between a log's name leaves and its current names.
    pub(super) fn unfiled(&self, log: &LogId) -> &Unfiled {
        let of_log = self.logs.get(log);
        of_log.map_or(Unfiled::NONE, |it| {
            it.unfiled.get_or_init(|| self.sort_out(log))
        })
    }

    fn sort_out(&self, log: &LogId) -> Unfiled {
        let mut unfiled = Unfiled::default();
        for (id, name) in self.names(log) {
            match (name.filed, name.seq) {
                (false, Some(_)) => unfiled.added_records.push(Order::by_name(id)),
                (true, None) => unfiled.went.push(Order::by_name(id)),
                _ => {}
            }
        }
        unfiled
    }

    /// The logs whose names a transaction must file, given its changes and each log's size before
    /// it.
    pub(super) fn due(
        &self,
        changes: &BTreeMap<LogId, Vec<NameChange>>,
        envelopes: impl Fn(&LogId) -> usize,
    ) -> BTreeSet<LogId> {
        let mut due = BTreeSet::new();
        let mut late: BTreeMap<_, _> = self.logs.iter().map(|it| (*it.0, it.1.written)).collect();
        for (log, namings) in changes {
            let leaving = namings.iter().filter(|it| it.1.is_none()).count();
            if envelopes(log).saturating_sub(leaving) < self.large {
                late.remove(log);
                due.insert(*log);
            } else {
                *late.entry(*log).or_default() += namings.len();
            }
        }
        while late.values().sum::<usize>() > self.most
            && let Some((&log, _)) = late.iter().max_by_key(|it| it.1)
        {
            late.remove(&log);
            due.insert(log);
        }
        due
    }

    /// Writes a row. Pass the result to [`take_over`](Self::take_over) once it is durable.
    pub(super) fn write(
        &self,
        transaction: &WriteTransaction,
        log: &LogId,
        namings: &[NameChange],
    ) -> Result<Vec<(EnvelopeId, Name)>, redb::Error> {
        let records = namings.iter();
        let records = records.map(|(id, seq)| record(seq.unwrap_or(GONE), &id.0));
        let records: Vec<Record> = records.collect();
        let before = self.logs.get(log).map_or(0, |it| it.written);
        if !broken!(RecentInMemory) {
            let mut rows = transaction.open_table(RECENT)?;
            rows.insert(&numbered(log, before as u64)[..], records.as_flattened())?;
        }
        let filed = transaction.open_table(NAMES)?;
        look_up(&filed, log, namings.iter().copied())
    }

    /// Deletes the rows of a log that is being filed. Call [`forget`](Self::forget) once that is
    /// durable.
    pub(super) fn erase(
        &self,
        transaction: &WriteTransaction,
        log: &LogId,
    ) -> Result<(), redb::Error> {
        if self.logs.contains_key(log) && !broken!(RecentStays) {
            let (from, to) = (numbered(log, 0), numbered(log, u64::MAX));
            let mut rows = transaction.open_table(RECENT)?;
            rows.retain_in(&from[..]..=&to[..], |_, _| false)?;
        }
        Ok(())
    }

    pub(super) fn take_over(&mut self, log: LogId, names: Vec<(EnvelopeId, Name)>) {
        let log = self.logs.entry(log).or_default();
        log.written += names.len();
        log.names.extend(names);
        log.unfiled.take();
    }

    pub(super) fn forget(&mut self, log: &LogId) {
        self.logs.remove(log);
    }

    fn names(&self, log: &LogId) -> impl Iterator<Item = (&EnvelopeId, &Name)> {
        self.logs.get(log).into_iter().flat_map(|it| &it.names)
    }
}

/// Looks up which of these names are already filed.
fn look_up(
    filed: &impl ReadableTable<&'static [u8], &'static [u8]>,
    log: &LogId,
    namings: impl Iterator<Item = NameChange>,
) -> Result<Vec<(EnvelopeId, Name)>, redb::Error> {
    let look_up = |(id, seq)| {
        let filed = filed.get(&named(log, &id)[..])?.is_some();
        Ok((id, Name { seq, filed }))
    };
    namings.map(look_up).collect()
}

/// How an index differs from its leaves.
#[derive(Debug, Clone, Default)]
pub(super) struct Unfiled {
    /// Added records that are in no leaf yet, ascending.
    added_records: Vec<Record>,
    /// Removed records that are still in a leaf, ascending.
    went: Vec<Record>,
}

impl Unfiled {
    pub(super) const NONE: &Self = &Self {
        added_records: Vec::new(),
        went: Vec::new(),
    };

    /// Adds a record that the index lacks, or removes one that it has.
    pub(super) fn apply(&mut self, record: Record, is_added: bool) {
        let (same, opposite) = if is_added {
            (&mut self.added_records, &mut self.went)
        } else {
            (&mut self.went, &mut self.added_records)
        };
        if let Ok(at) = opposite.binary_search(&record) {
            opposite.remove(at);
        } else if let Err(at) = same.binary_search(&record) {
            same.insert(at, record);
        }
    }

    /// The records of an index that has no leaves.
    pub(super) fn added(&self) -> &[Record] {
        &self.added_records
    }

    /// The number of index records below `bound`, given that the leaves have `filed` of them.
    pub(super) fn below(&self, bound: &Record, filed: usize) -> usize {
        let (added_records, went) = (
            split(&self.added_records, bound).0,
            split(&self.went, bound).0,
        );
        (filed + added_records.len()).saturating_sub(went.len())
    }

    /// Passes the records from `lower` up to `upper` to `each` in runs, merging `leaf` with the
    /// unfiled changes. The number of runs is bounded by the leaf's size, however many names an
    /// attacker aims at it.
    pub(super) fn merge(
        &self,
        (lower, upper): (&Record, &Record),
        mut leaf: &[Record],
        mut each: impl FnMut(&[Record]),
    ) {
        let within = |records| split(split(records, upper).0, lower).1;
        let (mut added_records, mut went) = (within(&self.added_records), within(&self.went));
        while let Some((first, rest)) = leaf.split_first() {
            let (before, stay);
            (before, added_records) = split(added_records, first);
            each(before);
            if went.first() == Some(first) {
                (leaf, went) = (rest, went.get(1..).unwrap_or_default());
                continue;
            }
            let next = added_records.first().into_iter().chain(went.first()).min();
            let more = next.map_or(rest, |next| split(rest, next).0);
            (stay, leaf) = leaf.split_at(1 + more.len());
            each(stay);
        }
        each(added_records);
    }
}

/// The records below a bound, and the others.
fn split<'r>(records: &'r [Record], bound: &Record) -> (&'r [Record], &'r [Record]) {
    records.split_at(records.partition_point(|it| it < bound))
}
