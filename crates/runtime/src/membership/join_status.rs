//! The result of a join whose ticket is saved, and whose peer the node keeps dialling.

use std::time::Duration;

use overlane_core::ring::Ticket;
use overlane_core::{Did, NetworkId};
use overlane_home::peer_url;
use overlane_link::http::URL_SEPARATOR;
use tokio::time::{Instant, timeout};

use super::{Members, MembershipError};
use crate::{NodeError, PeerState, PeerStatus};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The result of [`Members::await_join`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct JoinStatus {
    /// Whether the ticket's node or its server is linked, or is only unreachable and this node had joined before.
    pub has_joined: bool,
    /// The code and message of the reason why the ticket's node is not linked.
    pub failure: Option<(&'static str, String)>,
}

/// Refuses a ticket that the node with this network and account can never use.
///
/// # Errors
/// [`MembershipError::OtherNetwork`] or [`MembershipError::OwnInvitation`].
pub fn check_ticket(
    ticket: &Ticket,
    network: NetworkId,
    account: Did,
) -> Result<(), MembershipError> {
    if ticket.network != network {
        return Err(MembershipError::OtherNetwork {
            invited: ticket.network,
            own: network,
        });
    }
    if ticket.did == account {
        return Err(MembershipError::OwnInvitation);
    }
    Ok(())
}

/// The addresses of a ticket lead to one node, so they are one peer.
pub(super) fn url_of(ticket: &Ticket) -> String {
    let urls = ticket.urls.join(URL_SEPARATOR);
    peer_url(&urls).unwrap_or(urls)
}

impl Members {
    /// Waits up to `within` for the dial of a ticket whose peer is [configured](crate::Node::add_peer), as it is after
    /// `overlane join`. [`Node::join_ticket`](crate::Node::join_ticket) needs no such call.
    /// Once linked, it waits for the members and their names, as that does.
    ///
    /// # Errors
    /// Those of [`check_ticket`], and [`NodeError::Closed`].
    pub async fn await_join(
        &self,
        ticket: &Ticket,
        within: Duration,
    ) -> Result<JoinStatus, NodeError> {
        check_ticket(ticket, self.0.inspect().network(), self.0.did())?;
        let failure = self.dial_failure(ticket, within).await?;
        let has_joined = match &failure {
            None => {
                self.catch_up().await;
                true
            }
            Some((code, _)) => {
                *code == "link/unreachable" && self.has_joined_before(ticket.did).await
            }
        };
        Ok(JoinStatus {
            has_joined,
            failure,
        })
    }

    /// Waits for the supervisor's dial, because a second one beside it would replace its link.
    async fn dial_failure(
        &self,
        ticket: &Ticket,
        within: Duration,
    ) -> Result<Option<(&'static str, String)>, NodeError> {
        let url = url_of(ticket);
        let started = Instant::now();
        let linked_to = |peer: &PeerStatus| peer.did.filter(|_| peer.state == PeerState::Linked);
        loop {
            let peers = self.0.peers();
            if peers.iter().any(|peer| linked_to(peer) == Some(ticket.did)) {
                return Ok(None);
            }
            let Some(peer) = peers.into_iter().find(|peer| peer.url == url) else {
                let message =
                    "the ticket's node is not a configured peer: join it first".to_owned();
                return Ok(Some(("link/not_opened", message)));
            };
            if let Some(other) = linked_to(&peer) {
                // A server has forwarded the claim. Only members get a link in a private overlay.
                if self.membership().is_some_and(|own| own.is_admitted()) {
                    return Ok(None);
                }
                let message = format!("another node, {other}, answers at this address");
                return Ok(Some(("link/other_signer", message)));
            }
            // Crossed offers resolve by themselves.
            if let Some(failure) = peer.last_error.filter(|(code, _)| *code != "link/crossed") {
                return Ok(Some(failure));
            }
            if started.elapsed() >= within {
                let message = format!("the dial did not complete within {} s", within.as_secs());
                return Ok(Some(("link/not_opened", message)));
            }
            if timeout(POLL_INTERVAL, self.0.ended()).await.is_ok() {
                return Err(NodeError::Closed);
            }
        }
    }

    /// A saved peer is no proof, because a failed first join leaves one too.
    async fn has_joined_before(&self, inviter: Did) -> bool {
        if let Some(membership) = self.membership() {
            return membership.is_admitted()
                && membership.check(inviter).is_ok()
                && self.exclusion().is_none();
        }
        if self.0.peers().iter().any(|peer| peer.did == Some(inviter)) {
            return true;
        }
        let home = self.0.contacts().home().cloned();
        let saved = tokio::task::spawn_blocking(move || {
            home.map(|home| home.neighbours()).unwrap_or_default()
        });
        saved
            .await
            .is_ok_and(|saved| saved.iter().any(|neighbour| neighbour.did == inviter))
    }
}
