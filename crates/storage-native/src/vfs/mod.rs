//! The file system abstraction for all stores.
//!
//! Stores access files only through [`Vfs`], which clippy's `disallowed-methods` enforces. The test
//! kit's in-memory disk can therefore record every operation, fail any call and crash at any point.
//! Every call blocks, so stores must not be called on async worker threads.

mod metered;
mod real;
mod reserve;

use std::fmt;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use overlane_core::store::StoreError;

pub use metered::MeteredVfs;
pub use real::RealVfs;
pub use reserve::{RESERVE_FILE, ReserveVfs};

/// How often a read or write that a signal interrupted is tried again before it counts as
/// failed. A flush is never tried again: what a failed flush leaves behind is unknown.
pub const INTERRUPTED_RETRIES_MAX: u32 = 64;

/// The alignment of a direct write's buffer, offset and length.
pub const DIRECT_BYTES: usize = 4096;

/// How a file is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpenMode {
    /// Opens an existing file for reading.
    Read,
    /// Opens an existing file for reading and writing.
    Update,
    /// Opens an existing file for direct I/O, which bypasses the page cache. Writes should be
    /// aligned to [`DIRECT_BYTES`]. If they are not, or direct I/O is unsupported, they use the
    /// cache.
    Direct,
    /// Creates or truncates a file for writing.
    Create,
}

/// The type of a directory entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EntryKind {
    /// A regular file.
    File {
        /// Its length.
        bytes: u64,
    },
    /// A folder, link or device. Stores never create these.
    Other,
}

/// One entry of a folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// Its name. Invalid UTF-8 becomes replacement characters, which never occur in a store's
    /// names.
    pub name: String,
    /// Its type.
    pub kind: EntryKind,
}

/// The file system operations that stores need.
pub trait Vfs: fmt::Debug + Send + Sync {
    /// Creates one folder, whose parent must exist.
    ///
    /// # Errors
    /// Any I/O error; `AlreadyExists` if it exists.
    fn create_folder(&self, path: &Path) -> io::Result<()>;

    /// Lists a folder's entries, in no particular order.
    ///
    /// # Errors
    /// Any I/O error; `NotFound` if there is no such folder.
    fn list(&self, folder: &Path) -> io::Result<Vec<Entry>>;

    /// Opens a regular file. A new file's entry is durable only after its folder is flushed.
    ///
    /// # Errors
    /// Any I/O error.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn VfsFile>>;

    /// Atomically renames a file within its folder, replacing any file at `to`. Durable only after
    /// the folder is flushed.
    ///
    /// # Errors
    /// Any I/O error.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file. Durable only after the folder is flushed.
    ///
    /// # Errors
    /// Any I/O error.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Makes all creations, renames and removals in this folder durable.
    ///
    /// # Errors
    /// Any I/O error. It is then unknown what is durable.
    fn flush_folder(&self, folder: &Path) -> io::Result<()>;

    /// Opens or creates a file, and locks it exclusively until it is dropped or the process ends.
    ///
    /// # Errors
    /// `WouldBlock` if it is already locked, or any other I/O error.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn VfsFile>>;

    /// The path that a store keeps for `path`. It names the same place after the working directory has changed.
    fn absolute(&self, path: &Path) -> PathBuf {
        path.to_owned()
    }

    /// The free space of the volume that holds `path`; `None` if it is unknown or unlimited.
    fn free_bytes(&self, _path: &Path) -> Option<u64> {
        None
    }
}

/// An open file.
pub trait VfsFile: fmt::Debug + Send {
    /// Reads at an offset. It may read less than requested, and returns zero at the end of the
    /// file.
    ///
    /// # Errors
    /// Any I/O error, including `Interrupted`.
    fn read_at(&mut self, into: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Writes at an offset. It may write less than requested. Durable only after
    /// [`flush`](Self::flush).
    ///
    /// # Errors
    /// Any I/O error, including `Interrupted`.
    fn write_at(&mut self, from: &[u8], offset: u64) -> io::Result<usize>;

    /// The file's length in bytes.
    ///
    /// # Errors
    /// Any I/O error.
    fn length(&mut self) -> io::Result<u64>;

    /// Truncates the file, or extends it with zeros. Durable only after [`flush`](Self::flush).
    ///
    /// # Errors
    /// Any I/O error.
    fn resize(&mut self, bytes: u64) -> io::Result<()>;

    /// Makes the file's data and length durable on the device.
    ///
    /// # Errors
    /// Any I/O error. It is then unknown what is durable, and a later successful flush does not
    /// recover what this one lost.
    fn flush(&mut self) -> io::Result<()>;

    /// The next non-empty range at or after `offset` that is not a hole; `None` if only holes follow.
    /// A file system that cannot tell reports everything as data.
    fn next_extent(&mut self, offset: u64) -> Option<Range<u64>> {
        Some(offset..u64::MAX)
    }

    /// Returns the space of a range to the volume. The range then reads as zeros, and the file
    /// keeps its length. Durable only after [`flush`](Self::flush).
    ///
    /// # Errors
    /// Any I/O error; `Unsupported` where files have no holes.
    fn punch_hole(&mut self, _range: Range<u64>) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// Writes all of `bytes` at `offset`, retrying short writes and interruptions.
///
/// # Errors
/// Any I/O error; `WriteZero` if the file accepts no more bytes.
pub fn write_all_at(file: &mut dyn VfsFile, bytes: &[u8], offset: u64) -> io::Result<()> {
    let mut rest = bytes;
    let mut offset = offset;
    let mut interrupted = 0;
    while !rest.is_empty() {
        match file.write_at(rest, offset) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(taken) => {
                rest = rest.get(taken..).unwrap_or_default();
                offset = offset.saturating_add(taken as u64);
            }
            Err(error) => try_again(error, &mut interrupted)?,
        }
    }
    Ok(())
}

/// Reads from `offset` until `into` is full or the file ends, retrying short reads and
/// interruptions. Returns the number of bytes read.
///
/// # Errors
/// Any I/O error.
pub fn read_full_at(file: &mut dyn VfsFile, into: &mut [u8], offset: u64) -> io::Result<usize> {
    let mut read = 0;
    let mut interrupted = 0;
    while let Some(rest) = into.get_mut(read..).filter(|rest| !rest.is_empty()) {
        match file.read_at(rest, offset.saturating_add(read as u64)) {
            Ok(0) => break,
            Ok(taken) => read = read.saturating_add(taken),
            Err(error) => try_again(error, &mut interrupted)?,
        }
    }
    Ok(read)
}

/// Reads a whole file, but at most `bytes_max + 1` bytes, so that an oversized file is detected
/// without being read to its end.
///
/// # Errors
/// Any I/O error.
pub fn read_whole(vfs: &dyn Vfs, path: &Path, bytes_max: usize) -> io::Result<Vec<u8>> {
    const STEP_BYTES: usize = 8 * 1024;
    let mut file = vfs.open(path, OpenMode::Read)?;
    let mut bytes = Vec::new();
    while bytes.len() <= bytes_max {
        let start = bytes.len();
        let step = STEP_BYTES.min(bytes_max.saturating_add(1).saturating_sub(start));
        bytes.resize(start.saturating_add(step), 0);
        let into = bytes.get_mut(start..).unwrap_or_default();
        let read = read_full_at(file.as_mut(), into, start as u64)?;
        bytes.truncate(start.saturating_add(read));
        if read < step {
            break;
        }
    }
    Ok(bytes)
}

/// Converts an I/O error to a store error that names the action and the path.
pub(crate) fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> StoreError {
    let path = path.display().to_string();
    move |error| match is_full(&error) {
        true => StoreError::Full { path },
        false => StoreError::Io {
            action,
            path,
            cause: error.to_string(),
        },
    }
}

fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

fn try_again(error: io::Error, interrupted: &mut u32) -> io::Result<()> {
    if error.kind() != io::ErrorKind::Interrupted || *interrupted >= INTERRUPTED_RETRIES_MAX {
        return Err(error);
    }
    *interrupted = interrupted.saturating_add(1);
    Ok(())
}
