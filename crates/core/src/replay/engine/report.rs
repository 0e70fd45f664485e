//! Read-only views of the engine, for metrics and inspection.

use std::sync::Arc;

use super::{Authority, Engine};
use crate::ids::{Class, Did, StreamKey};
use crate::replay::bounds::{self, Bound, Level, Levels};
use crate::replay::counters::Counters;
use crate::replay::outcome::Candidate;
use crate::replay::quota::Bucket;
use crate::replay::record::{FloorRecord, ForkRecord, ReceiverRecord, SenderRecord};
use crate::replay::slots::{Introducer, STREAM_CAPACITY, Slot};
use crate::replay::spent::RIPE_MS;
use crate::replay::unrestorable::Unrestorable;
use crate::store::StoreError;

impl<T: Candidate> Engine<T> {
    /// Lowers the number of receiver streams below [`STREAM_CAPACITY`], so that a small simulation can fill the table.
    /// Streams that exist are kept.
    #[doc(hidden)]
    pub fn limit_streams(&mut self, streams: usize) {
        self.state.tables.slots.capacity = streams.min(STREAM_CAPACITY);
    }

    /// Whether a new stream was refused for lack of room, and still would be. An idle engine retires nothing, so a
    /// refusal counts only for [`RIPE_MS`].
    pub fn refuses_new_streams(&self, steady_ms: u64) -> bool {
        let tables = &self.state.tables;
        self.last_full.is_some_and(|(introducer, refused_ms)| {
            steady_ms.saturating_sub(refused_ms) < RIPE_MS
                && tables
                    .slots
                    .check(introducer, tables.receivers_used())
                    .is_err()
        })
    }

    /// The event counters.
    pub const fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Counts of released window verdicts, by class and verdict.
    pub fn verdicts(&self) -> impl Iterator<Item = (Class, &'static str, u64)> {
        self.verdicts.iter()
    }

    /// Every limit with its current and peak usage, in a fixed order.
    pub fn bounds(&self) -> impl Iterator<Item = Bound> {
        let slots = &self.state.tables.slots;
        let slot = self.state.tables.slots.fullest();
        let connection = self.state.volatile.fullest();
        bounds::sheet(slots, self.levels(slot, connection), self.high_water)
    }

    /// Whether a store was scanned and has not failed since.
    pub const fn is_open(&self) -> bool {
        matches!(self.authority, Authority::Scanned)
    }

    /// The failure after which the store must be opened and scanned again.
    pub fn failure(&self) -> Option<&StoreError> {
        match &self.authority {
            Authority::Failed(cause) => Some(cause),
            Authority::Absent | Authority::Scanned => None,
        }
    }

    /// The number of transitions whose outcomes are waiting for the store.
    pub fn pending(&self) -> usize {
        let in_flight = self.in_flight.as_ref().map_or(0, |it| it.waiting.len());
        in_flight + self.waiting.len()
    }

    /// The number of pending transitions in the open batch.
    pub fn gathered(&self) -> usize {
        self.waiting.len()
    }

    /// The retained receiver streams, by key. Their records include changes that are not yet
    /// durable.
    pub fn receivers(&self) -> impl Iterator<Item = &ReceiverRecord> {
        let receivers = self.state.tables.receivers.values();
        receivers.map(|receiver| &*receiver.record)
    }

    /// One retained receiver stream.
    pub fn receiver(&self, stream: &StreamKey) -> Option<&ReceiverRecord> {
        let receiver = self.state.tables.receivers.get(stream)?;
        Some(&receiver.record)
    }

    /// The retained sender streams, by key.
    pub fn senders(&self) -> impl Iterator<Item = &SenderRecord> {
        let senders = self.state.tables.senders.values();
        senders.map(|sender| &*sender.record)
    }

    /// The next sequence of a retained sender stream.
    pub fn next_sequence(&self, stream: &StreamKey) -> Option<u64> {
        let sender = self.state.tables.senders.get(stream)?;
        Some(sender.lease.next())
    }

    /// The floors that outlive retired streams.
    pub fn floor(&self) -> &FloorRecord {
        &self.state.tables.floor
    }

    /// The fork log, by stream.
    pub fn forks(&self) -> impl Iterator<Item = &ForkRecord> {
        self.state.tables.forks.values().map(Arc::as_ref)
    }

    /// The damaged records, by name.
    pub const fn unrestorable(&self) -> &Unrestorable {
        &self.state.tables.unrestorable
    }

    /// The number of mails in custody, across all streams.
    pub fn custody(&self) -> usize {
        self.state.tables.custody.len()
    }

    /// The number of streams charged to an introducer.
    pub fn charged(&self, introducer: Introducer) -> usize {
        self.state.tables.slots.charged(introducer)
    }

    /// The peer whose connection holds this slot.
    pub fn slot_peer(&self, slot: Slot) -> Option<Did> {
        self.state.tables.slots.peer(slot)
    }

    /// A stream's remaining quota. `None` means that its buckets are full.
    pub fn quota(&self, stream: &StreamKey) -> Option<Bucket> {
        self.state.quota.bucket(stream)
    }

    pub(super) fn note_high_water(&mut self) {
        let slot = self.state.tables.slots.fullest_ever();
        let connection = self.state.volatile.fullest_ever();
        let levels = self.levels(slot, connection);
        for (high, level) in self.high_water.iter_mut().zip(levels) {
            *high = (*high).max(level);
        }
    }

    fn levels(&self, fullest_slot: usize, fullest_connection: usize) -> Levels {
        let tables = &self.state.tables;
        let quota = |class| self.state.quota.records(class);
        let mut levels = Levels::default();
        let mut set = |level: Level, full: usize| {
            if let Some(entry) = levels.get_mut(level as usize) {
                *entry = full;
            }
        };
        set(Level::ReceiverStreams, tables.receivers_used());
        set(Level::SenderStreams, tables.senders_used());
        set(Level::Slots, tables.slots.connected());
        set(Level::SlotFloor, fullest_slot);
        set(Level::SlotPool, tables.slots.pool());
        set(Level::InboxShare, tables.slots.charged(Introducer::Inbox));
        set(Level::OwnShare, tables.slots.charged(Introducer::Own));
        set(Level::LeafShare, tables.slots.leaf_streams());
        set(Level::Custody, tables.custody.len());
        set(Level::QuotaControl, quota(Class::Control));
        set(Level::QuotaStorage, quota(Class::Storage));
        set(Level::QuotaE2e, quota(Class::E2e));
        set(Level::QuotaApplication, quota(Class::Application));
        set(Level::LinkLocal, fullest_connection);
        set(Level::Namespaces, self.state.volatile.namespaces());
        set(Level::ForkLog, tables.forks.len());
        set(Level::Headers, self.headers.len());
        set(Level::Pending, self.pending());
        levels
    }
}
