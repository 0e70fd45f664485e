//! Drafts of the log's next frame, which another thread makes durable while the log goes on.
//!
//! A draft has every change since the log's last frame, and the next frame has them too. That frame
//! therefore never waits for a draft, and makes all earlier drafts obsolete.
//!
//! Invariants:
//!
//! - Drafts alternate between two files, so a torn one leaves its predecessor intact.
//! - A draft's id derives from the number of the frame that it anticipates, so it parses only there.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use overlane_core::store::StoreError;
use overlane_core::store::queue::{Changes, Flush};

use super::frame::{Encoder, Frame, LogId};
use super::log::read_file;
use crate::folder::Folder;
use crate::journal::segment::SegmentBytes;
use crate::mutant::broken;
use crate::vfs::{OpenMode, Vfs, VfsFile, failed, write_all_at};

pub(crate) const FILE_NAMES: [&str; 2] = ["draft-0", "draft-1"];

/// The id of the drafts of frame `number` of a log.
fn id_for(log: LogId, number: u64) -> LogId {
    (u128::from_be_bytes(log) ^ u128::from(number)).to_be_bytes()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The contents of the draft files.
pub(crate) struct DraftBytes(Vec<SegmentBytes>);

impl DraftBytes {
    pub(crate) fn read(vfs: &dyn Vfs, folder: &Path) -> Result<Self, StoreError> {
        let files = FILE_NAMES.map(|name| read_file(vfs, &folder.join(name)));
        let files = files.into_iter().filter_map(Result::transpose);
        files.collect::<Result<_, _>>().map(Self)
    }

    pub(crate) fn is_readable(&self) -> bool {
        self.0.iter().all(|file| file.unreadable.is_empty())
    }

    /// The latest draft of frame `number` of a log.
    pub(crate) fn latest(&self, log: LogId, number: u64) -> Option<Frame<'_>> {
        let (id, files) = (id_for(log, number), self.0.iter());
        let drafts = files.filter_map(|file| Frame::parse(&file.bytes, id));
        drafts.max_by_key(|draft| draft.number)
    }
}

#[derive(Default)]
struct State {
    id: LogId,
    /// The changes that the log does not have. `None` if there is no draft.
    changes: Option<Changes>,
    /// How many commits were added, and how many of them are durable.
    added: u64,
    durable: u64,
    failure: Option<StoreError>,
}

struct Files {
    /// Empty once the log is closed.
    open: Vec<(PathBuf, Box<dyn VfsFile>)>,
    /// The number of the latest draft.
    latest: u64,
}

impl Files {
    fn write(&mut self, number: u64, draft: &[u8]) -> Result<(), StoreError> {
        let Some((path, file)) = self.open.get_mut((number % 2) as usize) else {
            let cause = "the queue store is closed".to_owned();
            return Err(StoreError::Poisoned { cause });
        };
        write_all_at(file.as_mut(), draft, 0).map_err(failed("write", path))?;
        if !broken!(NoFrameFlush) {
            file.flush().map_err(failed("flush", path))?;
        }
        self.latest = number;
        Ok(())
    }
}

/// `files` is locked first, and only it is held during I/O.
struct Shared {
    files: Mutex<Files>,
    state: Mutex<State>,
}

impl Shared {
    /// Returns once this many commits are durable. One write serves all that wait.
    fn flush(&self, commits: u64) -> Result<(), StoreError> {
        let (mut files, mut encoder) = (lock(&self.files), Encoder::default());
        let state = lock(&self.state);
        let Some(changes) = state.changes.as_ref().filter(|_| state.durable < commits) else {
            return Ok(());
        };
        state.failure.clone().map_or(Ok(()), Err)?;
        let (added, number) = (state.added, files.latest + 1);
        let padded_bytes = encoder.frame_bytes(changes);
        let draft = encoder.encode((state.id, number), changes, padded_bytes);
        drop(state);
        let written = files.write(number, draft);
        let mut state = lock(&self.state);
        match &written {
            Ok(()) => state.durable = state.durable.max(added),
            Err(error) => state.failure = Some(error.clone()),
        }
        written
    }
}

pub(crate) struct Drafts {
    shared: Arc<Shared>,
    /// Whether it has its files.
    usable: bool,
    /// Whether they are empty.
    blank: bool,
}

impl Drafts {
    pub(crate) fn open(folder: &Folder) -> Result<Self, StoreError> {
        let (mut open, mut blank) = (Vec::new(), true);
        for name in FILE_NAMES {
            let path = folder.path.join(name);
            let mut file = match folder.vfs.open(&path, OpenMode::Direct) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                file => file.map_err(failed("open", &path))?,
            };
            blank &= file.length().map_err(failed("measure", &path))? == 0;
            open.push((path, file));
        }
        Ok(Self {
            usable: open.len() == FILE_NAMES.len(),
            blank,
            shared: Arc::new(Shared {
                files: Mutex::new(Files { open, latest: 0 }),
                state: Mutex::default(),
            }),
        })
    }

    /// Continues from a recovered draft. After a failed flush it may be only in the page cache, so
    /// it is written again.
    pub(crate) fn resume(&mut self, draft: &Frame<'_>) -> Result<(), StoreError> {
        let mut files = lock(&self.shared.files);
        files.latest = draft.number;
        if self.usable && !broken!(TrustCache) {
            files.write(draft.number, Encoder::default().repeat(draft))?;
        }
        let changes = draft.changes();
        let changes = changes.map(|(key, value)| (key.to_vec(), value.map(<[u8]>::to_vec)));
        lock(&self.shared.state).changes = Some(changes.collect());
        Ok(())
    }

    /// Adds a commit to the draft of frame `number`, unless that would then exceed `max_bytes`.
    pub(crate) fn add(
        &mut self,
        (log, number): (LogId, u64),
        changes: &Changes,
        max_bytes: usize,
    ) -> Option<Flush> {
        let mut state = lock(&self.shared.state);
        let all = state.changes.iter().chain([changes]);
        let bytes: usize = all
            .flat_map(super::borrowed)
            .map(super::overlay::bytes_of)
            .sum();
        if !self.usable || bytes > max_bytes {
            return None;
        }
        (state.changes.get_or_insert_default()).extend(changes.clone());
        (state.id, self.blank) = (id_for(log, number), false);
        state.added += 1;
        let (shared, commits) = (Arc::clone(&self.shared), state.added);
        Some(Box::new(move || shared.flush(commits)))
    }

    /// Whether a draft has changes that the log does not have.
    pub(crate) fn is_pending(&self) -> bool {
        lock(&self.shared.state).changes.is_some()
    }

    /// Fails if the write of a draft has failed.
    pub(crate) fn check(&self) -> Result<(), StoreError> {
        lock(&self.shared.state).failure.clone().map_or(Ok(()), Err)
    }

    /// Adds the draft's changes beneath these.
    pub(crate) fn merge_into(&self, changes: &mut Changes) {
        if let Some(mut merged) = lock(&self.shared.state).changes.clone() {
            merged.append(changes);
            *changes = merged;
        }
    }

    /// The draft's changes are durable elsewhere.
    pub(crate) fn supersede(&mut self) {
        let mut state = lock(&self.shared.state);
        (state.changes, state.durable) = (None, state.added);
    }

    /// Empties the files if their drafts are obsolete.
    pub(crate) fn erase(&mut self) -> Result<(), StoreError> {
        if !self.blank && !self.is_pending() {
            for (path, file) in &mut lock(&self.shared.files).open {
                file.resize(0).map_err(failed("resize", path))?;
            }
            self.blank = true;
        }
        Ok(())
    }

    pub(crate) fn is_blank(&self) -> bool {
        self.blank
    }
}

impl Drop for Drafts {
    /// No flush writes to the folder after this.
    fn drop(&mut self) {
        lock(&self.shared.files).open.clear();
    }
}
