//! Shares the current [`Membership`] between the parts of a node.

use std::sync::{Arc, PoisonError, RwLock};

use overlane_core::Did;

use super::{Denied, Membership};

/// The membership that links, messages and mail are checked against. Clones share it, so a change
/// takes effect everywhere at once. The default is an open network, which allows every account.
#[derive(Debug, Clone, Default)]
pub struct Gate(Arc<RwLock<Option<Arc<Membership>>>>);

impl Gate {
    /// The current membership; `None` in an open network.
    pub fn current(&self) -> Option<Arc<Membership>> {
        let current = self.0.read().unwrap_or_else(PoisonError::into_inner);
        current.clone()
    }

    /// Replaces the membership.
    pub fn publish(&self, membership: Membership) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Some(Arc::new(membership));
    }

    /// Checks that `account` may use this node.
    ///
    /// # Errors
    /// The overlay is private and the account is not a member.
    pub fn check(&self, account: Did) -> Result<(), Denied> {
        self.current().map_or(Ok(()), |it| it.check(account))
    }
}
