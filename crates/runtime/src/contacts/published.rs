//! The team's directory behind the contacts: resolving and showing its names.
//!
//! Invariant: a contact wins over the directory, and fails once that name has moved away from its account.

use std::collections::BTreeMap;
use std::sync::Arc;

use overlane_core::Did;
use overlane_core::identity::AccountKey;
use overlane_home::contacts::composed;
use overlane_home::{HomeDir, HomeError};
use overlane_peer::membership::{FORMER_SUFFIX, folded_name};

use super::{ContactError, ContactList, Contacts, Identifier, NAME_MAX_CHARS, file, valid_name};
use crate::membership::Membership;

impl ContactList {
    pub(crate) fn membership(&self) -> Option<Arc<Membership>> {
        self.overlay.0.current()
    }

    /// Whether this node has names from a team's directory.
    pub fn has_published_names(&self) -> bool {
        self.membership()
            .is_some_and(|team| team.names().iter().next().is_some())
    }

    /// An account's name in the directory. It is `None` if the name is unusable, or if another account has it as a
    /// contact.
    pub fn published_name(&self, did: Did) -> Option<String> {
        let team = self.membership()?;
        let name = team.name_of(did)?;
        self.named(name)
            .is_none_or(|contact| contact == did)
            .then(|| name.to_owned())
    }

    /// Every account's [published name](Self::published_name).
    pub fn published_names(&self) -> BTreeMap<Did, String> {
        let team = self.membership();
        let held = team.iter().flat_map(|team| team.names().iter());
        held.filter_map(|held| Some((held.account, self.published_name(held.account)?)))
            .collect()
    }

    /// The name to show to people: the contact's unless that has moved, or else the published one.
    pub fn display_name(&self, did: Did) -> Option<String> {
        let name = self
            .name(did)
            .filter(|name| self.resolve_contact(name).is_ok());
        name.map(str::to_owned).or_else(|| self.published_name(did))
    }

    /// The name that has moved to this account and is unusable, until that is
    /// [accepted](crate::membership::Members::accept_name).
    pub fn moved_name(&self, did: Did) -> Option<String> {
        let team = self.membership()?;
        let held = team.names().held_by(did)?;
        let has_moved = held.moved_from.is_some() || self.resolve_contact(&held.name).is_err();
        has_moved.then(|| held.name.clone())
    }

    /// The name that has passed from this account to another.
    #[doc(hidden)]
    pub fn former_name(&self, did: Did) -> Option<String> {
        let team = self.membership()?;
        let names = team.names();
        let mut held = names.iter().map(|held| &held.name);
        held.find(|name| names.former_holders(name).any(|former| former == did))
            .cloned()
    }

    /// Refuses text that is only a published name, for a setting that grants access. That of this node's inviter or
    /// invitee counts as a contact.
    ///
    /// # Errors
    /// [`ContactError::OnlyPublished`]
    pub fn refuse_published(&self, text: &str) -> Result<(), ContactError> {
        let name = composed(text.trim()).into_owned();
        let team = self.membership();
        let held = team.as_ref().and_then(|team| team.names().find(&name));
        if self.named(&name).is_none() && held.is_some_and(|held| !self.is_introduced(held.account))
        {
            return Err(ContactError::OnlyPublished { name });
        }
        Ok(())
    }

    /// Whether an account has invited this node, or was invited by it with a name or tags.
    pub(super) fn is_introduced(&self, did: Did) -> bool {
        self.inherited.introduced.contains(&did)
            || self.membership().is_some_and(|team| {
                // Before the directory, a node knew its inviter only as a contact.
                let founder = team.overlay().owner;
                let knows_founder =
                    self.inherited.introduced.contains(&founder) || self.name(founder).is_some();
                team.is_introduced(did) || (did == team.owner() && knows_founder)
            })
    }

    /// Whether the directory could decide which account `text` leads to.
    pub(crate) fn may_be_published(&self, text: &str) -> bool {
        let text = text.trim();
        let Some(contact) = self.named(text) else {
            return valid_name(text).is_ok() && !text.eq_ignore_ascii_case("self");
        };
        self.membership().is_some_and(|team| {
            let is_provisional = self.inherited.provisional.contains(&contact);
            team.names().find(&composed(text)).is_some()
                || (is_provisional && !team.names().is_empty())
        })
    }

    pub(super) fn published_key(&self, did: Did) -> Option<AccountKey> {
        self.membership()?.names().key(did).cloned()
    }

    /// The contact with this name.
    pub(super) fn resolve_contact(&self, name: &str) -> Result<Option<Did>, ContactError> {
        let contact = self.named(name);
        if let Some(from) = contact
            && let Some(team) = self.membership()
            && let Some(held) = team.names().find(&composed(name))
            && held.account != from
        {
            // Nobody chose a ticket's contact, so it must not hide a member.
            let is_hiding =
                self.inherited.provisional.contains(&from) && team.check(held.account).is_ok();
            if is_hiding
                || team
                    .names()
                    .former_holders(&held.name)
                    .any(|former| former == from)
            {
                let name = name.to_owned();
                return Err(ContactError::NameMoved {
                    name,
                    from,
                    to: held.account,
                });
            }
        }
        Ok(contact)
    }

    pub(super) fn resolve_published(&self, text: &str) -> Option<Result<Identifier, ContactError>> {
        let team = self.membership()?;
        let text = folded_name(&composed(text));
        let Some(held) = team.names().find(&text).cloned() else {
            let former = team
                .names()
                .former_holders(text.strip_suffix(FORMER_SUFFIX)?)
                .last()?;
            return Some(Ok(self.identify(former)));
        };
        let name = held.name;
        Some(match (held.rival, held.moved_from) {
            (Some(other), _) => Err(ContactError::NameContested {
                name,
                one: held.account,
                other,
            }),
            (None, Some(from)) => Err(ContactError::NameMoved {
                name,
                from,
                to: held.account,
            }),
            (None, None) => Ok(self.identify(held.account)),
        })
    }

    /// Says so if this name waits for the holder of an invitation.
    pub(super) fn invitation_hint(&self, text: &str) -> Option<String> {
        let wanted = folded_name(&valid_name(text).ok()?);
        let team = self.membership()?;
        let unused = team
            .invitations()
            .iter()
            .filter(|issued| issued.admitted.is_empty());
        let names = unused.filter_map(|issued| Some(issued.name.as_ref()?.as_str()));
        let mut names = names.chain(self.inherited.guests.values().map(String::as_str));
        let name = names.find(|name| folded_name(name) == wanted)?;
        Some(format!("{name} was invited, but has not joined yet"))
    }

    /// What the directory says about an unknown name.
    pub(super) fn published_hint(&self, text: &str) -> Option<String> {
        let membership = self.membership()?;
        let text = folded_name(&valid_name(text).ok()?);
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

    /// Gives up a name for an account, which becomes the contact `NAME-old`. It would otherwise lose its tags, and
    /// with `accept = "contacts"` its right to send.
    pub(super) fn retire_name(&mut self, name: &str, did: Did) -> Result<(), ContactError> {
        let stem = name.chars().take(NAME_MAX_CHARS - FORMER_SUFFIX.len());
        let old = String::from_iter(stem) + FORMER_SUFFIX;
        if let Some(earlier) = self.named(&old).filter(|earlier| *earlier != did) {
            self.add(&self.free_name(&old, earlier), earlier.into())?;
        }
        self.inherited.provisional.remove(&did);
        self.add(&old, did.into())
    }
}

impl Contacts {
    /// Takes a name from the contact that it has moved away from.
    pub(crate) async fn yield_name(&self, name: String) -> Result<bool, ContactError> {
        self.edit(move |list| match list.resolve_contact(&name) {
            Err(ContactError::NameMoved { from, .. }) => list.retire_name(&name, from),
            _ => Ok(()),
        })
        .await
    }
}

/// Keeps the owner of the overlay that a stopped node leaves as the contact `NAME-old`, which frees its name for the
/// next one.
pub(crate) fn release_owner_name(home: &HomeDir, owner: Did) -> Result<(), HomeError> {
    // A node reports an unreadable file when it starts.
    let Ok(mut list) = file::read(&home.contacts_path()) else {
        return Ok(());
    };
    let team = home.read_membership().ok().flatten();
    let published = team.as_ref().and_then(|team| team.name_of(owner));
    let name = list.name(owner).or(published).map(str::to_owned);
    if let Some(name) = name.filter(|name| !name.ends_with(FORMER_SUFFIX))
        && list.retire_name(&name, owner).is_ok()
    {
        file::write(home, &list)?;
    }
    Ok(())
}
