//! Carries names and tags over to a new owner: its name on the members, and the members' names and tags on it.
//!
//! Invariants: a name moves only from a former owner, and only to the present owner, which must have claimed that very
//! name in a handshake. A member of an adopted ticket is named and tagged once, so a later change to its contact stays.

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::Did;
use overlane_core::overlay::InvitationId;
use overlane_home::{HomeDir, HomeError};
use overlane_peer::membership::Records;
use serde::{Deserialize, Serialize};

use super::tags::generated_name;
use super::{ContactError, ContactList, Contacts, Guest, NAME_MAX_CHARS, file, valid_tags};
use crate::membership::Membership;

/// Ends the name that a former owner keeps, by which its backlog can be found.
const FORMER_SUFFIX: &str = "-old";

/// The length of the DID prefix in the name of an owner before that one.
const EARLIER_DIGITS: usize = 16;

/// Part of `contacts.json`. Releases without it ignore it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Succession {
    /// The account, besides the overlay's founder, whose name passes to the next owner.
    owner: Option<String>,
    /// By the id of the ticket.
    adopted: BTreeMap<String, Adoption>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Adoption {
    tags: Vec<String>,
    /// The members that it has been applied to.
    members: BTreeSet<String>,
}

impl Succession {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl Contacts {
    /// Gives the owner the name that it has claimed, if a former owner has that.
    pub(crate) async fn follow_owner(
        &self,
        membership: &Membership,
        name: String,
    ) -> Result<(), ContactError> {
        let (list, owner) = (self.list(), membership.owner());
        let was_owner =
            |holder: &Did| *holder == membership.overlay().owner || list.passes_to_owner(&name);
        let Some(former) = list
            .named(&name)
            .filter(|holder| *holder != owner && was_owner(holder))
        else {
            return Ok(());
        };
        if self
            .edit(move |list| list.pass_name(&name, former, owner))
            .await?
        {
            tracing::warn!(%former, %owner, "the owner's name has passed to a new account; `outbox move` redirects a backlog");
        }
        Ok(())
    }

    /// Sets the valid tags for the members of a ticket that this node has no record of.
    pub(crate) async fn adopt_ticket(
        &self,
        id: InvitationId,
        tags: Vec<String>,
    ) -> Result<bool, ContactError> {
        self.edit(move |list| {
            let adoption = list.succession.adopted.entry(id.to_string()).or_default();
            if std::mem::replace(&mut adoption.tags, tags.clone()) == tags {
                return Ok(());
            }
            let mut members =
                Vec::<Did>::from_iter(adoption.members.iter().filter_map(|did| did.parse().ok()));
            members.retain(|&member| list.is_member(member));
            members
                .into_iter()
                .try_for_each(|member| list.tag_by_ticket(member, &tags, list.admitted_ms(member)))
        })
        .await
    }

    /// Ends the adoption of a ticket, and returns whether there was one. Its members keep their names and tags.
    pub(crate) async fn end_adoption(&self, id: InvitationId) -> Result<bool, ContactError> {
        self.edit(move |list| {
            list.succession.adopted.remove(&id.to_string());
            Ok(())
        })
        .await
    }
}

impl Records for ContactList {
    fn knows(&self, account: Did) -> bool {
        let mut adoptions = self.succession.adopted.values();
        self.get(account).is_some()
            || adoptions.any(|adoption| adoption.members.contains(&account.to_string()))
    }

    fn awaits_name(&self, account: Did) -> bool {
        self.has_generated_name(account) && !self.claims.contains_key(&account.to_string())
    }

    fn has_adopted(&self, ticket: InvitationId) -> bool {
        self.succession.adopted.contains_key(&ticket.to_string())
    }

    fn lists(&self, ticket: InvitationId, account: Did) -> bool {
        let adoption = self.succession.adopted.get(&ticket.to_string());
        adoption.is_some_and(|adoption| adoption.members.contains(&account.to_string()))
    }
}

impl ContactList {
    /// Whether a guest is entitled to the tags of an adopted ticket, and has not had them.
    pub(super) fn awaits_adoption(&self, guest: &Guest) -> bool {
        let ticket = guest.entitlement.ticket;
        ticket.is_some_and(|ticket| self.has_adopted(ticket) && !self.lists(ticket, guest.did))
    }

    pub(super) fn adopted_tags(&self, ticket: InvitationId, member: Did) -> Vec<String> {
        let adoption = self
            .succession
            .adopted
            .get(&ticket.to_string())
            .filter(|_| self.lists(ticket, member));
        adoption
            .map(|adoption| adoption.tags.clone())
            .unwrap_or_default()
    }

    pub(super) fn apply_adoption(&mut self, guest: &Guest) -> Result<(), ContactError> {
        if let Some(ticket) = guest.entitlement.ticket
            && let Some(adoption) = self.succession.adopted.get_mut(&ticket.to_string())
            && adoption.members.insert(guest.did.to_string())
        {
            let tags = valid_tags(&adoption.tags)?;
            self.tag_by_ticket(guest.did, &tags, self.admitted_ms(guest.did))?;
        }
        Ok(())
    }

    /// Whether this name belongs to an owner, and passes to the next one that claims it.
    #[doc(hidden)]
    pub fn passes_to_owner(&self, name: &str) -> bool {
        self.named(name)
            .is_some_and(|holder| self.succession.owner == Some(holder.to_string()))
    }

    fn pass_name(&mut self, name: &str, former: Did, owner: Did) -> Result<(), ContactError> {
        if self.named(name) != Some(former) {
            return Ok(());
        }
        let old = String::from_iter(name.chars().take(NAME_MAX_CHARS - FORMER_SUFFIX.len()))
            + FORMER_SUFFIX;
        if let Some(earlier) = self.named(&old) {
            self.add(
                &generated_name(&old, earlier, EARLIER_DIGITS),
                earlier.into(),
            )?;
        }
        self.add(&old, former.into())?;
        self.succession.owner = Some(owner.to_string());
        self.add(name, owner.into())
    }
}

/// Lets the name of the owner whose overlay a stopped node leaves pass to its next owner.
pub(crate) fn release_owner_name(home: &HomeDir, owner: Did) -> Result<(), HomeError> {
    // A node reports an unreadable file when it starts.
    if let Ok(mut list) = file::read(&home.contacts_path())
        && list.name(owner).is_some()
    {
        list.succession.owner = Some(owner.to_string());
        file::write(home, &list)?;
    }
    Ok(())
}
