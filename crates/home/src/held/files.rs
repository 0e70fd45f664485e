//! Notices that a file of an open store was deleted, replaced or overwritten by another program.
//!
//! A file is watched only while it is open: some file systems renumber closed files, and reuse the numbers of deleted ones.

use std::fs::Metadata;
use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use overlane_os::FileId;
use overlane_storage_native::vfs::{DIRECT_BYTES, VfsFile};

/// Upper bounds on the resolution of a file system's timestamps, with and without fractions of a second.
const FINE_TICK: Duration = Duration::from_millis(100);
const COARSE_TICK: Duration = Duration::from_secs(2);

/// How much of a write is remembered. This covers the header of a log frame and of a database, which are numbered.
const SAMPLE_MAX_BYTES: usize = 512;

pub(super) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Metadata that changes with a file's contents or a directory's entries. A change alone proves no loss.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Stamp {
    modified: Option<SystemTime>,
    /// Copying tools set the modification time back, but cannot set this one.
    #[cfg(unix)]
    inode_and_ctime: (u64, i64, i64),
}

impl Stamp {
    pub(super) fn of(metadata: &Metadata) -> Self {
        #[cfg(unix)]
        use std::os::unix::fs::MetadataExt;
        Self {
            modified: metadata.modified().ok(),
            #[cfg(unix)]
            inode_and_ctime: (metadata.ino(), metadata.ctime(), metadata.ctime_nsec()),
        }
    }

    /// For this long, a further change may leave the stamp as it is.
    fn tick(self) -> Duration {
        let since_epoch = self
            .modified
            .and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        if since_epoch.is_some_and(|since| since.subsec_nanos() > 0) {
            FINE_TICK
        } else {
            COARSE_TICK
        }
    }
}

/// What a path leads to, compared with the file that was opened there.
pub(super) enum Found {
    Same(Stamp),
    Gone,
    /// An error that may pass, as on a failing disk, proves no absence.
    Unknown,
}

pub(super) fn find(path: &Path, opened: FileId) -> Found {
    match path.metadata() {
        Ok(metadata) => {
            let id = overlane_os::file_id_at(path, &metadata);
            // Windows reports the default if it cannot tell.
            if id == opened || [id, opened].contains(&FileId::default()) {
                Found::Same(Stamp::of(&metadata))
            } else {
                Found::Gone
            }
        }
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Found::Gone
        }
        Err(_) => Found::Unknown,
    }
}

/// The start of a write, within one block.
#[derive(Debug)]
struct Sample {
    offset: u64,
    bytes: Vec<u8>,
}

impl Sample {
    fn start_in_block(offset: u64) -> usize {
        (offset % DIRECT_BYTES as u64) as usize
    }

    fn end(&self) -> u64 {
        self.offset + self.bytes.len() as u64
    }

    fn is_missing_from(&self, file: &mut dyn VfsFile) -> bool {
        #[repr(align(4096))]
        struct Block([u8; DIRECT_BYTES]);
        const _: () = assert!(align_of::<Block>() == DIRECT_BYTES);

        // The store's own handle may use direct I/O. A second one could read a stale page from the cache.
        let mut block = Block([0; DIRECT_BYTES]);
        let start = Self::start_in_block(self.offset);
        let Ok(read) = file.read_at(&mut block.0, self.offset - start as u64) else {
            return false;
        };
        let end = start + self.bytes.len();
        if read < end {
            return file.length().is_ok_and(|length| length < self.end());
        }
        block.0.get(start..end) != Some(&self.bytes)
    }
}

/// An open file, with samples of what the store has written to it. They reveal a copy over the file, as `cp` makes,
/// which keeps its identity.
#[derive(Debug)]
pub(super) struct OpenFile {
    pub(super) file: Box<dyn VfsFile>,
    unflushed: Option<Sample>,
    newest: Option<Sample>,
    /// It outlasts later writes until it has been compared, because a busy store appends to the copy at once.
    oldest: Option<Sample>,
    /// The file's stamp at the last comparison. An idle store thus reads nothing.
    compared: Option<Stamp>,
}

impl OpenFile {
    pub(super) fn new(file: Box<dyn VfsFile>) -> Arc<Mutex<Self>> {
        Arc::new(Mutex::new(Self {
            file,
            unflushed: None,
            newest: None,
            oldest: None,
            compared: None,
        }))
    }

    /// The store is about to change this range.
    pub(super) fn invalidate(&mut self, range: Range<u64>) {
        for slot in [&mut self.unflushed, &mut self.newest, &mut self.oldest] {
            slot.take_if(|sample| sample.offset < range.end && range.start < sample.end());
        }
    }

    pub(super) fn note_write(&mut self, written: &[u8], offset: u64) {
        let length = SAMPLE_MAX_BYTES.min(DIRECT_BYTES - Sample::start_in_block(offset));
        let bytes = written.get(..length).unwrap_or(written).to_vec();
        self.unflushed = Some(Sample { offset, bytes });
    }

    pub(super) fn note_flush(&mut self) {
        if self.oldest.is_none() {
            self.oldest = self.unflushed.take();
        } else if self.unflushed.is_some() {
            self.newest = self.unflushed.take();
        }
    }

    fn is_overwritten(&mut self, stamp: Stamp) -> bool {
        if self.compared.replace(stamp) == Some(stamp) {
            return false;
        }
        let mut samples = self.oldest.iter().chain(&self.newest);
        let is_overwritten = samples.any(|sample| sample.is_missing_from(self.file.as_mut()));
        if self.newest.is_some() {
            self.oldest = self.newest.take();
        }
        is_overwritten
    }
}

#[derive(Debug)]
pub(super) struct Watched {
    pub(super) path: PathBuf,
    pub(super) id: FileId,
    pub(super) open: Arc<Mutex<OpenFile>>,
    /// Whether it is open only to be watched.
    pub(super) is_pinned: bool,
}

impl Watched {
    fn is_lost(&self, compares_contents: bool) -> bool {
        match find(&self.path, self.id) {
            Found::Gone => true,
            // A file that is being flushed has its turn at the next check.
            Found::Same(stamp) if compares_contents => {
                let open = self.open.try_lock();
                open.is_ok_and(|mut open| open.is_overwritten(stamp))
            }
            Found::Same(_) | Found::Unknown => false,
        }
    }
}

/// The first file that a store has lost.
#[derive(Debug)]
pub(super) struct FileLoss {
    pub(super) path: PathBuf,
    pub(super) noticed: Instant,
}

/// The stamps of a store's directory and of the home's lock file, when the store's files were last in place.
#[derive(Debug)]
struct Seen {
    stamps: (Stamp, Stamp),
    since: Instant,
    /// Whether any further change must show in the stamps.
    is_settled: bool,
}

/// The open files of one store, across its reopenings.
#[derive(Debug)]
pub(super) struct StoreFiles {
    folder: PathBuf,
    /// It is locked during a check and during the store's own renames and removals, so those never look like a loss.
    pub(super) watched: Mutex<Vec<Watched>>,
    seen: Mutex<Option<Seen>>,
    /// A loss is final. A store that reopened would silently go on from an older copy.
    pub(super) loss: OnceLock<FileLoss>,
}

impl StoreFiles {
    pub(super) fn new(folder: PathBuf) -> Self {
        Self {
            folder,
            watched: Mutex::default(),
            seen: Mutex::default(),
            loss: OnceLock::new(),
        }
    }

    /// Checks every file, and the contents of those that have changed.
    pub(super) fn check_all(&self) -> Option<&FileLoss> {
        self.check(true)
    }

    /// The check of each flush. It usually takes one system call, because a file cannot be deleted or replaced
    /// without a change to its directory. A copy over the whole home changes `home_lock` instead.
    pub(super) fn check_changed(&self, home_lock: Option<Stamp>) -> Option<&FileLoss> {
        let folder = self.folder.metadata().ok();
        let Some(stamps) = folder.as_ref().map(Stamp::of).zip(home_lock) else {
            return self.check(false);
        };
        let mut seen = locked(&self.seen);
        match seen.as_mut().filter(|seen| seen.stamps == stamps) {
            Some(seen) if seen.is_settled => self.loss.get(),
            Some(seen) => {
                seen.is_settled = seen.since.elapsed() >= stamps.0.tick();
                self.check(false)
            }
            None => {
                *seen = Some(Seen {
                    stamps,
                    since: Instant::now(),
                    is_settled: false,
                });
                self.check(true)
            }
        }
    }

    fn check(&self, compares_contents: bool) -> Option<&FileLoss> {
        let watched = locked(&self.watched);
        if self.loss.get().is_none()
            && let Some(lost) = watched.iter().find(|file| file.is_lost(compares_contents))
        {
            let path = lost.path.clone();
            let noticed = Instant::now();
            self.loss.get_or_init(|| FileLoss { path, noticed });
            tracing::error!(path = %lost.path.display(), "a store's file was deleted, moved or replaced");
        }
        self.loss.get()
    }
}
