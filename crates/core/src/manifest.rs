//! The manifest of a shared folder.
//!
//! A folder travels as one stream: the manifest's length (4 bytes, big-endian), the manifest, and
//! the contents of its files in order. Invariant: every path of a [`Manifest`] is relative, stays
//! inside the folder, is listed once, and follows the directory that contains it.

use crate::ordered::OrderedSet;
use crate::wire::cbor::{CborError, Reader, Writer};

/// The most files and directories in a folder.
pub const ENTRIES_MAX: usize = 100_000;

/// The largest encoded manifest.
pub const MANIFEST_MAX_BYTES: usize = 16 * 1024 * 1024;

/// The longest path inside a folder.
pub const ENTRY_PATH_MAX_BYTES: usize = 1_024;

/// The most components of such a path.
pub const DEPTH_MAX: usize = 64;

/// The size of the length before the manifest.
pub const LENGTH_BYTES: usize = 4;

const COMPONENT_MAX_BYTES: usize = 255;
const VERSION: u64 = 1;

/// The type of an entry. There are no links.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum EntryKind {
    /// A directory.
    Directory = 0,
    /// A regular file.
    File = 1,
    /// A regular file with permission to execute.
    Executable = 2,
}

/// A file or directory in a folder.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// Components separated by `/`. They need not be UTF-8.
    pub path: Vec<u8>,
    /// Its type.
    pub kind: EntryKind,
    /// Its size in bytes; zero for a directory.
    pub size: u64,
}

impl Entry {
    /// An entry that [`Manifest::new`] has yet to check.
    pub const fn new(path: Vec<u8>, kind: EntryKind, size: u64) -> Self {
        Self { path, kind, size }
    }
}

/// Why a manifest is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ManifestError {
    /// Over [`ENTRIES_MAX`] or [`MANIFEST_MAX_BYTES`].
    #[error("it has more than {ENTRIES_MAX} entries or {MANIFEST_MAX_BYTES} bytes of names")]
    TooLarge,
    /// Over [`ENTRY_PATH_MAX_BYTES`] or [`DEPTH_MAX`].
    #[error("the path {0:?} has more than {ENTRY_PATH_MAX_BYTES} bytes or {DEPTH_MAX} components")]
    PathTooLong(String),
    /// An entry is unsafe, repeated, out of order or outside any listed directory.
    #[error("the entry {0:?} is invalid")]
    Entry(String),
    /// It is malformed or of another version.
    #[error("its manifest is malformed: {0}")]
    Malformed(#[from] CborError),
}

/// The checked entries of a folder, ascending by path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest {
    entries: Vec<Entry>,
    content_bytes: u64,
}

impl Manifest {
    /// Checks entries that ascend by path.
    ///
    /// # Errors
    /// An entry breaks the invariant, or a limit is exceeded.
    pub fn new(entries: Vec<Entry>) -> Result<Self, ManifestError> {
        if entries.len() > ENTRIES_MAX {
            return Err(ManifestError::TooLarge);
        }
        let (mut directories, mut previous) = (OrderedSet::new(), [].as_slice());
        let mut content_bytes = 0_u64;
        for Entry { path, kind, size } in &entries {
            let components = path.split(|byte| *byte == b'/');
            let shown = || String::from_utf8_lossy(path).chars().take(200).collect();
            if path.len() > ENTRY_PATH_MAX_BYTES || components.clone().count() > DEPTH_MAX {
                return Err(ManifestError::PathTooLong(shown()));
            }
            let parent = path.rsplitn(2, |byte| *byte == b'/').nth(1);
            let valid = components.into_iter().all(is_plain_name)
                && previous < path.as_slice()
                && parent.is_none_or(|parent| directories.contains(parent))
                && (*kind != EntryKind::Directory || *size == 0);
            let total = content_bytes.checked_add(*size).filter(|_| valid);
            content_bytes = total.ok_or_else(|| ManifestError::Entry(shown()))?;
            if *kind == EntryKind::Directory {
                directories.insert(path.as_slice());
            }
            previous = path;
        }
        Ok(Self {
            entries,
            content_bytes,
        })
    }

    /// The entries, each after its directory.
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// The size of all files together.
    pub const fn content_bytes(&self) -> u64 {
        self.content_bytes
    }

    /// The start of the stream: the length, then `[1, [[path, kind, size], …]]`.
    ///
    /// # Errors
    /// The encoding exceeds [`MANIFEST_MAX_BYTES`].
    pub fn to_head(&self) -> Result<Vec<u8>, ManifestError> {
        let mut writer = Writer::new();
        writer.array(2).uint(VERSION).array(self.entries.len());
        for Entry { path, kind, size } in &self.entries {
            writer.array(3).bytes(path).uint(*kind as u64).uint(*size);
        }
        let length = u32::try_from(writer.as_bytes().len()).unwrap_or(u32::MAX);
        Self::head_bytes(length.to_be_bytes())?;
        Ok([&length.to_be_bytes(), writer.as_bytes()].concat())
    }

    /// The size of the head of a stream that starts with `length`.
    ///
    /// # Errors
    /// It exceeds [`MANIFEST_MAX_BYTES`].
    pub fn head_bytes(length: [u8; LENGTH_BYTES]) -> Result<usize, ManifestError> {
        match usize::try_from(u32::from_be_bytes(length)) {
            Ok(length @ ..=MANIFEST_MAX_BYTES) => Ok(LENGTH_BYTES + length),
            _ => Err(ManifestError::TooLarge),
        }
    }

    /// Parses and checks the head of a stream.
    ///
    /// # Errors
    /// It is not what [`to_head`](Self::to_head) writes for a valid manifest.
    pub fn from_head(head: &[u8]) -> Result<Self, ManifestError> {
        let invalid = |at, what| ManifestError::from(Reader::invalid(at, what));
        let (length, body) = head
            .split_first_chunk()
            .ok_or_else(|| invalid(0, "length"))?;
        if Self::head_bytes(*length)? != head.len() {
            return Err(invalid(0, "length"));
        }
        let mut reader = Reader::new(body);
        reader.expect_array(2)?;
        if reader.uint()? != VERSION {
            return Err(invalid(1, "manifest version"));
        }
        let count = reader.array()?;
        if count > ENTRIES_MAX {
            return Err(ManifestError::TooLarge);
        }
        let mut entries = Vec::new();
        for _ in 0..count {
            reader.expect_array(3)?;
            let path = reader.bytes()?.to_vec();
            let kind = match reader.uint()? {
                0 => EntryKind::Directory,
                1 => EntryKind::File,
                2 => EntryKind::Executable,
                _ => return Err(invalid(reader.at(), "entry kind")),
            };
            entries.push(Entry::new(path, kind, reader.uint()?));
        }
        reader.finish()?;
        Self::new(entries)
    }
}

fn is_plain_name(name: &[u8]) -> bool {
    !matches!(name, b"" | b"." | b"..") && name.len() <= COMPONENT_MAX_BYTES && !name.contains(&0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A path that ends with `/` stands for a directory.
    fn unchecked(paths: &[&str]) -> Manifest {
        let entry = |path: &&str| match path.strip_suffix('/') {
            Some(path) => Entry::new(path.into(), EntryKind::Directory, 0),
            None => Entry::new((*path).into(), EntryKind::File, u64::MAX / 3),
        };
        Manifest {
            entries: paths.iter().map(entry).collect(),
            content_bytes: 0,
        }
    }

    fn parsed(paths: &[&str]) -> Result<Manifest, ManifestError> {
        Manifest::from_head(&unchecked(paths).to_head()?)
    }

    #[test]
    fn law_no_path_leaves_the_folder_or_is_listed_twice() {
        assert!(parsed(&["...", "a/", "a.txt", "a/b/", "a/b/..\\c\n"]).is_ok());
        for paths in [
            &["../", "../x"][..],
            &["/", "/etc"],
            &["/etc"],
            &["./"],
            &[""],
            &["a/", "a/../"],
            &["a/", "a//"],
            &["a\0b"],
            &["a", "a"],
            &["a", "a/b.txt"],
            &["a/b.txt"],
            &["b", "a"],
            &[&"n".repeat(256)],
            // The sizes overflow.
            &["a", "b", "c", "d"],
        ] {
            assert!(
                matches!(parsed(paths), Err(ManifestError::Entry(_))),
                "{paths:?}"
            );
        }
    }

    #[test]
    #[ignore = "slow"]
    fn every_limit_is_reached() {
        let of = |paths: Vec<String>| parsed(&paths.iter().map(String::as_str).collect::<Vec<_>>());
        let nested = |name: &str, depth| of((1..=depth).map(|it| name.repeat(it)).collect());
        assert!(nested("d/", DEPTH_MAX).is_ok());
        assert!(matches!(
            nested("d/", DEPTH_MAX + 1),
            Err(ManifestError::PathTooLong(_))
        ));
        let long = format!("{}/", "n".repeat(204));
        assert!(nested(&long, 5).is_ok());
        assert!(matches!(
            nested(&long, 6),
            Err(ManifestError::PathTooLong(_))
        ));
        let flat = |count, width| {
            of((0..count)
                .map(|it: usize| format!("{it:0width$}/"))
                .collect())
        };
        assert!(flat(ENTRIES_MAX, 6).is_ok());
        assert_eq!(flat(ENTRIES_MAX + 1, 6), Err(ManifestError::TooLarge));
        assert_eq!(flat(ENTRIES_MAX, 200), Err(ManifestError::TooLarge));
        assert_eq!(
            Manifest::head_bytes([0xff; 4]),
            Err(ManifestError::TooLarge)
        );
    }
}
