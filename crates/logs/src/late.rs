//! Evicts each author's envelopes in the order in which they were written, even if they arrived in another.
//!
//! Invariant: a log does not keep an envelope in place of a later one by the same author.
//!
//! An envelope is **late** if it arrives after one that it precedes. Late envelopes get a row in an index that is
//! sorted by [`Rank`], and so do those that a follower receives after a higher number of their author. The others are
//! in order by number. An author's oldest envelope is thus the first of those, or its first in the index. Envelopes
//! without a rank are evicted by number.
//!
//! | key | value |
//! |---|---|
//! | `B`, log, author | `[1, newest rank, newest evicted rank or null, highest number, has late envelopes]` |
//! | `L`, log, author, position (8), envelope | `[1]` |
//!
//! A stored rank is `[position, date]`.

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;
use overlane_core::wire::cbor::{Writer, from_slice, record, to_vec};

use super::bounds::{EVICTED_PER_CALL, RANKED_AUTHORS_MAX};
use super::id::{EnvelopeId, LogId};
use super::logs::{Closing, Logs};
use super::meta::key;
use super::output::LogsError;
use super::rules::Rules;
use super::store::{Entry, LogStore};

pub(super) const RANK_ROWS: u8 = b'B';
pub(super) const LATE_ROWS: u8 = b'L';

const ROW_VERSION: u64 = 1;

record! {
    /// An envelope's position among those of its author.
    ///
    /// `[position, date]`.
    #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
    #[doc(hidden)]
    pub struct Rank {
        /// It grows with each envelope, unless its author has lost its store or gone back in time.
        pub position: u64,
        /// Its date.
        pub written_ms: u64,
    }
}

record! {
    /// What a log knows of the order of one author's envelopes.
    #[derive(Debug, Clone, Copy)]
    pub(super) struct AuthorRanks: [ROW_VERSION else "rank row version"] {
        /// The last envelope that was not late.
        newest: Rank,
        /// The latest envelope that was evicted.
        evicted: Option<Rank>,
        /// The highest number that one has had.
        last_seq: u64,
        /// Whether the index may have rows of this author.
        has_late: bool,
        is_changed: bool [skip],
    }
}

impl Rank {
    /// Both fields must agree, so that neither a lost store nor a wrong clock alone makes new envelopes look old.
    pub fn precedes(self, other: Self) -> bool {
        self.position < other.position && self.written_ms <= other.written_ms
    }

    /// Whether `other` is this envelope or an earlier one.
    pub fn covers(self, other: Self) -> bool {
        other.position <= self.position && other.written_ms <= self.written_ms
    }
}

impl AuthorRanks {
    /// Its row's value, if that has changed since the last call.
    pub(super) fn changed_row(&mut self) -> Option<Vec<u8>> {
        std::mem::take(&mut self.is_changed).then(|| to_vec(&*self))
    }
}

impl<S: LogStore, R: Rules> Logs<S, R> {
    /// The rank of the last envelope by this author that the log has had, even if it is evicted.
    ///
    /// # Errors
    /// The store fails.
    #[doc(hidden)]
    pub fn newest_rank(&mut self, log: &LogId, author: &Did) -> Closing<Option<Rank>, S> {
        Ok(self.meta(log)?.ranks.get(author).map(|known| known.newest))
    }

    /// The authors that may have late envelopes.
    pub(super) fn late_authors(&mut self, log: &LogId) -> Closing<Vec<Did>, S> {
        let late = self
            .meta(log)?
            .ranks
            .iter()
            .filter(|(_, known)| known.has_late);
        Ok(late.map(|(author, _)| *author).collect())
    }

    /// The rank of an arriving envelope, if it is late.
    pub(super) fn late_rank(
        &mut self,
        log: &LogId,
        author: &Did,
        rank: Option<Rank>,
    ) -> Closing<Option<Rank>, S> {
        let known = self.meta(log)?.ranks.get(author);
        Ok(rank.filter(|rank| known.is_some_and(|known| rank.precedes(known.newest))))
    }

    /// The rank of a staged or durable envelope.
    pub(super) fn rank_of(&mut self, log: &LogId, entry: &Entry) -> Closing<Option<Rank>, S> {
        let envelope = self.envelope_of(log, entry.seq)?;
        Ok(envelope.and_then(|envelope| self.rules.rank(&envelope)))
    }

    /// Records the rank of an envelope that has just been staged.
    pub(super) fn note_rank(&mut self, log: &LogId, entry: &Entry, rank: Rank) -> Closing<(), S> {
        // A date in the future would make its author's next envelopes look late until then.
        let written_ms = rank.written_ms.min(self.latest_date_ms());
        let newest = Rank { written_ms, ..rank };
        let Some(known) = self.meta(log)?.ranks.get_mut(&entry.author) else {
            self.limit_ranked_authors(log)?;
            let known = AuthorRanks {
                newest,
                evicted: None,
                last_seq: entry.seq,
                has_late: false,
                is_changed: true,
            };
            self.meta(log)?.ranks.insert(entry.author, known);
            return Ok(());
        };
        known.is_changed = true;
        let is_late = rank.precedes(known.newest);
        if !is_late {
            known.newest = newest;
        }
        known.last_seq = known.last_seq.max(entry.seq);
        if !is_late && known.last_seq == entry.seq {
            return Ok(());
        }
        known.has_late = true;
        let row = late_key(log, entry, rank);
        let mut value = Writer::new();
        value.array(1).uint(ROW_VERSION);
        self.stage.row(row.clone(), Some(value.into_bytes()));
        self.stage.late.insert(row);
        Ok(())
    }

    /// Makes room for another author's ranks, by forgetting an author whose envelopes are all gone.
    fn limit_ranked_authors(&mut self, log: &LogId) -> Closing<(), S> {
        let meta = self.meta(log)?;
        if meta.ranks.len() < RANKED_AUTHORS_MAX {
            return Ok(());
        }
        let oldest = (meta.ranks.iter())
            .min_by_key(|(author, known)| (meta.has_entries(author), known.newest.written_ms));
        if let Some((&author, _)) = oldest {
            meta.ranks.remove(&author);
            self.stage.row(key(RANK_ROWS, log, &author.0), None);
        }
        Ok(())
    }

    /// Records that an author's envelope is evicted.
    pub(super) fn note_evicted_rank(
        &mut self,
        log: &LogId,
        author: &Did,
        envelope: &[u8],
    ) -> Closing<(), S> {
        let rank = self.rules.rank(envelope);
        if let Some((known, rank)) = self.meta(log)?.ranks.get_mut(author).zip(rank)
            && known.evicted.is_none_or(|evicted| !rank.precedes(evicted))
        {
            (known.evicted, known.is_changed) = (Some(rank), true);
        }
        Ok(())
    }

    /// Takes an envelope that is about to be deleted out of the index.
    pub(super) fn unindex(&mut self, log: &LogId, entry: &Entry) -> Closing<(), S> {
        if let Some(row) = self.late_row(log, entry)? {
            self.delete_late_row(row);
        }
        Ok(())
    }

    /// Whether an envelope is in the index.
    pub(super) fn is_indexed(&mut self, log: &LogId, entry: &Entry) -> Closing<bool, S> {
        let Some(row) = self.late_row(log, entry)? else {
            return Ok(false);
        };
        Ok(self.stage.late.contains(&row)
            || !self.store.rows(&row).map_err(LogsError::Store)?.is_empty())
    }

    /// An author's oldest envelope, given its first one outside the index.
    pub(super) fn oldest_written(
        &mut self,
        log: &LogId,
        author: &Did,
        first: Option<Entry>,
    ) -> Closing<Option<Entry>, S> {
        let late = self.first_late(log, author)?;
        let Some((first, late)) = first.zip(late) else {
            return Ok(first.or(late));
        };
        let (first_rank, late_rank) = (self.rank_of(log, &first)?, self.rank_of(log, &late)?);
        let is_late_older = precedes(late_rank, first_rank)
            || late.seq < first.seq && !precedes(first_rank, late_rank);
        Ok(Some(if is_late_older { late } else { first }))
    }

    /// Evicts a batch of the late envelopes that precede an evicted one, except those with the numbers in `spared`.
    /// Returns whether there may be more.
    pub(super) fn evict_outlived(&mut self, log: &LogId, spared: &[u64]) -> Closing<bool, S> {
        let ranks = self.meta(log)?.ranks.iter();
        let authors = ranks.filter(|(_, known)| known.has_late);
        let authors = authors.filter_map(|(author, known)| Some((*author, known.evicted?)));
        let mut budget = EVICTED_PER_CALL;
        for (author, evicted) in authors.collect::<Vec<_>>() {
            while let Some(late) = self.first_late(log, &author)?
                && !spared.contains(&late.seq)
                && precedes(self.rank_of(log, &late)?, Some(evicted))
            {
                self.let_go(log, &late, true)?;
                budget -= 1;
                if budget == 0 {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// The key of an envelope's row in the index, if it can have one.
    fn late_row(&mut self, log: &LogId, entry: &Entry) -> Closing<Option<Vec<u8>>, S> {
        if !self.has_late(log, &entry.author)? {
            return Ok(None);
        }
        Ok(self
            .rank_of(log, entry)?
            .map(|rank| late_key(log, entry, rank)))
    }

    fn has_late(&mut self, log: &LogId, author: &Did) -> Closing<bool, S> {
        let known = self.meta(log)?.ranks.get(author);
        Ok(known.is_some_and(|known| known.has_late))
    }

    /// An author's first envelope in the index, taking staged changes into account.
    fn first_late(&mut self, log: &LogId, author: &Did) -> Closing<Option<Entry>, S> {
        if !self.has_late(log, author)? {
            return Ok(None);
        }
        let prefix = key(LATE_ROWS, log, &author.0);
        let staged = self.stage.late.range(prefix.clone()..).next();
        let staged = staged.filter(|row| row.starts_with(&prefix)).cloned();
        let stored = self.first_stored_late(log, &prefix)?;
        if let Some(row) = staged.into_iter().chain(stored).min() {
            return self.entry_of_late_row(log, &row);
        }
        if let Some(known) = self.meta(log)?.ranks.get_mut(author) {
            (known.has_late, known.is_changed) = (false, true);
        }
        Ok(None)
    }

    /// The first durable row with this prefix whose envelope is still there.
    fn first_stored_late(&mut self, log: &LogId, prefix: &[u8]) -> Closing<Option<Vec<u8>>, S> {
        loop {
            let from = self.stage.late_from.get(prefix);
            let rows = (self.store).rows_from(prefix, from.map_or(prefix, Vec::as_slice), 1);
            let Some((mut row, _)) = rows.map_err(LogsError::Store)?.pop() else {
                return Ok(None);
            };
            if self.entry_of_late_row(log, &row)?.is_some() {
                return Ok(Some(row));
            }
            // Its envelope is evicted in this transaction, or was lost in a repair.
            self.delete_late_row(row.clone());
            row.push(0);
            self.stage.late_from.insert(prefix.to_vec(), row);
        }
    }

    fn entry_of_late_row(&mut self, log: &LogId, row: &[u8]) -> Closing<Option<Entry>, S> {
        let id: Option<EnvelopeId> = row.last_chunk().copied().map(overlane_recon::Id);
        self.entry_of(log, &id.ok_or(LogsError::Corrupt { log: *log })?)
    }

    fn delete_late_row(&mut self, row: Vec<u8>) {
        self.stage.late.remove(&row);
        self.stage.row(row, None);
    }

    pub(super) fn load_ranks(&mut self, log: &LogId) -> Closing<OrderedMap<Did, AuthorRanks>, S> {
        let rows = self.store.rows(&key(RANK_ROWS, log, &[]));
        let mut ranks = OrderedMap::new();
        for (row, value) in rows.map_err(LogsError::Store)? {
            let read = row.last_chunk().zip(from_slice(&value).ok());
            let (author, known) = read.ok_or(LogsError::Corrupt { log: *log })?;
            ranks.insert(Did(*author), known);
        }
        Ok(ranks)
    }
}

/// Whether two envelopes of one author both have a rank, and the first was written before the second.
pub(super) fn precedes(first: Option<Rank>, second: Option<Rank>) -> bool {
    first
        .zip(second)
        .is_some_and(|(first, second)| first.precedes(second))
}

pub(super) fn late_key(log: &LogId, entry: &Entry, rank: Rank) -> Vec<u8> {
    let mut row = key(LATE_ROWS, log, &entry.author.0);
    row.extend_from_slice(&rank.position.to_be_bytes());
    row.extend_from_slice(&entry.id.0);
    row
}
