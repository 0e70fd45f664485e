//! Reports the accounts from which live traffic arrives, each at most once in an interval.

use overlane_core::Did;
use overlane_core::ordered::OrderedSet;

const INTERVAL_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(super) struct Seen {
    /// The accounts of the present interval.
    noted: OrderedSet<Did>,
    ends_ms: u64,
    unreported: OrderedSet<Did>,
}

impl Seen {
    pub(super) fn note(&mut self, account: Did, now_ms: u64) {
        if now_ms >= self.ends_ms {
            self.noted.clear();
            self.ends_ms = now_ms + INTERVAL_MS;
        }
        if self.noted.insert(account) {
            self.unreported.insert(account);
        }
    }

    pub(super) fn poll(&mut self) -> Option<Did> {
        self.unreported.pop_first()
    }
}
