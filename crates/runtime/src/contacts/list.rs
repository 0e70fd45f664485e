//! The contact list as a value, and its rules.

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::Did;
use overlane_core::identity::AccountKey;
pub use overlane_home::contacts::{Accept, NAME_MAX_CHARS};
use overlane_home::contacts::{BadName, composed};
use overlane_peer::membership::Gate;

use super::upgrade::Inherited;
use super::{ContactError, Identifier};

/// The most entries, blocked accounts included.
pub const CONTACTS_MAX: usize = 10_000;

/// An account that has a name, is blocked, or both.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contact {
    /// The account.
    pub did: Did,
    /// Its local name.
    pub name: Option<String>,
    /// Its public key, if that was known when it was added.
    pub key: Option<AccountKey>,
    /// Whether it is blocked.
    pub blocked: bool,
    /// Its tags. Only an account with a name has any.
    pub tags: BTreeSet<String>,
}

/// The contacts at one instant.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ContactList {
    entries: BTreeMap<Did, Contact>,
    /// By name in lower case.
    names: BTreeMap<String, Did>,
    pub(super) inherited: Inherited,
    pub(super) own: Option<Did>,
    pub(super) own_name: Option<String>,
    pub(super) accept: Accept,
    pub(super) overlay: Overlay,
    /// Whether a confinement leaves the posts in groups readable.
    pub(super) has_unconfined_posts: bool,
}

/// The node's membership, which may confine it. It is no part of a list's value.
#[derive(Debug, Clone, Default)]
pub(super) struct Overlay(pub(super) Gate);

impl PartialEq for Overlay {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Overlay {}

impl ContactList {
    /// Fails if the account is blocked. Call it before an invitation, which only logs a warning.
    ///
    /// # Errors
    /// [`ContactError::Blocked`]
    pub fn refuse_blocked(&self, did: Did) -> Result<(), ContactError> {
        if self.get(did).is_some_and(|contact| contact.blocked) {
            return Err(ContactError::Blocked { did });
        }
        Ok(())
    }

    /// The entries, ordered by DID.
    pub fn iter(&self) -> impl Iterator<Item = &Contact> {
        self.entries.values()
    }

    /// Whether there are no entries.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// An account's entry.
    pub fn get(&self, did: Did) -> Option<&Contact> {
        self.entries.get(&did)
    }

    /// The name of a contact. A colleague in a team usually has none; [`display_name`](Self::display_name) also knows
    /// the published names.
    pub fn name(&self, did: Did) -> Option<&str> {
        self.get(did)?.name.as_deref()
    }

    /// Whether an account is the node's own.
    pub fn is_own(&self, did: Did) -> bool {
        self.own == Some(did)
    }

    /// The node's setting.
    pub fn accept(&self) -> Accept {
        self.accept
    }

    /// Whether the node accepts this account's messages.
    pub fn accepts(&self, did: Did) -> bool {
        self.own == Some(did) || self.overlay.0.accepts(did) && self.is_welcome(did)
    }

    /// Whether the node shows this account's posts in groups.
    pub fn shows_posts(&self, did: Did) -> bool {
        self.accepts(did) || self.has_unconfined_posts && self.is_welcome(did)
    }

    pub(crate) fn has_unconfined_posts(&self) -> bool {
        self.has_unconfined_posts
    }

    /// Whether the node hides this account's posts only because it is confined.
    pub fn confines_posts(&self, did: Did) -> bool {
        self.is_welcome(did) && !self.shows_posts(did)
    }

    /// Whether the list itself, without the overlay, accepts the account.
    fn is_welcome(&self, did: Did) -> bool {
        match self.get(did) {
            Some(contact) => !contact.blocked,
            None => self.accept == Accept::Anyone || self.is_introduced(did),
        }
    }

    /// The account that has this name, in any case.
    pub(crate) fn named(&self, name: &str) -> Option<Did> {
        self.names.get(&composed(name).to_lowercase()).copied()
    }

    pub(super) fn add(&mut self, name: &str, peer: Identifier) -> Result<(), ContactError> {
        let name = &*valid_name(name)?;
        if let Some(did) = self.named(name).filter(|did| *did != peer.did) {
            let name = name.to_owned();
            return Err(ContactError::NameTaken { name, did });
        }
        self.update(peer.did, |contact| {
            contact.name = Some(name.to_owned());
            contact.key = peer.key.or(contact.key.take());
        })
    }

    /// Changes an account's entry. An entry that has no name and no block is dropped.
    pub(super) fn update(
        &mut self,
        did: Did,
        change: impl FnOnce(&mut Contact),
    ) -> Result<(), ContactError> {
        let mut contact = self.get(did).cloned().unwrap_or(Contact {
            did,
            name: None,
            key: None,
            blocked: false,
            tags: BTreeSet::new(),
        });
        change(&mut contact);
        if contact.name.is_none() {
            contact.tags.clear();
        }
        let stays = contact.name.is_some() || contact.blocked;
        if stays && self.own == Some(did) {
            return Err(ContactError::Own);
        }
        if stays && self.get(did).is_none() && self.entries.len() >= CONTACTS_MAX {
            return Err(ContactError::Full);
        }
        if contact.name.is_none() {
            self.inherited.provisional.remove(&did);
        }
        if let Some(name) = self.entries.remove(&did).and_then(|old| old.name) {
            self.names.remove(&name.to_lowercase());
        }
        if stays {
            let name = contact.name.as_ref();
            self.names.extend(name.map(|it| (it.to_lowercase(), did)));
            self.entries.insert(did, contact);
        }
        Ok(())
    }
}

/// The form of `name` that a contact list stores.
///
/// # Errors
/// [`ContactError::BadName`]
pub fn valid_name(name: &str) -> Result<String, ContactError> {
    overlane_home::contacts::valid_name(name)
        .map_err(|BadName(name)| ContactError::BadName { name })
}

#[cfg(test)]
mod tests {
    use overlane_core::Coded;

    use super::*;

    const ANN: Did = Did([1; 20]);
    const BOB: Did = Did([2; 20]);

    #[test]
    fn names_are_validated_and_unique_in_any_case() {
        let mut list = ContactList::default();
        let long = "n".repeat(NAME_MAX_CHARS + 1);
        for name in [
            "",
            " ",
            "-x",
            "a b",
            "a\u{1b}",
            "<b>",
            "a:b",
            "a\u{202e}",
            "\u{94d}a",
            "a\u{fe0f}",
            "a\u{34f}",
            &long,
        ] {
            let refused = list.add(name, ANN.into()).unwrap_err();
            assert_eq!(refused.code(), "contact/bad_name", "{name:?}");
        }
        list.add("Zoe\u{308}", ANN.into()).unwrap();
        assert_eq!(list.name(ANN), Some("Zoë"));
        assert_eq!(list.named("ZOE\u{308}"), Some(ANN));
        for name in [
            "Zoë",
            "太郎",
            "प्रिया",
            "கண்ணன்",
            "น้อย",
            "ศักดิ์",
            "ann@work",
            " Ann\r\n",
        ] {
            list.add(name, ANN.into()).unwrap();
            assert_eq!(list.name(ANN), Some(name.trim()));
        }
        let taken = list.add("aNN", BOB.into()).unwrap_err();
        assert_eq!(taken.code(), "contact/name_taken");
        assert_eq!(list.named("zoë"), None, "a rename frees the old name");
    }

    #[test]
    fn a_block_outlasts_the_name_and_overrides_the_setting() {
        let mut list = ContactList::default();
        assert!(list.accepts(ANN));
        list.update(ANN, |it| it.blocked = true).unwrap();
        list.add("ann", ANN.into()).unwrap();
        assert!(!list.accepts(ANN));
        list.update(ANN, |it| it.name = None).unwrap();
        assert!(!list.accepts(ANN));
        list.update(ANN, |it| it.blocked = false).unwrap();
        assert!(list.is_empty());
        (list.accept, list.own) = (Accept::Contacts, Some(BOB));
        assert!(!list.accepts(ANN) && list.accepts(BOB));
        assert_eq!(
            list.add("me", BOB.into()).unwrap_err().code(),
            "contact/own"
        );
    }

    #[test]
    fn a_full_list_refuses_new_entries_only() {
        let mut list = ContactList::default();
        for number in 0..CONTACTS_MAX {
            let did = format!("{number:040x}").parse().unwrap();
            list.update(did, |it| it.blocked = true).unwrap();
        }
        assert_eq!(
            list.add("ann", ANN.into()).unwrap_err().code(),
            "contact/full"
        );
        list.add("zero", Did([0; 20]).into()).unwrap();
    }
}
