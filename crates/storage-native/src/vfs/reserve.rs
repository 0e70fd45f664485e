//! Disk space that is set aside in a file, for writes that must succeed on a full volume.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{Entry, OpenMode, Vfs, VfsFile, is_full, write_all_at};

/// The name of the reserve in its folder. Its content means nothing.
pub const RESERVE_FILE: &str = "reserve";

/// The reserve is released in small steps, because another program may take whatever is free.
const STEP_BYTES: u64 = 128 << 10;

/// Free space that a refill leaves for the home's small files.
const SLACK_BYTES: u64 = 256 << 10;

/// A file system that answers a lack of space by shortening a reserve file and trying again.
///
/// A failed flush is never repeated. It only releases space for the store's next open.
#[derive(Debug, Clone)]
pub struct ReserveVfs {
    inner: Arc<dyn Vfs>,
    folder: Arc<Path>,
    counts_reserve: bool,
}

impl ReserveVfs {
    /// Draws on the reserve in `folder`, if there is one. The queue store keeps it filled.
    pub fn new(inner: Arc<dyn Vfs>, folder: &Path) -> Self {
        let folder = inner.absolute(folder).into();
        Self {
            inner,
            folder,
            counts_reserve: true,
        }
    }

    /// Leaves the reserve out of the free space, for a store that may use it to delete but not to grow.
    #[must_use]
    pub fn uncounted(self) -> Self {
        Self {
            counts_reserve: false,
            ..self
        }
    }

    fn path(&self) -> PathBuf {
        self.folder.join(RESERVE_FILE)
    }

    /// The size of the reserve.
    fn bytes(&self) -> u64 {
        let file = self.inner.open(&self.path(), OpenMode::Read);
        file.and_then(|mut file| file.length()).unwrap_or_default()
    }

    /// Brings the reserve as close to `wanted_bytes` as the free space allows.
    pub(crate) fn refill(&self, wanted_bytes: u64) -> io::Result<()> {
        let Some(free_bytes) = self.inner.free_bytes(&self.folder) else {
            return Ok(());
        };
        let start = self.bytes();
        let end = wanted_bytes.min(start.saturating_add(free_bytes.saturating_sub(SLACK_BYTES)));
        let end = end - end % STEP_BYTES;
        if (end..=wanted_bytes).contains(&start) {
            return Ok(());
        }
        let mode = match start {
            0 => OpenMode::Create,
            _ => OpenMode::Update,
        };
        let mut file = self.inner.open(&self.path(), mode)?;
        if end < start {
            return file.resize(end);
        }
        // Zeros would take no space on a file system that compresses.
        let mut noise = blake3::Hasher::new().finalize_xof();
        noise.set_position(start);
        let mut step = vec![0; STEP_BYTES as usize];
        for offset in (start..end).step_by(step.len()) {
            noise.fill(&mut step);
            write_all_at(file.as_mut(), &step, offset)?;
        }
        file.flush()
    }

    /// Whether there was anything to release.
    fn release(&self) -> bool {
        let file = self.inner.open(&self.path(), OpenMode::Update);
        let released = file.and_then(|mut file| match file.length()? {
            0 => Ok(false),
            bytes => file.resize(bytes.saturating_sub(STEP_BYTES)).map(|()| true),
        });
        released.unwrap_or_default()
    }

    fn retrying<T>(&self, mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        loop {
            match call() {
                Err(error) if is_full(&error) && self.release() => {}
                result => return result,
            }
        }
    }

    fn flushed(&self, result: io::Result<()>) -> io::Result<()> {
        if result.as_ref().is_err_and(is_full) {
            self.release();
        }
        result
    }

    fn wrap(&self, file: Box<dyn VfsFile>) -> Box<dyn VfsFile> {
        Box::new(ReserveFile(file, self.clone()))
    }
}

impl Vfs for ReserveVfs {
    fn create_folder(&self, path: &Path) -> io::Result<()> {
        self.retrying(|| self.inner.create_folder(path))
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<Entry>> {
        self.inner.list(folder)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn VfsFile>> {
        Ok(self.wrap(self.retrying(|| self.inner.open(path, mode))?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.retrying(|| self.inner.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.retrying(|| self.inner.remove(path))
    }

    fn flush_folder(&self, folder: &Path) -> io::Result<()> {
        self.flushed(self.inner.flush_folder(folder))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn VfsFile>> {
        Ok(self.wrap(self.retrying(|| self.inner.lock(path))?))
    }

    fn absolute(&self, path: &Path) -> PathBuf {
        self.inner.absolute(path)
    }

    /// The reserve usually counts as free.
    fn free_bytes(&self, path: &Path) -> Option<u64> {
        let reserve_bytes = if self.counts_reserve { self.bytes() } else { 0 };
        Some(self.inner.free_bytes(path)?.saturating_add(reserve_bytes))
    }
}

#[derive(Debug)]
struct ReserveFile(Box<dyn VfsFile>, ReserveVfs);

impl VfsFile for ReserveFile {
    fn read_at(&mut self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(into, offset)
    }

    fn write_at(&mut self, from: &[u8], offset: u64) -> io::Result<usize> {
        self.1.retrying(|| self.0.write_at(from, offset))
    }

    fn length(&mut self) -> io::Result<u64> {
        self.0.length()
    }

    fn resize(&mut self, bytes: u64) -> io::Result<()> {
        self.1.retrying(|| self.0.resize(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.1.flushed(self.0.flush())
    }

    fn next_extent(&mut self, offset: u64) -> Option<Range<u64>> {
        self.0.next_extent(offset)
    }

    fn punch_hole(&mut self, range: Range<u64>) -> io::Result<()> {
        self.1.retrying(|| self.0.punch_hole(range.clone()))
    }
}
