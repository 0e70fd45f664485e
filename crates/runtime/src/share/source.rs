//! Reads shared content, and notices when it has changed.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::folder::{FolderSummary, Listing, is_public};
use super::index::{Index, Indexes};
use super::stamp::{Stamp, Unavailable, Unservable};
use super::{About, NAME_MAX_BYTES, Note, PATH_MAX_BYTES, ShareError};

/// Checks that a file or folder of this node is still as it was shared. Blocks, and reads the content
/// once if a modification time has changed.
///
/// # Errors
/// It cannot be fetched at present.
pub fn check(note: &Note) -> Result<(), Unavailable> {
    Indexes::default().check(note).map_err(|it| it.why)
}

impl Indexes {
    /// Like [`check`], and names the entry of a folder that has changed.
    pub fn check(&self, note: &Note) -> Result<(), Unservable> {
        match note {
            Note::Shared {
                path,
                modified_ns,
                about,
            } => Source::reopen(path, *modified_ns, about, self).map(drop),
            Note::Fetched { .. } => Ok(()),
        }
    }
}

/// The result of inspecting a folder, in addition to its note.
pub(super) struct Inspected {
    pub(super) summary: FolderSummary,
    /// Its encoded [`Index`].
    pub(super) index: Vec<u8>,
}

/// Content that can be read in parts.
pub(super) enum Source {
    File(PathBuf, Stamp),
    Folder(Listing),
}

impl Source {
    /// Hashes the content at `path`, and returns the note that describes it.
    pub(super) fn inspect(path: &Path) -> Result<(Note, Option<Inspected>), ShareError> {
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
        let mut is_public = is_public(&whole);
        let (size, hash, modified_ns, folder) = if metadata.is_dir() {
            let listing = Listing::of(&whole)?;
            is_public &= listing.is_public;
            let (hash, files) = listing.hash()?;
            let inspected = Inspected {
                summary: listing.summary,
                index: Index::encode(&listing.head, &files),
            };
            (listing.size(), hash, listing.fingerprint, Some(inspected))
        } else if metadata.is_file() {
            let (stamp, mut hasher) = (Stamp::of(&whole, &metadata), blake3::Hasher::new());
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
            about: About {
                name,
                size,
                hash,
                is_public,
            },
        };
        Ok((note, folder))
    }

    /// The content that a note describes, unless it has changed.
    pub(super) fn reopen(
        path: &Path,
        modified_ns: u64,
        about: &About,
        indexes: &Indexes,
    ) -> Result<Self, Unservable> {
        let metadata = fs::symlink_metadata(path).map_err(Unavailable::from)?;
        let stamp = Stamp::of(path, &metadata);
        let source = if !about.is_folder() {
            let same = metadata.is_file()
                && stamp.size == about.size
                && stamp.holds(path, modified_ns, &about.hash);
            same.then(|| Self::File(path.to_owned(), stamp))
        } else if !metadata.is_dir() {
            None
        } else if let Some(index) = indexes.load(about, modified_ns) {
            Some(Self::Folder(index.resolve(path)?))
        } else {
            Listing::recover(path, stamp, modified_ns, about).map(Self::Folder)
        };
        source.ok_or_else(|| Unavailable::Changed.into())
    }

    /// Reads up to `bytes` from offset `at`.
    pub(super) fn read(&self, at: u64, bytes: usize) -> io::Result<Vec<u8>> {
        match self {
            Self::File(path, stamp) => stamp.read(path, at, bytes),
            Self::Folder(listing) => listing.read(at, bytes),
        }
    }
}
