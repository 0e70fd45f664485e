//! A peer's part in the ring: its control messages, forwarding, and the links that it needs.
//!
//! The algorithm is in `overlane_core::ring`. Here its messages become control transactions, which
//! are signed, paced and admitted like any other.
//!
//! [`RingState`] holds the state, including the node's [`Role`], and answers queries. [`Router`]
//! handles the inputs that send, dial or close links. It sees the rest of the node only as a
//! [`Context`].
//!
//! Invariants:
//!
//! - **A relay keeps nothing** (`forward`). A frame for another node is verified, signed for its
//!   next hop and queued, without reading or changing replay state.
//! - **A delivery failure report is accepted once** (`reports`), and only if it names the digest of
//!   a recent send.
//! - **The topology comes first** (`slots`). A link that the ring needs is never evicted for
//!   another.

mod challenge;
mod context;
mod control;
mod forward;
pub(crate) mod leaf;
pub(crate) mod neighbour;
pub(crate) mod relay_limit;
mod reports;
pub(crate) mod requests;
mod role;
pub(crate) mod routing;
mod slots;

use std::collections::BTreeSet;

use overlane_core::Did;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::ring::{RequestId, Ring, RingConfig, Route, route};

use crate::driver::LinkBudget;
use crate::links::LinkTable;
use crate::{NeighbourStatus, Now};
pub(crate) use challenge::RateLimit;
pub(crate) use context::{Context, Protocols, SlotKind};

pub use control::OWN_SENDS_MAX;
pub(crate) use control::is_own;
pub use forward::FORWARDED_MAX;
pub(crate) use forward::sign_for_other_hop;
pub use leaf::{LEAF_LEASE_MS, LEAF_ROUTES_MAX, LeafStatus};
pub use reports::{RECENT_CHUNKS_MAX, RECENT_MAX, REPORTS};
pub(crate) use requests::Requester;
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

/// The routing state of a node. Its methods affect nothing outside it; [`Router`] has those that do.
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
    fn route(&self, destination: Did, handed_off: bool) -> Route {
        if self.is_off_ring_link(destination) {
            return Route::On(destination);
        }
        route(self.own, &self.linked, destination, handed_off)
    }

    pub(crate) fn neighbours(&self) -> Vec<NeighbourStatus> {
        let Some(ring) = self.role.chord() else {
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
            next_hop: self.route_to(did).next_hop(),
            error: self.failures.get(&did).copied(),
        };
        ring.needs().into_iter().map(status).collect()
    }

    /// The first step to `destination`, or to its gateway if it is a leaf that is registered here.
    pub(crate) fn route_to(&self, destination: Did) -> Route {
        let gateway = self.gateway_of(destination);
        self.route(gateway.unwrap_or(destination), false)
    }

    pub(crate) fn join(&mut self, seed: [u8; 32], now: Now, prepare: impl FnOnce(Ring) -> Ring) {
        let mut ring = prepare(Ring::new(self.own, config_of(seed), now.steady_ms));
        for &peer in &self.linked {
            ring.handle_linked(peer, now.steady_ms);
        }
        self.role.join(ring);
        self.seed_ids(seed);
    }

    fn seed_ids(&mut self, seed: [u8; 32]) {
        self.controls = Controls::new(seed);
        self.challenges = Challenges::new(&seed);
    }

    pub(crate) fn leave(&mut self) {
        self.routing.stop();
        if let Some(ring) = self.role.chord_mut() {
            ring.leave();
        }
    }

    pub(crate) fn handle_connect_failed(&mut self, peer: Did, code: &'static str, now: Now) {
        self.note_failure(peer, code);
        self.dial_failed(peer, code, now);
        self.leaf_dial_failed(peer, now);
        if let Some(ring) = self.role.chord_mut() {
            ring.handle_connect_failed(peer, now.steady_ms);
        }
    }

    pub(crate) fn note_backlog(&mut self, remote: Did, now: Now) {
        if let Some(ring) = self.role.chord_mut() {
            ring.handle_backlog(remote, now.steady_ms);
        }
    }

    pub(crate) fn due_ms(&self) -> Option<u64> {
        let due = [
            self.role.chord()?.poll_timeout(),
            self.leaf_due_ms(),
            self.routing.due_ms(),
        ];
        due.into_iter().flatten().min()
    }
}

fn config_of(seed: [u8; 32]) -> RingConfig {
    let [a, b, c, d, e, f, g, h, ..] = seed;
    RingConfig::new(u64::from_le_bytes([a, b, c, d, e, f, g, h]))
}

/// Handles routing inputs, and acts on the rest of the node through a [`Context`].
pub(crate) struct Router<'a, C> {
    cx: &'a mut C,
}

impl<'a, C: Context> Router<'a, C> {
    pub(crate) fn new(cx: &'a mut C) -> Self {
        Self { cx }
    }

    fn state(&mut self) -> &mut RingState {
        self.cx.state_and_links().0
    }

    fn view(&self) -> &RingState {
        self.cx.view()
    }

    fn links(&self) -> &LinkTable {
        self.cx.links()
    }

    /// The links to `peer` may have changed.
    pub(crate) fn links_changed(&mut self, peer: Did, now: Now) {
        self.cx.routes_changed();
        if self.view().is_leaf() {
            return self.leaf_links_changed(peer, now);
        }
        let link = self.links().to(peer);
        let ring_state = self.state();
        ring_state.serving.link_changed(peer, link, now);
        let carries = link.is_some() && !ring_state.serving.has_leaf(peer);
        let changed = if carries {
            let changed = ring_state.linked.insert(peer);
            if changed {
                ring_state.await_role(peer, now);
            }
            let high_water = ring_state.linked_high_water.max(ring_state.link_count());
            ring_state.linked_high_water = high_water;
            changed
        } else {
            ring_state.serving.undecided.remove(&peer);
            ring_state.linked.remove(&peer)
        };
        let Some(ring) = ring_state.role.chord_mut().filter(|_| changed) else {
            return;
        };
        if carries {
            ring_state.failures.remove(&peer);
            ring.handle_linked(peer, now.steady_ms);
            self.make_room(peer, now);
            self.evict_leaf_if_short(now);
            self.challenge(peer, now);
        } else {
            ring.handle_unlinked(peer, now.steady_ms);
        }
    }

    pub(crate) fn timeout(&mut self, now: Now) {
        if let Some(ring) = self.state().role.chord_mut() {
            ring.handle_timeout(now.steady_ms);
        }
        self.leaf_timeout(now);
        self.routing_timeout(now);
    }
}
