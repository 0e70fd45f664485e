//! Records the procedures that were begun in a home and are not complete.
//!
//! Invariant: a procedure's file is durable before its first change, and is removed after its last one.

use std::path::PathBuf;

use super::database::save_locally;
use super::{HomeDir, HomeError, files, gitignore};

/// A procedure with several steps.
#[derive(Debug, Clone, Copy)]
pub(super) enum Pending {
    /// A backup is being copied into a home that had none of its files.
    Restore,
    /// The replay store is being fenced. The file holds the Unix time to fence, in milliseconds.
    Fence,
    /// The other stores and the membership are being marked as restored.
    Marks,
}

impl Pending {
    /// The number in a name is the version of the format.
    pub(super) fn path(self, home: &HomeDir) -> PathBuf {
        home.dir().join(match self {
            Self::Restore => "restore-1.pending",
            Self::Fence => "fence-1.pending",
            Self::Marks => "marks-1.pending",
        })
    }

    pub(super) fn is_in(self, home: &HomeDir) -> bool {
        self.path(home).exists()
    }

    pub(super) fn begin(self, home: &HomeDir) -> Result<(), HomeError> {
        let path = self.path(home);
        gitignore::hide_new(&path, None);
        files::create_empty(&path).map_err(HomeError::io("create", &path))?;
        files::flush(home.dir())
    }

    pub(super) fn end(self, home: &HomeDir) -> Result<(), HomeError> {
        if !self.is_in(home) {
            return Ok(());
        }
        save_locally(&self.path(home), None)?;
        files::flush(home.dir())
    }
}

impl HomeDir {
    /// Whether a restore was begun here, and its copy is not yet complete and fenced.
    ///
    /// Neither the key nor the restore's file decides that alone. An operator can copy the key by hand, and the file
    /// outlasts a restore that is killed in its last step, after which an older release may run the home for months.
    /// The replay marker does: no backup contains it, and the restore's recovery writes it after the copy.
    pub(super) fn is_half_restored(&self) -> Result<bool, HomeError> {
        if !Pending::Restore.is_in(self) {
            return Ok(false);
        }
        let is_fenced = files::exists(&self.marker_path())?
            && !Pending::Marks.is_in(self)
            && !Pending::Fence.is_in(self);
        Ok(!is_fenced || !self.is_initialised()?)
    }

    /// Fails with [`HomeError::RestoreUnfinished`] if only a restore may use this home.
    #[doc(hidden)]
    pub fn check_restored(&self) -> Result<(), HomeError> {
        if self.is_half_restored()? {
            let path = self.dir.clone();
            return Err(HomeError::RestoreUnfinished { path });
        }
        Ok(())
    }
}
