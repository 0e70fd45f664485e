//! The files of the log: commits that the database does not have yet, in reused segments.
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
use overlane_core::store::queue::{Changes, Flush};

use super::SEGMENT_BYTES;
use super::drafts::{self, DraftBytes, Drafts};
use super::frame::{Encoder, Frame, LogId};
use super::watermark::{self, Watermark};
use crate::folder::Folder;
use crate::journal::fields::FieldReader;
use crate::journal::segment::{SegmentBytes, Segments, file_name, read_segment};
use crate::mutant::broken;
use crate::vfs::{DIRECT_BYTES, OpenMode, Vfs, failed};

/// The oldest is checkpointed when the last is begun, so a row has two whole segments' time to be
/// deleted.
pub(crate) const SEGMENTS: usize = 4;

/// Zeros ahead of a frame save the next ones a file extension, which costs about as much as writing
/// this many bytes. So only a run of frames up to this size gets them, in proportion to its length.
const SMALL_FRAME_BYTES: usize = 32 << 10;
const ZEROS_PER_SMALL_BYTE: usize = 4;

/// What the database knows of its log.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Position {
    pub(crate) id: LogId,
    /// The frames up to this one are not needed any more.
    pub(crate) covered: u64,
    /// The frames up to this one were durable.
    pub(crate) reached: u64,
}

impl Position {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let (covered, reached) = (self.covered.to_be_bytes(), self.reached.to_be_bytes());
        [&self.id[..], &covered[..], &reached[..]].concat()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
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
pub(crate) struct Found<'a> {
    pub(crate) frame: Frame<'a>,
    segment: usize,
    block: usize,
}

/// Every valid frame of log `id`, by number.
pub(crate) fn scan(segments: &[SegmentBytes], id: LogId) -> BTreeMap<u64, Found<'_>> {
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
pub(crate) fn read(
    vfs: &dyn Vfs,
    folder: &Path,
    index: usize,
) -> Result<Option<SegmentBytes>, StoreError> {
    read_file(vfs, &folder.join(file_name(index)))
}

pub(crate) fn read_file(vfs: &dyn Vfs, path: &Path) -> Result<Option<SegmentBytes>, StoreError> {
    let mut file = match vfs.open(path, OpenMode::Read) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        file => file.map_err(failed("open", path))?,
    };
    let file_bytes = file.length().map_err(failed("measure", path))?;
    let blocks = (file_bytes.min(SEGMENT_BYTES as u64) as usize).div_ceil(DIRECT_BYTES);
    Ok(Some(read_segment(file.as_mut(), blocks)))
}

fn file_names() -> impl Iterator<Item = String> {
    let drafts = drafts::FILE_NAMES.map(str::to_owned);
    (0..SEGMENTS).map(file_name).chain(drafts)
}

/// Removes the files of a log that has ended.
pub(crate) fn remove(folder: &Folder) -> Result<(), StoreError> {
    folder.remove_if_there(watermark::FILE_NAME)?;
    file_names().try_for_each(|name| folder.remove_if_there(&name))
}

pub(crate) struct Log {
    id: LogId,
    segments: Segments,
    encoder: Encoder,
    pub(crate) drafts: Drafts,
    pub(crate) watermark: Watermark,
    /// The size of the frames since the last large one.
    small_run_bytes: usize,
    /// The number of the latest frame.
    pub(crate) last: u64,
    /// The frames up to this one are covered by a durable checkpoint.
    pub(crate) covered: u64,
}

impl Log {
    /// Creates an empty log. It exists once the database holds its position.
    pub(crate) fn create(folder: &Folder, segment_bytes: usize) -> Result<Self, StoreError> {
        for name in file_names() {
            let path = folder.path.join(name);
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
            drafts: Drafts::open(folder)?,
            watermark: Watermark::new(folder),
            small_run_bytes: 0,
            last: covered,
            covered,
        })
    }

    /// Passes the frames that are not covered to `apply` with their numbers, in order, and then a
    /// draft of the next. It needs no free space.
    pub(crate) fn recover(
        folder: &Folder,
        segment_bytes: usize,
        position: Position,
        mut apply: impl FnMut(u64, &Frame<'_>),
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
            apply(log.last, &found.frame);
        }
        let highest = frames.keys().next_back().copied().unwrap_or_default();
        let drafts = DraftBytes::read(folder.vfs.as_ref(), &folder.path)?;
        if !drafts.is_readable() {
            let error = io::Error::other("a block of a draft is unreadable");
            return Err(failed("read", &folder.path)(error));
        }
        let has_successor = drafts.latest(log.id, log.last + 2).is_some();
        let marked = watermark::read(folder.vfs.as_ref(), &folder.path, log.id);
        if log.last < highest.max(position.reached).max(marked) || has_successor {
            let number = log.last + 1;
            return Err(damaged(format!("frame {number} of its log is unreadable")));
        }
        // After a failed flush, the last frame may be only in the page cache.
        if let Some(found) = frames.get(&log.last).filter(|_| !broken!(TrustCache)) {
            log.segments.resume(found.segment, found.block, log.last);
            let frame = log.encoder.repeat(&found.frame);
            log.segments.append(frame, log.last)?;
            log.watermark.pending = Some((log.id, log.last));
        }
        if let Some(draft) = drafts.latest(log.id, log.last + 1) {
            log.drafts.resume(&draft)?;
            apply(log.last + 1, &draft);
        }
        Ok(log)
    }

    /// The position after a checkpoint that covers the frames up to `covered`.
    pub(crate) fn position(&self, covered: u64) -> Position {
        Position {
            id: self.id,
            covered: covered.max(self.covered),
            reached: self.last,
        }
    }

    /// Makes a commit durable, unless no segment has room for it. With `grows`, small frames extend
    /// their segment by more than they need.
    pub(crate) fn append(&mut self, changes: &Changes, grows: bool) -> Result<bool, StoreError> {
        let frame_bytes = self.encoder.frame_bytes(changes);
        let (segments, blocks) = (&mut self.segments, frame_bytes / DIRECT_BYTES);
        let fits = segments.has_room(blocks)
            || (blocks <= segments.blocks() && segments.turn(self.covered));
        if !fits {
            return Ok(false);
        }
        self.small_run_bytes = match frame_bytes <= SMALL_FRAME_BYTES {
            true => self.small_run_bytes.saturating_add(frame_bytes),
            false => 0,
        };
        let zeros_max = self.small_run_bytes.saturating_mul(ZEROS_PER_SMALL_BYTE);
        let zeros = segments.zeros_after(frame_bytes).min(zeros_max);
        let padded_bytes = frame_bytes + usize::from(grows) * zeros;
        let number = self.last + 1;
        let bytes = self
            .encoder
            .encode((self.id, number), changes, padded_bytes);
        segments.append_padded(bytes, blocks, number)?;
        self.last = number;
        if !changes.is_empty() {
            self.watermark.pending = Some((self.id, number));
        }
        Ok(true)
    }

    /// Adds a commit to the draft of the next frame, unless that would then exceed `max_bytes`.
    pub(crate) fn draft(&mut self, changes: &Changes, max_bytes: usize) -> Option<Flush> {
        let next = (self.id, self.last + 1);
        self.drafts.add(next, changes, max_bytes)
    }

    /// Appends an empty frame, so that damage to the last commit cannot pass for a torn write.
    pub(crate) fn seal(&mut self) -> Result<(), StoreError> {
        if self.last > self.covered && !self.encoder.is_sealed() {
            self.append(&Changes::new(), false)?;
        }
        Ok(())
    }

    /// If no segment is free, the frame up to which a checkpoint frees one.
    pub(crate) fn must_cover(&self) -> Option<u64> {
        let is_full = self.segments.free(self.covered) == 0;
        self.segments.oldest(self.covered).filter(|_| is_full)
    }

    /// Starts the next frame in another segment, so that this one can be erased.
    pub(crate) fn end_segment(&mut self) {
        self.segments.end();
    }

    /// Removes from the disk the segments that are covered, and old frames in the others.
    pub(crate) fn erase(&mut self) -> Result<(), StoreError> {
        self.encoder.shrink();
        self.drafts.erase()?;
        self.segments.trim(self.covered)
    }

    /// How much the next frames can take without extending a file.
    pub(crate) fn allocated_bytes(&self) -> usize {
        self.segments.allocated_bytes()
    }

    /// Whether its files are empty.
    pub(crate) fn is_blank(&self) -> bool {
        self.segments.is_blank() && self.drafts.is_blank()
    }
}
