//! Restores the tables from one scan of the store.
//!
//! Invariant (one scan): the store is read once, completely, and never by a later call.
//!
//! Invariant (isolation): a damaged record joins the unrestorable set and affects no other record.

use std::sync::Arc;

use super::state::State;
use super::table::{Receiver, Sender, Tables};
use crate::replay::clock::Now;
use crate::replay::fence::{Fence, bytes_of};
use crate::replay::lease::Lease;
use crate::replay::record::Record;
use crate::replay::unrestorable::Bad;
use crate::store::{Found, RecordName, Scan};

impl State {
    /// Replaces the tables by what the scan found. Connections keep their slots.
    pub(super) fn restore(&mut self, scan: Scan, now: Now) {
        self.tables = Tables::new(self.tables.slots.without_charges());
        self.open = Default::default();
        let fence = Fence::name();
        for (name, found) in scan.records {
            if name == fence {
                self.put_fence(found, now);
                continue;
            }
            match restored(name, found) {
                Ok(record) => self.put(name, record, now),
                Err(bad) => {
                    self.tables.unrestorable.insert(name, bad);
                }
            }
        }
    }

    /// A damaged fence is replaced by the highest one that it can have been.
    fn put_fence(&mut self, found: Found, now: Now) {
        match Fence::restored(found) {
            Ok(fence) => self.tables.fence = fence,
            Err(bad) => {
                self.tables.fence.raise(now.wall_ms);
                self.tables.unrestorable.insert(Fence::name(), bad);
            }
        }
    }

    fn put(&mut self, name: RecordName, record: Record, now: Now) {
        let used_ms = now.steady_ms;
        match record {
            Record::Receiver(record) => {
                let stream = record.stream;
                let record = Arc::from(record);
                let receiver = Receiver {
                    record,
                    name,
                    used_ms,
                };
                self.tables.put_receiver(stream, Some(receiver));
            }
            Record::Sender(record) => {
                let sender = Sender {
                    lease: Lease::resume(if mutant!(ResumesInsideTheLease) {
                        record.end - 1
                    } else {
                        record.end
                    }),
                    used_ms,
                    record: Arc::new(record),
                };
                let stream = sender.record.stream;
                self.tables.put_sender(stream, Some(sender));
            }
            Record::Floor(record) => self.tables.floor = Arc::new(record),
            Record::Fork(record) => {
                let stream = record.stream;
                self.tables.put_fork(stream, Some(Arc::new(record)));
            }
        }
    }
}

/// Decodes the record that a store holds under `name`. The record under [`Fence::name`] has its own
/// decoder.
///
/// # Errors
/// The record is damaged.
pub fn restored(name: RecordName, found: Found) -> Result<Record, Bad> {
    Record::decode_filed(&bytes_of(found)?, name).map_err(Bad::from)
}
