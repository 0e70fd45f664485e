//! Reads shared content, and notices when it has changed.

use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use rustix::fs::OFlags;

use super::folder::{FolderSummary, Listing};
use super::{About, NAME_MAX_BYTES, Note, PATH_MAX_BYTES, ShareError};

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

/// Checks that a file or folder of this node is still as it was shared. Reads no content, but blocks.
///
/// # Errors
/// It cannot be fetched at present.
pub fn check(note: &Note) -> Result<(), Unavailable> {
    match note {
        Note::Shared {
            path,
            modified_ns,
            about,
        } => Source::reopen(path, *modified_ns, about).map(drop),
        Note::Fetched { .. } => Ok(()),
    }
}

/// Identifies one version of a regular file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Stamp {
    pub(super) size: u64,
    pub(super) modified_ns: u64,
    /// Tells it from a file that a link put in its place later.
    pub(super) inode: (u64, u64),
}

impl Stamp {
    pub(super) fn of(metadata: &Metadata) -> Self {
        let since = metadata
            .modified()
            .ok()
            .and_then(|at| at.duration_since(UNIX_EPOCH).ok());
        Self {
            size: metadata.len(),
            modified_ns: since.map_or(0, |since| u64::try_from(since.as_nanos()).unwrap_or(0)),
            inode: (metadata.dev(), metadata.ino()),
        }
    }

    fn open(&self, path: &Path) -> io::Result<File> {
        // Opening a named pipe would otherwise block.
        let flags = (OFlags::NONBLOCK | OFlags::NOFOLLOW).bits().cast_signed();
        let file = File::options().read(true).custom_flags(flags).open(path)?;
        match Self::of(&file.metadata()?) == *self {
            true => Ok(file),
            false => Err(io::Error::other("it has changed")),
        }
    }

    /// Reads up to `bytes` from offset `at`.
    pub(super) fn read(&self, path: &Path, at: u64, bytes: usize) -> io::Result<Vec<u8>> {
        let left = usize::try_from(self.size.saturating_sub(at)).unwrap_or(usize::MAX);
        let mut part = vec![0; bytes.min(left)];
        self.open(path)?.read_exact_at(&mut part, at)?;
        Ok(part)
    }

    pub(super) fn hash_into(
        &self,
        path: &Path,
        hasher: &mut blake3::Hasher,
    ) -> Result<(), ShareError> {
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
}

/// Content that can be read in parts.
pub(super) enum Source {
    File(PathBuf, Stamp),
    Folder(Listing),
}

impl Source {
    /// Hashes the content at `path`, and returns the note that describes it.
    pub(super) fn inspect(path: &Path) -> Result<(Note, Option<FolderSummary>), ShareError> {
        let no_file = |what| ShareError::no_file(path, what);
        let whole = path.canonicalize().map_err(ShareError::unreadable(path))?;
        let text = whole
            .to_str()
            .ok_or_else(|| no_file("its path is not valid UTF-8"))?;
        if text.len() > PATH_MAX_BYTES {
            return Err(no_file("its path is too long"));
        }
        let metadata = fs::metadata(&whole).map_err(ShareError::unreadable(path))?;
        let name = whole.file_name().ok_or_else(|| no_file("it has no name"))?;
        let name = format!(
            "{}{}",
            name.display(),
            if metadata.is_dir() { "/" } else { "" }
        );
        if name.len() > NAME_MAX_BYTES {
            return Err(no_file("its name is too long"));
        }
        let (size, hash, modified_ns, summary) = if metadata.is_dir() {
            let listing = Listing::of(&whole)?;
            (
                listing.size(),
                listing.hash()?,
                listing.fingerprint,
                Some(listing.summary),
            )
        } else if metadata.is_file() {
            let (stamp, mut hasher) = (Stamp::of(&metadata), blake3::Hasher::new());
            stamp.hash_into(&whole, &mut hasher)?;
            (
                stamp.size,
                hasher.finalize().into(),
                stamp.modified_ns,
                None,
            )
        } else {
            return Err(no_file("it is neither a regular file nor a folder"));
        };
        let note = Note::Shared {
            path: whole,
            modified_ns,
            about: About { name, size, hash },
        };
        Ok((note, summary))
    }

    /// The content that a note describes, unless it has changed.
    pub(super) fn reopen(
        path: &Path,
        modified_ns: u64,
        about: &About,
    ) -> Result<Self, Unavailable> {
        let metadata = fs::symlink_metadata(path)?;
        let source = if about.is_folder() && metadata.is_dir() {
            let listing = Listing::of(path).ok();
            listing
                .filter(|it| it.fingerprint == modified_ns)
                .map(Self::Folder)
        } else {
            let stamp = Stamp::of(&metadata);
            let same =
                metadata.is_file() && (stamp.size, stamp.modified_ns) == (about.size, modified_ns);
            same.then(|| Self::File(path.to_owned(), stamp))
        };
        source.ok_or(Unavailable::Changed)
    }

    /// Reads up to `bytes` from offset `at`.
    pub(super) fn read(&self, at: u64, bytes: usize) -> io::Result<Vec<u8>> {
        match self {
            Self::File(path, stamp) => stamp.read(path, at, bytes),
            Self::Folder(listing) => listing.read(at, bytes),
        }
    }
}
