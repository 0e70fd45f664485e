//! Reports mail that was fetched but could not be queued. Unless it is [deferred](super::deferred), only its sender
//! still has it.

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;

use super::Key;
use crate::CONVERSATIONS_MAX;
use crate::machine::Context;

#[derive(Default)]
pub(crate) struct Unplaced {
    /// The end of the unplaced records of at most [`CONVERSATIONS_MAX`] conversations.
    missing: OrderedMap<Key, u64>,
    /// The same for the current mail, which another epoch may still take.
    pub(super) current: Option<(Key, u64)>,
}

impl Unplaced {
    /// Reports the current mail if no epoch has taken it.
    pub(super) fn conclude(&mut self, cx: &mut Context) {
        let Some((key, end)) = self.current.take() else {
            return;
        };
        cx.counters.unplaced_mails += 1;
        if let Some(known) = self.missing.get_mut(&key) {
            *known = end.max(*known);
        } else if self.missing.len() < CONVERSATIONS_MAX {
            self.missing.insert(key, end);
            tracing::warn!(from = %key.0, "mail does not follow the stored messages; the mail before it must arrive, or its sender must come online");
        }
    }

    /// A conversation has grown to offset `next`. A sender that is `online` sends all that it still has.
    pub(super) fn note_progress(&mut self, key: Key, next: u64, online: bool) {
        let of_sender = self.missing.range((key.0, 0)..=(key.0, u64::MAX));
        let settled = of_sender.filter(|(other, end)| online || (**other == key && **end <= next));
        for other in settled.map(|(other, _)| *other).collect::<Vec<_>>() {
            self.missing.remove(&other);
        }
    }

    pub(crate) fn senders(&self) -> Vec<Did> {
        let mut senders: Vec<_> = self.missing.keys().map(|key| key.0).collect();
        senders.dedup();
        senders
    }
}
