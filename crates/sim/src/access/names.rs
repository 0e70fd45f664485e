//! Published names, which the owner derives from its contacts like `runtime::membership`. A restore takes the contacts
//! back. The script renames each member at most once.

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::Did;
use overlane_core::overlay::{NameEntry, SignedNames};
use overlane_peer::membership::Membership;

use super::OWNER;
use crate::BrokenAccess;
use crate::world::World;

const RENAMED: &str = "no rename is undone";
const PINNED: &str = "a name leads to one account";
const AGREED: &str = "members end on the same names";

type Verdict = Result<(), (&'static str, String)>;

/// What a node has stored or seen of the names. It is part of the node's backup.
#[derive(Debug, Clone, Default)]
pub(super) struct Names {
    /// The owner's changes to its contacts.
    renames: BTreeMap<usize, NameEntry>,
    /// The nodes that it has seen lose their first name.
    renamed: BTreeSet<usize>,
    /// The account that each name has led to.
    resolved: BTreeMap<String, Did>,
}

/// Node `n` starts with the name of number `n`.
fn entry(account: Did, number: usize) -> NameEntry {
    let mut entry = NameEntry::new(account);
    (entry.name, entry.shape) = (format!("name-{number}"), number as u64 + 1);
    entry
}

impl World<'_> {
    pub(super) fn names_of(&mut self, node: usize) -> Option<&mut Names> {
        Some(&mut self.access.as_mut()?.homes.get_mut(node)?.names)
    }

    /// `None` if the owner is down.
    pub(crate) fn rename(&mut self, node: usize, number: usize) -> Option<()> {
        self.running(OWNER)?;
        let mut renamed = entry(self.account_of(node)?, number);
        renamed.changed_ms = self.now_at(OWNER).wall_ms;
        self.names_of(OWNER)?.renames.insert(node, renamed);
        self.publish_names();
        Some(())
    }

    /// The owner signs whatever its contacts add to the published names.
    pub(crate) fn publish_names(&mut self) -> Option<()> {
        let (mut membership, now_ms) = (self.membership(OWNER)?, self.now_at(OWNER).wall_ms);
        let redates = self.breaks_access(BrokenAccess::RedatedNames);
        let mut wanted = Vec::new();
        for node in 0..self.nodes.len() {
            let first = entry(self.account_of(node)?, node);
            let mut contact = self
                .names_of(OWNER)?
                .renames
                .get(&node)
                .cloned()
                .unwrap_or(first);
            let published = membership.names().entry(contact.account);
            if redates && published.is_some_and(|published| published.name != contact.name) {
                contact.changed_ms = now_ms;
            }
            wanted.push(contact);
        }
        membership
            .publish_names(&wanted, &self.running(OWNER)?.signer, now_ms)
            .ok()?;
        self.publish(OWNER, membership)
    }

    pub(crate) fn receive_names(&mut self, node: usize, page: SignedNames) -> Option<()> {
        let mut membership = self.membership(node)?;
        membership.handle_names(page);
        if self.breaks_access(BrokenAccess::SilentMoves) {
            self.nodes
                .iter()
                .for_each(|other| membership.accept_name(other.did));
        }
        self.publish(node, membership)
    }

    /// Compares a node's new membership with what it has seen. No user accepts a move in this scenario.
    pub(super) fn check_names(&mut self, node: usize, membership: &Membership) -> Option<()> {
        for other in 0..self.nodes.len() {
            let (account, names) = (self.account_of(other)?, membership.names());
            let seen = self.names_of(node)?;
            let is_renamed = names
                .entry(account)
                .is_some_and(|held| held.name != entry(account, other).name);
            seen.renamed.extend(is_renamed.then_some(other));
            if !is_renamed && seen.renamed.remove(&other) {
                self.record_violation(
                    RENAMED,
                    format!("node {node} has lost the rename of node {other}"),
                );
            } else if let Some(name) = names.name(account)
                && seen
                    .resolved
                    .insert(name.to_owned(), account)
                    .is_some_and(|before| before != account)
            {
                self.record_violation(
                    PINNED,
                    format!("at node {node}, {name} now leads to node {other}"),
                );
            }
        }
        Some(())
    }

    /// Whether the remaining nodes agree on each other's names, and no removed node keeps one from a member.
    pub(super) fn names_agree(&self) -> Option<Verdict> {
        let (remaining, owners) = (0..self.outcasts().start, self.membership(OWNER)?);
        for node in remaining.clone() {
            let own = self.membership(node)?;
            for other in remaining.clone() {
                let account = self.account_of(other)?;
                let holder = |view: &Membership| {
                    let held = view.names().find(&view.names().entry(account)?.name)?;
                    view.check(held.account)
                        .is_ok()
                        .then(|| (held.name.clone(), held.account))
                };
                if holder(&own).is_none() || holder(&own) != holder(&owners) {
                    return Some(Err((
                        AGREED,
                        format!("node {node} lacks the owner's name for node {other}"),
                    )));
                }
            }
        }
        Some(Ok(()))
    }
}
