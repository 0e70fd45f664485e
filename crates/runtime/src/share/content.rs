//! Reads a file or folder in the process that named it, for a node that may see other files.

use std::fs;
use std::path::{Path, PathBuf};

use super::folder::Listing;
use super::index::Indexes;
use super::source::Source;
use super::{About, FolderSummary, Note, ShareError};

/// A digest of the inodes behind `path`. Two processes get the same one only if the path leads both
/// to the same files. Reads no content, but blocks.
#[doc(hidden)]
pub fn identity(path: &Path) -> Result<String, ShareError> {
    let metadata = fs::metadata(path).map_err(ShareError::unreadable(path))?;
    let mut hasher = blake3::Hasher::new();
    let (device, inode) = overlane_os::file_id_at(path, &metadata);
    hasher.update(&device.to_be_bytes());
    hasher.update(&inode.to_be_bytes());
    if metadata.is_dir() {
        Listing::of(path)?.identify(&mut hasher);
    }
    Ok(hasher.finalize().to_hex().to_string())
}

/// A hashed file or folder, as the stream that a [`Download`](super::Download) takes. Its methods block.
#[doc(hidden)]
pub struct Content {
    path: PathBuf,
    about: About,
    source: Source,
    summary: Option<FolderSummary>,
}

impl Content {
    pub fn open(path: &Path) -> Result<Self, ShareError> {
        let changed = || ShareError::no_file(path, "it is being written");
        let (note, folder) = Source::inspect(path)?;
        let Note::Shared {
            path,
            modified_ns,
            about,
        } = note
        else {
            return Err(changed());
        };
        let source = Source::reopen(&path, modified_ns, &about, &Indexes::default())
            .map_err(|_| changed())?;
        Ok(Self {
            path,
            about,
            source,
            summary: folder.map(|folder| folder.summary),
        })
    }

    pub fn about(&self) -> &About {
        &self.about
    }

    /// What a folder contains, and what the stream leaves out.
    pub fn summary(&self) -> Option<FolderSummary> {
        self.summary
    }

    /// Reads up to `bytes` from offset `at`. Fails if the content has changed.
    pub fn read(&self, at: u64, bytes: usize) -> Result<Vec<u8>, ShareError> {
        let part = self.source.read(at, bytes);
        part.map_err(ShareError::unreadable(&self.path))
    }
}

impl std::fmt::Debug for Content {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.about.fmt(f)
    }
}

/// Checks that a copy of `bytes` fits into `home`.
#[doc(hidden)]
pub fn check_room(home: &overlane_home::HomeDir, bytes: u64) -> Result<(), ShareError> {
    match home.spare_bytes() {
        spare_bytes if bytes > spare_bytes => Err(ShareError::NoRoom { bytes, spare_bytes }),
        _ => Ok(()),
    }
}
