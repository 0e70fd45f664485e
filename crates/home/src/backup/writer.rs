//! Creates the directory of a backup, in the process that named it.
//!
//! Invariant: a backup is reported only after its files, their list and the directory entries that
//! lead to it are flushed. A backup that fails is removed.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use overlane_os::Dir;
use overlane_storage_native::repair::{DatabaseKind, verify};
use overlane_storage_native::vfs::RealVfs;
use overlane_storage_native::{QueuesStore, kind_of};

use super::tree::{self, Piece};
use super::{Backup, BackupError, COPIED, FORM, LIST, list};
use crate::{HomeDir, HomeError, StoreName, files, store};

/// A backup that is being written.
#[doc(hidden)]
#[derive(Debug)]
pub struct BackupWriter {
    dir: PathBuf,
    tree: tree::Writer,
    /// The directories that it created, outermost first. Empty once the backup is complete.
    created: Vec<(PathBuf, Dir)>,
    /// The user and group of the home, if root backs up another user's.
    owner: Option<(u32, u32)>,
    did: Option<String>,
    taken_ms: u64,
}

impl BackupWriter {
    pub(super) fn create(home: &HomeDir, to: &Path) -> Result<Self, BackupError> {
        let mut writer = Self {
            dir: to.to_owned(),
            tree: tree::Writer::new(to),
            created: Vec::new(),
            owner: files::other_owner(home.dir()),
            did: None,
            taken_ms: 0,
        };
        if files::exists(to).map_err(|cause| writer.failed(cause))? {
            return Err(BackupError::There(to.to_owned()));
        }
        if is_in_a_store(home, to) {
            return Err(writer.failed("it is inside a store of the home"));
        }
        for dir in files::missing(to).into_iter().rev() {
            let made = overlane_os::create_private_dir(dir);
            match made.and_then(|()| Dir::open(dir)) {
                Ok(handle) => writer.created.push((dir.to_owned(), handle)),
                Err(error) if error.kind() == ErrorKind::AlreadyExists && dir != to => {}
                Err(error) => return Err(writer.failed(error)),
            }
        }
        match writer.created.last() {
            Some((dir, _)) if dir == to => {
                crate::gitignore::hide_backup(to)?;
                Ok(writer)
            }
            _ => Err(BackupError::There(to.to_owned())),
        }
    }

    /// Writes the next piece of a snapshot.
    pub fn write(&mut self, piece: Piece<'_>) -> Result<(), BackupError> {
        if let Piece::Begin { did, taken_ms } = piece {
            (self.did, self.taken_ms) = (did.map(str::to_owned), taken_ms);
        }
        let written = self.tree.write(piece);
        Ok(written.map_err(HomeError::io("write", &self.dir))?)
    }

    /// Verifies the stores of the snapshot, and completes the backup.
    pub(super) fn finish(mut self) -> Result<Backup, BackupError> {
        // Closes the last file. Windows may list a removed file for as long as it is open.
        self.tree = tree::Writer::new(&self.dir);
        let copy = HomeDir::at(&self.dir);
        let did = match self.did.take() {
            Some(did) => did,
            None => copy.account_key()?.0.did().to_string(),
        };
        let records = match kind_of(&RealVfs, &copy.store_path())? {
            None => 0,
            Some(kind) => store::open(&copy.store_path(), kind)?.scan()?.records.len(),
        };
        for store in StoreName::ALL {
            let path = store.path(&copy);
            if let Some(kind) = store.database_kind()
                && files::exists(&path)?
            {
                verify(Arc::new(RealVfs), &path, kind)?;
            }
        }
        self.erase_acknowledged(&copy)?;
        let mut listed = Vec::new();
        for name in COPIED {
            list(&self.dir, Path::new(name), &mut listed)?;
        }
        let backup = Backup {
            form: FORM,
            did,
            taken_ms: self.taken_ms,
            records,
            files: listed,
        };
        self.commit(&serde_json::to_vec_pretty(&backup).unwrap_or_default())?;
        self.created.clear();
        Ok(backup)
    }

    /// Leaves no body of an acknowledged message in the copy of the queue store.
    fn erase_acknowledged(&self, copy: &HomeDir) -> Result<(), BackupError> {
        let path = copy.queues_path();
        if !files::exists(&path)? {
            return Ok(());
        }
        let mut store = QueuesStore::open(&path)?;
        overlane_delivery::erase_acknowledged(&mut store)?;
        let scratch = self.dir.join("queues.new");
        store.rewrite(&scratch)?;
        fs::remove_dir_all(&scratch).map_err(HomeError::io("remove", &scratch))?;
        // This open also removes what is left of the old database's log.
        Ok(verify(Arc::new(RealVfs), &path, DatabaseKind::Queues)?)
    }

    fn commit(&self, list: &[u8]) -> Result<(), BackupError> {
        tree::flush(&self.dir)?;
        files::replace(&self.dir.join(LIST), list, files::PRIVATE)?;
        self.hand_over();
        let mut created = self.created.iter();
        Ok(created.try_for_each(|(dir, _)| files::flush_entry(dir))?)
    }

    /// Gives the backup to the owner of the home, who must read it to restore it. A file system
    /// without owners refuses this, and the backup is still good.
    fn hand_over(&self) {
        if let Some((owner, ((_, dir), parents))) = self.owner.zip(self.created.split_last()) {
            let _ = dir.give_to(owner, true);
            for (_, parent) in parents {
                let _ = parent.give_to(owner, false);
            }
        }
    }

    /// The caller chose the destination, so a failure to create it is not a fault of the home.
    fn failed(&self, cause: impl ToString) -> BackupError {
        BackupError::NoPlace {
            path: self.dir.clone(),
            cause: cause.to_string(),
        }
    }
}

impl Drop for BackupWriter {
    fn drop(&mut self) {
        // Whatever remains has no list of files, or one that does not match, so it is never restored.
        for (dir, handle) in self.created.drain(..).rev() {
            // Windows does not remove an open directory.
            drop(handle);
            let _ = match dir == self.dir {
                true => fs::remove_dir_all(dir),
                false => fs::remove_dir(dir),
            };
        }
    }
}

/// A backup there would be copied into itself.
fn is_in_a_store(home: &HomeDir, to: &Path) -> bool {
    let to = std::path::absolute(to).unwrap_or_else(|_| to.to_owned());
    let Some(parent) = to.ancestors().find_map(|it| it.canonicalize().ok()) else {
        return false;
    };
    let stores = COPIED.iter().map(|name| home.dir().join(name));
    stores
        .filter_map(|it| it.canonicalize().ok())
        .any(|it| parent.starts_with(it))
}
