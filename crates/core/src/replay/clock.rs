//! The wall and monotonic clocks, and confirmation of the wall clock by peers.
//!
//! The wall clock alone never causes state to be deleted. A stream is retired only while a
//! **witness**, a fresh proof from a peer, agrees with the wall clock to within about σ. The
//! remaining risk is a wrong clock together with a peer that lies in the same direction. The
//! monotonic clock and the mail floor still apply in that case.

use crate::identity::CLOCK_SKEW_MS;

/// How far a fresh proof's issue may lie from the wall clock: σ plus transit time.
pub const WITNESS_WITHIN_MS: u64 = CLOCK_SKEW_MS + 9_000;

/// How far the wall clock may move against the monotonic clock before it needs a new witness.
pub(super) const WITNESS_DRIFT_MS: u64 = 12_000;

/// How long a witness confirms the wall clock, measured on the monotonic clock.
pub const WITNESS_LIFE_MS: u64 = 600_000;

/// How long a forward step of the wall clock must last, in running time, before it retires anything.
pub const STEP_PROBATION_MS: u64 = 12 * 3_600_000;

/// How long after a start nothing retires, because the wall clock may have stepped while the node was down.
pub const START_PROBATION_MS: u64 = 600_000;

/// The two clocks of a running process move less than this far apart.
const SUSPEND_MIN_MS: u128 = 1_000;

/// A reading of both clocks, taken together for one engine call.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Now {
    /// Milliseconds since the Unix epoch, by a clock that may be set.
    pub wall_ms: u64,
    /// Milliseconds on a monotonic clock with an arbitrary origin.
    pub steady_ms: u64,
}

impl Now {
    /// Whether the process may have been suspended since the `earlier` reading. A step of the wall clock looks the same.
    ///
    /// On most systems the monotonic clock stands still during a suspend, so the clocks move apart. On others it runs on, and
    /// only missed timers reveal the suspend. For those, `pause_max_ms` is the longest time that can lie between the
    /// two readings while the process runs, or `None` if there is no such limit.
    #[doc(hidden)]
    pub fn follows_suspend(self, earlier: Self, pause_max_ms: Option<u64>) -> bool {
        let lead_ms = |now: Self| i128::from(now.wall_ms) - i128::from(now.steady_ms);
        let pause_ms = self.steady_ms.saturating_sub(earlier.steady_ms);
        lead_ms(self).abs_diff(lead_ms(earlier)) > SUSPEND_MIN_MS
            || pause_max_ms.is_some_and(|max_ms| pause_ms > max_ms)
    }
}

/// The last fresh proof that agreed with the wall clock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Witness {
    last: Option<Now>,
}

impl Witness {
    /// Records a fresh proof that was issued at `issued_ms` on its signer's clock.
    pub(super) fn observe_proof(&mut self, issued_ms: u64, now: Now) {
        if now.wall_ms.abs_diff(issued_ms) <= WITNESS_WITHIN_MS {
            self.last = Some(now);
        }
    }

    /// Whether the wall clock is confirmed: a witness agreed with it recently, and it has not been
    /// set since.
    pub(super) fn confirms(&self, now: Now) -> bool {
        let Some(last) = self.last else { return false };
        let Some(steady) = now.steady_ms.checked_sub(last.steady_ms) else {
            return false;
        };
        let expected_ms = last.wall_ms.saturating_add(steady);
        steady <= WITNESS_LIFE_MS && now.wall_ms.abs_diff(expected_ms) <= WITNESS_DRIFT_MS
    }
}

/// The wall clock without its recent forward steps. A witness cannot rule those out, because nodes that share a
/// machine or a time server step together.
#[derive(Debug, Clone, Copy)]
pub(super) struct Probation {
    started_ms: u64,
    /// When the current period began, on the monotonic clock.
    period_ms: u64,
    /// The least difference between the wall and the monotonic clock, in the previous period and in the current one.
    lowest: [i128; 2],
}

impl Probation {
    pub(super) fn new(now: Now) -> Self {
        Self {
            started_ms: now.steady_ms,
            period_ms: now.steady_ms,
            lowest: [i128::MAX; 2],
        }
    }

    /// Takes a confirmed reading, and returns the instant by which to retire. That is never later than `now`.
    pub(super) fn settled(&mut self, now: Now) -> Option<Now> {
        let steady = i128::from(now.steady_ms);
        let [previous, current] = &mut self.lowest;
        if now.steady_ms.saturating_sub(self.period_ms) >= STEP_PROBATION_MS {
            (*previous, *current, self.period_ms) = (*current, i128::MAX, now.steady_ms);
        }
        *current = (*current).min(i128::from(now.wall_ms) - steady);
        let wall_ms = u64::try_from((*previous).min(*current) + steady).ok()?;
        let running_ms = now.steady_ms.saturating_sub(self.started_ms);
        (running_ms >= START_PROBATION_MS).then_some(Now { wall_ms, ..now })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    fn at(wall_ms: u64, steady_ms: u64) -> Now {
        Now { wall_ms, steady_ms }
    }

    #[test]
    fn a_clock_witness_expires_or_ends_at_a_step() {
        let mut witness = Witness::default();
        let start = 1_000 * HOUR_MS;
        assert!(!witness.confirms(at(start, 0)));
        witness.observe_proof(start + WITNESS_WITHIN_MS, at(start, 0));
        assert!(witness.confirms(at(start, 0)));
        assert!(witness.confirms(at(start + WITNESS_LIFE_MS, WITNESS_LIFE_MS)));
        assert!(!witness.confirms(at(start + WITNESS_LIFE_MS + 1, WITNESS_LIFE_MS + 1)));
        assert!(!witness.confirms(at(start + 24 * HOUR_MS, 1)));
        assert!(!witness.confirms(at(start - 24 * HOUR_MS, 1)));
        assert!(!witness.confirms(at(start - WITNESS_DRIFT_MS, 1)));
        assert!(witness.confirms(at(start, 1)));
    }

    #[test]
    fn a_forward_step_counts_only_after_its_probation() {
        let (start, step) = (1_000 * HOUR_MS, 90_000 * HOUR_MS);
        let mut probation = Probation::new(at(start, 0));
        let mut lead = |ahead_ms: u64, steady_ms: u64| {
            let settled = probation.settled(at(start + ahead_ms + steady_ms, steady_ms));
            settled.map(|it| it.wall_ms - start - steady_ms)
        };
        assert_eq!(lead(0, START_PROBATION_MS - 1), None);
        assert_eq!(lead(0, STEP_PROBATION_MS - 1), Some(0));
        assert_eq!(lead(step, STEP_PROBATION_MS), Some(0));
        assert_eq!(lead(step, 2 * STEP_PROBATION_MS - 1), Some(0));
        assert_eq!(lead(step, 2 * STEP_PROBATION_MS), Some(step));
        assert_eq!(lead(0, 2 * STEP_PROBATION_MS + 1), Some(0));
    }

    #[test]
    fn a_proof_of_another_hour_is_no_witness() {
        let mut witness = Witness::default();
        let start = 1_000 * HOUR_MS;
        witness.observe_proof(start + WITNESS_WITHIN_MS + 1, at(start, 0));
        witness.observe_proof(start - WITNESS_WITHIN_MS - 1, at(start, 0));
        assert!(!witness.confirms(at(start, 0)));
    }

    #[test]
    fn a_suspend_shows_as_clocks_that_move_apart_or_as_a_long_pause() {
        let at = |wall_ms, steady_ms| Now { wall_ms, steady_ms };
        let earlier = at(100_000, 500);
        for (now, pause_max_ms, expected) in [
            (at(160_000, 60_500), None, false),
            (at(160_000, 60_500), Some(60_000), false),
            (at(160_001, 60_501), Some(60_000), true),
            (at(101_000, 500), None, false),
            (at(101_001, 500), None, true),
            (at(98_999, 500), None, true),
            (at(99_500, 0), Some(0), false),
        ] {
            let found = now.follows_suspend(earlier, pause_max_ms);
            assert_eq!(found, expected, "{now:?}, {pause_max_ms:?}");
        }
    }
}
