//! Signs, verifies and merges pages of names.

use std::cmp::Reverse;
use std::sync::Arc;

use overlane_core::Did;
use overlane_core::identity::Signer;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::overlay::{
    NAME_PAGE_ENTRIES_MAX, NAME_PAGES_MAX, NameEntry, NamePage, NamePageId, Roster, SignedNames,
};
use overlane_core::wire::cbor::to_vec;

use super::is_publishable;
use crate::membership::{Membership, MembershipError};

/// A page's serial and id.
type PageKey = (u64, NamePageId);

/// Verified pages.
#[derive(Debug, Clone, Default)]
pub(super) struct Pages(OrderedMap<PageKey, Arc<SignedNames>>);

/// Orders the entries of one account. The operator's latest choice wins, and otherwise the first name.
fn rank(entry: &NameEntry) -> impl Ord + '_ {
    (
        entry.changed_ms,
        !entry.name.is_empty(),
        Reverse(entry.since_ms),
        &entry.name,
        &entry.key,
    )
}

fn key_of(page: &SignedNames) -> PageKey {
    let hash = blake3::hash(&to_vec(page.subject()));
    (
        page.subject().serial,
        hash.as_bytes().first_chunk().copied().unwrap_or_default(),
    )
}

impl Pages {
    /// Oldest first.
    pub(super) fn ids(&self) -> impl Iterator<Item = NamePageId> {
        self.0.keys().map(|(_, id)| *id)
    }

    pub(super) fn signed(&self) -> impl Iterator<Item = &SignedNames> {
        self.0.values().map(|page| &**page)
    }

    pub(super) fn get(&self, wanted: NamePageId) -> Option<&SignedNames> {
        let (_, page) = self.0.iter().find(|((_, id), _)| *id == wanted)?;
        Some(page)
    }

    pub(super) fn insert(&mut self, page: SignedNames) {
        self.0.insert(key_of(&page), Arc::new(page));
    }

    /// Drops the pages that have no account's best entry, and returns those entries.
    pub(super) fn prune(&mut self, owner: Did, roster: &Roster) -> Vec<NameEntry> {
        self.0.retain(|_, page| page.signer() == owner);
        let mut best = self.best(owner, roster);
        // Only an owner that lies, or that was restored a hundred times, gets here.
        while best.len() > NAME_PAGES_MAX {
            best.pop_first();
        }
        self.0.retain(|key, _| best.contains_key(key));
        best.into_values().flatten().collect()
    }

    /// Each account's best entry, under the newest page that has it.
    fn best(&self, owner: Did, roster: &Roster) -> OrderedMap<PageKey, Vec<NameEntry>> {
        let mut best = OrderedMap::<Did, (PageKey, &NameEntry)>::new();
        for (&key, page) in &self.0 {
            for entry in &page.subject().entries {
                if best
                    .get(&entry.account)
                    .is_none_or(|(_, known)| rank(entry) >= rank(known))
                {
                    best.insert(entry.account, (key, entry));
                }
            }
        }
        let mut by_page = OrderedMap::<PageKey, Vec<NameEntry>>::new();
        for (account, (key, entry)) in best {
            // An entry may arrive before its account's admission. It ends when the roster forgets the removal.
            let is_listed = account == owner || roster.entry(account).is_some();
            if is_listed || entry.since_ms > roster.standing(account).since_ms {
                by_page.entry(key).or_default().push(entry.clone());
            }
        }
        by_page
    }
}

impl Membership {
    /// Merges a neighbour's page of names. One that the present owner has not signed for this overlay is ignored.
    pub fn handle_names(&mut self, page: SignedNames) {
        if page.signer() == self.owner()
            && page.subject().founder == self.overlay().owner
            && !self.names.pages.0.contains_key(&key_of(&page))
            && let Some(page) = self.authority.authenticate(page)
        {
            Arc::make_mut(&mut self.names)
                .pages
                .insert(page.into_inner());
            self.refresh_names();
        }
    }

    /// Signs what is new in `wanted`, which has at most one entry for each member. A name is new if its `changed_ms`
    /// is later than that of the published entry, or if it is the member's first. This call sets `since_ms`.
    ///
    /// # Errors
    /// This node is not the owner, or cannot sign.
    #[doc(hidden)]
    pub fn publish_names(
        &mut self,
        wanted: &[NameEntry],
        signer: &Signer,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        self.require_owner()?;
        let earlier = self
            .names
            .entries()
            .map(|entry| entry.since_ms.saturating_add(1));
        let since_ms = earlier.fold(self.next_change_ms(now_ms), u64::max);
        let (mut changed, mut shapes) = (Vec::new(), OrderedSet::new());
        for wanted in wanted {
            if self.check(wanted.account).is_err() {
                continue;
            }
            let published = self.names.entry(wanted.account);
            let next = updated(published, wanted, since_ms);
            if published == Some(&next) {
                continue;
            }
            if next.since_ms == since_ms && !next.name.is_empty() {
                shapes.insert(next.shape);
            }
            changed.push(next);
        }
        // A readmission must not take such a name back.
        for former in self.names.entries() {
            let is_removed =
                self.roster.entry(former.account).is_some() && self.check(former.account).is_err();
            if is_removed && shapes.contains(&former.shape) {
                let mut withdrawn = NameEntry::new(former.account);
                withdrawn.changed_ms = former.changed_ms.saturating_add(1);
                changed.push(updated(Some(former), &withdrawn, since_ms));
            }
        }
        self.sign_names(changed, signer)
    }

    /// Signs the entries of the former owner as the new one. No date may be later than `latest_ms`, so that a thief
    /// cannot have made one final.
    pub(in crate::membership) fn inherit_names(
        &mut self,
        mut entries: Vec<NameEntry>,
        latest_ms: u64,
        signer: &Signer,
    ) -> Result<(), MembershipError> {
        for entry in &mut entries {
            entry.changed_ms = entry.changed_ms.min(latest_ms);
            entry.since_ms = entry.since_ms.min(latest_ms);
        }
        self.sign_names(entries, signer)
    }

    /// Signs `entries`, with those of the older pages that fit beside them, so that the pages stay few.
    fn sign_names(
        &mut self,
        mut entries: Vec<NameEntry>,
        signer: &Signer,
    ) -> Result<(), MembershipError> {
        if entries.is_empty() {
            return Ok(());
        }
        let changed: OrderedSet<Did> = entries.iter().map(|entry| entry.account).collect();
        let room = entries.len().next_multiple_of(NAME_PAGE_ENTRIES_MAX);
        for mut kept in self
            .names
            .pages
            .best(self.owner(), &self.roster)
            .into_values()
        {
            kept.retain(|entry| !changed.contains(&entry.account));
            if entries.len() + kept.len() <= room {
                entries.append(&mut kept);
            }
        }
        let founder = self.overlay().owner;
        let pages = &mut Arc::make_mut(&mut self.names).pages;
        let serial = pages
            .0
            .last_key_value()
            .map_or(0, |((serial, _), _)| serial.saturating_add(1));
        for entries in entries.chunks(NAME_PAGE_ENTRIES_MAX) {
            pages.insert(NamePage::sign(founder, serial, entries.to_vec(), signer)?.into_inner());
        }
        self.refresh_names();
        Ok(())
    }
}

/// The published entry with the news in `wanted`.
fn updated(published: Option<&NameEntry>, wanted: &NameEntry, since_ms: u64) -> NameEntry {
    let mut next = wanted.clone();
    next.since_ms = since_ms;
    if !is_publishable(&next.name) {
        (next.name, next.shape) = (String::new(), 0);
    }
    let Some(published) = published else {
        return next;
    };
    if rank(&next) <= rank(published) {
        next = published.clone();
    } else if next.shape == published.shape {
        next.since_ms = published.since_ms;
    }
    next.key
        .clone_from(std::cmp::max(&published.key, &wanted.key));
    next
}
