//! A peer's part in the ring: its control messages, forwarding, and the links that it needs.
//!
//! The algorithm is in `overlane_core::ring`. Here its messages become control transactions, which
//! are signed, paced and admitted like any other. Invariants:
//!
//! - **A relay keeps nothing** (`forward`). A frame for another node is verified, signed for its
//!   next hop and queued, without reading or changing replay state.
//! - **A delivery failure report is accepted once** (`reports`), and only if it names the digest of
//!   a recent send.
//! - **The topology comes first** (`slots`). A link that the ring needs is never evicted for
//!   another.

mod challenge;
mod control;
mod forward;
mod leaf;
pub(crate) mod neighbour;
pub(crate) mod relay_limit;
mod reports;
mod requests;
mod role;
pub(crate) mod routing;
mod slots;

use std::collections::BTreeSet;

use overlane_core::Did;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::ring::{RequestId, Ring, RingConfig, Route, route};

use crate::driver::LinkBudget;
use crate::{NeighbourStatus, Now, Peer};
pub(crate) use challenge::RateLimit;

pub use control::OWN_SENDS_MAX;
pub(crate) use control::is_own;
pub use forward::FORWARDED_MAX;
pub use leaf::{LEAF_LEASE_MS, LEAF_ROUTES_MAX, LeafStatus};
pub use reports::{RECENT_CHUNKS_MAX, RECENT_MAX, REPORTS};
pub use requests::{Ask, AskId, OFFERS_MAX, OfferId};
pub use slots::{LINKS_DEFAULT_MAX, RING_RESERVE};

use challenge::Challenges;
use control::Controls;
use leaf::Serving;
use relay_limit::RelayLimit;
use reports::Reports;
use requests::Requests;
use role::Role;

/// The maximum number of peers whose last link failure is remembered.
const FAILURES_MAX: usize = 64;

/// The peer's state for the ring.
#[derive(Debug)]
pub(crate) struct RingState {
    own: Did,
    /// The next hops: linked peers that are not leaves. On a leaf, only its gateway.
    linked: BTreeSet<Did>,
    linked_high_water: usize,
    role: Role,
    serving: Serving,
    routing: routing::Routing,
    controls: Controls,
    challenges: Challenges,
    asks: Requests,
    reports: Reports,
    relay_limit: RelayLimit,
    budget: LinkBudget,
    pinned: OrderedSet<Did>,
    failures: OrderedMap<Did, &'static str>,
}

impl RingState {
    pub(crate) fn new(own: Did, steady_ms: u64) -> Self {
        Self {
            own,
            linked: BTreeSet::new(),
            linked_high_water: 0,
            role: Role::Unjoined,
            serving: Serving::default(),
            routing: routing::Routing::default(),
            controls: Controls::new([0; 32]),
            challenges: Challenges::default(),
            asks: Requests::default(),
            reports: Reports::new(steady_ms),
            relay_limit: RelayLimit::default(),
            budget: LinkBudget::new(LINKS_DEFAULT_MAX, None),
            pinned: OrderedSet::new(),
            failures: OrderedMap::new(),
        }
    }

    /// The Chord state machine, once the node has joined.
    pub(crate) fn chord(&self) -> Option<&Ring> {
        self.role.chord()
    }

    /// The same, for a protocol that makes or answers ring requests of its own.
    pub(crate) fn chord_mut(&mut self) -> Option<&mut Ring> {
        self.role.chord_mut()
    }

    fn note_failure(&mut self, peer: Did, code: &'static str) {
        if self.failures.len() >= FAILURES_MAX && !self.failures.contains_key(&peer) {
            self.failures.pop_first();
        }
        self.failures.insert(peer, code);
    }

    /// Whether there is no next hop, so that no ring node can be asked.
    pub(crate) fn is_alone(&self) -> bool {
        self.linked.is_empty()
    }

    /// Where a message for `destination` goes from here.
    pub(crate) fn route(&self, destination: Did, handed_off: bool) -> Route {
        if self.is_off_ring_link(destination) {
            return Route::On(destination);
        }
        route(self.own, &self.linked, destination, handed_off)
    }
}

fn config_of(seed: [u8; 32]) -> RingConfig {
    let [a, b, c, d, e, f, g, h, ..] = seed;
    RingConfig::new(u64::from_le_bytes([a, b, c, d, e, f, g, h]))
}

impl Peer {
    // State.

    /// This node's part of the ring; `None` until it joins one.
    pub fn ring(&self) -> Option<&Ring> {
        self.ring.role.chord()
    }

    /// The peers that the ring needs but could not link to, each with the code of the last failure.
    pub fn link_failures(&self) -> impl Iterator<Item = (Did, &'static str)> {
        self.ring.failures.iter().map(|(&peer, &code)| (peer, code))
    }

    /// The neighbours that this node's ring position needs, most important first, and how each is
    /// reached.
    pub fn neighbours(&self) -> Vec<NeighbourStatus> {
        let Some(ring) = self.ring.role.chord() else {
            return Vec::new();
        };
        let members = ring.members();
        let status = |did: Did| NeighbourStatus {
            did,
            role: if members.successors().contains(&did) {
                neighbour::Role::Successor
            } else if members.predecessor() == Some(did) {
                neighbour::Role::Predecessor
            } else {
                neighbour::Role::Finger
            },
            next_hop: self.route(did).next_hop(),
            error: self.ring.failures.get(&did).copied(),
        };
        ring.needs().into_iter().map(status).collect()
    }

    /// Where a message for `destination` goes from here.
    pub fn route(&self, destination: Did) -> Route {
        let gateway = self.ring.gateway_of(destination);
        self.ring.route(gateway.unwrap_or(destination), false)
    }

    // Commands.

    /// Joins the ring: finds neighbours and fingers through the linked peers, and answers other
    /// nodes. `seed` must be random: jitter and the ids of control messages are derived from it.
    pub fn join_ring(&mut self, seed: [u8; 32], now: Now) {
        self.join_ring_with(seed, now, |ring| ring);
    }

    /// Like [`join_ring`](Self::join_ring), but passes the new ring through `prepare` first. A
    /// simulation injects faults this way.
    pub fn join_ring_with(&mut self, seed: [u8; 32], now: Now, prepare: impl FnOnce(Ring) -> Ring) {
        let mut ring = prepare(Ring::new(self.did, config_of(seed), now.steady_ms));
        for &peer in &self.ring.linked {
            ring.handle_linked(peer, now.steady_ms);
        }
        self.ring.role.join(ring);
        self.seed_ids(seed);
        self.settle(now);
    }

    fn seed_ids(&mut self, seed: [u8; 32]) {
        self.ring.controls = Controls::new(seed);
        self.ring.challenges = Challenges::new(&seed);
        self.seed_mail(&seed);
    }

    /// Leaves the ring: notifies the neighbours, and makes no more requests.
    pub fn leave_ring(&mut self, now: Now) {
        self.ring.routing.stop();
        if let Some(ring) = self.ring.role.chord_mut() {
            ring.leave();
        }
        self.settle(now);
    }

    /// Whether the notices of [`leave_ring`](Self::leave_ring) are in the neighbours' lanes, or
    /// there is no neighbour to notify.
    pub fn has_left(&self) -> bool {
        self.leave_notices_sent()
    }

    // Inputs.

    /// The link that an [`Effect::Connect`](crate::Effect::Connect) requested could not be opened.
    pub fn handle_connect_failed(&mut self, peer: Did, code: &'static str, now: Now) {
        self.ring.note_failure(peer, code);
        self.ring.dial_failed(peer, code, now);
        self.leaf_dial_failed(peer, now);
        if let Some(ring) = self.ring.role.chord_mut() {
            ring.handle_connect_failed(peer, now.steady_ms);
        }
        self.settle(now);
    }

    /// The links to `peer` may have changed.
    pub(crate) fn ring_links_changed(&mut self, peer: Did, now: Now) {
        self.outbound.strays = None;
        if self.is_leaf() {
            return self.leaf_links_changed(peer, now);
        }
        let link = self.links.to(peer);
        self.ring.serving.link_changed(peer, link, now);
        let carries = link.is_some() && !self.ring.serving.has_leaf(peer);
        let changed = if carries {
            let changed = self.ring.linked.insert(peer);
            if changed {
                self.ring.await_role(peer, now);
            }
            let high_water = self.ring.linked_high_water.max(self.ring.link_count());
            self.ring.linked_high_water = high_water;
            changed
        } else {
            self.ring.serving.undecided.remove(&peer);
            self.ring.linked.remove(&peer)
        };
        let Some(ring) = self.ring.role.chord_mut().filter(|_| changed) else {
            return;
        };
        if carries {
            self.ring.failures.remove(&peer);
            ring.handle_linked(peer, now.steady_ms);
            self.make_room(peer, now);
            self.evict_leaf_if_short(now);
            self.challenge(peer, now);
        } else {
            ring.handle_unlinked(peer, now.steady_ms);
        }
    }

    pub(crate) fn ring_timeout(&mut self, now: Now) {
        if let Some(ring) = self.ring.role.chord_mut() {
            ring.handle_timeout(now.steady_ms);
        }
        self.leaf_timeout(now);
        self.routing_timeout(now);
    }

    pub(crate) fn ring_backlog(&mut self, remote: Did, now: Now) {
        if let Some(ring) = self.ring.role.chord_mut() {
            ring.handle_backlog(remote, now.steady_ms);
        }
    }

    pub(crate) fn ring_due_ms(&self) -> Option<u64> {
        let due = [
            self.ring.role.chord()?.poll_timeout(),
            self.leaf_due_ms(),
            self.ring.routing.due_ms(),
        ];
        due.into_iter().flatten().min()
    }
}
