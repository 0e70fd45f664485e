//! The owner's side of a group's kind and writers: the options at its creation, and the terms of each next roster.
//!
//! Invariant: an account that has been a writer stays listed, so that every node can check the author of any entry.

use overlane_core::Did;
use overlane_core::group::{GroupError, GroupKind, Roster, Terms};

use super::history::{History, Role};
use super::state::Group;

/// How a group is created.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupOptions {
    /// What it stores, and who writes to it. This cannot be changed later.
    pub kind: GroupKind,
    /// Further hosts, which must still join it.
    pub hosts: Vec<Did>,
    /// The accounts that may write to a table besides its owner, once they are members.
    pub writers: Vec<Did>,
    /// The tag whose holders in the team are its members. Only an administrator may set it.
    pub for_tag: Option<String>,
    /// With `for_tag`: whether a member can read the posts from before it got the tag.
    pub history: bool,
}

impl GroupOptions {
    /// Sets the kind.
    #[must_use]
    pub fn kind(mut self, kind: GroupKind) -> Self {
        self.kind = kind;
        self
    }

    /// Adds a host.
    #[must_use]
    pub fn host(mut self, account: Did) -> Self {
        self.hosts.push(account);
        self
    }

    /// Makes every member of the team that has this tag a member of the group, and the team's servers its hosts.
    #[must_use]
    pub fn for_tag(mut self, tag: impl Into<String>) -> Self {
        self.for_tag = Some(tag.into());
        self
    }

    /// Lets the holders of the tag read the earlier posts.
    #[must_use]
    pub fn history(mut self, history: bool) -> Self {
        self.history = history;
        self
    }

    /// Adds a writer of a table.
    #[must_use]
    pub fn writer(mut self, account: Did) -> Self {
        self.writers.push(account);
        self
    }
}

impl Group {
    /// The current terms. Before the first roster they are those of a plain log.
    pub(super) fn terms(&self) -> Terms {
        let terms = self.roster.as_ref().map(|roster| roster.subject().terms());
        terms.cloned().unwrap_or_default()
    }

    pub(super) fn kind(&self) -> GroupKind {
        let roster = self.roster.as_ref();
        roster.map_or(GroupKind::Log, |roster| roster.subject().terms().kind)
    }

    pub(super) fn is_table(&self) -> bool {
        self.kind() == GroupKind::Table
    }

    /// The terms of the roster that follows from `history`. It may merge a roster of another branch.
    pub(super) fn next_terms(&self, history: &History, merged: Option<&Roster>) -> Terms {
        let mut terms = self.terms();
        let was_removed = |account: &Did| history.removed_ms(account) > 0;
        let is_lost = |other: &&Roster| !self.histories.merged.knows(other);
        if let Some(theirs) = merged.filter(is_lost).map(|other| other.subject().terms()) {
            terms.writers.extend(&theirs.writers);
            terms.former_writers.extend(&theirs.former_writers);
        }
        // A removal ends a grant. So does a merge in which either branch says so, because the owner can grant it again.
        let former = terms.former_writers.clone();
        let ended = terms.writers.extract_if(.., |account| {
            was_removed(account)
                && (former.contains(account) || !history.has(account, Role::Member))
        });
        terms.former_writers.extend(ended);
        terms
    }
}

/// Makes accounts writers of the table that `owner` owns.
pub(super) fn grant(terms: &mut Terms, accounts: &[Did], owner: Did) -> Result<(), GroupError> {
    if terms.kind != GroupKind::Table && !accounts.is_empty() {
        return Err(GroupError::NotATable);
    }
    terms
        .writers
        .extend(accounts.iter().filter(|account| **account != owner));
    let writers = &terms.writers;
    terms
        .former_writers
        .retain(|account| !writers.contains(account));
    Ok(())
}
