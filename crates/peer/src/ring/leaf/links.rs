//! A leaf's links: it announces its role on each, chooses a gateway, and links to other leaves.

use overlane_core::identity::Verified;
use overlane_core::ordered::OrderedMap;
use overlane_core::ring::{LeafMessage, RingAnswer, RingError, WhyUnreachable};
use overlane_core::transaction::Payload;
use overlane_core::{Class, Coded, Did};

use super::{LeafRefusal, Request, reply_of};
use crate::inbound::reorder::InboundLane;
use crate::ring::routing::Preference;
use crate::ring::{Context, RingState, Router};
use crate::{Effect, LinkId, Now};

/// Unanswered Attach requests after which a link is closed. The code is `ring/no_answer`.
const ATTACH_TRIES: u8 = 3;

/// Messages for others that wait for the reply to Attach. More are reported as congested.
const STRAYS_MAX: usize = 64;

/// A link between two leaves is closed after a whole period of this length without a message.
const IDLE_MS: u64 = 300_000;

/// The least time between two dials of one leaf. Meanwhile, messages go through the ring.
const DIAL_AGAIN_MS: u64 = 60_000;

/// The same after a failed dial. A leaf that writes to a whole fleet must decline most of it.
const DIAL_FAILED_MS: u64 = 600_000;

#[derive(Debug, Default)]
pub(super) struct LeafLinks {
    links: OrderedMap<Did, LeafLink>,
    opened: u64,
    /// Messages that a node routed here before it knew that this is a leaf.
    pub(super) strays: Vec<(LinkId, InboundLane, Verified<Payload>)>,
    /// The leaves that were dialled without result so far, and when each may be dialled again.
    dialled: OrderedMap<Did, u64>,
    idle_check_ms: Option<u64>,
}

#[derive(Debug, Clone, Copy)]
struct LeafLink {
    link: LinkId,
    order: u64,
    remote: Remote,
    /// It differs between links only on a detached node.
    preference: Preference,
    /// The link dates from the node's time in the ring. It stays while it is idle, so that a ring can form again.
    is_kept: bool,
}

/// The role of the node at the other end of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Remote {
    /// Attach is unanswered.
    Unknown { tries: u8 },
    /// A ring node that accepted this leaf.
    Ring,
    /// Another leaf.
    Leaf { used: bool },
}

impl LeafLinks {
    pub(super) fn contains(&self, peer: Did) -> bool {
        self.links.contains_key(&peer)
    }

    pub(super) fn count(&self) -> usize {
        self.links.len()
    }

    pub(super) fn is_leaf(&self, peer: Did) -> bool {
        matches!(self.remote(peer), Some(Remote::Leaf { .. }))
    }

    pub(super) fn is_attaching(&self, peer: Did) -> bool {
        matches!(self.remote(peer), Some(Remote::Unknown { .. }))
    }

    pub(super) fn keep_all(&mut self) {
        self.links.values_mut().for_each(|link| link.is_kept = true);
    }

    /// Of the preferred ring nodes, the one that accepted first. A stable choice keeps messages in order.
    pub(super) fn gateway(&self) -> Option<Did> {
        let accepted = self
            .links
            .iter()
            .filter(|(_, link)| link.remote == Remote::Ring);
        accepted
            .min_by_key(|(_, link)| (link.preference, link.order))
            .map(|(&peer, _)| peer)
    }

    /// How many links lead to ring nodes, or may.
    pub(super) fn ring_links(&self) -> usize {
        let links = self.links.keys();
        links.filter(|&&peer| !self.is_leaf(peer)).count()
    }

    pub(super) fn due_ms(&self) -> Option<u64> {
        self.idle_check_ms
    }

    /// The next hop for all unlinked nodes. Sends need not wait for the reply to Attach.
    fn uplink(&self) -> Option<Did> {
        let usable = self.links.iter().filter(|(peer, _)| !self.is_leaf(**peer));
        usable
            .min_by_key(|(_, link)| (link.preference, link.remote != Remote::Ring, link.order))
            .map(|(&peer, _)| peer)
    }

    /// Whether another node is, or is about to be, a gateway that `peer` would not replace.
    fn is_standby(&self, peer: Did) -> bool {
        let preference = self
            .links
            .get(&peer)
            .map_or(Preference::Other, |link| link.preference);
        self.links.values().any(|other| match other.remote {
            Remote::Ring => other.preference <= preference,
            Remote::Unknown { .. } => other.preference < preference,
            Remote::Leaf { .. } => false,
        })
    }

    fn remote(&self, peer: Did) -> Option<Remote> {
        self.links.get(&peer).map(|state| state.remote)
    }
}

impl RingState {
    /// Whether this leaf may link to one more node. Half of its slots stay free for gateways.
    pub(in crate::ring) fn leaf_has_slot_for(&self, peer: Did) -> bool {
        self.role
            .leaf()
            .is_some_and(|leaf| leaf.links.contains(peer) || leaf.links.count() < self.leaves_max())
    }

    pub(in crate::ring) fn leaf_dial_failed(&mut self, peer: Did, now: Now) {
        let leaf = self.role.leaf_mut();
        if let Some(at_ms) = leaf.and_then(|leaf| leaf.links.dialled.get_mut(&peer)) {
            *at_ms = now.steady_ms.saturating_add(DIAL_FAILED_MS);
        }
    }

    pub(in crate::ring) fn note_leaf_link_used(&mut self, peer: Did) {
        if let Some(leaf) = self.role.leaf_mut()
            && let Some(state) = leaf.links.links.get_mut(&peer)
            && let Remote::Leaf { used } = &mut state.remote
        {
            *used = true;
        }
    }
}

impl<C: Context> Router<'_, C> {
    /// The links of this leaf to `peer` may have changed.
    pub(in crate::ring) fn leaf_links_changed(&mut self, peer: Did, now: Now) {
        let link = self.links().to(peer);
        let ring_state = self.state();
        let Some(links) = ring_state.role.leaf_mut().map(|leaf| &mut leaf.links) else {
            return;
        };
        if links.links.get(&peer).map(|state| state.link) == link {
            return;
        }
        links.links.remove(&peer);
        if let Some(link) = link {
            links.opened += 1;
            let state = LeafLink {
                link,
                order: links.opened,
                remote: Remote::Unknown { tries: 0 },
                preference: ring_state.routing.servers.preference(peer),
                is_kept: false,
            };
            links.links.insert(peer, state);
            links.dialled.remove(&peer);
            ring_state.failures.remove(&peer);
            self.send_attach(peer, now);
            self.challenge(peer, now);
        }
        self.leaf_roles_changed(now);
    }

    /// Asks for the role of a linked node again.
    pub(super) fn attach_again(&mut self, peer: Did, now: Now) {
        if let Some(state) = self
            .state()
            .role
            .leaf_mut()
            .and_then(|leaf| leaf.links.links.get_mut(&peer))
        {
            state.remote = Remote::Unknown { tries: 0 };
            self.send_attach(peer, now);
            self.leaf_roles_changed(now);
        }
    }

    /// Chooses the gateway again, after the known servers have changed.
    pub(in crate::ring) fn rank_gateways(&mut self, now: Now) {
        let ring_state = self.state();
        for (&peer, state) in ring_state
            .role
            .leaf_mut()
            .into_iter()
            .flat_map(|leaf| &mut leaf.links.links)
        {
            state.preference = ring_state.routing.servers.preference(peer);
        }
        self.leaf_roles_changed(now);
    }

    /// Closes the oldest link that leads to no server, gateway or housemate. Returns whether there was one.
    pub(in crate::ring) fn close_spare_link(&mut self, now: Now) -> bool {
        let ring = self.view();
        let spare = ring
            .role
            .leaf()
            .into_iter()
            .flat_map(|leaf| &leaf.links.links)
            .filter(|(peer, link)| {
                link.preference == Preference::Other
                    && !ring.linked.contains(peer)
                    && !ring.routing.servers.is_housemate(**peer)
            });
        let Some((&peer, _)) = spare.min_by_key(|(_, link)| link.order) else {
            return false;
        };
        self.close_link_to(peer, now);
        true
    }

    fn send_attach(&mut self, peer: Did, now: Now) {
        let Some((leaf, ring)) = self.state().role.leaf_and_chord_mut() else {
            return;
        };
        let standby = leaf.links.is_standby(peer);
        let Some(LeafLink {
            link,
            remote: Remote::Unknown { tries },
            ..
        }) = leaf.links.links.get_mut(&peer)
        else {
            return;
        };
        *tries += 1;
        let attach = LeafMessage::Attach { standby }.to_bytes();
        if *tries <= ATTACH_TRIES
            && let Ok(id) = ring.offer(peer, attach, now.steady_ms)
        {
            leaf.requests.insert(id, Request::Attach(peer, *link));
        } else {
            self.attach_refused(peer, LeafRefusal::NoAnswer, now);
        }
    }

    pub(super) fn attach_answered(
        &mut self,
        peer: Did,
        link: LinkId,
        result: &Result<RingAnswer, RingError>,
        now: Now,
    ) {
        let Some(leaf) = self.state().role.leaf_mut() else {
            return;
        };
        let Some(state) = leaf
            .links
            .links
            .get_mut(&peer)
            .filter(|state| state.link == link)
        else {
            return;
        };
        state.remote = match (reply_of(result), LeafRefusal::of(result)) {
            (Some(LeafMessage::Accepted), _) => Remote::Ring,
            (Some(LeafMessage::AlsoLeaf), _) => {
                let at_ms = now.steady_ms.saturating_add(IDLE_MS);
                leaf.links.idle_check_ms.get_or_insert(at_ms);
                Remote::Leaf { used: true }
            }
            (_, LeafRefusal::NoAnswer) => return self.send_attach(peer, now),
            (_, refusal) => return self.attach_refused(peer, refusal, now),
        };
        leaf.refusals.remove(&peer);
        self.leaf_roles_changed(now);
    }

    /// A node that does not treat this one as a leaf would route through it, so the link must end.
    fn attach_refused(&mut self, peer: Did, refusal: LeafRefusal, now: Now) {
        if refusal != LeafRefusal::NoAnswer && self.return_if_refused(peer, now) {
            return;
        }
        if let Some(leaf) = self.state().role.leaf_mut() {
            let code = refusal.code();
            if leaf.links.gateway().is_none() {
                tracing::warn!(%peer, code, "the node does not accept this leaf");
            }
            leaf.note_refusal(peer, refusal, now);
        }
        self.close_link_to(peer, now);
    }

    /// Updates the next hop, the registration and the waiting strays.
    fn leaf_roles_changed(&mut self, now: Now) {
        let ring_state = self.state();
        let Some((leaf, ring)) = ring_state.role.leaf_and_chord_mut() else {
            return;
        };
        let uplink = leaf.links.uplink();
        let has_changed = ring_state.linked.first().copied() != uplink;
        if has_changed {
            if let Some(former) = ring_state.linked.pop_first() {
                ring.handle_unlinked(former, now.steady_ms);
            }
            if let Some(uplink) = uplink {
                ring_state.linked.insert(uplink);
                ring.handle_linked(uplink, now.steady_ms);
            }
        }
        let high_water = ring_state.linked_high_water.max(leaf.links.count());
        ring_state.linked_high_water = high_water;
        let strays = std::mem::take(&mut leaf.links.strays);
        if has_changed {
            self.cx.routes_changed();
        }
        for (link, lane, payload) in strays {
            self.take_stray_message(link, lane, payload, now);
        }
        self.refresh_registration(now);
    }

    /// A message for another node reached this leaf. A ring node sends these only until it has
    /// processed Attach, and then gets them back.
    pub(in crate::ring) fn take_stray_message(
        &mut self,
        link: LinkId,
        lane: InboundLane,
        payload: Verified<Payload>,
        now: Now,
    ) {
        let own = self.view().own;
        let Some(links) = self.state().role.leaf_mut().map(|leaf| &mut leaf.links) else {
            return;
        };
        let is_waypoint = payload.relay().destination == own;
        let why = match links.remote(lane.0).filter(|_| !is_waypoint) {
            Some(Remote::Ring) => return self.send_back(link, lane, payload, now),
            Some(Remote::Unknown { .. }) if links.strays.len() < STRAYS_MAX => {
                return links.strays.push((link, lane, payload));
            }
            Some(Remote::Unknown { .. }) => WhyUnreachable::Congested,
            _ => WhyUnreachable::NoRoute,
        };
        self.end_route(link, lane, &payload, why, now);
    }

    /// A leaf links to another leaf once it has admitted a message from it.
    pub(crate) fn note_correspondent(&mut self, payload: &Verified<Payload>, now: Now) {
        let origin = payload.origin();
        if !self.view().is_leaf() || payload.class() == Class::Control {
            return;
        }
        self.state().note_leaf_link_used(origin);
        // Outside ring messages, only a leaf asks for replies through a waypoint.
        let wanted = payload.relay().reply_via.is_some()
            && !self.view().is_detached()
            && self.links().to(origin).is_none()
            && self.view().leaf_has_slot_for(origin)
            && self.cx.accepts(origin).is_ok()
            && !self.view().was_refused_by(origin, now);
        let links_max = self.view().leaves_max();
        let Some(leaf) = self.state().role.leaf_mut().filter(|_| wanted) else {
            return;
        };
        let dialled = &mut leaf.links.dialled;
        dialled.retain(|_, at_ms| now.steady_ms < *at_ms);
        if dialled.len() + leaf.links.links.len() < links_max && !dialled.contains_key(&origin) {
            dialled.insert(origin, now.steady_ms.saturating_add(DIAL_AGAIN_MS));
            self.cx.emit(Effect::Connect { peer: origin });
        }
    }

    /// Closes idle links to other leaves.
    pub(super) fn leaf_links_timeout(&mut self, now: Now) {
        let ring_state = self.state();
        let Some(links) = ring_state.role.leaf_mut().map(|leaf| &mut leaf.links) else {
            return;
        };
        let due = links.idle_check_ms.take_if(|at_ms| *at_ms <= now.steady_ms);
        if due.is_none() {
            return;
        }
        let mut idle = Vec::new();
        for (&peer, state) in &mut links.links {
            if let Remote::Leaf { used } = &mut state.remote {
                links.idle_check_ms = Some(now.steady_ms.saturating_add(IDLE_MS));
                let is_kept = state.is_kept || ring_state.routing.servers.is_housemate(peer);
                if !std::mem::take(used) && !is_kept && !ring_state.pinned.contains(&peer) {
                    idle.push(peer);
                }
            }
        }
        for peer in idle {
            self.close_link_to(peer, now);
        }
    }
}
