//! The wall clock and the monotonic clock of the process.

use std::time::{SystemTime, UNIX_EPOCH};

use overlane_peer::Now;
use tokio::time::{Duration, Instant};

/// Substitutes for a deadline that overflows an `Instant`.
const FAR: Duration = Duration::from_secs(86_400);

#[derive(Debug, Clone, Copy)]
pub(crate) struct Clock {
    started: Instant,
}

impl Clock {
    /// Starts the monotonic clock at zero.
    pub(crate) fn start() -> Self {
        Self {
            started: Instant::now(),
        }
    }

    pub(crate) fn now(&self) -> Now {
        Now {
            wall_ms: Self::wall_ms(),
            steady_ms: millis(self.started.elapsed()),
        }
    }

    /// Milliseconds since the Unix epoch; zero for a clock set before it.
    pub(crate) fn wall_ms() -> u64 {
        SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .map_or(0, millis)
    }

    /// The instant at which the monotonic clock reads `steady_ms`.
    pub(crate) fn at(&self, steady_ms: u64) -> Instant {
        let at = self.started.checked_add(Duration::from_millis(steady_ms));
        at.unwrap_or_else(|| Instant::now() + FAR)
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
