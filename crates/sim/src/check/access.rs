//! Invariant **access never widens by going back in time**.
//!
//! A removal binds a node once that node has stored it. A restore takes back only what the restored
//! node has learnt since its backup, so a removal that any remaining member knows must reach them all.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use overlane_core::TransactionDigest;

pub(crate) const MERGED: &str = "removals merge";
pub(crate) const NO_OLDER_KEY: &str = "no member returns to an older key";
pub(crate) const ONE_KEY: &str = "members end on one key";
pub(crate) const REMOVED: &str = "a removed member is refused";
pub(crate) const HOLDERS: &str = "holders refuse a removed member's mail";
pub(crate) const BLOCKED: &str = "a blocked sender is refused";
pub(crate) const DISPLACED: &str = "a newer delegation displaces a cached key";

/// A reply that a holder prepared before it knew of a removal may leave this much later.
const REPLY_DELAY_MS: u64 = 5_000;

type Verdict = Result<(), (&'static str, String)>;

/// A node, and when its process started.
type Process = (usize, u64);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct GroupRoster {
    pub(crate) epoch: u64,
    pub(crate) key: [u8; 32],
    pub(crate) members: BTreeSet<usize>,
}

/// What one node has stored.
#[derive(Debug, Clone, Default)]
pub(crate) struct Knowledge {
    /// The nodes that were removed from the overlay, and since when it knows that.
    outcasts: BTreeMap<usize, u64>,
    /// The nodes that it blocks, and since when.
    blocked: BTreeMap<usize, u64>,
    roster: Option<GroupRoster>,
    /// Whether one of its rosters has listed every founder. A later one omits only removed founders.
    has_founders: bool,
    /// The founders that were removed from the group.
    removed: BTreeSet<usize>,
}

#[derive(Debug, Default)]
pub(crate) struct AccessChecker {
    nodes: BTreeMap<usize, Knowledge>,
    /// The nodes to which any roster has wrapped each group key.
    key_holders: BTreeMap<[u8; 32], BTreeSet<usize>>,
    signed_ms: BTreeMap<TransactionDigest, u64>,
    /// The sender, the recipient and some ciphertext of each mail from a node that may be removed.
    mails: Vec<(usize, usize, [u8; 16])>,
}

impl AccessChecker {
    pub(crate) fn knowledge(&self, node: usize) -> Knowledge {
        self.nodes.get(&node).cloned().unwrap_or_default()
    }

    pub(crate) fn restored(&mut self, node: usize, knowledge: Knowledge) {
        self.nodes.insert(node, knowledge);
    }

    pub(crate) fn roster(&self, node: usize) -> Option<&GroupRoster> {
        self.nodes.get(&node)?.roster.as_ref()
    }

    pub(crate) fn blocked(&mut self, node: usize, sender: usize, at_ms: u64) {
        let blocked = &mut self.nodes.entry(node).or_default().blocked;
        blocked.entry(sender).or_insert(at_ms);
    }

    pub(crate) fn unblock_all(&mut self) {
        self.nodes.values_mut().for_each(|it| it.blocked.clear());
    }

    pub(crate) fn signed(&mut self, digest: TransactionDigest, at_ms: u64) {
        self.signed_ms.entry(digest).or_insert(at_ms);
    }

    pub(crate) fn mailed(&mut self, from: usize, to: usize, ciphertext: [u8; 16]) {
        self.mails.push((from, to, ciphertext));
    }

    /// A node has stored an overlay roster with these removals.
    pub(crate) fn overlay_roster(
        &mut self,
        node: usize,
        removed: &BTreeSet<usize>,
        at_ms: u64,
    ) -> Verdict {
        let known = &mut self.nodes.entry(node).or_default().outcasts;
        for &outcast in removed {
            known.entry(outcast).or_insert(at_ms);
        }
        match known.keys().find(|it| !removed.contains(it)) {
            Some(back) => Err((MERGED, format!("node {node} admits node {back} again"))),
            None => Ok(()),
        }
    }

    /// A node has stored a roster of the group.
    pub(crate) fn group_roster(
        &mut self,
        node: usize,
        roster: GroupRoster,
        founders: Range<usize>,
    ) -> Verdict {
        let holders = self.key_holders.entry(roster.key).or_default();
        holders.extend(&roster.members);
        let known = self.nodes.entry(node).or_default();
        let omitted: Vec<_> = founders.filter(|it| !roster.members.contains(it)).collect();
        let (epoch, is_member) = (roster.epoch, roster.members.contains(&node));
        let before = known.roster.replace(roster).map_or(0, |it| it.epoch);
        known.has_founders |= omitted.is_empty();
        if known.has_founders {
            known.removed.extend(omitted);
        }
        let words = match known.removed.intersection(holders).next() {
            _ if !is_member || known.removed.contains(&node) => return Ok(()),
            _ if epoch < before => format!("node {node} went from epoch {before} to {epoch}"),
            Some(removed) => format!("node {node} uses a key that the removed node {removed} has"),
            None => return Ok(()),
        };
        Err((NO_OLDER_KEY, words))
    }

    /// A message has reached an application. One that was in progress at a removal or block may.
    pub(crate) fn dispatched(
        &self,
        (node, started_ms): Process,
        from: usize,
        digest: TransactionDigest,
    ) -> Verdict {
        let Some(known) = self.nodes.get(&node) else {
            return Ok(());
        };
        let signed_ms = self.signed_ms.get(&digest).copied().unwrap_or_default();
        let is_after = |since_ms: &u64| *since_ms < signed_ms.max(started_ms);
        let words = || format!("node {node} accepted {digest} from node {from}");
        if known.outcasts.get(&from).is_some_and(is_after) {
            return Err((REMOVED, words()));
        }
        match known.blocked.get(&from).is_some_and(is_after) {
            true => Err((BLOCKED, words())),
            false => Ok(()),
        }
    }

    /// The sender and the recipient of a mail in this frame, if the node knows that sender is removed.
    pub(crate) fn refused_mail_in(&self, node: usize, frame: &[u8]) -> Option<(usize, usize)> {
        let outcasts = &self.nodes.get(&node)?.outcasts;
        let mut mails = self.mails.iter().filter(|it| outcasts.contains_key(&it.0));
        let mail = mails.find(|it| memchr::memmem::find(frame, &it.2).is_some())?;
        Some((mail.0, mail.1))
    }

    /// A holder has sent such a mail to its recipient.
    pub(crate) fn served(&self, holder: usize, from: usize, (to, started_ms): Process) -> Verdict {
        let known = self.nodes.get(&holder);
        let since_ms = known.and_then(|it| it.outcasts.get(&from));
        let words = format!("node {holder} gave node {to} a mail of the removed node {from}");
        match since_ms.is_some_and(|it| it + REPLY_DELAY_MS < started_ms) {
            true => Err((HOLDERS, words)),
            false => Ok(()),
        }
    }

    /// Whether the first `remaining` nodes agree on who was removed from the overlay.
    pub(crate) fn overlay_agrees(&self, remaining: usize) -> Verdict {
        let all: Vec<_> = (0..remaining).map(|it| (it, self.knowledge(it))).collect();
        for outcast in all.iter().flat_map(|it| it.1.outcasts.keys()) {
            if let Some((node, _)) = all.iter().find(|it| !it.1.outcasts.contains_key(outcast)) {
                let words = format!("node {node} lacks the removal of node {outcast}");
                return Err((MERGED, words));
            }
        }
        Ok(())
    }

    /// Whether the members that the owner lists have its key, and know of no removed node that has it.
    pub(crate) fn group_agrees(&self, owner: usize) -> Verdict {
        let Some(roster) = self.roster(owner) else {
            return Ok(());
        };
        let holders = self.key_holders.get(&roster.key).cloned();
        let holders = holders.unwrap_or_default();
        for &node in &roster.members {
            let known = self.knowledge(node);
            if let Some(removed) = known.removed.intersection(&holders).next() {
                let words = format!(
                    "node {node} knows that node {removed} was removed, which has the owner's key"
                );
                return Err((ONE_KEY, words));
            }
            if known.roster.as_ref() != Some(roster) {
                let words = format!("node {node} has another key or other members than the owner");
                return Err((ONE_KEY, words));
            }
        }
        Ok(())
    }
}
