//! One timer for each peer, indexed by time, so that a turn costs no more with a thousand peers.

use overlane_core::Did;
use overlane_core::ordered::{OrderedMap, OrderedSet};

#[derive(Debug, Default)]
pub(super) struct Timers {
    by_time: OrderedSet<(u64, Did)>,
    by_peer: OrderedMap<Did, u64>,
}

impl Timers {
    pub(super) fn set(&mut self, peer: Did, due_ms: Option<u64>) {
        let before = match due_ms {
            Some(due_ms) => self.by_peer.insert(peer, due_ms),
            None => self.by_peer.remove(&peer),
        };
        if before == due_ms {
            return;
        }
        if let Some(before) = before {
            self.by_time.remove(&(before, peer));
        }
        self.by_time.extend(due_ms.map(|due_ms| (due_ms, peer)));
    }

    pub(super) fn due_ms(&self) -> Option<u64> {
        self.by_time.first().map(|(due_ms, _)| *due_ms)
    }

    /// The peers whose timer has fired. The caller must set each again.
    pub(super) fn due(&self, now_ms: u64) -> Vec<Did> {
        let due = self.by_time.iter();
        let due = due.take_while(|(due_ms, _)| *due_ms <= now_ms);
        due.map(|(_, peer)| *peer).collect()
    }
}
