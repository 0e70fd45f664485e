//! Schedules streams for retirement.
//!
//! A stream waits first on the monotonic clock, until it is *ripe* (unused for long enough in this
//! process), and then on the wall clock, until it expires. Using a stream does not update the
//! schedule. When its old deadline arrives, the stream is rechecked and rescheduled if necessary.
//! Admissions therefore cost the schedule nothing, and each deadline is examined once.

use crate::identity::CLOCK_SKEW_MS;
use crate::ids::StreamKey;
use crate::ordered::OrderedSet;
use crate::replay::clock::Now;
use crate::replay::spent::RIPE_MS;

/// The monotonic time at which a stream that was loaded or used at `used_ms` becomes ripe.
pub(super) fn ripe_ms(used_ms: u64) -> u64 {
    if mutant!(TrustsTheWallClock) {
        return 0;
    }
    if mutant!(RipensAfterTwoSkews) {
        return used_ms.saturating_add(RIPE_MS - CLOCK_SKEW_MS);
    }
    used_ms.saturating_add(RIPE_MS)
}

/// The current deadlines of a retained stream.
pub(super) struct Due {
    /// When it becomes ripe, on the monotonic clock.
    pub(super) ripe_ms: u64,
    /// When it expires, on the wall clock.
    pub(super) spent_ms: u64,
}

/// The streams of one table, each scheduled no later than its true deadline.
#[derive(Debug, Clone, Default, Hash)]
pub(super) struct Schedule {
    unripe: OrderedSet<(u64, StreamKey)>,
    ripe: OrderedSet<(u64, StreamKey)>,
}

impl Schedule {
    /// Schedules a stream that becomes ripe no earlier than `ripe_ms`.
    pub(super) fn schedule(&mut self, ripe_ms: u64, stream: StreamKey) {
        self.unripe.insert((ripe_ms, stream));
    }

    /// Removes and returns the next stream that is both ripe and expired. `due` returns a stream's
    /// current deadlines, or `None` if it no longer exists.
    pub(super) fn pop(
        &mut self,
        now: Now,
        due: impl Fn(&StreamKey) -> Option<Due>,
    ) -> Option<StreamKey> {
        while let Some(stream) = take_until(&mut self.unripe, now.steady_ms) {
            self.place(stream, now, due(&stream));
        }
        let spent_until_ms = now.wall_ms.checked_sub(1)?;
        while let Some(stream) = take_until(&mut self.ripe, spent_until_ms) {
            let due = due(&stream);
            match &due {
                Some(at) if at.ripe_ms <= now.steady_ms && at.spent_ms <= spent_until_ms => {
                    return Some(stream);
                }
                _ => self.place(stream, now, due),
            }
        }
        None
    }

    /// Removes the stream that expires first, ripe or not, if it does so before `before_ms`. Also returns that time.
    pub(super) fn pop_earliest(
        &mut self,
        before_ms: u64,
        expiry_ms: impl Fn(&StreamKey) -> Option<u64>,
    ) -> Option<(u64, StreamKey)> {
        let current = |stream| Some((expiry_ms(&stream)?, stream));
        while let Some(stream) = take_until(&mut self.unripe, u64::MAX) {
            self.ripe.extend(current(stream));
        }
        loop {
            let scheduled @ (_, stream) =
                *self.ripe.first().filter(|(at_ms, _)| *at_ms < before_ms)?;
            self.ripe.remove(&scheduled);
            match current(stream) {
                Some(entry) if entry == scheduled => return Some(entry),
                entry => self.ripe.extend(entry),
            }
        }
    }

    /// Removes a ripe stream, or else the least recently used one.
    pub(super) fn pop_least_used(
        &mut self,
        now: Now,
        used_ms: impl Fn(&StreamKey) -> Option<u64>,
    ) -> Option<StreamKey> {
        loop {
            let (scheduled_ms, stream) = match take_until(&mut self.ripe, u64::MAX) {
                Some(stream) => (now.steady_ms, stream),
                None => (
                    self.unripe.first()?.0,
                    take_until(&mut self.unripe, u64::MAX)?,
                ),
            };
            match used_ms(&stream).map(ripe_ms) {
                Some(at_ms) if at_ms <= scheduled_ms => return Some(stream),
                Some(at_ms) => self.schedule(at_ms, stream),
                None => {}
            }
        }
    }

    fn place(&mut self, stream: StreamKey, now: Now, due: Option<Due>) {
        match due {
            Some(at) if at.ripe_ms > now.steady_ms => {
                self.unripe.insert((at.ripe_ms, stream));
            }
            Some(at) => {
                self.ripe.insert((at.spent_ms, stream));
            }
            None => {}
        }
    }
}

fn take_until(set: &mut OrderedSet<(u64, StreamKey)>, instant_ms: u64) -> Option<StreamKey> {
    let first = *set.first().filter(|(at_ms, _)| *at_ms <= instant_ms)?;
    set.remove(&first);
    Some(first.1)
}
