//! Decides which of the restrictions in returned marks apply, and keeps them until the driver has saved them.
//!
//! Invariants:
//!
//! - Restrictions are stored in the commit that makes their mark known, so no crash or failed write loses them.
//! - The blocks do not depend on the order in which marks return. Only the newest mark counts, and it yields to a block
//!   that the node has lifted since.
//! - A mark lifts only blocks that an older mark has brought back.

use overlane_core::Did;
use overlane_core::wire::cbor::record;

use super::References;
use super::notice::{RESTRICTIONS_MAX, Restrictions};
use super::rows::Key;

const ROW_VERSION: u8 = 1;

/// The changes that a returned mark calls for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Forgotten {
    /// The time of the mark.
    pub at_ms: u64,
    /// The restrictions to apply again.
    pub restrictions: Restrictions,
    /// The accounts to unblock, which an older mark has blocked.
    pub unblocks: Vec<Did>,
}

record! {
    /// Each list has at most [`RESTRICTIONS_MAX`] entries. A block beyond that is never lifted by a mark.
    #[derive(Debug, Clone, Default, PartialEq, Eq)]
    pub(super) struct Returned: [ROW_VERSION else "returned restrictions: version"] {
        /// The time of the newest returned mark.
        at_ms: u64,
        /// The node's blocks, as they were last set.
        blocked: Vec<Did> [max RESTRICTIONS_MAX],
        /// The blocks that only returned marks have brought back.
        added: Vec<Did> [max RESTRICTIONS_MAX],
        /// The latest accounts that the node has unblocked, and when, in Unix milliseconds.
        unblocked: Vec<(Did, u64)>,
        /// The restrictions of that mark, until the driver has saved them.
        unsaved: Option<Restrictions>,
        /// Whether the driver is saving some. It is not stored.
        is_saving: bool [skip],
    }
}

impl Returned {
    fn unblocks(&self) -> Vec<Did> {
        let Some(unsaved) = &self.unsaved else {
            return Vec::new();
        };
        let mut unblocks = self.added.clone();
        unblocks.retain(|account| !unsaved.blocks.contains(account));
        unblocks
    }
}

impl References {
    /// The next changes to save. No others follow before [`handle_restrictions_saved`](Self::handle_restrictions_saved).
    pub fn poll_restrictions(&mut self) -> Option<Forgotten> {
        let returned = &mut self.marks.returned;
        if returned.is_saving {
            return None;
        }
        let restrictions = returned.unsaved.clone()?;
        returned.is_saving = true;
        Some(Forgotten {
            at_ms: returned.at_ms,
            restrictions,
            unblocks: returned.unblocks(),
        })
    }

    /// The driver has saved the changes of the mark with this time.
    pub fn handle_restrictions_saved(&mut self, at_ms: u64) {
        let returned = &mut self.marks.returned;
        returned.is_saving = false;
        // Otherwise a newer mark has returned meanwhile, and is polled next.
        if returned.at_ms == at_ms {
            let unblocks = returned.unblocks();
            returned.added.retain(|account| !unblocks.contains(account));
            returned
                .blocked
                .retain(|account| !unblocks.contains(account));
            returned.unsaved = None;
            self.store_returned();
        }
    }

    /// Takes the restrictions of a mark that the node had forgotten.
    pub(super) fn note_returned(&mut self, at_ms: u64, mut restrictions: Restrictions) {
        let returned = &mut self.marks.returned;
        if at_ms <= returned.at_ms {
            return;
        }
        // A full list may lack blocks, so nothing follows from an account's absence.
        if restrictions.blocks.len() == RESTRICTIONS_MAX {
            returned
                .added
                .retain(|account| restrictions.blocks.contains(account));
        }
        for (account, unblocked_ms) in &returned.unblocked {
            if *unblocked_ms > at_ms {
                restrictions.blocks.retain(|blocked| blocked != account);
            }
        }
        for account in &restrictions.blocks {
            let is_known = returned.blocked.contains(account) || returned.added.contains(account);
            if !is_known && returned.blocked.len().max(returned.added.len()) < RESTRICTIONS_MAX {
                returned.added.push(*account);
            }
        }
        returned.at_ms = at_ms;
        let has_changes = restrictions != Restrictions::default() || !returned.added.is_empty();
        returned.unsaved = has_changes.then_some(restrictions);
        self.store_returned();
    }

    /// Records the node's blocks, and dates those that it has lifted. Returns whether they have changed.
    pub(super) fn note_blocks(&mut self, blocks: &[Did]) -> bool {
        let returned = &mut self.marks.returned;
        let blocked = Vec::from_iter(blocks.iter().copied().take(RESTRICTIONS_MAX));
        if blocked == returned.blocked {
            return false;
        }
        for account in std::mem::replace(&mut returned.blocked, blocked) {
            // While a mark is being applied, the change is the mark's, and a newer mark may undo it.
            let is_by_mark = returned.unsaved.is_some() && returned.added.contains(&account);
            if !blocks.contains(&account) && !is_by_mark {
                returned.added.retain(|added| *added != account);
                returned.unblocked.retain(|(other, _)| *other != account);
                returned.unblocked.push((account, self.now_ms));
            }
        }
        let excess = returned.unblocked.len().saturating_sub(RESTRICTIONS_MAX);
        returned.unblocked.drain(..excess);
        if !self.marks.is_disk_full {
            self.store_returned();
        }
        true
    }

    fn store_returned(&mut self) {
        if self.failure.is_none() {
            self.change(Key::Returned.holds(&self.marks.returned));
        }
    }
}
