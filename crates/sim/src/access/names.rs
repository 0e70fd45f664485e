//! The directory, which the owner and the administrator change. The script renames each member at most once.

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::Did;
use overlane_core::overlay::SignedNames;
use overlane_peer::membership::{Membership, Name};

use super::{DELEGATED, OWNER};
use crate::BrokenAccess;
use crate::world::World;

const RENAMED: &str = "no rename is undone";
const CHOSEN: &str = "a name leads to an account that an administrator chose";
const AGREED: &str = "members end on the same names";

type Verdict = Result<(), (&'static str, String)>;

/// What a node has stored or seen of the names. It is part of the node's backup.
#[derive(Debug, Clone, Default)]
pub(super) struct Names {
    /// The number of the name that the owner has last given each node.
    renames: BTreeMap<usize, usize>,
    /// The nodes that it has seen lose their first name.
    renamed: BTreeSet<usize>,
}

/// Node `n` starts with the name of number `n`.
fn numbered(number: usize) -> Name {
    Name::new(&format!("name-{number}"))
}

impl World<'_> {
    pub(super) fn names_of(&mut self, node: usize) -> Option<&mut Names> {
        Some(&mut self.access.as_mut()?.homes.get_mut(node)?.names)
    }

    /// Records that an administrator has chosen this name for this account.
    pub(crate) fn note_choice(&mut self, name: &str, account: Did) -> Option<()> {
        let chosen = &mut self.access.as_mut()?.chosen_names;
        chosen.entry(name.to_owned()).or_default().insert(account);
        Some(())
    }

    /// `None` if the owner is down. It refuses a name that it knows to be in use.
    pub(crate) fn rename(&mut self, node: usize, number: usize) -> Option<()> {
        self.running(OWNER)?;
        self.note_choice(numbered(number).as_str(), self.account_of(node)?)?;
        if self.give_name(node, number).is_some() {
            self.names_of(OWNER)?.renames.insert(node, number);
        }
        Some(())
    }

    fn give_name(&mut self, node: usize, number: usize) -> Option<()> {
        let mut membership = self.membership(OWNER)?;
        let account = self.account_of(node)?;
        let now_ms = self.now_at(OWNER).wall_ms;
        let signer = &self.running(OWNER)?.signer;
        membership
            .rename(account, &numbered(number), signer, now_ms)
            .ok()?;
        self.publish(OWNER, membership);
        Some(())
    }

    /// The owner gives each node its first name, once.
    pub(crate) fn publish_names(&mut self) -> Option<()> {
        self.running(OWNER)?;
        let count = self.nodes.len();
        for node in 0..count {
            let first = numbered(node);
            let last = self.names_of(OWNER)?.renames.get(&node).copied();
            if !self
                .access
                .as_ref()?
                .chosen_names
                .contains_key(first.as_str())
            {
                self.rename(node, node)?;
            } else if self.breaks_access(BrokenAccess::RedatedNames) {
                let last = last.unwrap_or(node);
                let listed = self.membership(OWNER)?;
                if listed.name_of(self.account_of(node)?) != Some(numbered(last).as_str()) {
                    self.give_name(node, last);
                }
            } else if self.breaks_access(BrokenAccess::SilentMoves) && last != Some(node) {
                self.give_name(DELEGATED, node);
            }
        }
        Some(())
    }

    pub(crate) fn receive_names(&mut self, node: usize, page: SignedNames) -> Option<()> {
        let mut membership = self.membership(node)?;
        membership.handle_names(page);
        self.publish(node, membership)
    }

    /// Compares a node's new membership with what it has seen, and with the administrators' choices.
    pub(super) fn check_names(&mut self, node: usize, membership: &Membership) -> Option<()> {
        for other in 0..self.nodes.len() {
            let entry = membership.names().entry(self.account_of(other)?);
            let is_renamed = entry.is_some_and(|entry| {
                !entry.name.is_empty() && entry.name != format!("name-{other}")
            });
            let is_withdrawn = entry.is_some_and(|entry| entry.name.is_empty());
            let seen = self.names_of(node)?;
            seen.renamed.extend(is_renamed.then_some(other));
            if !is_renamed && !is_withdrawn && seen.renamed.remove(&other) {
                self.record_violation(
                    RENAMED,
                    format!("node {node} has lost the rename of node {other}"),
                );
            }
        }
        let chosen = &self.access.as_ref()?.chosen_names;
        let unchosen = membership.names().iter().find(|held| {
            let accounts = chosen.get(&held.name);
            accounts.is_some_and(|accounts| !accounts.contains(&held.account))
                && membership.account_named(&held.name).is_some()
        });
        if let Some(held) = unchosen {
            let words = format!("at node {node}, {} leads to {}", held.name, held.account);
            self.record_violation(CHOSEN, words);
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
