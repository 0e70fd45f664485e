//! The bytes of the receive queue that are charged to each sender.
//!
//! Only senders with queued messages have an entry, so the queue's budget bounds the table.

use foldhash::HashMap;
use overlane_core::Did;
use overlane_core::ordered::OrderedSet;

use crate::machine::Context;
use crate::rows::{Stored, Table};

/// A sender that holds this much, or a sixteenth of the budget, is a large one.
const LARGE_SENDER_BYTES: u64 = 64 << 10;

/// Where a charge is stored.
#[derive(Clone, Copy)]
pub(super) enum Ledger {
    /// In the sender's row.
    Own,
    /// In the index row of a [shared page](super::shared), with those of other senders.
    Shared,
}

#[derive(Default)]
struct Charges {
    own: u64,
    shared: u64,
}

impl Charges {
    fn total(&self) -> u64 {
        self.own + self.shared
    }
}

#[derive(Default)]
pub(super) struct Usage {
    senders: HashMap<Did, Charges>,
    /// The large senders, ordered by their bytes.
    pub(super) large: OrderedSet<(u64, Did)>,
}

impl Usage {
    pub(super) fn open(cx: &mut Context) -> Stored<Self> {
        let mut usage = Self::default();
        for key in cx.rows.keys(Table::Usage)? {
            if let (Some(from), Some(bytes)) = (key.last_chunk(), cx.rows.get(&key)?) {
                usage.change(cx, Ledger::Own, Did(*from), bytes, 0);
            }
        }
        Ok(usage)
    }

    pub(super) fn of(&self, from: Did) -> u64 {
        self.senders.get(&from).map_or(0, Charges::total)
    }

    /// Returns the sender's new balance in that ledger, which the caller stores.
    pub(super) fn change(
        &mut self,
        cx: &Context,
        ledger: Ledger,
        from: Did,
        added: u64,
        removed: u64,
    ) -> u64 {
        let charges = self.senders.entry(from).or_default();
        self.large.remove(&(charges.total(), from));
        let balance = match ledger {
            Ledger::Own => &mut charges.own,
            Ledger::Shared => &mut charges.shared,
        };
        *balance = (*balance + added).saturating_sub(removed);
        let balance = *balance;
        let total = charges.total();
        if total == 0 {
            self.senders.remove(&from);
        } else if total > LARGE_SENDER_BYTES.min(cx.limits.queue_bytes / 16) {
            self.large.insert((total, from));
        }
        balance
    }
}
