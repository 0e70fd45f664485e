//! Notices a database whose directory was deleted, which would otherwise look like a new one.
//!
//! Once the node has opened a database, an empty file beside its directory says that it must exist.
//! The replay store has its own marker.

use std::path::{Path, PathBuf};

use overlane_core::store::StoreError;

use super::{HomeDir, StoreName, files};

impl StoreName {
    fn marker_path(self, home: &HomeDir) -> PathBuf {
        self.path(home).with_extension("marker")
    }
}

impl HomeDir {
    /// Checks that a store which the node has used still exists.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if its directory was deleted or emptied, and
    /// [`StoreError::RolledBack`] for the replay store. [`StoreError::Io`] if a running node has lost one of its files.
    pub fn check_present(&self, store: StoreName) -> Result<(), StoreError> {
        self.check_held().map_err(|_| self.loss())?;
        let files = self.check_files(store);
        if !self.is_deleted(store) {
            return files;
        }
        match store {
            StoreName::Replay => self.store_kind().map(drop),
            _ => Err(StoreError::Damaged {
                path: store.path(self).display().to_string(),
                cause: "the directory was deleted or emptied".to_owned(),
            }),
        }
    }

    /// Whether a store that the node has used would now look like a new one.
    pub(crate) fn is_deleted(&self, store: StoreName) -> bool {
        let is_absent = |path: &Path| path.try_exists().is_ok_and(|exists| !exists);
        let folder = store.path(self);
        // A store that has only one of these files reports the loss of the other when it opens.
        is_absent(&folder.join("kind"))
            && is_absent(&folder.join("database"))
            && !is_absent(&store.marker_path(self))
            && !self.is_in_postgres().unwrap_or_default()
    }

    /// Records that a database exists. If the disk is full, the next open does so.
    #[doc(hidden)]
    pub fn mark_present(&self, store: StoreName) {
        let marker = store.marker_path(self);
        if store == StoreName::Replay || files::exists(&marker).unwrap_or_default() {
            return;
        }
        let created = files::create_empty(&marker).and_then(|()| overlane_os::flush(self.dir()));
        if let Err(error) = created {
            tracing::warn!(%error, path = %marker.display(), "cannot create a store's marker");
        }
    }
}
