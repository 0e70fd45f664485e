//! Storing envelopes: assigns numbers, evicts to make room, and updates the log's metadata.

use super::bounds::{
    EVICTED_PER_CALL, LATE_PASSED_MAX, NUMBER_MAX, OLDEST_PAGE, OLDEST_PAGES_PER_CALL,
};
use super::id::{EnvelopeId, LogId};
use super::late::{Rank, precedes};
use super::logs::{Closing, Logs, Result, SLOT_ROWS};
use super::meta::{HANDOFF_SLOT, LogMeta, Numbering, check_evicted, is_few};
use super::mutant::Mutant;
use super::output::{Event, Failure, LogsError, NumberSource};
use super::refusal::Refusal;
use super::retention::{Full, Retention};
use super::rules::{Judged, Rules};
use super::store::{Entry, LogStore};
use overlane_core::Did;
use overlane_recon::bounds::TOP;
use std::collections::VecDeque;

/// A placeholder author with no entries and no share. Making room for it evicts the oldest entry of
/// the largest user.
const NOBODY: Did = Did([0; 20]);

/// The most cached pages. A few suffice, because evictions alternate between a few authors.
const CACHED_PAGES_MAX: usize = 8;

/// Entries in the first page of a search. Each new envelope of a full log starts one, which usually ends at once.
const FIRST_PAGE: usize = 4;

/// Pages of one log's entries, each with the number that it was read from. The cache lasts for one
/// call, during which nothing is committed.
#[derive(Debug, Default)]
struct Pages(VecDeque<(u64, Vec<Entry>)>);

impl Pages {
    /// The cached entries from `from` on, or `None` if no page covers that number.
    fn at(&self, from: u64) -> Option<&[Entry]> {
        let covers = |page: &&(u64, Vec<Entry>)| {
            let last = page.1.last();
            page.0 == from || page.0 < from && last.is_some_and(|it| it.seq >= from)
        };
        let (_, entries) = self.0.iter().rev().find(covers)?;
        entries.get(entries.partition_point(|it| it.seq < from)..)
    }

    fn keep(&mut self, from: u64, entries: Vec<Entry>) {
        if self.0.len() >= CACHED_PAGES_MAX {
            self.0.pop_front();
        }
        self.0.push_back((from, entries));
    }
}

impl<S: LogStore, R: Rules> Logs<S, R> {
    /// Stages an envelope that the log's rules accepted, unless it is already present. Returns its
    /// number.
    pub(super) fn accept(
        &mut self,
        log: LogId,
        judged: Judged,
        envelope: &[u8],
        place: NumberSource,
        slot: u32,
        now_ms: u64,
    ) -> Result<u64, S> {
        if let Some(seq) = self.find(&log, &judged.id)? {
            self.counters.known += 1;
            return match place {
                NumberSource::At(other) if other > NUMBER_MAX && other != seq => {
                    Err(Refusal::NumberTooHigh { log, seq: other }.into())
                }
                NumberSource::At(other) if other != seq && self.rules.keeps_numbers() => {
                    Err(Refusal::NumberTaken { log, seq: other }.into())
                }
                NumberSource::At(other) if other != seq => self.renumber(&log, seq, other),
                _ => Ok(seq),
            };
        }
        self.check_not_evicted(&log, &judged, envelope, place, now_ms)?;
        self.insert(log, judged, envelope, place, slot, now_ms)
    }

    /// Stages an envelope that is known to be new to the log.
    pub(super) fn insert(
        &mut self,
        log: LogId,
        judged: Judged,
        envelope: &[u8],
        place: NumberSource,
        slot: u32,
        now_ms: u64,
    ) -> Result<u64, S> {
        if self.stage.is_full() {
            return Err(Refusal::Busy.into());
        }
        if let NumberSource::At(seq) = place
            && seq > NUMBER_MAX
            && !self.is_broken(Mutant::AnyNumber)
        {
            return Err(Refusal::NumberTooHigh { log, seq }.into());
        }
        self.examine_if_intact(&log)?;
        let has_share = |author: &Did| self.rules.has_share(&log, author);
        let meta = self.metas.get(&log);
        if meta.is_some_and(|meta| meta.exceeds_shareless_limit(&judged.author, &has_share)) {
            return Err(Refusal::AuthorsFull { log }.into());
        }
        if judged.expires_ms < now_ms {
            return Err(Refusal::TooOld { log }.into());
        }
        if let NumberSource::At(seq) = place {
            self.evict_on_arrival(&log, &judged, envelope, seq)?;
        }
        let slot = self
            .rules
            .separate_bytes(&log)
            .map_or(slot, |_| super::SEPARATE_SLOT);
        let rank = self.rules.rank(envelope);
        let late = self.late_rank(&log, &judged.author, rank)?;
        let has_room = self.make_room(&log, &judged.author, slot, envelope.len(), late, now_ms)?;
        let seq = match place {
            NumberSource::Next => self.meta(&log)?.next_seq,
            NumberSource::At(seq) => seq,
        };
        self.check_free(&log, seq)?;
        let entry = Entry {
            seq,
            id: judged.id,
            author: judged.author,
            slot,
            stored_ms: self.stamp_ms(now_ms),
            expires_ms: judged.expires_ms,
            bytes: u32::try_from(envelope.len()).unwrap_or(u32::MAX),
        };
        if let Some(key) = self.rules.key_version(envelope) {
            self.replace(&log, &entry, key)?;
        }
        self.put_in(&log, &entry, envelope.to_vec())?;
        self.counters.kept += 1;
        self.stage.events.push(Event::Kept { log, entry });
        if !has_room {
            // It takes a number all the same, so that readers count it as missed.
            self.let_go(&log, &entry, false)?;
        } else if let Some(rank) = rank {
            self.note_rank(&log, &entry, rank)?;
        }
        Ok(seq)
    }

    /// A follower receives envelopes in any order. One that is older than the envelope it would displace is evicted instead.
    fn evict_on_arrival(
        &mut self,
        log: &LogId,
        judged: &Judged,
        envelope: &[u8],
        seq: u64,
    ) -> Result<(), S> {
        let retention = self.rules.retention(log);
        let meta = self.meta(log)?;
        let late = seq < meta.next_seq && meta.is_full(envelope.len(), &retention);
        if !late || !self.remembers(log) {
            return Ok(());
        }
        self.check_free(log, seq)?;
        let (author, pages) = (judged.author, &mut Pages::default());
        let displaced = self.oldest_of_share(log, &author, &retention, pages)?;
        let Some(displaced) = displaced.filter(|entry| entry.author == author && entry.seq >= seq)
        else {
            return Ok(());
        };
        if precedes(self.rank_of(log, &displaced)?, self.rules.rank(envelope)) {
            return Ok(());
        }
        self.put_tombstone(log, judged.id, seq, author, envelope)?;
        Err(Refusal::evicted(log).into())
    }

    pub(super) fn check_free(&mut self, log: &LogId, seq: u64) -> Result<(), S> {
        let staged = self.stage.entry(log, seq).is_some();
        let held = !self.stage.is_gone(log, seq)
            && self
                .store
                .entry(log, seq)
                .map_err(LogsError::Store)?
                .is_some();
        if seq == 0 || seq == TOP || staged || held {
            return Err(Refusal::NumberTaken { log: *log, seq }.into());
        }
        Ok(())
    }

    /// Moves an envelope to the new number that the host gave it.
    pub(super) fn renumber(&mut self, log: &LogId, old: u64, seq: u64) -> Result<u64, S> {
        self.check_free(log, seq)?;
        // A staged envelope keeps its first number until it is durable.
        let Some(entry) = self.store.entry(log, old).map_err(LogsError::Store)? else {
            return Ok(old);
        };
        let Some(envelope) = self.store.envelope(log, old).map_err(LogsError::Store)? else {
            return Ok(old);
        };
        self.take_out(log, &entry)?;
        self.put_in(log, &Entry { seq, ..entry }, envelope)?;
        Ok(seq)
    }

    /// Evicts until an envelope fits. `late` is its rank if it is late. Returns `false` if it is itself the next to go.
    pub(super) fn make_room(
        &mut self,
        log: &LogId,
        author: &Did,
        slot: u32,
        bytes: usize,
        late: Option<Rank>,
        now_ms: u64,
    ) -> Result<bool, S> {
        let retention = self.rules.retention(log);
        if is_few(&retention) {
            match self.rules.separate_bytes(log) {
                Some(budget_bytes) => self.check_separate(budget_bytes, bytes, 0)?,
                None => self.check_slot(slot, bytes)?,
            }
            if self.meta(log)?.is_full(bytes, &retention) {
                self.expire_some(log, true, &[], now_ms)?;
            }
        }
        let (mut evicted, mut pages) = (0, Pages::default());
        while self.meta(log)?.is_full(bytes, &retention) {
            check_evicted(evicted)?;
            evicted += 1;
            let none = Refusal::ShareFull {
                log: *log,
                author: *author,
            };
            let leaves = match retention.full {
                Full::Oldest if self.is_broken(Mutant::OldestOfAnyone) => self.oldest(log)?,
                Full::Oldest | Full::Refuse => {
                    self.oldest_of_share(log, author, &retention, &mut pages)?
                }
                // The authors in such a log have been promised that their envelopes stay.
                Full::Fair if self.rules.separate_bytes(log).is_some() => None,
                Full::Fair => self.meta(log)?.victim(slot, author),
            };
            let leaves = leaves.ok_or(none)?;
            self.counters.made_room += 1;
            self.counters.own_room += u64::from(leaves.author == *author);
            if late.is_some()
                && leaves.author == *author
                && precedes(late, self.rank_of(log, &leaves)?)
            {
                return Ok(false);
            }
            self.let_go(log, &leaves, false)?;
        }
        Ok(true)
    }

    pub(super) fn check_slot(
        &mut self,
        slot: u32,
        bytes: usize,
    ) -> std::result::Result<(), Refusal> {
        let bound_bytes = self.rules.slot_bytes();
        let brought = self.slots.get(&slot).copied().unwrap_or(0);
        if slot != HANDOFF_SLOT && brought.saturating_add(bytes as u64) > bound_bytes {
            return Err(Refusal::SlotFull { slot, bound_bytes });
        }
        let held = self.slots.values().sum::<u64>() - self.separate_bytes_held();
        let room = self.store.room().unwrap_or(u64::MAX);
        let all_bytes = self.rules.all_bytes().min(room);
        if held.saturating_add(bytes as u64) > all_bytes {
            return Err(Refusal::SlotFull {
                slot,
                bound_bytes: all_bytes,
            });
        }
        Ok(())
    }

    /// Evicts a batch of envelopes from a log that exceeds its retention limits, starting with the
    /// oldest of the largest user. Returns whether more may remain. Logs with fair eviction are
    /// skipped: they are small, and evict as mail arrives.
    ///
    /// # Errors
    /// The store fails.
    pub fn trim(&mut self, log: &LogId) -> Closing<bool, S> {
        let retention = self.rules.retention(log);
        if is_few(&retention) || self.is_broken(Mutant::TrimNothing) {
            return Ok(false);
        }
        let mut pages = Pages::default();
        for _ in 0..EVICTED_PER_CALL {
            if !self.meta(log)?.is_over(&retention) {
                return Ok(false);
            }
            match self.oldest_of_share(log, &NOBODY, &retention, &mut pages) {
                Ok(Some(entry)) => self.let_go(log, &entry, false)?,
                Ok(None) => return Ok(false),
                Err(Failure::Refused(_)) => return Ok(true),
                Err(Failure::Failed(error)) => return Err(self.close(error)),
            }
        }
        Ok(true)
    }

    /// Finds the entry to evict for `author`: the oldest of the author that [`LogMeta::makes_room`]
    /// chooses. `pages` caches store reads for later searches in the same call.
    fn oldest_of_share(
        &mut self,
        log: &LogId,
        author: &Did,
        retention: &Retention,
        pages: &mut Pages,
    ) -> Result<Option<Entry>, S> {
        self.meta(log)?;
        let each = self.is_broken(Mutant::OneShareEach);
        let has_share = |author: &Did| each || self.rules.has_share(log, author);
        let Some(meta) = self.metas.get(log) else {
            return Ok(None);
        };
        let Some(whose) = meta.makes_room(author, retention, &has_share) else {
            return Ok(None);
        };
        for _ in 0..LATE_PASSED_MAX {
            match self.first_of(log, whose, pages)? {
                Some(first) if self.is_indexed(log, &first)? => {
                    self.meta(log)?
                        .note_oldest(whose, first.seq.saturating_add(1));
                }
                first => return Ok(self.oldest_written(log, &whose, first)?),
            }
        }
        // A retry resumes the search from here.
        Err(Refusal::Busy.into())
    }

    /// An author's next entry by number, from where the search for its oldest stands.
    fn first_of(&mut self, log: &LogId, whose: Did, pages: &mut Pages) -> Result<Option<Entry>, S> {
        let mut from = self.meta(log)?.oldest_from(&whose);
        // A follower stages numbers in any order, so a staged entry may be older than the durable ones.
        let staged = self.stage.first_of(log, &whose, from).copied();
        for _ in 0..OLDEST_PAGES_PER_CALL {
            if pages.at(from).is_none() || self.is_broken(Mutant::ReadForEach) {
                let most = if pages.0.is_empty() {
                    FIRST_PAGE
                } else {
                    OLDEST_PAGE
                };
                let entries = self.store.entries(log, from, most);
                pages.keep(from, entries.map_err(LogsError::Store)?);
            }
            let entries = pages.at(from).unwrap_or_default();
            let Some(last) = entries.last() else {
                return Ok(staged);
            };
            let mut left = entries.iter().filter(|it| !self.stage.is_gone(log, it.seq));
            let found = left.find(|it| it.author == whose).copied();
            from = found.map_or(last.seq.saturating_add(1), |it| it.seq);
            if let Some(staged) = staged.filter(|it| it.seq < from) {
                self.meta(log)?.note_oldest(whose, staged.seq);
                return Ok(Some(staged));
            }
            self.meta(log)?.note_oldest(whose, from);
            if found.is_some() {
                return Ok(found);
            }
        }
        // A retry resumes the search from here.
        Err(Refusal::Busy.into())
    }

    /// The entry with the lowest number, taking staged changes into account.
    pub(super) fn oldest(&mut self, log: &LogId) -> Closing<Option<Entry>, S> {
        let mut from = self.meta(log)?.first_seq;
        loop {
            let entries = self
                .store
                .entries(log, from, 64)
                .map_err(LogsError::Store)?;
            let Some(last) = entries.last() else {
                return Ok(self.stage.first(log).copied());
            };
            from = last.seq.saturating_add(1);
            if let Some(entry) = entries.iter().find(|it| !self.stage.is_gone(log, it.seq)) {
                self.meta(log)?.first_seq = entry.seq;
                return Ok(Some(*entry));
            }
        }
    }

    pub(super) fn let_go(&mut self, log: &LogId, entry: &Entry, expired: bool) -> Closing<(), S> {
        self.remember_eviction(log, entry)?;
        self.unindex(log, entry)?;
        self.take_out(log, entry)?;
        self.counters.let_go += 1;
        let (log, entry) = (*log, *entry);
        self.stage.events.push(Event::LetGo {
            log,
            entry,
            expired,
        });
        Ok(())
    }

    pub(super) fn put_in(
        &mut self,
        log: &LogId,
        entry: &Entry,
        envelope: Vec<u8>,
    ) -> Closing<(), S> {
        let meta = self.meta(log)?;
        meta.add(entry);
        let few = meta.few.is_some();
        if few {
            self.charge_slot(entry, true);
        }
        self.stage.append(*log, *entry, envelope);
        Ok(())
    }

    pub(super) fn take_out(&mut self, log: &LogId, entry: &Entry) -> Closing<(), S> {
        let meta = self.meta(log)?;
        meta.take(entry);
        let few = meta.few.is_some();
        if few {
            self.charge_slot(entry, false);
        }
        self.stage.remove(*log, entry);
        Ok(())
    }

    pub(super) fn charge_slot(&mut self, entry: &Entry, comes: bool) {
        let held = self.slots.entry(entry.slot).or_default();
        *held = if comes {
            held.saturating_add(u64::from(entry.bytes))
        } else {
            held.saturating_sub(u64::from(entry.bytes))
        };
        let held = *held;
        let mut key = vec![SLOT_ROWS];
        key.extend_from_slice(&entry.slot.to_be_bytes());
        let value = (held > 0).then(|| held.to_be_bytes().to_vec());
        if held == 0 {
            self.slots.remove(&entry.slot);
        }
        self.stage.row(key, value);
    }

    pub(super) fn find(&mut self, log: &LogId, id: &EnvelopeId) -> Closing<Option<u64>, S> {
        match self.stage.find(log, id) {
            Some(staged) => Ok(staged),
            None => self.store.seq_of(log, id).map_err(LogsError::Store),
        }
    }

    /// The bytes of a staged or durable envelope.
    pub(super) fn envelope_of(&mut self, log: &LogId, seq: u64) -> Closing<Option<Vec<u8>>, S> {
        match self.stage.envelope(log, seq) {
            Some(envelope) => Ok(Some(envelope.to_vec())),
            None => self.store.envelope(log, seq).map_err(LogsError::Store),
        }
    }

    /// A log's metadata, loaded from the store if it is not cached.
    pub(super) fn meta(&mut self, log: &LogId) -> Closing<&mut LogMeta, S> {
        if !self.metas.contains_key(log) {
            let meta = self.load_meta(log)?;
            self.metas.insert(*log, meta);
        }
        let corrupt = LogsError::Corrupt { log: *log };
        self.metas.get_mut(log).ok_or(corrupt)
    }

    pub(super) fn load_meta(&mut self, log: &LogId) -> Closing<LogMeta, S> {
        let corrupt = || LogsError::Corrupt { log: *log };
        let head = self
            .store
            .rows(&LogMeta::head_key(log))
            .map_err(LogsError::Store)?;
        let mut meta = match head.first() {
            None => LogMeta::new(Numbering::Own),
            Some((_, head)) => {
                let rows = self.store.rows(&LogMeta::authors_key(log));
                let rows = rows.map_err(LogsError::Store)?.into_iter();
                let rows = rows.filter_map(|(key, value)| Some((LogMeta::author_of(&key)?, value)));
                LogMeta::load(head, rows).map_err(|_| corrupt())?
            }
        };
        let retention = self.rules.retention(log);
        if is_few(&retention) {
            let most = usize::try_from(meta.whole.entries).unwrap_or(usize::MAX);
            let entries = self.store.entries(log, 0, most).map_err(LogsError::Store)?;
            meta.few = Some(entries.into_iter().map(|it| (it.seq, it)).collect());
        } else {
            meta.evictions = self.load_evictions(log)?;
            meta.ranks = self.load_ranks(log)?;
        }
        Ok(meta)
    }
}
