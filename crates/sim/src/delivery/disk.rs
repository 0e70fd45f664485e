//! A queue store whose commits are atomic, and durable only after a delay.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use overlane_core::store::StoreError;
use overlane_delivery::{Changes, Flush, QueueStore, Row};

use crate::check::queues::{Serial, serials_in};

/// The free space that a volume has for other rows than messages.
const RESERVE_BYTES: u64 = 256 * 1024;

pub(crate) type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Debug, Clone, Default)]
pub(super) struct Disk(Arc<Mutex<Contents>>);

#[derive(Debug, Default)]
pub(super) struct Contents {
    rows: Rows,
    used_bytes: u64,
    /// The size of the volume beyond its reserve, if it is small.
    size_bytes: Option<u64>,
    /// The space that other programs have taken.
    pub(super) foreign_bytes: u64,
    /// It does not report its room.
    pub(super) blind: bool,
    /// The durable values of the rows that changed since the last sync.
    undo: Changes,
    /// Commits report an error. The next start decides whether they took effect.
    pub(super) failing: bool,
    /// Every commit since the last sync was made aside, so no round waits for that sync.
    pub(super) is_aside: bool,
}

impl Disk {
    pub(super) fn lock(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Contents {
    fn set(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) -> Option<Vec<u8>> {
        let key_bytes = key.len();
        let size = |value: &Vec<u8>| (key_bytes + value.len()) as u64;
        self.used_bytes += value.as_ref().map_or(0, size);
        let before = match value {
            Some(value) => self.rows.insert(key, value),
            None => self.rows.remove(&key),
        };
        self.used_bytes -= before.as_ref().map_or(0, size);
        before
    }

    pub(super) fn rows(&self) -> Rows {
        self.rows.clone()
    }

    /// Starts again from a backup.
    pub(super) fn replace(&mut self, rows: Rows) {
        *self = Self {
            size_bytes: self.size_bytes,
            ..Self::default()
        };
        for (key, value) in rows {
            self.set(key, Some(value));
        }
    }

    pub(super) fn resize(&mut self, size_bytes: Option<u64>) {
        self.size_bytes = size_bytes;
    }

    /// Adds `bytes` to a volume without messages that has less free space than that, which it returns.
    pub(super) fn grow_if_idle(&mut self, bytes: u64) -> Option<u64> {
        let free_bytes = self
            .free_bytes()
            .filter(|&free| free < bytes && self.foreign_bytes == 0)?;
        self.bodies().is_empty().then(|| {
            self.size_bytes = Some(self.used_bytes + free_bytes + bytes);
            free_bytes
        })
    }

    /// Makes a volume unlimited if it has less free space than `bytes`.
    pub(super) fn ensure_room(&mut self, bytes: u64) {
        if self.free_bytes().is_some_and(|free| free < bytes) {
            self.resize(None);
        }
    }

    /// Another program takes all free space of a small volume, except for the reserve.
    pub(super) fn fill(&mut self) {
        self.foreign_bytes += self.free_bytes().unwrap_or_default();
    }

    fn free_bytes(&self) -> Option<u64> {
        Some(
            self.size_bytes?
                .saturating_sub(self.used_bytes + self.foreign_bytes),
        )
    }

    fn overflows(&self) -> bool {
        let used_bytes = self.used_bytes + self.foreign_bytes;
        self.size_bytes
            .is_some_and(|size| used_bytes > size + RESERVE_BYTES)
    }

    pub(super) fn is_dirty(&self) -> bool {
        !self.undo.is_empty()
    }

    /// Makes the changes durable, and returns the messages whose bodies end in them.
    pub(super) fn sync(&mut self) -> Vec<Serial> {
        self.is_aside = false;
        let keys = take(&mut self.undo).into_keys();
        keys.filter_map(|key| self.rows.get(&key))
            .flat_map(|value| serials_in(value))
            .collect()
    }

    pub(super) fn roll_back(&mut self) {
        self.is_aside = false;
        for (key, value) in take(&mut self.undo) {
            self.set(key, value);
        }
    }

    /// The messages whose bodies are in any row.
    pub(super) fn bodies(&self) -> Vec<Serial> {
        self.rows
            .values()
            .flat_map(|value| serials_in(value))
            .collect()
    }
}

impl QueueStore for Disk {
    fn first(&mut self, from: &[u8], to: &[u8]) -> Result<Option<Row>, StoreError> {
        let contents = self.lock();
        let row = contents.rows.range(from.to_vec()..=to.to_vec()).next();
        Ok(row.map(|(key, value)| (key.clone(), value.clone())))
    }

    fn room(&mut self) -> Option<u64> {
        let contents = self.lock();
        contents.free_bytes().filter(|_| !contents.blind)
    }

    fn commit_aside(&mut self, changes: &Changes) -> Result<Option<Flush>, StoreError> {
        let can_wait = {
            let contents = self.lock();
            contents.is_aside || !contents.is_dirty()
        };
        self.commit(changes)?;
        self.lock().is_aside = can_wait;
        // The worker lets the time of the sync pass before it calls this.
        Ok(Some(Box::new(|| Ok(()))))
    }

    fn commit(&mut self, changes: &Changes) -> Result<(), StoreError> {
        let mut contents = self.lock();
        contents.is_aside = false;
        for (key, value) in changes {
            let before = contents.set(key.clone(), value.clone());
            contents.undo.entry(key.clone()).or_insert(before);
        }
        if contents.overflows() {
            contents.roll_back();
            contents.failing = true;
        }
        if contents.failing {
            return Err(StoreError::Full {
                path: "the simulated queue store".to_owned(),
            });
        }
        Ok(())
    }
}
