//! Detects the streams that would use up an ordinary lease of sequences many times a minute.

use overlane_core::replay::LEASE_SEQUENCES;

/// A stream is busy if its last period of this many messages took less than [`BUSY_WITHIN_MS`].
const PERIOD_MESSAGES: u64 = 2 * LEASE_SEQUENCES;

/// This is long, because a stream that is not busy yet may wait for several syncs in each period.
const BUSY_WITHIN_MS: u64 = 5_000;

#[derive(Debug, Default)]
pub(super) struct Demand {
    messages: u64,
    period_began_ms: u64,
    pub(super) is_busy: bool,
}

impl Demand {
    pub(super) fn count_message(&mut self, steady_ms: u64) {
        if self.messages == 0 {
            self.period_began_ms = steady_ms;
        }
        self.messages = (self.messages + 1) % PERIOD_MESSAGES;
        if self.messages == 0 {
            self.is_busy = steady_ms.saturating_sub(self.period_began_ms) < BUSY_WITHIN_MS;
        }
    }
}
