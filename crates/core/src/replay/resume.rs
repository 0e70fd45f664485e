//! Keeps a sender's sequences above those that its destinations have admitted, even if its store went back in time.
//!
//! A stream cannot outrun the clock, so after a start each stored stream skips to the clock. If the clock was ahead in
//! the lost history, only the destination knows how far to skip. A skip that the clock does not determine has a random
//! length, so that two histories of a store do not sign the same sequence.

use super::{Candidate, Engine, Lease, Now, Signing};
use crate::identity::CLOCK_SKEW_MS;
use crate::ids::StreamKey;
use crate::ordered::OrderedSet;

/// A position is ignored if it implies a clock that was further ahead than this. A destination
/// could otherwise use up the sequences of its stream and, through the floor, of all later ones.
const LEAD_MAX_MS: u64 = 100 * 365 * 24 * 3_600_000;

/// Skipped beyond a reported position, for lost transactions that have not arrived yet.
const MARGIN_SEQUENCES: u64 = 1 << 24;

/// A random skip is shorter than this, which the clock covers in about four seconds.
const JITTER_SEQUENCES: u64 = 1 << 32;

/// A recovery moves sequences ahead of the clock. Until it has caught up, they advance this many
/// times slower than it does.
const CATCH_UP_RATIO: u64 = 16;

/// The stored streams that this process has not signed on.
#[derive(Debug, Default)]
pub struct Resumption {
    unused: OrderedSet<StreamKey>,
}

impl Resumption {
    /// Distrusts the position of every stream that the engine has.
    pub fn new(engine: &Engine<impl Candidate>) -> Self {
        Self {
            unused: engine.senders().map(|record| record.stream).collect(),
        }
    }

    /// The skip that must precede a reservation on `stream`, if any.
    pub fn skip(
        &mut self,
        engine: &Engine<impl Candidate>,
        stream: StreamKey,
        now: Now,
    ) -> Option<Skip> {
        let (start, floor) = (start_sequence(engine, now), engine.floor().sender_end);
        let is_ahead = floor >= start || start > sequence_at(now.wall_ms);
        let is_needed =
            self.unused.remove(&stream) || (is_ahead && engine.next_sequence(&stream).is_none());
        is_needed.then(|| {
            Skip::new(
                stream,
                engine.next_sequence(&stream).unwrap_or(floor),
                start,
            )
        })
    }
}

/// A move of one sender stream.
#[derive(Debug, Clone, Copy)]
pub struct Skip {
    stream: StreamKey,
    sequence: u64,
    is_random: bool,
}

impl Skip {
    fn new(stream: StreamKey, unused: u64, start: u64) -> Self {
        Self {
            stream,
            sequence: unused.max(start),
            is_random: unused >= start,
        }
    }

    /// The skip past the highest sequence that the destination reports, unless that is passed or implausible.
    pub fn past(
        engine: &Engine<impl Candidate>,
        stream: StreamKey,
        highest: u64,
        now: Now,
    ) -> Option<Self> {
        let (start, limit) = (
            start_sequence(engine, now),
            sequence_at(now.wall_ms.saturating_add(LEAD_MAX_MS)),
        );
        let next = engine
            .next_sequence(&stream)
            .unwrap_or(start.max(engine.floor().sender_end));
        (next..limit)
            .contains(&highest)
            .then(|| Self::new(stream, highest.saturating_add(MARGIN_SEQUENCES), start))
    }

    /// Adds the random length, if the skip needs one.
    #[must_use]
    pub fn with_jitter(mut self, random: impl FnOnce() -> u64) -> Self {
        if self.is_random {
            self.sequence = self.sequence.saturating_add(random() % JITTER_SEQUENCES);
        }
        self
    }

    /// Moves the stream, and returns whether it was behind. The next reservation stores the move.
    pub fn apply(self, engine: &mut Engine<impl Candidate>, now: Now) -> bool {
        if engine.next_sequence(&self.stream).is_none() {
            // This creates the stream. The reserved sequence is never signed.
            let signing = Signing {
                is_busy: false,
                may_be_mail: false,
            };
            _ = engine.stage_signing(self.stream, signing, now);
        }
        engine.skip_to(self.stream, self.sequence, now)
    }
}

/// The first sequence of a stream that starts at this time; zero if the time is out of range.
pub fn sequence_at(wall_ms: u64) -> u64 {
    Lease::start(wall_ms, 0).map_or(0, |lease| lease.next())
}

/// A sequence that no history of this store has reached, if its clock has always been right.
fn start_sequence(engine: &Engine<impl Candidate>, now: Now) -> u64 {
    let fence_ms = engine.fence().latest_ms();
    let since_ms = now
        .wall_ms
        .saturating_sub(fence_ms.saturating_sub(CLOCK_SKEW_MS));
    let recovered = sequence_at(fence_ms).saturating_add(sequence_at(since_ms) / CATCH_UP_RATIO);
    recovered.max(sequence_at(now.wall_ms))
}
