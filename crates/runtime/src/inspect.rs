//! The details of a running node that monitoring and diagnosis read.

use std::net::SocketAddr;

use overlane_core::identity::AccountKey;
use overlane_core::ring::{Path, RingAnswer};
use overlane_core::{Did, NetworkId};
use overlane_link::LinkId;
use overlane_link::network::{Network, primary_address};
use overlane_link::socket::SharedPort;
use overlane_peer::groups::{Ask, Reply};
use tokio::sync::broadcast;

use crate::groups::{GroupEvent, GroupNumbers, GroupStatus, GroupsError, TagGroup};
use crate::servers::Servers;
use crate::{Diagnosis, Node, NodeError, RoleStatus};

/// A handle to the details of a node's addresses, links, routes and groups, from [`Node::inspect`].
#[derive(Debug, Clone, Copy)]
pub struct Inspect<'a>(pub(crate) &'a Node);

impl<'a> Inspect<'a> {
    /// The node's network.
    pub fn network(self) -> NetworkId {
        self.0.parts().identity.network()
    }

    /// The time since the node started, in milliseconds.
    pub fn uptime_ms(self) -> u64 {
        self.0.parts().clock.now().steady_ms
    }

    /// Returns the node's role and its linked leaves.
    ///
    /// # Errors
    /// [`NodeError::Closed`].
    pub async fn role(self) -> Result<RoleStatus, NodeError> {
        RoleStatus::of(self.0).await
    }

    /// The clock offsets and duplicate identities observed in the last three minutes.
    pub fn diagnosis(self) -> Diagnosis {
        Diagnosis::of(self.0)
    }

    /// The URLs for a ticket to this node: its public URLs, or else its advertised hosts and then its own addresses.
    /// There are at most [`TICKET_URLS_MAX`](overlane_core::ring::TICKET_URLS_MAX), and none if the node does not listen.
    pub fn urls(self) -> Vec<String> {
        self.0.reachable_urls()
    }

    /// As [`url`](Node::url), which is fixed at startup, but follows address changes.
    pub fn current_url(self) -> Option<String> {
        let url = self.0.url()?;
        let moved = || {
            let mut address: SocketAddr = url.strip_prefix("http://")?.parse().ok()?;
            address.set_ip(primary_address(self.interfaces().listener()?));
            Some(format!("http://{address}"))
        };
        Some(moved().unwrap_or_else(|| url.to_owned()))
    }

    /// How links use the machine's interfaces, and the advertised hosts.
    pub fn interfaces(self) -> &'a Network {
        self.0.parts().links.ice_servers().network()
    }

    /// The UDP port on which the node accepts links; `None` over a custom transport. A node that does not
    /// listen binds it for the first link that it accepts.
    pub fn shared_port(self) -> Option<&'a SharedPort> {
        self.0.parts().links.shared_port()
    }

    /// This node as a server, and its spare servers.
    pub fn servers(self) -> Servers<'a> {
        Servers(self.0)
    }

    /// Whether the open link to `peer` is disturbed, if there is one.
    pub fn link_disturbed(self, peer: Did) -> Option<bool> {
        self.0.parts().links.is_disturbed(peer)
    }

    /// Whether one of [`links`](Node::links) runs over a WebSocket instead of WebRTC.
    pub fn is_websocket(self, link: LinkId) -> bool {
        self.0.parts().links.is_websocket(link)
    }

    /// The accounts of the linked and configured peers. For the accounts of a team, use [`members`](Node::members).
    pub fn known_peers(self) -> Vec<Did> {
        let linked = self.0.links().into_iter().map(|link| link.peer);
        let configured = self.0.peers().into_iter().filter_map(|peer| peer.did);
        linked.chain(configured).collect()
    }

    /// An account's public key, if this node has it: from a contact, the published names or recent traffic.
    ///
    /// # Errors
    /// [`NodeError::Closed`].
    pub async fn account_key(self, did: Did) -> Result<Option<AccountKey>, NodeError> {
        match self.0.contacts().list().identify(did).key {
            Some(key) => Ok(Some(key)),
            None => self.0.seen(move |peer| peer.account_key(did)).await,
        }
    }

    /// Traces the current route to `peer` by querying each hop.
    ///
    /// # Errors
    /// [`NodeError::Ring`].
    pub async fn way(self, peer: Did) -> Result<Path, NodeError> {
        match self.0.ask_ring(overlane_peer::Ask::Way(peer)).await? {
            RingAnswer::Path(path) => Ok(path),
            _ => Err(NodeError::Broken),
        }
    }

    /// Returns totals and counters of all groups. They are empty if the node has no group store.
    ///
    /// # Errors
    /// [`GroupsError::StoreFailed`], [`GroupsError::Closed`].
    pub async fn group_numbers(self) -> Result<GroupNumbers, GroupsError> {
        if !self.0.parts().groups.is_open() {
            return Ok(GroupNumbers::default());
        }
        match self.0.parts().groups.ask(Ask::Numbers).await? {
            Reply::Numbers(numbers) => Ok(numbers),
            _ => Err(GroupsError::Closed),
        }
    }

    /// The groups for tags that this node knows of, with the changes that wait for their owners.
    ///
    /// # Errors
    /// [`GroupsError::StoreFailed`], [`GroupsError::Closed`].
    pub async fn tag_groups(self) -> Result<Vec<TagGroup>, GroupsError> {
        let groups = &self.0.parts().groups;
        if !groups.is_open() {
            return Ok(Vec::new());
        }
        let mut found = groups.query(|groups, _| Ok(groups.tag_groups())).await?;
        if let Some(grant) = self.0.grant() {
            found.retain(|found| grant.groups.contains(&found.group));
        }
        Ok(found)
    }

    /// Returns the [`status`](crate::groups::Group::status) of every group. It is empty if the node has no group store.
    ///
    /// # Errors
    /// [`GroupsError::StoreFailed`], [`GroupsError::Closed`].
    pub async fn group_statuses(self) -> Result<Vec<GroupStatus>, GroupsError> {
        match self.0.parts().groups.is_open() {
            true => {
                self.0
                    .parts()
                    .groups
                    .query(|groups, now| groups.statuses(now))
                    .await
            }
            false => Ok(Vec::new()),
        }
    }

    /// Subscribes to group events. A receiver that lags by more than
    /// [`EVENTS_KEPT_MAX`](crate::EVENTS_KEPT_MAX) events is told how many it missed.
    pub fn group_events(self) -> broadcast::Receiver<GroupEvent> {
        self.0.parts().groups.events.subscribe()
    }
}
