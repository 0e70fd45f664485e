//! A file system that counts the bytes passing through it.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::{Entry, OpenMode, Vfs, VfsFile};

/// Counts the bytes read from and written to another [`Vfs`], for progress reports and tests.
#[derive(Debug)]
pub struct MeteredVfs {
    inner: Arc<dyn Vfs>,
    counts: Arc<Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    read: AtomicU64,
    written: AtomicU64,
}

impl MeteredVfs {
    /// Starts counting from zero.
    pub fn new(inner: Arc<dyn Vfs>) -> Self {
        let counts = Arc::default();
        Self { inner, counts }
    }

    /// Bytes read so far.
    pub fn read_bytes(&self) -> u64 {
        self.counts.read.load(Ordering::Relaxed)
    }

    /// Bytes written so far.
    pub fn written_bytes(&self) -> u64 {
        self.counts.written.load(Ordering::Relaxed)
    }
}

impl Vfs for MeteredVfs {
    fn create_folder(&self, path: &Path) -> io::Result<()> {
        self.inner.create_folder(path)
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<Entry>> {
        self.inner.list(folder)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn VfsFile>> {
        let file = self.inner.open(path, mode)?;
        Ok(Box::new(MeteredFile(file, Arc::clone(&self.counts))))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.inner.remove(path)
    }

    fn flush_folder(&self, folder: &Path) -> io::Result<()> {
        self.inner.flush_folder(folder)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn VfsFile>> {
        self.inner.lock(path)
    }

    fn absolute(&self, path: &Path) -> PathBuf {
        self.inner.absolute(path)
    }

    fn free_bytes(&self, path: &Path) -> Option<u64> {
        self.inner.free_bytes(path)
    }
}

#[derive(Debug)]
struct MeteredFile(Box<dyn VfsFile>, Arc<Counts>);

impl VfsFile for MeteredFile {
    fn read_at(&mut self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        let bytes = self.0.read_at(into, offset)?;
        self.1.read.fetch_add(bytes as u64, Ordering::Relaxed);
        Ok(bytes)
    }

    fn write_at(&mut self, from: &[u8], offset: u64) -> io::Result<usize> {
        let bytes = self.0.write_at(from, offset)?;
        self.1.written.fetch_add(bytes as u64, Ordering::Relaxed);
        Ok(bytes)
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

    fn next_extent(&mut self, offset: u64) -> Option<Range<u64>> {
        self.0.next_extent(offset)
    }

    fn punch_hole(&mut self, range: Range<u64>) -> io::Result<()> {
        self.0.punch_hole(range)
    }
}
