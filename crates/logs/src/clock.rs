//! The clock by which stored envelopes age.
//!
//! Invariant: a step of the wall clock ages nothing. The store's time starts at the wall clock and advances with the
//! monotonic one. Only downtime has to be read from the wall clock. A long one counts once peers have agreed with that
//! clock for [`PROBATION_MS`] of running time, which is also the time to correct nodes that started equally wrong.

use overlane_core::identity::CLOCK_SLACK_MS;
use overlane_core::replay::Now;
use overlane_core::wire::cbor::record;

/// The longest downtime that counts at once, and how long the wall clock must be confirmed before a longer one does.
pub const PROBATION_MS: u64 = 3_600_000;

/// The start of 2025. An earlier wall clock was never set, whoever agrees with it.
pub const EARLIEST_MS: u64 = 1_735_689_600_000;

const ROW_VERSION: u64 = 1;

record! {
    /// The persistent part of an [`AgeClock`].
    ///
    /// `[1, now, wall, offset, anchored, downtime, probation, lowest]`.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub(super) struct ClockRow: [ROW_VERSION else "clock row version"] {
        /// The store's time.
        now_ms: u64,
        /// The latest reading of the wall clock.
        wall_ms: u64,
        /// How far the wall clock is ahead of the store's time for reasons that do not count, such as a past step.
        offset_ms: u64,
        /// Whether a peer ever confirmed the wall clock. Until then, downtime cannot be told from a correction.
        anchored: bool,
        /// Apparent downtime that does not count yet.
        downtime_ms: u64,
        /// Confirmed running time in the current probation.
        probation_ms: u64,
        /// The lowest confirmed reading of the current probation, advanced to now.
        lowest_ms: u64,
    }
}

impl ClockRow {
    /// For a store that has no clock yet. Earlier releases dated envelopes by the wall clock, and `stored_ms` is such a date.
    pub(super) fn first(stored_ms: Option<u64>, wall_ms: u64) -> Self {
        let now_ms = match stored_ms {
            Some(stored_ms) if wall_ms < EARLIEST_MS => stored_ms,
            Some(stored_ms) => stored_ms.min(wall_ms),
            None => wall_ms,
        };
        Self {
            now_ms,
            wall_ms: now_ms,
            offset_ms: 0,
            anchored: stored_ms.is_some(),
            downtime_ms: 0,
            probation_ms: 0,
            lowest_ms: u64::MAX,
        }
    }

    /// What the wall clock should read.
    fn expected_ms(&self) -> u64 {
        self.now_ms.saturating_add(self.offset_ms)
    }

    /// Whether peers have confirmed a time far before the store's, which began under a fast clock.
    fn is_ahead(&self) -> bool {
        self.now_ms.saturating_sub(self.lowest_ms) > PROBATION_MS
    }

    /// How far the wall clock is ahead of what it should read.
    fn excess_ms(&self) -> u64 {
        self.wall_ms.saturating_sub(self.expected_ms())
    }
}

/// The time of one log store.
#[derive(Debug, Clone)]
pub(super) struct AgeClock {
    row: ClockRow,
    steady_ms: u64,
    /// Whether a peer has agreed with the wall clock since its last step.
    confirmed: bool,
    /// The store's time when the row was last written; `None` if the store has no row.
    saved_ms: Option<u64>,
    /// Whether the row has changed in a way that a restart could not reconstruct.
    changed: bool,
}

impl AgeClock {
    /// Continues from `row`. `is_saved` says whether it came from the store.
    pub(super) fn resume(mut row: ClockRow, is_saved: bool, now: Now) -> Self {
        let gap_ms = now.wall_ms.saturating_sub(row.wall_ms);
        if gap_ms <= PROBATION_MS {
            row.now_ms = row.now_ms.saturating_add(gap_ms);
            row.lowest_ms = row.lowest_ms.saturating_add(gap_ms);
        } else if row.anchored {
            // An earlier downtime keeps its progress, or a node that only runs briefly would never count any.
            if row.downtime_ms == 0 && !row.is_ahead() {
                (row.probation_ms, row.lowest_ms) = (0, u64::MAX);
            }
            row.downtime_ms = row.downtime_ms.saturating_add(gap_ms);
        }
        row.wall_ms = now.wall_ms;
        row.downtime_ms = row.downtime_ms.min(row.excess_ms());
        Self {
            row,
            steady_ms: now.steady_ms,
            confirmed: false,
            saved_ms: is_saved.then_some(row.now_ms),
            changed: false,
        }
    }

    /// Advances to `now`. Returns whether the wall clock has stepped.
    pub(super) fn advance(&mut self, now: Now) -> bool {
        let Some(elapsed_ms) = now.steady_ms.checked_sub(self.steady_ms) else {
            return false;
        };
        self.steady_ms = now.steady_ms;
        let row = &mut self.row;
        let unstepped_ms = row.wall_ms.saturating_add(elapsed_ms);
        let stepped = now.wall_ms.abs_diff(unstepped_ms) > CLOCK_SLACK_MS;
        row.wall_ms = now.wall_ms;
        row.now_ms = row.now_ms.saturating_add(elapsed_ms);
        row.lowest_ms = row.lowest_ms.saturating_add(elapsed_ms);
        // Follows drift, so that the two clocks do not part over months.
        if now.wall_ms.abs_diff(row.expected_ms()) <= CLOCK_SLACK_MS {
            row.now_ms = now.wall_ms.saturating_sub(row.offset_ms);
        }
        row.downtime_ms = row.downtime_ms.min(row.excess_ms());
        if stepped {
            (self.confirmed, self.changed) = (false, true);
        } else if self.confirmed {
            row.lowest_ms = row.lowest_ms.min(now.wall_ms);
            row.probation_ms = row.probation_ms.saturating_add(elapsed_ms);
            if row.probation_ms >= PROBATION_MS {
                self.end_probation();
            }
        }
        stepped
    }

    /// Accepts the lowest reading of the probation. It ages the store as far as downtime explains it.
    fn end_probation(&mut self) {
        let row = &mut self.row;
        let excess_ms = row.lowest_ms.saturating_sub(row.expected_ms());
        let counted_ms = excess_ms.min(row.downtime_ms);
        row.now_ms = row.now_ms.saturating_add(counted_ms);
        row.offset_ms = row.lowest_ms.saturating_sub(row.now_ms);
        row.downtime_ms = (row.downtime_ms - counted_ms).min(row.excess_ms());
        (row.probation_ms, row.lowest_ms) = (0, row.wall_ms);
    }

    /// A peer's clock agrees with the wall clock.
    pub(super) fn confirm(&mut self) {
        let row = &mut self.row;
        if row.wall_ms < EARLIEST_MS {
            return;
        }
        self.confirmed = true;
        if !std::mem::replace(&mut row.anchored, true) {
            row.offset_ms = row.wall_ms.saturating_sub(row.now_ms);
            self.changed = true;
        }
    }

    pub(super) fn is_confirmed(&self) -> bool {
        self.confirmed
    }

    /// The store's time, by which ages are measured.
    pub(super) fn now_ms(&self) -> u64 {
        self.row.now_ms
    }

    /// The time to record with something new. It includes pending downtime, which must not age what came after it.
    pub(super) fn stamp_ms(&self) -> u64 {
        self.row.now_ms.saturating_add(self.row.downtime_ms)
    }

    /// The latest reading of the wall clock.
    pub(super) fn wall_ms(&self) -> u64 {
        self.row.wall_ms
    }

    /// The wall clock without the steps and downtime that are still on probation.
    pub(super) fn expected_ms(&self) -> u64 {
        self.row.expected_ms()
    }

    /// The date, if the store's time still is one: it stays close to a wall clock that has never been far wrong.
    pub(super) fn date_ms(&self) -> Option<u64> {
        let ClockRow {
            now_ms, wall_ms, ..
        } = self.row;
        (now_ms.abs_diff(wall_ms) <= PROBATION_MS && !self.row.is_ahead())
            .then_some(now_ms.min(wall_ms))
    }

    /// The row, if it is to be written now. A store that has never stored anything gets none.
    pub(super) fn take_row(&mut self, is_committing: bool) -> Option<ClockRow> {
        let is_stale = |saved_ms: u64| self.row.now_ms.abs_diff(saved_ms) >= PROBATION_MS;
        let is_due = self.saved_ms.is_some_and(|it| self.changed || is_stale(it));
        if !is_committing && !is_due {
            return None;
        }
        (self.saved_ms, self.changed) = (Some(self.row.now_ms), false);
        Some(self.row)
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::wire::cbor::{from_slice, to_vec};

    use super::*;

    const START_MS: u64 = 1_900_000_000_000;
    const DAY_MS: u64 = 24 * PROBATION_MS;
    const DECADE_MS: i64 = 3_650 * DAY_MS as i64;
    const TO_1970_MS: i64 = -(START_MS as i64);

    /// A store whose peers agree with every reading of its wall clock.
    struct Machine {
        clock: AgeClock,
        true_ms: u64,
        steady_ms: u64,
        wrong_ms: i64,
    }

    impl Machine {
        fn new(wrong_ms: i64) -> Self {
            let now = Now {
                wall_ms: START_MS.saturating_add_signed(wrong_ms),
                steady_ms: 0,
            };
            Self {
                clock: AgeClock::resume(ClockRow::first(None, now.wall_ms), false, now),
                true_ms: START_MS,
                steady_ms: 0,
                wrong_ms,
            }
        }

        fn now(&self) -> Now {
            Now {
                wall_ms: self.true_ms.saturating_add_signed(self.wrong_ms),
                steady_ms: self.steady_ms,
            }
        }

        fn run(&mut self, wrong_ms: i64, minutes: u64) {
            self.wrong_ms = wrong_ms;
            self.clock.advance(self.now());
            for _ in 0..minutes {
                self.clock.confirm();
                self.true_ms += 60_000;
                self.steady_ms += 60_000;
                self.clock.advance(self.now());
            }
        }

        fn restart(&mut self, off_ms: u64, wrong_ms: i64) {
            let row = to_vec(&self.clock.take_row(true).unwrap());
            self.true_ms += off_ms;
            (self.steady_ms, self.wrong_ms) = (0, wrong_ms);
            self.clock = AgeClock::resume(from_slice(&row).unwrap(), true, self.now());
        }

        /// How much less than its true age something has that was stored at the start, at `stamp_ms`.
        fn lag_ms(&self, stamp_ms: u64) -> u64 {
            let age_ms = self.clock.now_ms() - stamp_ms;
            (self.true_ms - START_MS).checked_sub(age_ms).unwrap()
        }
    }

    #[test]
    fn law_steps_while_running_age_nothing() {
        for first_ms in [0, TO_1970_MS, DECADE_MS] {
            let mut machine = Machine::new(first_ms);
            let stamp_ms = machine.clock.stamp_ms();
            for wrong_ms in [first_ms, 0, DECADE_MS, 0, TO_1970_MS, 0, -DECADE_MS / 9, 0] {
                machine.run(wrong_ms, 200);
                assert_eq!(machine.lag_ms(stamp_ms), 0);
            }
        }
    }

    #[test]
    fn law_a_wrong_clock_across_restarts_ages_nothing() {
        for wrong_ms in [DECADE_MS, TO_1970_MS, -8 * DAY_MS as i64] {
            let mut machine = Machine::new(0);
            machine.run(0, 59);
            machine.restart(0, wrong_ms);
            machine.run(wrong_ms, 59);
            machine.restart(0, 0);
            machine.run(0, 200);
            assert_eq!(machine.lag_ms(START_MS), 0);
        }
    }

    #[test]
    fn a_fast_clock_that_returns_at_each_start_gives_no_date() {
        let fast_ms = 4 * DAY_MS as i64;
        let mut machine = Machine::new(fast_ms);
        machine.run(0, 90);
        for _ in 0..2 {
            machine.restart(0, fast_ms);
            assert_eq!(machine.clock.date_ms(), None);
        }
    }

    #[test]
    fn a_first_correction_is_not_downtime() {
        let mut machine = Machine::new(TO_1970_MS);
        machine.run(TO_1970_MS, 200);
        machine.restart(0, 0);
        machine.run(0, 200);
        assert_eq!(machine.lag_ms(0), 0);
    }

    #[test]
    fn downtime_counts_after_probation_and_not_for_later_envelopes() {
        let mut machine = Machine::new(0);
        machine.run(0, 1);
        machine.restart(PROBATION_MS, 0);
        assert_eq!(machine.lag_ms(START_MS), 0);
        machine.restart(9 * DAY_MS, 0);
        let later_ms = machine.clock.stamp_ms();
        machine.run(0, 59);
        assert_eq!(machine.lag_ms(START_MS), 9 * DAY_MS);
        machine.run(0, 1);
        assert_eq!(machine.lag_ms(START_MS), 0);
        assert_eq!(machine.clock.now_ms() - later_ms, PROBATION_MS);
    }

    #[test]
    fn short_sessions_add_up_to_a_probation() {
        let mut machine = Machine::new(0);
        for _ in 0..30 {
            machine.run(0, 20);
            machine.restart(DAY_MS, 0);
        }
        assert!(machine.lag_ms(START_MS) <= 6 * DAY_MS);
    }

    #[test]
    fn a_store_of_an_earlier_release_continues_from_its_envelopes() {
        for wall_ms in [0, START_MS + 400 * DAY_MS] {
            let (row, steady_ms) = (ClockRow::first(Some(START_MS), wall_ms), 0);
            let clock = AgeClock::resume(row, false, Now { wall_ms, steady_ms });
            assert_eq!(clock.now_ms(), START_MS);
            assert_eq!(clock.stamp_ms(), wall_ms.max(START_MS));
        }
    }
}
