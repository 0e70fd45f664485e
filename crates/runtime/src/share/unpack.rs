//! Recreates a folder from its stream.
//!
//! Invariant: nothing is written outside the staging directory. The manifest has only relative
//! paths without `..`, and each component is opened from its parent without following a link.
//!
//! The staging directory holds the stream's head in `manifest` and the folder in `content`. Files
//! are written in order, so their sizes say where to resume.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

use overlane_os::{self as os, Dir};
use overlane_relay::manifest::{Entry, EntryKind, LENGTH_BYTES, MANIFEST_MAX_BYTES, Manifest};

use super::ShareError;
use super::download::lock;

const MANIFEST: &[u8] = b"manifest";
const CONTENT: &str = "content";

/// A larger folder is flushed with its whole file system, which is then faster.
const FLUSHED_SINGLY_MAX: usize = 256;

#[derive(Debug)]
pub(super) struct Unpacker {
    path: PathBuf,
    staging: Dir,
    _lock: File,
    size: u64,
    /// The head of the stream, until it is complete.
    head: Vec<u8>,
    manifest: Option<Manifest>,
    /// The first entry that is not created yet.
    next: usize,
    /// The file being written, and how many bytes it lacks.
    current: Option<(File, u64)>,
}

impl Unpacker {
    /// Opens or creates the staging directory, and feeds what it already holds to `hasher`.
    pub(super) fn open(
        path: &Path,
        size: u64,
        hasher: &mut blake3::Hasher,
    ) -> Result<Self, ShareError> {
        let (staging, _lock) = open_staging(path).map_err(ShareError::unwritable(path))?;
        let mut unpacker = Self {
            path: path.to_owned(),
            staging,
            _lock,
            size,
            head: Vec::new(),
            manifest: None,
            next: 0,
            current: None,
        };
        unpacker
            .resume(hasher)
            .map_err(ShareError::unwritable(path))?;
        unpacker.advance()?;
        Ok(unpacker)
    }

    fn resume(&mut self, hasher: &mut blake3::Hasher) -> io::Result<()> {
        let mut head = Vec::new();
        let stored = self.staging.open_own_file(MANIFEST, 0o600)?;
        stored
            .take((LENGTH_BYTES + MANIFEST_MAX_BYTES) as u64)
            .read_to_end(&mut head)?;
        let Ok(manifest) = self.parse(&head) else {
            return match fs::remove_dir_all(self.path.join(CONTENT)) {
                Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
                _ => Ok(()),
            };
        };
        hasher.update(&head);
        for entry in manifest.entries() {
            if self.current.is_some() {
                // Only a power cut leaves files after an incomplete one.
                if let Ok((parent, name)) = self.parent_of(entry) {
                    let _ = parent.remove_file(name);
                }
                continue;
            }
            self.next += 1;
            if let Some(file) = self.create(entry, true)? {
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
                // Nothing is in it yet.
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

    /// Creates entries up to the next file that needs data.
    fn advance(&mut self) -> Result<(), ShareError> {
        while self.current.is_none()
            && let Some(entry) = self.entries().get(self.next)
        {
            let path = self
                .path
                .join(CONTENT)
                .join(os::path_from_bytes(&entry.path));
            let file = self
                .create(entry, false)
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

    /// Returns the open file, or `None` for a directory. A new file must not exist: on a file
    /// system that ignores case, two entries could name the same one.
    fn create(&self, entry: &Entry, resuming: bool) -> io::Result<Option<File>> {
        let (parent, name) = self.parent_of(entry)?;
        let mode = match entry.kind {
            EntryKind::Directory => return parent.make_child(name).map(|_| None),
            EntryKind::Executable => 0o777,
            _ => 0o666,
        };
        match resuming {
            true => parent.open_own_file(name, mode).map(Some),
            false => parent.create_file(name, mode).map(Some),
        }
    }

    fn parent_of<'e>(&self, entry: &'e Entry) -> io::Result<(Dir, &'e [u8])> {
        let mut names = entry.path.split(|byte| *byte == b'/');
        let name = names.next_back().unwrap_or_default();
        let content = self.staging.make_child(CONTENT.as_bytes())?;
        Ok((names.try_fold(content, |dir, name| dir.child(name))?, name))
    }

    pub(super) fn is_complete(&self) -> bool {
        self.manifest.is_some() && self.current.is_none() && self.next == self.entries().len()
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

/// Returns the directory and its lock.
fn open_staging(path: &Path) -> io::Result<(Dir, File)> {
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
    let file = staging.lock_file()?;
    lock(&file)?;
    Ok((staging, file))
}
