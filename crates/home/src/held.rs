//! Notices that a running node's home, or a file of one of its stores, was deleted, renamed or replaced.
//!
//! Writes to open files succeed after they are deleted, and a path may by then belong to another node. A home is
//! therefore identified by its lock file, and a store by the files that it has open.
//!
//! Invariant: once the lock file has left its path, no flush of a store succeeds, so nothing more is confirmed, and a
//! [held](HomeDir::held_by) home begins no write by path. Once a store's file has left its path, no flush of that store
//! succeeds. The stores of a renamed home are left as after a crash. Nor does a held home begin a write by path once its
//! lock is released.

mod files;
#[cfg(test)]
#[cfg(unix)]
mod tests;
mod vfs;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use overlane_core::store::StoreError;
use overlane_os::FileId;
use overlane_storage_native::vfs::{RealVfs, Vfs};

use crate::dir::SOCKET_FILE;
use crate::{HomeDir, HomeError, HomeLock, StoreName};
use files::{Found, Stamp, StoreFiles, find};
use vfs::HeldVfs;

const HOME_LOST: &str = "the home was deleted, moved or replaced while its node was running";
const FILE_LOST: &str = "a file of the store was deleted, moved or replaced";

/// The time that a recursive deletion gets to reach the rest of a store's directory.
const DELETION_GRACE: Duration = Duration::from_millis(500);

/// The files that identify a locked home. The lock's holder keeps its file open, so no other file gets that identity.
#[derive(Debug)]
pub(crate) struct HomeWatch {
    /// The home, resolved when it was locked.
    dir: PathBuf,
    lock_path: PathBuf,
    lock_id: FileId,
    /// A loss is final, even if the file returns: writes have been refused in between.
    is_lost: AtomicBool,
    pub(crate) is_unlocked: AtomicBool,
    stores: Vec<(StoreName, Arc<StoreFiles>)>,
}

impl HomeWatch {
    /// `home` must be [resolved](HomeDir::resolved).
    pub(crate) fn of(home: &HomeDir) -> io::Result<Self> {
        let files = |store: &StoreName| (*store, Arc::new(StoreFiles::new(store.path(home))));
        Ok(Self {
            dir: home.dir.clone(),
            lock_path: home.lock_path(),
            lock_id: file_id(&home.lock_path())?,
            is_lost: AtomicBool::new(false),
            is_unlocked: AtomicBool::new(false),
            stores: StoreName::ALL.iter().map(files).collect(),
        })
    }

    fn is_lost(&self) -> bool {
        self.is_lost.load(Ordering::Relaxed)
    }

    /// Records a loss of the lock file, or returns its stamp.
    fn check_lock(&self) -> Option<Stamp> {
        match find(&self.lock_path, self.lock_id) {
            Found::Same(stamp) => return Some(stamp),
            Found::Gone => self.is_lost.store(true, Ordering::Relaxed),
            Found::Unknown => {}
        }
        None
    }

    fn files(&self, store: StoreName) -> Option<&Arc<StoreFiles>> {
        let found = self.stores.iter().find(|(name, _)| *name == store);
        found.map(|(_, files)| files)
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

/// How a [`HomeDir`] is used by its node. Homes are equal if their directories are.
#[derive(Debug, Clone, Default)]
pub(crate) struct Held {
    watch: Option<Arc<HomeWatch>>,
    /// The path before it was resolved.
    typed: Option<PathBuf>,
}

impl PartialEq for Held {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Held {}

impl HomeDir {
    /// The home that `lock` has locked, for as long as it contains that file. Its path outlasts a change of the working
    /// directory or of a symbolic link. The result does not keep it locked.
    #[doc(hidden)]
    pub fn held_by(&self, lock: &HomeLock) -> Self {
        Self {
            dir: lock.watch.dir.clone(),
            held: Held {
                watch: Some(Arc::clone(&lock.watch)),
                typed: Some(self.shown_dir().to_owned()),
            },
            ..self.clone()
        }
    }

    /// This home, under the path that [`held_by`](Self::held_by) gives it if it is locked now.
    #[doc(hidden)]
    pub fn resolved(&self) -> Self {
        Self {
            dir: resolved(&self.dir),
            ..self.clone()
        }
    }

    /// The directory as the user wrote it, for display. By now it may lead elsewhere.
    #[doc(hidden)]
    pub fn shown_dir(&self) -> &Path {
        self.held.typed.as_deref().unwrap_or(&self.dir)
    }

    /// Fails with [`HomeError::Lost`] if the [held](Self::held_by) home is lost, and with
    /// [`HomeError::Closed`] if its lock has been released.
    #[doc(hidden)]
    pub fn check_held(&self) -> Result<(), HomeError> {
        let Some(watch) = &self.held.watch else {
            return Ok(());
        };
        watch.check_lock();
        if watch.is_lost() {
            let path = self.shown_dir().to_owned();
            return Err(HomeError::Lost { path });
        }
        if watch.is_unlocked.load(Ordering::SeqCst) {
            return Err(HomeError::Closed);
        }
        Ok(())
    }

    /// The periodic check. The home also counts as lost, from then on, if one of its stores has lost a file.
    #[doc(hidden)]
    pub fn check_held_stores(&self) -> Result<(), HomeError> {
        self.check_held()?;
        let Some(watch) = &self.held.watch else {
            return Ok(());
        };
        for (store, files) in &watch.stores {
            let Some(loss) = files.check_all() else {
                continue;
            };
            // A database that is gone altogether closes only its own service, as it does at a start.
            let is_gone = *store != StoreName::Replay
                && self.is_deleted(*store)
                && !store.path(self).join("lock").exists();
            if !is_gone && loss.noticed.elapsed() >= DELETION_GRACE {
                watch.is_lost.store(true, Ordering::Relaxed);
            }
        }
        self.check_held()
    }

    /// Fails if a store of the held home has lost a file.
    pub(crate) fn check_files(&self, store: StoreName) -> Result<(), StoreError> {
        let files = self
            .held
            .watch
            .as_ref()
            .and_then(|watch| watch.files(store));
        match files.and_then(|files| files.check_all()) {
            Some(loss) => Err(StoreError::Io {
                action: "use",
                path: loss.path.display().to_string(),
                cause: FILE_LOST.to_owned(),
            }),
            None => Ok(()),
        }
    }

    /// The loss of this home, for the calls that report only errors of stores.
    #[doc(hidden)]
    pub fn loss(&self) -> StoreError {
        StoreError::Io {
            action: "use",
            path: self.shown_dir().display().to_string(),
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
            let _ = std::fs::remove_file(self.dir.join(SOCKET_FILE));
        }
    }

    /// The file system for one store of this home.
    pub(crate) fn vfs(&self, store: StoreName) -> Arc<dyn Vfs> {
        if let Some(watch) = &self.held.watch
            && let Some(files) = watch.files(store)
        {
            return Arc::new(HeldVfs {
                home: Arc::clone(watch),
                store: Arc::clone(files),
            });
        }
        Arc::new(RealVfs)
    }
}
