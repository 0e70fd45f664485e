//! Lists a shared folder and reads it as one stream.

use std::fs::{self, Metadata};
use std::io::{self, Write};
#[cfg(unix)]
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use overlane_core::manifest::{ENTRIES_MAX, Entry, EntryKind, Manifest, ManifestError};
use overlane_home::HomeDir;

use super::stamp::Stamp;
use super::{About, ShareError};

/// A summary of a shared folder's contents.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FolderSummary {
    /// Regular files.
    pub files: usize,
    /// Symbolic links and special files, which are left out.
    pub skipped: usize,
}

/// A file's modification time and hash.
pub(super) type FileHash = (u64, [u8; 32]);

#[derive(Clone)]
struct Found {
    entry: Entry,
    stamp: Stamp,
    /// Since the Unix epoch, and never before its directory.
    created: Duration,
}

/// A folder as it was when listed.
pub(super) struct Listing {
    pub(super) head: Vec<u8>,
    /// The files that are not empty, each with the stream offset at which it ends.
    files: Vec<(PathBuf, Stamp, u64)>,
    /// Changes with any name, size or modification time.
    pub(super) fingerprint: u64,
    pub(super) summary: FolderSummary,
    /// Whether other users can read every entry. Only [`Listing::of`] finds that out.
    pub(super) is_public: bool,
}

impl Listing {
    /// Lists `root` without following links, and without reading any file.
    pub(super) fn of(root: &Path) -> Result<Self, ShareError> {
        let (found, skipped) = walk(root)?;
        let path_of = |found: &Found| root.join(overlane_os::path_from_bytes(&found.entry.path));
        let is_public = found.iter().all(|found| is_public(&path_of(found)));
        let mut listing = Self::of_entries(root, found)?;
        listing.is_public = is_public;
        listing.summary.skipped = skipped;
        Ok(listing)
    }

    /// Reconstructs the shared listing without an index, which a home from an older release or a
    /// backup lacks. Files added since are the newest, and only one count of them gives the old
    /// size.
    pub(super) fn recover(
        root: &Path,
        stamp: Stamp,
        fingerprint: u64,
        about: &About,
    ) -> Option<Self> {
        let (mut found, _) = walk(root).ok()?;
        found.sort_by_key(|it| it.created);
        let oldest = |count: usize| Self::of_entries(root, found.get(..count)?.to_vec()).ok();
        let mut listing = oldest(found.len())?;
        if listing.size() > about.size {
            let counts = Vec::from_iter(0..found.len());
            let too_few = |count: &usize| oldest(*count).is_some_and(|it| it.size() < about.size);
            listing = oldest(counts.partition_point(too_few))?;
        }
        let version = Stamp {
            modified_ns: listing.fingerprint,
            ..stamp
        };
        let same = listing.size() == about.size
            && (listing.fingerprint == fingerprint
                || version.hash_once(|| Some(listing.hash().ok()?.0)) == Some(about.hash));
        same.then_some(listing)
    }

    fn of_entries(root: &Path, mut found: Vec<Found>) -> Result<Self, ShareError> {
        found.sort_unstable_by(|one, other| one.entry.path.cmp(&other.entry.path));
        let (entries, stamps): (Vec<_>, Vec<_>) =
            found.into_iter().map(|it| (it.entry, it.stamp)).unzip();
        let manifest = Manifest::new(entries).map_err(too_large(root))?;
        Self::new(root, &manifest, stamps)
    }

    /// `stamps` has one element for each entry of the manifest.
    pub(super) fn new(
        root: &Path,
        manifest: &Manifest,
        stamps: Vec<Stamp>,
    ) -> Result<Self, ShareError> {
        let head = manifest.to_head().map_err(too_large(root))?;

        let (mut hasher, mut end) = (blake3::Hasher::new(), head.len() as u64);
        hasher.update(&head);
        let mut files = Vec::new();
        for (entry, stamp) in manifest
            .entries()
            .iter()
            .zip(stamps)
            .filter(|it| it.0.size > 0)
        {
            hasher.update(&stamp.modified_ns.to_be_bytes());
            end = end.saturating_add(entry.size);
            files.push((
                root.join(overlane_os::path_from_bytes(&entry.path)),
                stamp,
                end,
            ));
        }
        let regular = manifest
            .entries()
            .iter()
            .filter(|it| it.kind != EntryKind::Directory);
        let fingerprint = hasher.finalize().as_bytes().first_chunk().copied();
        Ok(Self {
            head,
            files,
            fingerprint: u64::from_be_bytes(fingerprint.unwrap_or_default()),
            summary: FolderSummary {
                files: regular.count(),
                skipped: 0,
            },
            is_public: false,
        })
    }

    /// The size of the stream.
    pub(super) fn size(&self) -> u64 {
        self.files
            .last()
            .map_or(self.head.len() as u64, |(.., end)| *end)
    }

    /// Hashes the names, and the inodes behind them.
    pub(super) fn identify(&self, hasher: &mut blake3::Hasher) {
        hasher.update(&self.head);
        for (_, Stamp { inode, .. }, _) in &self.files {
            hasher.update(&inode.0.to_be_bytes());
            hasher.update(&inode.1.to_be_bytes());
        }
    }

    /// Hashes the whole stream, and each file for the index.
    pub(super) fn hash(&self) -> Result<([u8; 32], Vec<FileHash>), ShareError> {
        let (mut stream, mut files) = (blake3::Hasher::new(), Vec::new());
        stream.update(&self.head);
        for (path, stamp, _) in &self.files {
            let mut file = blake3::Hasher::new();
            stamp.hash_into(path, &mut Both(&mut stream, &mut file))?;
            files.push((stamp.modified_ns, file.finalize().into()));
        }
        Ok((stream.finalize().into(), files))
    }

    /// Reads up to `bytes` of the stream from offset `at`.
    pub(super) fn read(&self, at: u64, bytes: usize) -> io::Result<Vec<u8>> {
        let head = usize::try_from(at).ok().and_then(|at| self.head.get(at..));
        let mut part: Vec<_> = head.into_iter().flatten().take(bytes).copied().collect();
        let first = self.files.partition_point(|(.., end)| *end <= at);
        for (path, stamp, end) in self.files.iter().skip(first) {
            if part.len() >= bytes {
                break;
            }
            let offset = at.saturating_sub(end.saturating_sub(stamp.size));
            part.extend(stamp.read(path, offset, bytes - part.len())?);
        }
        Ok(part)
    }
}

/// Feeds two hashers.
struct Both<'h>(&'h mut blake3::Hasher, &'h mut blake3::Hasher);

impl Write for Both<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        self.1.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn too_large(root: &Path) -> impl Fn(ManifestError) -> ShareError {
    move |cause| ShareError::FolderTooLarge {
        path: root.to_owned(),
        cause,
    }
}

/// Every directory and regular file below `root`, and the number of other entries.
fn walk(root: &Path) -> Result<(Vec<Found>, usize), ShareError> {
    let (mut found, mut skipped, mut pending) =
        (Vec::new(), 0, vec![(PathBuf::new(), Duration::ZERO)]);
    while let Some((relative, not_before)) = pending.pop() {
        let directory = root.join(&relative);
        if HomeDir::at(&directory).is_initialised().unwrap_or_default() {
            return Err(ShareError::no_file(
                &directory,
                "it contains a node's private key",
            ));
        }
        let unreadable = ShareError::unreadable(&directory);
        for child in fs::read_dir(&directory).map_err(&unreadable)? {
            let child = child.map_err(&unreadable)?;
            // Neither follows a link. The size in a directory entry of Windows can be out of date.
            let metadata = match cfg!(windows) {
                true => fs::symlink_metadata(child.path()),
                false => child.metadata(),
            };
            let metadata = metadata.map_err(ShareError::unreadable(&child.path()))?;
            let Some((kind, size)) = classify(&metadata) else {
                skipped += 1;
                continue;
            };
            if found.len() >= ENTRIES_MAX {
                return Err(too_large(root)(ManifestError::TooLarge));
            }
            let path = relative.join(child.file_name());
            let names = Vec::from_iter(path.iter().map(|it| it.as_encoded_bytes()));
            let entry = Entry::new(names.join(&b'/'), kind, size);
            let (stamp, created) = (
                Stamp::of(&child.path(), &metadata),
                created(&metadata).max(not_before),
            );
            found.push(Found {
                entry,
                stamp,
                created,
            });
            pending.extend(metadata.is_dir().then_some((path, created)));
        }
    }
    Ok((found, skipped))
}

/// Whether every user of this machine can read the file or directory.
pub(super) fn is_public(path: &Path) -> bool {
    let needed = if path.is_dir() { 0o005 } else { 0o004 };
    overlane_os::access_at(path).is_ok_and(|access| access.mode & needed == needed)
}

/// The time of creation or, where the file system has none, of the last change of status.
fn created(metadata: &Metadata) -> Duration {
    let created = metadata.created().ok();
    let created = created.and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    #[cfg(unix)]
    let created = created.or(Some(Duration::from_secs(metadata.ctime().unsigned_abs())));
    created.unwrap_or_default()
}

fn classify(metadata: &Metadata) -> Option<(EntryKind, u64)> {
    if metadata.is_dir() {
        return Some((EntryKind::Directory, 0));
    }
    #[cfg(windows)]
    let kind = EntryKind::File;
    #[cfg(unix)]
    let kind = match metadata.mode() & 0o100 {
        0 => EntryKind::File,
        _ => EntryKind::Executable,
    };
    metadata.is_file().then_some((kind, metadata.len()))
}
