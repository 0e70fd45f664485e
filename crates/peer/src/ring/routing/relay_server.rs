//! A node behind a NAT sends through its server, because the ring's route would cross other members' home lines.
//!
//! Invariant: the server is only a first choice. The ring's own upkeep does not take this route, and a destination that
//! the server fails to reach is **bypassed**: its messages take the ring.

use overlane_core::Did;
use overlane_core::e2e::live::LiveHandshake;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::ring::{RequestId, RingMessage};

use crate::Now;
use crate::links::LinkTable;
use crate::ring::{Context, RingState, Router};

/// How long a destination is bypassed after a report. Each change of route can reorder a stream.
const REPORTED_MS: u64 = 120_000;

/// How long it is bypassed after a timeout, which more often means that it sleeps.
const TIMED_OUT_MS: u64 = 15_000;

/// How long a server is avoided after it has declined to forward, or has failed for [`BYPASSED_MAX`] destinations.
const AVOIDED_MS: u64 = 600_000;

const BYPASSED_MAX: usize = 1_024;

#[derive(Debug, Default)]
pub(super) struct RelayServer {
    current: Option<Did>,
    /// Queued messages may still have it as their waypoint.
    former: Option<Did>,
    avoided_until_ms: u64,
    /// When each bypass ends.
    bypassed: OrderedMap<Did, u64>,
    /// The ring requests that have taken this route. The ring bounds their number.
    requests: OrderedSet<RequestId>,
}

impl RelayServer {
    /// The ring has failed as well, so the destination is probably offline.
    pub(super) fn end_bypass(&mut self, destination: Did) {
        self.bypassed.remove(&destination);
    }

    /// Returns whether a request that has ended went through the server.
    pub(super) fn take_request(&mut self, id: RequestId) -> bool {
        self.requests.remove(&id)
    }
}

impl RingState {
    /// Whether a recent message to `destination` has failed on its first route.
    pub(crate) fn has_failed_route(&self, destination: Did, now: Now) -> bool {
        self.routing.relay.bypassed.contains_key(&destination)
            || self.routing.detours.has_search(destination, now)
    }

    /// The server that relays this node's messages to `destination`, unless they take a detour.
    pub(in crate::ring) fn relay_server_to(
        &self,
        links: &LinkTable,
        destination: Did,
    ) -> Option<Did> {
        let relay = &self.routing.relay;
        relay.current.filter(|server| {
            !self.is_leaf()
                && self.linked.contains(server)
                && links.to(destination).is_none()
                && !relay.bypassed.contains_key(&destination)
                && self
                    .gateway_of(destination)
                    .is_none_or(|gateway| !self.linked.contains(&gateway))
        })
    }

    /// Whether this module has decided that a message for `destination` heads for `toward`, and may decide again.
    pub(in crate::ring) fn has_chosen_route(&self, toward: Did, destination: Did) -> bool {
        let relay = &self.routing.relay;
        [relay.current, relay.former]
            .into_iter()
            .flatten()
            .any(|server| toward == server || toward == destination)
    }
}

impl<C: Context> Router<'_, C> {
    pub(super) fn choose_relay_server(&mut self, now: Now) {
        let routing = &self.view().routing;
        let needs_server = routing.is_on()
            && routing.spares.is_behind_nat()
            && now.steady_ms >= routing.relay.avoided_until_ms;
        let mut servers = if needs_server {
            self.view().linked_servers(self.links())
        } else {
            Vec::new()
        };
        servers.retain(|&server| routing.servers.is_configured_or_introduced(server));
        let (relay, server) = (&mut self.state().routing.relay, servers.first().copied());
        relay
            .bypassed
            .retain(|_, until_ms| *until_ms > now.steady_ms);
        if relay.current != server {
            relay.former = std::mem::replace(&mut relay.current, server).or(relay.former);
            relay.bypassed.clear();
        }
        if relay.current.or(relay.former).is_some() {
            self.cx.routes_changed();
        }
    }

    /// The same for a ring message. Only the requests that precede or check an application's message take its route.
    pub(in crate::ring) fn relay_server_for(
        &mut self,
        to: Did,
        message: &RingMessage,
    ) -> Option<Did> {
        let id = message.asks()?;
        let follows_messages = matches!(
            message,
            RingMessage::Ping { .. } | RingMessage::KeyOf { .. }
        ) || LiveHandshake::is_in(message);
        let server = self
            .view()
            .relay_server_to(self.links(), to)
            .filter(|_| follows_messages && self.view().detour_to(to).is_none());
        let requests = &mut self.state().routing.relay.requests;
        match server {
            Some(_) => requests.insert(id),
            None => requests.remove(&id),
        };
        server
    }

    /// Whether the message that is now given to `neighbour` takes this route.
    pub(in crate::ring) fn takes_relay_server(
        &self,
        destination: Did,
        neighbour: Did,
        request: Option<RequestId>,
    ) -> bool {
        match request {
            Some(id) => self.view().routing.relay.requests.contains(&id),
            None => {
                self.view().relay_server_to(self.links(), destination) == Some(neighbour)
                    && self.view().detour_to(destination).is_none()
            }
        }
    }

    /// A message through the server did not reach `destination`. Returns whether the next one takes another route.
    pub(in crate::ring) fn relay_server_failed(&mut self, destination: Did, now: Now) -> bool {
        self.bypass(destination, REPORTED_MS, now)
    }

    pub(super) fn relay_server_timed_out(&mut self, destination: Did, now: Now) {
        self.bypass(destination, TIMED_OUT_MS, now);
    }

    fn bypass(&mut self, destination: Did, for_ms: u64, now: Now) -> bool {
        if self.links().to(destination).is_some()
            || self.view().routing.detours.has_search(destination, now)
        {
            return self.view().detour_to(destination).is_some();
        }
        let relay = &mut self.state().routing.relay;
        relay
            .bypassed
            .insert(destination, now.steady_ms.saturating_add(for_ms));
        if let Some(server) = relay
            .current
            .filter(|_| relay.bypassed.len() >= BYPASSED_MAX)
        {
            self.avoid_relay_server(server, now);
        }
        self.cx.routes_changed();
        true
    }

    /// Uses the ring for a while if `node`, which does not forward, is this node's server.
    pub(in crate::ring) fn avoid_relay_server(&mut self, node: Did, now: Now) {
        if self.view().routing.relay.current == Some(node) {
            self.state().routing.relay.avoided_until_ms = now.steady_ms.saturating_add(AVOIDED_MS);
            self.choose_relay_server(now);
        }
    }
}
