//! This node as a server, and the spare servers that it dials when its configured peers are down.

use futures_util::future::join_all;
use overlane_core::Did;
use overlane_core::codes::SharedCode;
use overlane_core::ring::Ticket;
use overlane_link::LinkError;
use overlane_link::http::NodeUrl;
use overlane_link::network::{ADVERTISED_MAX, Host};
pub use overlane_peer::driver::Reachability;
use tokio::time::{Duration, Instant, sleep};

use crate::config_edits::edit_config;
use crate::membership::Denied;
use crate::runtime::{Command, PROBE_DEADLINE};
use crate::{Node, NodeBuilder, NodeError, PeerState, PeerStatus};

/// How long to wait for the result of a test that is in progress.
const RESULT_WITHIN: Duration = PROBE_DEADLINE.saturating_add(Duration::from_secs(4));

/// How long a URL has to show which node answers there.
const IDENTIFY_WITHIN: Duration = Duration::from_secs(2);

/// The failures of a dial which show that no other member answers at its URL.
const NOT_A_SERVER: [&str; 3] = [
    LinkError::ITSELF,
    Denied::OTHER_OVERLAY,
    SharedCode::REMOVED,
];

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The result of testing one URL of a spare server.
#[derive(Debug)]
#[non_exhaustive]
pub struct SpareStatus {
    /// The server.
    pub did: Did,
    /// The URL.
    pub url: String,
    /// Why it does not answer there; `None` if it does.
    pub error: Option<LinkError>,
}

/// A handle to what a node knows of servers, from [`Inspect::servers`](crate::Inspect::servers).
#[derive(Debug, Clone, Copy)]
pub struct Servers<'a>(pub(crate) &'a Node);

impl NodeBuilder {
    /// States a URL at which other machines reach this node, and [advertises](Self::advertise) its host. Tickets name
    /// it. This node's configured peers test it, and then introduce it to their other members as a spare server.
    pub fn public_url(mut self, url: NodeUrl) -> Self {
        let host = Host::of_url(&url.to_string());
        self.addresses.public_urls.push(url);
        host.into_iter().fold(self, Self::advertise)
    }
}

impl Servers<'_> {
    /// The URLs that were stated for this node: its [public URLs](NodeBuilder::public_url), those that were
    /// [added](Self::add_urls), and its advertised hosts.
    pub fn stated_urls(self) -> Vec<String> {
        let claim = self
            .0
            .parts()
            .supervisor
            .spares()
            .claim(self.0.inspect().interfaces());
        claim.urls.iter().map(NodeUrl::to_string).collect()
    }

    /// States further URLs of this node, as for an invitation. A home keeps the latest four. Loopback is ignored.
    ///
    /// # Errors
    /// [`NodeError::Closed`].
    pub async fn add_urls(self, urls: Vec<NodeUrl>) -> Result<(), NodeError> {
        let spares = self.0.parts().supervisor.spares();
        spares.add_own_urls(urls);
        let claim = spares.claim(self.0.inspect().interfaces());
        self.0
            .command(Command::host(|host, now| {
                host.peer_mut().spares_mut().set_claim(claim, now)
            }))
            .await
    }

    /// [States](Self::add_urls) URLs of this node, and [advertises](NodeBuilder::advertise) their hosts, at once and in
    /// the home's `config.toml`. Returns a warning for each host that was not added or not saved, such as that of
    /// another node's URL.
    ///
    /// # Errors
    /// [`NodeError::Closed`].
    pub async fn advertise(self, urls: Vec<NodeUrl>) -> Result<Vec<String>, NodeError> {
        let mut warnings = Vec::new();
        let mut own = Vec::new();
        for url in urls {
            if self.leads_elsewhere(&url).await {
                warnings.push(format!(
                    "{url} is another node's address, so this node does not advertise it"
                ));
                continue;
            }
            if let Some(host) = Host::of_url(&url.to_string()) {
                warnings.extend(self.advertise_host(host).await.err());
            }
            own.push(url);
        }
        self.add_urls(own).await?;
        Ok(warnings)
    }

    /// The URLs of the configured peers and the spares, linked ones first. Those that lead to this node or to no member
    /// are left out.
    pub(crate) fn urls_of_others(self) -> Vec<NodeUrl> {
        let gate = self.0.parts().registrar.gate();
        let is_stranger = |peer: &PeerStatus| {
            let error = peer.last_error.as_ref();
            peer.did.is_some_and(|did| gate.is_removed(did))
                || error.is_some_and(|(code, _)| NOT_A_SERVER.contains(code))
        };
        let mut peers = self.0.peers();
        peers.retain(|peer| !is_stranger(peer));
        peers.sort_by_key(|peer| peer.state != PeerState::Linked);
        let configured = peers
            .iter()
            .filter_map(|peer| NodeUrl::parse_list(&peer.url).ok());
        let mut spares = self.0.parts().supervisor.spares().known();
        spares.retain(|spare| gate.check(spare.did).is_ok());
        let spares = spares.into_iter().map(|spare| spare.urls);
        configured.chain(spares).flatten().collect()
    }

    /// Whether `url` is that of a server of this node.
    async fn leads_elsewhere(self, url: &NodeUrl) -> bool {
        let others = self.urls_of_others();
        if others.iter().all(NodeUrl::is_local) {
            return others.contains(url);
        }
        // A server may have another name than the one that this node dials, and this node may have inherited that one.
        let parts = self.0.parts();
        match parts.links.identify(url, IDENTIFY_WITHIN).await {
            Ok(did) => did != self.0.did(),
            Err(_) => others.contains(url),
        }
    }

    /// The hosts that this node offers to its peers besides its own addresses.
    pub fn advertised(self) -> Vec<Host> {
        self.0.inspect().interfaces().advertised()
    }

    /// Advertises the URLs of a ticket, except for the node's present addresses, which may change.
    pub(crate) async fn advertise_ticket(self, ticket: &Ticket) -> Result<(), NodeError> {
        let parse = |url: &String| NodeUrl::parse(url).ok();
        let own = Vec::from_iter(self.0.inspect().urls().iter().filter_map(parse));
        let mut stated = Vec::from_iter(ticket.urls.iter().filter_map(parse));
        stated.retain(|url| !own.contains(url));
        if !stated.is_empty() {
            for warning in self.advertise(stated).await? {
                tracing::warn!("{warning}");
            }
        }
        Ok(())
    }

    async fn advertise_host(self, host: Host) -> Result<(), String> {
        if self.advertised().contains(&host) {
            return Ok(());
        }
        let full = format!(
            "links.advertise already has {ADVERTISED_MAX} hosts: remove one and restart the node"
        );
        if !self.0.inspect().interfaces().advertise(host.clone()) {
            return Err(format!("{host} is not advertised: {full}"));
        }
        let added = host.clone();
        let cause = match edit_config(self.0, move |home| home.advertise(added)).await {
            None | Some(Ok(true)) => return Ok(()),
            Some(Ok(false)) => full,
            Some(Err(error)) => error.to_string(),
        };
        Err(format!(
            "{host} is advertised only until a restart: {cause}"
        ))
    }

    /// Whether other members can use this node as a spare. It waits some seconds for a test that is in progress.
    ///
    /// # Errors
    /// [`NodeError::Closed`].
    pub async fn reachability(self) -> Result<Reachability, NodeError> {
        let deadline = Instant::now() + RESULT_WITHIN;
        loop {
            match self.0.seen(|peer| peer.spares().reachability()).await? {
                Reachability::Testing if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
                reachability => return Ok(reachability),
            }
        }
    }

    /// Tests every URL of this node's spares now, which takes up to five seconds. It opens no link.
    pub async fn test_spares(self) -> Vec<SpareStatus> {
        let (parts, mut tests) = (self.0.parts(), Vec::new());
        for spare in parts.supervisor.spares().known() {
            for url in spare.restricted_urls() {
                let did = spare.did;
                tests.push(async move {
                    let error = parts.links.probe(did, &url, PROBE_DEADLINE).await.err();
                    SpareStatus {
                        did,
                        url: url.to_string(),
                        error,
                    }
                });
            }
        }
        join_all(tests).await
    }
}
