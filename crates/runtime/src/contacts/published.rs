//! Published names behind the contacts: resolving and showing them, and deriving them from the owner's contacts.
//!
//! Invariant: a published name makes no account a contact.

use std::collections::BTreeMap;
use std::sync::Arc;

use overlane_core::Did;
use overlane_core::identity::AccountKey;
use overlane_core::overlay::NameEntry;
use overlane_home::contacts::composed;
use overlane_peer::membership::{folded_name, is_publishable};
use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

use super::{ContactError, ContactList, Contacts, Identifier, NameDoubt, valid_name};
use crate::membership::Membership;

/// Letters that are drawn as nothing.
const FILLERS: [char; 2] = ['\u{115f}', '\u{1160}'];

/// The end of the Latin, Greek and Cyrillic blocks.
const CYRILLIC_END: char = '\u{52f}';

/// What is left of a name without its accents, with one letter for each set of confusable ones (Unicode TS 39).
fn skeleton(name: &str) -> String {
    let is_distinct =
        |letter: &char| !('\u{300}'..='\u{36f}').contains(letter) && !FILLERS.contains(letter);
    let mut plain = String::new();
    for letter in name.nfkd().filter(is_distinct) {
        // Another script's virama or tone mark only decorates these letters, as an accent does.
        let is_decoration = is_combining_mark(letter)
            && !letter.is_alphanumeric()
            && plain.ends_with(|base| base <= CYRILLIC_END);
        if !is_decoration {
            plain.push(letter);
        }
    }
    let skeleton = String::from_iter(unicode_security::skeleton(&plain).filter(is_distinct));
    skeleton
        .to_lowercase()
        .replace(['_', '.'], "-")
        .trim_end_matches('-')
        .to_owned()
}

/// The same for all names whose published forms look alike.
fn shape(name: &str) -> u64 {
    let hash = blake3::hash(skeleton(&folded_name(name)).as_bytes());
    u64::from_be_bytes(hash.as_bytes().first_chunk().copied().unwrap_or_default())
}

/// The shapes of a name as it is published, and as it is written in a contact, where `I` looks like `l`.
fn shapes(name: &str) -> [u64; 2] {
    [shape(name), shape(&skeleton(name))]
}

/// The entry that gives `account` this name, or none.
pub(crate) fn name_entry(account: Did, name: Option<&str>, changed_ms: u64) -> NameEntry {
    let mut entry = NameEntry::new(account);
    entry.changed_ms = changed_ms;
    if let Some(name) = name {
        (entry.name, entry.shape) = (folded_name(name), shape(name));
    }
    entry
}

impl ContactList {
    /// Whether this node has names that its overlay's owner has published.
    pub fn has_published_names(&self) -> bool {
        self.team().is_some()
    }

    /// The name that the overlay's owner has published for an account. It is `None` if the name has moved and that
    /// has not been accepted, or if another account has the name as a contact.
    pub fn published_name(&self, did: Did) -> Option<String> {
        let team = self.team()?;
        let name = team.names().name(did)?;
        self.named(name)
            .is_none_or(|contact| contact == did)
            .then(|| name.to_owned())
    }

    /// Every account's [published name](Self::published_name).
    pub fn published_names(&self) -> BTreeMap<Did, String> {
        let team = self.team();
        let held = team.iter().flat_map(|team| team.names().iter());
        held.filter_map(|held| Some((held.account, self.published_name(held.account)?)))
            .collect()
    }

    /// The name to show to people: the contact's unless that has moved or was renamed, or else the published one.
    pub fn display_name(&self, did: Did) -> Option<String> {
        if self.is_outdated(did) || self.is_renamed(did) {
            return self.published_name(did);
        }
        self.name(did)
            .map(str::to_owned)
            .or_else(|| self.published_name(did))
    }

    /// Refuses text that is only a published name, for a setting that grants access.
    ///
    /// # Errors
    /// [`ContactError::OnlyPublished`]
    pub fn refuse_published(&self, text: &str) -> Result<(), ContactError> {
        let name = composed(text.trim()).into_owned();
        match self
            .team()
            .is_some_and(|team| team.names().find(&name).is_some())
            && self.named(&name).is_none()
        {
            true => Err(ContactError::OnlyPublished { name }),
            false => Ok(()),
        }
    }

    /// The membership, if it has names.
    pub(super) fn team(&self) -> Option<Arc<Membership>> {
        self.overlay
            .0
            .current()
            .filter(|membership| !membership.names().is_empty())
    }

    pub(super) fn published_key(&self, did: Did) -> Option<AccountKey> {
        self.team()?.names().key(did).cloned()
    }

    /// When the operator last changed an account's published name.
    pub(crate) fn published_ms(&self, did: Did) -> u64 {
        self.team()
            .and_then(|team| Some(team.names().entry(did)?.changed_ms))
            .unwrap_or_default()
    }

    pub(super) fn resolve_published(&self, text: &str) -> Option<Result<Identifier, ContactError>> {
        let held = self.team()?.names().find(&composed(text))?.clone();
        Some(match held.moved_from {
            Some(from) => Err(ContactError::NameMoved {
                name: held.name,
                from,
                to: held.account,
            }),
            None => Ok(self.identify(held.account)),
        })
    }

    /// What the overlay's names say about an unknown one.
    pub(super) fn published_hint(&self, text: &str) -> Option<String> {
        let (membership, text) = (
            self.overlay.0.current()?,
            folded_name(&valid_name(text).ok()?),
        );
        let names = membership.names();
        if let Some(name) = names.renamed(&text) {
            return Some(format!("that member is now called \"{name}\""));
        }
        let members = names
            .iter()
            .filter(|held| membership.check(held.account).is_ok());
        let mut close = Vec::from_iter(
            members.map(|held| (strsim::jaro_winkler(&text, &held.name), &held.name)),
        );
        close.retain(|(score, name)| *score >= 0.8 || strsim::osa_distance(&text, name) <= 1);
        close.sort_by(|(one, _), (other, _)| other.total_cmp(one));
        let close = Vec::from_iter(close.iter().take(3).map(|(_, name)| format!("\"{name}\"")));
        (!close.is_empty()).then(|| format!("did you mean the member {}?", close.join(" or ")))
    }

    /// Where the names of members come from, as the end of an error.
    pub(super) fn source_of_names(&self) -> &'static str {
        match self.overlay.0.current() {
            // The error's remedy names the command that lists them.
            Some(membership) if !membership.names().is_empty() => "",
            Some(membership) if !membership.is_confined() && !membership.is_owner() => {
                "; members know each other by name after `overlane start --team` on the owner's node, which sets overlay.names"
            }
            _ => "",
        }
    }

    /// Checks that no member but `did` has this published name, or a look-alike.
    pub(crate) fn check_unpublished(
        &self,
        name: &str,
        did: Option<Did>,
    ) -> Result<(), ContactError> {
        let Some(team) = self.team() else {
            return Ok(());
        };
        let (names, shapes) = (team.names(), shapes(name));
        // The owner publishes a change of a contact a moment later.
        let is_released = |entry: &NameEntry| {
            team.is_owner()
                && self.named_ms(entry.account) > entry.changed_ms.max(owner_since_ms(&team))
                && self
                    .given_name(entry.account)
                    .is_some_and(|name| shape(name) != entry.shape)
        };
        let mut holders = (names
            .entries()
            .filter(|entry| shapes.contains(&entry.shape) && !is_released(entry)))
        .filter_map(|entry| names.held_by(entry.account));
        match holders.find(|held| Some(held.account) != did && team.check(held.account).is_ok()) {
            Some(held) => Err(ContactError::NameInUse {
                name: name.to_owned(),
                used: held.name.clone(),
            }),
            None => Ok(()),
        }
    }

    /// Checks a contact's new name, which the owner of a team would publish.
    pub(super) fn check_member_name(&self, name: &str, did: Did) -> Result<(), ContactError> {
        match self.team().is_some_and(|team| team.is_owner()) && self.is_member(did) {
            true => self.check_unpublished(name, Some(did)),
            false => Ok(()),
        }
    }

    /// Whether a name that a newcomer has chosen resembles one that another account has had, or is invited under.
    pub(super) fn imitates(&self, name: &str, did: Did) -> bool {
        self.team().is_some_and(|team| {
            shapes(name).into_iter().any(|chosen| {
                team.names()
                    .pinned(chosen)
                    .is_some_and(|known| known != did)
                    || self.guests.values().any(|invited| shape(invited) == chosen)
            })
        })
    }

    /// The entries that the owner's contacts call for, without keys. A name in doubt changes nothing.
    pub(crate) fn entries_to_publish(&self, membership: &Membership) -> Vec<NameEntry> {
        let (owner, doubts) = (membership.owner(), self.name_doubts());
        let accounts = membership.roster().entries().map(|(did, _)| did);
        let members = accounts.filter(|&did| did != owner && membership.check(did).is_ok());
        let entries = members.map(|did| self.entry_to_publish(did, membership, &doubts));
        entries
            .chain([name_entry(owner, self.own_name(), 0)])
            .collect()
    }

    fn entry_to_publish(
        &self,
        did: Did,
        membership: &Membership,
        doubts: &BTreeMap<Did, NameDoubt>,
    ) -> NameEntry {
        // The contacts that a new owner made as a member were its own business.
        let named_ms =
            Some(self.named_ms(did)).filter(|&named_ms| named_ms >= owner_since_ms(membership));
        let named_ms = named_ms.unwrap_or_default();
        // Removing a contact is a local change, which must not take a name from the whole team.
        let is_removed = self.given_name(did).is_none();
        let is_published = |entry: &NameEntry| {
            (is_removed || entry.changed_ms >= named_ms) && !entry.name.is_empty()
        };
        match membership.names().entry(did).is_some_and(is_published)
            || doubts.contains_key(&did)
            || self.is_disputed(did)
        {
            true => NameEntry::new(did),
            false => name_entry(did, self.given_name(did), named_ms),
        }
    }

    /// The renames that the owner's contacts have lost, as in a restore.
    fn lost_renames(&self) -> Vec<NameEntry> {
        let Some(team) = self.team().filter(|team| team.is_owner()) else {
            return Vec::new();
        };
        let is_lost = |entry: &&NameEntry| {
            let (did, changed_ms) = (entry.account, entry.changed_ms);
            changed_ms >= self.admitted_ms(did).max(owner_since_ms(&team))
                && self.name(did).is_some()
                && self.is_member(did)
                && (changed_ms > self.named_ms(did)
                    || changed_ms == self.named_ms(did) && self.is_disputed(did))
        };
        team.names().entries().filter(is_lost).cloned().collect()
    }

    /// Takes a name from a contact that the overlay has removed.
    fn release_removed(&mut self, name: &str) -> Result<(), ContactError> {
        let Some((holder, team)) = self.named(name).zip(self.team()) else {
            return Ok(());
        };
        match team.roster().entry(holder).is_some() && !self.is_member(holder) {
            true => self.update(holder, |contact| contact.name = None),
            false => Ok(()),
        }
    }
}

fn owner_since_ms(membership: &Membership) -> u64 {
    membership
        .charter()
        .succession
        .map_or(0, |succession| succession.since_ms)
}

impl Contacts {
    /// Checks that a name can be published for `did`, or for a newcomer, and takes it from a removed member.
    pub(crate) async fn make_available(
        &self,
        name: &str,
        did: Option<Did>,
    ) -> Result<(), ContactError> {
        let name = valid_name(name)?;
        if !is_publishable(&folded_name(&name)) {
            return Err(ContactError::Unpublishable { name });
        }
        self.list().check_unpublished(&name, did)?;
        self.edit(move |list| list.release_removed(&name))
            .await
            .map(drop)
    }

    /// Names a member as of now, even if its contact has that name already.
    pub(crate) async fn rename_member(
        &self,
        did: Did,
        name: String,
        changed_ms: u64,
    ) -> Result<bool, ContactError> {
        self.edit(move |list| {
            list.add(&name, did.into())?;
            list.confirm_name(did);
            list.date_name(did, changed_ms);
            Ok(())
        })
        .await
    }

    /// Repeats in the owner's contacts the renames that its members have returned.
    pub(crate) async fn regain_renames(&self) -> Result<bool, ContactError> {
        if self.list().lost_renames().is_empty() {
            return Ok(false);
        }
        self.edit(|list| {
            let (lost, before) = (list.lost_renames(), list.clone());
            // Two members may have swapped their names.
            for entry in &lost {
                list.update(entry.account, |contact| contact.name = None)?;
            }
            for NameEntry {
                account,
                name,
                changed_ms,
                ..
            } in lost
            {
                list.release_removed(&name)?;
                if is_publishable(&name) && list.named(&name).is_none() {
                    list.add(&name, before.identify(account))?;
                }
                list.tag(account.into(), &before.tags(account))?;
                list.date_name(account, changed_ms);
            }
            Ok(())
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn look_alikes_share_a_shape_and_ordinary_names_do_not() {
        for (name, imitation) in [
            ("ben", "BEN"),
            ("ben", "b\u{435}n"),
            ("ben", "\u{412}en"),
            ("ben", "ｂｅｎ"),
            ("ben", "ben\u{3164}"),
            ("ben", "ben."),
            ("ben", "be\u{e48}n"),
            ("bob", "b0b"),
            ("lars", "Iars"),
            ("lars", "1ars"),
            ("mia", "rnia"),
            ("zoe", "zoë"),
            ("ann-b", "ann_b"),
        ] {
            assert!(shapes(imitation).contains(&shape(name)), "{imitation}");
        }
        let people = ["ann", "anna", "ian", "lan", "太郎", "次郎", "น้อย", "น่อย"].map(str::to_owned);
        let names = Vec::from_iter(
            (0..200)
                .map(|number| format!("laptop{number}"))
                .chain(people),
        );
        let distinct = std::collections::BTreeSet::from_iter(names.iter().map(|name| shape(name)));
        assert_eq!(distinct.len(), names.len());
    }
}
