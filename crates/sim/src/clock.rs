//! A node's wall clock and monotonic clock, derived from simulated time.

use overlane_peer::Now;

/// The start of every simulation, in Unix milliseconds.
pub(super) const START_MS: u64 = 1_900_000_000_000;

pub(super) const DAY_MS: u64 = 24 * 3_600_000;

/// Clock rates are in parts per million.
const MILLION: u64 = 1_000_000;

/// A node's clocks. The monotonic clock starts with the node, and drifts slightly.
#[derive(Debug, Clone, Copy)]
pub(super) struct Clock {
    /// When the node started, in simulated time.
    pub(super) started_ms: u64,
    /// The monotonic clock's drift in parts per million, offset by [`SLOWEST`].
    pub(super) rate_ppm: u64,
    /// The wall clock's offset within the allowed skew.
    pub(super) ahead_ms: i64,
    /// The wall clock's additional offset during a clock fault.
    pub(super) wrong_by_ms: i64,
}

/// The bias that makes a drift unsigned.
pub(super) const SLOWEST: u64 = 200;

impl Clock {
    /// Both clocks at a simulated instant.
    pub(super) fn now(&self, at_ms: u64) -> Now {
        let wall_ms = START_MS.saturating_add(at_ms);
        let ahead_ms = self.ahead_ms.saturating_add(self.wrong_by_ms);
        Now {
            wall_ms: wall_ms.saturating_add_signed(ahead_ms),
            steady_ms: self.steady_ms(at_ms),
        }
    }

    fn steady_ms(&self, at_ms: u64) -> u64 {
        let elapsed = at_ms.saturating_sub(self.started_ms);
        let rate = MILLION + self.rate_ppm - SLOWEST;
        elapsed.saturating_mul(rate) / MILLION
    }

    /// The first simulated instant, not before `at_ms`, at which the monotonic clock shows `steady_ms`.
    pub(super) fn when(&self, steady_ms: u64, at_ms: u64) -> u64 {
        let rate = MILLION + self.rate_ppm - SLOWEST;
        let elapsed = steady_ms.saturating_mul(MILLION).div_ceil(rate);
        self.started_ms.saturating_add(elapsed).max(at_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timer_fires_no_earlier_than_its_deadline() {
        for rate_ppm in [0, SLOWEST, 2 * SLOWEST] {
            let clock = Clock {
                started_ms: 777,
                rate_ppm,
                ahead_ms: -3,
                wrong_by_ms: 0,
            };
            for steady_ms in [0, 1, 999, 15_000, 3_600_001] {
                let at_ms = clock.when(steady_ms, 0);
                assert!(clock.now(at_ms).steady_ms >= steady_ms);
                let before = clock.now(at_ms.saturating_sub(1)).steady_ms;
                assert!(
                    before < steady_ms || steady_ms == 0,
                    "{rate_ppm} {steady_ms}"
                );
            }
            assert_eq!(clock.now(1_000).wall_ms, START_MS + 997);
        }
    }
}
