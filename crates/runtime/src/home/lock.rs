//! Allows one daemon per home. The operating system holds the lock, so it is released however the
//! process exits. The file's contents only identify the holder.

use std::fs::File;
use std::io::ErrorKind::{QuotaExceeded, StorageFull};
use std::io::{Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;

use super::HomeError;

/// An exclusive lock on a home, released on drop.
#[derive(Debug)]
#[must_use]
pub struct HomeLock {
    _file: File,
}

impl HomeLock {
    pub(super) fn take(path: &Path, home: &Path) -> Result<Self, HomeError> {
        let mut file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(path)
            .map_err(HomeError::io("open", path))?;
        lock(&mut file, path, home)?;
        name_holder(&mut file).map_err(HomeError::io("write", path))?;
        Ok(Self { _file: file })
    }

    /// Locks another user's home without writing to it.
    pub(super) fn take_existing(path: &Path, home: &Path) -> Result<Self, HomeError> {
        let mut file = File::open(path).map_err(HomeError::io("open", path))?;
        lock(&mut file, path, home)?;
        Ok(Self { _file: file })
    }
}

fn lock(file: &mut File, path: &Path, home: &Path) -> Result<(), HomeError> {
    match flock(&*file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(()),
        Err(Errno::WOULDBLOCK) => Err(HomeError::InUse {
            path: home.to_owned(),
            pid: holder(file),
        }),
        Err(errno) => Err(HomeError::io("lock", path)(errno.into())),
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
