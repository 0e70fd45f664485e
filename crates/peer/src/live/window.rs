//! Limits what is in flight to one destination.
//!
//! Lanes are reliable and lose nothing, so only end-to-end acknowledgements keep a slow line from queueing old values.
//! The window is delay-based, like LEDBAT (RFC 6817): it halves when the round trip shows a queue, and otherwise grows.

use std::sync::Arc;

use super::ACK_DELAY_MS;

pub(super) const WINDOW_MAX_BYTES: u64 = 32 * 1024;

const WINDOW_MIN_BYTES: u64 = 2 * 1024;

/// The growth for each acknowledgement that shows no queue.
const STEP_BYTES: u64 = 1024;

/// What a frame costs beyond its namespace and body: signatures, routing and the link's headers.
const OVERHEAD_BYTES: u64 = 512;

/// A round trip that exceeds the shortest by this much shows a queue.
const QUEUE_MS: u64 = 250;

/// The bounds of the wait for an acknowledgement, after which the destination counts as silent.
const SILENCE_MIN_MS: u64 = ACK_DELAY_MS + 1_000;
const SILENCE_MAX_MS: u64 = 10_000;

pub(super) const fn cost(bytes: usize) -> u64 {
    bytes as u64 + OVERHEAD_BYTES
}

#[derive(Debug)]
pub(super) struct Window {
    bytes: u64,
    shortest_ms: u64,
    latest_ms: u64,
    /// Frames that were sent before this time were part of the queue for which the window has been halved already.
    halved_ms: u64,
    /// The longest round trip of those frames. It is 0 once the queue has gone.
    halved_for_ms: u64,
    /// The bytes in flight and the round trip of the first of the latest frames whose round trips were equal.
    plateau: Option<(u64, u64)>,
    /// The window before a silence that this sender cannot have caused.
    undo_bytes: u64,
    /// The silences since the last acknowledgement.
    silences: u32,
}

impl Default for Window {
    fn default() -> Self {
        Self {
            bytes: WINDOW_MAX_BYTES,
            shortest_ms: u64::MAX,
            latest_ms: 0,
            halved_ms: 0,
            halved_for_ms: 0,
            plateau: None,
            undo_bytes: 0,
            silences: 0,
        }
    }
}

/// A frame in flight.
#[derive(Debug)]
pub(super) struct Flight {
    pub(super) number: u64,
    pub(super) sent_ms: u64,
    pub(super) bytes: u64,
    /// What was in flight when it was sent.
    pub(super) ahead_bytes: u64,
    /// Whether it left little room in the window.
    pub(super) has_filled_window: bool,
    /// That of its message, or the one that it probes.
    pub(super) namespace: Arc<str>,
    pub(super) has_message: bool,
}

impl Window {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn round_trip_ms(&self) -> u64 {
        self.latest_ms
    }

    pub(super) fn silence_ms(&self) -> u64 {
        let silence_ms = SILENCE_MIN_MS + 3 * self.latest_ms.min(SILENCE_MAX_MS);
        (silence_ms << self.silences.min(3)).min(SILENCE_MAX_MS)
    }

    /// The frames of a silent session may still be queued somewhere, so its successor adds little at first.
    pub(super) fn handle_silence(&mut self, in_flight_bytes: u64) {
        if in_flight_bytes < self.bytes / 2 {
            self.undo_bytes = self.undo_bytes.max(self.bytes);
        }
        self.bytes = WINDOW_MIN_BYTES;
        self.silences = self.silences.saturating_add(1);
    }

    /// Whether the round trip has stayed the same, although the bytes in flight have changed by half. A queue of this
    /// sender would have changed with them.
    fn is_path_delay(&mut self, load_bytes: u64, round_trip_ms: u64) -> bool {
        let plateau = self
            .plateau
            .filter(|&(_, first_ms)| first_ms.abs_diff(round_trip_ms) <= first_ms / 16);
        let (first_bytes, _) = *self
            .plateau
            .insert(plateau.unwrap_or((load_bytes, round_trip_ms)));
        2 * first_bytes.max(load_bytes) >= 3 * first_bytes.min(load_bytes)
    }

    pub(super) fn handle_ack(&mut self, flight: &Flight, held_ms: u64, now_ms: u64) {
        let round_trip_ms = now_ms
            .saturating_sub(flight.sent_ms)
            .saturating_sub(held_ms);
        self.silences = 0;
        self.bytes = self.bytes.max(std::mem::take(&mut self.undo_bytes));
        self.latest_ms = round_trip_ms;
        // With so little ahead of it, a delay is the path's own, or that of a transfer. A smaller window would not help.
        if flight.ahead_bytes < WINDOW_MIN_BYTES || round_trip_ms < self.shortest_ms {
            self.shortest_ms = round_trip_ms;
        }
        let load_bytes = flight.ahead_bytes + flight.bytes;
        let is_path_delay = self.is_path_delay(load_bytes, round_trip_ms);
        if is_path_delay && round_trip_ms > self.shortest_ms + QUEUE_MS {
            self.shortest_ms = round_trip_ms;
            self.bytes = self.bytes.max(2 * load_bytes).min(WINDOW_MAX_BYTES);
        }
        if round_trip_ms <= self.shortest_ms + QUEUE_MS {
            self.bytes = (self.bytes + STEP_BYTES).min(WINDOW_MAX_BYTES);
            self.halved_for_ms = 0;
            return;
        }
        if flight.sent_ms < self.halved_ms {
            self.halved_for_ms = self.halved_for_ms.max(round_trip_ms);
            return;
        }
        // A sender that the window does not restrain makes its own queue grow. A delay that stays the same is the path's.
        // One that is falling needs no help.
        let is_falling = round_trip_ms + QUEUE_MS < self.halved_for_ms;
        if is_falling {
            self.halved_ms = now_ms;
            self.halved_for_ms = round_trip_ms;
        } else if flight.has_filled_window || round_trip_ms > self.halved_for_ms + QUEUE_MS {
            self.bytes = (self.bytes / 2).max(WINDOW_MIN_BYTES);
            self.halved_ms = now_ms;
            self.halved_for_ms = round_trip_ms;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The window after a quick round trip and ten slow ones, each of which is longer by `growth_ms`.
    fn window_after(growth_ms: u64, has_filled_window: bool) -> u64 {
        let mut window = Window::default();
        let slow = (0..10).map(|round| 1_500 + round * growth_ms);
        let mut now_ms = 0;
        for round_trip_ms in [40].into_iter().chain(slow) {
            let flight = Flight {
                number: 0,
                sent_ms: now_ms,
                bytes: cost(0),
                ahead_bytes: 4 * WINDOW_MIN_BYTES,
                has_filled_window,
                namespace: "".into(),
                has_message: true,
            };
            now_ms += round_trip_ms;
            window.handle_ack(&flight, 0, now_ms);
        }
        window.bytes()
    }

    #[test]
    fn law_a_queue_closes_the_window_but_a_longer_path_does_not() {
        assert_eq!(window_after(0, false), WINDOW_MAX_BYTES / 2);
        assert_eq!(window_after(300, false), WINDOW_MIN_BYTES);
        assert_eq!(window_after(0, true), WINDOW_MIN_BYTES);
    }

    #[test]
    fn a_delay_that_a_smaller_window_does_not_shorten_is_the_paths() {
        let mut window = Window::default();
        let mut now_ms = 0;
        for round_trip_ms in [40].into_iter().chain([1_500; 10]) {
            let flight = Flight {
                number: 0,
                sent_ms: now_ms,
                bytes: cost(0),
                ahead_bytes: window.bytes() - cost(0),
                has_filled_window: true,
                namespace: "".into(),
                has_message: true,
            };
            now_ms += round_trip_ms;
            window.handle_ack(&flight, 0, now_ms);
            assert!(window.bytes() >= WINDOW_MAX_BYTES / 2);
        }
        assert_eq!(window.bytes(), WINDOW_MAX_BYTES);
    }
}
