//! Tracks who dialled whom by URL, and introduces the nodes that dialled this one to each other.
//!
//! Where UDP is blocked, a node can link only to an address that it knows. It therefore asks the nodes that it has
//! dialled for other servers, which it needs once they fail. It also learns its **housemates**, which share its public
//! address, and links to them while signalling is still possible.
//!
//! Invariant: an introduction names only nodes that asked for one or that were dialled by URL, and only the reply of a
//! configured peer can make a node dial an address.

use std::net::SocketAddr;

use overlane_core::ordered::OrderedMap;
use overlane_core::ring::{RoutingMessage, ServerAddress};
use overlane_core::signal::Source;
use overlane_core::{Backoff, Did};
use overlane_signal::address::{self, is_public};

use crate::ring::{Context, RingState, Router};
use crate::{Effect, Now};

/// The backoff between requests for introductions on one link.
const INTRODUCTIONS: Backoff = Backoff::new(10_000, 300_000);

/// The most dialled nodes that are remembered. At the limit, those without a link are forgotten.
const DIALLED_MAX: usize = 128;

/// How often a node that needs a server asks its linked peers whether they are one.
const SEARCH_EVERY_MS: u64 = 20_000;

const INTRODUCED_MAX: usize = RoutingMessage::INTRODUCED_MAX;

/// Which end of a link dialled the other's URL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum LinkOrigin {
    /// This node dialled a URL that the user gave it.
    Configured,
    /// This node dialled an address that it had saved, or one from the ticket of an object or group.
    Saved,
    /// The peer dialled, from this address.
    Accepted(Source),
}

/// How suitable a node is as a gateway, the best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::ring) enum Preference {
    Configured,
    /// A configured peer has tested it.
    Spare,
    Server,
    Other,
}

#[derive(Debug, Default)]
pub(in crate::ring) struct Servers {
    /// A configured peer stays here after its link, because the next link to it may be signalled through the ring.
    dialled: OrderedMap<Did, Dialled>,
    /// The linked nodes that dialled this one.
    callers: OrderedMap<Did, Caller>,
    /// The servers that were introduced last.
    pub(super) known: Vec<ServerAddress>,
    /// The servers that configured peers have tested.
    pub(super) spares: Vec<Did>,
    /// The servers that this node has tested.
    pub(super) tested: Vec<Did>,
    /// When the linked peers may next be asked whether they are servers.
    search_ms: u64,
}

#[derive(Debug, Default)]
struct Dialled {
    is_configured: bool,
    address: Option<SocketAddr>,
    /// When it is next asked for introductions.
    ask_ms: Option<u64>,
    asked: u32,
    housemates: Vec<Did>,
}

#[derive(Debug, Default)]
struct Caller {
    site: Option<Source>,
    address: Option<SocketAddr>,
    /// `None` until it asks for introductions.
    is_listening: Option<bool>,
}

/// Whether an address can mean the same machine to another node.
fn is_portable(address: &SocketAddr) -> bool {
    address::is_portable(address.ip())
}

/// The first [`INTRODUCED_MAX`] different servers other than `except`.
fn select(servers: impl Iterator<Item = ServerAddress>, except: Did) -> Vec<ServerAddress> {
    let mut selected: Vec<ServerAddress> = Vec::new();
    for server in servers.filter(|server| server.did != except && is_portable(&server.address)) {
        if selected.len() < INTRODUCED_MAX
            && selected.iter().all(|earlier| earlier.did != server.did)
        {
            selected.push(server);
        }
    }
    selected
}

impl Servers {
    pub(in crate::ring) fn preference(&self, node: Did) -> Preference {
        match self.dialled.get(&node) {
            _ if self.is_housemate(node) && !self.spares.contains(&node) => Preference::Other,
            Some(dialled) if dialled.is_configured => Preference::Configured,
            _ if self.spares.contains(&node) => Preference::Spare,
            Some(_) => Preference::Server,
            None if self.known.iter().any(|server| server.did == node) => Preference::Server,
            None => Preference::Other,
        }
    }

    pub(in crate::ring) fn is_housemate(&self, node: Did) -> bool {
        self.dialled
            .values()
            .any(|dialled| dialled.housemates.contains(&node))
    }

    pub(in crate::ring) fn is_caller(&self, node: Did) -> bool {
        self.callers.contains_key(&node)
    }

    /// Whether a node may have no other way into the overlay. A housemate has the server that introduced it.
    pub(super) fn has_dependants(&self) -> bool {
        self.callers
            .keys()
            .any(|&caller| !self.is_housemate(caller))
    }

    /// Whether a linked node has asked for introductions.
    pub(super) fn is_asked(&self) -> bool {
        self.callers
            .values()
            .any(|caller| caller.is_listening.is_some())
    }

    /// Whether `node` was dialled by URL, or has said that it listens.
    pub(super) fn may_listen(&self, node: Did) -> bool {
        self.dialled.contains_key(&node)
            || self
                .callers
                .get(&node)
                .is_some_and(|caller| caller.is_listening == Some(true))
    }

    /// The servers that configured peers have named. Some appear twice.
    pub(super) fn introduced(&self) -> impl Iterator<Item = Did> {
        self.spares
            .iter()
            .copied()
            .chain(self.known.iter().map(|server| server.did))
    }

    pub(super) fn is_configured_or_introduced(&self, node: Did) -> bool {
        self.preference(node) == Preference::Configured
            || self.introduced().any(|server| server == node)
    }

    /// Every node that is probably a server, the configured ones first.
    pub(super) fn waypoints(&self) -> Vec<Did> {
        self.ranked(true)
    }

    /// With `trusts_claims`, the list ends with the nodes that only say that they listen.
    fn ranked(&self, trusts_claims: bool) -> Vec<Did> {
        let (mut ranked, saved): (Vec<Did>, Vec<Did>) = self
            .dialled
            .keys()
            .partition(|&&node| self.preference(node) == Preference::Configured);
        let claimed = self.listening_callers().filter(|_| trusts_claims);
        let others = self
            .known
            .iter()
            .copied()
            .chain(claimed)
            .map(|server| server.did);
        for node in self
            .spares
            .iter()
            .chain(&self.tested)
            .copied()
            .chain(saved)
            .chain(others)
        {
            if !ranked.contains(&node) {
                ranked.push(node);
            }
        }
        ranked
    }

    pub(super) fn linked(&mut self, peer: Did, now: Now) {
        if let Some(dialled) = self.dialled.get_mut(&peer)
            && dialled.is_configured
            && dialled.address.as_ref().is_none_or(is_portable)
        {
            (dialled.ask_ms, dialled.asked) = (Some(now.steady_ms), 0);
        }
    }

    pub(super) fn unlinked(&mut self, peer: Did) {
        self.callers.remove(&peer);
        self.dialled
            .retain(|node, dialled| *node != peer || dialled.is_configured);
        self.stop_asking(peer);
    }

    pub(super) fn stop_asking(&mut self, peer: Did) {
        if let Some(dialled) = self.dialled.get_mut(&peer) {
            dialled.ask_ms = None;
        }
    }

    fn listening_callers(&self) -> impl Iterator<Item = ServerAddress> {
        let listening = self
            .callers
            .iter()
            .filter(|(_, caller)| caller.is_listening == Some(true));
        listening.filter_map(|(&did, caller)| {
            Some(ServerAddress {
                did,
                address: caller.address?,
            })
        })
    }

    /// The nearest callers on both sides of `node` that share its address. Each of them therefore gets `node` too.
    fn housemates_of(&self, node: Did) -> Vec<Did> {
        let site = self
            .callers
            .get(&node)
            .and_then(|caller| caller.site)
            .filter(|site| *site != Source::Local);
        let others = self
            .callers
            .range(node..)
            .skip(1)
            .chain(self.callers.range(..node));
        let others = others.filter(|(_, caller)| {
            site.is_some() && caller.site == site && caller.is_listening.is_some()
        });
        let mut housemates = Vec::from_iter(others.map(|(&did, _)| did));
        if housemates.len() > INTRODUCED_MAX {
            housemates.drain(INTRODUCED_MAX / 2..housemates.len() - INTRODUCED_MAX / 2);
        }
        housemates
    }
}

impl RingState {
    pub(crate) fn known_servers(&self) -> &[ServerAddress] {
        &self.routing.servers.known
    }

    pub(crate) fn servers(&self) -> Vec<Did> {
        if !self.routing.is_on() {
            return Vec::from_iter(self.leaf_status().and_then(|status| status.gateway));
        }
        let mut servers = self.routing.servers.ranked(!self.spares().is_on());
        servers.retain(|&node| !self.is_leaf_link(node));
        servers
    }

    /// The [servers](Self::servers) that this node was given, or that have passed a test. A member's own claim is not enough.
    pub(crate) fn proven_servers(&self) -> Vec<Did> {
        let state = &self.routing.servers;
        let mut servers = self.servers();
        servers.retain(|node| {
            state.preference(*node) <= Preference::Spare || state.tested.contains(node)
        });
        servers
    }

    /// Whether other nodes may count this one among their [servers](Self::servers).
    pub(crate) fn is_server(&self) -> bool {
        let routing = &self.routing;
        !self.is_detached() && (routing.servers.has_dependants() || routing.is_listening())
    }

    pub(super) fn introduce(&mut self, to: Did, is_listening: bool, now: Now) -> RoutingMessage {
        let is_detached = self.is_detached();
        let routing = &mut self.routing;
        let caller = routing.servers.callers.entry(to).or_default();
        if caller.is_listening.replace(is_listening) != Some(is_listening) {
            routing.spares.review_soon(now);
        }
        if is_detached {
            routing.review_soon(now);
        }
        let state = &self.routing.servers;
        let dialled = state.dialled.iter().filter_map(|(&did, dialled)| {
            Some(ServerAddress {
                did,
                address: dialled.address?,
            })
        });
        let linked = dialled
            .chain(state.listening_callers())
            .filter(|server| self.linked.contains(&server.did));
        RoutingMessage::Introduced {
            servers: match self.spares().is_on() {
                true => select(self.spares().addresses_for(to).into_iter(), to),
                // This driver cannot test an address.
                false => select(linked.chain(state.known.iter().copied()), to),
            },
            housemates: state.housemates_of(to),
        }
    }
}

impl<C: Context> Router<'_, C> {
    pub(crate) fn note_link_origin(
        &mut self,
        peer: Did,
        origin: LinkOrigin,
        address: Option<SocketAddr>,
        now: Now,
    ) {
        let (ring_state, links) = self.cx.state_and_links();
        let routing = &mut ring_state.routing;
        routing.spares.note_origin(peer, origin, address);
        if !routing.is_on() {
            return;
        }
        if let LinkOrigin::Accepted(site) = origin {
            let caller = routing.servers.callers.entry(peer).or_default();
            (caller.site, caller.address) = (Some(site), address);
            if ring_state.is_detached() {
                self.review_position(now);
            }
            return;
        }
        if routing.servers.dialled.len() >= DIALLED_MAX {
            routing
                .servers
                .dialled
                .retain(|&node, _| links.to(node).is_some());
        }
        let dialled = routing.servers.dialled.entry(peer).or_default();
        dialled.is_configured |= origin == LinkOrigin::Configured;
        dialled.address = address;
        if let Some(detached) = ring_state.role.detached_mut() {
            detached.redialled();
        }
    }

    pub(crate) fn note_configured(&mut self, peer: Did, now: Now) {
        if !self.view().spares().is_unconfigured(peer) {
            return;
        }
        let address = self.view().spares().address_of(peer);
        self.note_link_origin(peer, LinkOrigin::Configured, address, now);
        self.state().pin(peer);
        let routing = &mut self.state().routing;
        routing.spares.linked(peer, now);
        routing.servers.linked(peer, now);
        routing.review_soon(now);
    }

    pub(crate) fn note_dropped(&mut self, peer: Did, now: Now) {
        let routing = &mut self.state().routing;
        routing.spares.forget(peer, now);
        routing.servers.dialled.remove(&peer);
        routing.servers.known.retain(|server| server.did != peer);
        routing.review_soon(now);
    }

    pub(super) fn request_introductions(&mut self, now: Now) {
        let (ring_state, links) = self.cx.state_and_links();
        let routing = &mut ring_state.routing;
        // A link that was refused at once is never reported as down.
        routing
            .servers
            .callers
            .retain(|&caller, _| links.to(caller).is_some());
        let is_listening = routing.is_listening();
        let mut due = Vec::new();
        for (&server, dialled) in &mut routing.servers.dialled {
            if let Some(ask_ms) = dialled
                .ask_ms
                .as_mut()
                .filter(|ask_ms| **ask_ms <= now.steady_ms)
            {
                *ask_ms = now
                    .steady_ms
                    .saturating_add(INTRODUCTIONS.next_ms(&mut dialled.asked));
                due.push(server);
            }
        }
        for server in due {
            self.request_routing(server, RoutingMessage::Introduce { is_listening }, now);
        }
    }

    /// A link that the ring has signalled may lead to a server that nobody has introduced, as when the inviter is gone.
    pub(super) fn look_for_linked_server(&mut self, now: Now) {
        let servers = &mut self.state().routing.servers;
        if now.steady_ms < servers.search_ms {
            return;
        }
        servers.search_ms = now.steady_ms.saturating_add(SEARCH_EVERY_MS);
        for peer in self.links().peers() {
            if !self.view().is_leaf_link(peer) && !self.view().routing.servers.is_housemate(peer) {
                self.request_routing(peer, RoutingMessage::IsServer, now);
            }
        }
    }

    /// The peer counts as a server until its link ends.
    pub(super) fn found_server(&mut self, peer: Did, now: Now) {
        self.state()
            .routing
            .servers
            .dialled
            .entry(peer)
            .or_default();
        self.rank_gateways(now);
        self.state().routing.review_soon(now);
    }

    pub(super) fn introduced(&mut self, by: Did, reply: Option<RoutingMessage>, now: Now) {
        let own = self.view().own;
        let state = &mut self.state().routing.servers;
        let (
            Some(RoutingMessage::Introduced {
                mut servers,
                housemates,
            }),
            Some(dialled),
        ) = (reply, state.dialled.get_mut(&by))
        else {
            return;
        };
        // A private address in a distant network would mean another machine in this one.
        if dialled
            .address
            .is_some_and(|address| is_public(address.ip()))
        {
            servers.retain(|server| is_public(server.address.ip()));
        }
        dialled.housemates.clone_from(&housemates);
        state.known = select(servers.into_iter().chain(state.known.iter().copied()), own);
        self.state().routing.spares.review_soon(now);
        self.rank_gateways(now);
        for peer in housemates {
            if peer != own && self.may_link_directly(peer) && self.view().has_slot_for(peer) {
                self.cx.emit(Effect::Connect { peer });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn housemates_are_mutual_bounded_and_only_those_that_asked() {
        let (mut servers, did) = (Servers::default(), |number| Did([number; 20]));
        for number in 0..20 {
            let (site, is_listening) = (
                Some(Source::V4([number % 2; 4])),
                (number != 2).then_some(false),
            );
            servers.callers.insert(
                did(number),
                Caller {
                    site,
                    address: None,
                    is_listening,
                },
            );
        }
        assert_eq!(servers.housemates_of(did(0)), [4, 6, 16, 18].map(did));
        for housemate in servers.housemates_of(did(0)) {
            assert!(servers.housemates_of(housemate).contains(&did(0)));
        }
    }

    #[test]
    fn an_introduction_cannot_name_this_machine_or_its_link() {
        let addresses = [
            "127.0.0.1:80",
            "[::ffff:127.0.0.1]:80",
            "0.0.0.0:80",
            "169.254.1.1:80",
            "192.0.2.1:80",
        ];
        let servers = (1..).zip(addresses).map(|(number, address)| ServerAddress {
            did: Did([number; 20]),
            address: address.parse().unwrap(),
        });
        let selected = select(servers, Did([0; 20]));
        assert_eq!(
            Vec::from_iter(selected.iter().map(|server| server.did)),
            [Did([5; 20])]
        );
    }
}
