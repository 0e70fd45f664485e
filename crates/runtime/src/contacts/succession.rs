//! Carries names and tags over to a new owner: its name on the members, and the members' names and tags on it.
//!
//! Invariants: a name moves only from a former owner, and only to the present owner, which must have claimed that very
//! name in a handshake. A member of an adopted ticket is named and tagged once, so a later change to its contact stays.

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::Did;
use overlane_core::overlay::InvitationId;
use overlane_home::{HomeDir, HomeError};
use serde::{Deserialize, Serialize};

use super::tags::generated_name;
use super::{ContactError, ContactList, Contacts, NAME_MAX_CHARS, file, valid_tags};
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

/// A member that has proved its ticket, with the name that it gave itself.
pub(crate) type Returned = (Did, Option<String>);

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
            if adoption.tags != tags {
                *adoption = Adoption {
                    tags,
                    members: BTreeSet::new(),
                };
            }
            Ok(())
        })
        .await
    }

    /// Names and tags members of the ticket `id`, if that was adopted.
    pub(crate) async fn welcome(
        &self,
        id: InvitationId,
        mut returned: Vec<Returned>,
        membership: &Membership,
    ) -> Result<(), ContactError> {
        let (list, id) = (self.list(), id.to_string());
        let Some(adoption) = list.succession.adopted.get(&id) else {
            return Ok(());
        };
        returned.retain(|(member, _)| !adoption.members.contains(&member.to_string()));
        if returned.is_empty() {
            return Ok(());
        }
        let tags = valid_tags(&adoption.tags)?;
        let members = Vec::from_iter(membership.roster().entries().map(|(did, _)| did));
        let edited = self.edit(move |list| {
            for (member, name) in returned {
                list.tag(member.into(), &tags)?;
                if let Some(name) = name {
                    list.adopt_name(member, &name, members.clone())?;
                }
                list.succession
                    .adopted
                    .entry(id.clone())
                    .or_default()
                    .members
                    .insert(member.to_string());
            }
            Ok(())
        });
        edited.await.map(drop)
    }
}

impl ContactList {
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
