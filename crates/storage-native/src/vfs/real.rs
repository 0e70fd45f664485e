//! The operating system's file system.
//!
//! Apple targets use `F_FULLFSYNC`, because `fsync` stops at the drive's cache there. On Windows,
//! files inherit the permissions of their folder.
//!
//! The stores assume that renames are atomic, which needs a journaling file system, and that a
//! flush reaches the device.

#![expect(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "this module is the door that every other one goes through"
)]

use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};

use super::{Entry, EntryKind, OpenMode, Vfs, VfsFile};

/// The operating system's file system. New files are accessible only to their owner.
#[derive(Debug, Clone, Copy, Default)]
pub struct RealVfs;

impl Vfs for RealVfs {
    fn create_folder(&self, path: &Path) -> io::Result<()> {
        platform::create_folder(path)
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<Entry>> {
        fs::read_dir(folder)?
            .map(|entry| {
                let entry = entry?;
                let is_file = entry.file_type()?.is_file();
                let kind = if is_file {
                    // The size in a directory entry of NTFS can be out of date.
                    let bytes = fs::symlink_metadata(entry.path())?.len();
                    EntryKind::File { bytes }
                } else {
                    EntryKind::Other
                };
                let name = entry.file_name().to_string_lossy().into_owned();
                Ok(Entry { name, kind })
            })
            .collect()
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn VfsFile>> {
        if mode == OpenMode::Direct
            && let Some(file) = platform::open_direct(path)
        {
            return Ok(Box::new(DirectFile(RealFile::new(file))));
        }
        let mut options = platform::options();
        match mode {
            OpenMode::Read => options.read(true),
            OpenMode::Update | OpenMode::Direct => options.read(true).write(true),
            OpenMode::Create => options.read(true).write(true).create(true).truncate(true),
        };
        Ok(Box::new(RealFile::new(options.open(path)?)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn flush_folder(&self, folder: &Path) -> io::Result<()> {
        platform::flush_folder(folder)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn VfsFile>> {
        Ok(Box::new(RealFile::lock(path)?))
    }

    fn absolute(&self, path: &Path) -> PathBuf {
        // A user who may not search the working directory's parents reaches it only by a relative path.
        if path.is_absolute() || std::env::current_dir().and_then(fs::metadata).is_err() {
            return path.to_owned();
        }
        std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
    }

    #[cfg(unix)]
    fn free_bytes(&self, path: &Path) -> Option<u64> {
        // A volume without a limit, such as ramfs, reports no blocks.
        let volume = rustix::fs::statvfs(path).ok()?;
        (volume.f_blocks > 0).then(|| volume.f_bavail.saturating_mul(volume.f_frsize))
    }

    #[cfg(windows)]
    fn free_bytes(&self, path: &Path) -> Option<u64> {
        overlane_os::free_bytes(path.ancestors().find(|it| it.is_dir())?).ok()
    }
}

#[derive(Debug)]
struct RealFile {
    file: File,
    is_locked: bool,
}

impl RealFile {
    fn new(file: File) -> Self {
        let is_locked = false;
        Self { file, is_locked }
    }

    fn lock(path: &Path) -> io::Result<Self> {
        let (file, is_locked) = (platform::lock(path)?, true);
        Ok(Self { file, is_locked })
    }
}

impl Drop for RealFile {
    /// A child process that another thread is starting shares the file, so closing it might not release the lock.
    fn drop(&mut self) {
        if self.is_locked {
            let _ = self.file.unlock();
        }
    }
}

impl VfsFile for RealFile {
    fn read_at(&mut self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        platform::read_at(&self.file, into, offset)
    }

    fn write_at(&mut self, from: &[u8], offset: u64) -> io::Result<usize> {
        platform::write_at(&self.file, from, offset)
    }

    fn length(&mut self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn resize(&mut self, bytes: u64) -> io::Result<()> {
        self.file.set_len(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        platform::flush(&self.file)
    }

    #[cfg(target_os = "linux")]
    fn next_extent(&mut self, offset: u64) -> Option<std::ops::Range<u64>> {
        use rustix::fs::{SeekFrom, seek};
        let start = match seek(&self.file, SeekFrom::Data(offset)) {
            Err(rustix::io::Errno::NXIO) => return None,
            start => start.unwrap_or(offset),
        };
        let end = seek(&self.file, SeekFrom::Hole(start)).ok();
        Some(start..end.filter(|end| *end > start).unwrap_or(u64::MAX))
    }

    #[cfg(target_os = "linux")]
    fn punch_hole(&mut self, range: std::ops::Range<u64>) -> io::Result<()> {
        use rustix::fs::{FallocateFlags, fallocate};
        let mode = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        let bytes = range.end.saturating_sub(range.start);
        Ok(fallocate(&self.file, mode, range.start, bytes)?)
    }
}

/// A file whose aligned writes bypass the page cache.
#[derive(Debug)]
struct DirectFile(RealFile);

impl VfsFile for DirectFile {
    fn read_at(&mut self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(into, offset)
    }

    fn write_at(&mut self, from: &[u8], offset: u64) -> io::Result<usize> {
        match self.0.write_at(from, offset) {
            // The write was misaligned for this disk, and nothing was written.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                platform::end_direct(&self.0.file)?;
                self.0.write_at(from, offset)
            }
            written => written,
        }
    }

    fn length(&mut self) -> io::Result<u64> {
        self.0.length()
    }

    fn resize(&mut self, bytes: u64) -> io::Result<()> {
        self.0.resize(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }

    fn punch_hole(&mut self, range: std::ops::Range<u64>) -> io::Result<()> {
        self.0.punch_hole(range)
    }
}

#[cfg(unix)]
mod platform {
    use std::fs::DirBuilder;
    use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};

    use rustix::fs::{FlockOperation, flock};

    use super::{File, OpenOptions, Path, io};

    pub(super) fn create_folder(path: &Path) -> io::Result<()> {
        DirBuilder::new().mode(0o700).create(path)
    }

    pub(super) fn options() -> OpenOptions {
        let mut options = OpenOptions::new();
        options.mode(0o600);
        options
    }

    /// `None` where the file system has no direct writes.
    #[cfg(target_os = "linux")]
    pub(super) fn open_direct(path: &Path) -> Option<File> {
        let flag = i32::try_from(rustix::fs::OFlags::DIRECT.bits()).ok()?;
        let mut options = options();
        options.read(true).write(true).custom_flags(flag);
        options.open(path).ok()
    }

    #[cfg(target_os = "linux")]
    pub(super) fn end_direct(file: &File) -> io::Result<()> {
        let flags = rustix::fs::fcntl_getfl(file)? - rustix::fs::OFlags::DIRECT;
        Ok(rustix::fs::fcntl_setfl(file, flags)?)
    }

    #[cfg(not(target_os = "linux"))]
    pub(super) fn open_direct(_path: &Path) -> Option<File> {
        None
    }

    #[cfg(not(target_os = "linux"))]
    pub(super) fn end_direct(_file: &File) -> io::Result<()> {
        Ok(())
    }

    pub(super) fn read_at(file: &File, into: &mut [u8], offset: u64) -> io::Result<usize> {
        file.read_at(into, offset)
    }

    pub(super) fn write_at(file: &File, from: &[u8], offset: u64) -> io::Result<usize> {
        file.write_at(from, offset)
    }

    // `File::sync_data` retries after an interruption. Any unsuccessful flush must count as failed,
    // so make the system call directly, once.
    #[cfg(not(target_vendor = "apple"))]
    pub(super) fn flush(file: &File) -> io::Result<()> {
        Ok(rustix::fs::fdatasync(file)?)
    }

    #[cfg(not(target_vendor = "apple"))]
    pub(super) fn flush_folder(folder: &Path) -> io::Result<()> {
        Ok(rustix::fs::fsync(File::open(folder)?)?)
    }

    #[cfg(target_vendor = "apple")]
    pub(super) fn flush(file: &File) -> io::Result<()> {
        use rustix::io::Errno;
        Ok(match rustix::fs::fcntl_fullfsync(file) {
            // SMB and some other file systems do not have this call.
            Err(Errno::NOTSUP | Errno::OPNOTSUPP | Errno::NOTTY | Errno::INVAL) => {
                rustix::fs::fsync(file)
            }
            flushed => flushed,
        }?)
    }

    #[cfg(target_vendor = "apple")]
    pub(super) fn flush_folder(folder: &Path) -> io::Result<()> {
        flush(&File::open(folder)?)
    }

    pub(super) fn lock(path: &Path) -> io::Result<File> {
        let file = options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        flock(&file, FlockOperation::NonBlockingLockExclusive)?;
        Ok(file)
    }
}

#[cfg(windows)]
mod platform {
    use std::os::windows::fs::FileExt;

    pub(super) use overlane_os::{create_private_dir as create_folder, flush as flush_folder};

    use super::{File, OpenOptions, Path, io};

    pub(super) fn options() -> OpenOptions {
        OpenOptions::new()
    }

    pub(super) fn open_direct(_path: &Path) -> Option<File> {
        None
    }

    pub(super) fn end_direct(_file: &File) -> io::Result<()> {
        Ok(())
    }

    pub(super) fn read_at(file: &File, into: &mut [u8], offset: u64) -> io::Result<usize> {
        file.seek_read(into, offset)
    }

    pub(super) fn write_at(file: &File, from: &[u8], offset: u64) -> io::Result<usize> {
        file.seek_write(from, offset)
    }

    pub(super) fn flush(file: &File) -> io::Result<()> {
        file.sync_data()
    }

    pub(super) fn lock(path: &Path) -> io::Result<File> {
        let file = overlane_os::open_private(path)?;
        overlane_os::try_lock(&file)?;
        Ok(file)
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::RealFile;

    #[test]
    fn a_dropped_lock_is_free_although_its_file_is_still_shared() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("lock");
        let holder = RealFile::lock(&path).unwrap();
        let _inherited = holder.file.try_clone().unwrap();
        assert!(RealFile::lock(&path).is_err());
        drop(holder);
        RealFile::lock(&path).unwrap();
    }
}
