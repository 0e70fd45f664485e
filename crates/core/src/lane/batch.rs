//! Batches: several small payload frames of one lane in one channel message.
//!
//! A channel's cost and a lane's window are both per message. When a lane's turn comes, its queued
//! frames are therefore sent together as far as they fit. No frame is delayed to form a batch.
//!
//! Invariant (canonical): a batch holds two or more whole frames in lane order, and has exactly one
//! encoding.

use bytes::Bytes;

use crate::transaction::payloads_in;
use crate::wire::bounds::{BATCH_MAX_BYTES, BATCH_MAX_FRAMES, MARKER_BYTES};
use crate::wire::cbor::{CborError, Reader, Writer};
use crate::wire::frame::{BATCH_MARKER, Frame};

/// Tracks the size of a message as frames are added.
#[derive(Debug)]
pub(super) struct Measure {
    frames: usize,
    items_bytes: usize,
    max_frames: usize,
}

impl Measure {
    /// Starts a message with a frame of `first_bytes`. It may hold up to `max_frames` frames.
    pub(super) fn of(first_bytes: usize, max_frames: usize) -> Self {
        Self {
            frames: 1,
            items_bytes: item_bytes(first_bytes),
            max_frames: max_frames.min(BATCH_MAX_FRAMES),
        }
    }

    /// The message's size with another frame of `size_bytes`, or `None` if that does not fit.
    pub(super) fn with(&self, size_bytes: usize) -> Option<usize> {
        let frames = self.frames.saturating_add(1);
        let items = self.items_bytes.saturating_add(item_bytes(size_bytes));
        let whole = items.saturating_add(MARKER_BYTES + head_bytes(frames));
        (frames <= self.max_frames && whole <= BATCH_MAX_BYTES).then_some(whole)
    }

    /// Adds a frame that is known to fit.
    pub(super) fn push(&mut self, size_bytes: usize) {
        self.frames = self.frames.saturating_add(1);
        self.items_bytes = self.items_bytes.saturating_add(item_bytes(size_bytes));
    }

    /// The number of frames so far.
    pub(super) fn frames(&self) -> usize {
        self.frames
    }

    /// Encodes a batch. `frames` must be the two or more frames that were measured.
    pub(super) fn join<'a>(&self, frames: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
        let head_bytes = MARKER_BYTES + head_bytes(self.frames);
        let mut message = Vec::with_capacity(head_bytes.saturating_add(self.items_bytes));
        message.extend_from_slice(&BATCH_MARKER);
        let mut writer = Writer::append(message);
        writer.array(self.frames);
        for frame in frames {
            writer.bytes(frame);
        }
        writer.into_bytes()
    }
}

/// Splits a batch's body, which follows its marker, into frames without copying.
///
/// # Errors
/// The encoding is not canonical, or an item is not a payload frame.
pub(super) fn split(body: &Bytes) -> Result<Vec<Bytes>, CborError> {
    let mut reader = Reader::new(body);
    let at = reader.at();
    let frames = reader.array()?;
    if !(2..=BATCH_MAX_FRAMES).contains(&frames) {
        return Err(Reader::invalid(at, "number of frames in a batch"));
    }
    let mut split = Vec::with_capacity(frames);
    for _ in 0..frames {
        let at = reader.at();
        let frame = reader.bytes()?;
        if !matches!(Frame::split(frame), Ok(Frame::Payload(_))) {
            return Err(Reader::invalid(at, "frame in a batch"));
        }
        split.push(body.slice_ref(frame));
    }
    if split.iter().map(|frame| payloads_in(frame)).sum::<usize>() > BATCH_MAX_FRAMES {
        return Err(Reader::invalid(at, "number of transactions in a batch"));
    }
    reader.finish()?;
    Ok(split)
}

const fn item_bytes(size_bytes: usize) -> usize {
    head_bytes(size_bytes).saturating_add(size_bytes)
}

/// The length of a CBOR head with this argument.
const fn head_bytes(argument: usize) -> usize {
    match argument {
        0..24 => 1,
        24..0x100 => 2,
        0x100..0x1_0000 => 3,
        _ => 5,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::wire::frame::{CONTROL_MARKER, PAYLOAD_MARKER};

    fn frame(size: usize) -> Vec<u8> {
        let mut frame = PAYLOAD_MARKER.to_vec();
        frame.resize(MARKER_BYTES + size, 7);
        frame
    }

    #[test]
    fn a_batch_holds_no_more_transactions_in_runs_than_it_would_in_frames() {
        let batch = |transactions| {
            let mut run = Writer::append(PAYLOAD_MARKER.to_vec());
            run.array(4)
                .list(&vec![0_u8; transactions])
                .null()
                .null()
                .null();
            let mut writer = Writer::new();
            writer.array(2).bytes(&frame(1)).bytes(run.as_bytes());
            split(&writer.into_bytes().into())
        };
        assert!(batch(BATCH_MAX_FRAMES - 1).is_ok());
        assert!(batch(BATCH_MAX_FRAMES).is_err());
    }

    proptest! {
        #[test]
        fn prop_a_batch_round_trips_at_its_predicted_length(
            sizes in proptest::collection::vec(0usize..900, 2..40)
        ) {
            let mut measure = Measure::of(MARKER_BYTES + sizes[0], BATCH_MAX_FRAMES);
            let mut whole = 0;
            for &size in &sizes[1..] {
                let Some(with) = measure.with(MARKER_BYTES + size) else { break };
                whole = with;
                measure.push(MARKER_BYTES + size);
            }
            let count = measure.frames();
            let sent: Vec<_> = sizes[..count].iter().map(|&size| frame(size)).collect();
            let message = measure.join(sent.iter().map(Vec::as_slice));
            prop_assert_eq!(message.len(), whole);
            let Ok(Frame::Batch(body)) = Frame::split(&message) else { panic!("no batch") };
            let came = split(&Bytes::copy_from_slice(body)).unwrap();
            prop_assert_eq!(came, sent);
        }
    }

    #[test]
    fn prop_batch_encoding_is_canonical() {
        let written = |frames: &[&[u8]]| -> Bytes {
            let mut writer = Writer::new();
            writer.array(frames.len());
            for frame in frames {
                writer.bytes(frame);
            }
            writer.into_bytes().into()
        };
        let one = frame(1);
        assert!(split(&written(&[&one[..]; 2])).is_ok());
        assert!(split(&written(&[&one[..]; BATCH_MAX_FRAMES])).is_ok());
        // A batch of one frame, none or too many is invalid.
        assert!(split(&written(&[&one[..]; 1])).is_err());
        assert!(split(&written(&[])).is_err());
        assert!(split(&written(&[&one[..]; BATCH_MAX_FRAMES + 1])).is_err());
        // Nested batches, control frames and trailing bytes are invalid.
        for marker in [&BATCH_MARKER[..], &CONTROL_MARKER, b"none", b""] {
            assert!(split(&written(&[&one[..], marker])).is_err());
        }
        let mut trailing = written(&[&one[..]; 2]).to_vec();
        trailing.push(0);
        assert!(split(&trailing.into()).is_err());
    }
}
