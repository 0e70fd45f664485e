//! The rows that the log has changed and the database does not have yet.

use std::collections::BTreeMap;
use std::ops::Bound::Included;

use bytes::Bytes;

use super::log::Position;

/// What a row costs in memory beyond its key and value.
const ROW_OVERHEAD_BYTES: usize = 160;

/// A key and its new value. `None` deletes the row.
pub(super) type Change<'a> = (&'a [u8], Option<&'a [u8]>);

/// The changes of a checkpoint.
pub(super) type Batch = Vec<(Vec<u8>, Option<Bytes>)>;

pub(super) fn bytes_of((key, value): Change<'_>) -> usize {
    key.len() + value.map_or(0, <[u8]>::len)
}

struct Entry {
    /// The frame that changed it last.
    frame: u64,
    value: Option<Bytes>,
}

impl Entry {
    /// A checkpoint takes the values that no later frame has replaced, and every deletion.
    fn is_due(&self, position: Position) -> bool {
        self.frame <= position.covered || (self.value.is_none() && self.frame <= position.reached)
    }
}

#[derive(Default)]
pub(super) struct Overlay {
    rows: BTreeMap<Vec<u8>, Entry>,
    bytes: usize,
}

impl Overlay {
    /// The size of its keys and values.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes + self.rows.len() * ROW_OVERHEAD_BYTES
    }

    pub(super) fn apply<'a>(&mut self, frame: u64, changes: impl Iterator<Item = Change<'a>>) {
        for (key, value) in changes {
            self.insert(frame, key.to_vec(), value.map(<[u8]>::to_vec));
        }
    }

    pub(super) fn insert(&mut self, frame: u64, key: Vec<u8>, value: Option<Vec<u8>>) {
        self.bytes += bytes_of((&key, value.as_deref()));
        // Spare capacity would not be counted.
        let (key_bytes, value) = (
            key.len(),
            value.map(|value| value.into_boxed_slice().into()),
        );
        if let Some(old) = self.rows.insert(key, Entry { frame, value }) {
            self.bytes -= key_bytes + old.value.map_or(0, |value| value.len());
        }
    }

    /// Whether the database's row with this key is out of date.
    pub(super) fn hides(&self, key: &[u8]) -> bool {
        self.rows.contains_key(key)
    }

    /// The first row in `from..=to` that is not deleted. `from` must not exceed `to`.
    pub(super) fn first(&self, from: &[u8], to: &[u8]) -> Option<(&[u8], &Bytes)> {
        let mut rows = self.rows.range::<[u8], _>((Included(from), Included(to)));
        rows.find_map(|(key, entry)| Some((&key[..], entry.value.as_ref()?)))
    }

    pub(super) fn changes(&self) -> impl Iterator<Item = Change<'_>> {
        let rows = self.rows.iter();
        rows.map(|(key, entry)| (&key[..], entry.value.as_deref()))
    }

    /// What a checkpoint to `position` must write.
    pub(super) fn due(&self, position: Position) -> Batch {
        let due = self.rows.iter().filter(|(_, entry)| entry.is_due(position));
        due.map(|(key, entry)| (key.clone(), entry.value.clone()))
            .collect()
    }

    /// Forgets what that checkpoint has written, unless it has changed since.
    pub(super) fn release(&mut self, position: Position) {
        self.rows.retain(|_, entry| !entry.is_due(position));
        self.bytes = self.changes().map(bytes_of).sum();
    }
}
