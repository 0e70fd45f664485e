//! Follows the accounts that an overlay has removed, for the services that keep data about them.

use std::collections::BTreeSet;
use std::sync::Arc;

use overlane_core::Did;

use super::{Denied, Gate, Membership};

/// Watches a [`Gate`]. It reports the whole set, so a removal that a stopped node missed counts too.
#[derive(Debug, Clone, Default)]
pub struct Removals {
    gate: Gate,
    seen: Option<Arc<Membership>>,
    removed: BTreeSet<Did>,
}

impl Removals {
    /// Starts from the empty set.
    pub fn new(gate: Gate) -> Self {
        Self {
            gate,
            ..Self::default()
        }
    }

    /// All removed accounts, if they have changed since the last call. It is cheap otherwise.
    pub fn poll(&mut self) -> Option<BTreeSet<Did>> {
        let is_seen = |it: &Arc<_>| self.seen.as_ref().is_some_and(|seen| Arc::ptr_eq(seen, it));
        let current = self.gate.current().filter(|it| !is_seen(it))?;
        let accounts = current.roster().entries().map(|(account, _)| account);
        let removed: BTreeSet<_> = accounts
            .filter(|it| matches!(current.check(*it), Err(Denied::Removed(_))))
            .collect();
        self.seen = Some(current);
        (std::mem::replace(&mut self.removed, removed.clone()) != removed).then_some(removed)
    }
}
