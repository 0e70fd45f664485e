//! Deletes envelopes by age.
//!
//! Logs that are given both clocks ([`Logs::handle_clock`]) measure ages by their store's [`AgeClock`]. Others have only
//! the `now_ms` of each call.

use overlane_core::identity::CLOCK_SKEW_MS;
use overlane_core::replay::Now;
use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_recon::Storage;

use super::bounds::EVICTED_PER_CALL;
use super::clock::{AgeClock, ClockRow};
use super::id::LogId;
use super::logs::{Closing, Logs};
use super::meta::{HEAD_ROWS, is_few};
use super::output::LogsError;
use super::retention::Retention;
use super::rules::Rules;
use super::store::{Entry, LogStore};

/// The key of the clock that dates and ages entries. Its value is
/// `[1, time, wall time, offset, ever confirmed, pending downtime, probation, lowest reading]`. If the row is missing,
/// the clock restarts from the entries' dates.
const CLOCK_ROW: u8 = b'T';

impl<S: LogStore, R: Rules> Logs<S, R> {
    /// Reads both clocks. Call it after opening and before each round of calls, so that no step of the wall clock deletes
    /// an envelope early. Returns whether the wall clock has stepped.
    ///
    /// # Errors
    /// The store fails.
    pub fn handle_clock(&mut self, now: Now) -> Closing<bool, S> {
        if let Some(clock) = &mut self.clock {
            return Ok(clock.advance(now));
        }
        let clock = self.load_clock(now);
        self.clock = Some(clock.map_err(|error| self.close(LogsError::Store(error)))?);
        Ok(false)
    }

    /// Another node's clock agrees with this one's: it has just linked, or sent something live.
    pub fn confirm_clock(&mut self) {
        if let Some(clock) = &mut self.clock {
            clock.confirm();
        }
    }

    /// The store's time for something that is stored now. Measure its age by [`age_now_ms`](Self::age_now_ms).
    pub fn stamp_ms(&self, wall_ms: u64) -> u64 {
        self.clock.as_ref().map_or(wall_ms, AgeClock::stamp_ms)
    }

    /// The store's time, without downtime that does not count yet.
    pub fn age_now_ms(&self, wall_ms: u64) -> u64 {
        self.clock.as_ref().map_or(wall_ms, AgeClock::now_ms)
    }

    /// `wall_ms` without recent steps, for deleting records that the wall clock dated.
    pub fn settled_ms(&self, wall_ms: u64) -> u64 {
        let clock = self.clock.as_ref();
        clock.map_or(wall_ms, |it| it.expected_ms().min(wall_ms))
    }

    /// The least age at which an envelope's own expiry date is believed while the wall clock is in doubt.
    pub fn set_usual_life_ms(&mut self, life_ms: u64) {
        self.usual_life_ms = life_ms;
    }

    /// Deletes a few expired envelopes of a log, and of those that have outlived a later one by their author. Returns
    /// whether there may be more.
    ///
    /// # Errors
    /// The store fails.
    pub fn expire(&mut self, log: &LogId, now_ms: u64) -> Closing<bool, S> {
        self.expire_sparing(log, &[], now_ms)
    }

    /// Like [`expire`](Self::expire), but keeps the envelopes with these numbers.
    ///
    /// # Errors
    /// The store fails.
    pub fn expire_sparing(&mut self, log: &LogId, spared: &[u64], now_ms: u64) -> Closing<bool, S> {
        let has_more = self.expire_some(log, false, spared, now_ms)?;
        let outlived = self.evict_outlived(log, spared);
        Ok(outlived.map_err(|error| self.close(error))? || has_more)
    }

    /// About how many of a log's envelopes were stored before this time of the store.
    ///
    /// # Errors
    /// The store fails.
    pub fn count_stored_before(&mut self, log: &LogId, stamp_ms: u64) -> Closing<u64, S> {
        let mut open = 0..usize::try_from(self.meta(log)?.whole.entries).unwrap_or(usize::MAX);
        // Usually there is none, which the first entry shows.
        let mut probe = 0;
        while !open.is_empty() {
            let seq = self
                .store
                .index(log)
                .and_then(|mut index| index.seq_at(probe));
            let entry = seq.and_then(|seq| seq.map_or(Ok(None), |seq| self.store.entry(log, seq)));
            match entry
                .map_err(LogsError::Store)?
                .is_some_and(|entry| entry.stored_ms < stamp_ms)
            {
                true => open.start = probe + 1,
                false => open.end = probe,
            }
            probe = open.start.midpoint(open.end);
        }
        Ok(open.start as u64)
    }

    /// With `is_full`, also deletes what no peer would accept at the date that peers confirm.
    pub fn expire_some(
        &mut self,
        log: &LogId,
        is_full: bool,
        spared: &[u64],
        now_ms: u64,
    ) -> Closing<bool, S> {
        let retention = self.rules.retention(log);
        let first = self.meta(log)?.first_seq;
        let entries = self
            .store
            .entries(log, first, EVICTED_PER_CALL + spared.len());
        let mut entries = entries.map_err(|error| self.close(LogsError::Store(error)))?;
        entries.retain(|entry| !self.stage.is_gone(log, entry.seq) && !spared.contains(&entry.seq));
        entries.truncate(EVICTED_PER_CALL);
        let mut deleted = 0;
        for entry in entries {
            if self.is_expired(&entry, &retention, is_full, now_ms) {
                self.let_go(log, &entry, true)?;
                deleted += 1;
            } else if !is_few(&retention) && !self.is_stamped_ahead(&entry) {
                break;
            }
        }
        Ok(deleted == EVICTED_PER_CALL)
    }

    fn is_expired(&self, entry: &Entry, retention: &Retention, is_full: bool, now_ms: u64) -> bool {
        let age_ms = self.age_now_ms(now_ms).saturating_sub(entry.stored_ms);
        if age_ms > retention.age_ms {
            return true;
        }
        let Some(clock) = &self.clock else {
            return entry.expires_ms < now_ms;
        };
        let victim = is_full && clock.is_confirmed();
        if entry.expires_ms < now_ms.min(clock.wall_ms()) {
            let is_past = clock.date_ms().is_some_and(|it| entry.expires_ms < it);
            return is_past || age_ms > self.usual_life_ms || victim;
        }
        // Dated by a clock that was far ahead. One that was also stamped then would never age.
        let longest_ms = retention.age_ms.saturating_add(CLOCK_SKEW_MS);
        let left_ms = entry.expires_ms.saturating_sub(clock.wall_ms());
        let is_ahead = entry.expires_ms != u64::MAX && left_ms > longest_ms;
        is_ahead && (victim || clock.is_confirmed() && self.is_stamped_ahead(entry))
    }

    /// Whether an envelope is only kept in case the wall clock is wrong. Peers would refuse it.
    pub(super) fn is_withheld(&mut self, log: &LogId, seq: u64) -> Closing<bool, S> {
        let in_doubt = self.clock.as_ref().filter(|it| it.date_ms().is_none());
        let Some(wall_ms) = in_doubt.map(AgeClock::wall_ms) else {
            return Ok(false);
        };
        let entry = self.store.entry(log, seq).map_err(LogsError::Store)?;
        Ok(entry.is_some_and(|it| it.expires_ms.saturating_add(CLOCK_SKEW_MS) < wall_ms))
    }

    /// Whether it was stored during an apparent downtime that turned out to be a wrong clock.
    fn is_stamped_ahead(&self, entry: &Entry) -> bool {
        let stamp_ms = self.clock.as_ref().map_or(u64::MAX, AgeClock::stamp_ms);
        entry.stored_ms > stamp_ms.saturating_add(CLOCK_SKEW_MS)
    }

    /// The latest date that a correct clock can have signed.
    pub(super) fn latest_date_ms(&self) -> u64 {
        let latest = |it: &AgeClock| it.wall_ms().max(it.expected_ms());
        let latest_ms = self.clock.as_ref().map_or(u64::MAX, latest);
        latest_ms.saturating_add(CLOCK_SKEW_MS)
    }

    /// Adds the clock to the next transaction, if that writes anyway or the clock's row is due.
    pub(super) fn stage_clock(&mut self) {
        let is_committing = self.stage.has_changes();
        let clock = self.clock.as_mut();
        if let Some(row) = clock.and_then(|it| it.take_row(is_committing)) {
            self.stage.row(vec![CLOCK_ROW], Some(to_vec(&row)));
        }
    }

    fn load_clock(&mut self, now: Now) -> Result<AgeClock, S::Error> {
        let rows = self.store.rows(&[CLOCK_ROW])?;
        if let Some(row) = rows.first().and_then(|it| from_slice(&it.1).ok()) {
            return Ok(AgeClock::resume(row, true, now));
        }
        let mut stored_ms = None;
        for (key, _) in self.store.rows(&[HEAD_ROWS])? {
            if let Some(log) = key.last_chunk().copied().map(LogId) {
                let first = self.store.entries(&log, 0, 1)?;
                stored_ms = stored_ms.max(first.first().map(|it| it.stored_ms));
            }
        }
        let row = ClockRow::first(stored_ms, now.wall_ms);
        Ok(AgeClock::resume(row, stored_ms.is_some(), now))
    }
}
