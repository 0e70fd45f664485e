//! Turns the accounts that this node's invitations admit into named and tagged contacts.
//!
//! The membership, which is durable before an admission takes effect, lists the accounts of each
//! invitation in order. The contacts record how many of them they include, so the rest can be
//! derived again after a crash, and an admission need not wait for `contacts.json`.
//!
//! Invariants: the contacts are saved before a membership that drops such an invitation. Each
//! admission is applied once, so a later change to its contact stays.

use std::sync::Arc;

use overlane_core::Did;
use overlane_core::overlay::InvitationId;
use overlane_home::{HomeDir, HomeError};
use overlane_peer::membership::folded_name;
use serde::{Deserialize, Serialize};

use super::{ContactError, ContactList, Contacts, file, valid_name};
use crate::membership::{IssuedInvitation, Membership};

/// The tags of an invitation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Enrolment {
    pub(super) tags: Vec<String>,
    /// How many of the invitation's accounts have been tagged.
    applied: usize,
}

impl Contacts {
    /// Keeps `name` for the first account that redeems the invitation `id`, and valid `tags` for all.
    pub(crate) async fn expect_guests(
        &self,
        id: InvitationId,
        name: Option<String>,
        tags: Vec<String>,
    ) -> Result<bool, ContactError> {
        self.edit(move |list| {
            list.guests.extend(name.map(|name| (id.to_string(), name)));
            if !tags.is_empty() {
                let enrolment = Enrolment { tags, applied: 0 };
                list.enrolments.insert(id.to_string(), enrolment);
            }
            Ok(())
        })
        .await
    }

    /// Applies new admissions in memory, and forgets the invitations that `membership` lacks. Blocks
    /// during a save. Returns whether the file is now behind.
    pub(crate) fn enrol(&self, membership: &Membership) -> bool {
        let mut is_unsaved = self.0.editing.lock();
        if self.list().expects_guests() {
            let mut list = self.0.list.write();
            *is_unsaved |= Arc::make_mut(&mut *list).enrol(membership);
        }
        *is_unsaved
    }

    /// Saves the changes of [`enrol`](Self::enrol). Blocks.
    pub(crate) fn save_enrolled(&self) -> Result<(), ContactError> {
        let mut is_unsaved = self.0.editing.lock();
        if let Some(home) = self.home().filter(|_| *is_unsaved) {
            file::write(home, &self.list())?;
        }
        *is_unsaved = false;
        Ok(())
    }
}

/// Saves the guests that a stopped node's contacts lack, before their invitations are dropped.
/// It needs no account key, because a restore writes that last.
pub(crate) fn save_guests(home: &HomeDir) -> Result<(), HomeError> {
    // A node reports an unreadable file when it starts.
    if let Ok(mut list) = file::read(&home.contacts_path())
        && let Ok(Some(membership)) = home.read_membership()
        && list.enrol(&membership)
    {
        file::write(home, &list)?;
    }
    Ok(())
}

impl ContactList {
    /// The tags that an invitation of this node assigns.
    pub fn invitation_tags(&self, id: InvitationId) -> Vec<String> {
        let enrolment = self.enrolments.get(&id.to_string());
        enrolment.map(|it| it.tags.clone()).unwrap_or_default()
    }

    /// The name that an unused invitation of this node gives to the first account that it admits.
    pub fn invitation_name(&self, id: InvitationId) -> Option<&str> {
        self.guests.get(&id.to_string()).map(String::as_str)
    }

    /// Says so if this name waits for the holder of an invitation.
    pub(super) fn invitation_hint(&self, text: &str) -> Option<String> {
        let wanted = folded_name(&valid_name(text).ok()?);
        let name = self
            .guests
            .values()
            .find(|name| folded_name(name) == wanted)?;
        Some(format!("{name} was invited, but has not joined yet"))
    }

    /// The tags that a ticket has been applied with to this member, as far as it is still on record.
    pub(crate) fn ticket_tags(
        &self,
        id: InvitationId,
        member: Did,
        membership: &Membership,
    ) -> Vec<String> {
        let key = id.to_string();
        let issued = self.enrolments.get(&key).zip(invitation(membership, &key));
        let applied = issued.filter(|(enrolment, issued)| {
            issued
                .admitted
                .iter()
                .take(enrolment.applied)
                .any(|guest| *guest == member)
        });
        applied.map_or_else(
            || self.adopted_tags(id, member),
            |(enrolment, _)| enrolment.tags.clone(),
        )
    }

    pub(super) fn expects_guests(&self) -> bool {
        !self.guests.is_empty() || !self.enrolments.is_empty()
    }

    /// Returns whether anything changed.
    fn enrol(&mut self, membership: &Membership) -> bool {
        let mut is_changed = false;
        for (id, name) in std::mem::take(&mut self.guests) {
            // After a restore, the first account to return need not be the first that joined.
            let open = invitation(membership, &id).filter(|issued| !issued.is_closed());
            match open.map(|issued| issued.admitted.as_slice()) {
                Some([]) => {
                    self.guests.insert(id, name);
                    continue;
                }
                Some([guest, ..]) => self.name_guest(*guest, &name),
                None => {}
            }
            is_changed = true;
        }
        for (id, mut enrolment) in std::mem::take(&mut self.enrolments) {
            let Some(issued) = invitation(membership, &id) else {
                is_changed = true;
                continue;
            };
            for &guest in issued.admitted.iter().skip(enrolment.applied) {
                let admitted_ms = membership.roster().standing(guest).since_ms;
                if let Err(error) = self.tag_by_ticket(guest, &enrolment.tags, admitted_ms) {
                    tracing::warn!(%guest, %error, "cannot tag a new member");
                    // A later call continues here, when the list may have room.
                    if matches!(error, ContactError::Full) {
                        break;
                    }
                }
                enrolment.applied += 1;
                is_changed = true;
            }
            self.enrolments.insert(id, enrolment);
        }
        is_changed
    }

    fn name_guest(&mut self, guest: Did, name: &str) {
        if matches!(self.suggest(name, guest, Vec::new()), Ok(true)) {
            // The operator has chosen. Another member's earlier request would keep the name from being published.
            self.confirm_name(guest);
        } else if self.get(guest).is_none() {
            tracing::warn!(%guest, "the name for a new member is taken");
        }
    }
}

/// The invitation `id`, if it is on record.
fn invitation<'a>(membership: &'a Membership, id: &str) -> Option<&'a IssuedInvitation> {
    let id: InvitationId = id.parse().ok()?;
    membership
        .invitations()
        .iter()
        .find(|issued| issued.id() == id)
}
