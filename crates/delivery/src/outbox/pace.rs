//! How much a conversation may have in flight, and how long it waits for an answer.

use std::collections::VecDeque;

use crate::BUNDLE_BYTES;

/// Unacknowledged bundles at most: the size of a replay window, so that none goes stale on a new
/// route. The window halves on loss and grows by one with each acknowledgement.
const WINDOW_MAX: usize = 32;

/// Bytes in flight at first and at least. A line of 16 kbit/s carries these and one more bundle
/// well within the lifetime of their signatures.
const LIMIT_MIN_BYTES: usize = 2 * BUNDLE_BYTES;

/// A bundle that takes longer than this has mostly waited in queues, so less is put in flight.
pub(super) const QUEUED_MS: u64 = 5_000;

/// The same on a path that applications share, where a message of one waits behind the bundles of
/// another. It counts from the quickest round trip.
const SHARED_QUEUED_MS: u64 = 200;

/// The slowest path that is not taken for a silent one, in bytes a millisecond.
const RATE_MIN: u64 = 1;

struct Flight {
    /// The offset after its last record.
    end: u64,
    bytes: usize,
    sent_ms: u64,
}

/// The unacknowledged bundles of a conversation.
pub(super) struct Window {
    flights: VecDeque<Flight>,
    limit: usize,
    limit_bytes: usize,
    /// Whether other applications may need the path.
    pub(super) shared: bool,
    quickest_ms: u64,
}

impl Default for Window {
    fn default() -> Self {
        Self {
            flights: VecDeque::new(),
            limit: WINDOW_MAX,
            limit_bytes: LIMIT_MIN_BYTES,
            shared: false,
            quickest_ms: u64::MAX,
        }
    }
}

impl Window {
    /// An empty window that keeps what this one has learned of the path's rate.
    pub(super) fn renewed(&self) -> Self {
        Self {
            limit_bytes: self.limit_bytes,
            ..Self::default()
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.flights.is_empty()
    }

    pub(super) fn has_room(&self) -> bool {
        let bytes: usize = self.flights.iter().map(|it| it.bytes).sum();
        self.flights.len() < self.limit && bytes < self.limit_bytes
    }

    pub(super) fn push(&mut self, end: u64, bytes: usize, sent_ms: u64) {
        self.flights.push_back(Flight {
            end,
            bytes,
            sent_ms,
        });
    }

    /// How long the oldest bundle takes on the slowest path.
    pub(super) fn transfer_ms(&self) -> u64 {
        self.flights
            .front()
            .map_or(0, |it| it.bytes as u64 / RATE_MIN)
    }

    /// The destination has everything below `end`.
    pub(super) fn acknowledge(&mut self, end: u64, now_ms: u64) {
        self.limit = WINDOW_MAX.min(self.limit + 1);
        while self.flights.front().is_some_and(|it| it.end <= end)
            && let Some(flight) = self.flights.pop_front()
        {
            let elapsed_ms = now_ms.saturating_sub(flight.sent_ms);
            self.quickest_ms = self.quickest_ms.min(elapsed_ms);
            let shared_ms = u64::from(self.shared) * (elapsed_ms - self.quickest_ms);
            let limit_bytes = if elapsed_ms > QUEUED_MS || shared_ms > SHARED_QUEUED_MS {
                self.limit_bytes.saturating_sub(flight.bytes / 2)
            } else if shared_ms > SHARED_QUEUED_MS / 4 {
                self.limit_bytes + flight.bytes / 4
            } else {
                self.limit_bytes + 2 * flight.bytes
            };
            self.limit_bytes = limit_bytes.clamp(LIMIT_MIN_BYTES, WINDOW_MAX * BUNDLE_BYTES);
        }
    }

    /// Empties the window for a restart at offset `next`, and returns whether a bundle was lost.
    pub(super) fn restart(&mut self, next: u64) -> bool {
        let lost = self.flights.drain(..).any(|it| it.end > next);
        if lost {
            self.limit = self.limit.div_ceil(2);
            self.limit_bytes = LIMIT_MIN_BYTES.max(self.limit_bytes / 2);
        }
        lost
    }
}
