//! Identifies a version of a shared file, and says why another one is not served.

use std::collections::HashMap;
use std::fmt;
use std::fs::{File, Metadata};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use std::time::UNIX_EPOCH;

use overlane_core::manifest::ENTRIES_MAX;
use parking_lot::Mutex;

use super::ShareError;

/// Enough for the largest folder, after every file in it was touched.
const CACHED_HASHES_MAX: usize = 2 * ENTRIES_MAX;

/// Why shared content cannot be fetched at present. The text does not reveal its path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Unavailable {
    /// Nothing is at its path.
    #[error("it was deleted or moved after it was shared")]
    Missing,
    /// It differs from what was shared, or cannot be read.
    #[error("it was changed after it was shared, or cannot be read")]
    Changed,
}

impl From<io::Error> for Unavailable {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::NotFound => Self::Missing,
            _ => Self::Changed,
        }
    }
}

/// [`Unavailable`], with the entry of a folder that is the cause. Its path is relative to the folder,
/// so the holder of a ticket learns nothing that the manifest would not tell.
#[derive(Debug, Clone, PartialEq, Eq)]
#[doc(hidden)]
pub struct Unservable {
    pub(super) why: Unavailable,
    entry: Option<PathBuf>,
}

impl Unservable {
    pub(super) fn entry(why: Unavailable, entry: &Path) -> Self {
        let entry = Some(entry.to_owned());
        Self { why, entry }
    }
}

impl From<Unavailable> for Unservable {
    fn from(why: Unavailable) -> Self {
        Self { why, entry: None }
    }
}

impl fmt::Display for Unservable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.entry {
            Some(entry) => write!(f, "{entry:?} in the folder: {}", self.why),
            None => write!(f, "{}", self.why),
        }
    }
}

/// Identifies one version of a regular file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Stamp {
    pub(super) size: u64,
    pub(super) modified_ns: u64,
    /// Distinguishes the file from one that a link later substituted.
    pub(super) inode: (u64, u64),
}

impl Stamp {
    pub(super) fn of(path: &Path, metadata: &Metadata) -> Self {
        Self::new(overlane_os::file_id_at(path, metadata), metadata)
    }

    fn new(inode: (u64, u64), metadata: &Metadata) -> Self {
        let since = metadata
            .modified()
            .ok()
            .and_then(|at| at.duration_since(UNIX_EPOCH).ok());
        Self {
            size: metadata.len(),
            modified_ns: since.map_or(0, |since| u64::try_from(since.as_nanos()).unwrap_or(0)),
            inode,
        }
    }

    fn open(&self, path: &Path) -> io::Result<File> {
        let file = overlane_os::open_no_follow(path)?;
        match Self::new(overlane_os::file_id(&file)?, &file.metadata()?) == *self {
            true => Ok(file),
            false => Err(io::Error::other("it has changed")),
        }
    }

    /// Reads up to `bytes` from offset `at`.
    pub(super) fn read(&self, path: &Path, at: u64, bytes: usize) -> io::Result<Vec<u8>> {
        let left = usize::try_from(self.size.saturating_sub(at)).unwrap_or(usize::MAX);
        let mut part = vec![0; bytes.min(left)];
        let mut file = self.open(path)?;
        file.seek(SeekFrom::Start(at))?;
        file.read_exact(&mut part)?;
        Ok(part)
    }

    pub(super) fn hash_into(&self, path: &Path, hasher: &mut impl Write) -> Result<(), ShareError> {
        let hash = |file: File| io::copy(&mut file.take(self.size.saturating_add(1)), hasher);
        match self
            .open(path)
            .and_then(hash)
            .map_err(ShareError::unreadable(path))?
        {
            size if size == self.size => Ok(()),
            _ => Err(ShareError::no_file(path, "it is being written")),
        }
    }

    /// Whether the file at `path` has the content that had this time and hash.
    pub(super) fn holds(&self, path: &Path, modified_ns: u64, hash: &[u8; 32]) -> bool {
        let compute = || {
            let mut hasher = blake3::Hasher::new();
            self.hash_into(path, &mut hasher).ok()?;
            Some(hasher.finalize().into())
        };
        self.modified_ns == modified_ns || self.hash_once(compute) == Some(*hash)
    }

    /// The hash of this version. It is cached, or every listing and every refused fetch would read
    /// the content again.
    pub(super) fn hash_once(&self, compute: impl FnOnce() -> Option<[u8; 32]>) -> Option<[u8; 32]> {
        type Slot = Arc<Mutex<Option<[u8; 32]>>>;
        static HASHES: LazyLock<Mutex<HashMap<Stamp, Slot>>> = LazyLock::new(Mutex::default);
        let slot = {
            let mut hashes = HASHES.lock();
            if hashes.len() >= CACHED_HASHES_MAX {
                hashes.clear();
            }
            Arc::clone(hashes.entry(*self).or_default())
        };
        let mut hash = slot.lock();
        *hash = hash.or_else(compute);
        *hash
    }
}
