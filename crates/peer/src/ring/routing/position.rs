//! Collects the observations for the [decision](super::decision), and moves the node out of the ring and back.
//!
//! A dial counts as failed only if the other node answered it. An offer that gets no answer says nothing about the
//! path between the two.

use overlane_core::lane::bounds::HANDSHAKE_DEADLINE_MS;
use overlane_core::ordered::OrderedMap;
use overlane_core::ring::bounds::{CONNECT_MS, SUCCESSORS_KEPT};
use overlane_core::ring::{RequestId, RingAnswer, RingError, RingMessage, RoutingMessage};
use overlane_core::{Backoff, Did};

use super::Preference;
use super::decision::{Observations, UNLINKABLE_MIN, belongs_in_ring};
use crate::links::LinkTable;
use crate::ring::{Context, RingState, Role, Router};
use crate::{Effect, Now};

/// The time from an answer until the dial counts as failed. The driver reports that only after its last attempt.
const OPENS_WITHIN_MS: u64 = HANDSHAKE_DEADLINE_MS + 2_000;

/// How long a failure counts after the ring has stopped needing that node.
const FAILURE_KEPT_MS: u64 = 60_000;

/// How long a neighbour that is a server stays unlinkable before it is dialled by URL. A node that has reason to detach
/// has done so by then.
const DIAL_SERVER_AFTER_MS: u64 = 20_000;

/// The most dials, failures and notified holders that are tracked. Further ones are ignored.
const TRACKED_MAX: usize = 64;

/// The most unlinkable nodes that a detached node keeps probing.
const CAUSES_MAX: usize = 4;

/// The least time out of the ring, by the number of earlier departures.
const HOLD_DOWN: Backoff = Backoff::new(60_000, 3_600_000);

/// The backoff between failed probes.
const PROBES: Backoff = Backoff::new(60_000, 600_000);

/// How long a node stays in the ring after its server has refused it as a leaf.
const REFUSED_MS: u64 = 600_000;

/// The time between two notices to a holder that has yet to take over mail.
const HOLDER_NOTICE_MS: u64 = 120_000;

#[derive(Debug, Default)]
pub(super) struct Position {
    dials: OrderedMap<Did, Dial>,
    failures: OrderedMap<Did, Failure>,
    /// Whether any dial has failed since the start.
    has_failed: bool,
    departures: u32,
    stays_until_ms: u64,
    serverless_since_ms: Option<u64>,
    /// Whether a known server has been an unlinkable neighbour for [`DIAL_SERVER_AFTER_MS`].
    lacks_adjacent_server: bool,
}

/// A dial for the ring or for a probe.
#[derive(Debug)]
struct Dial {
    offer: Option<RequestId>,
    is_answered: bool,
    due_ms: u64,
}

impl Dial {
    fn note_answer(&mut self, now: Now) {
        self.is_answered = true;
        self.due_ms = self
            .due_ms
            .min(now.steady_ms.saturating_add(OPENS_WITHIN_MS));
    }
}

#[derive(Debug)]
struct Failure {
    since_ms: u64,
    until_ms: u64,
}

/// The state that decides when a detached node returns to the ring.
#[derive(Debug, Default)]
pub(in crate::ring) struct Detached {
    /// The unlinkable nodes that made it leave, in the order in which they are probed.
    causes: Vec<Did>,
    held_until_ms: u64,
    probe_ms: u64,
    failed_probes: u32,
    /// When each holder may next be told that this node has mail to hand off.
    holders: OrderedMap<Did, u64>,
}

impl Detached {
    /// The node may be on another network now, so a probe is worth making soon.
    pub(super) fn redialled(&mut self) {
        (self.probe_ms, self.failed_probes) = (self.held_until_ms, 0);
    }
}

impl Position {
    pub(super) fn linked(&mut self, role: &mut Role, peer: Did) {
        self.dials.remove(&peer);
        self.failures.remove(&peer);
        if let Some(detached) = role
            .detached_mut()
            .filter(|detached| detached.causes.contains(&peer))
        {
            detached.causes.clear();
        }
    }

    fn dial_ended(&mut self, role: &mut Role, peer: Did, is_unlinkable: bool, now: Now) {
        if self.dials.remove(&peer).is_none() {
            return;
        }
        if let Some(detached) = role.detached_mut() {
            detached.probe_ms = now
                .steady_ms
                .saturating_add(PROBES.next_ms(&mut detached.failed_probes));
            if detached.causes.first() == Some(&peer) {
                detached.causes.remove(0);
                detached.causes.extend(is_unlinkable.then_some(peer));
            }
        } else if is_unlinkable && self.failures.len() < TRACKED_MAX {
            self.has_failed = true;
            let (since_ms, until_ms) =
                (now.steady_ms, now.steady_ms.saturating_add(FAILURE_KEPT_MS));
            self.failures
                .entry(peer)
                .or_insert(Failure { since_ms, until_ms });
        }
    }
}

impl RingState {
    pub(crate) fn is_detached(&self) -> bool {
        matches!(self.role, Role::Detached { .. })
    }

    /// The successors and the predecessor.
    pub(super) fn adjacent(&self) -> Vec<Did> {
        let Some(members) = self.role.chord().map(|ring| ring.members()) else {
            return Vec::new();
        };
        let mut adjacent = members.successors().to_vec();
        adjacent.extend(
            members
                .predecessor()
                .filter(|node| !members.successors().contains(node)),
        );
        adjacent
    }

    pub(super) fn has_link_failures(&self) -> bool {
        self.is_detached() || !self.routing.position.failures.is_empty()
    }

    /// Whether so many links are missing that routes which start here are likely to end.
    pub(super) fn is_poorly_linked(&self) -> bool {
        let is_missing = |node: &&Did| !self.linked.contains(node);
        !self.routing.position.failures.is_empty()
            && self.adjacent().iter().filter(is_missing).count() >= UNLINKABLE_MIN
    }

    /// Records the request that carries an offer to `peer`.
    pub(in crate::ring) fn note_offer(&mut self, peer: Did, request: RequestId) {
        if let Some(dial) = self.routing.position.dials.get_mut(&peer) {
            dial.offer = Some(request);
        }
    }

    /// The driver has given up a dial.
    pub(in crate::ring) fn dial_failed(&mut self, peer: Did, code: &str, now: Now) {
        let position = &mut self.routing.position;
        // The peer's own offer took precedence, which it may do at every attempt. It stands for the answer.
        if code == "link/crossed"
            && let Some(dial) = position.dials.get_mut(&peer)
        {
            return dial.note_answer(now);
        }
        let is_answered = position
            .dials
            .get(&peer)
            .is_some_and(|dial| dial.is_answered);
        position.dial_ended(
            &mut self.role,
            peer,
            is_answered && code == "link/not_opened",
            now,
        );
    }

    /// Removes a linked leaf from the neighbours and fingers, where it may still be from its time in the ring.
    pub(in crate::ring) fn forget_position_of(&mut self, leaf: Did, now: Now) {
        if let Some(ring) = self
            .role
            .chord_mut()
            .filter(|ring| ring.needs().contains(&leaf))
        {
            ring.forget(leaf, now.steady_ms);
        }
    }

    pub(crate) fn unlinkable(&self) -> Vec<Did> {
        let position = &self.routing.position;
        if let Some(detached) = self.role.detached() {
            return detached.causes.clone();
        }
        let mut adjacent = self.adjacent();
        adjacent.retain(|node| position.failures.contains_key(node));
        adjacent
    }

    pub(crate) fn seeks_server(&self) -> bool {
        let routing = &self.routing;
        routing.position.has_failed
            && (routing.position.serverless_since_ms.is_some()
                || routing.position.lacks_adjacent_server)
            && routing.servers.introduced().next().is_some()
    }

    pub(super) fn offer_answered(
        &mut self,
        id: RequestId,
        result: &Result<RingAnswer, RingError>,
        now: Now,
    ) {
        let position = &mut self.routing.position;
        let Some((&peer, dial)) = position
            .dials
            .iter_mut()
            .find(|(_, dial)| dial.offer == Some(id))
        else {
            return;
        };
        match result {
            Ok(_) => dial.note_answer(now),
            // It can use none of the offered addresses.
            Err(RingError::Declined { code, .. })
                if code.starts_with("sdp/") || code.starts_with("transport/") =>
            {
                position.dial_ended(&mut self.role, peer, true, now);
            }
            Err(_) => {}
        }
    }

    /// The linked servers that are in the ring, the configured ones first.
    pub(super) fn linked_servers(&self, links: &LinkTable) -> Vec<Did> {
        let servers = &self.routing.servers;
        let mut linked = servers.waypoints();
        linked.retain(|&node| {
            servers.preference(node) != Preference::Other
                && links.to(node).is_some()
                && !self.is_leaf_link(node)
        });
        linked
    }
}

impl<C: Context> Router<'_, C> {
    /// Asks the driver for a link, and observes whether it opens.
    pub(in crate::ring) fn dial_observed(&mut self, peer: Did, now: Now) {
        if self.view().serving.has_leaf(peer) {
            return self.state().forget_position_of(peer, now);
        }
        let routing = &mut self.state().routing;
        if routing.is_on() && routing.position.dials.len() < TRACKED_MAX {
            let due_ms = now.steady_ms.saturating_add(CONNECT_MS);
            routing.position.dials.entry(peer).or_insert(Dial {
                offer: None,
                is_answered: false,
                due_ms,
            });
            routing.review_soon(now);
        }
        self.cx.emit(Effect::Connect { peer });
    }

    /// Tells a node that this one has no position.
    pub(in crate::ring) fn send_leave(&mut self, to: Did, via: Option<Did>, now: Now) {
        let leave = RingMessage::Leave {
            predecessor: None,
            successors: Vec::new(),
        };
        self.send_control(to, (via, None), &leave, now);
    }

    /// Tells a holder that this detached node has mail for it to take over.
    pub(crate) fn notify_new_holder(&mut self, holder: Did, now: Now) {
        let Some(Detached { holders, .. }) = self.state().role.detached_mut() else {
            return;
        };
        holders.retain(|_, again_ms| *again_ms > now.steady_ms);
        if holders.len() < TRACKED_MAX && !holders.contains_key(&holder) {
            holders.insert(holder, now.steady_ms.saturating_add(HOLDER_NOTICE_MS));
            self.request_routing(holder, RoutingMessage::FormerHolder, now);
        }
    }

    /// `peer` will not serve this node as a leaf. Returns whether the node has returned to the ring for that reason.
    pub(in crate::ring) fn return_if_refused(&mut self, peer: Did, now: Now) -> bool {
        if !self.view().is_detached() || self.view().linked_servers(self.links()) != [peer] {
            return false;
        }
        self.state().routing.position.stays_until_ms = now.steady_ms.saturating_add(REFUSED_MS);
        self.review_position(now);
        true
    }

    pub(super) fn review_position(&mut self, now: Now) {
        self.update_observations(now);
        let seen = self.observations(now);
        match (seen.is_detached, belongs_in_ring(&seen)) {
            _ if !self.view().routing.is_on() => {}
            (false, false) => self.detach(now),
            (true, true) => self.return_to_ring(now),
            (true, false) => self.probe(now),
            (false, true) => {}
        }
        let needs_gateway = seen.is_detached || seen.unlinkable >= UNLINKABLE_MIN;
        if needs_gateway && seen.serverless_ms.is_some() && !self.view().is_server() {
            self.look_for_linked_server(now);
        }
        let position = &self.view().routing.position;
        let may_be_orphaned = seen.is_detached && seen.serverless_ms.is_some() && seen.links > 0;
        if may_be_orphaned
            || !position.dials.is_empty()
            || position.failures.len() >= UNLINKABLE_MIN
        {
            self.state().routing.review_soon(now);
        }
    }

    fn update_observations(&mut self, now: Now) {
        let (adjacent, is_serverless) = (
            self.view().adjacent(),
            self.view().linked_servers(self.links()).is_empty(),
        );
        let ring_state = self.state();
        let position = &mut ring_state.routing.position;
        while let Some((&peer, dial)) = position
            .dials
            .iter()
            .find(|(_, dial)| dial.due_ms <= now.steady_ms)
        {
            let is_answered = dial.is_answered;
            position.dial_ended(&mut ring_state.role, peer, is_answered, now);
        }
        position.failures.retain(|peer, failure| {
            if adjacent.contains(peer) {
                failure.until_ms = now.steady_ms.saturating_add(FAILURE_KEPT_MS);
            }
            failure.until_ms > now.steady_ms
        });
        let is_lacking = |server: Did| {
            let failure = position
                .failures
                .get(&server)
                .filter(|_| adjacent.contains(&server));
            failure.is_some_and(|failure| {
                now.steady_ms >= failure.since_ms.saturating_add(DIAL_SERVER_AFTER_MS)
            })
        };
        let mut introduced = ring_state.routing.servers.introduced();
        position.lacks_adjacent_server =
            ring_state.role.detached().is_none() && introduced.any(is_lacking);
        position.serverless_since_ms =
            is_serverless.then(|| position.serverless_since_ms.unwrap_or(now.steady_ms));
    }

    fn observations(&self, now: Now) -> Observations {
        let routing = &self.view().routing;
        let (position, options) = (&routing.position, routing.options.unwrap_or_default());
        let age_ms = |since_ms: u64| now.steady_ms.saturating_sub(since_ms);
        let adjacent = self.view().adjacent();
        let mut blocked = Vec::from_iter(
            adjacent
                .iter()
                .filter_map(|node| Some(position.failures.get(node)?.since_ms)),
        );
        blocked.sort_unstable();
        let detached = self.view().role.detached();
        Observations {
            is_detached: detached.is_some(),
            must_stay: !options.may_detach || now.steady_ms < position.stays_until_ms,
            is_dialled: routing.servers.has_dependants(),
            is_listening: routing.is_listening(),
            serverless_ms: position.serverless_since_ms.map(age_ms),
            links: self.links().iter().count(),
            unlinkable: position.failures.len(),
            blocked_ms: blocked.get(UNLINKABLE_MIN - 1).copied().map(age_ms),
            has_passed_probe: self
                .links_to_probe(now)
                .is_some_and(|missing| missing.is_empty()),
            is_cause_gone: detached.is_some_and(|detached| detached.causes.is_empty()),
        }
    }

    /// The links that this node would lack in the ring, if a probe is due.
    fn links_to_probe(&self, now: Now) -> Option<Vec<Did>> {
        let (detached, successors) = (self.view().role.detached()?, self.view().own_holders());
        let neighbours = successors
            .iter()
            .take(SUCCESSORS_KEPT)
            .copied()
            .chain(self.view().role.chord()?.node_before_leaf());
        let missing = neighbours.filter(|&node| self.links().to(node).is_none());
        (detached.probe_ms <= now.steady_ms && !successors.is_empty()).then(|| missing.collect())
    }

    /// Dials the future neighbours and then a cause of the departure, one at a time, until a dial fails.
    fn probe(&mut self, now: Now) {
        if self.view().routing.position.dials.is_empty()
            && let Some(missing) = self.links_to_probe(now)
            && let Some(&peer) = missing.first().or(self.view().unlinkable().first())
            && !self.view().was_refused_by(peer, now)
        {
            self.dial_observed(peer, now);
        }
    }

    fn detach(&mut self, now: Now) {
        let own = self.view().own;
        tracing::info!("cannot link to the ring neighbours; routing through a gateway");
        let position = &mut self.state().routing.position;
        let hold_ms = HOLD_DOWN.next_ms(&mut position.departures);
        // The DID serves as jitter, so that nodes which left together do not return together.
        let [.., high, low] = own.0;
        let jitter = u64::from(u16::from_be_bytes([high, low]));
        let held_until_ms = now.steady_ms.saturating_add(hold_ms + jitter % hold_ms);
        position.dials.clear();
        let detached = Detached {
            causes: std::mem::take(&mut position.failures)
                .into_keys()
                .take(CAUSES_MAX)
                .collect(),
            held_until_ms,
            probe_ms: held_until_ms,
            ..Detached::default()
        };
        self.cx.abandon_fetches(now);
        let leaves = self.view().leaves(self.links());
        self.become_leaf(detached, jitter, now);
        self.announce_move(leaves, now);
    }

    fn return_to_ring(&mut self, now: Now) {
        tracing::info!("returning to the ring");
        self.state().role.begin_return();
        self.announce_move(Vec::from_iter(self.links().peers()), now);
        self.become_ring_node(now);
    }

    fn announce_move(&mut self, peers: Vec<Did>, now: Now) {
        let is_in_ring = !self.view().is_detached();
        for peer in peers {
            if !self.request_routing(peer, RoutingMessage::Moved { is_in_ring }, now) {
                self.close_link_to(peer, now);
            }
        }
    }
}
