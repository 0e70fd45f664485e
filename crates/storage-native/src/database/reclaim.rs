//! Returns the free pages of a database to a volume that is short of space.
//!
//! Compaction copies pages, so it needs free space itself. Punching holes needs none. redb does not
//! list its free pages, but its integrity check reads every page of the commit that it opens.
//!
//! Invariant: a block is released only while redb has the file closed, and only if a complete
//! integrity check of the durable file did not read it.

use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use overlane_core::store::StoreError;
use redb::StorageBackend;

use super::backend::Backend;
use super::open::builder;
use super::sums::BLOCK_BYTES;
use super::{Database, Form};
use crate::folder::Folder;

/// A volume with less free space is short: it may lack room for a message of the largest size.
pub(crate) const SHORT_BYTES: u64 = 128 << 20;

/// Up to half of the free pages, and at most this much, stay allocated for the next commits.
const KEPT_MAX_BYTES: u64 = 256 << 10;

const BLOCK: u64 = BLOCK_BYTES as u64;

pub(super) fn is_short(folder: &Folder) -> bool {
    folder.free_bytes().is_some_and(|free| free < SHORT_BYTES)
}

/// Punches holes for the free pages of a closed, durable file, and returns the bytes in use. `None`
/// if the file system has no holes or the check fails, which the next open reports.
pub(super) fn release_free_pages(file: &Backend, form: Form) -> Result<Option<u64>, StoreError> {
    let Some(used) = Survey::used_blocks(file, form)? else {
        return Ok(None);
    };
    let mut free = Vec::<Range<u64>>::new();
    for extent in file.extents()? {
        let blocks = extent.start.div_ceil(BLOCK)..extent.end / BLOCK;
        for block in blocks.filter(|block| used.get(*block as usize) == Some(&false)) {
            match free.last_mut() {
                Some(last) if last.end == block * BLOCK => last.end += BLOCK,
                _ => free.push(block * BLOCK..(block + 1) * BLOCK),
            }
        }
    }
    // redb allocates from the start of its smallest free ranges.
    free.sort_by_key(|range| range.end - range.start);
    let free_bytes: u64 = free.iter().map(|range| range.end - range.start).sum();
    let mut to_keep = KEPT_MAX_BYTES.min(free_bytes / BLOCK / 2 * BLOCK);
    for range in free {
        let kept = to_keep.min(range.end - range.start);
        to_keep -= kept;
        let hole = range.start + kept..range.end;
        if !hole.is_empty() && !file.punch_hole(hole) {
            return Ok(None);
        }
    }
    file.flush()?;
    Ok(Some(used.iter().filter(|it| **it).count() as u64 * BLOCK))
}

impl Database {
    /// Closes redb, calls [`release_free_pages`] and opens it again. No read may be in progress.
    pub(super) fn reclaim(&mut self) -> Result<Option<u64>, StoreError> {
        let closed = self.redb.take().map_or(Ok(()), redb::Database::close);
        closed.map_err(|error| self.poison(&error.into()))?;
        let used_bytes = release_free_pages(&self.file, self.form);
        let opened = builder(self.form, false).create_with_backend(self.file.clone());
        self.redb = Some(opened.map_err(|error| self.poison(&error.into()))?);
        used_bytes
    }
}

/// A view of the file that records which blocks are read, and keeps writes in memory.
#[derive(Debug, Clone)]
struct Survey {
    file: Backend,
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    read: Vec<bool>,
    written: Vec<(u64, Vec<u8>)>,
    file_bytes: u64,
}

impl Survey {
    fn used_blocks(file: &Backend, form: Form) -> Result<Option<Vec<bool>>, StoreError> {
        let file_bytes = file.length()?;
        let state = State {
            read: vec![false; file_bytes.div_ceil(BLOCK) as usize],
            written: Vec::new(),
            file_bytes,
        };
        let survey = Self {
            file: file.clone(),
            state: Arc::new(Mutex::new(state)),
        };
        let checked = builder(form, true).create_with_backend(survey.clone());
        let read = std::mem::take(&mut survey.state().read);
        Ok(checked.is_ok().then_some(read))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StorageBackend for Survey {
    fn len(&self) -> io::Result<u64> {
        Ok(self.state().file_bytes)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let (mut state, end) = (self.state(), offset + out.len() as u64);
        // A failed read would fail the real file too.
        if end > state.read.len() as u64 * BLOCK {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.file.read(offset, out)?;
        let blocks = (offset / BLOCK) as usize..end.div_ceil(BLOCK) as usize;
        state.read.get_mut(blocks).unwrap_or_default().fill(true);
        for (at, bytes) in &state.written {
            let to = out.iter_mut().skip(at.saturating_sub(offset) as usize);
            let from = bytes.iter().skip(offset.saturating_sub(*at) as usize);
            to.zip(from).for_each(|(to, from)| *to = *from);
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.state().file_bytes = len;
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.state().written.push((offset, data.to_vec()));
        Ok(())
    }
}
