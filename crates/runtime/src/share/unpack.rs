//! Recreates a folder from its stream.
//!
//! Invariant: nothing is written outside the staging directory. The manifest has only relative
//! paths without `..`, and each component is opened from its parent without following a link.
//!
//! The staging directory holds the stream's head in `manifest` and the folder in `content`. Files
//! are written in order, so their sizes say where to resume.
//!
//! Every entry is created before any is filled, so a name that the disk refuses or merges with another is found first.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

use overlane_core::manifest::{Entry, EntryKind, LENGTH_BYTES, MANIFEST_MAX_BYTES, Manifest};
use overlane_os::{self as os, Dir, LockFile};

use super::download::{check_size, lock, mode_mask};
use super::{About, ShareError};

const MANIFEST: &[u8] = b"manifest";
const CONTENT: &str = "content";

/// An empty file that says that the names were tried. Releases before 0.8.0 did not try them.
const NAMES_TRIED: &str = "names-tried-1";

/// Where the names of such a release's partial folder are tried.
const TRIAL: &str = "trial";

/// A larger folder is flushed with its whole file system, which is then faster.
const FLUSHED_SINGLY_MAX: usize = 256;

#[derive(Debug)]
pub(super) struct Unpacker {
    path: PathBuf,
    staging: Dir,
    _lock: LockFile,
    size: u64,
    mode_mask: u16,
    /// The head of the stream, until it is complete.
    head: Vec<u8>,
    manifest: Option<Manifest>,
    /// The first entry that is not begun yet.
    next: usize,
    /// The file being written, and how many bytes it lacks.
    current: Option<(File, u64)>,
}

impl Unpacker {
    /// Opens or creates the staging directory, and feeds what it already holds to `hasher`.
    pub(super) fn open(
        path: &Path,
        about: &About,
        hasher: &mut blake3::Hasher,
    ) -> Result<Self, ShareError> {
        let (staging, _lock) = open_staging(path).map_err(ShareError::unwritable(path))?;
        let mut unpacker = Self {
            path: path.to_owned(),
            staging,
            _lock,
            size: about.size,
            mode_mask: mode_mask(about),
            head: Vec::new(),
            manifest: None,
            next: 0,
            current: None,
        };
        let head = unpacker
            .stored_head()
            .map_err(ShareError::unwritable(path))?;
        let Ok(manifest) = unpacker.parse(&head) else {
            unpacker.clear(CONTENT)?;
            return Ok(unpacker);
        };
        if !path.join(NAMES_TRIED).exists() {
            unpacker.clear(TRIAL)?;
            let tried = unpacker.create_all(TRIAL, &manifest);
            tried.and(unpacker.clear(TRIAL))?;
        }
        hasher.update(&head);
        unpacker
            .resume(manifest, hasher)
            .map_err(ShareError::unwritable(path))?;
        unpacker.advance()?;
        Ok(unpacker)
    }

    fn stored_head(&self) -> io::Result<Vec<u8>> {
        let mut head = Vec::new();
        let stored = self.staging.open_own_file(MANIFEST, 0o600)?;
        stored
            .take((LENGTH_BYTES + MANIFEST_MAX_BYTES) as u64)
            .read_to_end(&mut head)?;
        Ok(head)
    }

    fn clear(&self, root: &str) -> Result<(), ShareError> {
        match fs::remove_dir_all(self.path.join(root)) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(ShareError::unwritable(&self.path)(error))
            }
            _ => Ok(()),
        }
    }

    /// Creates every entry below `root`, empty. None may exist, or the disk takes two names for one.
    fn create_all(&self, root: &str, manifest: &Manifest) -> Result<(), ShareError> {
        // A private root also hides the names in the folder.
        if self.mode_mask & 0o077 == 0 {
            os::create_private_dirs(&self.path.join(root))
                .map_err(ShareError::unwritable(&self.path))?;
        }
        for entry in manifest.entries() {
            let created = self.parent_in(root, entry).and_then(|(parent, name)| {
                match file_mode(entry, self.mode_mask) {
                    Some(mode) => parent.create_file(name, mode).map(drop),
                    None if parent.child(name).is_ok() => Err(ErrorKind::AlreadyExists.into()),
                    None => parent.make_child(name).map(drop),
                }
            });
            created.map_err(|error| refusal(entry, &error))?;
        }
        let marker = self.staging.open_own_file(NAMES_TRIED.as_bytes(), 0o600);
        marker.map(drop).map_err(ShareError::unwritable(&self.path))
    }

    fn resume(&mut self, manifest: Manifest, hasher: &mut blake3::Hasher) -> io::Result<()> {
        for entry in manifest.entries() {
            if self.current.is_some() {
                // Only a power cut leaves data after an incomplete file.
                if let Ok((parent, name)) = self.parent_of(entry) {
                    let _ = parent.remove_file(name);
                }
                continue;
            }
            self.next += 1;
            if let Some(file) = self.open_entry(entry)? {
                let present = io::copy(&mut (&file).take(entry.size), hasher)?;
                file.set_len(present)?;
                self.current = (present < entry.size).then_some((file, entry.size - present));
            }
        }
        self.manifest = Some(manifest);
        Ok(())
    }

    fn parse(&self, head: &[u8]) -> Result<Manifest, ShareError> {
        let manifest = Manifest::from_head(head).map_err(ShareError::BadManifest)?;
        if manifest.content_bytes().checked_add(head.len() as u64) != Some(self.size) {
            let what = "its manifest does not add up to its size";
            return Err(ShareError::NotAFile { what });
        }
        Ok(manifest)
    }

    pub(super) fn write(&mut self, mut bytes: &[u8]) -> Result<(), ShareError> {
        if self.manifest.is_none() {
            bytes = self.write_head(bytes).inspect_err(|_| {
                // It holds no data yet.
                let _ = fs::remove_dir_all(&self.path);
            })?;
            self.advance()?;
        }
        while let Some((file, missing)) = self.current.as_mut().filter(|_| !bytes.is_empty()) {
            let length = bytes
                .len()
                .min(usize::try_from(*missing).unwrap_or(usize::MAX));
            let (own, rest) = bytes.split_at(length);
            file.write_all(own)
                .map_err(ShareError::unwritable(&self.path))?;
            (*missing, bytes) = (*missing - length as u64, rest);
            self.current.take_if(|(_, missing)| *missing == 0);
            self.advance()?;
        }
        Ok(())
    }

    /// Takes the bytes that belong to the head, and returns the others.
    fn write_head<'b>(&mut self, bytes: &'b [u8]) -> Result<&'b [u8], ShareError> {
        let before = self.head.len();
        self.head.extend_from_slice(bytes);
        let length = self.head.first_chunk().map(|it| Manifest::head_bytes(*it));
        let length = length.transpose().map_err(ShareError::BadManifest)?;
        let Some(head) = length.and_then(|length| self.head.get(..length)) else {
            return Ok(&[]);
        };
        let manifest = self.parse(head)?;
        self.create_all(CONTENT, &manifest)?;
        let stored = self
            .staging
            .open_own_file(MANIFEST, 0o600)
            .and_then(|mut file| {
                file.set_len(0)?;
                file.write_all(head)
            });
        stored.map_err(ShareError::unwritable(&self.path))?;
        let rest = bytes
            .get(head.len().saturating_sub(before)..)
            .unwrap_or_default();
        (self.manifest, self.head) = (Some(manifest), Vec::new());
        Ok(rest)
    }

    /// Opens the entries up to the next file that needs data.
    fn advance(&mut self) -> Result<(), ShareError> {
        while self.current.is_none()
            && let Some(entry) = self.entries().get(self.next)
        {
            let path = self
                .path
                .join(CONTENT)
                .join(os::path_from_bytes(&entry.path));
            let file = self
                .open_entry(entry)
                .map_err(ShareError::unwritable(&path))?;
            self.current = file
                .filter(|_| entry.size > 0)
                .map(|file| (file, entry.size));
            self.next += 1;
        }
        Ok(())
    }

    fn entries(&self) -> &[Entry] {
        self.manifest.as_ref().map_or(&[], Manifest::entries)
    }

    /// Returns the open file, or `None` for a directory. Creates either if it is missing.
    fn open_entry(&self, entry: &Entry) -> io::Result<Option<File>> {
        let (parent, name) = self.parent_of(entry)?;
        match file_mode(entry, self.mode_mask) {
            Some(mode) => parent.open_own_file(name, mode).map(Some),
            None => parent.make_child(name).map(|_| None),
        }
    }

    fn parent_of<'e>(&self, entry: &'e Entry) -> io::Result<(Dir, &'e [u8])> {
        self.parent_in(CONTENT, entry)
    }

    fn parent_in<'e>(&self, root: &str, entry: &'e Entry) -> io::Result<(Dir, &'e [u8])> {
        let mut names = entry.path.split(|byte| *byte == b'/');
        let name = names.next_back().unwrap_or_default();
        let content = self.staging.make_child(root.as_bytes())?;
        Ok((names.try_fold(content, |dir, name| dir.child(name))?, name))
    }

    pub(super) fn is_complete(&self) -> bool {
        self.manifest.is_some() && self.current.is_none() && self.next == self.entries().len()
    }

    /// Checks that no other program has removed or resized a file since it was hashed.
    pub(super) fn check_sizes(&self) -> Result<(), ShareError> {
        for entry in self.entries() {
            let size = self.open_entry(entry).and_then(|file| match file {
                Some(file) => file.metadata().map(|metadata| metadata.len()),
                None => Ok(entry.size),
            });
            check_size(&os::path_from_bytes(&entry.path), size, entry.size)?;
        }
        Ok(())
    }

    /// Flushes the folder, moves it to `target` and removes the staging directory.
    pub(super) fn move_to(self, target: &Path) -> io::Result<()> {
        self.flush()?;
        self.staging.move_out(CONTENT.as_bytes(), target)?;
        self.remove()
    }

    /// Removes the staging directory, which Windows does only once it is closed.
    pub(super) fn remove(self) -> io::Result<()> {
        let path = self.path.clone();
        drop(self);
        fs::remove_dir_all(path)
    }

    fn flush(&self) -> io::Result<()> {
        self.staging.make_child(CONTENT.as_bytes())?;
        if self.entries().len() > FLUSHED_SINGLY_MAX
            && let Some(flushed) = os::flush_file_system(&self.path)
        {
            return flushed;
        }
        for entry in self.entries() {
            let (parent, name) = self.parent_of(entry)?;
            parent.flush(name)?;
        }
        self.staging.flush(CONTENT.as_bytes())
    }
}

/// `None` for a directory.
fn file_mode(entry: &Entry, mask: u16) -> Option<u16> {
    match entry.kind {
        EntryKind::Directory => None,
        EntryKind::Executable => Some(0o777 & mask),
        _ => Some(0o666 & mask),
    }
}

/// File systems refuse a name with many different errors.
fn refusal(entry: &Entry, error: &io::Error) -> ShareError {
    const REMEDY: &str = "fetch the folder to another disk, or ask its owner to rename that entry";
    let cause = match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::ReadOnlyFilesystem => {
            error.to_string()
        }
        ErrorKind::AlreadyExists | ErrorKind::NotADirectory => {
            format!("this disk does not tell its name from another one in the folder; {REMEDY}")
        }
        _ => format!("this disk refuses its name: {error}; {REMEDY}"),
    };
    ShareError::Unwritable {
        path: os::path_from_bytes(&entry.path),
        cause,
    }
}

/// Returns the directory and its lock.
fn open_staging(path: &Path) -> io::Result<(Dir, LockFile)> {
    let created = os::create_private_dir(path);
    let existed = created
        .as_ref()
        .is_err_and(|it| it.kind() == ErrorKind::AlreadyExists);
    if !existed {
        created?;
    }
    let staging = Dir::open(path)?;
    // Its name is predictable, and its owner could change the folder after the check of the hash.
    if existed && staging.access()?.owner != os::user() {
        return Err(io::Error::other("it belongs to another user"));
    }
    let file = lock(staging.lock_file()?)?;
    Ok((staging, file))
}
