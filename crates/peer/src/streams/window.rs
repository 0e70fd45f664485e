//! Limits what one session has in flight, and chooses the size of its frames.
//!
//! Lanes are reliable, so congestion shows as delay and rarely as loss. Once in each round trip, the window is scaled
//! to the bytes that would queue for [`QUEUE_MS`], as in FAST TCP. Like BBR, it drains its queue now and then, to
//! measure the path again.

/// The queueing delay that a busy session aims at.
const QUEUE_MS: u64 = 20;

/// A frame holds the data of this long, because an interactive stream must wait behind it.
const FRAME_MS: u64 = 10;

pub(super) const FRAME_MIN_BYTES: u64 = 2 * 1024;
pub(super) const FRAME_MAX_BYTES: u64 = 60 * 1024;

/// What a frame costs beyond its parts: signatures, routing and the link's headers.
pub(super) const OVERHEAD_BYTES: u64 = 400;

/// The receiver acknowledges every second frame at once, so two must fit.
pub(super) const WINDOW_MIN_BYTES: u64 = 2 * (FRAME_MIN_BYTES + OVERHEAD_BYTES);
const WINDOW_FIRST_BYTES: u64 = 16 * 1024;
const WINDOW_MAX_BYTES: u64 = 4 << 20;

/// A shorter round could lie within one pause of a busy machine or a radio, which would then look like a queue.
const ROUND_MIN_MS: u64 = 100;

/// The path is measured again after this long, and this many rounds.
const DRAIN_EVERY_MS: u64 = 4_000;
const DRAIN_EVERY_ROUNDS: u32 = 16;

/// An acknowledgement of one or more frames.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sample {
    /// The cost of all those frames.
    pub(super) acked_bytes: u64,
    /// When the last of them was sent.
    pub(super) sent_ms: u64,
    /// What was in flight then, including that frame.
    pub(super) load_bytes: u64,
    pub(super) round_trip_ms: u64,
}

/// The samples of one round trip.
#[derive(Debug, Default)]
struct Round {
    began_ms: u64,
    acked_bytes: u64,
    load_bytes: u64,
    quickest: Option<Sample>,
    longest_ms: u64,
}

#[derive(Debug)]
pub(super) struct Window {
    bytes: u64,
    /// The round trip without a queue.
    base_ms: Option<u64>,
    latest_ms: u64,
    /// Slow start: the window doubles in each round, until it meets a queue.
    is_starting: bool,
    round: Round,
    /// When the base was last measured, and the rounds since then.
    drained_ms: u64,
    rounds: u32,
    /// The smaller window that applies while the queue drains.
    drain_bytes: Option<u64>,
}

impl Window {
    /// The window for a path of which nothing is known.
    pub(super) fn new(now_ms: u64) -> Self {
        Self {
            bytes: WINDOW_FIRST_BYTES,
            base_ms: None,
            latest_ms: 0,
            is_starting: true,
            round: Round::default(),
            drained_ms: now_ms,
            rounds: 0,
            drain_bytes: None,
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.drain_bytes.unwrap_or(self.bytes)
    }

    pub(super) fn frame_bytes(&self) -> u64 {
        let span_ms = self.base_ms.unwrap_or(0) + QUEUE_MS + FRAME_MS;
        (self.bytes * FRAME_MS / span_ms).clamp(FRAME_MIN_BYTES, FRAME_MAX_BYTES)
    }

    pub(super) fn round_trip_ms(&self) -> u64 {
        self.latest_ms
    }

    /// A relay has dropped a frame, or a link has closed with it.
    pub(super) fn handle_loss(&mut self) {
        self.bytes = (self.bytes / 2).max(WINDOW_MIN_BYTES);
        self.is_starting = false;
        self.drain_bytes = None;
    }

    pub(super) fn handle_ack(&mut self, sample: Sample, now_ms: u64) {
        let trip_ms = sample.round_trip_ms;
        let base_ms = self.base_ms.map_or(trip_ms, |base_ms| base_ms.min(trip_ms));
        self.base_ms = Some(base_ms);
        self.latest_ms = trip_ms;
        if self.drain_bytes.is_some() {
            // The first frame that left under the smaller window has met no queue of this session.
            if sample.sent_ms > self.round.began_ms {
                self.base_ms = Some(trip_ms);
                self.drain_bytes = None;
                self.drained_ms = now_ms;
                self.rounds = 0;
                self.begin_round(now_ms);
            }
            return;
        }
        self.is_starting &= trip_ms <= base_ms + QUEUE_MS;
        if self.is_starting && 2 * sample.load_bytes >= self.bytes {
            self.bytes = (self.bytes + sample.acked_bytes).min(WINDOW_MAX_BYTES);
        }
        let round = &mut self.round;
        round.acked_bytes += sample.acked_bytes;
        round.load_bytes = round.load_bytes.max(sample.load_bytes);
        round.longest_ms = round.longest_ms.max(trip_ms);
        let quickest = match round.quickest {
            Some(known) if known.round_trip_ms < trip_ms => known,
            _ => sample,
        };
        round.quickest = Some(quickest);
        if sample.sent_ms >= round.began_ms && now_ms >= round.began_ms + ROUND_MIN_MS {
            self.end_round(base_ms, quickest, now_ms);
        }
    }

    fn end_round(&mut self, base_ms: u64, quickest: Sample, now_ms: u64) {
        // A sender that leaves most of its window unused has not caused the delay, and has not shown room for more.
        // The round after a drain begins with an empty queue, whatever the window.
        if !self.is_starting && self.rounds > 0 && 2 * self.round.load_bytes >= self.bytes {
            // A lane that repairs a lost packet delays what follows by about a round trip. A queue's delay is steady.
            let jitter_ms = (self.round.longest_ms - quickest.round_trip_ms).min(base_ms);
            // Only on a fast path are losses so many in a round that even its quickest frame waits for a repair.
            let target_ms = base_ms + QUEUE_MS + jitter_ms * self.frame_bytes() / FRAME_MAX_BYTES;
            // One more frame allows for the acknowledgements, which come for two at once.
            let fitting = quickest.load_bytes * target_ms / quickest.round_trip_ms.max(1)
                + self.frame_bytes();
            // The samples are a round old, so a full step would overshoot.
            let next = (self.bytes + fitting.min(2 * self.bytes)) / 2;
            // If any frame has met no queue, the delay of the others came from pauses.
            let is_unqueued = quickest.round_trip_ms <= base_ms + QUEUE_MS / 2;
            let least = if is_unqueued {
                self.bytes + self.bytes / 8
            } else {
                0
            };
            self.bytes = next.max(least).clamp(WINDOW_MIN_BYTES, WINDOW_MAX_BYTES);
        }
        self.is_starting |= self.round.longest_ms <= base_ms + QUEUE_MS / 2;
        self.rounds += 1;
        if self.rounds >= DRAIN_EVERY_ROUNDS && now_ms >= self.drained_ms + DRAIN_EVERY_MS {
            let path_bytes =
                self.round.acked_bytes * base_ms / (now_ms - self.round.began_ms).max(1);
            let drain_bytes = (path_bytes * 3 / 4).min(self.bytes);
            self.drain_bytes = Some(drain_bytes.max(FRAME_MIN_BYTES));
        }
        self.begin_round(now_ms);
    }

    fn begin_round(&mut self, now_ms: u64) {
        self.round = Round {
            began_ms: now_ms,
            ..Round::default()
        };
    }
}

#[cfg(test)]
mod tests;
