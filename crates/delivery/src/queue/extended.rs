//! Takes in bundles, and picks out their requests and replies.

use overlane_core::Did;

use super::ReceiveQueue;
use crate::id::conversation_id;
use crate::label::Role;
use crate::lineage::Lineage;
use crate::machine::Context;
use crate::rows::Stored;
use crate::wire::{Bundle, Record};
use crate::{Arrival, Hint, MessageId};

/// A sender and its epoch.
type Key = (Did, u64);

impl ReceiveQueue {
    /// The offset that a conversation expects.
    pub(crate) fn expected(&self, key: Key) -> u64 {
        self.intake.next(key)
    }

    /// Stores a bundle, and returns the new records of replies, which are not stored.
    pub(crate) fn take_bundle(
        &mut self,
        cx: &mut Context,
        arrival: &Arrival,
        mut bundle: Bundle,
        lineage: Option<&Lineage>,
        hint: Hint,
    ) -> Stored<Vec<Record>> {
        let key = (arrival.source.from, bundle.epoch);
        if let Some(lineage) = lineage {
            self.revive_relatives(cx, key, lineage)?;
        }
        self.prepare(cx, key, arrival.via)?;
        let first = self.intake.next(key);
        let is_new = |it: &&Record| it.offset >= first && it.is_extended();
        let mut new: Vec<_> = bundle.records.iter().filter(is_new).cloned().collect();
        if bundle.from <= first && self.requests.doubts(cx, key, &new) {
            // The requests may have expired in transit. Treat the bundle as if it followed a gap,
            // so that it is discarded and the sender retransmits only the records still pending.
            bundle.from = u64::MAX;
        }
        let begun = self.intake.begun(cx, key);
        self.store_bundle(cx, arrival, bundle, lineage, hint)?;
        let end = self.intake.next(key);
        new.retain(|it| it.offset < end && !self.intake.has_passed(key, it.offset));
        for record in new.iter().filter(|record| record.role() == Role::Request) {
            let conversation = conversation_id(key.0, cx.own, key.1);
            let id = match (begun, lineage) {
                // A lineage does not reach back to the first part of a message that began in an earlier bundle.
                (Some((start, id)), _) if start == record.start() => id,
                (_, Some(lineage)) => lineage.id_at(conversation, record.start()),
                (_, None) => MessageId::new(conversation, record.start()),
            };
            self.requests.add(cx, key, id, record);
        }
        new.retain(|it| matches!(it.role(), Role::Reply(..)));
        Ok(new)
    }
}
