//! Puts the log in front of a store whose checkpoints take all its rows, within the store's own calls.
//!
//! Large commits go straight to the database, because they fill their pages and would only be written twice. So does
//! every commit on a volume that is short of space.

use std::fmt;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use overlane_core::store::StoreError;
use overlane_core::store::queue::Changes;

use super::capacity_of;
use super::log::{self, Log, Position};
use super::overlay::Overlay;
use crate::database::{Database, Form, SHORT_BYTES, stored_version};
use crate::vfs::{DIRECT_BYTES, Vfs};

/// The length of a segment. All segments together hold 512 small commits.
const SEGMENT_BYTES: usize = 512 << 10;

/// A larger commit goes to the database.
const COMMIT_MAX_BYTES: usize = 128 << 10;

/// The commit after the rows have reached this size in memory is a checkpoint.
const OVERLAY_MAX_BYTES: usize = 1 << 20;

/// An idle store runs a checkpoint once this many rows are deleted, so that the database can return their space.
const IDLE_DELETIONS: usize = 32;

/// What a small frame usually adds to its rows: its header, and the keys of the previous frame.
const FRAME_EXTRA_BYTES: usize = 1 << 10;

/// The pages that even the smallest checkpoint may write.
pub(crate) const CHECKPOINT_MIN_BYTES: u64 = 256 << 10;

/// The format in which the store in this folder is opened: `earlier` until it first has a log, so that reading a store
/// does not upgrade it.
pub(crate) fn form_in(vfs: &dyn Vfs, path: &Path, earlier: Form, logged: Form) -> Form {
    match stored_version(vfs, path) {
        Some(version) if version <= earlier.rows => earlier,
        _ => logged,
    }
}

/// A store's log, and the rows that only the log has.
pub(crate) struct Front {
    /// `None` until a commit needs it.
    log: Option<Log>,
    pub(crate) overlay: Overlay,
    /// The format of a store that has a log.
    form: Form,
    /// Whether there was a commit since the last step of background work.
    is_active: bool,
    /// Held while the store closes.
    pub(crate) pause: Option<Arc<Mutex<()>>>,
    /// Cleared by the tests of the database alone.
    pub(crate) is_used: bool,
}

impl fmt::Debug for Front {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("Front");
        shown
            .field("bytes", &self.overlay.bytes())
            .finish_non_exhaustive()
    }
}

impl Front {
    pub(crate) fn open(database: &Database, form: Form) -> Result<Self, StoreError> {
        let (log, overlay) = super::recover(database, SEGMENT_BYTES)?;
        Ok(Self {
            log,
            overlay,
            form,
            is_active: false,
            pause: None,
            is_used: true,
        })
    }

    /// Whether a commit of this size should go to the log.
    pub(crate) fn wants(&self, database: &Database, bytes: usize) -> bool {
        if !self.is_used || bytes > COMMIT_MAX_BYTES {
            return false;
        }
        match database.free_bytes().filter(|free| *free < SHORT_BYTES) {
            // Another program has filled the volume. The log goes on while it has room and a checkpoint has none.
            Some(free) => {
                let allocated = self.log.as_ref().map_or(0, Log::allocated_bytes);
                let room = free.saturating_add(allocated as u64);
                !self.fits(database)
                    && room >= (bytes + FRAME_EXTRA_BYTES).next_multiple_of(DIRECT_BYTES) as u64
            }
            None => self.overlay.memory_bytes() < OVERLAY_MAX_BYTES,
        }
    }

    /// Makes a commit durable in the log, or returns `false` if that is full. A failure poisons the database.
    pub(crate) fn append(
        &mut self,
        database: &mut Database,
        changes: Changes,
    ) -> Result<bool, StoreError> {
        database.check()?;
        let appended = self.try_append(database, changes);
        database.poison_on(appended)
    }

    fn try_append(
        &mut self,
        database: &mut Database,
        changes: Changes,
    ) -> Result<bool, StoreError> {
        let log = match &mut self.log {
            Some(log) => log,
            none => none.insert(super::create(database, self.form, SEGMENT_BYTES)?),
        };
        if !log.append(&changes, !is_short(database))? {
            return Ok(false);
        }
        for (key, value) in changes {
            self.overlay.insert(log.last, key, value);
        }
        // A copy of the folder needs this file, or it would meet a later watermark when it is put back.
        if log.last == 1 {
            log.watermark.save();
        }
        self.is_active = true;
        Ok(true)
    }

    /// The position that a checkpoint must store with the overlay's rows.
    pub(crate) fn position(&self) -> Option<Position> {
        self.log.as_ref().map(|log| log.position(log.last))
    }

    /// The position that a transaction must store if it takes only deletions from the log, whose frames stay needed.
    pub(crate) fn uncovered_position(&self) -> Option<Position> {
        self.log.as_ref().map(|log| log.position(log.covered))
    }

    /// The database durably has the overlay's rows.
    pub(crate) fn cover(&mut self) {
        self.overlay = Overlay::default();
        if let Some(log) = &mut self.log {
            log.covered = log.last;
        }
    }

    /// Whether the database has room for the overlay's rows.
    pub(crate) fn fits(&self, database: &Database) -> bool {
        let free_bytes = database.free_bytes();
        let spare_bytes = free_bytes.map(|free| free.saturating_sub(CHECKPOINT_MIN_BYTES));
        spare_bytes.is_none_or(|spare| self.overlay.bytes() as u64 <= capacity_of(spare))
    }
}

fn is_short(database: &Database) -> bool {
    database.free_bytes().is_some_and(|free| free < SHORT_BYTES)
}

/// A store with a [`Front`].
pub(crate) trait Logged {
    fn parts(&mut self) -> (&mut Front, &mut Database);

    /// Writes the overlay's rows and the log's [position](Front::position) in one transaction, and then calls
    /// [`Front::cover`].
    fn checkpoint(&mut self) -> Result<(), StoreError>;

    /// Does one step of background work on the log and the database, and says whether more is left.
    fn maintain_all(&mut self) -> Result<bool, StoreError> {
        let (front, database) = self.parts();
        database.check()?;
        let is_active = std::mem::take(&mut front.is_active);
        if let Some(log) = &mut front.log {
            log.watermark.save();
        }
        let deletions = front.overlay.changes().filter(|(_, value)| value.is_none());
        let frees_space = deletions.count() >= IDLE_DELETIONS && !is_active || is_short(database);
        let is_behind = front.log.as_ref().is_some_and(|log| log.last > log.covered);
        if is_behind && frees_space && front.fits(database) {
            self.checkpoint()?;
        }
        let (front, database) = self.parts();
        let rested = match front.log.as_mut().filter(|_| !is_active) {
            Some(log) if log.last == log.covered => log.erase(),
            // On a full volume the seal would fail the store.
            Some(log) if !is_short(database) => log.seal(),
            _ => Ok(()),
        };
        database.poison_on(rested)?;
        Ok(database.maintain()? || is_active)
    }

    /// Leaves the database alone in the folder. Otherwise the next open recovers the log.
    fn close(&mut self) -> Result<(), StoreError> {
        let (front, database) = self.parts();
        database.check()?;
        if front.log.is_none() || std::thread::panicking() || !front.fits(database) {
            return Ok(());
        }
        let pause = front.pause.clone();
        let _closing = pause
            .as_deref()
            .map(|pause| pause.lock().unwrap_or_else(PoisonError::into_inner));
        front.log = None;
        self.checkpoint()?;
        log::remove(self.parts().1.folder())
    }
}
