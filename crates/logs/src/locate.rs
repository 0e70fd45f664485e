//! Finds the number at which a peer's range of a log begins, so that its reconciliations can skip the lower ones.

use crate::id::optional_envelope_id;
use std::ops::Range;

use overlane_core::Did;
use overlane_core::identity::CLOCK_SKEW_MS;
use overlane_core::ordered::OrderedMap;
use overlane_core::wire::cbor::record;
use overlane_recon::Storage;
use overlane_recon::bounds::TOP;

use super::bounds::{
    FRAME_WORK_BYTES, LOCATE_BACK_ENTRIES, LOCATE_BYTES_MAX, LOCATE_ENTRIES_MAX, NUMBER_MAX,
};
use super::id::{EnvelopeId, LogId};
use super::late::{Rank, late_key};
use super::logs::{Closing, Logs};
use super::meta::HANDOFF_SLOT;
use super::output::LogsError;
use super::rules::Rules;
use super::store::{Entry, LogStore};

/// The entries that a search reads at a time.
const PAGE: usize = 256;

record! {
    /// A point between two numbers of a holder's log. The holder can tell from it whether it has lost envelopes since.
    ///
    /// `[number, stored_ms]`.
    #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
    #[doc(hidden)]
    pub struct Bookmark {
        /// The number after the point.
        pub seq: u64,
        /// When the holder stored its last envelope before the point, by its store's time, or zero if it has none.
        pub stored_ms: u64,
    }
    check(|bookmark| bookmark.seq <= NUMBER_MAX) else "bookmark"
}

record! {
    /// Describes the start of a range.
    ///
    /// `[0, entries, bytes]`, `[1, ID or null, age_ms, number]` or `[2, bookmark]`.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    #[doc(hidden)]
    pub enum Wanted else "start of a range" {
        /// The newest envelopes, within both limits.
        Last { entries: u64, bytes: u64 } = 0,
        /// The envelopes behind `after`, or else those of the last `age_ms`. The search resumes at the number `from`.
        Recent {
            after: Option<EnvelopeId> [via optional_envelope_id],
            age_ms: u64,
            from: u64,
        } = 1,
        /// The envelopes behind an earlier answer, and those that have taken lower numbers since a restore.
        After(Bookmark) = 2,
    }
}

record! {
    /// The range of a holder's log that a peer wants.
    ///
    /// `[start, end, ID or null, age_ms, is final]`.
    #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
    #[doc(hidden)]
    pub struct Located {
        pub start: Bookmark,
        /// The end of the log.
        pub end: Bookmark,
        /// The first envelope in the range.
        pub first: Option<EnvelopeId> [via optional_envelope_id],
        /// How long ago that was written.
        pub age_ms: u64,
        /// If not, the search has reached a limit, and can resume at `start`.
        pub is_final: bool,
    }
}

impl<S: LogStore, R: Rules> Logs<S, R> {
    /// Finds a range for a peer that has access to the log, and charges the work to it.
    ///
    /// # Errors
    /// The store fails.
    #[doc(hidden)]
    pub fn locate(
        &mut self,
        log: &LogId,
        peer: &Did,
        wanted: Wanted,
        now_ms: u64,
    ) -> Closing<Located, S> {
        self.locate_after(log, peer, wanted, None, now_ms)
    }

    /// Like [`locate`](Self::locate), for a peer that knows each author's last envelope before its range. A search by
    /// time then passes only those and their predecessors, and so no envelope that its author has handed in late.
    ///
    /// # Errors
    /// The store fails.
    #[doc(hidden)]
    pub fn locate_after(
        &mut self,
        log: &LogId,
        peer: &Did,
        wanted: Wanted,
        history: Option<&OrderedMap<Did, Rank>>,
        now_ms: u64,
    ) -> Closing<Located, S> {
        if self.charge(peer, log, None, now_ms).is_err() {
            return Ok(Located::default());
        }
        let stamp_ms = self.stamp_ms(now_ms);
        // Staged envelopes may yet be lost, so they are behind the end.
        let staged = self.stage.first(log).map(|entry| entry.seq);
        let end_seq = staged.unwrap_or(self.meta(log)?.next_seq);
        let mut search = Search {
            late_authors: self.late_authors(log)?,
            history,
            store: &mut self.store,
            rules: &self.rules,
            log,
            end_seq,
            read_entries: 0,
            read_bytes: 0,
            is_final: true,
        };
        let located = search.run(wanted, stamp_ms, now_ms);
        let work_bytes = search.read_bytes + search.read_entries as u64 * FRAME_WORK_BYTES;
        if let Ok(peer) = self.peer(peer) {
            peer.budget.charge(work_bytes, 0);
        }
        located.map_err(|error| self.close(LogsError::Store(error)))
    }

    /// What this node wants of a peer's log if it has everything up to its own last envelope.
    ///
    /// # Errors
    /// The store fails.
    #[doc(hidden)]
    pub fn wanted_next(&mut self, log: &LogId, from: u64, now_ms: u64) -> Closing<Wanted, S> {
        let last = before(&mut self.store, log, TOP).map_err(LogsError::Store)?;
        let written_ms = last.map(|entry| written_ms(&mut self.store, &self.rules, log, &entry));
        let written_ms = written_ms.transpose().map_err(LogsError::Store)?.flatten();
        Ok(Wanted::Recent {
            after: last.map(|entry| entry.id),
            age_ms: now_ms.saturating_sub(written_ms.unwrap_or_default()),
            from,
        })
    }
}

struct Search<'a, S, R> {
    store: &'a mut S,
    rules: &'a R,
    log: &'a LogId,
    late_authors: Vec<Did>,
    history: Option<&'a OrderedMap<Did, Rank>>,
    end_seq: u64,
    read_entries: usize,
    read_bytes: u64,
    is_final: bool,
}

impl<S: LogStore, R: Rules> Search<'_, S, R> {
    fn run(&mut self, wanted: Wanted, stamp_ms: u64, wall_ms: u64) -> Result<Located, S::Error> {
        let seq = match wanted {
            Wanted::Last { entries, bytes } => self.last(entries, bytes)?,
            Wanted::Recent {
                after,
                age_ms,
                from,
            } => {
                match after
                    .map(|id| self.store.seq_of(self.log, &id))
                    .transpose()?
                    .flatten()
                {
                    Some(seq) => seq + 1,
                    None => {
                        let date_ms = wall_ms.saturating_sub(age_ms);
                        let arrived = self.stored_from(stamp_ms.saturating_sub(age_ms))?;
                        let start = match (after, from) {
                            // Such a peer compares the whole log afterwards.
                            (Some(_), _) => arrived.max(from),
                            (None, 0) => self.step_back(
                                arrived,
                                date_ms..wall_ms.saturating_add(CLOCK_SKEW_MS),
                            )?,
                            (None, _) => from,
                        };
                        self.written_from(start, date_ms)?
                    }
                }
            }
            Wanted::After(bookmark) => self.after(bookmark)?,
        };
        let seq = seq.min(self.end_seq);
        let first = self.store.entries(self.log, seq, 1)?.pop();
        let mut age_ms = 0;
        if let Some(first) = &first {
            let written_ms = written_ms(self.store, self.rules, self.log, first)?;
            age_ms = stamp_ms.saturating_sub(first.stored_ms);
            age_ms = age_ms.max(wall_ms.saturating_sub(written_ms.unwrap_or(wall_ms)));
        }
        Ok(Located {
            start: self.bookmark(seq)?,
            end: self.bookmark(self.end_seq)?,
            first: first.map(|entry| entry.id),
            age_ms,
            is_final: self.is_final,
        })
    }

    /// The number of a bookmark, or a lower one if another envelope than before precedes it.
    fn after(&mut self, bookmark: Bookmark) -> Result<u64, S::Error> {
        // The highest time marks a peer's estimate.
        let last =
            before(self.store, self.log, bookmark.seq)?.filter(|_| bookmark.stored_ms < u64::MAX);
        Ok(match last {
            Some(last) if last.stored_ms.max(1) > bookmark.stored_ms => {
                self.stored_from(bookmark.stored_ms + 1)?.min(last.seq)
            }
            Some(last)
                if last.stored_ms.max(1) < bookmark.stored_ms && last.seq + 1 == bookmark.seq =>
            {
                last.seq
            }
            _ => bookmark.seq,
        })
    }

    fn bookmark(&mut self, seq: u64) -> Result<Bookmark, S::Error> {
        let stored_ms =
            before(self.store, self.log, seq)?.map_or(0, |entry| entry.stored_ms.max(1));
        Ok(Bookmark { seq, stored_ms })
    }

    /// The number of the envelope at this position of the index, or the end.
    fn seq_at(&mut self, position: usize) -> Result<u64, S::Error> {
        let seq = self.store.index(self.log)?.seq_at(position)?;
        Ok(seq.unwrap_or(self.end_seq))
    }

    fn positions(&mut self) -> Result<Range<usize>, S::Error> {
        Ok(0..self.store.index(self.log)?.position(TOP)?)
    }

    /// The start of the last envelopes, among which late ones do not count. That and the sizes apply
    /// only within the limits of a search.
    fn last(&mut self, entries: u64, mut bytes: u64) -> Result<u64, S::Error> {
        let mut end = self.positions()?.end;
        let mut start = end.saturating_sub(usize::try_from(entries).unwrap_or(usize::MAX));
        while (bytes != u64::MAX || !self.late_authors.is_empty())
            && start < end
            && !self.is_spent()
        {
            let page_start = end.saturating_sub(PAGE).max(start);
            let from = self.seq_at(page_start)?;
            for entry in self.read(from, end - page_start)?.iter().rev() {
                match bytes.checked_sub(entry.bytes.into()) {
                    Some(left) => bytes = left,
                    None => return Ok(entry.seq + 1),
                }
                start = start.saturating_sub(self.is_late(entry)?.into());
            }
            end = page_start;
        }
        self.seq_at(start)
    }

    fn is_late(&mut self, entry: &Entry) -> Result<bool, S::Error> {
        if !self.late_authors.contains(&entry.author) {
            return Ok(false);
        }
        let envelope = self.store.envelope(self.log, entry.seq)?;
        match envelope.and_then(|envelope| self.rules.rank(&envelope)) {
            Some(rank) => Ok(!self
                .store
                .rows(&late_key(self.log, entry, rank))?
                .is_empty()),
            None => Ok(false),
        }
    }

    /// Whether an envelope precedes the peer's range. Without its history, that is one which was written before this
    /// date, and which another holder has handed over since.
    fn is_history(&mut self, entry: &Entry, date_ms: u64) -> Result<bool, S::Error> {
        let envelope = self
            .store
            .envelope(self.log, entry.seq)?
            .unwrap_or_default();
        Ok(match self.history.zip(self.rules.rank(&envelope)) {
            Some((history, rank)) => history
                .get(&entry.author)
                .is_some_and(|last| last.covers(rank)),
            None => {
                entry.slot == HANDOFF_SLOT
                    && self
                        .rules
                        .written_ms(&envelope)
                        .is_some_and(|written_ms| written_ms < date_ms)
            }
        })
    }

    /// The first number that was given at or after this time of the store.
    fn stored_from(&mut self, stamp_ms: u64) -> Result<u64, S::Error> {
        let mut open = self.positions()?;
        while !open.is_empty() {
            let middle = open.start.midpoint(open.end);
            let seq = self.seq_at(middle)?;
            match self
                .read(seq, 1)?
                .pop()
                .is_some_and(|entry| entry.stored_ms < stamp_ms)
            {
                true => open.start = middle + 1,
                false => open.end = middle,
            }
        }
        self.seq_at(open.start)
    }

    /// Moves a start back over the earlier envelopes that belong to the range, by the peer's history or else by their
    /// dates. The times of arrival are only a hint, because the store may have taken a clock's correction for downtime.
    fn step_back(&mut self, mut start: u64, dates_ms: Range<u64>) -> Result<u64, S::Error> {
        let (mut end, mut passed) = (self.store.index(self.log)?.position(start)?, 0);
        while end > 0 && passed < LOCATE_BACK_ENTRIES {
            if self.is_spent() {
                // While the range still grows, the peer gets more rather than too little.
                return if passed < PAGE {
                    self.seq_at(0)
                } else {
                    Ok(start)
                };
            }
            let page_start = end.saturating_sub(PAGE);
            let from = self.seq_at(page_start)?;
            for entry in self.read(from, end - page_start)?.iter().rev() {
                let envelope = self
                    .store
                    .envelope(self.log, entry.seq)?
                    .unwrap_or_default();
                let belongs = match self.history.zip(self.rules.rank(&envelope)) {
                    Some((history, rank)) => history
                        .get(&entry.author)
                        .is_none_or(|last| last.position < rank.position),
                    None => self
                        .rules
                        .written_ms(&envelope)
                        .is_some_and(|written_ms| dates_ms.contains(&written_ms)),
                };
                (start, passed) = if belongs {
                    (entry.seq, 0)
                } else {
                    (start, passed + 1)
                };
            }
            end = page_start;
        }
        Ok(start)
    }

    /// Passes the envelopes that precede the peer's range, although they arrived within its time.
    fn written_from(&mut self, mut seq: u64, date_ms: u64) -> Result<u64, S::Error> {
        while !self.is_spent() {
            let entries = self.read(seq, PAGE)?;
            for entry in &entries {
                if !self.is_history(entry, date_ms)? {
                    return Ok(entry.seq);
                }
                seq = entry.seq + 1;
            }
            if entries.len() < PAGE {
                return Ok(seq);
            }
        }
        self.is_final = false;
        Ok(seq)
    }

    fn read(&mut self, from: u64, most: usize) -> Result<Vec<Entry>, S::Error> {
        let entries = self.store.entries(self.log, from, most)?;
        self.read_entries += entries.len().max(1);
        self.read_bytes += entries
            .iter()
            .map(|entry| u64::from(entry.bytes))
            .sum::<u64>();
        Ok(entries)
    }

    fn is_spent(&self) -> bool {
        self.read_entries >= LOCATE_ENTRIES_MAX || self.read_bytes >= LOCATE_BYTES_MAX
    }
}

/// The last entry with a number below `seq`.
pub(super) fn before<S: LogStore>(
    store: &mut S,
    log: &LogId,
    seq: u64,
) -> Result<Option<Entry>, S::Error> {
    let mut index = store.index(log)?;
    let position = index.position(seq)?.checked_sub(1);
    let seq = position
        .map(|position| index.seq_at(position))
        .transpose()?
        .flatten();
    drop(index);
    seq.map_or(Ok(None), |seq| store.entry(log, seq))
}

fn written_ms<S: LogStore>(
    store: &mut S,
    rules: &impl Rules,
    log: &LogId,
    entry: &Entry,
) -> Result<Option<u64>, S::Error> {
    let envelope = store.envelope(log, entry.seq)?;
    Ok(envelope.and_then(|envelope| rules.written_ms(&envelope)))
}
