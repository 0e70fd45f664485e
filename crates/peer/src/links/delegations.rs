//! A bounded cache of verified delegations.

use std::collections::VecDeque;
use std::sync::Arc;

use overlane_core::identity::{Delegation, DelegationDigest, Verified};
use overlane_core::ordered::OrderedMap;

/// Holds `MAX` delegations, and evicts the oldest first.
#[derive(Debug, Default)]
pub(super) struct Delegations<const MAX: usize> {
    known: OrderedMap<DelegationDigest, Arc<Verified<Delegation>>>,
    order: VecDeque<DelegationDigest>,
}

impl<const MAX: usize> Delegations<MAX> {
    pub(super) fn get(&self, digest: DelegationDigest) -> Option<Arc<Verified<Delegation>>> {
        self.known.get(&digest).map(Arc::clone)
    }

    pub(super) fn insert(&mut self, delegation: &Arc<Verified<Delegation>>) {
        let digest = delegation.digest();
        if self.known.contains_key(&digest) {
            return;
        }
        if self.order.len() >= MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.known.remove(&oldest);
        }
        self.order.push_back(digest);
        self.known.insert(digest, Arc::clone(delegation));
    }
}
