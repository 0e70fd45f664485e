//! Allows one daemon per home. The operating system holds the lock, so it is released however the
//! process exits. The file's contents only identify the holder.

use std::fs::{File, TryLockError};
use std::io::ErrorKind::{QuotaExceeded, StorageFull};
use std::io::{Read, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use overlane_os::LockFile;

use super::held::HomeWatch;
use super::{HomeDir, HomeError};

/// An exclusive lock on a home, released on drop.
#[derive(Debug)]
#[must_use]
pub struct HomeLock {
    _file: LockFile,
    pub(super) watch: Arc<HomeWatch>,
}

impl HomeLock {
    pub(super) fn take(path: &Path, home: &Path) -> Result<Self, HomeError> {
        let resolved = HomeDir::at(home).resolved();
        let file = overlane_os::open_private(&resolved.lock_path());
        let mut file = file.map_err(HomeError::io("open", path))?;
        lock(&mut file, path, home)?;
        name_holder(&mut file).map_err(HomeError::io("write", path))?;
        Self::of(file.into(), path, &resolved)
    }

    /// Locks another user's home without writing to it.
    pub(super) fn take_existing(path: &Path, home: &Path) -> Result<Self, HomeError> {
        let resolved = HomeDir::at(home).resolved();
        let mut file = File::open(resolved.lock_path()).map_err(HomeError::io("open", path))?;
        lock(&mut file, path, home)?;
        Self::of(file.into(), path, &resolved)
    }

    fn of(file: LockFile, path: &Path, resolved: &HomeDir) -> Result<Self, HomeError> {
        let watch = HomeWatch::of(resolved).map_err(HomeError::io("inspect", path))?;
        Ok(Self {
            _file: file,
            watch: Arc::new(watch),
        })
    }
}

impl Drop for HomeLock {
    fn drop(&mut self) {
        self.watch.is_unlocked.store(true, Ordering::SeqCst);
    }
}

fn lock(file: &mut File, path: &Path, home: &Path) -> Result<(), HomeError> {
    match overlane_os::try_lock(file) {
        Ok(()) => Ok(()),
        Err(TryLockError::WouldBlock) => Err(HomeError::InUse {
            path: home.to_owned(),
            pid: holder(file),
        }),
        Err(TryLockError::Error(error)) => Err(HomeError::io("lock", path)(error)),
    }
}

/// Writes in place, and only if the disk has room: a node must start on a full one.
fn name_holder(file: &mut File) -> std::io::Result<()> {
    let line = format!("{}\n", std::process::id());
    let written = file.write_all(line.as_bytes());
    match written.and_then(|()| file.set_len(line.len() as u64)) {
        Err(error) if matches!(error.kind(), StorageFull | QuotaExceeded) => Ok(()),
        written => written,
    }
}

fn holder(file: &mut File) -> Option<u32> {
    let mut text = String::new();
    file.take(16).read_to_string(&mut text).ok()?;
    text.trim().parse().ok()
}
