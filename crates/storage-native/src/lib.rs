#![doc = include_str!("../README.md")]

mod admin;
pub mod admission;
mod database;
#[cfg(any(test, feature = "disk"))]
pub mod disk;
pub mod fence;
pub mod files;
mod folder;
pub mod journal;
mod logs;
mod marked;
mod mutant;
mod queues;
mod refs;
pub mod repair;
#[cfg(any(test, feature = "testkit"))]
pub mod testkit;
pub mod vfs;
mod wal;

use std::path::Path;
use std::sync::Arc;

pub use overlane_core::store::RECORD_BYTES_MAX;
use overlane_core::store::StoreError;

pub use admin::{Cleared, StoreAdmin, StoreSummary};
pub use files::{FILES_BUDGET_BYTES, FilesStore};
pub use folder::{StoreKind, kind_of};
pub use journal::{JOURNAL_BUDGET_BYTES, JournalConfig, JournalStore, Pace};
pub use logs::{
    DIRECTORIES_CACHED, FINGERPRINTS_KEPT, LARGE_LOG_ENVELOPES, LEAF_RECORDS, LOGS_CACHE_BYTES,
    LOGS_WARMED_BYTES, LogIndex, LogsStore, NAME_LEAF_RECORDS, RECENT_NAMES_MAX,
};
pub use marked::{MARKER_LOG_MAX_BYTES, MarkedStore, MarkerFile};
pub use queues::{QUEUE_LOG_SEGMENTS, QUEUES_CACHE_BYTES, QueuesStore, RowCipher};
pub use refs::{REFS_CACHE_BYTES, RefsStore};

/// Opens the store of this kind in a folder of the real file system, creating it if there is none.
/// The returned [`StoreAdmin`] is also the `RecordStore` that a node runs on.
///
/// # Errors
/// As [`FilesStore::open`] and [`JournalStore::open`].
pub fn open(
    path: &Path,
    kind: StoreKind,
    budget_bytes: u64,
) -> Result<Box<dyn StoreAdmin>, StoreError> {
    open_on(Arc::new(vfs::RealVfs), path, kind, budget_bytes)
}

/// Like [`open`], on any file system.
///
/// # Errors
/// As [`open`].
pub fn open_on(
    vfs: Arc<dyn vfs::Vfs>,
    path: &Path,
    kind: StoreKind,
    budget_bytes: u64,
) -> Result<Box<dyn StoreAdmin>, StoreError> {
    Ok(match kind {
        StoreKind::Files => Box::new(FilesStore::open(vfs, path, budget_bytes)?),
        StoreKind::Journal => {
            let config = JournalConfig {
                budget_bytes,
                ..JournalConfig::default()
            };
            Box::new(JournalStore::open(vfs, path, config)?)
        }
    })
}
