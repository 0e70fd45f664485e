//! The send queue of one lane.
//!
//! Small frames are copied into contiguous blocks, from which batches are written. If each kept its
//! producer's allocation, the link's driver would free it, usually on another thread, and the two
//! would contend for the allocator's locks on every message (`spec/measuring.md`, lanes).
//!
//! Invariant (bounded overhead): the blocks' capacity is at most 4/3 of their frames, plus three
//! blocks.

use std::collections::VecDeque;

use super::batch::Measure;
use crate::transaction::payloads_in;
use crate::wire::bounds::{BATCH_MAX_BYTES, BATCH_MAX_FRAMES};

/// The largest frame that is copied into the blocks. Several frames of this size fit one batch.
const COPIED_MAX_BYTES: usize = BATCH_MAX_BYTES / 4;

/// The size of every block but the first.
const BLOCK_BYTES: usize = BATCH_MAX_BYTES;

/// The size of an empty lane's first block, unless its frame is larger.
const FIRST_BLOCK_BYTES: usize = 2 * 1024;

/// A message that is ready to send.
#[derive(Debug)]
pub(super) struct ReadyMessage {
    /// A payload frame, or a batch of them.
    pub(super) message: Vec<u8>,
    /// The number of payload frames in it.
    pub(super) frames: usize,
    /// The same, with a run frame counted once for each of its transactions.
    pub(super) payloads: usize,
}

/// The queued frames of a lane.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    frames: VecDeque<Location>,
    payloads: usize,
    /// The bytes of the copied frames, in order.
    copied: Blocks,
}

/// Where a frame's bytes are stored.
#[derive(Debug)]
enum Location {
    /// The next bytes in the lane's blocks, of this length.
    Copied(usize),
    Own(Vec<u8>),
}

impl Location {
    fn len(&self) -> usize {
        match self {
            Self::Copied(bytes) => *bytes,
            Self::Own(frame) => frame.len(),
        }
    }
}

impl Waiting {
    /// The number of queued frames. A run frame counts once for each of its transactions.
    pub(super) fn len(&self) -> usize {
        self.payloads
    }

    /// The same with each run frame counted once.
    pub(super) fn frames(&self) -> usize {
        self.frames.len()
    }

    /// The length of the first frame, and how many frames it counts as.
    pub(super) fn head(&self) -> Option<(usize, usize)> {
        let frame = self.iter().next()?;
        Some((frame.len(), payloads_in(frame)))
    }

    /// Appends a frame.
    pub(super) fn push(&mut self, frame: Vec<u8>) {
        self.payloads += payloads_in(&frame);
        let place = if frame.is_empty() || frame.len() > COPIED_MAX_BYTES {
            Location::Own(frame)
        } else {
            self.copied.push(&frame);
            Location::Copied(frame.len())
        };
        self.frames.push_back(place);
    }

    /// Takes the first frame, batched with up to `max_frames` in all while
    /// `may_leave(bytes, frames)` allows. `shorten(index, frame)` may return a compressed form of a
    /// frame. Returns the message and the number of queued bytes that it removed.
    pub(super) fn take(
        &mut self,
        max_frames: usize,
        may_leave: impl Fn(usize, usize) -> bool,
        mut shorten: impl FnMut(usize, &[u8]) -> Option<Vec<u8>>,
    ) -> Option<(ReadyMessage, usize)> {
        let max_frames = max_frames.min(BATCH_MAX_FRAMES);
        let mut waiting = self.iter();
        let first = waiting.next()?;
        let short = shorten(0, first);
        let mut measure = Measure::of(short.as_deref().unwrap_or(first).len(), max_frames);
        let mut payloads = payloads_in(first);
        let mut shortened = Vec::with_capacity(self.len().min(BATCH_MAX_FRAMES));
        shortened.push(short);
        for frame in waiting {
            let short = shorten(payloads, frame);
            let size = short.as_deref().unwrap_or(frame).len();
            let with = payloads + payloads_in(frame);
            let whole = measure.with(size).filter(|_| with <= max_frames);
            if !whole.is_some_and(|whole| may_leave(whole, with)) {
                break;
            }
            measure.push(size);
            payloads = with;
            shortened.push(short);
        }
        let frames = measure.frames();
        let ready = |message| ReadyMessage {
            message,
            frames,
            payloads,
        };
        if frames == 1 {
            self.payloads -= payloads;
            let frame = self.pop()?;
            let bytes = frame.len();
            let message = shortened.pop().flatten().unwrap_or(frame);
            return Some((ready(message), bytes));
        }
        let leaving = self.iter().zip(&shortened);
        let message = measure.join(leaving.map(|(frame, short)| short.as_deref().unwrap_or(frame)));
        let bytes = self.drop_first(frames);
        self.payloads -= payloads;
        Some((ready(message), bytes))
    }

    /// All queued frames, in order.
    fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let mut blocks = self.copied.blocks.iter();
        let mut rest: &[u8] = &[];
        self.frames.iter().map(move |place| match place {
            Location::Copied(bytes) => {
                if rest.is_empty() {
                    rest = blocks.next().map(Block::rest).unwrap_or_default();
                }
                let (frame, behind) = rest.split_at_checked(*bytes).unwrap_or((rest, &[]));
                rest = behind;
                frame
            }
            Location::Own(frame) => frame,
        })
    }

    fn pop(&mut self) -> Option<Vec<u8>> {
        let frame = match self.frames.pop_front()? {
            Location::Copied(bytes) => {
                let block = self.copied.blocks.front()?;
                let frame = block.rest().get(..bytes)?.to_vec();
                self.copied.pass(bytes);
                frame
            }
            Location::Own(frame) => frame,
        };
        self.settle();
        Some(frame)
    }

    /// Drops the first `frames` frames, and returns their total size.
    fn drop_first(&mut self, frames: usize) -> usize {
        let mut all: usize = 0;
        for place in self.frames.drain(..frames.min(self.frames.len())) {
            all = all.saturating_add(place.len());
            if let Location::Copied(bytes) = place {
                self.copied.pass(bytes);
            }
        }
        self.settle();
        all
    }

    /// Frees the blocks once the queue is empty.
    fn settle(&mut self) {
        if self.frames.is_empty() {
            self.copied = Blocks::default();
        }
    }
}

/// Contiguous storage for frames. No frame spans two blocks.
#[derive(Debug, Default)]
struct Blocks {
    blocks: VecDeque<Block>,
    /// An empty block, kept for reuse.
    spare: Option<Vec<u8>>,
}

#[derive(Debug, Default)]
struct Block {
    bytes: Vec<u8>,
    /// The number of leading bytes that have been sent.
    passed: usize,
}

impl Block {
    fn rest(&self) -> &[u8] {
        self.bytes.get(self.passed..).unwrap_or_default()
    }
}

impl Blocks {
    fn push(&mut self, frame: &[u8]) {
        let last = self.blocks.back_mut();
        let fits = |last: &&mut Block| {
            last.bytes.capacity().saturating_sub(last.bytes.len()) >= frame.len()
        };
        if let Some(last) = last.filter(fits) {
            last.bytes.extend_from_slice(frame);
            return;
        }
        let size_bytes = match self.blocks.is_empty() {
            true => FIRST_BLOCK_BYTES,
            false => BLOCK_BYTES,
        };
        let spare = self.spare.take();
        let mut bytes = spare.unwrap_or_else(|| Vec::with_capacity(size_bytes.max(frame.len())));
        bytes.extend_from_slice(frame);
        self.blocks.push_back(Block { bytes, passed: 0 });
    }

    /// Consumes the first frame, which has this length.
    fn pass(&mut self, bytes: usize) {
        let Some(first) = self.blocks.front_mut() else {
            return;
        };
        first.passed = first.passed.saturating_add(bytes);
        if first.passed >= first.bytes.len()
            && let Some(mut empty) = self.blocks.pop_front()
            && empty.bytes.capacity() >= BLOCK_BYTES
        {
            empty.bytes.clear();
            self.spare = Some(empty.bytes);
        }
    }

    #[cfg(test)]
    fn capacity_bytes(&self) -> usize {
        let blocks = self.blocks.iter().map(|block| block.bytes.capacity());
        blocks.chain(self.spare.iter().map(Vec::capacity)).sum()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn frame(number: usize, bytes: usize) -> Vec<u8> {
        vec![u8::try_from(number % 251).unwrap(); bytes]
    }

    proptest! {
        /// Interleaves pushes and takes, with sizes on both sides of the copy limit and some frames
        /// shortened.
        #[test]
        fn prop_waiting_frames_leave_whole_and_in_order(
            steps in proptest::collection::vec((1_usize..2 * COPIED_MAX_BYTES, 0_usize..3), 1..120)
        ) {
            let mut waiting = Waiting::default();
            let (mut pushed, mut left) = (Vec::new(), Vec::new());
            let mut queued_bytes = 0;
            let mut take = |waiting: &mut Waiting, most: usize| {
                let mut leaves = Vec::new();
                let shorten = |before: usize, frame: &[u8]| {
                    leaves.truncate(before);
                    leaves.push(frame.to_vec());
                    frame.len().is_multiple_of(5).then(|| frame[..1].to_vec())
                };
                let Some((leaving, bytes)) = waiting.take(most, |_, frames| frames < 9, shorten) else {
                    return 0;
                };
                leaves.truncate(leaving.frames);
                assert_eq!(bytes, leaves.iter().map(Vec::len).sum::<usize>());
                let short = |it: &Vec<u8>| if it.len().is_multiple_of(5) { it[..1].to_vec() } else { it.clone() };
                let short: Vec<_> = leaves.iter().map(short).collect();
                if let [only] = &short[..] {
                    assert_eq!(&leaving.message, only);
                } else {
                    let mut measure = Measure::of(short[0].len(), most);
                    short[1..].iter().for_each(|it| measure.push(it.len()));
                    assert_eq!(leaving.message, measure.join(short.iter().map(Vec::as_slice)));
                }
                left.extend(leaves);
                bytes
            };
            for (number, &(bytes, takes)) in steps.iter().enumerate() {
                waiting.push(frame(number, bytes));
                pushed.push(frame(number, bytes));
                queued_bytes += bytes;
                for _ in 0..takes {
                    queued_bytes -= take(&mut waiting, 1 + number % 32);
                }
                let copied_bytes: usize = waiting.frames.iter().map(|it| match it {
                    Location::Copied(bytes) => *bytes,
                    Location::Own(_) => 0,
                }).sum();
                let most = copied_bytes * 4 / 3 + 3 * BLOCK_BYTES;
                prop_assert!(waiting.copied.capacity_bytes() <= most);
            }
            while waiting.len() > 0 {
                queued_bytes -= take(&mut waiting, 32);
            }
            prop_assert_eq!(queued_bytes, 0);
            prop_assert_eq!(left, pushed);
        }
    }

    #[test]
    fn an_empty_lane_keeps_no_block() {
        let mut waiting = Waiting::default();
        for number in 0..64 {
            waiting.push(frame(number, 1_024));
        }
        assert!(waiting.copied.capacity_bytes() >= 64 * 1_024);
        while waiting.take(32, |_, _| true, |_, _| None).is_some() {}
        assert_eq!(waiting.copied.capacity_bytes(), 0);
        assert_eq!(waiting.head(), None);
    }
}
