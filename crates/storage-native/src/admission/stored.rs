//! The folder of a receiver or a sender: a journal in `replay`, and its rollback marker in `replay.marker`.
//!
//! Invariant: wherever a repair is interrupted, the folder either refuses to open or admits nothing twice.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use overlane_core::replay::marker::Marker;
use overlane_core::replay::record::RECORD_MAX_BYTES;
use overlane_core::replay::{Fence, restored};
use overlane_core::store::{RecordStore, StoreError};

use super::{CAPACITY_MAX, Error, Options};
use crate::fence::{fence_record, fence_store, read_fence};
use crate::vfs::{Vfs, failed};
use crate::{JournalConfig, JournalStore, MarkedStore, MarkerFile, StoreAdmin, kind_of, open_on};

/// The engine's capacity bounds the store, so the budget allows for the highest one.
const BUDGET_BYTES: u64 = CAPACITY_MAX as u64 * RECORD_MAX_BYTES as u64;

/// A new journal's segments grow with the capacity, so that checkpoints take the same share of its writes.
const SEGMENT_BYTES_PER_STREAM: usize = 128;
const SEGMENT_MIN_BYTES: usize = 32 * 1024;

/// Makes a closed folder usable after damage, and changes nothing in an intact one.
///
/// It archives each damaged record. That record's sender is then refused, with `replay/fenced`, for all that it signs
/// until five minutes from now. If the loss is wider, this does the same as [`recover`], under the same condition.
///
/// # Errors
/// The folder is in use, or cannot be written.
pub fn repair(folder: impl AsRef<Path>, options: &Options) -> Result<(), Error> {
    match Stored::at(folder.as_ref(), options)
        .clear_damaged(options.now().wall_ms)
        .map_err(Error::from)
    {
        Err(Error::NeedsRepair(_)) => recover(folder, options),
        repaired => repaired,
    }
}

/// Makes a closed folder safe after it was lost, or restored from a backup or a snapshot.
///
/// A receiver then refuses, with `replay/fenced`, all requests that are signed until five minutes from now. That
/// covers its lost admissions, on the condition that the clock does not read less now than it did at any of them.
///
/// # Errors
/// The folder is in use, or cannot be written.
pub fn recover(folder: impl AsRef<Path>, options: &Options) -> Result<(), Error> {
    Stored::at(folder.as_ref(), options)
        .recover(options.now().wall_ms)
        .map_err(Error::Store)
}

/// Opens the folder's store at each call. Only the first may create it.
pub(super) fn opener(
    folder: &Path,
    options: &Options,
) -> impl FnMut() -> Result<MarkedStore, StoreError> + use<> {
    let (stored, mut may_create) = (Stored::at(folder, options), true);
    move || stored.open_checked(std::mem::take(&mut may_create))
}

struct Stored {
    vfs: Arc<dyn Vfs>,
    folder: PathBuf,
    store: PathBuf,
    marker: MarkerFile,
    segment_bytes: usize,
}

impl Stored {
    fn at(folder: &Path, options: &Options) -> Self {
        let folder = &options.vfs.absolute(folder);
        Self {
            vfs: Arc::clone(&options.vfs),
            segment_bytes: (options.capacity.next_power_of_two() * SEGMENT_BYTES_PER_STREAM)
                .max(SEGMENT_MIN_BYTES),
            folder: folder.into(),
            store: folder.join("replay"),
            marker: MarkerFile::at(Arc::clone(&options.vfs), folder.join("replay.marker")),
        }
    }

    fn open_checked(&self, may_create: bool) -> Result<MarkedStore, StoreError> {
        if kind_of(self.vfs.as_ref(), &self.store)?.is_none() {
            let path = self.folder.display().to_string();
            if !may_create {
                return Err(StoreError::RolledBack {
                    path,
                    cause: "the store is missing".into(),
                });
            }
            if let Ok(Some(_)) = kind_of(self.vfs.as_ref(), &self.folder) {
                let cause =
                    "it is a store itself; move its files to a subfolder named `replay`".into();
                return Err(StoreError::WrongKind { path, cause });
            }
            self.marker.check_unused(&self.store)?;
        }
        self.marker.clone().guard(self.open()?)
    }

    fn open(&self) -> Result<Box<dyn StoreAdmin>, StoreError> {
        let vfs = Arc::clone(&self.vfs);
        if let Some(kind) = kind_of(vfs.as_ref(), &self.store)? {
            return open_on(vfs, &self.store, kind, BUDGET_BYTES);
        }
        let config = JournalConfig {
            budget_bytes: BUDGET_BYTES,
            segment_bytes: self.segment_bytes,
            ..JournalConfig::default()
        };
        Ok(Box::new(JournalStore::open(vfs, &self.store, config)?))
    }

    fn clear_damaged(&self, now_ms: u64) -> Result<(), StoreError> {
        let mut store = self.open_checked(false)?;
        read_fence(&mut store)?;
        for (name, found) in store.scan()?.records {
            if name != Fence::name() && restored(name, found).is_err() {
                fence_record(&mut store, name, now_ms)?;
            }
        }
        store.seal()
    }

    fn recover(&self, now_ms: u64) -> Result<(), StoreError> {
        let require = |fence: &Fence| self.marker.replace(Marker::requiring(fence));
        let open = || self.open().and_then(|mut store| Ok((store.scan()?, store)));
        let (scan, mut store) = match open() {
            Err(StoreError::Damaged { .. } | StoreError::WrongKind { .. }) => {
                let mut fence = Fence::default();
                fence.raise(now_ms);
                require(&fence)?;
                let kept = self.store.with_extension(format!("damaged-{now_ms}"));
                self.vfs
                    .rename(&self.store, &kept)
                    .map_err(failed("rename", &self.store))?;
                open()?
            }
            opened => opened?,
        };
        let (fence, _) = fence_store(store.as_mut(), scan, now_ms, require)?;
        store.write(&[fence.to_change()])?;
        store.seal()?;
        // Guarding the store records all of it in the marker.
        self.marker.clone().guard(store).map(drop)
    }
}
