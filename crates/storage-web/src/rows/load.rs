//! Recovery: replays the frames over the rows, and classifies each record as valid or corrupt.
//!
//! Damage to a row or frame makes only the affected records unavailable. Missing rows and rows
//! under the wrong key are detected, and damaged data is never deleted. The whole store counts as
//! damaged only if the affected records cannot be identified: when both copies of the directory, or
//! two consecutive frames, are lost.

use std::collections::BTreeMap;

use overlane_core::ordered::OrderedMap;
use overlane_core::store::{Found, RecordName, StoreError, envelope};
use overlane_core::wire::cbor::Reader;

use super::directory::Directory;
use super::frame::{self, Change, Frame};
use super::{CLEARED, DIRECTORIES, Key, Row, SEAL, bad_key};

/// Applies a sequence of deltas to a record's full value.
pub type ApplyDeltas = fn(&[u8], &[Vec<u8>]) -> Result<Vec<u8>, String>;

/// Whether a record existed at the last fold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Base {
    /// It has a row, or the directory says that it should.
    Row,
    /// It exists only in the frames.
    Nothing,
}

/// A record that is in the store, or is known to belong there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// Its value, or how it is damaged.
    pub found: Found,
    /// Whether there is, or should be, a row.
    pub base: Base,
    /// Whether a frame changed it.
    pub dirty: bool,
    /// The cause of corruption, if only the frames show it. The next fold must record it.
    pub bad_by_frame: Option<String>,
}

/// The recovered contents of a store.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Loaded {
    /// Every record.
    pub records: BTreeMap<RecordName, Entry>,
    /// Records that a frame deleted but that still have a row. The next fold removes the rows.
    pub removed: Vec<RecordName>,
    /// The number of the first frame, and the number that the next one gets.
    pub frames: std::ops::Range<u64>,
    /// The sum of the frames' lengths.
    pub frame_bytes: usize,
    /// The records that the newest frame changed.
    pub newest: Vec<RecordName>,
    /// Whether the seal covers the newest frame.
    pub sealed: bool,
    /// Frames that are partly or wholly damaged. The next fold preserves a copy of each.
    pub damaged: Vec<(u64, Vec<u8>)>,
    /// Rows that the store does not recognise. They are left alone, and not counted as records.
    pub foreign_rows: usize,
    /// The number of preserved copies of cleared records.
    pub cleared_kept: usize,
}

/// Recovers the store at `path` from its rows.
///
/// # Errors
/// [`StoreError::Damaged`] if the records affected by damage cannot be identified.
pub fn load(path: &str, rows: Vec<Row>, apply: ApplyDeltas) -> Result<Loaded, StoreError> {
    let damaged = |cause: String| StoreError::Damaged {
        path: path.to_owned(),
        cause,
    };
    let mut sorted = Sorted::of(rows);
    let directory = sorted
        .directories
        .drain(..)
        .max_by_key(|it| it.frames_from)
        .ok_or_else(|| damaged("both copies of its directory are missing or damaged".into()))?;
    let mut records = sorted.base(&directory);
    let mut loaded = Loaded {
        foreign_rows: sorted.foreign,
        cleared_kept: sorted.cleared,
        ..Loaded::default()
    };
    Frames::of(&mut sorted, &directory)
        .follow(&mut records, &mut loaded)
        .map_err(damaged)?;
    for (name, record) in records {
        let (base, dirty) = (record.base, record.dirty);
        match record.settle(apply) {
            None if base == Base::Row => loaded.removed.push(name),
            None => {}
            Some((found, bad_by_frame)) => {
                let entry = Entry {
                    found,
                    base,
                    dirty,
                    bad_by_frame,
                };
                loaded.records.insert(name, entry);
            }
        }
    }
    Ok(loaded)
}

/// The rows, grouped by kind.
#[derive(Default)]
struct Sorted {
    directories: Vec<Directory>,
    frames: OrderedMap<u64, Option<Vec<u8>>>,
    rows: OrderedMap<RecordName, Option<Vec<u8>>>,
    bad: OrderedMap<String, Option<Vec<u8>>>,
    seal: Option<(u64, Vec<RecordName>)>,
    foreign: usize,
    cleared: usize,
}

impl Sorted {
    fn of(rows: Vec<Row>) -> Self {
        let mut sorted = Self::default();
        for Row { key, bytes } in rows {
            match key {
                Key::Frame(number) => {
                    sorted.frames.insert(number, bytes);
                }
                Key::Record(name) => {
                    sorted.rows.insert(name, bytes);
                }
                Key::Text(key) => sorted.text(key, bytes),
                Key::Other => sorted.foreign = sorted.foreign.saturating_add(1),
            }
        }
        sorted
    }

    fn text(&mut self, key: String, bytes: Option<Vec<u8>>) {
        if DIRECTORIES.contains(&key.as_str()) {
            let directory = bytes.as_deref().and_then(Directory::open);
            self.directories.extend(directory);
        } else if key == SEAL {
            self.seal = bytes.as_deref().and_then(frame::open_seal);
        } else if key.starts_with("bad/") {
            self.bad.insert(key, bytes);
        } else if key.starts_with(CLEARED) {
            self.cleared = self.cleared.saturating_add(1);
        } else if !key.starts_with("kept/") && key != super::OWNER {
            self.foreign = self.foreign.saturating_add(1);
        }
    }

    /// Each record's state as of the last fold.
    fn base(&mut self, directory: &Directory) -> OrderedMap<RecordName, Folding> {
        let mut records = OrderedMap::new();
        for name in &directory.names {
            let found = match self.rows.remove(name) {
                None => Found::Missing,
                Some(None) => Found::Unreadable("its row holds no bytes".into()),
                Some(Some(row)) => envelope::open(*name, &row),
            };
            let found = match self.bad.get(&bad_key(*name)) {
                None => found,
                Some(cause) => Found::Torn(cause_of(cause.as_deref())),
            };
            records.insert(*name, Folding::based(found));
        }
        // Rows that the directory does not list were written by something other than the store.
        for name in std::mem::take(&mut self.rows).into_keys() {
            let found = Found::Unreadable("the store never made this row".into());
            records.insert(name, Folding::based(found));
        }
        records
    }
}

/// Decodes the cause in a `bad/NAME` row.
fn cause_of(row: Option<&[u8]>) -> String {
    let said = row.and_then(|row| Reader::new(row).text().ok());
    said.unwrap_or("it was already marked as damaged")
        .to_owned()
}

/// The frames since the last fold. A missing or unreadable one is `None`.
struct Frames {
    read: Vec<(u64, Option<Frame>)>,
    raw: OrderedMap<u64, Vec<u8>>,
    from: u64,
    seal: Option<(u64, Vec<RecordName>)>,
    stale: usize,
}

impl Frames {
    fn of(sorted: &mut Sorted, directory: &Directory) -> Self {
        let from = directory.frames_from;
        let mut rows = std::mem::take(&mut sorted.frames);
        let current = rows.split_off(&from);
        let seal = sorted.seal.take().filter(|(number, _)| *number >= from);
        let newest = current.keys().next_back().copied();
        let newest = newest.max(seal.as_ref().map(|(number, _)| *number));
        let mut read = Vec::new();
        let mut expected = from;
        // Iterate over the existing keys, not all numbers, so that a stray large key costs no time.
        for (number, row) in &current {
            if expected < *number {
                read.push((expected, None));
                if expected.saturating_add(1) < *number {
                    read.push((expected.saturating_add(1), None));
                }
            }
            let frame = row.as_deref().and_then(frame::open);
            read.push((*number, frame.filter(|it| it.number == *number)));
            expected = number.saturating_add(1);
        }
        if let Some(newest) = newest.filter(|newest| expected <= *newest) {
            read.push((expected, None));
            if expected < newest {
                read.push((newest, None));
            }
        }
        let raw = current.into_iter();
        Self {
            read,
            raw: raw.filter_map(|(at, row)| Some((at, row?))).collect(),
            from,
            seal,
            stale: rows.len(),
        }
    }

    fn follow(
        self,
        records: &mut OrderedMap<RecordName, Folding>,
        loaded: &mut Loaded,
    ) -> Result<(), String> {
        let Self {
            read,
            mut raw,
            from,
            seal,
            stale,
        } = self;
        loaded.foreign_rows = loaded.foreign_rows.saturating_add(stale);
        loaded.frame_bytes = raw.values().map(Vec::len).sum();
        let next = read.last().map_or(from, |(at, _)| at.saturating_add(1));
        loaded.frames = from..next;
        let sealed = seal.filter(|(number, _)| number.saturating_add(1) == next);
        for at in 0..read.len() {
            let Some((number, frame)) = read.get(at) else {
                break;
            };
            let whose = match frame {
                Some(frame) => frame.cells.iter().map(|cell| cell.name).collect(),
                None => whose(*number, read.get(at.saturating_add(1)), sealed.as_ref())?,
            };
            let damaged = follow_frame(*number, frame.as_ref(), &whose, records);
            if let Some(row) = damaged.then(|| raw.remove(number)).flatten() {
                loaded.damaged.push((*number, row));
            }
            loaded.newest = whose;
        }
        loaded.sealed = sealed.is_some() || read.is_empty();
        Ok(())
    }
}

/// The records that an unreadable frame changed, according to the next frame or the seal.
fn whose(
    number: u64,
    next: Option<&(u64, Option<Frame>)>,
    seal: Option<&(u64, Vec<RecordName>)>,
) -> Result<Vec<RecordName>, String> {
    let after = number.saturating_add(1);
    let said = match next {
        Some((at, Some(next))) if *at == after => Some(&next.before),
        Some(_) => None,
        None => seal.map(|(_, names)| names),
    };
    said.cloned().ok_or_else(|| {
        format!("frame {number} is missing or damaged, and the records that it changed are unknown")
    })
}

/// Applies a frame to the records, and returns whether any part of it is damaged.
fn follow_frame(
    number: u64,
    frame: Option<&Frame>,
    whose: &[RecordName],
    records: &mut OrderedMap<RecordName, Folding>,
) -> bool {
    let Some(frame) = frame else {
        for name in whose {
            let record = records.entry(*name).or_insert_with(Folding::nothing);
            record.lose(format!(
                "frame {number}, which changed it, is missing or damaged"
            ));
        }
        return true;
    };
    let mut damaged = false;
    for cell in &frame.cells {
        let record = records.entry(cell.name).or_insert_with(Folding::nothing);
        match &cell.change {
            None => {
                damaged = true;
                record.lose(format!("its bytes in frame {number} are damaged"));
            }
            Some(change) => record.follow(number, change),
        }
    }
    damaged
}

/// A record's state while the frames are replayed.
struct Folding {
    base: Base,
    dirty: bool,
    value: Option<Found>,
    deltas: Vec<Vec<u8>>,
    lost: Option<String>,
}

impl Folding {
    const fn nothing() -> Self {
        Self {
            base: Base::Nothing,
            dirty: false,
            value: None,
            deltas: Vec::new(),
            lost: None,
        }
    }

    fn based(found: Found) -> Self {
        Self {
            base: Base::Row,
            value: Some(found),
            ..Self::nothing()
        }
    }

    /// Marks the record's value as unrecoverable.
    fn lose(&mut self, cause: String) {
        self.dirty = true;
        self.lost.get_or_insert(cause);
    }

    fn follow(&mut self, number: u64, change: &Change) {
        self.dirty = true;
        match change {
            Change::Whole(bytes) => {
                self.value = Some(Found::Bytes(bytes.clone()));
                self.deltas.clear();
            }
            Change::Delta(bytes) if self.value.is_some() => self.deltas.push(bytes.clone()),
            Change::Delta(_) => self.lose(format!(
                "frame {number} changes a record that does not exist"
            )),
            Change::Remove => {
                self.value = None;
                self.deltas.clear();
            }
        }
    }

    /// Returns the record's final state, with the cause of corruption if only the frames show it.
    /// Returns `None` if the record was deleted.
    fn settle(self, apply: ApplyDeltas) -> Option<(Found, Option<String>)> {
        if let Some(cause) = self.lost {
            return Some((Found::Torn(cause.clone()), Some(cause)));
        }
        let found = self.value?;
        match found {
            Found::Bytes(whole) if !self.deltas.is_empty() => {
                Some(match apply(&whole, &self.deltas) {
                    Ok(whole) => (Found::Bytes(whole), None),
                    Err(cause) => (Found::Torn(cause.clone()), Some(cause)),
                })
            }
            found => Some((found, None)),
        }
    }
}

#[cfg(test)]
mod tests;
