//! The senders' clock readings that let their new mail through the replay fence of a recovered store.
//!
//! A sender of mail may be offline, and then cannot be challenged again, so its reading must outlast a restart.
//!
//! Invariant: a reading counts only for the fence under which it was taken. Every recovery makes another fence.

use overlane_core::Did;
use overlane_core::replay::{ClockReading, Fence, NextSequences};
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer, from_slice, to_vec};
use overlane_logs::{AnyError, AnyLogs, LogStore, LogsError};
use overlane_relay::inbox::{Inboxes, InboxesError};

use crate::Keeper;

/// The key prefix of these rows, with their version. The origin follows, and the value is the frame. That is
/// `[65, origin, issued_ms, fence version, fence_ms, next sequences]`. Rows that 0.11.0 or an earlier release stored end before the sequences.
const READING_ROWS: [u8; 2] = [0x86, 1];

/// No inbox frame has this kind.
const KIND: u64 = 65;

/// A frame between a peer and its own mail store, which keeps it and returns it at every start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[doc(hidden)]
pub struct StoredReading {
    /// The node whose clock was read.
    pub origin: Did,
    /// Its answer to the challenge.
    pub reading: ClockReading,
    fence_version: u64,
    fence_ms: u64,
}

impl StoredReading {
    /// A reading that was taken under `fence`.
    pub fn new(origin: Did, reading: ClockReading, fence: &Fence) -> Self {
        Self {
            origin,
            reading,
            fence_version: fence.version(),
            fence_ms: fence.latest_ms(),
        }
    }

    /// Whether it was taken under `fence`.
    pub fn is_for(&self, fence: &Fence) -> bool {
        *self == Self::new(self.origin, self.reading, fence)
    }
}

impl Encode for StoredReading {
    fn encode(&self, writer: &mut Writer) {
        writer.array(6).uint(KIND).value(&self.origin);
        writer
            .uint(self.reading.issued_ms)
            .uint(self.fence_version)
            .uint(self.fence_ms)
            .value(&self.reading.next_sequences);
    }
}

impl<'a> Decode<'a> for StoredReading {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let fields = reader.array()?;
        if !(5..=6).contains(&fields) || reader.uint()? != KIND {
            return Err(Reader::invalid(0, "clock reading"));
        }
        let (origin, issued_ms) = (reader.value()?, reader.uint()?);
        let (fence_version, fence_ms) = (reader.uint()?, reader.uint()?);
        let next_sequences = match fields {
            5 => NextSequences::default(),
            _ => reader.value()?,
        };
        Ok(Self {
            origin,
            reading: ClockReading {
                issued_ms,
                next_sequences,
            },
            fence_version,
            fence_ms,
        })
    }
}

/// Returns the frames of the newest fence, and deletes the others. The engine bounds the readings of one fence.
pub(crate) fn read_clock_readings(
    inboxes: &mut Inboxes<AnyLogs>,
) -> Result<Vec<Vec<u8>>, InboxesError<AnyError>> {
    let rows = inboxes.logs().store().rows(&READING_ROWS);
    let rows = rows.map_err(LogsError::Store)?;
    let newest = rows
        .iter()
        .filter_map(|(_, frame)| fence_version(frame))
        .max();
    let mut frames = Vec::new();
    for (key, frame) in rows {
        if newest.is_some() && fence_version(&frame) == newest {
            frames.push(frame);
        } else {
            inboxes.logs().put_row(key, None);
        }
    }
    Ok(frames)
}

fn fence_version(frame: &[u8]) -> Option<u64> {
    Some(from_slice::<StoredReading>(frame).ok()?.fence_version)
}

impl Keeper {
    pub(crate) fn keep_clock_reading(&mut self, reading: &StoredReading) {
        let key = [&READING_ROWS[..], &reading.origin.0[..]].concat();
        self.inboxes.logs().put_row(key, Some(to_vec(reading)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reading_is_stored_whole_and_one_without_sequences_still_opens() {
        let (origin, fence) = (Did([7; 20]), Fence::default());
        let stored = |next_sequences| {
            let reading = ClockReading {
                issued_ms: 9,
                next_sequences,
            };
            StoredReading::new(origin, reading, &fence)
        };
        let whole = stored(NextSequences([1, 2, 3, u64::MAX]));
        assert_eq!(from_slice(&to_vec(&whole)), Ok(whole));
        let released = [&[0x85, 0x18, 65, 0x54][..], &origin.0, &[9, 0, 0]].concat();
        assert_eq!(from_slice(&released), Ok(stored(NextSequences::default())));
    }
}
