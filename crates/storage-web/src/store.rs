//! The record store on IndexedDB.
//!
//! A batch is one strict transaction, which writes a single row unless it folds (see
//! [`rows`](crate::rows)). Batches, including their removals, are atomic, ordered, and reported
//! only once durable. The store fails closed, never deletes damaged records, reads its rows once on
//! opening, and refuses to exceed its capacity.
//!
//! Dropping a write before it finishes poisons the store, because it is then unknown what is
//! durable.

use std::collections::BTreeSet;
use std::sync::Arc;

use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::replay::record;
use overlane_core::store::{
    Change, Effect, Found, Image, RECORD_BYTES_MAX, RecordName, Scan, StoreError, envelope,
};
use overlane_core::wire::cbor::Writer;
use wasm_bindgen::JsValue;
use web_sys::IdbObjectStore;

use crate::idb::{Health, Idb, frame_key, frame_keys, record_key, value};
use crate::lock::Lock;
use crate::rows::directory::Directory;
use crate::rows::frame::{self, Change as CellChange};
use crate::rows::{self, ApplyDeltas, Base, DIRECTORIES, Loaded};
use crate::{FRAME_BYTES_MAX, FRAMES_MAX, LOCK_WAIT_MS, RECORDS_MAX};

mod admin;
mod node;

pub use admin::{Cleared, WebSummary};

/// The database version, which identifies the row format.
const VERSION: u32 = 1;

/// The store's configuration.
#[derive(Debug, Clone, Copy)]
pub struct WebConfig {
    /// The record capacity.
    pub records_max: u64,
    /// Frames kept before a batch folds them. With zero, every batch writes rows directly.
    pub frames_max: u64,
    /// How many bytes of frames are kept before a batch folds them.
    pub frame_bytes_max: usize,
    /// How long to wait for another page to release the store. With zero, opening fails at once.
    pub lock_wait_ms: u32,
    /// Applies a sequence of deltas to a record's full value.
    pub apply: ApplyDeltas,
}

impl Default for WebConfig {
    fn default() -> Self {
        Self {
            records_max: RECORDS_MAX,
            frames_max: FRAMES_MAX,
            frame_bytes_max: FRAME_BYTES_MAX,
            lock_wait_ms: LOCK_WAIT_MS,
            apply: apply_replay_deltas,
        }
    }
}

fn apply_replay_deltas(whole: &[u8], deltas: &[Vec<u8>]) -> Result<Vec<u8>, String> {
    let deltas = deltas.iter().map(Vec::as_slice);
    record::apply_all(whole, deltas).map_err(|error| error.to_string())
}

/// One node's replay store in this origin. Dropping it releases the lock; [`close`](Self::close)
/// seals it first.
#[derive(Debug)]
pub struct WebStore {
    path: String,
    config: WebConfig,
    health: Health,
    idb: Idb,
    /// Every record, including corrupt ones.
    held: OrderedMap<RecordName, CachedRecord>,
    /// Records deleted since the last fold that still have a row.
    removed: OrderedSet<RecordName>,
    frames: std::ops::Range<u64>,
    frame_bytes: usize,
    newest: Vec<RecordName>,
    sealed: bool,
    damaged: Vec<(u64, Vec<u8>)>,
    foreign_rows: usize,
    cleared_kept: usize,
    /// The records read on opening, until the first scan takes them.
    opened: Option<Scan>,
    // Declared last, so that the lock is released after the database is closed.
    // The lock of a shared store is its caller's.
    lock: Option<Lock>,
}

/// The in-memory state of one record.
#[derive(Debug)]
struct CachedRecord {
    base: Base,
    state: State,
}

#[derive(Debug)]
enum State {
    /// Its row is up to date.
    Folded,
    /// It has changed since the last fold. The next fold writes this value.
    Newest(Arc<dyn Image>),
    /// It is corrupt, and is never overwritten. The cause is set if only the frames show it.
    Bad(Option<String>),
}

/// A validated and encoded batch, with the records' new values.
struct Staged<'a> {
    changes: Vec<(RecordName, CellChange)>,
    newest: Vec<(RecordName, Option<&'a Arc<dyn Image>>)>,
}

impl WebStore {
    /// Opens the named node's store, creating it if the origin has none.
    ///
    /// # Errors
    /// [`StoreError`] if another page has it open, the browser offers no storage or no strict
    /// durability, a page with an older version blocks it, or the store is damaged, of another
    /// kind, or over its capacity.
    pub async fn open(node: &str, config: WebConfig) -> Result<Self, StoreError> {
        Self::open_version(node, config, VERSION).await
    }

    /// Like [`open`](Self::open), but with another database version, to simulate a later release.
    ///
    /// # Errors
    /// The same as for [`open`](Self::open).
    #[doc(hidden)]
    pub async fn open_version(
        node: &str,
        config: WebConfig,
        version: u32,
    ) -> Result<Self, StoreError> {
        let path = database_name(node);
        let health = Health::default();
        let lock = Lock::take(&path, config.lock_wait_ms, &health).await?;
        Self::open_database(path, config, version, health, Some(lock)).await
    }

    /// Like [`open`](Self::open), for a caller that holds the Web Lock named by [`path`](Self::path) itself, and may
    /// have stolen it from a page that hangs. Once this has returned, the writes of earlier owners fail with
    /// [`StoreError::Locked`].
    ///
    /// # Errors
    /// The same as for [`open`](Self::open).
    pub async fn open_shared(node: &str, config: WebConfig) -> Result<Self, StoreError> {
        Self::open_database(
            database_name(node),
            config,
            VERSION,
            Health::default(),
            None,
        )
        .await
    }

    async fn open_database(
        path: String,
        config: WebConfig,
        version: u32,
        health: Health,
        lock: Option<Lock>,
    ) -> Result<Self, StoreError> {
        let first = Directory {
            frames_from: 1,
            names: BTreeSet::new(),
        };
        let mut idb = Idb::open(&path, version, &directory_rows(&first), &health).await?;
        idb.check_strict().await?;
        idb.fence(lock.is_none()).await?;
        let loaded = rows::load(&path, idb.rows().await?, config.apply)?;
        let mut store = Self {
            path,
            config,
            health,
            idb,
            held: OrderedMap::new(),
            removed: OrderedSet::new(),
            frames: 0..0,
            frame_bytes: 0,
            newest: Vec::new(),
            sealed: false,
            damaged: Vec::new(),
            foreign_rows: 0,
            cleared_kept: 0,
            opened: None,
            lock,
        };
        store.opened = Some(store.take_in(loaded));
        store.check_capacity(0, store.held.len())?;
        store.seal().await?;
        Ok(store)
    }

    /// The name of its database, which is also that of its lock.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Reads all records. The first scan reuses the data read on opening.
    ///
    /// # Errors
    /// [`StoreError`] when the store as a whole cannot be read.
    pub async fn scan(&mut self) -> Result<Scan, StoreError> {
        self.health.check()?;
        if let Some(scan) = self.opened.take() {
            return Ok(scan);
        }
        let rows = self.idb.rows().await?;
        let loaded = rows::load(&self.path, rows, self.config.apply)?;
        Ok(self.take_in(loaded))
    }

    /// Applies a batch and returns once it is durable, like
    /// [`RecordStore::write`](overlane_core::store::RecordStore::write). Each name may appear at
    /// most once in a batch.
    ///
    /// # Errors
    /// The same as for that method.
    pub async fn write(&mut self, batch: &[Change]) -> Result<(), StoreError> {
        self.health.check()?;
        let staged = self.stage(batch)?;
        if staged.changes.is_empty() {
            return Ok(());
        }
        self.opened = None;
        let cells = staged.changes.iter().map(|(name, change)| (*name, change));
        let row = frame::seal(self.frames.end, &self.newest, cells);
        let frames = self.frames.end.saturating_sub(self.frames.start);
        let bytes = self.frame_bytes.saturating_add(row.len());
        if frames >= self.config.frames_max || bytes > self.config.frame_bytes_max {
            self.keep(&staged);
            return self.fold().await;
        }
        let key = frame_key(self.frames.end);
        let put = async |store: &IdbObjectStore| store.put_with_key(&value(&row), &key).map(drop);
        self.commit(put).await?;
        self.keep(&staged);
        self.frames.end = self.frames.end.saturating_add(1);
        self.frame_bytes = bytes;
        self.newest = staged.changes.into_iter().map(|(name, _)| name).collect();
        self.sealed = false;
        Ok(())
    }

    /// Records which frame is the newest, so that its loss can be detected. Call it when idle.
    ///
    /// # Errors
    /// [`StoreError`]; the store is then poisoned.
    pub async fn seal(&mut self) -> Result<(), StoreError> {
        self.health.check()?;
        let Some(newest) = self.frames.end.checked_sub(1) else {
            return Ok(());
        };
        if self.sealed || self.frames.is_empty() {
            return Ok(());
        }
        let row = frame::seal_row(newest, &self.newest);
        let key = JsValue::from_str(rows::SEAL);
        let put = async |store: &IdbObjectStore| store.put_with_key(&value(&row), &key).map(drop);
        self.commit(put).await?;
        self.sealed = true;
        Ok(())
    }

    /// Whether nothing was written since it was sealed.
    pub fn is_sealed(&self) -> bool {
        self.sealed
    }

    /// Seals and releases the store.
    ///
    /// # Errors
    /// [`StoreError`] if the seal did not become durable. The store is released anyway.
    pub async fn close(mut self) -> Result<(), StoreError> {
        self.seal().await
    }

    /// Writes the rows of everything that the frames changed, and removes the frames.
    async fn fold(&mut self) -> Result<(), StoreError> {
        let puts = self.fold_puts();
        let removed: Vec<JsValue> = self.removed.iter().map(|it| record_key(*it)).collect();
        let frames = (!self.frames.is_empty()).then(|| frame_keys(&self.frames));
        let change = async |store: &IdbObjectStore| {
            for (key, value) in &puts {
                store.put_with_key(value, key)?;
            }
            for key in &removed {
                store.delete(key)?;
            }
            if let Some(frames) = frames {
                store.delete(&frames?.into())?;
            }
            Ok(())
        };
        self.commit(change).await?;
        for held in self.held.values_mut() {
            held.base = Base::Row;
            match &mut held.state {
                State::Newest(_) => held.state = State::Folded,
                State::Bad(cause) => *cause = None,
                State::Folded => {}
            }
        }
        self.removed.clear();
        self.damaged.clear();
        self.frames.start = self.frames.end;
        self.frame_bytes = 0;
        self.newest.clear();
        self.sealed = true;
        Ok(())
    }

    fn fold_puts(&self) -> Vec<(JsValue, JsValue)> {
        let mut puts = Vec::new();
        for (name, held) in &self.held {
            match &held.state {
                State::Newest(image) => {
                    let row = envelope::seal(*name, &image.whole());
                    puts.push((record_key(*name), value(&row)));
                }
                State::Bad(Some(cause)) => {
                    let mut row = Writer::new();
                    row.text(cause);
                    let key = JsValue::from_str(&rows::bad_key(*name));
                    puts.push((key, value(row.as_bytes())));
                }
                State::Bad(None) | State::Folded => {}
            }
        }
        for (number, row) in &self.damaged {
            puts.push((JsValue::from_str(&rows::kept_key(*number)), value(row)));
        }
        puts.extend(directory_rows(&self.directory()));
        puts
    }

    /// The directory to write in a fold.
    fn directory(&self) -> Directory {
        Directory {
            frames_from: self.frames.end,
            names: self.held.keys().copied().collect(),
        }
    }

    /// Runs one strict transaction. The store is poisoned until it completes, so dropping this
    /// future leaves it poisoned.
    async fn commit<T>(
        &mut self,
        change: impl AsyncFnOnce(&IdbObjectStore) -> Result<T, JsValue>,
    ) -> Result<T, StoreError> {
        let health = std::mem::take(&mut self.health);
        self.health
            .fail("a write was abandoned before it finished".into());
        let changed = self.idb.change(change).await;
        if let Err(error) = &changed {
            health.fail(error.to_string());
        }
        self.health = health;
        changed
    }

    /// Checks and encodes a batch. Nothing is written, so a refusal leaves the store as it was.
    fn stage<'a>(&self, batch: &'a [Change]) -> Result<Staged<'a>, StoreError> {
        let (mut made, mut left) = (0_usize, 0_usize);
        let mut staged = Staged {
            changes: Vec::with_capacity(batch.len()),
            newest: Vec::with_capacity(batch.len()),
        };
        for change in batch {
            let name = change.name;
            let held = self.held.get(&name);
            if matches!(held, Some(held) if matches!(held.state, State::Bad(_))) {
                return Err(StoreError::BadRecord { name });
            }
            match &change.effect {
                Effect::Write(image) => {
                    made = made.saturating_add(usize::from(held.is_none()));
                    staged.changes.push((name, cell(name, held, image)?));
                    staged.newest.push((name, Some(image)));
                }
                Effect::Remove => {
                    left = left.saturating_add(usize::from(held.is_some()));
                    staged.changes.push((name, CellChange::Remove));
                    staged.newest.push((name, None));
                }
            }
        }
        let needed = self.held.len().saturating_add(made).saturating_sub(left);
        self.check_capacity(self.held.len(), needed)?;
        Ok(staged)
    }

    /// Checks the record capacity, on opening or when a batch adds records.
    fn check_capacity(&self, held: usize, needed: usize) -> Result<(), StoreError> {
        let needed = u64::try_from(needed).unwrap_or(u64::MAX);
        let grows = needed > u64::try_from(held).unwrap_or(u64::MAX);
        if grows && needed > self.config.records_max {
            return Err(StoreError::CapacityExhausted {
                capacity: self.config.records_max,
                needed,
            });
        }
        Ok(())
    }

    /// Applies a batch to the in-memory state.
    fn keep(&mut self, staged: &Staged<'_>) {
        for (name, image) in &staged.newest {
            let base = match self.held.get(name) {
                Some(held) => held.base,
                None if self.removed.contains(name) => Base::Row,
                None => Base::Nothing,
            };
            match image {
                Some(image) => {
                    self.removed.remove(name);
                    let state = State::Newest(Arc::clone(image));
                    self.held.insert(*name, CachedRecord { base, state });
                }
                None => {
                    self.held.remove(name);
                    if base == Base::Row {
                        self.removed.insert(*name);
                    }
                }
            }
        }
    }

    /// Replaces the in-memory state with the loaded one, and returns the records.
    fn take_in(&mut self, loaded: Loaded) -> Scan {
        self.held.clear();
        self.removed = loaded.removed.into_iter().collect();
        self.frames = loaded.frames;
        self.frame_bytes = loaded.frame_bytes;
        self.newest = loaded.newest;
        self.sealed = loaded.sealed;
        self.damaged = loaded.damaged;
        self.foreign_rows = loaded.foreign_rows;
        self.cleared_kept = loaded.cleared_kept;
        let mut scan = Scan::default();
        for (name, entry) in loaded.records {
            let state = match &entry.found {
                Found::Bytes(bytes) if entry.dirty => State::Newest(Arc::new(bytes.clone())),
                Found::Bytes(_) => State::Folded,
                _ => State::Bad(entry.bad_by_frame),
            };
            let base = entry.base;
            self.held.insert(name, CachedRecord { base, state });
            scan.records.push((name, entry.found));
        }
        scan
    }
}

/// Encodes a record's change, as a delta if possible.
fn cell(
    name: RecordName,
    held: Option<&CachedRecord>,
    image: &Arc<dyn Image>,
) -> Result<CellChange, StoreError> {
    let delta = held.and_then(|_| image.delta());
    let change = match delta {
        Some(delta) => CellChange::Delta(delta.bytes),
        None => CellChange::Whole(image.whole()),
    };
    let (CellChange::Delta(bytes) | CellChange::Whole(bytes)) = &change else {
        return Ok(change);
    };
    if bytes.len() > RECORD_BYTES_MAX {
        return Err(StoreError::RecordTooLarge {
            name,
            bytes: bytes.len(),
            bytes_max: RECORD_BYTES_MAX,
        });
    }
    Ok(change)
}

fn directory_rows(directory: &Directory) -> Vec<(JsValue, JsValue)> {
    let row = value(&directory.seal());
    let rows = DIRECTORIES.iter();
    rows.map(|key| (JsValue::from_str(key), row.clone()))
        .collect()
}

/// The database of a node's replay store.
pub(crate) fn database_name(node: &str) -> String {
    format!("overlane-replay/{node}")
}
