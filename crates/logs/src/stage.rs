//! The changes staged for the next transaction, and the outputs that wait for its commit.

use super::bounds::{STAGED_MAX, STAGED_MAX_BYTES};
use super::id::{EnvelopeId, LogId};
use super::outbox::Page;
use super::output::{Event, QueuedFrame};
use super::store::{Change, Entry};
use overlane_core::Did;
use overlane_core::ordered::{OrderedMap, OrderedSet};

#[derive(Debug, Default)]
pub(super) struct Stage {
    changes: Vec<Change>,
    bytes: usize,
    ids: OrderedMap<(LogId, EnvelopeId), u64>,
    entries: OrderedMap<(LogId, u64), Entry>,
    gone: OrderedSet<(LogId, u64)>,
    gone_ids: OrderedSet<(LogId, EnvelopeId)>,
    pub(super) tombstones: OrderedSet<(LogId, EnvelopeId)>,
    /// The numbers in one log's durable tombstones, once they have been read.
    pub(super) evicted_seqs: Option<(LogId, Vec<u64>)>,
    /// The keys of the rows that are added to the index of late envelopes.
    pub(super) late: OrderedSet<Vec<u8>>,
    /// For an author's prefix in that index, the key below which its durable rows are deleted.
    pub(super) late_from: OrderedMap<Vec<u8>, Vec<u8>>,
    pub(super) metas: OrderedSet<LogId>,
    /// The changed pages of outboxes.
    pub(super) pages: OrderedMap<(LogId, u64), Page>,
    /// Frames to queue, in this order, once the transaction is durable.
    pub(super) owed: Vec<(Did, QueuedFrame)>,
    pub(super) events: Vec<Event>,
    /// The disk space that envelopes may still take, once the first has asked for some.
    pub(super) room: Option<u64>,
}

impl Stage {
    pub(super) fn is_full(&self) -> bool {
        self.changes.len() >= STAGED_MAX || self.bytes >= STAGED_MAX_BYTES
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.has_changes() && self.owed.is_empty() && self.events.is_empty()
    }

    pub(super) fn has_changes(&self) -> bool {
        !self.changes.is_empty() || !self.pages.is_empty()
    }

    /// Counts bytes that become a row at the commit.
    pub(super) fn reserve(&mut self, bytes: usize) {
        self.bytes += bytes;
    }

    /// The staged number of an envelope, or `Some(None)` if its removal is staged.
    pub(super) fn find(&self, log: &LogId, id: &EnvelopeId) -> Option<Option<u64>> {
        if let Some(seq) = self.ids.get(&(*log, *id)) {
            return Some(Some(*seq));
        }
        self.gone_ids.contains(&(*log, *id)).then_some(None)
    }

    pub(super) fn is_gone(&self, log: &LogId, seq: u64) -> bool {
        self.gone.contains(&(*log, seq))
    }

    pub(super) fn entry(&self, log: &LogId, seq: u64) -> Option<&Entry> {
        self.entries.get(&(*log, seq))
    }

    /// The bytes of a staged entry.
    pub(super) fn envelope(&self, log: &LogId, seq: u64) -> Option<&[u8]> {
        let staged = self.entry(log, seq)?;
        self.changes.iter().rev().find_map(|change| match change {
            Change::Append {
                log: of,
                entry,
                envelope,
            } if of == log && entry == staged => Some(envelope.as_slice()),
            _ => None,
        })
    }

    pub(super) fn changes(&self) -> &[Change] {
        &self.changes
    }

    /// The first staged entry of a log.
    pub(super) fn first(&self, log: &LogId) -> Option<&Entry> {
        let mut range = self.entries.range((*log, 0)..=(*log, u64::MAX));
        range.next().map(|(_, entry)| entry)
    }

    /// The first staged entry of an author, from the number `from` on.
    pub(super) fn first_of(&self, log: &LogId, author: &Did, from: u64) -> Option<&Entry> {
        let mut range = self.entries.range((*log, from)..=(*log, u64::MAX));
        let found = range.find(|(_, entry)| entry.author == *author);
        found.map(|(_, entry)| entry)
    }

    pub(super) fn append(&mut self, log: LogId, entry: Entry, envelope: Vec<u8>) {
        self.bytes += envelope.len();
        self.ids.insert((log, entry.id), entry.seq);
        self.entries.insert((log, entry.seq), entry);
        self.gone_ids.remove(&(log, entry.id));
        self.gone.remove(&(log, entry.seq));
        self.changes.push(Change::Append {
            log,
            entry,
            envelope,
        });
        self.metas.insert(log);
    }

    pub(super) fn remove(&mut self, log: LogId, entry: &Entry) {
        let (seq, id) = (entry.seq, entry.id);
        self.ids.remove(&(log, id));
        self.entries.remove(&(log, seq));
        self.gone.insert((log, seq));
        self.gone_ids.insert((log, id));
        self.changes.push(Change::Remove { log, seq, id });
        self.metas.insert(log);
    }

    pub(super) fn row(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) {
        self.bytes += value.as_ref().map_or(0, Vec::len);
        self.changes.push(Change::Row { key, value });
    }

    pub(super) fn take_changes(&mut self) -> Vec<Change> {
        self.bytes = 0;
        self.ids.clear();
        self.entries.clear();
        self.gone.clear();
        self.gone_ids.clear();
        self.tombstones.clear();
        self.evicted_seqs = None;
        self.late.clear();
        self.late_from.clear();
        std::mem::take(&mut self.changes)
    }
}
