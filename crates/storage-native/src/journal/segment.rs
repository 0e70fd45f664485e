//! Segments: fixed-length files that are zero-filled when the store is created.
//!
//! A full disk is then detected at creation instead of during an admission, and later flushes
//! change no file metadata. A segment is reused once a durable snapshot covers all its frames.
//!
//! The segments of a database's log start empty instead, and are zero-filled a little ahead of its frames.

use std::path::PathBuf;

use overlane_core::store::StoreError;

use super::frame::BLOCK_BYTES;
use crate::folder::Folder;
use crate::mutant::broken;
use crate::vfs::{OpenMode, VfsFile, failed, read_full_at, write_all_at};

pub(super) const SEGMENT_PREFIX: &str = "segment-";

/// How many zeros are written at a time.
const STEP_BYTES: usize = 1024 * 1024;

/// A growing segment doubles, by at least and at most this much.
const GROWTH_MIN_BYTES: usize = 32 * 1024;
const GROWTH_MAX_BYTES: usize = 512 * 1024;

#[derive(Debug)]
struct Segment {
    path: PathBuf,
    file: Box<dyn VfsFile>,
    /// The highest number of a needed frame in it. It is free once a snapshot covers that.
    last_number: u64,
    /// The block after that frame.
    end_block: usize,
    file_bytes: usize,
}

impl Segment {
    fn open(folder: &Folder, index: usize) -> Result<Self, StoreError> {
        let path = folder.path.join(file_name(index));
        let file = folder.vfs.open(&path, OpenMode::Direct);
        Ok(Self {
            file: file.map_err(failed("open", &path))?,
            path,
            last_number: 0,
            end_block: 0,
            file_bytes: 0,
        })
    }
}

/// The segments of an open store.
#[derive(Debug)]
pub(crate) struct Segments {
    list: Vec<Segment>,
    blocks: usize,
    active: usize,
    at_block: usize,
}

/// A segment's contents, and the blocks that could not be read.
#[derive(Debug)]
pub(crate) struct SegmentBytes {
    pub(crate) bytes: Vec<u8>,
    pub(crate) unreadable: Vec<usize>,
}

pub(crate) fn file_name(index: usize) -> String {
    format!("{SEGMENT_PREFIX}{index}")
}

/// Creates the segments, flushing each before it gets its final name.
pub(super) fn create(folder: &Folder, count: usize, blocks: usize) -> Result<(), StoreError> {
    for index in 0..count {
        let name = file_name(index);
        let temp = folder.temp_path(&name);
        let mut file = folder
            .vfs
            .open(&temp, OpenMode::Create)
            .map_err(failed("create", &temp))?;
        let bytes = blocks.saturating_mul(BLOCK_BYTES);
        let zeros = vec![0; STEP_BYTES.min(bytes)];
        let mut written = 0;
        while written < bytes {
            let step = zeros.get(..bytes.saturating_sub(written)).unwrap_or(&zeros);
            write_all_at(file.as_mut(), step, written as u64).map_err(failed("write", &temp))?;
            written = written.saturating_add(step.len());
        }
        file.flush().map_err(failed("flush", &temp))?;
        folder.rename_temp(&name)?;
    }
    Ok(())
}

impl Segments {
    /// Opens the segments and reads them, one after another, through `read`.
    pub(super) fn open(
        folder: &Folder,
        count: usize,
        blocks: usize,
        mut read: impl FnMut(usize, SegmentBytes),
    ) -> Result<Self, StoreError> {
        let mut list = Vec::with_capacity(count);
        for index in 0..count {
            let path = folder.path.join(file_name(index));
            let mut file = folder
                .vfs
                .open(&path, OpenMode::Update)
                .map_err(failed("open", &path))?;
            let bytes = read_segment(file.as_mut(), blocks);
            if bytes.bytes.len() != blocks.saturating_mul(BLOCK_BYTES) {
                return Err(StoreError::Damaged {
                    path: path.display().to_string(),
                    cause: "the segment is truncated".into(),
                });
            }
            read(index, bytes);
            list.push(Segment::open(folder, index)?);
        }
        Ok(Self {
            list,
            blocks,
            active: 0,
            at_block: blocks,
        })
    }

    pub(crate) fn blocks(&self) -> usize {
        self.blocks
    }

    pub(super) fn count(&self) -> usize {
        self.list.len()
    }

    pub(super) fn path(&self, index: usize) -> PathBuf {
        let segment = self.list.get(index);
        segment.map_or_else(PathBuf::new, |segment| segment.path.clone())
    }

    /// Records that this segment holds the frame with this number.
    pub(super) fn occupy(&mut self, index: usize, number: u64) {
        if let Some(segment) = self.list.get_mut(index) {
            segment.last_number = segment.last_number.max(number);
        }
    }

    pub(crate) fn has_room(&self, blocks: usize) -> bool {
        self.at_block.saturating_add(blocks) <= self.blocks
    }

    /// The number of segments that are free, given a snapshot up to frame `covered`.
    pub(crate) fn free(&self, covered: u64) -> usize {
        self.list
            .iter()
            .enumerate()
            .filter(|(index, segment)| self.is_free(*index, segment, covered))
            .count()
    }

    fn is_free(&self, index: usize, segment: &Segment, covered: u64) -> bool {
        let in_use = index == self.active && self.at_block < self.blocks;
        segment.last_number <= covered && !in_use
    }

    /// Switches to the first free segment. Returns `false` if there is none.
    pub(crate) fn turn(&mut self, covered: u64) -> bool {
        let free = self
            .list
            .iter()
            .enumerate()
            .find(|(index, segment)| self.is_free(*index, segment, covered));
        let Some((index, _)) = free else {
            return false;
        };
        self.active = index;
        self.at_block = 0;
        true
    }

    /// Returns up to half of a segment that was just begun to the volume. Writes allocate it again.
    pub(super) fn release_tail(&mut self, bytes: u64) {
        let end = self.blocks.saturating_mul(BLOCK_BYTES) as u64;
        let start = end - bytes.min(end / 2);
        if let Some(segment) = self.list.get_mut(self.active)
            && (self.at_block * BLOCK_BYTES) as u64 <= start
            && let Err(error) = segment.file.punch_hole(start..end)
        {
            tracing::debug!(%error, "cannot release the end of a journal segment");
        }
    }

    /// Appends a frame and makes it durable.
    pub(crate) fn append(&mut self, frame: &[u8], number: u64) -> Result<(), StoreError> {
        self.append_padded(frame, frame.len().div_ceil(BLOCK_BYTES), number)
    }

    /// The same for a frame of this many blocks that zeros may follow.
    pub(crate) fn append_padded(
        &mut self,
        frame: &[u8],
        blocks: usize,
        number: u64,
    ) -> Result<(), StoreError> {
        let offset = self.at_block.saturating_mul(BLOCK_BYTES);
        let Some(segment) = self.list.get_mut(self.active) else {
            return Ok(());
        };
        segment.last_number = number;
        write_all_at(segment.file.as_mut(), frame, offset as u64)
            .map_err(failed("write", &segment.path))?;
        if !broken!(NoFrameFlush) {
            let mut flushed = segment.file.flush();
            if broken!(RetryFlush) && flushed.is_err() {
                flushed = segment.file.flush();
            }
            flushed.map_err(failed("flush", &segment.path))?;
        }
        self.at_block = self.at_block.saturating_add(blocks);
        segment.end_block = self.at_block;
        segment.file_bytes = segment.file_bytes.max(offset.saturating_add(frame.len()));
        Ok(())
    }
}

/// For segments that grow.
impl Segments {
    /// Opens segments of any length, which may grow to `blocks`.
    pub(crate) fn open_growing(
        folder: &Folder,
        count: usize,
        blocks: usize,
    ) -> Result<Self, StoreError> {
        let mut list = Vec::with_capacity(count);
        for index in 0..count {
            let mut segment = Segment::open(folder, index)?;
            let length = segment.file.length();
            segment.file_bytes = length.map_err(failed("measure", &segment.path))? as usize;
            list.push(segment);
        }
        Ok(Self {
            list,
            blocks,
            active: 0,
            at_block: blocks,
        })
    }

    /// Continues at this block of a segment, which holds the frames up to `number`.
    pub(crate) fn resume(&mut self, index: usize, block: usize, number: u64) {
        if let Some(segment) = self.list.get_mut(index) {
            (segment.last_number, segment.end_block) = (number, block);
            (self.active, self.at_block) = (index, block);
        }
    }

    /// Makes the next frame turn to a free segment.
    pub(crate) fn end(&mut self) {
        self.at_block = self.blocks;
    }

    /// The last frame of the oldest segment that is not covered.
    pub(crate) fn oldest(&self, covered: u64) -> Option<u64> {
        let numbers = self.list.iter().map(|segment| segment.last_number);
        numbers.filter(|number| *number > covered).min()
    }

    /// How many zeros to write after the next frame. A flush that extends a file takes about twice
    /// as long, which matters only for small frames.
    pub(crate) fn zeros_after(&self, frame_bytes: usize) -> usize {
        let file_bytes = self.list.get(self.active).map_or(0, |it| it.file_bytes);
        let end = self.at_block * BLOCK_BYTES + frame_bytes;
        if end <= file_bytes || frame_bytes > GROWTH_MAX_BYTES / 4 {
            return 0;
        }
        let left = (self.blocks * BLOCK_BYTES).saturating_sub(end);
        end.clamp(GROWTH_MIN_BYTES, GROWTH_MAX_BYTES).min(left)
    }

    /// The length of the active segment's file beyond its last frame.
    pub(crate) fn allocated_bytes(&self) -> usize {
        let file_bytes = self
            .list
            .get(self.active)
            .map_or(0, |segment| segment.file_bytes);
        file_bytes.saturating_sub(self.at_block * BLOCK_BYTES)
    }

    /// Empties the segments that are covered, and cuts off the others after their last frame.
    pub(crate) fn trim(&mut self, covered: u64) -> Result<(), StoreError> {
        for (index, segment) in self.list.iter_mut().enumerate() {
            if segment.last_number <= covered {
                segment.end_block = 0;
                if index == self.active {
                    self.at_block = self.blocks;
                }
            }
            let bytes = segment.end_block * BLOCK_BYTES;
            if bytes < segment.file_bytes {
                let resized = segment.file.resize(bytes as u64);
                resized.map_err(failed("resize", &segment.path))?;
                segment.file_bytes = bytes;
            }
        }
        Ok(())
    }

    /// Whether every segment's file is empty.
    pub(crate) fn is_blank(&self) -> bool {
        self.list.iter().all(|segment| segment.file_bytes == 0)
    }
}

/// Reads a whole segment. If that fails, reads block by block and zeroes the unreadable ones.
pub(crate) fn read_segment(file: &mut dyn VfsFile, blocks: usize) -> SegmentBytes {
    let length = blocks.saturating_mul(BLOCK_BYTES);
    let mut bytes = vec![0; length];
    if let Ok(read) = read_full_at(file, &mut bytes, 0) {
        bytes.truncate(read);
        return SegmentBytes {
            bytes,
            unreadable: Vec::new(),
        };
    }
    let mut unreadable = Vec::new();
    for (index, block) in bytes.chunks_mut(BLOCK_BYTES).enumerate() {
        let offset = index.saturating_mul(BLOCK_BYTES) as u64;
        if read_full_at(file, block, offset).is_err() {
            block.fill(0);
            unreadable.push(index);
        }
    }
    SegmentBytes { bytes, unreadable }
}
