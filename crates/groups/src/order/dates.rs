//! Finds the first post of a given date or later, without reading the older ones.
//!
//! Authors date their own posts, so a log is not sorted by date. Each **block** of places in the log therefore gets a
//! row with its newest date, once the order has passed it.
//!
//! Invariant: no post in a block is newer than its row. A block without a row is read.

use std::ops::Range;

use overlane_core::group::StoredPost;
use overlane_core::identity::CLOCK_SKEW_MS;
use overlane_core::ordered::OrderedMap;
use overlane_logs::{AnyLogs, Entry, LogId, LogStore, LogsError, Wanted};

use super::pass::{Arrival, Passed};
use super::rows::RowChange;
use crate::rows::{DATE_ROWS, key};
use crate::{Groups, Now};

const ROW_VERSION: u8 = 1;

/// The places in a block. A search reads at most this many older posts.
const BLOCK_POSTS: u64 = 256;

/// The most rows of evicted blocks that one maintenance deletes per log.
const PRUNED_BLOCKS_MAX: usize = 1_024;

/// The block that the order has reached, which has no row yet.
#[derive(Debug)]
pub(super) struct OpenBlock {
    block: u64,
    newest_ms: u64,
    /// An earlier run has stored the posts below this place, so `newest_ms` leaves them out.
    seen_from: u64,
}

impl OpenBlock {
    /// The open block of an order that has scanned the places below this one.
    pub(super) fn resume(scanned: u64) -> Self {
        Self {
            block: scanned.saturating_sub(1) / BLOCK_POSTS,
            newest_ms: 0,
            seen_from: scanned,
        }
    }

    /// Records a post's date, and returns the change of a row that it causes.
    pub(super) fn note(
        &mut self,
        store: &mut AnyLogs,
        log: &LogId,
        arrival: &Arrival,
    ) -> Passed<Option<RowChange>> {
        let block = arrival.seq / BLOCK_POSTS;
        if block < self.block {
            // A follower has filled an old hole, and that block's row may be too low.
            return Ok(Some((row_key(log, block), None)));
        }
        if block == self.block {
            self.newest_ms = self.newest_ms.max(arrival.written_ms);
            return Ok(None);
        }
        let next = Self {
            block,
            newest_ms: arrival.written_ms,
            seen_from: 0,
        };
        let mut closed = std::mem::replace(self, next);
        for entry in entries_in(store, log, closed.block * BLOCK_POSTS..closed.seen_from)? {
            closed.newest_ms = closed.newest_ms.max(date_of(store, log, &entry)?);
        }
        let value = [&[ROW_VERSION][..], &closed.newest_ms.to_be_bytes()].concat();
        Ok(Some((row_key(log, closed.block), Some(value))))
    }
}

impl Groups {
    /// The place of the first stored post that was written at this time or later.
    pub(super) fn first_seq_since(
        &mut self,
        log: &LogId,
        since_ms: u64,
        now: Now,
    ) -> Passed<Option<u64>> {
        let rows = self.logs.store().rows(&key(DATE_ROWS, log, &[]));
        let rows = rows.map_err(LogsError::Store)?;
        let newest: OrderedMap<u64, u64> = rows
            .iter()
            .filter_map(|(row, value)| Some((block_of(row)?, newest_of(value)?)))
            .collect();
        let scanned = self.groups.get(log).map_or(0, |group| group.order.scanned);
        let open_block = OpenBlock::resume(scanned).block;
        let mut has_searched_arrivals = false;
        let mut from = 0;
        loop {
            while newest
                .get(&(from / BLOCK_POSTS))
                .is_some_and(|newest_ms| *newest_ms < since_ms)
            {
                from = block_end(from);
            }
            let first = self.logs.store().entries(log, from, 1);
            let Some(first) = first.map_err(LogsError::Store)?.pop() else {
                return Ok(None);
            };
            let block = first.seq / BLOCK_POSTS;
            if first.seq >= block_end(from) {
                // The blocks in between are evicted.
                from = first.seq;
            } else if block < open_block && !newest.contains_key(&block) && !has_searched_arrivals {
                // Releases before 0.13.0 wrote no rows, so many blocks may lack one.
                has_searched_arrivals = true;
                from = from.max(self.first_arrival_since(log, since_ms, now)?);
            } else {
                for entry in entries_in(self.logs.store(), log, from..block_end(from))? {
                    if date_of(self.logs.store(), log, &entry)? >= since_ms {
                        return Ok(Some(entry.seq));
                    }
                }
                from = block_end(from);
            }
        }
    }

    /// The lowest place that a post of this time can have, judged by the times of arrival.
    fn first_arrival_since(&mut self, log: &LogId, since_ms: u64, now: Now) -> Passed<u64> {
        // An author whose clock is ahead dates a post after its arrival here.
        let age_ms = now.wall_ms.saturating_sub(since_ms);
        let wanted = Wanted::Recent {
            after: None,
            age_ms: age_ms.saturating_add(CLOCK_SKEW_MS),
            from: 0,
        };
        let located = self.logs.locate(log, &self.did, wanted, now.wall_ms)?;
        Ok(located.start.seq)
    }

    /// Deletes the rows of the blocks before the oldest stored post.
    pub(super) fn prune_dates(&mut self, log: &LogId) -> Passed<()> {
        let store = self.logs.store();
        let first = store.entries(log, 0, 1).map_err(LogsError::Store)?.pop();
        let first_block = first.map_or(u64::MAX, |entry| entry.seq / BLOCK_POSTS);
        let prefix = key(DATE_ROWS, log, &[]);
        // The first row usually shows that there is nothing to delete.
        for most in [1, PRUNED_BLOCKS_MAX] {
            let rows = self.logs.store().rows_from(&prefix, &prefix, most);
            let mut rows = rows.map_err(LogsError::Store)?;
            rows.retain(|(row, _)| block_of(row).is_some_and(|block| block < first_block));
            if rows.is_empty() {
                break;
            }
            for (row, _) in rows {
                self.logs.put_row(row, None);
            }
        }
        Ok(())
    }
}

fn row_key(log: &LogId, block: u64) -> Vec<u8> {
    key(DATE_ROWS, log, &block.to_be_bytes())
}

fn block_of(row: &[u8]) -> Option<u64> {
    row.last_chunk().copied().map(u64::from_be_bytes)
}

fn newest_of(value: &[u8]) -> Option<u64> {
    let date = value.strip_prefix(&[ROW_VERSION])?;
    date.try_into().ok().map(u64::from_be_bytes)
}

/// The first place of the block after that of `seq`.
fn block_end(seq: u64) -> u64 {
    (seq / BLOCK_POSTS + 1).saturating_mul(BLOCK_POSTS)
}

/// The stored posts at these places, which lie in one block.
fn entries_in(store: &mut AnyLogs, log: &LogId, seqs: Range<u64>) -> Passed<Vec<Entry>> {
    if seqs.is_empty() {
        return Ok(Vec::new());
    }
    let most = (seqs.end - seqs.start).min(BLOCK_POSTS) as usize;
    let entries = store.entries(log, seqs.start, most);
    let mut entries = entries.map_err(LogsError::Store)?;
    entries.retain(|entry| entry.seq < seqs.end);
    Ok(entries)
}

/// The date that readers see.
fn date_of(store: &mut AnyLogs, log: &LogId, entry: &Entry) -> Passed<u64> {
    let envelope = store.envelope(log, entry.seq).map_err(LogsError::Store)?;
    let envelope = envelope.unwrap_or_default();
    Ok(StoredPost::read(&envelope).map_or(entry.stored_ms, |post| post.written_ms()))
}
