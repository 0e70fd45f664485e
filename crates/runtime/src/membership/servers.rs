//! A team's servers: inviting one, joining as one, and naming them in tickets.

use std::sync::Arc;
use std::time::Duration;

use overlane_core::overlay::{Credential, InvitationId, OverlayId};
use overlane_core::ring::TICKET_URLS_MAX;
use overlane_core::{Coded, Did};
use overlane_link::Links;
use overlane_link::http::NodeUrl;
use overlane_peer::membership::Gate;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use super::join_status::{POLL_INTERVAL, url_of};
use super::{Denied, Invitation, InviteOptions, JoinStatus, Members, Membership, MembershipError};
use crate::config_edits::edit_config;
use crate::home::Home;
use crate::runtime::LinksUp;
use crate::{Node, NodeError};

/// How long [`Node::join_ticket`] waits for the issuer of a server's ticket, which redials within 16 seconds.
pub(super) const ISSUER_WITHIN: Duration = Duration::from_secs(30);

/// How long an admitted server waits for its pass and its entry in the directory.
const COMPLETE_WITHIN: Duration = Duration::from_secs(2);

/// The pause before a pass is requested again.
const RENEWAL_RETRY: Duration = Duration::from_secs(10);

impl Node {
    /// The URLs for an invitation with these options.
    pub(super) fn invitation_urls(
        &self,
        options: &InviteOptions,
    ) -> Result<Vec<String>, MembershipError> {
        let servers = self.inspect().servers();
        if let Some(url) = &options.server {
            if options.uses != 1 || options.shared || options.confined || !options.urls.is_empty() {
                return Err(MembershipError::BadServerTerms);
            }
            return Ok(vec![url.clone()]);
        }
        let others = servers.urls_of_others();
        // Earlier releases saved a server's URL as the node's own if it was given for an invitation.
        let is_own = |url: &String| others.iter().all(|other| other.to_string() != *url);
        if !options.urls.is_empty() || servers.stated_urls().iter().any(is_own) {
            return Ok(options.urls.clone());
        }
        let own = self.inspect().urls();
        let own = Vec::from_iter(own.iter().filter_map(|url| NodeUrl::parse(url).ok()));
        let urls = choose_urls(own, others);
        Ok(urls.iter().map(NodeUrl::to_string).collect())
    }

    /// Keeps dialling the server that `invitation` is for.
    pub(super) async fn dial_server(&self, invitation: &Invitation) -> Result<(), NodeError> {
        let url = url_of(invitation.ticket());
        self.add_peer(&url)?;
        let saved = edit_config(self, move |home| home.add_peer(&url)).await;
        saved.transpose()?;
        Ok(())
    }

    /// States the URL in a server's ticket as this node's own, and saves a server's settings for its next start.
    pub(super) async fn become_server(&self, invitation: &Invitation) -> Result<(), NodeError> {
        let ticket = invitation.ticket().clone();
        let urls = NodeUrl::parse_list(&url_of(&ticket)).unwrap_or_default();
        let saved = edit_config(self, move |home| {
            Home::of(home).save_server_settings(&ticket)
        });
        saved.await.transpose()?;
        for warning in self.inspect().servers().advertise(urls).await? {
            tracing::warn!("{warning}");
        }
        Ok(())
    }
}

impl Members {
    /// As [`await_join`](Self::await_join), for a [server's ticket](Invitation::is_for_server), whose issuer dials this node.
    ///
    /// # Errors
    /// [`NodeError::Closed`]
    pub async fn await_issuer(
        &self,
        issuer: Did,
        within: Duration,
    ) -> Result<JoinStatus, NodeError> {
        let started = Instant::now();
        while !self.membership().is_some_and(|own| own.is_admitted()) {
            if started.elapsed() >= within {
                let waiting = Denied::IssuerOffline(issuer);
                return Ok(JoinStatus {
                    has_joined: false,
                    failure: Some((waiting.code(), waiting.to_string())),
                });
            }
            if timeout(POLL_INTERVAL, self.0.ended()).await.is_ok() {
                return Err(NodeError::Closed);
            }
        }
        // The pass and the directory follow the roster, and the issuer may go offline once the join has returned.
        let is_complete = || {
            let own = self.membership();
            own.is_some_and(|own| !own.lacks_pass() && own.names().entry(own.account()).is_some())
        };
        let admitted = Instant::now();
        while !is_complete() && admitted.elapsed() < COMPLETE_WITHIN {
            sleep(POLL_INTERVAL).await;
        }
        self.catch_up().await;
        Ok(JoinStatus {
            has_joined: true,
            failure: None,
        })
    }
}

/// The URLs of a ticket, from the issuer's own and those of its servers. A server comes before a private address, which
/// few newcomers can reach. Loopback counts only if the whole team is on one machine.
fn choose_urls(own: Vec<NodeUrl>, servers: Vec<NodeUrl>) -> Vec<NodeUrl> {
    if servers.is_empty() {
        return own;
    }
    let is_public = |url: &&NodeUrl| !url.is_private() && !url.is_local();
    let public = own.iter().filter(is_public).take(TICKET_URLS_MAX - 1);
    // A place stays free for the issuer, which can then admit a neighbour while the servers are down.
    let has_own = own.iter().any(|url| !url.is_local());
    let places = TICKET_URLS_MAX - usize::from(has_own);
    let is_spread = has_own || servers.iter().any(|url| !url.is_local());
    let is_usable = |url: &&NodeUrl| !is_spread || !url.is_local();
    let mut chosen = Vec::new();
    let servers = servers.iter().filter(is_usable).take(places);
    for url in public.chain(servers).chain(own.iter().filter(is_usable)) {
        if chosen.len() < TICKET_URLS_MAX && !chosen.contains(url) {
            chosen.push(url.clone());
        }
    }
    chosen
}

/// Whether `peer` is no member, and claims a ticket of this node that has admitted others.
pub(super) fn has_reusable_ticket(team: &Membership, peer: Did, offer: &Credential) -> bool {
    let issuer = OverlayId {
        network: team.overlay().network,
        owner: team.account(),
    };
    let claimed = || {
        Some(InvitationId::of(
            offer.claim.as_ref()?.verify(issuer, peer)?,
        ))
    };
    team.check(peer).is_err()
        && claimed().is_some_and(|id| {
            let mut issued = team.invitations().iter();
            issued.any(|issued| issued.id() == id && issued.uses > 1 && !issued.admitted.is_empty())
        })
}

/// Gets a pass from a linked owner or administrator whenever this node lacks one, until the node stops. Without it, a
/// member that was offline when this server joined would refuse it, and could learn the roster from nobody else.
pub(crate) async fn keep_pass(
    links: Links,
    gate: Gate,
    mut up: watch::Receiver<LinksUp>,
    membership_changes: Arc<Notify>,
) {
    loop {
        let lacks_pass = || gate.current().is_some_and(|own| own.lacks_pass());
        let mut governors = Vec::from_iter(up.borrow_and_update().values().copied());
        governors.retain(|peer| lacks_pass() && gate.governs(*peer));
        for &governor in &governors {
            if let Err(error) = links.renew_pass(governor).await {
                tracing::debug!(%governor, %error, "cannot get a pass");
            }
        }
        let must_retry = !governors.is_empty() && lacks_pass();
        tokio::select! {
            changed = up.changed() => if changed.is_err() {
                return;
            },
            () = membership_changes.notified() => {}
            () = sleep(RENEWAL_RETRY), if must_retry => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(own: &str, servers: &str) -> String {
        let parse = |hosts: &str| {
            let url = |host| NodeUrl::parse(&format!("http://{host}:7420")).unwrap();
            hosts.split_whitespace().map(url).collect()
        };
        let urls = choose_urls(parse(own), parse(servers));
        Vec::from_iter(urls.iter().map(NodeUrl::host)).join(" ")
    }

    #[test]
    fn a_ticket_names_the_addresses_that_most_newcomers_reach() {
        for (own, servers, expected) in [
            ("127.0.0.1", "", "127.0.0.1"),
            ("", "a.example", "a.example"),
            ("127.0.0.1", "a.example b.example", "a.example b.example"),
            ("10.0.0.2", "a.example", "a.example 10.0.0.2"),
            ("10.0.0.2", "a.a b.b c.c d.d", "a.a b.b c.c 10.0.0.2"),
            ("10.0.0.2 203.0.113.8", "a.a", "203.0.113.8 a.a 10.0.0.2"),
            ("10.0.0.2", "127.0.0.2", "10.0.0.2"),
            ("127.0.0.1", "127.0.0.2", "127.0.0.2 127.0.0.1"),
        ] {
            assert_eq!(chosen(own, servers), expected, "{own}; {servers}");
        }
    }
}
