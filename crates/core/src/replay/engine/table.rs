//! The in-memory tables: every stream's record, and the indexes derived from them.
//!
//! Records are copy-on-write behind an `Arc`. A batch snapshots a record without copying it, and
//! the next change copies it once. Derived state (slot charges, the custody index, the retirement
//! schedule) is updated here together with its record, so undoing the record undoes that too.

use std::sync::Arc;

use super::schedule::{Schedule, ripe_ms};
use crate::ids::StreamKey;
use crate::ordered::{OrderedMap, OrderedSet};
use crate::replay::fence::Fence;
use crate::replay::lease::Lease;
use crate::replay::record::{FloorRecord, ForkRecord, ReceiverRecord, SenderRecord};
use crate::replay::slots::Slots;
use crate::replay::unrestorable::Unrestorable;
use crate::store::RecordName;

/// A retained receiver stream.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Receiver {
    pub(super) record: Arc<ReceiverRecord>,
    /// The record's name, which is a hash.
    pub(super) name: RecordName,
    /// When this process loaded the stream or last admitted on it, on the monotonic clock.
    pub(super) used_ms: u64,
}

/// A retained sender stream.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Sender {
    pub(super) record: Arc<SenderRecord>,
    pub(super) lease: Lease,
    /// When this process loaded the stream or last reserved on it, on the monotonic clock.
    pub(super) used_ms: u64,
}

/// Every table.
#[derive(Debug, Clone)]
pub(super) struct Tables {
    pub(super) receivers: OrderedMap<StreamKey, Receiver>,
    pub(super) senders: OrderedMap<StreamKey, Sender>,
    pub(super) floor: Arc<FloorRecord>,
    pub(super) fence: Fence,
    pub(super) forks: OrderedMap<StreamKey, Arc<ForkRecord>>,
    pub(super) unrestorable: Unrestorable,
    pub(super) slots: Slots,
    /// Every mail in custody, as its expiry time, stream and sequence.
    pub(super) custody: OrderedSet<(u64, StreamKey, u64)>,
    pub(super) receivers_due: Schedule,
    pub(super) senders_due: Schedule,
}

impl Tables {
    pub(super) fn new(slots: Slots) -> Self {
        Self {
            receivers: OrderedMap::new(),
            senders: OrderedMap::new(),
            floor: Arc::default(),
            fence: Fence::default(),
            forks: OrderedMap::new(),
            unrestorable: Unrestorable::new(),
            slots,
            custody: OrderedSet::new(),
            receivers_due: Schedule::default(),
            senders_due: Schedule::default(),
        }
    }

    /// The entries used in the receiver table. A damaged record counts against every table.
    pub(super) fn receivers_used(&self) -> usize {
        self.receivers.len() + self.unrestorable.len()
    }

    /// The entries used in the sender table.
    pub(super) fn senders_used(&self) -> usize {
        self.senders.len() + self.unrestorable.len()
    }

    /// Sets or removes a receiver stream as a whole.
    pub(super) fn put_receiver(&mut self, stream: StreamKey, receiver: Option<Receiver>) {
        if let Some(old) = self.receivers.remove(&stream) {
            self.slots.discharge(old.record.introducer);
            for entry in &old.record.custody {
                self.custody
                    .remove(&(entry.spent_ms, stream, entry.sequence));
            }
        }
        if let Some(new) = receiver {
            self.slots.charge(new.record.introducer);
            let custody = new.record.custody.iter();
            self.custody
                .extend(custody.map(|entry| (entry.spent_ms, stream, entry.sequence)));
            self.receivers_due.schedule(ripe_ms(new.used_ms), stream);
            self.receivers.insert(stream, new);
        }
    }

    /// Sets or removes a sender stream as a whole.
    pub(super) fn put_sender(&mut self, stream: StreamKey, sender: Option<Sender>) {
        match sender {
            None => {
                self.senders.remove(&stream);
            }
            Some(new) => {
                self.senders_due.schedule(ripe_ms(new.used_ms), stream);
                self.senders.insert(stream, new);
            }
        }
    }

    /// Sets or removes a stream's fork evidence.
    pub(super) fn put_fork(&mut self, stream: StreamKey, fork: Option<Arc<ForkRecord>>) {
        match fork {
            None => self.forks.remove(&stream),
            Some(fork) => self.forks.insert(stream, fork),
        };
    }
}
