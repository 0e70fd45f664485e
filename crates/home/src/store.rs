//! Opens the replay store of a home, and checks it against its rollback marker.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use overlane_core::store::StoreError;
use overlane_storage_native::vfs::{RealVfs, ReserveVfs, Vfs};
use overlane_storage_native::{
    FILES_BUDGET_BYTES, JOURNAL_BUDGET_BYTES, MarkerFile, StoreAdmin, StoreKind, kind_of,
};

use super::pending::Pending;
use super::{HomeDir, StoreName};

impl HomeDir {
    /// The file that detects a lost or rolled-back replay store.
    pub fn marker_path(&self) -> PathBuf {
        self.dir().join("replay.marker")
    }

    /// The kind of the replay store; `None` if the node has never run.
    ///
    /// # Errors
    /// [`StoreError::RolledBack`] if there was a store and it is gone, or if a recovery is unfinished.
    pub fn store_kind(&self) -> Result<Option<StoreKind>, StoreError> {
        self.require_embedded("opening the replay store in the home")?;
        if Pending::Fence.is_in(self) || Pending::Marks.is_in(self) {
            return Err(StoreError::RolledBack {
                path: self.store_path().display().to_string(),
                cause: "a recovery is unfinished".to_owned(),
            });
        }
        let kind = kind_of(&RealVfs, &self.store_path())?;
        if kind.is_none() {
            self.marker().check_unused(&self.store_path())?;
        }
        Ok(kind)
    }

    /// The replay store's file system, with access to the queue store's reserve.
    #[doc(hidden)]
    pub fn reserve_vfs(&self) -> Arc<dyn Vfs> {
        Arc::new(ReserveVfs::new(
            self.vfs(StoreName::Replay),
            &self.queues_path(),
        ))
    }

    #[doc(hidden)]
    pub fn marker(&self) -> MarkerFile {
        MarkerFile::at(self.vfs(StoreName::Replay), self.marker_path())
    }
}

/// Opens the home's store, or creates its first one.
pub(super) fn open_checked(
    home: &HomeDir,
    kind: StoreKind,
) -> Result<Box<dyn StoreAdmin>, StoreError> {
    home.store_kind()?;
    let open = || open_on(home.reserve_vfs(), &home.store_path(), kind);
    let store = match open() {
        // A home without a reserve. The recovery of a database returns its free pages.
        Err(StoreError::Full { .. }) if home.queues_path().join("database").exists() => {
            drop(home.open_queues());
            open()?
        }
        store => store?,
    };
    Ok(Box::new(home.marker().guard(store)?))
}

/// Opens or creates the store in `path`, without a marker. It is locked until dropped.
#[doc(hidden)]
pub fn open(path: &Path, kind: StoreKind) -> Result<Box<dyn StoreAdmin>, StoreError> {
    open_on(Arc::new(RealVfs), path, kind)
}

fn open_on(
    vfs: Arc<dyn Vfs>,
    path: &Path,
    kind: StoreKind,
) -> Result<Box<dyn StoreAdmin>, StoreError> {
    let budget_bytes = match kind {
        StoreKind::Files => FILES_BUDGET_BYTES,
        StoreKind::Journal => JOURNAL_BUDGET_BYTES,
    };
    overlane_storage_native::open_on(vfs, path, kind, budget_bytes)
}
