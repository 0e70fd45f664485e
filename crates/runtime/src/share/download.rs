//! Writes fetched content to disk, resumably.
//!
//! Data goes to `TARGET.HASH.part` and gets the target's name only when its hash is right. Nothing
//! that exists is overwritten.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

use overlane_os::{LockFile, open_own_file, path_from_bytes, write_behind};

use super::unpack::Unpacker;
use super::{About, ShareError};

/// The part of the target's name that fits into the temporary name.
const STEM_MAX_BYTES: usize = 200;

/// Writing to the disk starts after each this many bytes, which leaves little for the final sync.
const WRITE_BEHIND_BYTES: u64 = 8 << 20;

/// A file or folder that is being written. All methods block; [`Fetch::save`](super::Fetch::save) calls them for you.
#[derive(Debug)]
pub struct Download {
    target: PathBuf,
    partial: PathBuf,
    about: About,
    /// Has seen exactly the bytes that are written.
    hasher: blake3::Hasher,
    sink: Sink,
}

#[derive(Debug)]
enum Sink {
    File(LockFile),
    Folder(Box<Unpacker>),
}

impl Download {
    /// Starts to write `about` to `target`, or resumes an earlier attempt.
    ///
    /// # Errors
    /// The target exists or cannot be written, or another process is fetching to it.
    pub fn open(target: &Path, about: &About) -> Result<Self, ShareError> {
        // A final `/` would make the system follow a link.
        let target: PathBuf = target.components().collect();
        if fs::symlink_metadata(&target).is_ok() {
            return Err(ShareError::Exists { path: target });
        }
        let partial = partial_path(&target, about);
        let mut hasher = blake3::Hasher::new();
        let sink = match about.is_folder() {
            true => Sink::Folder(Box::new(Unpacker::open(&partial, about, &mut hasher)?)),
            false => {
                let file = resume_file(&partial, about, &mut hasher);
                Sink::File(file.map_err(ShareError::unwritable(&partial))?)
            }
        };
        Ok(Self {
            target,
            partial,
            about: about.clone(),
            hasher,
            sink,
        })
    }

    /// How many bytes are written: the offset to pass to [`Fetch::parts`](super::Fetch::parts).
    pub fn position(&self) -> u64 {
        self.hasher.count()
    }

    /// Writes the next bytes. After an error, open the download again to resume.
    ///
    /// # Errors
    /// The disk cannot be written, or the owner sent an invalid manifest or too much data.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), ShareError> {
        if bytes.len() as u64 > self.about.size.saturating_sub(self.position()) {
            let what = "it is larger than announced";
            return Err(ShareError::NotAFile { what });
        }
        match &mut self.sink {
            Sink::File(file) => file
                .write_all(bytes)
                .map_err(ShareError::unwritable(&self.partial))?,
            Sink::Folder(unpacker) => unpacker.write(bytes)?,
        }
        let before = self.position();
        self.hasher.update(bytes);
        if let Sink::File(file) = &self.sink
            && before / WRITE_BEHIND_BYTES < self.position() / WRITE_BEHIND_BYTES
        {
            write_behind(file, before - before % WRITE_BEHIND_BYTES);
        }
        Ok(())
    }

    /// Checks the hash, and moves the content to the target durably.
    ///
    /// # Errors
    /// [`ShareError::WrongHash`], after which the data is discarded; or the target has appeared
    /// meanwhile or cannot be written.
    pub fn finish(self) -> Result<(), ShareError> {
        let complete = match &self.sink {
            Sink::File(_) => true,
            Sink::Folder(unpacker) => unpacker.is_complete(),
        };
        if !complete
            || self.position() != self.about.size
            || self.hasher.finalize() != self.about.hash
        {
            let removed = match self.sink {
                Sink::File(_) => fs::remove_file(&self.partial),
                Sink::Folder(unpacker) => unpacker.remove(),
            };
            removed.map_err(ShareError::unwritable(&self.partial))?;
            let expected = self.about.hash;
            return Err(ShareError::WrongHash { expected });
        }
        match &self.sink {
            Sink::File(_) => {
                let size = fs::symlink_metadata(&self.partial).map(|metadata| metadata.len());
                check_size(&self.partial, size, self.about.size)?;
            }
            Sink::Folder(unpacker) => unpacker.check_sizes()?,
        }
        let moved = match self.sink {
            Sink::File(file) => move_file(&file, &self.partial, &self.target),
            Sink::Folder(unpacker) => unpacker.move_to(&self.target),
        };
        let parent = self.target.parent().filter(|it| !it.as_os_str().is_empty());
        match moved.and_then(|()| overlane_os::flush(parent.unwrap_or(Path::new(".")))) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                Err(ShareError::Exists { path: self.target })
            }
            result => result.map_err(ShareError::unwritable(&self.target)),
        }
    }
}

/// The hash covers the bytes as they were written, so it says nothing about a file that has changed since.
pub(super) fn check_size(
    path: &Path,
    found: io::Result<u64>,
    written: u64,
) -> Result<(), ShareError> {
    let checked = found.and_then(|found| match found == written {
        true => Ok(()),
        false => Err(io::Error::other(
            "another program changed it during the download; fetch it again",
        )),
    });
    checked.map_err(ShareError::unwritable(path))
}

fn partial_path(target: &Path, about: &About) -> PathBuf {
    let name = target.file_name().unwrap_or_default();
    let mut name = match name.to_str() {
        _ if name.len() <= STEM_MAX_BYTES => name.to_owned(),
        Some(text) => text
            .char_indices()
            .take_while(|it| it.0 < STEM_MAX_BYTES)
            .map(|it| it.1)
            .collect::<String>()
            .into(),
        None => path_from_bytes(
            name.as_encoded_bytes()
                .get(..STEM_MAX_BYTES)
                .unwrap_or_default(),
        )
        .into(),
    };
    name.push(format!(".{:.16}.part", hex::encode(about.hash)));
    target.with_file_name(name)
}

/// The permission bits that a fetched file may have, before the umask.
pub(super) fn mode_mask(about: &About) -> u16 {
    if about.is_public { 0o777 } else { 0o700 }
}

fn resume_file(path: &Path, about: &About, hasher: &mut blake3::Hasher) -> io::Result<LockFile> {
    let file = lock(open_own_file(path, 0o666 & mode_mask(about))?)?;
    file.set_len(io::copy(&mut (&*file).take(about.size), hasher)?)?;
    Ok(file)
}

/// Keeps two fetches from writing the same data. A file system without locks is used without.
pub(super) fn lock(file: File) -> io::Result<LockFile> {
    match overlane_os::try_lock(&file) {
        Err(TryLockError::WouldBlock) => Err(io::Error::other("another fetch is writing it")),
        _ => Ok(file.into()),
    }
}

fn move_file(file: &File, from: &Path, to: &Path) -> io::Result<()> {
    overlane_os::flush_file(file)?;
    // Unlike a rename, a link never replaces its target.
    match fs::hard_link(from, to) {
        Ok(()) => fs::remove_file(from),
        Err(_) if fs::symlink_metadata(to).is_ok() => Err(ErrorKind::AlreadyExists.into()),
        // The file system has no hard links.
        Err(_) => fs::rename(from, to),
    }
}

#[cfg(test)]
mod tests;
