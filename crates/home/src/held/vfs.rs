//! The file system of a store in a held home. It registers the store's files, and fails once one of them is lost.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};

use overlane_storage_native::vfs::{Entry, OpenMode, RESERVE_FILE, RealVfs, Vfs, VfsFile};

use super::files::{OpenFile, StoreFiles, Watched, locked};
use super::{FILE_LOST, HOME_LOST, HomeWatch, file_id};

#[derive(Debug, Clone)]
pub(super) struct HeldVfs {
    pub(super) home: Arc<HomeWatch>,
    pub(super) store: Arc<StoreFiles>,
}

/// Whether a store can lose this file without losing data.
fn is_disposable(path: &Path) -> bool {
    path.ends_with(RESERVE_FILE) || path.extension().is_some_and(|extension| extension == "tmp")
}

/// Whether a store needs this file at its next open, although it does not keep it open.
fn needs_pin(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str());
    name.is_some_and(|name| name == "kind" || name.starts_with("snapshot-")) && !is_disposable(path)
}

fn watched(path: &Path, open: Arc<Mutex<OpenFile>>, is_pinned: bool) -> io::Result<Watched> {
    Ok(Watched {
        path: path.to_owned(),
        // This follows the open, at which overlayfs may copy the file to another layer.
        id: file_id(path)?,
        open,
        is_pinned,
    })
}

/// Keeps a file open until its store closes. If that fails, only the next open notices a loss of the file.
fn pin(files: &mut Vec<Watched>, path: &Path) {
    // With write access, overlayfs cannot change the file's identity later.
    if needs_pin(path)
        && files.iter().all(|file| file.path != path)
        && let Ok(file) = RealVfs.open(path, OpenMode::Update)
    {
        files.extend(watched(path, OpenFile::new(file), true));
    }
}

impl HeldVfs {
    fn checked(&self) -> io::Result<RealVfs> {
        let home_lock = self.home.check_lock();
        self.refuse_if_lost()?;
        self.store.check_changed(home_lock);
        self.refuse_if_lost().map(|()| RealVfs)
    }

    /// This makes no system call.
    fn refuse_if_lost(&self) -> io::Result<()> {
        if self.home.is_lost() {
            return Err(io::Error::other(HOME_LOST));
        }
        if self.store.loss.get().is_some() {
            return Err(io::Error::other(FILE_LOST));
        }
        Ok(())
    }

    fn watch(&self, path: &Path, file: &HeldFile) -> io::Result<()> {
        let watched = watched(path, Arc::clone(&file.open), false)?;
        locked(&self.store.watched).push(watched);
        Ok(())
    }

    fn wrap(&self, file: Box<dyn VfsFile>, is_lock: bool) -> Box<HeldFile> {
        Box::new(HeldFile {
            open: OpenFile::new(file),
            vfs: self.clone(),
            is_lock,
        })
    }
}

impl Vfs for HeldVfs {
    fn create_folder(&self, path: &Path) -> io::Result<()> {
        self.checked()?.create_folder(path)
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<Entry>> {
        self.checked()?.list(folder)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn VfsFile>> {
        let real = self.checked()?;
        if mode == OpenMode::Create {
            locked(&self.store.watched).retain(|file| file.path != path);
        }
        let file = self.wrap(real.open(path, mode)?, false);
        if mode == OpenMode::Read {
            pin(&mut locked(&self.store.watched), path);
        } else if !is_disposable(path) {
            self.watch(path, &file)?;
        }
        Ok(file)
    }

    /// Stores close a file before they rename it.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let real = self.checked()?;
        let mut files = locked(&self.store.watched);
        files.retain(|file| file.path != from && file.path != to);
        real.rename(from, to)?;
        pin(&mut files, to);
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let real = self.checked()?;
        let mut files = locked(&self.store.watched);
        files.retain(|file| file.path != path);
        real.remove(path)
    }

    fn flush_folder(&self, folder: &Path) -> io::Result<()> {
        RealVfs.flush_folder(folder)?;
        self.checked().map(drop)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn VfsFile>> {
        let file = self.wrap(self.checked()?.lock(path)?, true);
        self.watch(path, &file)?;
        Ok(file)
    }

    fn free_bytes(&self, path: &Path) -> Option<u64> {
        RealVfs.free_bytes(path)
    }
}

#[derive(Debug)]
struct HeldFile {
    open: Arc<Mutex<OpenFile>>,
    vfs: HeldVfs,
    /// Whether it is the store's lock, which is dropped when the store closes.
    is_lock: bool,
}

impl HeldFile {
    /// After a loss the file may hold someone's copy, which further writes would damage.
    fn change(&self, range: Range<u64>) -> io::Result<MutexGuard<'_, OpenFile>> {
        self.vfs.refuse_if_lost()?;
        let mut open = locked(&self.open);
        open.invalidate(range);
        Ok(open)
    }
}

impl Drop for HeldFile {
    fn drop(&mut self) {
        let ends = |file: &Watched| {
            Arc::ptr_eq(&file.open, &self.open) || (self.is_lock && file.is_pinned)
        };
        locked(&self.vfs.store.watched).retain(|file| !ends(file));
    }
}

impl VfsFile for HeldFile {
    fn flush(&mut self) -> io::Result<()> {
        let mut open = locked(&self.open);
        if let Err(error) = open.file.flush() {
            // The file's contents are now unknown.
            open.invalidate(0..u64::MAX);
            return Err(error);
        }
        open.note_flush();
        drop(open);
        // The check comes second, so success means that the data was durable in a store that was still whole.
        self.vfs.checked().map(drop)
    }

    fn length(&mut self) -> io::Result<u64> {
        locked(&self.open).file.length()
    }

    fn resize(&mut self, bytes: u64) -> io::Result<()> {
        self.change(bytes..u64::MAX)?.file.resize(bytes)
    }

    fn read_at(&mut self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        locked(&self.open).file.read_at(into, offset)
    }

    fn write_at(&mut self, from: &[u8], offset: u64) -> io::Result<usize> {
        let mut open = self.change(offset..offset.saturating_add(from.len() as u64))?;
        let written = open.file.write_at(from, offset)?;
        open.note_write(from.get(..written).unwrap_or(from), offset);
        Ok(written)
    }

    fn next_extent(&mut self, offset: u64) -> Option<Range<u64>> {
        locked(&self.open).file.next_extent(offset)
    }

    fn punch_hole(&mut self, range: Range<u64>) -> io::Result<()> {
        self.change(range.clone())?.file.punch_hole(range)
    }
}
