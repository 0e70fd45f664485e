//! Distinguishes a system suspend from a wall-clock step. The monotonic clock shows neither.

use overlane_peer::Now;

/// Measures the time that the machine spends suspended.
pub(super) struct Suspends {
    since: Now,
    /// How far the uptime was ahead of the monotonic clock then.
    uptime_lead_ms: i128,
    uptime_ms: fn() -> u64,
}

/// The time since the boot, suspends included.
fn uptime_ms() -> u64 {
    u64::try_from(overlane_os::uptime().as_millis()).unwrap_or(u64::MAX)
}

fn lead_ms(ms: u64, now: Now) -> i128 {
    i128::from(ms) - i128::from(now.steady_ms)
}

impl Suspends {
    pub(super) fn new(now: Now) -> Self {
        Self::with_uptime(uptime_ms, now)
    }

    fn with_uptime(uptime_ms: fn() -> u64, now: Now) -> Self {
        Self {
            since: now,
            uptime_lead_ms: lead_ms(uptime_ms(), now),
            uptime_ms,
        }
    }

    /// The time spent suspended since the last call. The uptime is read only if the wall clock jumped.
    pub(super) fn take_ms(&mut self, now: Now) -> u64 {
        if !now.follows_suspend(self.since, None) {
            return 0;
        }
        let jump_ms = lead_ms(now.wall_ms, now) - lead_ms(self.since.wall_ms, self.since);
        let before = std::mem::replace(self, Self::with_uptime(self.uptime_ms, now));
        let slept_ms = jump_ms.min(self.uptime_lead_ms - before.uptime_lead_ms);
        u64::try_from(slept_ms).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    thread_local! {
        static UPTIME_MS: Cell<u64> = const { Cell::new(500) };
    }

    #[test]
    fn a_suspend_counts_and_a_step_does_not() {
        let at = |wall_ms, steady_ms| Now { wall_ms, steady_ms };
        let mut suspends = Suspends::with_uptime(|| UPTIME_MS.get(), at(1_000_000, 0));
        UPTIME_MS.set(600);
        assert_eq!(suspends.take_ms(at(9_000_100, 100)), 0);
        UPTIME_MS.set(60_700);
        assert_eq!(suspends.take_ms(at(9_060_200, 200)), 60_000);
        assert_eq!(suspends.take_ms(at(9_060_200, 200)), 0);
        assert_eq!(suspends.take_ms(at(200, 200)), 0);
        assert!(uptime_ms() > 0);
    }
}
