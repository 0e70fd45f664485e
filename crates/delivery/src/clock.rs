//! The time by which messages expire. No step of the wall clock moves it.
//!
//! It counts the time that the node runs, on the monotonic clock. Only the wall clock knows how long
//! the node was switched off, and that clock may be wrong. So a long downtime counts only once a peer
//! has confirmed the clock, and only for what was stored before it. To tell the two apart, each long
//! downtime begins a new *era*, and a *stamp* is an era's number followed by its reading.
//!
//! A device without a hardware clock starts at the time at which it stopped, and only a later step
//! reveals its downtime. So a start also begins an era if the clock was set during the last run.
//!
//! A new era starts at the reading that the last one reaches if its downtime is confirmed. The two
//! then agree and share one entry, so the state stays small however often the node starts.

use overlane_core::Did;
use overlane_core::identity::CLOCK_SKEW_MS;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::replay::Now;
use overlane_core::wire::cbor::record;

use crate::rows::{Rows, Stored, Table};
use crate::{CONVERSATION_IDLE_MS, TTL_MAX_MS};

/// A downtime up to this long counts without confirmation.
const TRUSTED_DOWNTIME_MS: u64 = 3_600_000;

/// A longer downtime than this is taken for a step of the clock.
const DOWNTIME_MAX_MS: u64 = 5 * 365 * 24 * 3_600_000;

/// The wall clock has stepped if it moves this far against the monotonic clock.
const STEP_MIN_MS: u64 = 1_000;

/// The longest time from the check of a handshake's date until its link is up.
const HANDSHAKE_MS: u64 = 20_000;

/// The most entries that are kept for earlier eras. Beyond this, two adjacent entries are merged, which can make
/// their stamps expire late but never early.
const ERAS_MAX: usize = 256;

/// Eras in the life of a store. The second half is reserved for long downtimes.
const ERA_NUMBERS: u64 = 1 << 19;

/// Every round looks at each era with a timer. Beyond this many, only a long downtime begins another.
const TIMED_ERAS_MAX: usize = 1_024;

/// The low bits of a stamp are the reading, which is enough for 557 years.
const READING_BITS: u32 = 44;

/// The number of a stamp's era.
pub(crate) const fn era_of(stamp: u64) -> u64 {
    stamp >> READING_BITS
}

/// The least stamp of an era.
pub(crate) const fn start_of(era: u64) -> u64 {
    era.saturating_mul(1 << READING_BITS)
}

/// A stamp without its era.
const fn reading_of(stamp: u64) -> u64 {
    stamp % start_of(1)
}

record! {
    /// An era that has ended, and those that follow it without an entry of their own.
    struct Era else "Era" {
        /// The present, as a stamp of this era.
        now: u64,
        /// The time that has counted since the era ended.
        ended_ms: u64,
        /// While a downtime awaits confirmation: what the wall clock would read without it.
        wall_ms: Option<u64>,
    }
}

impl Era {
    /// The downtime that counts if `wall_ms` is right.
    fn downtime_ms(&self, wall_ms: u64) -> u64 {
        let downtime_ms = self.wall_ms.map(|it| wall_ms.saturating_sub(it));
        downtime_ms.filter(|it| *it < DOWNTIME_MAX_MS).unwrap_or(0)
    }

    /// Takes in the next entry. No stamp of either becomes older, now or at the confirmation.
    fn absorb(&mut self, next: &Self) {
        let reading = reading_of(self.now).min(reading_of(next.now));
        let rewound = |era: &Self| Some(era.wall_ms?.saturating_sub(reading_of(era.now) - reading));
        let wall_ms = rewound(self)
            .zip(rewound(next))
            .map(|(own, next)| own.max(next));
        *self = Self {
            now: start_of(era_of(self.now)) + reading,
            ended_ms: next.ended_ms,
            wall_ms,
        };
    }

    fn pass(&mut self, ms: u64) {
        self.now = self.now.saturating_add(ms);
        self.ended_ms = self.ended_ms.saturating_add(ms);
        self.wall_ms = self.wall_ms.map(|it| it.saturating_add(ms));
    }
}

record! {
    struct State else "State" {
        /// The present, as a stamp of the current era.
        now: u64,
        earlier: Vec<Era>,
        /// The wall clock at that instant.
        wall_ms: u64,
        /// The latest time that the wall clock has shown. An earlier one is suspect.
        latest_ms: u64,
        /// The last time that a peer confirmed, plus the time that has certainly passed since.
        confirmed_ms: Option<u64>,
    }
}

record! {
    /// The eras from `first` until before `end`.
    struct Eras else "Eras" {
        first: u64,
        end: u64,
    }
}

/// The key of the row of unconfirmed eras, which is that row's version.
const UNCONFIRMED_ROW: &[u8] = &[1];

/// The key of the row that counts the confirmed time's witnesses: its kind and its version.
const WITNESSES_ROW: &[u8] = &[2, 1];

/// Witnesses are counted up to this number. A time that has this many is never overruled.
const WITNESSES_MAX: u64 = 8;

/// An earlier time overrules a confirmed one if this many more peers agree with it.
const OVERRULING_LEAD: u64 = 2;

/// Which way the wall clock has stepped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    Forward,
    Backward,
}

pub(crate) struct Clock {
    state: State,
    steady_ms: u64,
    /// The wall clock in the stored state.
    saved_ms: u64,
    /// Whether the stored state lacks the current era or a step.
    changed: bool,
    /// Whether a step in this run has added to a downtime that awaits confirmation, or may have
    /// followed the handshake of a link.
    stepped: bool,
    /// Until this monotonic time, a new link's handshake may have preceded a wrong step.
    doubts_links_until_ms: u64,
    /// The eras below this one ended before any peer had confirmed the clock.
    undated_to: u64,
    /// The latest eras that ended with the clock far ahead of the last confirmed time.
    unconfirmed: Eras,
    /// The peers that have linked since the start or the last step, and so agree with the wall clock.
    witnesses: OrderedSet<Did>,
    /// The most witnesses that the confirmed time has had since it last jumped.
    confirmed_by: u64,
}

impl Clock {
    /// `accepted` has stamps from the past. They date eras that have no stored state: those of
    /// version 1, whose stamps are Unix times, and those whose row a repair has lost.
    pub(crate) fn open(rows: &mut Rows, accepted: &[u64], now: Now) -> Stored<Self> {
        let saved: Option<State> = rows.get(&Table::Clock.key(&[]))?;
        let timers = rows.find_timers()?;
        let saved_ms = saved.as_ref().map_or(0, |it| it.wall_ms);
        let mut clock = Self {
            changed: saved.is_none(),
            state: saved.unwrap_or_else(|| State::guess(&timers, accepted, now.wall_ms)),
            steady_ms: now.steady_ms,
            saved_ms,
            stepped: false,
            doubts_links_until_ms: 0,
            undated_to: rows.get(&Table::Undated.key(&[]))?.unwrap_or(0),
            unconfirmed: rows
                .get(&Table::Undated.key(UNCONFIRMED_ROW))?
                .unwrap_or(Eras { first: 0, end: 0 }),
            witnesses: OrderedSet::new(),
            confirmed_by: rows
                .get(&Table::Undated.key(WITNESSES_ROW))?
                .unwrap_or(WITNESSES_MAX),
        };
        clock.count_downtime(now.wall_ms, timers.len());
        clock.state.forget_eras(timers.keys().next().copied());
        clock.state.limit_eras();
        Ok(clock)
    }

    fn count_downtime(&mut self, wall_ms: u64, timed_eras: usize) {
        let (stopped_ms, was_behind) = (self.state.wall_ms, self.is_behind());
        let number = era_of(self.state.now) + 1;
        let is_short = wall_ms.abs_diff(stopped_ms) <= TRUSTED_DOWNTIME_MS;
        if !was_behind && (!is_short || self.state.was_clock_set()) {
            if !is_short && number < ERA_NUMBERS {
                self.state.begin_era(wall_ms);
            } else if number < ERA_NUMBERS / 2 && timed_eras < TIMED_ERAS_MAX {
                self.state.begin_era(stopped_ms);
            }
            for era in &mut self.state.earlier {
                era.wall_ms.get_or_insert(stopped_ms);
            }
            self.changed = true;
        }
        if is_short {
            self.pass(wall_ms.saturating_sub(stopped_ms));
        }
        self.set_wall(wall_ms);
    }

    fn set_wall(&mut self, wall_ms: u64) {
        self.state.wall_ms = wall_ms;
        self.state.latest_ms = self.state.latest_ms.max(wall_ms);
    }

    /// Counts time that has certainly passed.
    pub(crate) fn pass(&mut self, ms: u64) {
        self.state.now = self.after(ms);
        self.state.earlier.iter_mut().for_each(|era| era.pass(ms));
        self.state.confirmed_ms = self.state.confirmed_ms.map(|it| it.saturating_add(ms));
        self.set_wall(self.state.wall_ms.saturating_add(ms));
    }

    /// Advances to `now`.
    pub(crate) fn tick(&mut self, now: Now) -> Option<Step> {
        self.pass(now.steady_ms.saturating_sub(self.steady_ms));
        self.steady_ms = self.steady_ms.max(now.steady_ms);
        let step_ms = now.wall_ms.abs_diff(self.state.wall_ms);
        if step_ms < STEP_MIN_MS {
            self.state.follow_drift(now.wall_ms);
            return None;
        }
        self.changed = true;
        if step_ms > CLOCK_SKEW_MS {
            self.witnesses = OrderedSet::new();
        }
        let forward = now.wall_ms > self.state.wall_ms;
        // The step may reveal a downtime, unless the clock can have been wrong from the first start.
        if forward && !self.is_behind() {
            if step_ms > CLOCK_SKEW_MS {
                self.doubts_links_until_ms = self.steady_ms.saturating_add(HANDSHAKE_MS);
            }
            if self.state.confirmed_ms.is_some() {
                self.stepped |= step_ms > CLOCK_SKEW_MS && self.is_unsettled();
            } else {
                for era in &mut self.state.earlier {
                    era.wall_ms = era.wall_ms.map(|wall_ms| wall_ms.saturating_add(step_ms));
                }
            }
        }
        if !forward && step_ms > CLOCK_SKEW_MS {
            // A step back corrects a step forward, unless it goes behind a confirmed time.
            let reach_ms = now.wall_ms.saturating_add(TRUSTED_DOWNTIME_MS);
            self.doubts_links_until_ms = match self.state.confirmed_ms > Some(reach_ms) {
                true => self.steady_ms.saturating_add(HANDSHAKE_MS),
                false => 0,
            };
        }
        self.set_wall(now.wall_ms);
        (step_ms > CLOCK_SKEW_MS).then_some(match forward {
            true => Step::Forward,
            false => Step::Backward,
        })
    }

    /// A peer's clock agrees with the wall clock. Returns whether that settles a downtime, or is the
    /// first confirmation.
    pub(crate) fn confirm(&mut self, rows: &mut Rows) -> bool {
        if self.state.confirmed_ms.is_none() && self.is_unsettled() {
            self.undated_to = era_of(self.state.now);
            rows.lazily(|rows| rows.put(Table::Undated.key(&[]), &self.undated_to));
        }
        let vouched_ms = self
            .state
            .confirmed_ms
            .map(|confirmed_ms| confirmed_ms.saturating_add(TRUSTED_DOWNTIME_MS));
        if let Some(era) = self
            .state
            .earlier
            .iter()
            .find(|era| era.wall_ms > vouched_ms)
        {
            self.unconfirmed = Eras {
                first: era_of(era.now),
                end: era_of(self.state.now),
            };
            rows.lazily(|rows| rows.put(Table::Undated.key(UNCONFIRMED_ROW), &self.unconfirmed));
        }
        let (state, mut settled) = (&mut self.state, false);
        for era in &mut state.earlier {
            era.pass(era.downtime_ms(state.wall_ms));
            settled |= era.wall_ms.take().is_some();
        }
        state.earlier.dedup_by(|next, era| {
            let agrees = reading_of(next.now) == reading_of(era.now);
            if agrees {
                era.absorb(next);
            }
            agrees
        });
        // The later time was wrong if no peer ever agreed with it. Otherwise two nodes can be behind
        // together, so a smaller lead is left to be outlived, unless clearly more peers contradict it.
        let witnesses = (self.witnesses.len() as u64).max(1);
        let reach_ms = state.wall_ms.saturating_add(TRUSTED_DOWNTIME_MS);
        if state
            .confirmed_ms
            .is_none_or(|confirmed_ms| confirmed_ms <= reach_ms)
            || state.latest_ms.saturating_sub(state.wall_ms) > TTL_MAX_MS
            || witnesses >= self.confirmed_by.saturating_add(OVERRULING_LEAD)
        {
            state.latest_ms = state.wall_ms;
        }
        if state.latest_ms <= reach_ms {
            let before_ms = state.confirmed_ms.replace(state.wall_ms);
            settled |= before_ms.is_none();
            let has_jumped = before_ms
                .is_some_and(|before_ms| before_ms.abs_diff(state.wall_ms) > TRUSTED_DOWNTIME_MS);
            if has_jumped || witnesses > self.confirmed_by {
                self.confirmed_by = witnesses;
                rows.lazily(|rows| rows.put(Table::Undated.key(WITNESSES_ROW), &witnesses));
            }
        }
        self.stepped = false;
        settled
    }

    /// A link came up. If it confirmed a wrong step, the right time would count as behind afterwards,
    /// and no downtime would count.
    pub(crate) fn note_link(&mut self, peer: Did) {
        self.stepped |= self.steady_ms < self.doubts_links_until_ms;
        if !self.stepped && (self.witnesses.len() as u64) < WITNESSES_MAX {
            self.witnesses.insert(peer);
        }
    }

    /// Whether only a peer's message from after the last step can confirm the clock. The handshake
    /// of a new link may have preceded that step.
    pub(crate) fn needs_fresh_proof(&self) -> bool {
        self.stepped
    }

    /// Whether a stamp may have aged by the correction of a clock that was wrong from the first start.
    fn is_undated(&self, stamp: u64) -> bool {
        era_of(stamp) < self.undated_to
    }

    /// Whether a stamp may have aged by the correction of a clock that no peer confirmed during its era. After a long
    /// downtime, a clock that is behind looks like a shorter downtime.
    pub(crate) fn may_have_aged_early(&self, stamp: u64) -> bool {
        self.is_undated(stamp)
            || (self.unconfirmed.first..self.unconfirmed.end).contains(&era_of(stamp))
    }

    /// Whether a downtime awaits confirmation.
    pub(crate) fn is_unsettled(&self) -> bool {
        self.state.earlier.iter().any(|era| era.wall_ms.is_some())
    }

    /// Whether a confirmation would make any time count.
    pub(crate) fn has_downtime(&self) -> bool {
        (self.state.earlier.iter()).any(|era| era.downtime_ms(self.state.wall_ms) > 0)
    }

    /// Whether the wall clock has shown a later time before.
    pub(crate) fn is_behind(&self) -> bool {
        self.state.latest_ms.saturating_sub(self.state.wall_ms) > TRUSTED_DOWNTIME_MS
    }

    /// The stamp of the present.
    pub(crate) fn now(&self) -> u64 {
        self.state.now
    }

    /// The stamp after this delay.
    pub(crate) fn after(&self, delay_ms: u64) -> u64 {
        self.state.now.saturating_add(delay_ms)
    }

    /// The present in a stamp's era, and the downtime that awaits confirmation. `None` for an era
    /// that is older than every lifetime.
    fn read(&self, stamp: u64) -> Option<(u64, u64)> {
        if era_of(stamp) == era_of(self.state.now) {
            return Some((self.state.now, 0));
        }
        let (earlier, number) = (&self.state.earlier, era_of(stamp));
        let after = earlier.partition_point(|era| era_of(era.now) <= number);
        let era = earlier.get(after.checked_sub(1)?)?;
        let now = start_of(number) + reading_of(era.now);
        (number < era_of(self.state.now)).then(|| (now, era.downtime_ms(self.state.wall_ms)))
    }

    /// The time until a deadline; zero once it has certainly passed.
    pub(crate) fn until_ms(&self, deadline: u64) -> u64 {
        self.read(deadline)
            .map_or(0, |(now, _)| deadline.saturating_sub(now))
    }

    /// The time that has certainly passed since a stamp.
    pub(crate) fn since_ms(&self, stamp: u64) -> u64 {
        self.read(stamp)
            .map_or(u64::MAX, |(now, _)| now.saturating_sub(stamp))
    }

    /// Whether a deadline has passed if the wall clock is right.
    pub(crate) fn seems_past(&self, deadline: u64) -> bool {
        self.read(deadline)
            .is_none_or(|(now, downtime_ms)| deadline <= now.saturating_add(downtime_ms))
    }

    /// A stamp as a Unix time, by today's wall clock.
    pub(crate) fn to_wall_ms(&self, stamp: u64) -> u64 {
        self.read(stamp).map_or(0, |(now, downtime_ms)| {
            let ahead_ms = i128::from(stamp) - i128::from(now) - i128::from(downtime_ms);
            u64::try_from(i128::from(self.state.wall_ms) + ahead_ms).unwrap_or(0)
        })
    }

    /// Whether the store has no reading yet, and so could not notice a clock that falls behind.
    pub(crate) fn is_unsaved(&self) -> bool {
        self.saved_ms == 0
    }

    /// Whether the stored state is so old that a restart would begin an era.
    pub(crate) fn is_stale(&self) -> bool {
        self.state.wall_ms.abs_diff(self.saved_ms) > TRUSTED_DOWNTIME_MS
    }

    pub(crate) fn save(&mut self, rows: &mut Rows) {
        (self.saved_ms, self.changed) = (self.state.wall_ms, false);
        rows.put(Table::Clock.key(&[]), &self.state);
    }

    /// Adds the state to a commit, unless the stored one is recent.
    pub(crate) fn save_with_commit(&mut self, rows: &mut Rows) {
        let is_old = self.state.wall_ms.abs_diff(self.saved_ms) >= STEP_MIN_MS;
        if rows.is_urgent() && (is_old || self.changed) {
            self.save(rows);
        }
    }
}

impl State {
    /// Adopts a reading that differs only by drift, which the next start would take for downtime.
    fn follow_drift(&mut self, wall_ms: u64) {
        let drift_ms = wall_ms.wrapping_sub(self.wall_ms).cast_signed();
        for era in &mut self.earlier {
            era.wall_ms = era
                .wall_ms
                .map(|unset_ms| unset_ms.saturating_add_signed(drift_ms));
        }
        self.wall_ms = wall_ms;
    }

    /// Whether the wall clock was confirmed or has gained time since the current era began.
    /// Otherwise it may lack earlier downtimes, which must not age this era's stamps.
    fn was_clock_set(&self) -> bool {
        let unset_ms = self.earlier.last().and_then(|era| era.wall_ms);
        self.confirmed_ms.is_some() && unset_ms.is_none_or(|unset_ms| unset_ms < self.wall_ms)
    }

    /// Ends the current era at the last stop, and begins the next at `wall_ms`.
    fn begin_era(&mut self, wall_ms: u64) {
        let ended = Era {
            now: self.now,
            ended_ms: 0,
            wall_ms: Some(self.wall_ms),
        };
        // Wrong clocks must not use up the readings.
        let reading = reading_of(ended.now) + ended.downtime_ms(wall_ms);
        self.now = start_of(era_of(ended.now) + 1) + reading % (start_of(1) / 2);
        self.earlier.push(ended);
    }

    /// Drops the entries that are older than every lifetime and precede the first era with a timer.
    fn forget_eras(&mut self, first_used: Option<u64>) {
        let ends = self
            .earlier
            .iter()
            .skip(1)
            .map(|next| next.now)
            .chain([self.now]);
        let unused = self.earlier.iter().zip(ends).take_while(|(era, end)| {
            era.ended_ms > CONVERSATION_IDLE_MS
                && first_used.is_none_or(|used| used >= era_of(*end))
        });
        let count = unused.count();
        self.earlier.drain(..count);
    }

    /// Enforces [`ERAS_MAX`]. Merging costs nothing if the wall clock was right at each start. If it
    /// was not, stamps age late by up to the time that the entry spans, so this merges the two
    /// entries whose span is the smallest part of their age.
    fn limit_eras(&mut self) {
        if self.earlier.len() <= ERAS_MAX {
            return;
        }
        // The wall clock may not be set yet, so ages are taken at the last stop.
        let stopped_ms = self
            .earlier
            .last()
            .and_then(|era| era.wall_ms)
            .unwrap_or(self.wall_ms);
        let age_ms = |era: &Era| era.ended_ms.saturating_add(era.downtime_ms(stopped_ms));
        let reading = |era: &Era| reading_of(era.now) + era.downtime_ms(stopped_ms);
        let costs = self
            .earlier
            .windows(3)
            .zip(1_usize..)
            .filter_map(|(window, index)| {
                let [before, era, next] = window else {
                    return None;
                };
                let span_ms = age_ms(before).abs_diff(age_ms(next));
                let error_ms = span_ms.max(reading(era).abs_diff(reading(next)));
                Some((
                    error_ms.saturating_mul(1 << 16) / age_ms(next).max(1),
                    index,
                ))
            });
        if let Some((_, index)) = costs.min() {
            let next = self.earlier.remove(index + 1);
            if let Some(era) = self.earlier.get_mut(index) {
                era.absorb(&next);
            }
        }
    }

    /// Dates each era by its latest known past, so that nothing expires early.
    fn guess(timers: &OrderedMap<u64, u64>, accepted: &[u64], wall_ms: u64) -> Self {
        let mut eras = OrderedMap::new();
        for (&era, &first) in timers {
            let now = match era {
                0 => first.min(wall_ms),
                _ => first.saturating_sub(TTL_MAX_MS).max(start_of(era)),
            };
            eras.insert(era, now);
        }
        let mut accepted = accepted.to_vec();
        accepted.retain(|stamp| *stamp > 0);
        accepted.sort_unstable();
        eras.extend(accepted.into_iter().map(|stamp| (era_of(stamp), stamp)));
        let last = eras.pop_last().map(|(_, now)| now);
        let now = last.unwrap_or(wall_ms.min(start_of(1) / 2));
        // The stamps of the first era start as Unix times.
        let wall_ms = last.filter(|now| era_of(*now) == 0).unwrap_or(wall_ms);
        let era = |now| Era {
            now,
            ended_ms: 0,
            wall_ms: None,
        };
        Self {
            now,
            earlier: eras.into_values().map(era).collect(),
            wall_ms,
            latest_ms: wall_ms,
            confirmed_ms: None,
        }
    }
}
