//! Recreates a folder from its stream.
//!
//! Invariant: nothing is written outside the staging directory. The manifest has only relative
//! paths without `..`, and each component is opened from its parent without following a link.
//!
//! The staging directory holds the stream's head in `manifest` and the folder in `content`. Files
//! are written in order, so their sizes say where to resume.

use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use overlane_relay::manifest::{Entry, EntryKind, LENGTH_BYTES, MANIFEST_MAX_BYTES, Manifest};
use rustix::fs::{AtFlags, CWD, Mode, OFlags, RawMode, mkdirat, openat, unlinkat};
use rustix::io::Errno;

use super::ShareError;
use super::download::lock;

const MANIFEST: &str = "manifest";
const CONTENT: &str = "content";

/// A larger folder is flushed with its whole file system, which is then faster.
const FLUSHED_SINGLY_MAX: usize = 256;

#[derive(Debug)]
pub(super) struct Unpacker {
    path: PathBuf,
    staging: File,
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
        let mut unpacker = Self {
            path: path.to_owned(),
            staging: open_staging(path).map_err(ShareError::unwritable(path))?,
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
        let stored = open_own_file(&self.staging, MANIFEST, 0o600)?;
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
                    let _ = unlinkat(&parent, name, AtFlags::empty());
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
        let stored = open_own_file(&self.staging, MANIFEST, 0o600).and_then(|mut file| {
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
            let path = self.path.join(CONTENT).join(OsStr::from_bytes(&entry.path));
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
            EntryKind::Directory => return make_directory(&parent, name).map(|_| None),
            EntryKind::Executable => 0o777,
            _ => 0o666,
        };
        if resuming {
            return open_own_file(&parent, name, mode).map(Some);
        }
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        Ok(Some(
            openat(&parent, name, flags, Mode::from_raw_mode(mode))?.into(),
        ))
    }

    fn parent_of<'e>(&self, entry: &'e Entry) -> io::Result<(File, &'e OsStr)> {
        let mut names = entry
            .path
            .split(|byte| *byte == b'/')
            .map(OsStr::from_bytes);
        let name = names.next_back().unwrap_or_default();
        let content = make_directory(&self.staging, CONTENT)?;
        Ok((names.try_fold(content, open_directory)?, name))
    }

    pub(super) fn is_complete(&self) -> bool {
        self.manifest.is_some() && self.current.is_none() && self.next == self.entries().len()
    }

    /// Flushes the folder, moves it to `target` and removes the staging directory.
    pub(super) fn move_to(&self, target: &Path) -> io::Result<()> {
        self.flush()?;
        // A rename would replace an empty directory, so the name is claimed first.
        fs::create_dir(target)?;
        rustix::fs::renameat(&self.staging, CONTENT, CWD, target).inspect_err(|_| {
            let _ = fs::remove_dir(target);
        })?;
        fs::remove_dir_all(&self.path)
    }

    fn flush(&self) -> io::Result<()> {
        let content = make_directory(&self.staging, CONTENT)?;
        if self.entries().len() > FLUSHED_SINGLY_MAX {
            #[cfg(target_os = "linux")]
            return Ok(rustix::fs::syncfs(&content)?);
        }
        for entry in self.entries() {
            let (parent, name) = self.parent_of(entry)?;
            let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            File::from(openat(&parent, name, flags, Mode::empty())?).sync_all()?;
        }
        content.sync_all()
    }
}

fn open_staging(path: &Path) -> io::Result<File> {
    let created = DirBuilder::new().mode(0o700).create(path);
    let existed = created
        .as_ref()
        .is_err_and(|it| it.kind() == ErrorKind::AlreadyExists);
    if !existed {
        created?;
    }
    let staging = open_directory(CWD, path)?;
    // Its name is predictable, and its owner could change the folder after the check of the hash.
    if existed && staging.metadata()?.uid() != rustix::process::geteuid().as_raw() {
        return Err(io::Error::other("it belongs to another user"));
    }
    lock(&staging)?;
    Ok(staging)
}

fn open_directory(parent: impl AsFd, name: impl AsRef<Path>) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Ok(openat(parent, name.as_ref(), flags, Mode::empty())?.into())
}

/// Opens a directory, and creates it if necessary.
fn make_directory(parent: &File, name: impl AsRef<Path>) -> io::Result<File> {
    match mkdirat(parent, name.as_ref(), Mode::from_raw_mode(0o777)) {
        Ok(()) | Err(Errno::EXIST) => open_directory(parent, name),
        Err(errno) => Err(errno.into()),
    }
}

/// Opens or creates a regular file for reading and writing, never through a link of either kind.
pub(super) fn open_own_file(
    parent: impl AsFd,
    name: impl AsRef<Path>,
    mode: RawMode,
) -> io::Result<File> {
    let flags =
        OFlags::RDWR | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = File::from(openat(
        parent,
        name.as_ref(),
        flags,
        Mode::from_raw_mode(mode),
    )?);
    let metadata = file.metadata()?;
    match metadata.is_file() && metadata.nlink() <= 1 {
        true => Ok(file),
        false => Err(io::Error::other("a link or special file is in the way")),
    }
}
