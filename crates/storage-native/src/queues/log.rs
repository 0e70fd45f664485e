//! The log of the queue store: commits that the database does not have yet, in reused segments.
//!
//! Invariants:
//!
//! - A frame is written only once the one before it is durable. A missing frame with a successor is
//!   therefore damage, and only the last frame can be torn.
//! - A segment is reused or erased only once a durable checkpoint covers its frames.
//! - The log exists exactly while the database holds its [`Position`]. Other segments are leftovers.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, ErrorKind};
use std::path::Path;

use overlane_core::store::StoreError;
use overlane_core::store::queue::Changes;

use super::SEGMENT_BYTES;
use super::frame::{Encoder, Frame, LogId};
use crate::folder::Folder;
use crate::journal::fields::FieldReader;
use crate::journal::segment::{SegmentBytes, Segments, file_name, read_segment};
use crate::mutant::broken;
use crate::vfs::{DIRECT_BYTES, OpenMode, Vfs, failed};

/// The oldest is checkpointed when the last is begun, so a row has two whole segments' time to be
/// deleted.
pub(super) const SEGMENTS: usize = 4;

/// What the database knows of its log.
#[derive(Debug, Clone, Copy)]
pub(super) struct Position {
    pub(super) id: LogId,
    /// The frames up to this one are not needed any more.
    pub(super) covered: u64,
    /// The frames up to this one were durable.
    pub(super) reached: u64,
}

impl Position {
    pub(super) fn encode(&self) -> Vec<u8> {
        let (covered, reached) = (self.covered.to_be_bytes(), self.reached.to_be_bytes());
        [&self.id[..], &covered[..], &reached[..]].concat()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut take = FieldReader(bytes);
        let position = Self {
            id: take.array()?,
            covered: take.u64()?,
            reached: take.u64()?,
        };
        take.0.is_empty().then_some(position)
    }
}

/// A frame and its place.
pub(super) struct Found<'a> {
    pub(super) frame: Frame<'a>,
    segment: usize,
    block: usize,
}

/// Every valid frame of log `id`, by number.
pub(super) fn scan(segments: &[SegmentBytes], id: LogId) -> BTreeMap<u64, Found<'_>> {
    let mut frames = BTreeMap::new();
    for (segment, contents) in segments.iter().enumerate() {
        let mut block = 0;
        while let Some(bytes) = contents.bytes.get(block * DIRECT_BYTES..) {
            let Some(frame) = Frame::parse(bytes, id) else {
                block += 1;
                continue;
            };
            let found = Found {
                frame,
                segment,
                block,
            };
            frames.insert(frame.number, found);
            block += frame.bytes.len().div_ceil(DIRECT_BYTES);
        }
    }
    frames
}

/// The contents of a segment; `None` if its file is missing.
pub(super) fn read(
    vfs: &dyn Vfs,
    folder: &Path,
    index: usize,
) -> Result<Option<SegmentBytes>, StoreError> {
    let path = folder.join(file_name(index));
    let mut file = match vfs.open(&path, OpenMode::Read) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        file => file.map_err(failed("open", &path))?,
    };
    let file_bytes = file.length().map_err(failed("measure", &path))?;
    let blocks = (file_bytes.min(SEGMENT_BYTES as u64) as usize).div_ceil(DIRECT_BYTES);
    Ok(Some(read_segment(file.as_mut(), blocks)))
}

/// Removes the segments of a log that has ended.
pub(super) fn remove(folder: &Folder) -> Result<(), StoreError> {
    (0..SEGMENTS).try_for_each(|index| folder.remove_if_there(&file_name(index)))
}

pub(super) struct Log {
    id: LogId,
    segments: Segments,
    encoder: Encoder,
    /// The number of the latest frame.
    pub(super) last: u64,
    /// The frames up to this one are covered by a durable checkpoint.
    pub(super) covered: u64,
}

impl Log {
    /// Creates an empty log. It exists once the database holds its position.
    pub(super) fn create(folder: &Folder, segment_bytes: usize) -> Result<Self, StoreError> {
        for index in 0..SEGMENTS {
            let path = folder.path.join(file_name(index));
            let created = folder.vfs.open(&path, OpenMode::Create);
            created.map_err(failed("create", &path))?;
        }
        folder.flush()?;
        // The standard library keys this hash from the system's random number generator.
        let random = RandomState::new();
        let id = std::array::from_fn(|index| random.hash_one(index) as u8);
        Self::attach(folder, segment_bytes, id, 0)
    }

    fn attach(
        folder: &Folder,
        segment_bytes: usize,
        id: LogId,
        covered: u64,
    ) -> Result<Self, StoreError> {
        Ok(Self {
            id,
            segments: Segments::open_growing(folder, SEGMENTS, segment_bytes / DIRECT_BYTES)?,
            encoder: Encoder::default(),
            last: covered,
            covered,
        })
    }

    /// Passes the frames that are not covered to `apply`, in order. It needs no free space.
    pub(super) fn recover(
        folder: &Folder,
        segment_bytes: usize,
        position: Position,
        mut apply: impl FnMut(&Frame<'_>),
    ) -> Result<Self, StoreError> {
        let damaged = |cause: String| StoreError::Damaged {
            path: folder.path.display().to_string(),
            cause,
        };
        let mut contents = Vec::new();
        for index in 0..SEGMENTS {
            let name = file_name(index);
            let segment = read(folder.vfs.as_ref(), &folder.path, index)?;
            let segment = segment.ok_or_else(|| damaged(format!("its file {name} is missing")))?;
            if !segment.unreadable.is_empty() {
                let error = io::Error::other("a block is unreadable");
                return Err(failed("read", &folder.path.join(name))(error));
            }
            contents.push(segment);
        }
        let mut frames = scan(&contents, position.id);
        frames.retain(|number, _| *number > position.covered);
        let mut log = Self::attach(folder, segment_bytes, position.id, position.covered)?;
        while let Some(found) = frames.get(&(log.last + 1)) {
            log.last += 1;
            let end = found.block + found.frame.bytes.len().div_ceil(DIRECT_BYTES);
            log.segments.resume(found.segment, end, log.last);
            apply(&found.frame);
        }
        let highest = frames.keys().next_back().copied().unwrap_or_default();
        if log.last < highest.max(position.reached) {
            let number = log.last + 1;
            return Err(damaged(format!("frame {number} of its log is unreadable")));
        }
        // After a failed flush, the last frame may be only in the page cache.
        if let Some(found) = frames.get(&log.last).filter(|_| !broken!(TrustCache)) {
            log.segments.resume(found.segment, found.block, log.last);
            let frame = log.encoder.repeat(&found.frame);
            log.segments.append(frame, log.last)?;
        }
        Ok(log)
    }

    /// The position after a checkpoint that covers the frames up to `covered`.
    pub(super) fn position(&self, covered: u64) -> Position {
        Position {
            id: self.id,
            covered: covered.max(self.covered),
            reached: self.last,
        }
    }

    /// Makes a commit durable, unless no segment has room for it. With `grows`, small frames extend
    /// their segment by more than they need.
    pub(super) fn append(&mut self, changes: &Changes, grows: bool) -> Result<bool, StoreError> {
        let frame_bytes = self.encoder.frame_bytes(changes);
        let (segments, blocks) = (&mut self.segments, frame_bytes / DIRECT_BYTES);
        let fits = segments.has_room(blocks)
            || (blocks <= segments.blocks() && segments.turn(self.covered));
        if !fits {
            return Ok(false);
        }
        let padded_bytes = frame_bytes + usize::from(grows) * segments.zeros_after(frame_bytes);
        let number = self.last + 1;
        let bytes = self
            .encoder
            .encode((self.id, number), changes, padded_bytes);
        segments.append_padded(bytes, blocks, number)?;
        self.last = number;
        Ok(true)
    }

    /// Appends an empty frame, so that damage to the last commit cannot pass for a torn write.
    pub(super) fn seal(&mut self) -> Result<(), StoreError> {
        if self.last > self.covered && !self.encoder.is_sealed() {
            self.append(&Changes::new(), false)?;
        }
        Ok(())
    }

    /// If no segment is free, the frame up to which a checkpoint frees one.
    pub(super) fn must_cover(&self) -> Option<u64> {
        let is_full = self.segments.free(self.covered) == 0;
        self.segments.oldest(self.covered).filter(|_| is_full)
    }

    /// Starts the next frame in another segment, so that this one can be erased.
    pub(super) fn end_segment(&mut self) {
        self.segments.end();
    }

    /// Removes from the disk the segments that are covered, and old frames in the others.
    pub(super) fn erase(&mut self) -> Result<(), StoreError> {
        self.encoder.shrink();
        self.segments.trim(self.covered)
    }

    /// Whether its files are empty.
    pub(super) fn is_blank(&self) -> bool {
        self.segments.is_blank()
    }
}
