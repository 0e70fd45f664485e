//! Tickets, and joining the node that issued one.

use overlane_core::ring::Ticket;
use overlane_core::{Coded, Did};
use overlane_home::peer_url;
use overlane_link::LinkError;
use overlane_link::http::URL_SEPARATOR;

use super::servers::ISSUER_WITHIN;
use super::{Denied, Invitation, MembershipError};
use crate::config_edits::edit_config;
use crate::contacts::named_ticket;
use crate::{Node, NodeError, PeerState};

impl Node {
    /// A ticket without an invitation links only open nodes, or two members of one overlay.
    pub(super) fn refuse_closed(&self) -> Result<(), MembershipError> {
        match self.membership() {
            Some(membership) if membership.is_alone() => Err(MembershipError::Closed),
            _ => Ok(()),
        }
    }

    /// Without `urls`, the ticket has the node's own.
    pub(super) fn ticket_at(&self, urls: Vec<String>) -> Result<Ticket, MembershipError> {
        let urls = if urls.is_empty() {
            self.inspect().urls()
        } else {
            urls
        };
        let urls = peer_url(&urls.join(URL_SEPARATOR)).map_err(|_| MembershipError::NoUrl)?;
        let ticket = Ticket {
            network: self.inspect().network(),
            did: self.did(),
            urls: urls.split(URL_SEPARATOR).map(str::to_owned).collect(),
        };
        Ok(named_ticket(
            ticket,
            self.contacts().list().name_for_tickets().as_deref(),
        ))
    }

    /// Joins with the text of an invitation, or of an open node's ticket.
    pub(crate) async fn parse_and_join(&self, ticket: &str) -> Result<Did, NodeError> {
        if Invitation::is_invitation(ticket) {
            let invitation: Invitation = ticket.parse().map_err(MembershipError::from)?;
            return self
                .join(&invitation)
                .await
                .map(|()| invitation.ticket().did);
        }
        let ticket: Ticket = ticket.parse().map_err(MembershipError::from)?;
        super::check_ticket(&ticket, self.inspect().network(), self.did())?;
        self.refuse_closed()?;
        self.stay_linked(&ticket, false).await?;
        self.name_from(&ticket).await;
        Ok(ticket.did)
    }

    /// Accepts an invitation, and links to its issuer.
    ///
    /// From here on the node links only to members, also if the owner refuses the invitation.
    ///
    /// # Errors
    /// [`NodeError::Membership`] for an invitation that this node cannot use, and [`NodeError::Link`] if the owner
    /// refuses it, or is unreachable at the first join.
    async fn join(&self, invitation: &Invitation) -> Result<(), NodeError> {
        self.members().accept_invitation(invitation).await?;
        if invitation.is_for_server() {
            let issuer = invitation.ticket().did;
            let status = self.members().await_issuer(issuer, ISSUER_WITHIN).await?;
            if status.has_joined {
                return Ok(());
            }
            return Err(MembershipError::from(Denied::IssuerOffline(issuer)).into());
        }
        let is_member = self
            .membership()
            .is_some_and(|membership| membership.is_admitted());
        self.stay_linked(invitation.ticket(), is_member).await
    }

    async fn name_from(&self, ticket: &Ticket) {
        if let Err(error) = self
            .contacts()
            .add_from(ticket, self.inspect().known_peers())
            .await
        {
            tracing::warn!(%error, "ignoring the name in a ticket");
        }
    }

    async fn stay_linked(&self, ticket: &Ticket, is_member: bool) -> Result<(), NodeError> {
        let url = super::join_status::url_of(ticket);
        let is_repeat = is_member || self.peers().iter().any(|peer| peer.url == url);
        let mut is_waiting = false;
        if !is_repeat || self.is_refused_at(&url, ticket.did).await? {
            let wanted = ticket.did;
            match self.connect(&url).await {
                // In a private overlay, the membership decides who may answer.
                Ok(found) if found != wanted && self.membership().is_none() => {
                    return Err(LinkError::OtherSigner { wanted, found }.into());
                }
                Ok(_) => {}
                Err(error) if awaits_issuer(&error) => is_waiting = true,
                Err(error) => return Err(error),
            }
            self.add_peer(&url)?;
        }
        if let Some(Err(error)) = edit_config(self, move |home| home.add_peer(&url)).await {
            tracing::warn!(%error, "cannot save the joined peer, so the join must be repeated at the next start");
        }
        if is_waiting {
            return Err(MembershipError::from(Denied::IssuerOffline(ticket.did)).into());
        }
        self.members().catch_up().await;
        Ok(())
    }

    /// Waits for the supervisor's dial, because a second one beside it would replace its link. Returns whether an
    /// overlay refused this node, or another node than `wanted` answered.
    async fn is_refused_at(&self, url: &str, wanted: Did) -> Result<bool, NodeError> {
        self.add_peer(url)?;
        let source = url.to_owned();
        self.parts()
            .waits
            .until(move |host| !host.is_dialling(&source))
            .await;
        // The wait also ends with the node, which is an error here.
        self.seen(|_| ()).await?;
        let peer = self
            .peers()
            .into_iter()
            .find(|peer| peer.url == url && peer.state == PeerState::Linked);
        let linked = peer.and_then(|peer| peer.did);
        Ok(match linked {
            Some(found) => found != wanted && self.membership().is_none(),
            None => self.members().own_refusal().is_some(),
        })
    }
}

fn awaits_issuer(error: &NodeError) -> bool {
    match error {
        NodeError::Link(LinkError::RefusedByPeer { code, .. }) => code == Denied::ISSUER_OFFLINE,
        error => error.code() == Denied::ISSUER_OFFLINE,
    }
}
