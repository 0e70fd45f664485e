//! Adapts a ring node's routes to the links that it can really open.
//!
//! Chord assumes that any two nodes can link, and NATs and firewalls break that assumption.
//!
//! - A node that cannot link to its neighbours **detaches**: it leaves the ring and uses the leaf protocol
//!   (`position`). One pure function decides that (`decision`).
//! - A node learns of other **servers**, which are nodes that accept offers by URL, from those that it has dialled
//!   (`servers`).
//! - A server tests the URLs of other servers before it introduces them (`spares`).
//! - A node behind a NAT sends through its server (`relay_server`).
//! - A route that fails is tried again with a server as its waypoint (`detours`).
//! - A request that times out behind a transfer changes no route (`backlogs`).
//! - Sustained relayed traffic opens a direct link (`direct`).
//! - A node that is short of link slots asks before it closes a link (`release`).

mod backlogs;
mod decision;
mod detours;
mod direct;
mod position;
mod relay_server;
mod release;
mod servers;
mod spares;

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;
use overlane_core::ring::{LeafMessage, RequestId, RingAnswer, RingError, RoutingMessage};

use super::leaf::reply_of;
use super::{Context, RingState, Router};
use crate::{LinkId, Now};

pub(super) use position::Detached;
pub use release::Release;
pub use servers::LinkOrigin;
pub(super) use servers::Preference;
pub use spares::{Reachability, Spares};

/// The time between reviews while any of this state is unsettled.
const REVIEW_MS: u64 = 1_000;

/// The time between reviews otherwise.
const REVIEW_RESTING_MS: u64 = 15_000;

/// What a ring node may do to adapt its routes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct RoutingOptions {
    /// Whether it leaves the ring while it cannot link to its neighbours.
    pub may_detach: bool,
    /// Whether it accepts offers over HTTP beyond loopback.
    pub is_listening: bool,
    /// Whether it links to housemates, and to nodes with which it has much relayed traffic.
    pub links_directly: bool,
}

impl Default for RoutingOptions {
    fn default() -> Self {
        Self {
            may_detach: true,
            is_listening: false,
            links_directly: true,
        }
    }
}

/// The peer's state for adaptive routing.
#[derive(Debug, Default)]
pub(super) struct Routing {
    /// `None` on a configured leaf, during a shutdown, and if the driver does not report how links were opened.
    options: Option<RoutingOptions>,
    position: position::Position,
    pub(super) servers: servers::Servers,
    spares: Spares,
    relay: relay_server::RelayServer,
    detours: detours::Detours,
    backlogs: backlogs::Backlogs,
    direct: direct::DirectLinks,
    releases: release::Releases,
    /// The ring bounds their number.
    requests: OrderedMap<RequestId, Request>,
    review_ms: u64,
}

#[derive(Debug)]
struct Request {
    to: Did,
    /// The link to that node when the request was made.
    link: Option<LinkId>,
    message: RoutingMessage,
}

impl Routing {
    pub(super) fn is_on(&self) -> bool {
        self.options.is_some()
    }

    pub(super) fn stop(&mut self) {
        self.options = None;
        self.spares.stop();
    }

    pub(super) fn due_ms(&self) -> Option<u64> {
        let review_ms = self.is_on().then_some(self.review_ms);
        [review_ms, self.spares.due_ms(), self.direct.due_ms()]
            .into_iter()
            .flatten()
            .min()
    }

    /// A node behind a reverse proxy listens on loopback, but has a URL.
    fn is_listening(&self) -> bool {
        self.options
            .is_some_and(|options| options.is_listening || self.spares.has_stated_url())
    }

    fn links_directly(&self) -> bool {
        self.options.is_some_and(|options| options.links_directly)
    }

    fn review_soon(&mut self, now: Now) {
        self.review_ms = self.review_ms.min(now.steady_ms.saturating_add(REVIEW_MS));
    }
}

impl RingState {
    pub(crate) fn adapt_routing(&mut self, options: RoutingOptions) {
        if self.role.chord().is_some() && !self.is_leaf() {
            self.routing.options = Some(options);
        }
    }

    /// A link to `peer` came up.
    pub(crate) fn routing_link_up(&mut self, peer: Did, now: Now) {
        let routing = &mut self.routing;
        routing.spares.linked(peer, now);
        if routing.is_on() {
            routing.position.linked(&mut self.role, peer);
            routing.servers.linked(peer, now);
            routing.detours.forget(peer);
            routing.releases.linked(peer);
            routing.review_soon(now);
            self.direct_link_up(peer, now);
        }
    }

    /// The last link to `peer` went down.
    pub(crate) fn routing_link_down(&mut self, peer: Did, now: Now) {
        let routing = &mut self.routing;
        routing.spares.unlinked(peer, now);
        routing.servers.unlinked(peer);
        routing.detours.forget(peer);
        routing.releases.unlinked(peer);
        routing.review_soon(now);
    }
}

impl<C: Context> Router<'_, C> {
    pub(super) fn routing_timeout(&mut self, now: Now) {
        self.review_spares(now);
        self.review_drains(now);
        if !self.view().routing.is_on() || self.view().routing.review_ms > now.steady_ms {
            return;
        }
        self.state().routing.review_ms = now.steady_ms.saturating_add(REVIEW_RESTING_MS);
        self.state().routing.detours.expire(now);
        self.state().routing.backlogs.expire(now);
        self.request_introductions(now);
        self.review_position(now);
        self.choose_relay_server(now);
        self.review_direct_links(now);
        self.review_releases(now);
    }

    /// Sends a request. Returns `false` if too many are outstanding.
    fn request_routing(&mut self, to: Did, message: RoutingMessage, now: Now) -> bool {
        let (link, ring) = (self.links().to(to), self.state().role.chord_mut());
        let Some(Ok(id)) = ring.map(|ring| ring.offer(to, message.to_bytes(), now.steady_ms))
        else {
            return false;
        };
        self.state()
            .routing
            .requests
            .insert(id, Request { to, link, message });
        true
    }

    /// Returns the reply to a request of `from`, or `None` if this node does not support it. `carrier` is the linked
    /// peer that brought it.
    pub(super) fn take_routing_request(
        &mut self,
        from: Did,
        carrier: Did,
        request: &RoutingMessage,
        now: Now,
    ) -> Option<Vec<u8>> {
        let is_on_link = from == carrier && self.links().to(from).is_some();
        let is_accepted = match *request {
            RoutingMessage::Moved { is_in_ring } if is_on_link => {
                self.peer_moved(from, is_in_ring, now);
                true
            }
            RoutingMessage::Direct => self.allow_direct_link(from, now),
            RoutingMessage::HasArrived { class, sequence } => {
                self.has_arrived(from, class, sequence)
            }
            _ if !self.view().routing.is_on() => return None,
            RoutingMessage::Introduce { is_listening } if is_on_link => {
                return Some(self.state().introduce(from, is_listening, now).to_bytes());
            }
            RoutingMessage::Release { is_refusal } if is_on_link => {
                self.allow_release(from, is_refusal, now)
            }
            RoutingMessage::IsServer if is_on_link => self.view().is_server(),
            RoutingMessage::FormerHolder => self.cx.note_former_holder(from, now),
            RoutingMessage::ReplyVia(waypoint) => self.reply_via(from, waypoint, now),
            _ => false,
        };
        Some(match is_accepted {
            true => LeafMessage::Accepted.to_bytes(),
            false => RoutingMessage::Denied.to_bytes(),
        })
    }

    /// Takes the result of any ring request. Returns whether this module made it.
    pub(super) fn routing_answered(
        &mut self,
        id: RequestId,
        result: &Result<RingAnswer, RingError>,
        now: Now,
    ) -> bool {
        self.state().offer_answered(id, result, now);
        match (result, self.state().routing.relay.take_request(id)) {
            (Err(RingError::NoAnswer { to, .. }), _)
                if self.view().routing.backlogs.is_draining(*to, now) => {}
            (Err(RingError::NoAnswer { to, .. }), true) => self.relay_server_timed_out(*to, now),
            (Err(RingError::NoAnswer { to, .. }), false) => self.route_timed_out(*to, now),
            _ => {}
        }
        if self.state().routing.spares.answered(id, result, now) {
            return true;
        }
        let Some(Request { to, link, message }) = self.state().routing.requests.remove(&id) else {
            return false;
        };
        let is_accepted = reply_of(result) == Some(LeafMessage::Accepted);
        let reply = match result {
            Ok(RingAnswer::Answered(bytes)) => RoutingMessage::from_bytes(bytes).ok(),
            _ => None,
        };
        match message {
            RoutingMessage::Direct if is_accepted => self.dial_directly(to, now),
            RoutingMessage::FormerHolder if is_accepted => self.cx.hand_off_again(now),
            _ if link != self.links().to(to) => {}
            RoutingMessage::HasArrived { class, .. } => {
                self.arrival_answered(to, class, is_accepted, now)
            }
            RoutingMessage::IsServer if is_accepted => self.found_server(to, now),
            // A node that has not accepted the change learns the role from a new link.
            RoutingMessage::Moved { .. } if !is_accepted => self.close_link_to(to, now),
            RoutingMessage::Release { is_refusal } => {
                // A node that declines or times out has not said whether it needs the link, but one that dialled by URL may.
                let is_needed = reply.is_some() || self.view().routing.servers.is_caller(to);
                self.release_answered(to, is_refusal || is_accepted || !is_needed, now);
            }
            RoutingMessage::Introduce { .. } => match result {
                Err(RingError::Declined { .. }) => self.state().routing.servers.stop_asking(to),
                _ => self.introduced(to, reply, now),
            },
            _ => {}
        }
        true
    }
}
