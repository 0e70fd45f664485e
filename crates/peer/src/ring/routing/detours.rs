//! Retries a failed route with a server as its waypoint.
//!
//! Nodes that stay in the ring without links to their neighbours leave dead ends. Every member is linked to some
//! server, however, and a route that starts there reaches it.
//!
//! Invariant: one search tries at most [`WAYPOINTS_MAX`] waypoints, and the next search for that destination starts
//! [`SEARCH_AGAIN_MS`] later at the earliest, so an offline destination costs a bounded number of messages.

use overlane_core::Did;
use overlane_core::identity::Verified;
use overlane_core::ordered::OrderedMap;
use overlane_core::ring::bounds::REQUEST_MS;
use overlane_core::ring::{Route, RoutingMessage, route};
use overlane_core::transaction::{HOP_BUDGET_MAX, Payload, RelayFields};

use crate::links::LinkTable;
use crate::ring::{Context, RingState, Router};
use crate::{LinkId, Now};

const WAYPOINTS_MAX: usize = 5;

/// A server that is linked to more other servers does not try them in turn, because that would mostly add hops.
const OTHER_SERVERS_MAX: usize = 2;

const SEARCH_AGAIN_MS: u64 = 10_000;

/// A detour ends after a whole period of this length without a message. Ending it earlier could reorder a stream.
const IDLE_MS: u64 = 60_000;

/// The most destinations with a detour. Others keep the ring's route.
const DETOURS_MAX: usize = 1_024;

#[derive(Debug, Default)]
pub(super) struct Detours(OrderedMap<Did, Detour>);

#[derive(Debug, Default)]
struct Detour {
    /// The waypoint in use, followed by those that are left to try. Empty if all have failed.
    waypoints: Vec<Did>,
    chosen_ms: u64,
    used_ms: u64,
    /// Whether the destination knows of the waypoint.
    is_announced: bool,
}

impl Detour {
    fn new(waypoints: Vec<Did>, now: Now) -> Self {
        Self {
            waypoints,
            chosen_ms: now.steady_ms,
            used_ms: now.steady_ms,
            is_announced: false,
        }
    }

    fn has_expired(&self, now: Now) -> bool {
        match self.waypoints.is_empty() {
            true => now.steady_ms >= self.chosen_ms.saturating_add(SEARCH_AGAIN_MS),
            false => now.steady_ms >= self.used_ms.saturating_add(IDLE_MS),
        }
    }
}

impl Detours {
    /// Ends the detours to or through a node whose link has changed.
    pub(super) fn forget(&mut self, node: Did) {
        self.0.retain(|destination, detour| {
            *destination != node && detour.waypoints.first() != Some(&node)
        });
    }

    pub(super) fn expire(&mut self, now: Now) {
        self.0.retain(|_, detour| !detour.has_expired(now));
    }

    /// Whether the ring's route to `destination` has failed recently.
    pub(super) fn has_search(&self, destination: Did, now: Now) -> bool {
        self.0
            .get(&destination)
            .is_some_and(|detour| !detour.has_expired(now))
    }

    pub(super) fn note_used(&mut self, destination: Did, now: Now) {
        if let Some(detour) = self.0.get_mut(&destination) {
            detour.used_ms = now.steady_ms;
        }
    }

    fn set(&mut self, destination: Did, detour: Detour) -> bool {
        let has_room = self.0.len() < DETOURS_MAX || self.0.contains_key(&destination);
        if has_room {
            self.0.insert(destination, detour);
        }
        has_room
    }
}

impl RingState {
    /// The waypoint that a failed route to `destination` has led to.
    pub(in crate::ring) fn detour_to(&self, destination: Did) -> Option<Did> {
        self.routing
            .detours
            .0
            .get(&destination)?
            .waypoints
            .first()
            .copied()
    }

    /// The server at which a poorly linked node starts its routes to `destination`.
    pub(in crate::ring) fn uplink_to(&self, links: &LinkTable, destination: Did) -> Option<Did> {
        let needs_uplink = self.is_poorly_linked() && links.to(destination).is_none();
        needs_uplink.then(|| self.uplink(links)).flatten()
    }

    /// The step that makes another server the waypoint of a member's message, because the destination may be linked only
    /// to that one. The hop budget shows how many servers have had the message, so each gets it once.
    pub(in crate::ring) fn next_server_for(
        &self,
        links: &LinkTable,
        payload: &Verified<Payload>,
        mut relay: RelayFields,
        ring_hop: Option<Did>,
    ) -> Option<(LinkId, RelayFields)> {
        let destination = payload.stream().destination;
        let is_waypoint = payload.relay().destination == self.own;
        let hops = usize::from(HOP_BUDGET_MAX.saturating_sub(payload.relay().hop_budget));
        let is_stuck = hops == 0 && ring_hop.is_none_or(|hop| hop == payload.origin());
        if !(is_waypoint || is_stuck)
            || hops >= OTHER_SERVERS_MAX
            || relay.destination != destination
            || !self.routing.is_on()
            || links.to(destination).is_some()
            || self.gateway_of(destination).is_some()
        {
            return None;
        }
        let mut servers = self.routing.servers.waypoints();
        servers.retain(|server| self.linked.contains(server) && *server != payload.origin());
        if servers.len() > OTHER_SERVERS_MAX || (hops > 0 && !servers.contains(&payload.hop())) {
            return None;
        }
        let server = servers
            .into_iter()
            .find(|server| *server != payload.hop())?;
        relay.destination = server;
        relay.next_hop = server;
        relay.handed_off = false;
        Some((links.to(server)?, relay))
    }

    /// The step to another server, for a message that the ring would return to a node that has no route for it.
    ///
    /// `arrived` has the relay fields before the ring's choice, and `chosen` those after it. The step obeys the ring's
    /// rule among fewer peers, so the route still ends.
    pub(in crate::ring) fn other_server_for(
        &self,
        links: &LinkTable,
        payload: &Verified<Payload>,
        arrived: RelayFields,
        mut chosen: RelayFields,
    ) -> Option<(LinkId, RelayFields)> {
        let is_waypoint = payload.relay().destination == self.own;
        let is_dead_end = chosen.next_hop == payload.hop() && !is_waypoint;
        if !(is_dead_end || chosen.next_hop == payload.origin())
            || !self.routing.is_on()
            || chosen.destination != arrived.destination
            || chosen.destination == chosen.next_hop
        {
            return None;
        }
        let servers = self.routing.servers.waypoints().into_iter();
        let servers = servers.filter(|server| {
            self.linked.contains(server) && ![payload.hop(), payload.origin()].contains(server)
        });
        let routed = route(
            self.own,
            &servers.collect(),
            chosen.destination,
            arrived.handed_off,
        );
        let is_across = matches!(routed, Route::Across(_));
        // An origin that has sent through a waypoint may be where the destination is registered, so it keeps the hand-off.
        if is_across && !is_dead_end {
            return None;
        }
        chosen.next_hop = routed.next_hop()?;
        chosen.handed_off = arrived.handed_off || is_across;
        Some((links.to(chosen.next_hop)?, chosen))
    }

    /// The preferred server among those that are linked.
    pub(in crate::ring) fn uplink(&self, links: &LinkTable) -> Option<Did> {
        self.linked_servers(links).first().copied()
    }
}

impl<C: Context> Router<'_, C> {
    /// A message that took the detour `failed`, or none, did not reach `destination`. Returns whether the next one takes
    /// another route.
    pub(in crate::ring) fn route_failed(
        &mut self,
        destination: Did,
        failed: Option<Did>,
        now: Now,
    ) -> bool {
        self.state().routing.relay.end_bypass(destination);
        let routing = &self.view().routing;
        if !routing.is_on() || self.links().to(destination).is_some() {
            return false;
        }
        let waypoints = match routing
            .detours
            .0
            .get(&destination)
            .filter(|detour| !detour.has_expired(now))
        {
            None => self.waypoints_to(destination),
            Some(detour) => match detour.waypoints.split_first() {
                Some((&current, rest)) if failed == Some(current) => rest.to_vec(),
                current => return current.is_some(),
            },
        };
        let has_waypoint = !waypoints.is_empty();
        self.state()
            .routing
            .detours
            .set(destination, Detour::new(waypoints, now))
            && has_waypoint
    }

    /// A request got neither an answer nor a report, either of which may have met a dead end.
    pub(super) fn route_timed_out(&mut self, destination: Did, now: Now) {
        let detour = self.view().routing.detours.0.get(&destination);
        if detour.is_none_or(|detour| now.steady_ms >= detour.chosen_ms.saturating_add(REQUEST_MS))
        {
            self.route_failed(destination, self.view().detour_to(destination), now);
        }
    }

    /// `destination` has answered a request. If that needed a detour, its other replies may need one too.
    pub(in crate::ring) fn route_worked(&mut self, destination: Did, now: Now) {
        if let Some(detour) = self.state().routing.detours.0.get_mut(&destination)
            && !detour.waypoints.is_empty()
            && !std::mem::replace(&mut detour.is_announced, true)
            && let Some(uplink) = self.view().uplink(self.links())
        {
            self.request_routing(destination, RoutingMessage::ReplyVia(uplink), now);
        }
    }

    /// Sends messages for `origin` via the waypoint that it has named.
    pub(super) fn reply_via(&mut self, origin: Did, waypoint: Did, now: Now) -> bool {
        if self.links().to(origin).is_some() || waypoint == self.view().own {
            return false;
        }
        let mut waypoints = self.waypoints_to(origin);
        waypoints.retain(|&other| other != waypoint);
        waypoints.insert(0, waypoint);
        waypoints.truncate(WAYPOINTS_MAX);
        self.state().routing.detours.set(
            origin,
            Detour {
                is_announced: true,
                ..Detour::new(waypoints, now)
            },
        )
    }

    /// The servers to try, the linked ones first. Every route of a detached node starts at its gateway already.
    fn waypoints_to(&self, destination: Did) -> Vec<Did> {
        let gateway = self.view().linked.first().filter(|_| self.view().is_leaf());
        let servers = self.view().routing.servers.waypoints().into_iter();
        let (mut linked, unlinked): (Vec<Did>, Vec<Did>) = servers
            .filter(|&server| {
                server != destination
                    && Some(&server) != gateway
                    && !self.view().is_leaf_link(server)
            })
            .partition(|&server| self.links().to(server).is_some());
        linked.extend(unlinked);
        linked.truncate(WAYPOINTS_MAX);
        linked
    }
}
