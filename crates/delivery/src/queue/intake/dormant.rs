//! Makes room for a sender that keeps beginning conversations, as a device does that starts from
//! the same image every time.
//!
//! Its least recently used conversation becomes *dormant*: it leaves memory, and one row keeps its
//! position and history. Invariant: a frame of a dormant conversation revives it first, so no
//! message is queued twice.

use overlane_core::Did;
use overlane_core::wire::cbor::{record, to_sized_vec};

use super::naming::has_queued;
use super::{Incoming, Key, ReceiveQueue};
use crate::id::conversation_id;
use crate::lineage::Lineage;
use crate::machine::Context;
use crate::queue::history::Packed;
use crate::rows::{Stored, Table};
use crate::{CONVERSATION_IDLE_MS, CONVERSATIONS_MAX, EPOCHS_MAX};

/// A conversation makes room for a new one only after this long without a bundle.
const IDLE_MIN_MS: u64 = 10_000;

/// Dormant conversations may take one part in this many of the receive queue's budget, in addition
/// to it. At that limit, their senders wait.
const BUDGET_DIVISOR: u64 = 8;

/// The key and the timer of a row.
const ROW_OVERHEAD_BYTES: u64 = 64;

record! {
    struct Dormant else "Dormant" {
        incoming: Incoming,
        history: Option<Packed>,
        /// The stamp of its timer.
        expires: u64,
    }
}

impl Dormant {
    /// Adds its size to the stored total, or subtracts it.
    fn count(&self, cx: &mut Context, apply: fn(u64, u64) -> u64) -> Stored {
        let bytes = to_sized_vec(self).len() as u64 + ROW_OVERHEAD_BYTES;
        let total = apply(total_bytes(cx)?, bytes);
        cx.rows.put(Table::DormantBytes.key(&[]), &total);
        Ok(())
    }
}

fn total_bytes(cx: &mut Context) -> Stored<u64> {
    Ok(cx.rows.get(&Table::DormantBytes.key(&[]))?.unwrap_or(0))
}

/// The timer of a row has fired. Returns whether the row can be deleted.
pub(crate) fn expire(cx: &mut Context, row: &[u8]) -> Stored<bool> {
    let Some(dormant) = cx.rows.get::<Dormant>(row)? else {
        return Ok(true);
    };
    let id = dormant.incoming.id(cx);
    // A new conversation could reuse the ids of unread messages.
    if cx.clock.until_ms(dormant.expires) > 0 || has_queued(cx, id)? {
        return Ok(false);
    }
    dormant.incoming.note_eviction(cx);
    cx.rows.delete(Table::Passed.key(&id));
    dormant.count(cx, u64::saturating_sub).map(|()| true)
}

impl ReceiveQueue {
    /// Precedes every frame: revives its conversation, or makes room for it to begin.
    pub(crate) fn prepare(&mut self, cx: &mut Context, key: Key, via: Did) -> Stored {
        if self.revive(cx, key)? {
            return Ok(());
        }
        if !self.intake.may_begin(key.0, via) {
            self.sweep(cx)?;
        }
        // Two leave for one that begins, so that a crowded table gets room for other senders.
        for _ in 0..2 {
            if (self.intake.len() > CONVERSATIONS_MAX / 2 || !self.intake.may_begin(key.0, via))
                && total_bytes(cx)? < cx.limits.queue_bytes / BUDGET_DIVISOR
                && cx.rows.room() > 0
            {
                self.retire_oldest(cx, key.0, IDLE_MIN_MS)?;
            }
        }
        Ok(())
    }

    /// Loads the other epochs that may have a bundle's messages.
    pub(crate) fn revive_relatives(
        &mut self,
        cx: &mut Context,
        key: Key,
        lineage: &Lineage,
    ) -> Stored {
        for epoch in self.intake.histories.relatives(key, lineage) {
            self.revive(cx, (key.0, epoch))?;
            // It must not make room for the bundle's own epoch, but an incomplete message must go on ageing.
            let relative = self.intake.conversations.get_mut(&(key.0, epoch));
            if let Some(relative) = relative.filter(|relative| relative.partial.is_none()) {
                relative.active = cx.clock.now();
            }
        }
        Ok(())
    }

    /// Loads a conversation if it is dormant, and returns whether it exists.
    pub(crate) fn revive(&mut self, cx: &mut Context, key: Key) -> Stored<bool> {
        if self.intake.conversations.contains_key(&key) {
            return Ok(true);
        }
        let id = conversation_id(key.0, cx.own, key.1);
        let Some(mut dormant) = cx.rows.get::<Dormant>(&Table::Dormant.key(&id))? else {
            return Ok(false);
        };
        if self.intake.epochs(key.0) >= EPOCHS_MAX || self.intake.len() >= CONVERSATIONS_MAX {
            self.retire_oldest(cx, key.0, 0)?;
        }
        dormant.count(cx, u64::saturating_sub)?;
        cx.rows
            .delete_early(Table::Dormant.key(&id), dormant.expires);
        dormant.incoming.active = cx.clock.now();
        cx.rows.put(Table::Incoming.key(&id), &dormant.incoming);
        self.intake.passed.load(cx, key, dormant.incoming.next)?;
        self.intake.insert(dormant.incoming);
        if let Some(history) = dormant.history {
            self.intake.histories.unpack(cx, history);
        }
        Ok(true)
    }

    /// Makes the least recently used conversation of a sender dormant, unless it is the only one.
    fn retire_oldest(&mut self, cx: &mut Context, from: Did, idle_min_ms: u64) -> Stored {
        let intake = &mut self.intake;
        let oldest = (intake.conversations.range((from, 0)..=(from, u64::MAX)))
            .map(|(key, incoming)| (cx.clock.since_ms(incoming.active), *key))
            .max()
            .filter(|(idle_ms, _)| *idle_ms >= idle_min_ms && intake.epochs(from) > 1);
        let Some((key, mut incoming)) =
            oldest.and_then(|(_, key)| intake.conversations.remove_entry(&key))
        else {
            return Ok(());
        };
        if let Some(count @ 2..) = intake.introduced.remove(&incoming.via) {
            intake.introduced.insert(incoming.via, count - 1);
        }
        incoming.drop_partial(cx, &mut self.pages)?;
        let row = Table::Dormant.key(&incoming.id(cx));
        let dormant = Dormant {
            incoming,
            history: self.unload(cx, key)?,
            expires: cx.clock.after(CONVERSATION_IDLE_MS),
        };
        cx.rows.put_until(row, &dormant, dormant.expires);
        dormant.count(cx, u64::saturating_add)
    }

    /// Deletes the other state of a conversation that has left the table, and returns its history.
    pub(super) fn unload(&mut self, cx: &mut Context, key: Key) -> Stored<Option<Packed>> {
        cx.rows
            .delete(Table::Incoming.key(&conversation_id(key.0, cx.own, key.1)));
        self.mailed_acks.forget(cx, key);
        self.intake.passed.unload(key);
        self.intake.gaps.remove(&key);
        self.intake.blocked.remove(&key);
        self.intake.owed.remove(&key);
        self.intake.extended.remove(&key);
        self.intake.histories.pack(cx, key)
    }
}
