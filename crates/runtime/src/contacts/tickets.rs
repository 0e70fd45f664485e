//! The inviter's name, which comes with its tickets.
//!
//! The inviter's name ends the ticket's first URL, as [`NAME_PATH`] and the name in hexadecimal.
//! Releases without names accept such a ticket, because a node also serves its routes below that
//! path. In an open network, it becomes a contact.
//!
//! Invariant: that changes no other contact, or what any text resolved to before.

use overlane_core::Did;
use overlane_core::ring::{TICKET_URL_MAX_BYTES, Ticket};
use overlane_link::http::NAME_PATH;
use overlane_peer::membership::folded_name;

use super::list::valid_name;
use super::{ContactError, ContactList, Contacts};
use crate::membership::{Invitation, Membership, MembershipError, Name};

/// The name that a ticket gives its node. It is unchecked text from another machine.
pub fn ticket_name(ticket: &Ticket) -> Option<String> {
    let (_, name) = ticket.urls.first()?.rsplit_once(NAME_PATH)?;
    Some(String::from_utf8_lossy(&hex::decode(name).ok()?).into_owned())
}

/// Lets the name in an invitation lead to its issuer, which `membership` has just taken.
pub(crate) fn name_inviter(membership: &mut Membership, invitation: &Invitation) {
    let ticket = invitation.ticket();
    if let Some(Ok(name)) = ticket_name(ticket).as_deref().map(valid_name) {
        membership.name_inviter(ticket.did, &name);
    }
}

/// Adds `name` to a ticket, unless its first URL has no room for it.
pub fn named_ticket(mut ticket: Ticket, name: Option<&str>) -> Ticket {
    if let Some((url, name)) = ticket.urls.first_mut().zip(name) {
        let named = format!("{url}{NAME_PATH}{}", hex::encode(name));
        if named.len() <= TICKET_URL_MAX_BYTES {
            *url = named;
        }
    }
    ticket
}

impl Contacts {
    /// Names a ticket's node as the ticket suggests. Nothing changes if the node is already listed,
    /// if the name identifies a contact or one of the `known` peers, or a member.
    ///
    /// # Errors
    /// The name is invalid, the list is full, or it cannot be saved.
    pub async fn add_from(&self, ticket: &Ticket, known: Vec<Did>) -> Result<bool, ContactError> {
        let (Some(name), did) = (ticket_name(ticket), ticket.did) else {
            return Ok(false);
        };
        self.edit(move |list| list.suggest(&name, did, known).map(drop))
            .await
    }
}

impl ContactList {
    /// Checks that this node is in the network of a ticket's node. `is_private` says that the ticket is an invitation.
    ///
    /// # Errors
    /// [`ContactError::NotJoined`]
    pub fn require_joined(&self, issuer: Did, is_private: bool) -> Result<(), ContactError> {
        let is_joined = self.membership().map_or(!is_private, |team| {
            // Until its first link, a newcomer has no roster, and takes the issuer for the owner.
            team.owner() == issuer || team.roster().entries().any(|(did, _)| did == issuer)
        });
        is_joined.then_some(()).ok_or(ContactError::NotJoined)
    }

    /// The name that this node's tickets give it: the published one, or else the configured one unless a member has that.
    pub fn name_for_tickets(&self) -> Option<String> {
        let configured = self
            .own_name()
            .filter(|name| !self.is_members(name, self.own));
        if let Some((team, own)) = self.membership().zip(self.own)
            && let Some(held) = team.names().held_by(own)
            // The configured spelling keeps its capitals.
            && configured.is_none_or(|name| folded_name(name) != held.name)
        {
            return Some(held.name.clone());
        }
        configured.map(str::to_owned)
    }

    /// This node's configured name.
    pub fn own_name(&self) -> Option<&str> {
        self.own_name.as_deref()
    }

    /// Adds a contact, unless the account or the name is in use. Returns whether it did.
    pub(super) fn suggest(
        &mut self,
        name: &str,
        did: Did,
        known: Vec<Did>,
    ) -> Result<bool, ContactError> {
        let name = valid_name(name)?;
        if self.is_taken(&name, did, known) || self.get(did).is_some() {
            return Ok(false);
        }
        self.add(&name, did.into()).map(|()| true)
    }

    /// A name wins over `self` and over a DID prefix, so it could divert their messages too.
    pub(super) fn is_taken(&self, name: &str, did: Did, known: Vec<Did>) -> bool {
        let is_another = match self.resolve(name, known) {
            Ok(other) => other.did != did,
            Err(error) => !matches!(
                error,
                ContactError::Unknown { .. } | ContactError::Ambiguous { .. }
            ),
        };
        name.eq_ignore_ascii_case("self") || is_another || self.is_members(name, Some(did))
    }

    /// Whether a member other than `did` has this name in the directory, or a look-alike.
    fn is_members(&self, name: &str, did: Option<Did>) -> bool {
        self.membership().is_some_and(|team| {
            let checked = team.check_available(&Name::new(name), did, u64::MAX);
            matches!(checked, Err(MembershipError::NameInUse { .. }))
        })
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::NetworkId;

    use super::*;
    use overlane_home::peer_url;

    const BEN: Did = Did([0xbe; 20]);

    fn ticket(url: &str, name: Option<&str>) -> Ticket {
        let (network, urls) = (NetworkId(1), vec![url.to_owned(), "http://b:2".to_owned()]);
        let did = BEN;
        named_ticket(Ticket { network, did, urls }, name)
    }

    #[test]
    fn a_name_travels_in_a_ticket_and_leaves_its_address_unchanged() {
        for url in ["http://a:1", "https://a/node"] {
            for name in [None, Some("ben"), Some("太郎"), Some("a/b,\u{1b}")] {
                let read: Ticket = ticket(url, name).to_string().parse().unwrap();
                assert_eq!(ticket_name(&read).as_deref(), name);
                let address = peer_url(&read.urls.join(",")).unwrap();
                assert_eq!(address, format!("{url},http://b:2"));
            }
        }
        let long = format!("https://a/{}", "x".repeat(TICKET_URL_MAX_BYTES - 12));
        assert_eq!(ticket(&long, Some("ben")), ticket(&long, None));
    }

    #[test]
    fn law_a_suggested_name_displaces_nothing() {
        let (ann, peer) = (Did([0xaa; 20]), Did([0xcc; 20]));
        let mut list = ContactList::default();
        list.add("ann", ann.into()).unwrap();
        list.update(Did([1; 20]), |it| it.blocked = true).unwrap();
        let before = list.clone();
        for (name, did) in [
            ("ANN", BEN),
            ("self", BEN),
            ("aaaa", BEN),
            ("cccc", BEN),
            ("other", ann),
            ("blocked", Did([1; 20])),
        ] {
            assert!(!list.suggest(name, did, vec![peer]).unwrap(), "{name}");
        }
        assert!(list.suggest("\u{1b}[2J", BEN, vec![]).is_err());
        assert_eq!(list, before);
        assert!(list.suggest("ben", BEN, vec![peer]).unwrap());
        assert_eq!(list.name(BEN), Some("ben"));
    }
}
