//! Relates the epochs of one conversation: its *root*, and the *branches* that its messages move to.
//!
//! The conflict that made a message move keeps it out of the epoch that it left. A destination that
//! goes back in time forgets that conflict, so it also looks for the message in the other epochs.

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;

use super::{Histories, History, Key};
use crate::lineage::{Extent, Fate, LEGACY, Lineage, UNKNOWN, branch_epoch, name};
use crate::machine::Context;
use crate::rows::Stored;
use crate::wire::Bundle;

impl Histories {
    /// A root and its branches.
    pub(super) fn family(&self, (from, root): Key) -> impl Iterator<Item = &History> {
        let of_sender = self
            .all
            .range((from, 0)..=(from, u64::MAX))
            .map(|(_, history)| history);
        of_sender.filter(move |history| history.root.unwrap_or(history.key.1) == root)
    }

    pub(super) fn has_branch(&self, root: Key) -> bool {
        self.family(root).any(|history| history.key != root)
    }

    /// The epochs that a bundle's messages have moved from, or would move to. They may be dormant.
    pub(crate) fn relatives(&self, key: Key, lineage: &Lineage) -> Vec<u64> {
        let latest = self.all.get(&key).map(|history| history.tip.term);
        let terms = lineage.terms.iter().rev().map(|&(_, term)| term);
        // Only terms after this epoch's latest need a look-up. If the messages of an earlier term
        // have moved, this epoch still has the conflicting record, and so refuses them anyway.
        let new = terms.take_while(|&term| latest != Some(name(term)));
        new.map(|term| branch_epoch(key.1, term))
            .chain(lineage.root)
            .collect()
    }

    /// A term that a bundle would add from offset `next` on, although its messages have moved to
    /// another epoch. This home has then forgotten the conflict that made them move.
    pub(super) fn moved_term(
        &self,
        (from, epoch): Key,
        next: u64,
        bundle: &Bundle,
        lineage: &Lineage,
    ) -> Option<u64> {
        bundle.records.last().filter(|last| last.offset >= next)?;
        let added = lineage
            .terms
            .iter()
            .filter(|(start, _)| lineage.term_at(*start).1 > next);
        added.map(|&(_, term)| term).find(|&term| {
            term != UNKNOWN && self.all.contains_key(&(from, branch_epoch(epoch, term)))
        })
    }

    /// The first offsets of a bundle's messages that another epoch has stored, each with that epoch.
    pub(crate) fn inherited(
        &self,
        cx: &mut Context,
        from: Did,
        bundle: &Bundle,
        lineage: &Lineage,
    ) -> Stored<OrderedMap<u64, u64>> {
        let (mut inherited, root) = (
            OrderedMap::new(),
            (from, lineage.root.unwrap_or(bundle.epoch)),
        );
        // After a memory snapshot, an offset and its term can name two messages.
        if self.family(root).any(|history| history.closed) {
            return Ok(inherited);
        }
        for other in self
            .family(root)
            .filter(|history| history.key.1 != bundle.epoch)
        {
            let mut extent = Extent::without_term(0, 0, Fate::Unknown);
            for record in bundle
                .records
                .iter()
                .filter(|record| record.end() <= other.tip.end)
            {
                if extent.end < record.end() {
                    extent = other.at(cx, record.end() - 1)?;
                }
                let (term, _) = lineage.term_at(record.offset);
                if extent.fate == Fate::Stored && term > LEGACY && extent.term == name(term) {
                    inherited.insert(record.start(), extent.stored_in.unwrap_or(other.key.1));
                }
            }
        }
        Ok(inherited)
    }
}
