//! Notices that a running node's home was deleted, renamed or replaced.
//!
//! Writes to open files succeed after they are deleted, and a path may by then belong to another node. A home is
//! therefore identified by its lock file.
//!
//! Invariant: once that file has left its path, no flush of a store succeeds, so nothing more is confirmed, and a
//! [held](HomeDir::held_by) home begins no write by path. The stores of a renamed home are left as after a crash.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use overlane_core::store::StoreError;
use overlane_os::FileId;
use overlane_storage_native::vfs::{Entry, OpenMode, RealVfs, Vfs, VfsFile};

use crate::{HomeDir, HomeError, HomeLock};

const HOME_LOST: &str = "the home was deleted, moved or replaced while its node was running";
const STORE_LOST: &str = "the store's directory was deleted, moved or replaced";

/// The path and identity of a lock file. Its holder keeps it open, so no other file gets that identity.
#[derive(Debug)]
pub(crate) struct LockIdentity {
    path: PathBuf,
    id: FileId,
    is_lost: AtomicBool,
}

impl LockIdentity {
    pub(crate) fn of(path: &Path) -> io::Result<Self> {
        Ok(Self {
            path: resolved(path),
            id: file_id(path)?,
            is_lost: AtomicBool::new(false),
        })
    }

    /// A loss is final, even if the file returns: writes have been refused in between.
    fn is_lost(&self) -> bool {
        if self.is_absent_from(&self.path) {
            self.is_lost.store(true, Ordering::Relaxed);
        }
        self.is_lost.load(Ordering::Relaxed)
    }

    /// An error that may pass, as on a failing disk, proves no absence.
    fn is_absent_from(&self, path: &Path) -> bool {
        match file_id(path) {
            // Windows reports the default if it cannot tell.
            Ok(id) => id != self.id && ![id, self.id].contains(&FileId::default()),
            Err(error) => matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory),
        }
    }
}

fn file_id(path: &Path) -> io::Result<FileId> {
    Ok(overlane_os::file_id_at(path, &path.metadata()?))
}

/// A path that does not depend on the working directory, unless this user may not search that directory's parents.
fn resolved(path: &Path) -> PathBuf {
    // The text of a link into another mount namespace, such as `/proc/PID/root`, names another directory in this one.
    path.canonicalize()
        .ok()
        .filter(|resolved| file_id(resolved).ok() == file_id(path).ok())
        .unwrap_or_else(|| path.to_owned())
}

/// The lock under which a [`HomeDir`] is used. Homes are equal if their directories are.
#[derive(Debug, Clone, Default)]
pub(crate) struct Held(Option<Arc<LockIdentity>>);

impl PartialEq for Held {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Held {}

impl HomeDir {
    /// This home, for as long as it contains the file that `lock` has locked. The result does not keep it locked.
    #[doc(hidden)]
    pub fn held_by(&self, lock: &HomeLock) -> Self {
        Self {
            held: Held(Some(Arc::clone(&lock.identity))),
            ..self.clone()
        }
    }

    /// This home, under a path that outlasts a change of the working directory or of a symbolic link.
    #[doc(hidden)]
    pub fn resolved(&self) -> Self {
        Self {
            dir: resolved(&self.dir),
            ..self.clone()
        }
    }

    /// Fails with [`HomeError::Lost`] if this path no longer leads to the [held](Self::held_by) home.
    #[doc(hidden)]
    pub fn check_held(&self) -> Result<(), HomeError> {
        if let Some(lock) = &self.held.0
            && (lock.is_lost() || lock.is_absent_from(&self.lock_path()))
        {
            let path = self.dir.clone();
            return Err(HomeError::Lost { path });
        }
        Ok(())
    }

    /// The loss of this home, for the calls that report only errors of stores.
    #[doc(hidden)]
    pub fn loss(&self) -> StoreError {
        StoreError::Io {
            action: "use",
            path: self.dir.display().to_string(),
            cause: HOME_LOST.to_owned(),
        }
    }

    /// Replaces or removes a small file that has no copy in a database. A running node must not write by a bare path.
    #[doc(hidden)]
    pub fn save_local_file(&self, name: &str, bytes: Option<&[u8]>) -> Result<(), HomeError> {
        self.check_held()?;
        crate::database::save_locally(&self.dir.join(name), bytes)
    }

    /// Removes the API's socket, unless it may be another node's. A failure is harmless, because the next start
    /// replaces a stale socket.
    #[doc(hidden)]
    pub fn remove_socket(&self) {
        if self.check_held().is_ok() {
            let _ = std::fs::remove_file(self.socket_path());
        }
    }

    /// The file system for one store of this home.
    pub(crate) fn vfs(&self) -> Arc<dyn Vfs> {
        match &self.held.0 {
            Some(lock) => Arc::new(HeldVfs {
                home: Arc::clone(lock),
                store: Arc::default(),
            }),
            None => Arc::new(RealVfs),
        }
    }
}

/// The operating system's file system, while the lock files of a home and of one of its stores are in place.
#[derive(Debug, Clone)]
struct HeldVfs {
    home: Arc<LockIdentity>,
    store: Arc<OnceLock<LockIdentity>>,
}

impl HeldVfs {
    fn checked(&self) -> io::Result<RealVfs> {
        if self.home.is_lost() {
            return Err(io::Error::other(HOME_LOST));
        }
        // A recursive deletion may reach the store long before the home's lock file.
        if self.store.get().is_some_and(LockIdentity::is_lost) {
            return Err(io::Error::other(STORE_LOST));
        }
        Ok(RealVfs)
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
        Ok(Box::new(HeldFile {
            file: self.checked()?.open(path, mode)?,
            vfs: self.clone(),
        }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.checked()?.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.checked()?.remove(path)
    }

    fn flush_folder(&self, folder: &Path) -> io::Result<()> {
        RealVfs.flush_folder(folder)?;
        self.checked().map(drop)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn VfsFile>> {
        let file = self.checked()?.lock(path)?;
        let identity = LockIdentity::of(path)?;
        self.store.get_or_init(|| identity);
        Ok(file)
    }

    fn free_bytes(&self, path: &Path) -> Option<u64> {
        RealVfs.free_bytes(path)
    }
}

#[derive(Debug)]
struct HeldFile {
    file: Box<dyn VfsFile>,
    vfs: HeldVfs,
}

impl VfsFile for HeldFile {
    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()?;
        // The check comes second, so success means that the data was durable in a home that still existed.
        self.vfs.checked().map(drop)
    }

    fn length(&mut self) -> io::Result<u64> {
        self.file.length()
    }

    fn resize(&mut self, bytes: u64) -> io::Result<()> {
        self.file.resize(bytes)
    }

    fn read_at(&mut self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(into, offset)
    }

    fn write_at(&mut self, from: &[u8], offset: u64) -> io::Result<usize> {
        self.file.write_at(from, offset)
    }

    fn next_extent(&mut self, offset: u64) -> Option<Range<u64>> {
        self.file.next_extent(offset)
    }

    fn punch_hole(&mut self, range: Range<u64>) -> io::Result<()> {
        self.file.punch_hole(range)
    }
}
