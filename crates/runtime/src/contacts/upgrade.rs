//! The names and tags that releases before the directory kept in contacts, and the tickets that still give such ones.
//!
//! Invariants: nothing here publishes a name or a tag that was private. The contacts are saved before a membership
//! that drops such a ticket, and each of its admissions is applied once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use overlane_core::Did;
use overlane_core::overlay::InvitationId;
use overlane_home::{HomeDir, HomeError};
use serde::{Deserialize, Serialize};

use super::{Accept, ContactError, ContactList, Contacts, file};
use crate::membership::{IssuedInvitation, Membership, Name};

/// Part of `contacts.json`. It is empty in a home that began with the directory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Inherited {
    /// The name for each old ticket's first guest, by the ticket's id.
    pub(super) guests: BTreeMap<String, String>,
    /// The tags for each old ticket's guests, by the ticket's id.
    pub(super) enrolments: BTreeMap<String, Enrolment>,
    /// The contacts that a ticket made. Each is dropped once the directory repeats it.
    pub(super) provisional: BTreeSet<Did>,
    /// The dropped ones, which still count as contacts for [`Accept::Contacts`].
    pub(super) introduced: BTreeSet<Did>,
}

/// The local tags of an old ticket.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Enrolment {
    pub(super) tags: Vec<String>,
    /// How many of the ticket's accounts have been tagged.
    applied: usize,
}

impl Contacts {
    /// Follows `membership` in memory. Blocks during a save. Returns whether the file is now behind.
    pub(crate) fn reconcile(&self, membership: &Membership) -> bool {
        let mut is_unsaved = self.0.editing.lock();
        let has_recovered = membership.owner() != membership.overlay().owner;
        if has_recovered || self.list().inherited != Inherited::default() {
            let mut list = ContactList::clone(&self.list());
            list.reconcile(membership);
            if list != *self.list() {
                *self.0.list.write() = Arc::new(list);
                *is_unsaved = true;
            }
        }
        *is_unsaved
    }

    /// Saves the changes of [`reconcile`](Self::reconcile). Blocks.
    pub(crate) fn save_reconciled(&self) -> Result<(), ContactError> {
        let mut is_unsaved = self.0.editing.lock();
        if let Some(home) = self.home().filter(|_| *is_unsaved) {
            file::write(home, &self.list())?;
        }
        *is_unsaved = false;
        Ok(())
    }

    /// Saves the name that the guest of a [private](IssuedInvitation::is_private) ticket has chosen, if it is free.
    pub(crate) async fn name_guest(&self, guest: Did, name: String) -> Result<bool, ContactError> {
        self.edit(move |list| {
            let is_unnamed = match list.get(guest) {
                Some(_) => list.has_generated_name(guest),
                // Otherwise naming itself would get a guest's messages accepted.
                None => list.accept == Accept::Anyone,
            };
            let is_reserved = (list.inherited.guests.values().chain(&list.own_name))
                .any(|reserved| reserved.to_lowercase() == name.to_lowercase());
            if is_unnamed && !is_reserved && !list.is_taken(&name, guest, Vec::new()) {
                list.add(&name, guest.into())?;
                list.inherited.provisional.insert(guest);
            }
            Ok(())
        })
        .await
    }

    /// Drops what the directory has taken over from these contacts.
    pub(crate) async fn finish_import(&self, imported: Vec<Did>) -> Result<bool, ContactError> {
        self.edit(move |list| {
            for did in imported {
                list.update(did, |contact| contact.tags.clear())?;
                list.inherited.provisional.insert(did);
            }
            if let Some(membership) = list.membership() {
                list.reconcile(&membership);
            }
            Ok(())
        })
        .await
    }
}

/// Saves what a stopped node's contacts lack, before its invitations are dropped.
/// It needs no account key, because a restore writes that last.
pub(crate) fn save_guests(home: &HomeDir) -> Result<(), HomeError> {
    // A node reports an unreadable file when it starts.
    if let Ok(saved) = file::read(&home.contacts_path())
        && let Ok(Some(membership)) = home.read_membership()
    {
        let mut list = saved.clone();
        list.reconcile(&membership);
        if list != saved {
            file::write(home, &list)?;
        }
    }
    Ok(())
}

impl ContactList {
    /// The local name and tags that an invitation from an earlier release gives.
    pub fn local_terms(&self, id: InvitationId) -> (Option<&str>, &[String]) {
        let name = self.inherited.guests.get(&id.to_string());
        let enrolment = self.inherited.enrolments.get(&id.to_string());
        (
            name.map(String::as_str),
            enrolment.map_or(&[], |enrolment| &enrolment.tags),
        )
    }

    /// The members whose name, or whose tags from a ticket, only this node has.
    pub fn unpublished(&self, membership: &Membership) -> Vec<Did> {
        let is_unpublished = |did: &Did| {
            let entry = membership.names().entry(*did);
            let has_tags = self.inherited.provisional.contains(did) && !self.tags(*did).is_empty();
            membership.check(*did).is_ok()
                && self.name(*did).is_some()
                && (has_tags || entry.is_none_or(|entry| entry.name.is_empty()))
        };
        self.iter()
            .map(|contact| contact.did)
            .filter(is_unpublished)
            .collect()
    }

    /// Lets the old tickets of an owner that published its guests' names go on doing so. Their tags stay local.
    pub(crate) fn label_old_tickets(&self, membership: &mut Membership, now_ms: u64) {
        for issued in membership.invitations().to_vec() {
            if issued.is_private && membership.is_owner() {
                let name = self.local_terms(issued.id()).0.map(Name::new);
                // A ticket whose name is not available stays private.
                let _ = membership.label_invitation(issued.id(), name, Vec::new(), now_ms);
            }
        }
    }

    /// Closes the shared tickets with local tags that have admitted `account`.
    pub(crate) fn close_old_tickets(&self, membership: &mut Membership, account: Did) {
        for issued in membership.invitations().to_vec() {
            if issued.is_shared
                && issued.admitted.contains(&account)
                && !self.local_terms(issued.id()).1.is_empty()
            {
                // It is on record, so this cannot fail.
                let _ = membership.end_revived(issued.id());
            }
        }
    }

    /// Whether only this node knows another member or a guest by this name, or by one that looks like it.
    pub(crate) fn reserves(&self, name: &Name, newcomer: Did, membership: &Membership) -> bool {
        let mut members = self.unpublished(membership);
        members.retain(|member| *member != newcomer);
        let names = members.iter().filter_map(|member| self.name(*member));
        let mut names = names.chain(self.inherited.guests.values().map(String::as_str));
        names.any(|reserved| name.is_like(&Name::new(reserved)))
    }

    fn reconcile(&mut self, membership: &Membership) {
        for (id, name) in std::mem::take(&mut self.inherited.guests) {
            // After a restore, the first account to return need not be the first that joined.
            let issued = invitation(membership, &id)
                .filter(|issued| !issued.is_closed() && issued.name.is_none());
            match issued.map(|issued| issued.admitted.first()) {
                Some(None) => drop(self.inherited.guests.insert(id, name)),
                Some(Some(&guest))
                    if matches!(self.suggest(&name, guest, Vec::new()), Ok(true)) =>
                {
                    self.inherited.provisional.insert(guest);
                }
                _ => {}
            }
        }
        for (id, mut enrolment) in std::mem::take(&mut self.inherited.enrolments) {
            // A ticket with tags in the directory has been imported.
            if let Some(issued) =
                invitation(membership, &id).filter(|issued| issued.tags.is_empty())
            {
                self.tag_guests(issued, &mut enrolment, membership);
                self.inherited.enrolments.insert(id, enrolment);
            }
        }
        let founder = membership.overlay().owner;
        let mut accounts = self.inherited.provisional.clone();
        accounts.insert(founder);
        for did in accounts {
            if let Err(error) = self.yield_to_directory(did, membership) {
                tracing::warn!(%did, %error, "cannot hand a contact's name to the directory");
            }
        }
    }

    fn tag_guests(
        &mut self,
        issued: &IssuedInvitation,
        enrolment: &mut Enrolment,
        membership: &Membership,
    ) {
        for &guest in issued.admitted.iter().skip(enrolment.applied) {
            let is_new = self.name(guest).is_none();
            if let Some(name) = membership.name_of(guest) {
                // The tags bring a generated name if this one is taken.
                let _ = self.suggest(name, guest, Vec::new());
            }
            match self.tag(guest.into(), &enrolment.tags) {
                Ok(()) => self.inherited.provisional.extend(is_new.then_some(guest)),
                // A later call continues here, when the list may have room.
                Err(ContactError::Full) => return,
                Err(error) => tracing::warn!(%guest, %error, "cannot tag a new member"),
            }
            enrolment.applied += 1;
        }
    }

    /// Drops a ticket's contact that the directory repeats, and renames one whose name has moved by an order.
    fn yield_to_directory(
        &mut self,
        did: Did,
        membership: &Membership,
    ) -> Result<(), ContactError> {
        let Some(name) = self.name(did).map(str::to_owned) else {
            return Ok(());
        };
        let Some(holder) = membership.account_named(&name) else {
            return Ok(());
        };
        let is_provisional = self.inherited.provisional.contains(&did);
        if holder != did {
            let is_succession = holder == membership.owner() && membership.check(did).is_err();
            let has_moved = membership
                .names()
                .former_holders(&name)
                .any(|former| former == did);
            if is_succession || (is_provisional && has_moved) {
                self.retire_name(&name, did)?;
            }
        } else if is_provisional && self.tags(did).is_empty() {
            self.update(did, |contact| contact.name = None)?;
            self.inherited.introduced.insert(did);
        }
        Ok(())
    }
}

/// The invitation `id`, if it is on record.
fn invitation<'a>(membership: &'a Membership, id: &str) -> Option<&'a IssuedInvitation> {
    let id: InvitationId = id.parse().ok()?;
    let mut invitations = membership.invitations().iter();
    invitations.find(|issued| issued.id() == id)
}
