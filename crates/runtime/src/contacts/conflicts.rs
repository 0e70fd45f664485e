//! Decides between a contact and a published name that lead to different accounts.
//!
//! Invariant: only a contact that a person has chosen overrides a published name silently. One that the program has
//! derived makes the name fail. One of unknown origin wins with a warning, and removes no member.

use overlane_core::Did;
use overlane_home::{HomeDir, HomeError};
use serde::{Deserialize, Serialize};

use super::{ContactError, ContactList, Contacts, file};
use crate::membership::Membership;

/// Who gave a contact its name. Releases before 0.9.0 do not record it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Origin {
    /// A person, with `contact add`.
    Chosen,
    /// The program: from a ticket, a tag, a published name or a backup.
    Derived,
}

impl ContactList {
    pub(crate) fn membership(&self) -> Option<std::sync::Arc<Membership>> {
        self.overlay.0.current()
    }

    /// Whether a published name could decide which account `text` leads to.
    pub(crate) fn may_be_published(&self, text: &str) -> bool {
        let text = text.trim();
        match self.named(text) {
            Some(did) => self.origins.get(&did) != Some(&Origin::Chosen) && self.team().is_some(),
            None => super::valid_name(text).is_ok() && !text.eq_ignore_ascii_case("self"),
        }
    }

    /// The other account for which this contact's name is published.
    fn rival(&self, contact: Did) -> Option<Did> {
        let team = self.team()?;
        let name = self.name(contact)?;
        let holder = team.names().find(name)?.account;
        if holder == contact {
            return None;
        }
        // A removed member holds its name until the owner publishes it again. By then, this node may have given it
        // to the guest of its own invitation, or to a new owner.
        let is_successor = team.check(holder).is_err()
            && team.check(contact).is_ok()
            && (team.names().held_by(contact).is_none() || self.passes_to_owner(name));
        (!is_successor).then_some(holder)
    }

    /// Whether the contact's name is unusable, because it is derived and published for another account.
    pub(super) fn is_outdated(&self, contact: Did) -> bool {
        self.origins.get(&contact) == Some(&Origin::Derived) && self.rival(contact).is_some()
    }

    /// Whether the contact's name is derived from a published one that the owner has changed since.
    pub(super) fn is_renamed(&self, contact: Did) -> bool {
        if self.origins.get(&contact) == Some(&Origin::Derived)
            && let Some((name, team)) = self.name(contact).zip(self.team())
            && let Some(published) = self.published_name(contact)
        {
            return team.names().find(name).is_none()
                && team.names().renamed(name) == Some(&published);
        }
        false
    }

    /// The account whose published name this contact hides, if the contact's origin is unknown.
    pub(super) fn shadowed(&self, contact: Did) -> Option<Did> {
        if self.origins.contains_key(&contact) {
            return None;
        }
        self.rival(contact)
    }

    pub(super) fn resolve_contact(&self, name: &str) -> Result<Option<Did>, ContactError> {
        let contact = self.named(name);
        if contact.is_some_and(|contact| self.is_outdated(contact)) {
            self.refuse_conflict(name)?;
        }
        Ok(contact)
    }

    /// Refuses a contact's name that is published for another account, unless a person is known to have chosen it.
    /// Call it before removing a member by name.
    ///
    /// # Errors
    /// [`ContactError::NameMoved`]
    pub fn refuse_conflict(&self, name: &str) -> Result<(), ContactError> {
        if let Some(from) = self.named(name.trim())
            && self.origins.get(&from) != Some(&Origin::Chosen)
            && let Some(to) = self.rival(from)
        {
            let name = name.trim().to_owned();
            return Err(ContactError::NameMoved { name, from, to });
        }
        Ok(())
    }

    /// The published name that has moved to this account, until that is
    /// [accepted](crate::membership::Members::accept_name).
    pub fn moved_name(&self, did: Did) -> Option<String> {
        let team = self.team()?;
        let held = team.names().held_by(did)?;
        let has_moved = held.moved_from.is_some() || self.refuse_conflict(&held.name).is_err();
        has_moved.then(|| held.name.clone())
    }

    /// The published name that has passed from this account to another, until that is accepted.
    #[doc(hidden)]
    pub fn former_name(&self, did: Did) -> Option<String> {
        let team = self.team()?;
        let mut names = team.names().iter();
        let moved = names.find(|held| held.moved_from == Some(did))?;
        Some(moved.name.clone())
    }
}

impl Contacts {
    /// Takes a published name from a contact that nobody is known to have chosen. The contact gets another name,
    /// because it would otherwise lose its tags, and with `accept = "contacts"` its right to send.
    pub(crate) async fn yield_name(&self, name: String) -> Result<bool, ContactError> {
        self.edit(move |list| {
            let Err(ContactError::NameMoved { from, .. }) = list.refuse_conflict(&name) else {
                return Ok(());
            };
            let published = list.published_name(from);
            list.add(
                &published.unwrap_or_else(|| list.free_name(&name, from)),
                from.into(),
            )
        })
        .await
    }
}

/// Marks the contacts of a restored home as derived, because their names may have moved since the backup. A contact
/// that already overrode a published name in the backup keeps its origin.
pub(crate) fn mark_restored(home: &HomeDir, membership: &Membership) -> Result<(), HomeError> {
    // A node reports an unreadable file when it starts.
    let Ok(mut list) = file::read(&home.contacts_path()) else {
        return Ok(());
    };
    list.overlay.0.publish(membership.clone());
    let mut restored = Vec::from_iter(list.iter().map(|contact| contact.did));
    restored.retain(|&did| list.name(did).is_some() && list.rival(did).is_none());
    if restored.is_empty() {
        return Ok(());
    }
    list.origins
        .extend(restored.into_iter().map(|did| (did, Origin::Derived)));
    file::write(home, &list)
}
