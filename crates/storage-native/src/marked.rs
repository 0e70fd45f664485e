//! A replay store that is checked against a rollback [`Marker`] in a file outside it.
//!
//! The marker is never ahead of the store: a batch is appended to it only once the batch is
//! durable. Appends are not flushed, so they cost an admission no flush and survive a crash of the
//! process. A power cut loses those that the system has not written back yet.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use overlane_core::replay::marker::{Behind, Marker};
use overlane_core::replay::record::RecordId;
use overlane_core::store::{Change, Effect, Found, RecordName, RecordStore, Scan, StoreError};

use crate::admin::{Cleared, StoreAdmin, StoreSummary};
use crate::vfs::{OpenMode, Vfs, VfsFile, failed, read_whole, write_all_at};

/// A marker is compacted when this much has been appended: about 87,000 batches of one record.
pub const MARKER_LOG_MAX_BYTES: u64 = 4 * 1024 * 1024;

/// Room for that log, for the records of the largest receiver and for one batch that changes them all.
const MARKER_MAX_BYTES: usize = MARKER_LOG_MAX_BYTES as usize + 64 * crate::admission::CAPACITY_MAX;

/// Where a rollback marker is kept.
#[derive(Debug, Clone)]
pub struct MarkerFile {
    vfs: Arc<dyn Vfs>,
    path: PathBuf,
}

impl MarkerFile {
    /// The marker at `path`, which must be outside the store's directory.
    pub fn at(vfs: Arc<dyn Vfs>, path: impl Into<PathBuf>) -> Self {
        let path = vfs.absolute(&path.into());
        Self { vfs, path }
    }

    /// Checks that no store is expected in `folder`, before one is created there.
    ///
    /// # Errors
    /// [`StoreError::RolledBack`] if there is a marker.
    pub fn check_unused(&self, folder: &Path) -> Result<(), StoreError> {
        match self.read(folder)? {
            None => Ok(()),
            Some(_) => Err(rolled_back(folder, "the store is missing".to_owned())),
        }
    }

    /// Checks an open store, and keeps the marker up to date from now on. A store without a marker
    /// is trusted and gets one.
    ///
    /// # Errors
    /// [`StoreError::RolledBack`] if the store is behind the marker or the marker is corrupt. The
    /// marker is then left unchanged.
    pub fn guard(self, mut store: Box<dyn StoreAdmin>) -> Result<MarkedStore, StoreError> {
        let folder = store.summary().folder;
        let scan = store.scan()?;
        let stored = self.read(&folder)?;
        let was_marked = stored.is_some();
        let checked = stored.unwrap_or_default().check(&scan);
        let mut marker = checked.map_err(|Behind { missing, older, .. }| {
            let cause = format!("records missing: {missing}, out of date: {older}");
            rolled_back(&folder, cause)
        })?;
        let log = match self.rewrite(&mut marker) {
            // The older marker is safe, and a node must start on a full disk to be drained.
            Err(error @ StoreError::Full { .. }) if was_marked => {
                tracing::warn!(%error, "cannot update the replay marker; will retry");
                None
            }
            log => Some(log?),
        };
        Ok(MarkedStore {
            log,
            file: self,
            marker,
            scanned: Some(scan),
            store,
        })
    }

    /// Replaces the marker, atomically and durably.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn replace(&self, mut marker: Marker) -> Result<(), StoreError> {
        self.rewrite(&mut marker).map(drop)
    }

    fn read(&self, folder: &Path) -> Result<Option<Marker>, StoreError> {
        let bytes = match read_whole(self.vfs.as_ref(), &self.path, MARKER_MAX_BYTES) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(failed("read", &self.path))?,
        };
        let marker = Marker::decode(&bytes);
        marker.map(Some).map_err(|error| {
            rolled_back(
                folder,
                format!("its marker {} {error}", self.path.display()),
            )
        })
    }

    fn rewrite(&self, marker: &mut Marker) -> Result<Log, StoreError> {
        let bytes = marker.encode();
        let temporary = self.path.with_extension("marker.tmp");
        let folder = self.path.parent().filter(|it| !it.as_os_str().is_empty());
        let write = || {
            let mut file = self.vfs.open(&temporary, OpenMode::Create)?;
            write_all_at(file.as_mut(), &bytes, 0)?;
            file.flush()?;
            drop(file);
            self.vfs.rename(&temporary, &self.path)?;
            self.vfs.flush_folder(folder.unwrap_or(Path::new(".")))?;
            self.vfs.open(&self.path, OpenMode::Update)
        };
        Ok(Log {
            file: write().map_err(failed("write", &self.path))?,
            start: bytes.len() as u64,
            appended: 0,
        })
    }
}

fn rolled_back(folder: &Path, cause: String) -> StoreError {
    let path = folder.display().to_string();
    StoreError::RolledBack { path, cause }
}

/// An open marker file.
#[derive(Debug)]
struct Log {
    file: Box<dyn VfsFile>,
    start: u64,
    appended: u64,
}

/// A replay store that has passed the check against its marker.
#[derive(Debug)]
pub struct MarkedStore {
    file: MarkerFile,
    marker: Marker,
    /// `None` after a failed write, until the file has been rewritten.
    log: Option<Log>,
    /// The scan of the check, until it is used or out of date.
    scanned: Option<Scan>,
    // Dropped last: its lock also covers the marker.
    store: Box<dyn StoreAdmin>,
}

impl MarkedStore {
    /// A failure leaves an older marker, which is safe, so it does not fail the batch.
    fn append(&mut self, batch: &[Change]) {
        let entry = self.marker.record(batch);
        let failed_before = self.log.is_none();
        let written = match self.log.take() {
            Some(mut log) if log.appended < MARKER_LOG_MAX_BYTES => {
                let offset = log.start.saturating_add(log.appended);
                log.appended = log.appended.saturating_add(entry.len() as u64);
                let written = write_all_at(log.file.as_mut(), &entry, offset);
                written
                    .map(|()| log)
                    .map_err(failed("write", &self.file.path))
            }
            _ => self.file.rewrite(&mut self.marker),
        };
        match written {
            Ok(log) => self.log = Some(log),
            Err(_) if failed_before => {}
            Err(error) => tracing::warn!(%error, "cannot update the replay marker; will retry"),
        }
    }

    /// Called before records are removed without a newer floor, which would look like a loss.
    fn forget(&mut self, names: impl Iterator<Item = RecordName>) -> Result<(), StoreError> {
        names.for_each(|name| self.marker.forget(name));
        self.log = None;
        self.log = Some(self.file.rewrite(&mut self.marker)?);
        Ok(())
    }
}

impl RecordStore for MarkedStore {
    fn scan(&mut self) -> Result<Scan, StoreError> {
        self.scanned.take().map_or_else(|| self.store.scan(), Ok)
    }

    fn write(&mut self, batch: &[Change]) -> Result<(), StoreError> {
        self.scanned = None;
        let removed = || {
            batch
                .iter()
                .filter(|it| matches!(it.effect, Effect::Remove))
        };
        if removed().next().is_some() {
            let floor = RecordId::Floor.name();
            let raises = |it: &Change| it.name == floor && matches!(it.effect, Effect::Write(_));
            if !batch.iter().any(raises) {
                self.forget(removed().map(|it| it.name))?;
            }
        }
        self.store.write(batch)?;
        self.append(batch);
        Ok(())
    }

    fn seal(&mut self) -> Result<(), StoreError> {
        self.store.seal()
    }
}

impl StoreAdmin for MarkedStore {
    fn summary(&self) -> StoreSummary {
        self.store.summary()
    }

    fn show(&mut self, name: RecordName) -> Result<Found, StoreError> {
        self.store.show(name)
    }

    fn clear(&mut self, name: RecordName) -> Result<Cleared, StoreError> {
        self.scanned = None;
        self.forget([name].into_iter())?;
        self.store.clear(name)
    }
}

impl Drop for MarkedStore {
    fn drop(&mut self) {
        if let Some(log) = self.log.as_mut().filter(|log| log.appended > 0)
            && let Err(error) = log.file.flush()
        {
            tracing::warn!(%error, "cannot flush the replay marker");
        }
    }
}
