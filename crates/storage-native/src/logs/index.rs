//! One log's index in one order, which reconciliation reads leaf by leaf without loading envelopes.
//!
//! A leaf is read only when one of its records is needed. A cached fingerprint avoids reading the
//! leaves of its range, until that range changes.

use std::ops::Range;

use overlane_core::store::StoreError;
use overlane_logs::LogId;
use overlane_recon::{Fingerprint, RECORD_BYTES, Record, Storage, fingerprint, record_seq};

use super::directory::Directory;
use super::order::{Order, TOP_RECORD, floor};
use super::recent::Unfiled;
use crate::database::{Database, ReadOnlyBytes};

/// A snapshot of one log's committed index.
pub struct LogIndex<'s> {
    log: LogId,
    order: Order,
    database: &'s Database,
    leaves: ReadOnlyBytes,
    directory: &'s mut Directory,
    unfiled: &'s Unfiled,
    work_bytes: u64,
    rows_read: u64,
}

impl<'s> LogIndex<'s> {
    pub(super) fn new(
        (log, order): (LogId, Order),
        database: &'s Database,
        leaves: ReadOnlyBytes,
        directory: &'s mut Directory,
        unfiled: &'s Unfiled,
    ) -> Self {
        Self {
            log,
            order,
            database,
            leaves,
            directory,
            unfiled,
            work_bytes: 0,
            rows_read: 0,
        }
    }

    /// Rows of the database that were read through this index.
    pub fn rows_read(&self) -> u64 {
        self.rows_read
    }

    /// Passes a leaf's records and the unfiled changes to `read`.
    fn leaf<T>(
        &mut self,
        lower: &Record,
        read: impl FnOnce(&[Record], &Unfiled) -> T,
    ) -> Result<T, StoreError> {
        self.rows_read += 1;
        let leaf = self.leaves.get(&self.order.key(&self.log, lower)[..]);
        let leaf = leaf.map_err(|error| self.database.named(&error.into()))?;
        let leaf = leaf.ok_or_else(|| self.damaged(lower, "is missing"))?;
        Ok(read(leaf.value().as_chunks().0, self.unfiled))
    }

    fn damaged(&self, lower: &Record, what: &str) -> StoreError {
        let (log, place) = (self.log, record_seq(lower));
        let cause = format!("leaf {place} of log {log}, by {:?}, {what}", self.order);
        self.database.damaged(&cause)
    }

    fn record_at(&mut self, position: usize) -> Result<Option<Record>, StoreError> {
        let mut found = None;
        let one = position..position.saturating_add(1);
        self.visit(one, &mut |records| found = records.first().copied())?;
        Ok(found)
    }
}

impl Storage for LogIndex<'_> {
    type Error = StoreError;

    fn position(&mut self, bound: u64) -> Result<usize, StoreError> {
        let bound = floor(bound);
        let Some((lower, before)) = self.directory.leaf_of(&bound) else {
            return Ok(self.unfiled.below(&bound, 0));
        };
        self.work_bytes += RECORD_BYTES as u64;
        self.leaf(&lower, |records, unfiled| {
            unfiled.below(&bound, before + records.partition_point(|it| *it < bound))
        })
    }

    fn seq_at(&mut self, position: usize) -> Result<Option<u64>, StoreError> {
        let record = self.record_at(position)?;
        Ok(record.as_ref().map(record_seq))
    }

    fn visit(
        &mut self,
        range: Range<usize>,
        each: &mut dyn FnMut(&[Record]),
    ) -> Result<(), StoreError> {
        self.work_bytes += (range.len() * RECORD_BYTES) as u64;
        // A new log may be wholly in the write-ahead log.
        if self.directory.len() == 0 {
            let added = self.unfiled.added();
            if let Some(asked @ [_, ..]) = added.get(range.start..range.end.min(added.len())) {
                each(asked);
            }
            return Ok(());
        }
        let mut position = range.start;
        while position < range.end {
            let Some(span) = self.directory.span_at(position, self.unfiled) else {
                return Ok(());
            };
            let (mut at, mut read) = (span.before, 0);
            self.leaf(&span.leaf, |records, unfiled| {
                unfiled.merge((&span.lower, &span.upper), records, |run| {
                    let to = run.len().min(range.end.saturating_sub(at));
                    let asked = run.get(position.saturating_sub(at)..to);
                    if let Some(asked @ [_, ..]) = asked {
                        each(asked);
                        read += asked.len();
                    }
                    at += run.len();
                });
            })?;
            if read == 0 {
                return Err(self.damaged(&span.leaf, "has fewer records than its directory lists"));
            }
            position += read;
        }
        Ok(())
    }

    fn fingerprint(&mut self, range: Range<usize>) -> Result<Fingerprint, StoreError> {
        let len = self.unfiled.below(&TOP_RECORD, self.directory.len());
        let range = range.start..range.end.min(len);
        if !Directory::keeps(&range) {
            return fingerprint::of_range(self, range);
        }
        let first = self.record_at(range.start)?;
        if let Some(first) = &first
            && let Some(kept) = self.directory.kept(first, &range)
        {
            return Ok(kept);
        }
        let fresh = fingerprint::of_range(self, range.clone())?;
        let last = self.record_at(range.end - 1)?;
        if let (Some(first), Some(last)) = (first, last) {
            self.directory.keep(first, last, &range, fresh);
        }
        Ok(fresh)
    }

    fn work_bytes(&self) -> u64 {
        self.work_bytes
    }
}

impl std::fmt::Debug for LogIndex<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut shown = f.debug_struct("LogIndex");
        shown.field("log", &self.log).finish_non_exhaustive()
    }
}
