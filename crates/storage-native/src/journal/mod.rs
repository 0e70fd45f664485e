//! The default replay store: a journal with one append and one flush per batch.
//!
//! A batch becomes one `frame`, appended to a preallocated `segment`, and is committed when that
//! frame is flushed. Each record's cell has its own checksum and its old and new versions.
//!
//! A failed write or flush poisons the store. Reopening starts a new epoch and rewrites the last
//! frame, which may be readable without being durable.
//!
//! A `snapshot` compacts the journal while it runs, and its directory lists the records that must
//! exist. A damaged record is reported, kept and never overwritten, and affects no other.
//!
//! `spec/store-format.md` specifies the format.

mod admin;
mod bad;
mod cell;
mod checkpoint;
pub(crate) mod fields;
mod frame;
mod load;
#[cfg(any(test, feature = "testkit"))]
mod locate;
mod make;
mod open;
mod recover;
pub(crate) mod segment;
mod snapshot;
mod stage;
mod table;

use std::path::Path;
use std::sync::Arc;

use overlane_core::store::{Change, RecordName, RecordStore, Scan, StoreError};

use overlane_core::replay::record;

use crate::RECORD_BYTES_MAX;
use crate::folder::Folder;
use crate::mutant::broken;
use crate::vfs::Vfs;
use checkpoint::{Checkpoint, FinishedCheckpoint, OldSnapshot, Running};
use fields::{HASH_BYTES, Keys};
use frame::{BLOCK_BYTES, FrameKind, FrameWriter, Head};
use segment::Segments;
use snapshot::Header;
use stage::{Stage, Staged};
use table::{Entry, Location, Table};

pub use checkpoint::Pace;
#[cfg(any(test, feature = "testkit"))]
pub(crate) use locate::locate;
pub(crate) use make::refuse_used;
#[cfg(any(test, feature = "testkit"))]
pub(crate) use snapshot::RECORD_OVERHEAD_BYTES;

/// Applies a series of deltas to a whole record.
pub type ApplyDeltas = fn(whole: &[u8], deltas: &[Vec<u8>]) -> Result<Vec<u8>, String>;

/// The size budget for a node's records. A full replay table fits, with the leaves' share, which
/// is as large.
pub const JOURNAL_BUDGET_BYTES: u64 = 80 * 1024 * 1024;

const RECORDS_MAX: u64 = 2 * 32_768;
const REPLAY_STORE_BYTES_MAX: u64 = 2 * 28_692_288;
const _: () = assert!(
    REPLAY_STORE_BYTES_MAX + RECORDS_MAX * snapshot::RECORD_OVERHEAD_BYTES as u64
        <= JOURNAL_BUDGET_BYTES
);

/// The minimum number of segments: one active, and one to switch to.
const SEGMENTS_MIN: usize = 2;
/// The minimum length of a segment.
const SEGMENT_BLOCKS_MIN: usize = 8;
/// A record may take at most half a segment. Its frame also repeats the previous frame's names,
/// which take less than a quarter.
const SEGMENT_SHARE: usize = 2;

/// A journal's configuration. An existing journal keeps the geometry that it was created with.
#[derive(Debug, Clone, Copy)]
pub struct JournalConfig {
    /// The maximum total size of its records.
    pub budget_bytes: u64,
    /// The number of segments, at least two.
    pub segments: usize,
    /// The length of each segment: a multiple of 4 KiB, and at least 32 KiB. All segments are
    /// allocated when the store is created.
    pub segment_bytes: usize,
    /// How its checkpoints are run.
    pub pace: Pace,
    /// How its deltas are applied.
    pub apply: ApplyDeltas,
}

impl Default for JournalConfig {
    fn default() -> Self {
        Self {
            budget_bytes: JOURNAL_BUDGET_BYTES,
            segments: 4,
            segment_bytes: 8 * 1024 * 1024,
            pace: Pace::Background,
            apply: apply_replay_deltas,
        }
    }
}

/// The deltas of replay records.
fn apply_replay_deltas(whole: &[u8], deltas: &[Vec<u8>]) -> Result<Vec<u8>, String> {
    record::apply_all(whole, deltas.iter().map(Vec::as_slice)).map_err(|error| error.to_string())
}

/// The journal store. Dropping it waits for a running checkpoint and releases the lock, but does
/// not seal the last frame.
#[derive(Debug)]
pub struct JournalStore {
    folder: Folder,
    keys: Keys,
    pace: Pace,
    table: Table,
    segments: Segments,
    position: Position,
    stage: Stage,
    writer: FrameWriter,
    snapshot: OldSnapshot,
    running: Option<Running>,
    scanned: Option<Scan>,
    foreign_entries: usize,
    cleared_kept: usize,
    leftovers_removed: usize,
    poisoned: Option<String>,
}

/// The journal's write position.
#[derive(Debug)]
struct Position {
    epoch: u64,
    epoch_start: u64,
    /// The number of the last frame. `hash`, `names` and `sealed` describe that frame too.
    number: u64,
    hash: [u8; HASH_BYTES],
    names: Vec<RecordName>,
    sealed: bool,
}

impl JournalStore {
    /// Opens the store in this folder, creating it if there is none.
    ///
    /// # Errors
    /// [`StoreError`] if the folder is not writable or is full, is locked by another process, holds
    /// another kind of store, exceeds the budget, or has damage that cannot be attributed to
    /// specific records.
    pub fn open(vfs: Arc<dyn Vfs>, path: &Path, config: JournalConfig) -> Result<Self, StoreError> {
        open::open(vfs, path, config)
    }

    /// Writes a snapshot now, even if the segments still have room.
    ///
    /// # Errors
    /// [`StoreError`]; the store is then poisoned.
    pub fn checkpoint(&mut self) -> Result<(), StoreError> {
        self.refuse_poisoned()?;
        self.checkpoint_now().map_err(|error| self.poison(error))
    }

    /// Writes a batch as one frame, or as several if it does not fit a segment.
    fn commit(&mut self, stage: &Stage, batch: &[Change]) -> Result<(), StoreError> {
        let mut in_frame = stage.list();
        let mut count = 0_usize;
        for staged in stage.list() {
            let bytes = stage.bytes(staged);
            let witnesses = self.position.names.len();
            let blocks = self.writer.blocks_with(witnesses, bytes.len());
            if blocks > self.segments.blocks() && !self.writer.is_empty() {
                self.append(FrameKind::Batch)?;
                let (appended, rest) = in_frame.split_at(count);
                self.settle(appended, batch);
                (in_frame, count) = (rest, 0);
            }
            let head = (staged.kind, staged.old, staged.new);
            self.writer.push(staged.name, head, bytes);
            count = count.saturating_add(1);
        }
        self.append(FrameKind::Batch)?;
        self.settle(in_frame, batch);
        Ok(())
    }

    /// Updates the table after each frame, so that a checkpoint contains every frame that it
    /// covers.
    fn settle(&mut self, in_frame: &[Staged], batch: &[Change]) {
        let rows = in_frame.iter().filter_map(|staged| staged.row);
        rows.for_each(|row| self.table.fetch(row));
        for staged in in_frame {
            let Some(image) = staged.image(batch) else {
                self.table.remove(staged.name);
                continue;
            };
            let entry = Entry {
                version: staged.new,
                stamp: self.position.number,
                place: Location::Image(Arc::clone(image)),
                bytes_bound: staged.bytes_bound,
            };
            match staged.row {
                Some(row) => self.table.put_at(row, entry),
                None => self.table.put(staged.name, entry),
            }
        }
    }

    /// Appends what the writer holds as the next frame and makes it durable.
    fn append(&mut self, kind: FrameKind) -> Result<(), StoreError> {
        let blocks = self.writer.blocks(self.position.names.len());
        if !self.segments.has_room(blocks) {
            self.turn()?;
        }
        let head = Head {
            kind,
            epoch: self.position.epoch,
            epoch_start: self.position.epoch_start,
            number: self.position.number.saturating_add(1),
            previous: self.position.hash,
        };
        let (bytes, hash) = self.writer.finish(&head, &self.position.names);
        self.segments.append(bytes, head.number)?;
        self.position.number = head.number;
        self.position.hash = hash;
        self.position.names.clear();
        self.position.names.extend(self.writer.names());
        self.writer.clear();
        self.position.sealed = kind == FrameKind::Seal;
        Ok(())
    }

    /// Switches to a free segment, running a checkpoint first if there is none.
    fn turn(&mut self) -> Result<(), StoreError> {
        self.harvest()?;
        let freed_early = broken!(FreeAtBegin) && self.running.is_some();
        let covered = match freed_early {
            true => self.position.number,
            false => self.snapshot.covered,
        };
        if !self.segments.turn(covered) {
            self.checkpoint_now()?;
            self.segments.turn(self.snapshot.covered);
        }
        let free = self.segments.free(self.snapshot.covered);
        if self.running.is_none() && free < self.segments.count() / 2 {
            self.running = Some(Running::start(self.begin_checkpoint()?, self.pace)?);
        }
        Ok(())
    }

    fn begin_checkpoint(&self) -> Result<Checkpoint, StoreError> {
        Checkpoint::begin(
            Arc::clone(&self.folder.vfs),
            self.folder.path.clone(),
            self.keys.clone(),
            Header {
                epoch: self.position.epoch,
                covered: self.position.number,
                hash: self.position.hash,
            },
            self.snapshot.clone(),
            self.table.freeze(),
        )
    }

    /// Finishes the running checkpoint, and runs another if it does not cover every frame.
    fn checkpoint_now(&mut self) -> Result<(), StoreError> {
        if let Some(running) = self.running.take() {
            let done = running.wait()?;
            self.take_in(done);
        }
        if self.snapshot.covered < self.position.number {
            let done = self.begin_checkpoint()?.run()?;
            self.take_in(done);
        }
        Ok(())
    }

    /// Advances the running checkpoint, and installs it if it has finished.
    fn harvest(&mut self) -> Result<(), StoreError> {
        if let Some(running) = self.running.take() {
            match running.poll() {
                Ok(done) => self.take_in(done?),
                Err(running) => self.running = Some(running),
            }
        }
        Ok(())
    }

    fn take_in(&mut self, done: FinishedCheckpoint) {
        self.table.thaw(&done.stamps, &done.listed);
        self.snapshot = OldSnapshot {
            covered: done.covered,
            file_bytes: done.file_bytes,
            keep: false,
        };
    }

    fn refuse_poisoned(&self) -> Result<(), StoreError> {
        match &self.poisoned {
            Some(cause) => Err(StoreError::Poisoned {
                cause: cause.clone(),
            }),
            None => Ok(()),
        }
    }

    fn poison(&mut self, error: StoreError) -> StoreError {
        tracing::error!(store = %self.folder.path.display(), %error, "the replay store failed and refuses further writes");
        self.poisoned.get_or_insert(error.to_string());
        error
    }
}

impl RecordStore for JournalStore {
    fn scan(&mut self) -> Result<Scan, StoreError> {
        self.refuse_poisoned()?;
        match self.scanned.take() {
            Some(scan) => Ok(scan),
            None => self.scan_again(),
        }
    }

    fn write(&mut self, batch: &[Change]) -> Result<(), StoreError> {
        self.refuse_poisoned()?;
        let harvested = self.harvest();
        harvested.map_err(|error| self.poison(error))?;
        if batch.is_empty() {
            return Ok(());
        }
        let segment_bytes = self.segments.blocks().saturating_mul(BLOCK_BYTES);
        let bytes_max = RECORD_BYTES_MAX.min(segment_bytes / SEGMENT_SHARE);
        let mut stage = std::mem::take(&mut self.stage);
        let filled = stage.fill(batch, &mut self.table, bytes_max);
        let written = filled.and_then(|()| {
            let committed = self.commit(&stage, batch);
            committed.map_err(|error| self.poison(error))
        });
        self.stage = stage;
        written
    }

    fn seal(&mut self) -> Result<(), StoreError> {
        self.refuse_poisoned()?;
        let sealed = self.harvest().and_then(|()| match self.position.sealed {
            true => Ok(()),
            false => self.append(FrameKind::Seal),
        });
        sealed.map_err(|error| self.poison(error))
    }
}

impl Drop for JournalStore {
    fn drop(&mut self) {
        // A checkpoint writes to the folder, so it must end before the lock is released. The next
        // open picks up its result.
        if let Some(Running::Thread(thread)) = self.running.take() {
            drop(thread.join());
        }
    }
}
