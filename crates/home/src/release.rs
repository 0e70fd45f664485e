//! Records which release has last locked a home, and so may have migrated its files.

use std::fs;
use std::path::PathBuf;

use crate::{HomeDir, backup, files};

/// The version of the format, and this release.
const RECORD: &str = concat!("1 ", env!("CARGO_PKG_VERSION"), "\n");

impl HomeDir {
    /// Whether another release has last used this home. Locking it or opening its stores could then migrate them, after
    /// which that release refuses them.
    #[doc(hidden)]
    pub fn is_of_other_release(&self) -> bool {
        match fs::read(self.release_path()) {
            Ok(record) => record != RECORD.as_bytes(),
            // Releases before 0.13.0 wrote no record, and a backup has none.
            Err(_) => self.may_be_migrated() && !backup::is_backup(self).unwrap_or(true),
        }
    }

    /// The home must be locked.
    pub(super) fn record_release(&self) {
        let path = self.release_path();
        if fs::read(&path).is_ok_and(|record| record == RECORD.as_bytes())
            || !self.is_initialised().unwrap_or(false)
            || backup::is_backup(self).unwrap_or(true)
        {
            return;
        }
        // A full disk must not keep a node from starting, and the next lock tries again.
        if let Err(error) = files::replace(&path, RECORD.as_bytes(), files::PRIVATE) {
            tracing::debug!(%error, "cannot record the release that uses the home");
        }
    }

    fn release_path(&self) -> PathBuf {
        self.dir().join("last-release")
    }
}
