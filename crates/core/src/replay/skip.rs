//! Moves a node's sequences past any that it can have used in history that its store has lost.

use std::sync::Arc;

use super::lease::{Lease, START_SHIFT};
use super::record::{FloorRecord, Record};
use crate::store::{Change, Effect};
use crate::wire::cbor::to_vec;

/// The first sequence that the lost history cannot have used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unused(u64);

impl Unused {
    /// For a history in which no clock read more than `latest_ms`. A stream starts at a sequence derived from the
    /// clock, and cannot outrun the clock.
    pub fn after(latest_ms: u64) -> Self {
        Self(Lease::start(latest_ms, 0).map_or(u64::MAX, |lease| lease.end()))
    }

    /// Raises it to `sequence`.
    #[must_use]
    pub fn at_least(self, sequence: u64) -> Self {
        Self(self.0.max(sequence))
    }

    /// The change that makes `record` safe to use, if it needs one.
    pub fn advance(self, mut record: Record) -> Option<Change> {
        match &mut record {
            Record::Floor(floor) => return Some(self.raise(*floor)),
            Record::Sender(sender) => {
                sender.version = sender.version.saturating_add(1);
                sender.end = self.past(sender.end);
            }
            // Mail in custody bypasses the fence, and may have been taken since.
            Record::Receiver(receiver) if !receiver.custody.is_empty() => {
                receiver.version = receiver.version.saturating_add(1);
                receiver.custody.clear();
            }
            _ => return None,
        }
        Some(write(&record))
    }

    /// The change that makes new streams start above the lost history.
    pub fn raise(self, floor: FloorRecord) -> Change {
        write(&Record::Floor(FloorRecord {
            version: floor.version.saturating_add(1),
            sender_end: self.past(floor.sender_end),
            ..floor
        }))
    }

    /// A sequence beyond all that a stream can have used since it stored `end`. One that started while the clock was
    /// ahead has outrun this one. It skips 1,024 sequences for each millisecond of the date, so a later recovery of the
    /// same backup skips further.
    fn past(self, end: u64) -> u64 {
        match end > self.0 {
            true => end.saturating_add(self.0 >> (START_SHIFT - 10)),
            false => self.0,
        }
    }
}

fn write(record: &Record) -> Change {
    Change {
        name: record.id().name(),
        effect: Effect::Write(Arc::new(to_vec(record))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_ahead_of_the_clock_skips_at_each_recovery() {
        let (now_ms, ahead) = (1_900_000_000_000, Unused::after(2_500_000_000_000).0);
        assert_eq!(Unused::after(now_ms).past(5), now_ms << START_SHIFT);
        let [first, second] = [now_ms, now_ms + 1_000].map(|it| Unused::after(it).past(ahead));
        assert!(first > ahead + (1 << 40) && second > first + 1_000_000);
    }
}
