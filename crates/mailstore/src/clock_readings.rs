//! The senders' clock readings that let their new mail through the replay fence of a recovered store.
//!
//! A sender of mail may be offline, and then cannot be challenged again, so its reading must outlast a restart.
//!
//! Invariant: a reading counts only for the fence under which it was taken. Every recovery makes another fence.

use overlane_core::Did;
use overlane_core::replay::Fence;
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer, from_slice, to_vec};
use overlane_logs::{LogStore, LogsError};
use overlane_relay::inbox::{Inboxes, InboxesError};

use crate::Keeper;

/// The key prefix of these rows, with their version. The origin follows, and the value is the frame. That is
/// `[65, origin, issued_ms, fence version, fence_ms]`.
const READING_ROWS: [u8; 2] = [0x86, 1];

/// No inbox frame has this kind.
const KIND: u64 = 65;

/// A frame between a peer and its own mail store, which keeps it and returns it at every start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[doc(hidden)]
pub struct ClockReading {
    /// The node whose clock was read.
    pub origin: Did,
    /// When it answered the challenge, by its own clock.
    pub issued_ms: u64,
    fence_version: u64,
    fence_ms: u64,
}

impl ClockReading {
    /// A reading that was taken under `fence`.
    pub fn new(origin: Did, issued_ms: u64, fence: &Fence) -> Self {
        Self {
            origin,
            issued_ms,
            fence_version: fence.version(),
            fence_ms: fence.latest_ms(),
        }
    }

    /// Whether it was taken under `fence`.
    pub fn is_for(&self, fence: &Fence) -> bool {
        *self == Self::new(self.origin, self.issued_ms, fence)
    }
}

impl Encode for ClockReading {
    fn encode(&self, writer: &mut Writer) {
        writer.array(5).uint(KIND).value(&self.origin);
        writer
            .uint(self.issued_ms)
            .uint(self.fence_version)
            .uint(self.fence_ms);
    }
}

impl<'a> Decode<'a> for ClockReading {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(5)?;
        if reader.uint()? != KIND {
            return Err(Reader::invalid(0, "clock reading"));
        }
        Ok(Self {
            origin: reader.value()?,
            issued_ms: reader.uint()?,
            fence_version: reader.uint()?,
            fence_ms: reader.uint()?,
        })
    }
}

/// Returns the frames of the newest fence, and deletes the others. The engine bounds the readings of one fence.
pub(crate) fn read_clock_readings<S: LogStore>(
    inboxes: &mut Inboxes<S>,
) -> Result<Vec<Vec<u8>>, InboxesError<S::Error>> {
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
    Some(from_slice::<ClockReading>(frame).ok()?.fence_version)
}

impl<S: LogStore> Keeper<S> {
    pub(crate) fn keep_clock_reading(&mut self, reading: &ClockReading) {
        let key = [&READING_ROWS[..], &reading.origin.0[..]].concat();
        self.inboxes.logs().put_row(key, Some(to_vec(reading)));
    }
}
