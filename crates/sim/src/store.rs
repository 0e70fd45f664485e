//! A node's record store: the production journal on an in-memory disk that can crash.

use std::path::Path;

use overlane_core::replay::{Batch, Fence};
use overlane_core::store::{RecordStore, Scan, StoreError};
use overlane_storage_native::disk::{Disk, FaultKind, FaultPlan, Image, Seeded};
use overlane_storage_native::fence::{fence_store, read_fence};
use overlane_storage_native::{JOURNAL_BUDGET_BYTES, JournalConfig, JournalStore, Pace};

const FOLDER: &str = "/home/replay";

/// Small segments, so that a run of a few minutes rotates and compacts them.
const SEGMENT_BYTES: usize = 64 * 1024;
const SEGMENTS: usize = 3;

/// After this many recorded operations, the disk discards the history that no crash can undo.
const EFFECTS_KEPT: usize = 256;

/// A store, open or closed, and its disk.
#[derive(Debug)]
pub(super) struct SimStore {
    disk: Disk,
    journal: Option<JournalStore>,
    /// A disk image from a few batches ago. Kept only for the forgetful-disk defect.
    earlier: Option<Image>,
    batches: u64,
}

impl SimStore {
    /// `forgetful` keeps older images, so that a crash can lose flushed writes.
    pub(super) fn new(forgetful: bool) -> Self {
        Self {
            disk: Disk::new(),
            journal: None,
            earlier: forgetful.then(Image::default),
            batches: 0,
        }
    }

    /// Opens and scans the store.
    ///
    /// # Errors
    /// The journal fails.
    pub(super) fn open(&mut self) -> Result<Scan, StoreError> {
        let config = JournalConfig {
            budget_bytes: JOURNAL_BUDGET_BYTES,
            segments: SEGMENTS,
            segment_bytes: SEGMENT_BYTES,
            pace: Pace::Stepped { records: 2 },
            ..JournalConfig::default()
        };
        self.journal = None;
        let mut journal = JournalStore::open(self.disk.vfs(), Path::new(FOLDER), config)?;
        let scan = journal.scan()?;
        self.journal = Some(journal);
        Ok(scan)
    }

    /// Makes a batch durable.
    ///
    /// # Errors
    /// The store is closed, or the journal fails.
    pub(super) fn write(&mut self, batch: &Batch) -> Result<(), StoreError> {
        let Some(journal) = &mut self.journal else {
            let cause = "the store is closed".to_owned();
            return Err(StoreError::Poisoned { cause });
        };
        journal.write(&batch.changes)?;
        self.batches += 1;
        // Snapshot rarely: images are copy-on-write, so each makes the next write copy its files.
        if let Some(earlier) = self
            .earlier
            .as_mut()
            .filter(|_| self.batches.is_multiple_of(8))
        {
            *earlier = self.disk.image();
        }
        if self.disk.position() > EFFECTS_KEPT {
            self.disk.forget_settled();
        }
        Ok(())
    }

    /// A backup of the store.
    pub(super) fn image(&self) -> Image {
        self.disk.image()
    }

    /// Replaces the store of a stopped node with a backup. `mark` gets the store and the fence to write.
    ///
    /// # Errors
    /// The backup does not open, or cannot be written.
    pub(super) fn restore(
        &mut self,
        backup: &Image,
        now_ms: u64,
        mark: impl FnOnce(&mut dyn RecordStore, &Fence) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        self.journal = None;
        self.disk = Disk::from_image(backup);
        let scan = self.open()?;
        self.journal.take().map_or(Ok(()), |mut journal| {
            let (fence, _) = fence_store(&mut journal, scan, now_ms, |_| Ok(()))?;
            mark(&mut journal, &fence)?;
            journal.seal()
        })
    }

    /// Lowers the fence of a stopped node to the present.
    pub(super) fn reset_fence(&mut self, now_ms: u64) -> Result<(), StoreError> {
        self.heal();
        self.open()?;
        self.journal.take().map_or(Ok(()), |mut journal| {
            let mut fence = read_fence(&mut journal)?;
            fence.reset(now_ms);
            journal.write(&[fence.to_change()])?;
            journal.seal()
        })
    }

    /// Gives a stopped node another disk without a fence, and returns its own.
    pub(super) fn swap(&mut self, image: &Image) -> Image {
        self.journal = None;
        std::mem::replace(&mut self.disk, Disk::from_image(image)).image()
    }

    /// Closes the store gracefully.
    pub(super) fn close(&mut self) {
        if let Some(mut journal) = self.journal.take() {
            // The next open detects a failure here.
            let _ = journal.seal();
        }
    }

    /// Kills the process but not the operating system, which completes the write of `batch`.
    pub(super) fn kill(&mut self, batch: Option<&Batch>) {
        if let Some(batch) = batch {
            let _ = self.write(batch);
        }
        self.journal = None;
    }

    /// Cuts the power at a random operation of writing `batch`, or while idle if there is none.
    pub(super) fn cut(&mut self, batch: Option<&Batch>, rng: &mut Seeded) {
        let from = self.disk.position();
        if let (Some(batch), Some(journal)) = (batch, &mut self.journal) {
            let _ = journal.write(&batch.changes);
        }
        self.crash(from, rng);
    }

    /// Cuts the power while the store is being opened.
    pub(super) fn cut_while_opening(&mut self, rng: &mut Seeded) {
        let from = self.disk.position();
        let _ = self.open();
        self.crash(from, rng);
    }

    /// Like [`cut`](Self::cut), but the disk reverts to its state of a few batches ago.
    pub(super) fn cut_with_a_forgetful_disk(&mut self) {
        self.journal = None;
        if let Some(earlier) = &self.earlier {
            self.disk = Disk::from_image(earlier);
        }
    }

    fn crash(&mut self, from: usize, rng: &mut Seeded) {
        self.journal = None;
        self.disk = crashed(&self.disk, from, rng);
    }

    /// Makes one of the next disk calls fail.
    pub(super) fn fail(&mut self, rng: &mut Seeded) {
        self.disk.fail(plan(rng));
    }

    /// Clears the injected fault, and returns whether it had fired.
    pub(super) fn heal(&mut self) -> bool {
        self.disk.heal()
    }
}

/// The disk after a power cut at a random operation at or after `from`.
pub(super) fn crashed(disk: &Disk, from: usize, rng: &mut Seeded) -> Disk {
    let effects = disk.position().saturating_sub(from);
    let count = u64::try_from(effects).unwrap_or(u64::MAX);
    let at = usize::try_from(rng.below(count.saturating_add(1))).unwrap_or(effects);
    Disk::from_image(&disk.recording().crash_image(from + at, rng))
}

/// A random fault for one of the next disk calls.
pub(super) fn plan(rng: &mut Seeded) -> FaultPlan {
    let kinds = [
        FaultKind::Io,
        FaultKind::NoSpace,
        FaultKind::FileFlush,
        FaultKind::Short,
        FaultKind::Interrupted,
    ];
    let drawn = usize::try_from(rng.below(5)).unwrap_or_default();
    let kind = kinds.get(drawn).copied().unwrap_or(FaultKind::Io);
    FaultPlan {
        kind,
        at: 1 + rng.below(3),
        for_good: matches!(kind, FaultKind::Io | FaultKind::NoSpace),
    }
}
