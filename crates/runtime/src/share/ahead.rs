//! How many parts a fetch requests ahead.
//!
//! Too few leave the path idle. Too many take the owner's memory, or wait at a relay in front of messages.
//! So a fetch requests as many as have recently arrived in [`ROUND_TRIPS`] and [`STORE_ALLOWANCE`].

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use overlane_peer::refs::files::{PARTS_AHEAD, RANGE_PARTS_MAX};

/// Covers a call and its blocks, each with retransmissions, and leaves room for the rate to grow.
const ROUND_TRIPS: u32 = 6;

/// Covers the commits that a call needs at both ends.
const STORE_ALLOWANCE: Duration = Duration::from_millis(150);

/// Calls that share the parts, so that the next ones are waiting when one is served.
const RANGES_AHEAD: usize = 4;

const PARTS_AHEAD_MAX: usize = RANGES_AHEAD * RANGE_PARTS_MAX as usize;

/// The round trip through relays is unknown, so a fetch requests what has arrived in this time, and one part more.
/// If this node's own line is the slowest, messages to it wait that long at the relay.
const RELAYED_HORIZON: Duration = Duration::from_millis(1_500);

/// One part travels while the next is requested.
const SINGLE_PARTS_MIN: usize = 2;

#[derive(Debug, Default)]
pub(super) struct Ahead {
    /// When each of the latest parts arrived, newest first.
    arrivals: VecDeque<Instant>,
}

impl Ahead {
    pub(super) fn arrived(&mut self, now: Instant) {
        self.arrivals.truncate(PARTS_AHEAD_MAX - 1);
        self.arrivals.push_front(now);
    }

    /// The parts to request ahead if each is a call of its own.
    pub(super) fn single_parts(&self, now: Instant) -> usize {
        let recent = self
            .arrivals
            .partition_point(|at| now - *at <= RELAYED_HORIZON);
        (recent + 1).clamp(SINGLE_PARTS_MIN, PARTS_AHEAD)
    }

    /// The parts to request ahead, and the parts in one call.
    pub(super) fn parts(&self, round_trip: Duration, now: Instant) -> (usize, usize) {
        let horizon = round_trip
            .saturating_mul(ROUND_TRIPS)
            .saturating_add(STORE_ALLOWANCE);
        let recent = self.arrivals.partition_point(|at| now - *at <= horizon);
        let ahead = recent.max(PARTS_AHEAD);
        (ahead, ahead / RANGES_AHEAD)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_relayed_fetch_queues_only_seconds_of_a_slow_line() {
        for (part_ms, wanted) in [
            (30_000, 2),
            (2_000, 2),
            (550, 4),
            (200, PARTS_AHEAD),
            (10, PARTS_AHEAD),
        ] {
            let (mut ahead, mut now) = (Ahead::default(), Instant::now());
            for _ in 0..20 {
                now += Duration::from_millis(part_ms);
                ahead.arrived(now);
            }
            assert_eq!(ahead.single_parts(now), wanted);
        }
    }

    #[test]
    fn the_parts_ahead_follow_the_rate_within_their_bounds() {
        let round_trip = Duration::from_millis(40);
        // A part takes 25 ms at 20 Mbit/s, and 5 ms at 100 Mbit/s.
        for (part_us, wanted) in [
            (500_000, (8, 2)),
            (25_000, (16, 4)),
            (5_000, (79, 19)),
            (100, (128, 32)),
        ] {
            let (mut ahead, mut now) = (Ahead::default(), Instant::now());
            for _ in 0..200 {
                now += Duration::from_micros(part_us);
                ahead.arrived(now);
            }
            assert_eq!(ahead.parts(round_trip, now), wanted);
            assert_eq!(
                ahead.parts(round_trip, now + Duration::from_secs(1)),
                (8, 2)
            );
        }
    }
}
