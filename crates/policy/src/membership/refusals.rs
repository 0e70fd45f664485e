//! Shares the refusals that keep nodes out of an overlay, so that every service can tell them from an absence.

use std::sync::{MutexGuard, PoisonError};

use overlane_core::{Coded, Did};

use super::{Denied, Gate, OtherProtocol, UPGRADE_REQUIRED};

#[derive(Debug, Default)]
pub(super) struct Refusals {
    own: Option<&'static str>,
    is_gateway_full: bool,
    /// Sorted.
    leaves: Vec<Did>,
    /// Oldest first.
    pub(super) other_protocols: Vec<OtherProtocol>,
}

impl Gate {
    /// Whether the overlay has removed `account`. An unknown one may be a member whose admission has yet to arrive.
    pub fn is_removed(&self, account: Did) -> bool {
        matches!(self.check(account), Err(Denied::Removed(_)))
    }

    /// Notes that a dial was refused with `code`. Only a verdict on this node's membership or protocol counts.
    pub fn note_own_refusal(&self, code: &str) {
        let anyone = Did([0; 20]);
        let verdicts = [
            Denied::NotMember(anyone),
            Denied::Removed(anyone),
            Denied::InvitationExpired,
            Denied::InvitationUsed,
            Denied::InvitationRevoked,
            Denied::Full,
            Denied::Unavailable,
        ];
        if code.starts_with("overlay/") {
            self.refusals().own = verdicts
                .iter()
                .map(Denied::code)
                .chain([UPGRADE_REQUIRED])
                .find(|known| *known == code);
        }
    }

    /// A member has accepted this node, or it has a new invitation.
    pub fn clear_own_refusal(&self) {
        self.refusals().own = None;
    }

    /// The code of the refusal that keeps this node out of its private overlay. Any dialled node can claim one, so it
    /// counts only without a link, and never for the owner.
    pub fn own_refusal(&self, has_links: bool) -> Option<&'static str> {
        if has_links || self.current()?.is_owner() {
            return None;
        }
        self.refusals().own
    }

    /// Notes whether this node lacks a gateway because one is full, and the leaves for which it has no room itself.
    pub fn note_leaf_refusals(&self, is_gateway_full: bool, sorted_leaves: Vec<Did>) {
        let mut refusals = self.refusals();
        refusals.is_gateway_full = is_gateway_full;
        refusals.leaves = sorted_leaves;
    }

    /// Whether this node lacks a gateway because one is full.
    pub fn is_gateway_full(&self) -> bool {
        self.refusals().is_gateway_full
    }

    /// Whether this node has recently had no room for `leaf`.
    pub fn has_refused_leaf(&self, leaf: Did) -> bool {
        self.refusals().leaves.binary_search(&leaf).is_ok()
    }

    pub(super) fn refusals(&self) -> MutexGuard<'_, Refusals> {
        self.refusals.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
