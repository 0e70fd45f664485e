//! The commits that only the write-ahead log has, and their effect on the indexes.
//!
//! The log holds the rows of the two tables that have data. Each key starts with a byte that names its table.
//!
//! Invariant: the indexes of the database, with these changes applied, hold exactly the numbers and names of the
//! envelopes in the database and the log.

use std::collections::BTreeMap;

use overlane_core::store::StoreError;
use overlane_core::store::queue::Changes;
use overlane_logs::{Change, Entry, EnvelopeId, LogId};

use super::order::Order;
use super::recent::{Recent, Unfiled};
use super::write::value_of;
use super::{ENVELOPES, KEY_BYTES, LogsStore, ROWS, entry_in, envelope_in, number_of, numbered};
use crate::database::Database;
use crate::wal;

pub(super) const ENVELOPE_TAG: [u8; 1] = *b"e";
pub(super) const ROW_TAG: [u8; 1] = *b"r";

/// What a row of an envelope adds to its bytes, at most.
const ENTRY_BYTES: usize = 140;

/// An envelope that was added or removed.
#[derive(Debug, Clone, Copy)]
struct Indexed {
    log: LogId,
    seq: u64,
    id: EnvelopeId,
    is_added: bool,
}

/// How the indexes differ from those in the database.
#[derive(Debug, Default)]
pub(super) struct Pending {
    /// The number of each name that has changed, or `None` if it is removed.
    names: BTreeMap<(LogId, EnvelopeId), Option<u64>>,
    /// Each log's changes, in order.
    changes: BTreeMap<LogId, Vec<Indexed>>,
    /// For the indexes that were queried: their difference from the leaves, and how many of the changes it includes.
    unfiled: BTreeMap<(LogId, Order), (Unfiled, usize)>,
}

impl Pending {
    pub(super) fn seq_of(&self, log: &LogId, id: &EnvelopeId) -> Option<Option<u64>> {
        self.names.get(&(*log, *id)).copied()
    }

    pub(super) fn logs(&self) -> impl Iterator<Item = LogId> {
        self.changes.keys().copied()
    }

    /// The difference between an index and its leaves.
    pub(super) fn unfiled<'s>(
        &'s mut self,
        log: &LogId,
        order: Order,
        recent: &'s Recent,
    ) -> &'s Unfiled {
        let stored = match order {
            Order::Numbers => Unfiled::NONE,
            Order::Names => recent.unfiled(log),
        };
        let Some(changes) = self.changes.get(log) else {
            return stored;
        };
        let known = self.unfiled.entry((*log, order));
        let (unfiled, included) = known.or_insert_with(|| (stored.clone(), 0));
        for change in changes.iter().skip(*included) {
            if let Some(record) = order.record(change.seq, change.id) {
                unfiled.apply(record, change.is_added);
            }
        }
        *included = changes.len();
        unfiled
    }
}

pub(super) fn envelope_key(log: &LogId, seq: u64) -> Vec<u8> {
    [&ENVELOPE_TAG[..], &numbered(log, seq)].concat()
}

/// The log and the number in an envelope's key.
fn place_of(key: &[u8]) -> Option<(LogId, u64)> {
    let key = key.strip_prefix(&ENVELOPE_TAG)?;
    let log = key.first_chunk().filter(|_| key.len() == KEY_BYTES)?;
    Some((LogId(*log), number_of(key)))
}

fn row_of(change: &Change) -> (Vec<u8>, Option<Vec<u8>>) {
    match change {
        Change::Append {
            log,
            entry,
            envelope,
        } => (
            envelope_key(log, entry.seq),
            Some(value_of(entry, envelope)),
        ),
        Change::Remove { log, seq, .. } => (envelope_key(log, *seq), None),
        Change::Row { key, value } => ([&ROW_TAG[..], key].concat(), value.clone()),
    }
}

fn bytes_of(change: &Change) -> usize {
    match change {
        Change::Append { envelope, .. } => ENTRY_BYTES + envelope.len(),
        Change::Remove { .. } => KEY_BYTES,
        Change::Row { key, value } => key.len() + value.as_ref().map_or(0, Vec::len),
    }
}

impl LogsStore {
    /// Commits to the log, or returns `false` if the changes belong in the database.
    pub(super) fn append(&mut self, changes: &[Change]) -> Result<bool, StoreError> {
        let bytes = changes.iter().map(bytes_of).sum();
        if !self.front.wants(&self.database, bytes) {
            return Ok(false);
        }
        // The last change of a key counts.
        let mut rows = Changes::new();
        rows.extend(changes.iter().map(row_of));
        let (mut removed, mut added) = (Vec::new(), Vec::new());
        for (key, value) in wal::borrowed(&rows) {
            let Some((log, seq)) = place_of(key) else {
                continue;
            };
            let indexed = |is_added| {
                move |entry: Entry| Indexed {
                    log,
                    seq,
                    id: entry.id,
                    is_added,
                }
            };
            removed.extend(self.read_envelope(&log, seq, entry_in)?.map(indexed(false)));
            added.extend(
                value
                    .and_then(|value| entry_in(seq, value))
                    .map(indexed(true)),
            );
        }
        // The first commit also writes to the database, whose freed pages a snapshot would keep.
        if self.front.position().is_none() {
            self.reading = None;
        }
        if !self.front.append(&mut self.database, rows)? {
            return Ok(false);
        }
        // An envelope that has moved to another number keeps its name, so the removals come first.
        for change in removed.into_iter().chain(added) {
            self.note_pending(change);
        }
        Ok(true)
    }

    /// Indexes the changes that only the log has, as after its recovery.
    pub(super) fn index_recovered(&mut self) -> Result<(), StoreError> {
        for change in self.logged_changes()? {
            let (log, seq, id, is_added) = match change {
                Change::Append { log, entry, .. } => (log, entry.seq, entry.id, true),
                Change::Remove { log, seq, id } => (log, seq, id, false),
                Change::Row { .. } => continue,
            };
            self.note_pending(Indexed {
                log,
                seq,
                id,
                is_added,
            });
        }
        Ok(())
    }

    fn note_pending(&mut self, change: Indexed) {
        let Indexed {
            log,
            seq,
            id,
            is_added,
        } = change;
        for order in Order::BOTH {
            self.note_changed(log, order, order.record(seq, id).into_iter());
        }
        self.pending
            .names
            .insert((log, id), is_added.then_some(seq));
        self.pending.changes.entry(log).or_default().push(change);
    }

    /// The removals in the log whose envelopes the database still has, and the size of those envelopes.
    pub(super) fn logged_removals(&self) -> Result<(Vec<Change>, u64), StoreError> {
        let envelopes = self.database.begin(ENVELOPES)?;
        let invalid = || self.damaged("cannot decode an envelope of its log".to_owned());
        let mut removals = Vec::new();
        let mut bytes = 0;
        for (key, value) in self.front.overlay.changes() {
            let (Some((log, seq)), None) = (place_of(key), value) else {
                continue;
            };
            let stored = envelopes.get(&numbered(&log, seq)[..]);
            if let Some(stored) = stored.map_err(|error| self.database.named(&error.into()))? {
                let id = entry_in(seq, stored.value()).ok_or_else(invalid)?.id;
                removals.push(Change::Remove { log, seq, id });
                bytes += stored.value().len() as u64;
            }
        }
        Ok((removals, bytes))
    }

    /// The changes that bring the database up to date with the log.
    pub(super) fn logged_changes(&self) -> Result<Vec<Change>, StoreError> {
        let mut logged = self.front.overlay.changes().peekable();
        if logged.peek().is_none() {
            return Ok(Vec::new());
        }
        let envelopes = self.database.begin(ENVELOPES)?;
        let invalid = || self.damaged("cannot decode an envelope of its log".to_owned());
        let (mut removals, mut others) = (Vec::new(), Vec::new());
        for (key, value) in logged {
            if let Some(key) = key.strip_prefix(&ROW_TAG) {
                let (key, value) = (key.to_vec(), value.map(<[u8]>::to_vec));
                others.push(Change::Row { key, value });
                continue;
            }
            let (log, seq) = place_of(key).ok_or_else(invalid)?;
            let stored = envelopes.get(&numbered(&log, seq)[..]);
            if let Some(stored) = stored.map_err(|error| self.database.named(&error.into()))? {
                let id = entry_in(seq, stored.value()).ok_or_else(invalid)?.id;
                removals.push(Change::Remove { log, seq, id });
            }
            if let Some(value) = value {
                others.push(Change::Append {
                    log,
                    entry: entry_in(seq, value).ok_or_else(invalid)?,
                    envelope: envelope_in(value).ok_or_else(invalid)?,
                });
            }
        }
        removals.append(&mut others);
        Ok(removals)
    }
}

/// Applies the rows of a salvaged log to a copy whose indexes are yet to be built.
pub(crate) fn write_salvaged(copy: &mut Database, rows: &Changes) -> Result<(), StoreError> {
    copy.write(|transaction| {
        for (tag, table) in [(ENVELOPE_TAG, ENVELOPES), (ROW_TAG, ROWS)] {
            let mut table = transaction.open_table(table)?;
            for (key, value) in rows {
                match (key.strip_prefix(&tag), value) {
                    (Some(key), Some(value)) => _ = table.insert(key, &value[..])?,
                    (Some(key), None) => _ = table.remove(key)?,
                    (None, _) => {}
                }
            }
        }
        Ok(())
    })
}
