//! The rows that the log has changed and the database does not have yet.

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

use bytes::Bytes;

use super::log::Position;
use crate::database::ReadOnlyBytes;

/// What a row costs in memory beyond its key and value.
const ROW_OVERHEAD_BYTES: usize = 160;

/// A key and its new value. `None` deletes the row.
pub(crate) type Change<'a> = (&'a [u8], Option<&'a [u8]>);

/// The changes of a checkpoint.
pub(crate) type Batch = Vec<(Vec<u8>, Option<Bytes>)>;

pub(crate) fn bytes_of((key, value): Change<'_>) -> usize {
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
pub(crate) struct Overlay {
    rows: BTreeMap<Vec<u8>, Entry>,
    bytes: usize,
}

impl Overlay {
    /// The size of its keys and values.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes + self.rows.len() * ROW_OVERHEAD_BYTES
    }

    pub(crate) fn apply<'a>(&mut self, frame: u64, changes: impl Iterator<Item = Change<'a>>) {
        for (key, value) in changes {
            self.insert(frame, key.to_vec(), value.map(<[u8]>::to_vec));
        }
    }

    pub(crate) fn insert(&mut self, frame: u64, key: Vec<u8>, value: Option<Vec<u8>>) {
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
    pub(crate) fn hides(&self, key: &[u8]) -> bool {
        self.rows.contains_key(key)
    }

    /// The new value of a row that the log has changed, or `Some(None)` if it is deleted.
    pub(crate) fn get(&self, key: &[u8]) -> Option<Option<&[u8]>> {
        self.rows.get(key).map(|entry| entry.value.as_deref())
    }

    /// Passes up to `most` current rows of a table to `read`, ascending: those whose key starts with `prefix` and is at
    /// least `from`. The overlay has that table's keys behind `tag`.
    pub(crate) fn scan<T>(
        &self,
        (table, tag): (&ReadOnlyBytes, &[u8]),
        (prefix, from): (&[u8], &[u8]),
        most: usize,
        read: impl Fn(&[u8], &[u8]) -> T,
    ) -> Result<Vec<T>, redb::Error> {
        let from = prefix.max(from);
        let start = [tag, from].concat();
        let logged = self
            .rows
            .range::<[u8], _>((Included(&start[..]), Unbounded));
        let logged = logged.map_while(|(key, entry)| {
            let key = key
                .strip_prefix(tag)
                .filter(|key| key.starts_with(prefix))?;
            Some((key, entry.value.as_deref()))
        });
        let (mut logged, mut found) = (logged.peekable(), Vec::new());
        for row in table.range(from..)? {
            let (key, value) = row?;
            let key = key.value();
            if found.len() >= most || !key.starts_with(prefix) {
                break;
            }
            let mut is_current = true;
            while let Some((changed, value)) = logged.next_if(|(changed, _)| *changed <= key) {
                is_current = changed != key;
                found.extend(value.map(|value| read(changed, value)));
            }
            if is_current {
                found.push(read(key, value.value()));
            }
        }
        let later = logged.filter_map(|(key, value)| Some(read(key, value?)));
        found.extend(later.take(most.saturating_sub(found.len())));
        found.truncate(most);
        Ok(found)
    }

    /// The first row in `from..=to` that is not deleted. `from` must not exceed `to`.
    pub(crate) fn first(&self, from: &[u8], to: &[u8]) -> Option<(&[u8], &Bytes)> {
        let mut rows = self.rows.range::<[u8], _>((Included(from), Included(to)));
        rows.find_map(|(key, entry)| Some((&key[..], entry.value.as_ref()?)))
    }

    pub(crate) fn changes(&self) -> impl Iterator<Item = Change<'_>> {
        let rows = self.rows.iter();
        rows.map(|(key, entry)| (&key[..], entry.value.as_deref()))
    }

    /// What a checkpoint to `position` must write.
    pub(crate) fn due(&self, position: Position) -> Batch {
        let due = self.rows.iter().filter(|(_, entry)| entry.is_due(position));
        due.map(|(key, entry)| (key.clone(), entry.value.clone()))
            .collect()
    }

    /// Forgets what that checkpoint has written, unless it has changed since.
    pub(crate) fn release(&mut self, position: Position) {
        self.rows.retain(|_, entry| !entry.is_due(position));
        self.bytes = self.changes().map(bytes_of).sum();
    }
}
