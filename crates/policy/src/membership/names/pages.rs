//! Signs, verifies and merges the pages of the directory.
//!
//! The entries of the owner and of present and former administrators share a page, and each confined member has one
//! of its own. So any node can give a confined member just those, and that member returns them to a restored owner.
//!
//! Invariant (no gap at a dismissal): a node accepts no page of a former signer. It uses those that it has until the
//! owner has signed their entries again, so only what the owner knew outlasts the signer.

use std::sync::Arc;

use overlane_core::Did;
use overlane_core::identity::Signer;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::overlay::{
    NAME_PAGE_BYTES_MAX, NAME_PAGE_ENTRIES_MAX, NAME_PAGES_MAX, NameEntry, NamePage, NamePageId,
    Roster, SignedNames,
};
use overlane_core::wire::cbor::to_vec;

use super::{Entries, Listed};
use crate::membership::authority::Authority;
use crate::membership::{Membership, MembershipError};

/// How far ahead of its clock a node signs any date: 1,000 years. A thief's later date is not copied, so it cannot
/// make a change final.
const LEAD_MAX_MS: u64 = 1_000 * 365 * 86_400_000;

/// With more pages of other signers than this, the owner signs their entries itself, which replaces them.
const FOREIGN_PAGES_MAX: usize = 256;

/// A page's serial and id.
type PageKey = (u64, NamePageId);

/// Verified pages.
#[derive(Debug, Clone, Default)]
pub(super) struct Pages(OrderedMap<PageKey, Page>);

#[derive(Debug, Clone)]
struct Page {
    signed: Arc<SignedNames>,
    /// The entries of `signed`, which a merge shares instead of copying them.
    entries: Arc<Vec<Arc<Listed>>>,
    signer: Did,
    /// Whether its signer still governs.
    is_current: bool,
    readers: Readers,
    /// The accounts about which it says something that no later page of its signer or of the owner says.
    accounts: Vec<Did>,
}

/// Who gets a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Readers {
    Everybody,
    /// This member, and those that are not confined.
    One(Did),
    Unconfined,
}

impl Readers {
    fn of(page: &SignedNames, authority: &Authority) -> Self {
        let accounts = page.subject().entries.iter().map(|entry| entry.account);
        let mut ordinary = accounts.filter(|&account| !authority.has_governed(account));
        match (ordinary.next(), ordinary.next()) {
            (None, _) => Self::Everybody,
            (Some(account), None) => Self::One(account),
            (Some(_), Some(_)) => Self::Unconfined,
        }
    }

    /// `confined` is the reader, if it is confined.
    fn include(self, confined: Option<Did>) -> bool {
        confined.is_none_or(|reader| self == Self::Everybody || self == Self::One(reader))
    }
}

fn key_of(page: &SignedNames) -> PageKey {
    let hash = blake3::hash(&to_vec(page.subject()));
    (
        page.subject().serial,
        hash.as_bytes().first_chunk().copied().unwrap_or_default(),
    )
}

/// Adds an entry to what is known of its account. Returns whether it was news.
fn absorb(known: &mut Entries, listed: &Arc<Listed>) -> bool {
    if let Some(known) = known.get_mut(&listed.entry.account) {
        let mut entry = known.entry.clone();
        let is_news = entry.absorb(&listed.entry);
        *known = Listed::new(entry);
        return is_news;
    }
    known.insert(listed.entry.account, Arc::clone(listed));
    true
}

impl Pages {
    /// Oldest first.
    pub(super) fn ids(&self) -> impl Iterator<Item = NamePageId> {
        self.0.keys().map(|(_, id)| *id)
    }

    /// The pages for a neighbour, oldest first. `confined` is that neighbour, if it is confined.
    pub(super) fn offered_to(&self, confined: Option<Did>) -> impl Iterator<Item = NamePageId> {
        let pages = self.0.iter();
        let offered =
            pages.filter(move |(_, page)| page.is_current && page.readers.include(confined));
        offered.map(|((_, id), _)| *id)
    }

    pub(super) fn signed_by(&self, signer: Did) -> impl Iterator<Item = NamePageId> {
        let own = self.0.iter().filter(move |(_, page)| page.signer == signer);
        own.map(|((_, id), _)| *id)
    }

    pub(super) fn signed(&self) -> impl Iterator<Item = &SignedNames> {
        self.0.values().map(|page| &*page.signed)
    }

    pub(super) fn get(&self, wanted: NamePageId) -> Option<&SignedNames> {
        let (_, page) = self.0.iter().find(|((_, id), _)| *id == wanted)?;
        Some(&page.signed)
    }

    /// Adds a page. Its other fields are set by the next [`merge`](Self::merge).
    pub(super) fn insert(&mut self, signed: SignedNames) {
        let key = key_of(&signed);
        let entries = signed.subject().entries.iter().cloned();
        let page = Page {
            signer: signed.signer(),
            entries: Arc::new(entries.map(Listed::new).collect()),
            signed: Arc::new(signed),
            is_current: false,
            readers: Readers::Unconfined,
            accounts: Vec::new(),
        };
        self.0.insert(key, page);
    }

    /// Returns each account's merged entry, and drops the pages that add nothing. `confined` is this node, if it is.
    pub(super) fn merge(
        &mut self,
        authority: &Authority,
        roster: &Roster,
        confined: Option<Did>,
    ) -> Entries {
        let owner = authority.owner();
        let mut pages = Vec::from_iter(self.0.values_mut().rev());
        pages.sort_by_key(|page| page.signer != owner);
        let mut merged = OrderedMap::new();
        // Only the owner's pages replace those of others. An administrator's could vanish with its dismissal.
        let mut by_signer = OrderedMap::<Did, Entries>::new();
        let mut owners_serials = OrderedMap::<Did, u64>::new();
        for page in pages {
            page.is_current = authority.governs(page.signer);
            page.readers = Readers::of(&page.signed, authority);
            page.accounts.clear();
            if !page.readers.include(confined) {
                continue;
            }
            for listed in page.entries.iter() {
                let entry = &listed.entry;
                let account = entry.account;
                let is_listed = account == owner || roster.entry(account).is_some();
                let counts = if page.is_current {
                    // An entry may arrive before its account's admission. It ends when the roster forgets the removal.
                    is_listed || entry.since_ms > roster.standing(account).since_ms
                } else {
                    let serial = owners_serials.get(&account);
                    is_listed
                        && serial.is_none_or(|&serial| serial <= authority.ended_ms(page.signer))
                };
                if !counts {
                    continue;
                }
                let is_news = if page.signer == owner {
                    owners_serials
                        .entry(account)
                        .or_insert(page.signed.subject().serial);
                    absorb(&mut merged, listed)
                } else {
                    let own = by_signer.entry(page.signer).or_default();
                    if let Some(owners) = merged.get(&account) {
                        own.entry(account).or_insert_with(|| Arc::clone(owners));
                    }
                    absorb(own, listed)
                };
                page.accounts.extend(is_news.then_some(account));
            }
        }
        for listed in by_signer.values().flat_map(OrderedMap::values) {
            absorb(&mut merged, listed);
        }
        self.0.retain(|_, page| !page.accounts.is_empty());
        // Signers refuse to go beyond the limit, so only one that lies, or several that race, get here.
        if self.0.len() > NAME_PAGES_MAX {
            while self.0.len() > NAME_PAGES_MAX {
                self.0.pop_first();
            }
            return self.merge(authority, roster, confined);
        }
        merged
    }
}

impl Membership {
    /// Merges a neighbour's page of the directory. It is ignored unless the owner or an administrator has signed it
    /// for this overlay.
    pub fn handle_names(&mut self, page: SignedNames) {
        if self.authority.governs(page.signer())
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

    /// A copy of an account's entry, or a new one.
    pub(in crate::membership) fn entry_of(&self, account: Did, now_ms: u64) -> NameEntry {
        self.names.entry(account).cloned().unwrap_or_else(|| {
            let mut entry = NameEntry::new(account);
            entry.since_ms = self.next_change_ms(now_ms);
            entry
        })
    }

    /// Signs every entry as the owner, after another signer's power has ended. A member without an entry gets an empty
    /// one, which ends any that this node has not seen.
    pub(in crate::membership) fn inherit_names(
        &mut self,
        signer: &Signer,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        let mut accounts = OrderedSet::from_iter(self.roster.entries().map(|(account, _)| account));
        accounts.extend(self.names.entries().map(|entry| entry.account));
        let entries = accounts
            .into_iter()
            .map(|account| self.entry_of(account, now_ms));
        self.sign_entries(entries.collect(), signer, now_ms)
    }

    /// The entries that the owner should sign again, because a confined member cannot get them or pages pile up.
    pub(super) fn misplaced_entries(&self, now_ms: u64) -> Vec<NameEntry> {
        let pages = &self.names.pages.0;
        let is_foreign = |page: &&Page| page.signer != self.account;
        let is_crowded = pages.values().filter(is_foreign).count() > FOREIGN_PAGES_MAX;
        let mut misplaced = Vec::new();
        for page in pages.values() {
            for entry in page
                .accounts
                .iter()
                .filter_map(|&account| self.names.entry(account))
            {
                let is_hidden =
                    ![Readers::Unconfined, page.readers].contains(&self.readers_of(entry));
                // A copy with earlier dates would not replace the page, and would be signed again and again.
                if (is_hidden || (is_crowded && is_foreign(&page)))
                    && entry.clone().bounded(now_ms.saturating_add(LEAD_MAX_MS)) == *entry
                {
                    misplaced.push(entry.clone());
                }
            }
        }
        misplaced
    }

    fn readers_of(&self, entry: &NameEntry) -> Readers {
        if self.authority.has_governed(entry.account) {
            Readers::Everybody
        } else if entry.enrolment.is_confined {
            Readers::One(entry.account)
        } else {
            Readers::Unconfined
        }
    }

    /// Signs `entries`, with those of the older pages that fit beside them, so that the pages stay few.
    pub(in crate::membership) fn sign_entries(
        &mut self,
        entries: Vec<NameEntry>,
        signer: &Signer,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        if entries.is_empty() {
            return Ok(());
        }
        let mut changed = OrderedMap::new();
        for entry in entries {
            absorb(&mut changed, &Listed::new(entry));
        }
        let mut groups = OrderedMap::<Readers, Entries>::new();
        for listed in changed.values() {
            let group = groups.entry(self.readers_of(&listed.entry)).or_default();
            absorb(group, listed);
        }
        let mut serial = self.next_change_ms(now_ms);
        for page in self.names.pages.0.values() {
            if page.signer == self.account {
                serial = serial.max(page.signed.subject().serial.saturating_add(1));
            } else if !self.is_owner() {
                continue;
            }
            let others = page
                .accounts
                .iter()
                .filter(|account| !changed.contains_key(account));
            let kept = Vec::from_iter(others.filter_map(|account| self.names.entries.get(account)));
            if let Some(readers) = kept.first().map(|listed| self.readers_of(&listed.entry))
                && kept
                    .iter()
                    .all(|listed| self.readers_of(&listed.entry) == readers)
                && let Some(group) = groups.get_mut(&readers)
                && group.len() + kept.len() <= group.len().next_multiple_of(NAME_PAGE_ENTRIES_MAX)
            {
                group.extend(
                    kept.into_iter()
                        .map(|listed| (listed.entry.account, Arc::clone(listed))),
                );
            }
        }
        let founder = self.overlay().owner;
        let latest_ms = now_ms.saturating_add(LEAD_MAX_MS);
        let is_owner = self.is_owner();
        let pages = &mut Arc::make_mut(&mut self.names).pages;
        for group in groups.into_values() {
            let entries = group.values().map(|listed| listed.entry.clone());
            for entries in paginate(entries.map(|entry| entry.bounded(latest_ms))) {
                if pages.0.len() >= NAME_PAGES_MAX && !is_owner {
                    return Err(MembershipError::Backlog);
                }
                pages.insert(NamePage::sign(founder, serial, entries, signer)?.into_inner());
            }
        }
        self.refresh_names();
        Ok(())
    }
}

fn paginate(entries: impl Iterator<Item = NameEntry>) -> Vec<Vec<NameEntry>> {
    let mut pages = Vec::<Vec<NameEntry>>::new();
    let mut bytes = 0;
    for entry in entries {
        let size = to_vec(&entry).len();
        bytes += size;
        match pages.last_mut() {
            Some(page) if page.len() < NAME_PAGE_ENTRIES_MAX && bytes <= NAME_PAGE_BYTES_MAX => {
                page.push(entry);
            }
            _ => {
                pages.push(vec![entry]);
                bytes = size;
            }
        }
    }
    pages
}
