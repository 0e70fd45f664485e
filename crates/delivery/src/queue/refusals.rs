//! Remembers which offsets were refused, so that a copy cannot arrive once its sender is accepted.

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;
use overlane_core::wire::cbor::record;

use crate::machine::Context;
use crate::rows::{Stored, Table};

/// Conversations whose refusals are remembered. The one that was first refused longest ago is evicted.
const REFUSALS_MAX: u64 = 4_096;

record! {
    #[derive(Clone, Copy)]
    struct Refusal else "Refusal" {
        /// Counts the refused conversations.
        number: u64,
        from: Did,
        epoch: u64,
        /// The last refused offset.
        last: u64,
    }
}

#[derive(Default)]
pub(super) struct Refusals {
    by_conversation: OrderedMap<(Did, u64), Refusal>,
    by_number: OrderedMap<u64, (Did, u64)>,
}

impl Refusals {
    pub(super) fn open(cx: &mut Context) -> Stored<Self> {
        let mut refusals = Self::default();
        for refusal in cx.rows.all(Table::Refused)? {
            refusals.insert(refusal);
        }
        Ok(refusals)
    }

    fn insert(&mut self, refusal: Refusal) {
        let key = (refusal.from, refusal.epoch);
        self.by_number.insert(refusal.number, key);
        self.by_conversation.insert(key, refusal);
    }

    /// The last refused offset of a conversation.
    pub(super) fn last(&self, key: (Did, u64)) -> Option<u64> {
        self.by_conversation.get(&key).map(|it| it.last)
    }

    /// `mailed` says that holders may have a copy, which can outlive this process. No other refusal
    /// costs a commit. Returns the conversation that was evicted.
    pub(super) fn note(
        &mut self,
        cx: &mut Context,
        key: (Did, u64),
        last: u64,
        mailed: bool,
    ) -> Option<(Did, u64)> {
        let next = self.by_number.last_key_value().map_or(0, |it| it.0 + 1);
        let mut refusal = self.by_conversation.get(&key).copied().unwrap_or(Refusal {
            number: next,
            from: key.0,
            epoch: key.1,
            last,
        });
        refusal.last = refusal.last.max(last);
        self.insert(refusal);
        let mut evicted = None;
        if self.by_number.len() as u64 > REFUSALS_MAX
            && let Some((_, oldest)) = self.by_number.pop_first()
        {
            self.by_conversation.remove(&oldest);
            evicted = Some(oldest);
        }
        if mailed {
            let slot = Table::Refused.number(refusal.number % REFUSALS_MAX);
            cx.rows.put(slot, &refusal);
        }
        evicted
    }
}
