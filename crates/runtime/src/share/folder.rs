//! Lists a shared folder and reads it as one stream.

use std::ffi::OsStr;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use overlane_relay::manifest::{ENTRIES_MAX, Entry, EntryKind, Manifest, ManifestError};

use super::ShareError;
use super::source::Stamp;
use crate::home::Home;

/// What a shared folder contains.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FolderSummary {
    /// Regular files.
    pub files: usize,
    /// Symbolic links and special files, which are left out.
    pub skipped: usize,
}

/// A folder as it was when listed.
pub(super) struct Listing {
    head: Vec<u8>,
    /// The files that are not empty, each with the stream offset at which it ends.
    files: Vec<(PathBuf, Stamp, u64)>,
    /// Changes with any name, size or modification time.
    pub(super) fingerprint: u64,
    pub(super) summary: FolderSummary,
}

impl Listing {
    /// Lists `root` without following links, and without reading any file.
    pub(super) fn of(root: &Path) -> Result<Self, ShareError> {
        let (mut found, skipped) = walk(root)?;
        found.sort_unstable_by(|one, other| one.0.path.cmp(&other.0.path));
        let (entries, stamps): (Vec<_>, Vec<_>) = found.into_iter().unzip();
        let manifest = Manifest::new(entries).map_err(too_large(root))?;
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
            files.push((root.join(OsStr::from_bytes(&entry.path)), stamp, end));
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
                skipped,
            },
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

    /// Hashes the whole stream.
    pub(super) fn hash(&self) -> Result<[u8; 32], ShareError> {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&self.head);
        for (path, stamp, _) in &self.files {
            stamp.hash_into(path, &mut hasher)?;
        }
        Ok(hasher.finalize().into())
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

fn too_large(root: &Path) -> impl Fn(ManifestError) -> ShareError {
    move |cause| ShareError::FolderTooLarge {
        path: root.to_owned(),
        cause,
    }
}

/// Every directory and regular file below `root`, and the number of other entries.
fn walk(root: &Path) -> Result<(Vec<(Entry, Stamp)>, usize), ShareError> {
    let (mut found, mut skipped, mut pending) = (Vec::new(), 0, vec![PathBuf::new()]);
    while let Some(relative) = pending.pop() {
        let directory = root.join(&relative);
        if Home::at(&directory).is_initialised().unwrap_or_default() {
            return Err(ShareError::no_file(
                &directory,
                "it contains a node's private key",
            ));
        }
        let unreadable = ShareError::unreadable(&directory);
        for child in fs::read_dir(&directory).map_err(&unreadable)? {
            let child = child.map_err(&unreadable)?;
            // This does not follow a link.
            let metadata = child
                .metadata()
                .map_err(ShareError::unreadable(&child.path()))?;
            let Some((kind, size)) = classify(&metadata) else {
                skipped += 1;
                continue;
            };
            if found.len() >= ENTRIES_MAX {
                return Err(too_large(root)(ManifestError::TooLarge));
            }
            let path = relative.join(child.file_name());
            let entry = Entry::new(path.as_os_str().as_bytes().to_vec(), kind, size);
            found.push((entry, Stamp::of(&metadata)));
            pending.extend(metadata.is_dir().then_some(path));
        }
    }
    Ok((found, skipped))
}

fn classify(metadata: &Metadata) -> Option<(EntryKind, u64)> {
    if metadata.is_dir() {
        return Some((EntryKind::Directory, 0));
    }
    let kind = match metadata.permissions().mode() & 0o100 {
        0 => EntryKind::File,
        _ => EntryKind::Executable,
    };
    metadata.is_file().then_some((kind, metadata.len()))
}
