//! The contact routes.

use std::collections::BTreeMap;

use overlane_core::overlay::Invitation;
use overlane_core::ring::Ticket;
use overlane_core::{Did, NetworkId};
use overlane_runtime::contacts::{ContactError, ContactList, Contacts, Identifier};
use overlane_runtime::groups::GroupTicket;
use overlane_runtime::membership::MembershipError;
use overlane_runtime::{NodeError, refs};
use serde::{Deserialize, Serialize};

use super::error::ApiError;
use super::extract::Answer;
use super::handlers;
use super::state::{Daemon, Shared};
use super::types::PeerRequest;
use crate::home::peer_url;

/// The contact list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ContactsReport {
    /// Whose messages the node accepts: `anyone` or `contacts`.
    pub accept: String,
    /// Named and blocked accounts, ordered by name.
    pub contacts: Vec<ContactReport>,
    /// The usable names in the team's directory, by DID. Their accounts are not contacts.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub published: BTreeMap<String, String>,
}

/// One account in the contact list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ContactReport {
    /// The account.
    pub did: String,
    /// Its local name, if it has one.
    pub name: Option<String>,
    /// Its public key, if that was known when it was added.
    pub did_key: Option<String>,
    /// Whether it is blocked.
    pub blocked: bool,
    /// Whether this node accepts its messages.
    pub accepted: bool,
    /// Its tags, in alphabetical order.
    pub tags: Vec<String>,
}

/// The result of a change, which is durable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ContactChanged {
    /// The account after the change.
    pub contact: ContactReport,
    /// Whether the list changed.
    pub changed: bool,
    /// The address from an invitation ticket, which is now a configured peer.
    pub peer_url: Option<String>,
}

/// Adds or renames a contact.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct AddContactRequest {
    /// 1 to 32 letters, digits or the characters `-_.@`.
    pub name: String,
    /// Any peer identifier, or a ticket from `invite`, `share` or `group invite`.
    pub peer: String,
    /// Whether to stay linked to the address in a ticket from `invite`, which must be of this node's network. The default is true.
    pub join: Option<bool>,
}

/// A ticket that may name its node.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct TicketContactRequest {
    /// A ticket to an open network.
    pub ticket: String,
}

/// Selects an account.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ContactRequest {
    /// A contact name, a DID or a unique prefix of one, `did:key:z…` or a peer ID.
    pub peer: String,
}

/// Tags of an account.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct TagRequest {
    /// A contact name or any other peer identifier.
    pub peer: String,
    /// Each has 1 to 32 letters, digits or the characters `-_.@`, and is stored in lower case.
    pub tags: Vec<String>,
}

/// A change that the daemon and the command line of a stopped node make in the same way.
#[derive(Debug, Clone, Copy)]
#[doc(hidden)]
pub enum ContactEdit<'a> {
    Add { name: &'a str, join: bool },
    Remove,
    Block,
    Unblock,
    Tag(&'a [String]),
    Untag(&'a [String]),
}

impl ContactEdit<'_> {
    fn resolve(
        self,
        peer: &str,
        list: &ContactList,
        known: Vec<Did>,
    ) -> Result<Identifier, ContactError> {
        // Only the contact can be meant, and removing it ends the conflict.
        if matches!(self, Self::Remove)
            && let Err(ContactError::NameMoved { from, .. }) = list.resolve(peer, [])
            && list.get(from).is_some()
        {
            return Ok(from.into());
        }
        list.resolve(peer, known)
    }

    /// Applies it to the account that `peer` identifies. The caller configures `peer_url`.
    pub async fn apply(
        self,
        peer: &str,
        contacts: &Contacts,
        known: Vec<Did>,
        network: NetworkId,
    ) -> Result<ContactChanged, ApiError> {
        let adds = matches!(self, Self::Add { .. });
        let is_private = Invitation::is_invitation(peer.trim());
        let (peer, urls) = match ticket_owner(peer, network).filter(|_| adds).transpose()? {
            Some((did, urls)) => (Identifier::from(did), urls),
            None => (self.resolve(peer, &contacts.list(), known)?, Vec::new()),
        };
        let wants_link = matches!(self, Self::Add { join: true, .. });
        let joins = wants_link && !urls.is_empty();
        if joins || (wants_link && is_private) {
            contacts.list().require_joined(peer.did, is_private)?;
        }
        // The addresses lead to one node, so they are one peer.
        let url = joins.then(|| peer_url(&urls.join(","))).transpose();
        let peer_url = url.map_err(|cause| ApiError::BadPeerUrl { cause })?;
        let did = peer.did;
        let changed = match self {
            Self::Add { name, .. } => contacts.add(name, peer).await?,
            Self::Remove => contacts.remove(did).await?,
            Self::Block => contacts.block(did).await?,
            Self::Unblock => contacts.unblock(did).await?,
            Self::Tag(tags) => contacts.tag(peer, tags.to_vec()).await?,
            Self::Untag(tags) => contacts.untag(did, tags.to_vec()).await?,
        };
        Ok(ContactChanged {
            contact: report(&contacts.list(), did),
            changed,
            peer_url,
        })
    }
}

/// The account that issued a ticket, and its addresses if the ticket is an invitation.
fn ticket_owner(text: &str, wanted: NetworkId) -> Option<Result<(Did, Vec<String>), ApiError>> {
    let text = text.trim();
    let (did, found, urls) = if let Ok(ticket) = text.parse::<Ticket>() {
        (ticket.did, ticket.network, ticket.urls)
    } else if let Ok(invitation) = text.parse::<Invitation>() {
        // Only `join` redeems it, because that makes the node private.
        (
            invitation.ticket().did,
            invitation.ticket().network,
            Vec::new(),
        )
    } else if let Ok(ticket) = text.parse::<GroupTicket>() {
        (ticket.owner, ticket.network, Vec::new())
    } else {
        (text.parse::<refs::Ticket>().ok()?.peer, wanted, Vec::new())
    };
    Some(match found == wanted {
        true => Ok((did, urls)),
        false => Err(ApiError::TicketOfOtherNetwork { wanted, found }),
    })
}

fn report(list: &ContactList, did: Did) -> ContactReport {
    let contact = list.get(did);
    ContactReport {
        did: did.to_string(),
        name: list.name(did).map(str::to_owned),
        did_key: contact.and_then(|it| Some(it.key.as_ref()?.to_string())),
        blocked: contact.is_some_and(|it| it.blocked),
        accepted: list.accepts(did),
        tags: list.tags(did),
    }
}

impl From<&ContactList> for ContactsReport {
    fn from(list: &ContactList) -> Self {
        let mut contacts: Vec<_> = list.iter().map(|it| report(list, it.did)).collect();
        contacts.sort_by_cached_key(|it| {
            (it.name.is_none(), it.name.as_deref().map(str::to_lowercase))
        });
        Self {
            accept: list.accept().name().to_owned(),
            published: list
                .published_names()
                .into_iter()
                .map(|(did, name)| (did.to_string(), name))
                .collect(),
            contacts,
        }
    }
}

impl Daemon {
    async fn edit_contact(&self, edit: ContactEdit<'_>, peer: &str) -> Answer<ContactChanged> {
        let node = &self.node;
        let changed = edit.apply(
            peer,
            node.contacts(),
            node.inspect().known_peers(),
            node.inspect().network(),
        );
        changed.await
    }
}

pub(super) async fn list_contacts(daemon: Shared) -> Answer<ContactsReport> {
    Ok(ContactsReport::from(&*daemon.node.contacts().list()))
}

pub(super) async fn add_contact(
    daemon: Shared,
    asked: AddContactRequest,
) -> Answer<ContactChanged> {
    let AddContactRequest {
        name,
        mut peer,
        join,
    } = asked;
    // With its key saved, a contact can be messaged and invited while it is offline.
    if let Ok(did) = daemon.resolve(&peer).await
        && let Some(key) = daemon.node.inspect().account_key(did).await?
    {
        peer = key.to_string();
    }
    let (name, join) = (name.as_str(), join.unwrap_or(true));
    let changed = daemon
        .edit_contact(ContactEdit::Add { name, join }, &peer)
        .await?;
    if let Some(url) = changed.peer_url.clone() {
        handlers::add_peer(daemon, PeerRequest { url }).await?;
    }
    Ok(changed)
}

pub(super) async fn add_ticket_contact(
    daemon: Shared,
    asked: TicketContactRequest,
) -> Answer<ContactChanged> {
    let TicketContactRequest { ticket } = asked;
    let ticket = ticket.parse::<Ticket>();
    let ticket = ticket.map_err(|it| NodeError::from(MembershipError::from(it)))?;
    let contacts = daemon.node.contacts();
    let changed = contacts
        .add_from(&ticket, daemon.node.inspect().known_peers())
        .await?;
    Ok(ContactChanged {
        contact: report(&contacts.list(), ticket.did),
        changed,
        peer_url: None,
    })
}

pub(super) async fn remove_contact(
    daemon: Shared,
    asked: ContactRequest,
) -> Answer<ContactChanged> {
    let ContactRequest { peer } = asked;
    daemon.edit_contact(ContactEdit::Remove, &peer).await
}

pub(super) async fn block(daemon: Shared, asked: ContactRequest) -> Answer<ContactChanged> {
    let ContactRequest { peer } = asked;
    daemon.edit_contact(ContactEdit::Block, &peer).await
}

pub(super) async fn unblock(daemon: Shared, asked: ContactRequest) -> Answer<ContactChanged> {
    let ContactRequest { peer } = asked;
    daemon.edit_contact(ContactEdit::Unblock, &peer).await
}

pub(super) async fn tag_contact(daemon: Shared, asked: TagRequest) -> Answer<ContactChanged> {
    let TagRequest { peer, tags } = asked;
    daemon.edit_contact(ContactEdit::Tag(&tags), &peer).await
}

pub(super) async fn untag_contact(daemon: Shared, asked: TagRequest) -> Answer<ContactChanged> {
    let TagRequest { peer, tags } = asked;
    daemon.edit_contact(ContactEdit::Untag(&tags), &peer).await
}
