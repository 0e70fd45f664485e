//! Logs in memory, for platforms whose storage cannot block.
//!
//! A commit only changes memory. The owner takes the changed rows, writes them, and releases nothing that depends on
//! the commit before they are durable. The key of a row starts with its kind:
//!
//! | Key | Value |
//! |---|---|
//! | `0`, the key of a [`Change::Row`] | Its value |
//! | `1`, a log, a big-endian number | The CBOR array `[entry, envelope]` |

use std::convert::Infallible;
use std::ops::Range;

use overlane_core::ordered::OrderedMap;
use overlane_core::wire::cbor::{CborError, Reader, Writer};
use overlane_recon::{Fingerprint, Item, ItemSet, Record, Storage};

use super::id::{EnvelopeId, LogId, shared_place};
use super::store::{Change, Entry, LogStore, Row};

const NAMED_ROW: u8 = 0;
const ENVELOPE_ROW: u8 = 1;

/// A [`LogStore`] in memory that records its changes as key-value rows.
#[derive(Debug, Clone, Default)]
pub struct LogImage {
    logs: OrderedMap<LogId, Log>,
    rows: OrderedMap<Vec<u8>, Vec<u8>>,
    unsaved: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    room: Option<u64>,
}

#[derive(Debug, Clone, Default)]
struct Log {
    entries: OrderedMap<u64, (Entry, Vec<u8>)>,
    ids: OrderedMap<EnvelopeId, u64>,
    set: ItemSet,
    shared: ItemSet,
}

/// The index of one log of a [`LogImage`].
#[derive(Debug)]
pub struct ImageIndex<'s>(&'s mut ItemSet);

impl LogImage {
    /// Adds a row that [`take_unsaved`](Self::take_unsaved) once returned.
    ///
    /// # Errors
    /// The row is malformed, or repeats the number or ID of another envelope.
    pub fn restore(&mut self, key: &[u8], value: Vec<u8>) -> Result<(), CborError> {
        let invalid = || Reader::invalid(0, "log row");
        let change = match key.split_first() {
            Some((&NAMED_ROW, name)) => Change::Row {
                key: name.to_vec(),
                value: Some(value),
            },
            Some((&ENVELOPE_ROW, place)) => {
                let (log, seq) = place.split_first_chunk().ok_or_else(invalid)?;
                let log = LogId(*log);
                let seq = u64::from_be_bytes(seq.try_into().map_err(|_| invalid())?);
                let mut reader = Reader::new(&value);
                reader.expect_array(2)?;
                let entry = Entry {
                    seq,
                    ..reader.value()?
                };
                let envelope = reader.bytes()?.to_vec();
                reader.finish()?;
                if !self.has_room_for(&log, &entry) {
                    return Err(invalid());
                }
                Change::Append {
                    log,
                    entry,
                    envelope,
                }
            }
            _ => return Err(invalid()),
        };
        self.apply(change);
        Ok(())
    }

    /// The rows that commits changed since the last call, in order. `None` deletes a row.
    pub fn take_unsaved(&mut self) -> Vec<(Vec<u8>, Option<Vec<u8>>)> {
        std::mem::take(&mut self.unsaved)
    }

    /// Sets the free space of the storage behind this image, which [`LogStore::room`] reports.
    pub fn set_room(&mut self, room: Option<u64>) {
        self.room = room;
    }

    /// Whether the entry's number is valid, and neither it nor the entry's ID is taken.
    pub(super) fn has_room_for(&self, log: &LogId, entry: &Entry) -> bool {
        let is_free =
            |log: &Log| !log.entries.contains_key(&entry.seq) && !log.ids.contains_key(&entry.id);
        entry.seq != u64::MAX && self.logs.get(log).is_none_or(is_free)
    }

    #[cfg(feature = "testkit")]
    pub(super) fn index_bytes(&self, log: &LogId) -> u64 {
        let bytes = |log: &Log| log.set.work_bytes() + log.shared.work_bytes();
        self.logs.get(log).map_or(0, bytes)
    }

    pub(super) fn apply(&mut self, change: Change) {
        match change {
            Change::Append {
                log,
                entry,
                envelope,
            } => {
                let log = self.logs.entry(log).or_default();
                let (seq, id) = (entry.seq, entry.id);
                log.entries.insert(seq, (entry, envelope));
                log.ids.insert(id, seq);
                for (set, seq) in [(&mut log.set, seq), (&mut log.shared, shared_place(&id))] {
                    // It fails only for the top number, which no entry has.
                    let _ = set.insert(Item { seq, id });
                }
            }
            Change::Remove { log, seq, id } => {
                if let Some(log) = self.logs.get_mut(&log) {
                    log.entries.remove(&seq);
                    log.ids.remove(&id);
                    log.set.remove(&Item { seq, id });
                    let seq = shared_place(&id);
                    log.shared.remove(&Item { seq, id });
                }
            }
            Change::Row { key, value } => {
                match value {
                    Some(value) => self.rows.insert(key, value),
                    None => self.rows.remove(&key),
                };
            }
        }
    }

    fn stored(&self, log: &LogId, seq: u64) -> Option<&(Entry, Vec<u8>)> {
        self.logs.get(log)?.entries.get(&seq)
    }
}

fn row_of(change: &Change) -> (Vec<u8>, Option<Vec<u8>>) {
    let place = |log: &LogId, seq: u64| [&[ENVELOPE_ROW][..], &log.0, &seq.to_be_bytes()].concat();
    match change {
        Change::Append {
            log,
            entry,
            envelope,
        } => {
            let mut writer = Writer::new();
            writer.array(2).value(entry).bytes(envelope);
            (place(log, entry.seq), Some(writer.into_bytes()))
        }
        Change::Remove { log, seq, .. } => (place(log, *seq), None),
        Change::Row { key, value } => ([&[NAMED_ROW][..], key].concat(), value.clone()),
    }
}

impl LogStore for LogImage {
    type Error = Infallible;
    type Index<'s> = ImageIndex<'s>;

    fn index(&mut self, log: &LogId) -> Result<ImageIndex<'_>, Infallible> {
        Ok(ImageIndex(&mut self.logs.entry(*log).or_default().set))
    }

    fn shared_index(&mut self, log: &LogId) -> Result<ImageIndex<'_>, Infallible> {
        Ok(ImageIndex(&mut self.logs.entry(*log).or_default().shared))
    }

    fn seq_of(&mut self, log: &LogId, id: &EnvelopeId) -> Result<Option<u64>, Infallible> {
        Ok(self.logs.get(log).and_then(|log| log.ids.get(id)).copied())
    }

    fn entry(&mut self, log: &LogId, seq: u64) -> Result<Option<Entry>, Infallible> {
        Ok(self.stored(log, seq).map(|it| it.0))
    }

    fn envelope(&mut self, log: &LogId, seq: u64) -> Result<Option<Vec<u8>>, Infallible> {
        Ok(self.stored(log, seq).map(|it| it.1.clone()))
    }

    fn entries(&mut self, log: &LogId, from: u64, most: usize) -> Result<Vec<Entry>, Infallible> {
        let log = self.logs.get(log).into_iter();
        let entries = log.flat_map(|log| log.entries.range(from..));
        Ok(entries.take(most).map(|(_, it)| it.0).collect())
    }

    fn rows(&mut self, prefix: &[u8]) -> Result<Vec<Row>, Infallible> {
        self.rows_from(prefix, prefix, usize::MAX)
    }

    fn rows_from(
        &mut self,
        prefix: &[u8],
        from: &[u8],
        most: usize,
    ) -> Result<Vec<Row>, Infallible> {
        let rows = self.rows.range(prefix.max(from).to_vec()..);
        let rows = rows.take_while(|(key, _)| key.starts_with(prefix));
        Ok(rows
            .take(most)
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect())
    }

    fn commit(&mut self, changes: Vec<Change>) -> Result<(), Infallible> {
        for change in changes {
            self.unsaved.push(row_of(&change));
            self.apply(change);
        }
        Ok(())
    }

    fn room(&mut self) -> Option<u64> {
        self.room
    }
}

impl Storage for ImageIndex<'_> {
    type Error = Infallible;

    fn position(&mut self, bound: u64) -> Result<usize, Infallible> {
        self.0.position(bound)
    }

    fn seq_at(&mut self, position: usize) -> Result<Option<u64>, Infallible> {
        self.0.seq_at(position)
    }

    fn visit(
        &mut self,
        range: Range<usize>,
        each: &mut dyn FnMut(&[Record]),
    ) -> Result<(), Infallible> {
        self.0.visit(range, each)
    }

    fn fingerprint(&mut self, range: Range<usize>) -> Result<Fingerprint, Infallible> {
        self.0.fingerprint(range)
    }

    fn work_bytes(&self) -> u64 {
        self.0.work_bytes()
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::Did;

    use super::*;

    const LOG: LogId = LogId([1; 32]);

    fn append(seq: u8) -> Change {
        let entry = Entry {
            seq: seq.into(),
            id: overlane_recon::Id([seq; 32]),
            author: Did([2; 20]),
            slot: 3,
            stored_ms: 4,
            expires_ms: 5,
            bytes: 6,
        };
        Change::Append {
            log: LOG,
            entry,
            envelope: vec![seq; 6],
        }
    }

    #[test]
    fn law_the_saved_rows_restore_the_same_image() {
        let row = |key: u8, value: Option<u8>| Change::Row {
            key: vec![key],
            value: value.map(|it| vec![it]),
        };
        let remove = Change::Remove {
            log: LOG,
            seq: 2,
            id: overlane_recon::Id([2; 32]),
        };
        let mut image = LogImage::default();
        let Ok(()) = image.commit(vec![append(1), append(2), row(1, Some(1)), row(2, Some(2))]);
        let Ok(()) = image.commit(vec![remove, append(3), row(1, None)]);
        let saved = OrderedMap::from_iter(image.take_unsaved());
        let mut restored = LogImage::default();
        for (key, value) in saved {
            if let Some(value) = value {
                restored.restore(&key, value.clone()).unwrap();
                let repeated = restored.restore(&key, value);
                assert_eq!(repeated.is_err(), key[0] == ENVELOPE_ROW);
            }
        }
        assert_eq!(restored.rows(&[]), Ok(vec![(vec![2], vec![2])]));
        assert_eq!(restored.entries(&LOG, 0, 9), image.entries(&LOG, 0, 9));
        assert_eq!(restored.envelope(&LOG, 3), Ok(Some(vec![3; 6])));
        let fingerprint = |it: &mut LogImage| it.shared_index(&LOG).unwrap().fingerprint(0..2);
        assert_eq!(fingerprint(&mut restored), fingerprint(&mut image));
        assert!(restored.take_unsaved().is_empty());
    }
}
