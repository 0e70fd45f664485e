//! A ring node's side of the leaf role: gateway for linked leaves, and registrar for nearby DIDs.
//!
//! Invariant: leaves never take the ring's link slots. They have a limit of their own. Where they
//! share the link limit, a leaf is accepted only while several slots stay free, and is evicted when
//! ring links need them.

use overlane_core::Did;
use overlane_core::identity::Verified;
use overlane_core::ordered::OrderedMap;
use overlane_core::replay::Bound;
use overlane_core::ring::bounds::CONNECTIONS_MAX;
use overlane_core::ring::{LeafMessage, RequestId, RingMessage, is_owned};
use overlane_core::transaction::{HOP_BUDGET_MAX, Message, Payload, RelayFields};

use super::renewal::Renewals;
use super::{LeafRefusal, RingState};
use crate::driver::LinkBudget;
use crate::ring::{Context, Router, SlotKind};
use crate::{LinkId, Now};

/// How long a registration lasts unless the leaf renews it.
pub const LEAF_LEASE_MS: u64 = 90_000;

/// Registrations that a node keeps, and departed or refused leaves that it remembers. A further registration
/// is declined with `leaf/full`.
pub const LEAF_ROUTES_MAX: usize = 4_096;

/// Link slots that must stay free for a leaf to be accepted. This applies if leaves share `links.max`, and is at most a
/// quarter of that. Otherwise the leaf is declined with `leaf/full`.
const FREE_TO_ACCEPT: usize = 4;

/// With fewer free link slots, a leaf is evicted. The gap to [`FREE_TO_ACCEPT`] lets a leaf link and be refused without
/// evicting another. A standby link goes first, or else that of the newest leaf.
const FREE_TO_KEEP: usize = 2;

/// A message that has used half of its hop budget is not redirected. This ends the loop between a
/// registrar and a gateway that restarted and forgot the leaf.
const REDIRECT_BUDGET_MIN: u8 = HOP_BUDGET_MAX / 2;

/// The time between two sweeps for expired entries.
const SWEEP_MS: u64 = 5_000;

/// A new link that has shown no role for this long counts as a ring link.
const ROLE_WAIT_MS: u64 = 15_000;

const _: () = assert!(FREE_TO_KEEP < FREE_TO_ACCEPT);

/// The leaves that a ring node serves.
#[derive(Debug, Default)]
pub(in crate::ring) struct Serving {
    leaves: OrderedMap<Did, Attached>,
    /// Each linked peer's newest link that has brought an Attach, which may still await admission.
    attach_links: OrderedMap<Did, LinkId>,
    /// Leaves whose link closed, until their registrations have expired.
    departed: OrderedMap<Did, u64>,
    /// The gateway of each registered leaf, and when its lease ends.
    routes: OrderedMap<Did, (Did, u64)>,
    /// New links beyond the ring's slots whose role is unknown, and when the wait for it ends.
    pub(in crate::ring) undecided: OrderedMap<Did, u64>,
    pub(super) renewals: Renewals,
    sweep_ms: Option<u64>,
    high_water: usize,
    /// How many leaves without a gateway were refused, and when the last was.
    refusals: (u64, Option<u64>),
    /// When each of them was last refused, until it is accepted.
    refused: OrderedMap<Did, u64>,
}

#[derive(Debug, Clone, Copy)]
struct Attached {
    link: LinkId,
    standby: bool,
    /// When it was refused. It is closed if it has not left by the next sweep.
    refused_ms: Option<u64>,
}

impl Serving {
    pub(in crate::ring) fn has_leaf(&self, peer: Did) -> bool {
        self.leaves.contains_key(&peer)
    }

    pub(in crate::ring) fn leaf_count(&self) -> usize {
        self.leaves.len()
    }

    /// `link` now leads to `peer`. A new link has no role until it brings its own Attach.
    pub(in crate::ring) fn link_changed(&mut self, peer: Did, link: Option<LinkId>, now: Now) {
        if link.is_some() {
            self.renewals.hasten_for(peer, now);
        } else {
            self.attach_links.remove(&peer);
        }
        let attached = self.leaves.get(&peer);
        if attached.is_none_or(|attached| Some(attached.link) == link) {
            return;
        }
        self.leaves.remove(&peer);
        self.renewals.forget(peer);
        if self.departed.len() < LEAF_ROUTES_MAX {
            let until_ms = now.steady_ms.saturating_add(LEAF_LEASE_MS);
            self.departed.insert(peer, until_ms);
            self.sweep_later(now);
        }
    }

    /// Forgets a leaf that has become a ring node.
    pub(super) fn forget(&mut self, peer: Did) {
        self.leaves.remove(&peer);
        self.routes.remove(&peer);
        self.renewals.forget(peer);
    }

    /// The registered leaves, each with its gateway.
    pub(super) fn registered(&self) -> impl Iterator<Item = (Did, Did)> {
        self.routes
            .iter()
            .map(|(&leaf, &(gateway, _))| (leaf, gateway))
    }

    /// Forgets all leaves and registrations, and keeps the counters.
    pub(super) fn clear(&mut self) {
        *self = Self {
            high_water: self.high_water,
            refusals: self.refusals,
            ..Self::default()
        };
    }

    pub(super) fn due_ms(&self) -> Option<u64> {
        self.sweep_ms.into_iter().chain(self.renewals.next_ms).min()
    }

    fn accepted(&self) -> usize {
        let leaves = self.leaves.values();
        leaves
            .filter(|attached| attached.refused_ms.is_none())
            .count()
    }

    pub(in crate::ring) fn note_refusal(&mut self, leaf: Did, now: Now) {
        self.refusals = (self.refusals.0 + 1, Some(now.steady_ms));
        if self.refused.insert(leaf, now.steady_ms).is_none()
            && self.refused.len() <= LEAF_ROUTES_MAX
        {
            tracing::warn!(peer = %leaf, code = "leaf/full", "refused a leaf; raise leaves.max");
        }
        if self.refused.len() > LEAF_ROUTES_MAX
            && let Some((&oldest, _)) = self.refused.iter().min_by_key(|(_, at_ms)| **at_ms)
        {
            self.refused.remove(&oldest);
        }
    }

    fn sweep_later(&mut self, now: Now) {
        let at_ms = now.steady_ms.saturating_add(SWEEP_MS);
        self.sweep_ms.get_or_insert(at_ms);
    }
}

impl RingState {
    /// The limit on linked leaves. On a leaf it is half of the link limit, and a metered leaf has
    /// only the slot for its gateway.
    pub(in crate::ring) fn leaves_max(&self) -> usize {
        match self.role.leaf() {
            Some(leaf) if leaf.is_metered => 1,
            Some(_) => self.budget.links_max / 2,
            None => self.budget.leaves_max(),
        }
    }

    /// Lets a new link show its role before it costs another link its slot. Leaves that return
    /// together would otherwise evict each other, and ring links.
    pub(in crate::ring) fn await_role(&mut self, peer: Did, now: Now) {
        if !self.budget.is_shared() && self.ring_link_count() > self.unreserved_slots() {
            let until_ms = now.steady_ms.saturating_add(ROLE_WAIT_MS);
            self.serving.undecided.insert(peer, until_ms);
            self.serving.sweep_later(now);
        }
    }

    /// Whether fewer than `slots` link slots are free. A small link limit reserves a quarter at most.
    fn has_fewer_free(&self, slots: usize) -> bool {
        self.shortfall(slots) > 0
    }

    fn shortfall(&self, slots: usize) -> usize {
        let peers_max = self.budget.peers_max();
        let reserved = slots.min(peers_max.div_ceil(4));
        (self.linked.len() + self.serving.leaves.len() + reserved).saturating_sub(peers_max)
    }

    /// The number of links that occupy slots which the ring's own links may need.
    pub(in crate::ring) fn links_in_reserve(&self) -> usize {
        let connections = (self.linked.len() + FREE_TO_ACCEPT).saturating_sub(CONNECTIONS_MAX);
        self.shortfall(FREE_TO_ACCEPT).max(connections)
    }

    /// Whether `did` lies between this node and one of its neighbours, as far as it knows them.
    pub(super) fn is_next_to(&self, did: Did) -> bool {
        let Some(members) = self.role.chord().map(|ring| ring.members()) else {
            return false;
        };
        let (before, after) = (members.predecessor(), members.first());
        before.is_none_or(|before| is_owned(before, did, self.own))
            || after.is_none_or(|after| is_owned(self.own, did, after))
    }

    pub(super) fn register_leaf(
        &mut self,
        leaf: Did,
        gateway: Did,
        now: Now,
    ) -> Result<LeafMessage, LeafRefusal> {
        if gateway == leaf || !self.is_next_to(leaf) {
            self.serving.routes.remove(&leaf);
            return Err(LeafRefusal::NotResponsible);
        }
        let routes = &mut self.serving.routes;
        if routes.len() >= LEAF_ROUTES_MAX && !routes.contains_key(&leaf) {
            return Err(LeafRefusal::Full);
        }
        routes.insert(leaf, (gateway, now.steady_ms.saturating_add(LEAF_LEASE_MS)));
        self.serving.sweep_later(now);
        Ok(LeafMessage::Accepted)
    }

    /// Extends the lease of `leaf` if it registered `gateway`. Returns whether it did.
    pub(super) fn renew_leaf(&mut self, leaf: Did, gateway: Did, now: Now) -> bool {
        let route = self.serving.routes.get(&leaf);
        route.is_some_and(|route| route.0 == gateway)
            && self.register_leaf(leaf, gateway, now).is_ok()
    }

    /// Whether `leaf` is linked or registered here.
    pub(crate) fn serves(&self, leaf: Did) -> bool {
        self.serving.has_leaf(leaf) || self.gateway_of(leaf).is_some()
    }

    /// The gateway to which this node redirects messages for `destination`.
    pub(in crate::ring) fn gateway_of(&self, destination: Did) -> Option<Did> {
        let &(gateway, _) = self.serving.routes.get(&destination)?;
        let linked = self.linked.contains(&destination) || self.serving.has_leaf(destination);
        // A former registrar gets no updates, so its entry may be stale.
        (gateway != self.own && !linked && self.is_next_to(destination)).then_some(gateway)
    }

    /// Makes the gateway of a registered leaf the message's waypoint. Returns whether it did.
    pub(in crate::ring) fn redirect(&self, relay: &mut RelayFields) -> bool {
        if relay.hop_budget >= REDIRECT_BUDGET_MIN
            && let Some(gateway) = self.gateway_of(relay.destination)
        {
            (relay.destination, relay.handed_off) = (gateway, false);
            return true;
        }
        false
    }

    /// Whether `leaf` was linked here, and no newer way to it is known. A message that was
    /// redirected here must then end, or its registrar would send it back.
    pub(in crate::ring) fn has_lost(&self, leaf: Did) -> bool {
        self.serving.departed.contains_key(&leaf)
            && !self.linked.contains(&leaf)
            && !self.serving.has_leaf(leaf)
            && self.gateway_of(leaf).is_none()
    }

    /// The reply to Where, if a leaf decides the next hop.
    pub(in crate::ring) fn leaf_there(
        &self,
        id: RequestId,
        destination: Did,
        handed_off: bool,
    ) -> Option<RingMessage> {
        let next_hop = match self.gateway_of(destination) {
            Some(gateway) => Some(gateway),
            None if self.serving.has_leaf(destination) => Some(destination),
            None if handed_off && self.has_lost(destination) => None,
            None => return None,
        };
        Some(RingMessage::There {
            id,
            next_hop,
            handed_off: true,
        })
    }

    /// The limit on leaves that the user sees. A detached node reports its limit as a ring node.
    pub(crate) fn leaf_limit(&self) -> usize {
        match self.is_detached() {
            true => self.budget.leaves_max(),
            false => self.leaves_max(),
        }
    }

    pub(crate) fn set_leaves_max(&mut self, leaves_max: Option<usize>) {
        self.budget = LinkBudget::new(self.budget.links_max, leaves_max);
    }

    pub(crate) fn leaves_bound(&self) -> Option<Bound> {
        (!self.is_leaf() || self.is_detached()).then(|| Bound {
            name: "leaves.max",
            limit: self.leaf_limit() as u64,
            current: self.serving.accepted() as u64,
            high_water: self.serving.high_water as u64,
            unit: "leaves",
            at_limit: "further leaves are refused with leaf/full, and retry",
        })
    }

    pub(crate) fn leaves_refused(&self) -> (u64, Option<u64>) {
        self.serving.refusals
    }

    pub(crate) fn refused_leaves(&self) -> Vec<(Did, u64)> {
        Vec::from_iter(self.serving.refused.clone())
    }
}

impl<C: Context> Router<'_, C> {
    /// Learns a link's role from a control message. This precedes admission, so that the streams of
    /// a leaf are charged to a leaf slot from its Attach on.
    pub(crate) fn note_role(&mut self, link: LinkId, payload: &Verified<Payload>, now: Now) {
        let (Message::Control(body), Some(state)) = (payload.message(), self.links().link(link))
        else {
            return;
        };
        let (peer, slot) = (state.peer, state.slot);
        if payload.origin() != peer || slot.is_leaf() || self.view().is_leaf() {
            return;
        }
        if let Ok(RingMessage::Offer { offer, .. }) = RingMessage::from_body(body)
            && let Ok(LeafMessage::Attach { .. }) = LeafMessage::from_bytes(&offer)
        {
            if self.links().to(peer).is_some() {
                let newest = self
                    .state()
                    .serving
                    .attach_links
                    .entry(peer)
                    .or_insert(link);
                *newest = link.max(*newest);
            }
            self.cx.change_slot(link, SlotKind::Leaf);
        } else if self.state().serving.undecided.remove(&peer).is_some() {
            self.make_room(peer, now);
        }
    }

    /// Whether a newer link has replaced the one that brought an Attach. A detached node that has restarted since is
    /// in the ring again.
    pub(super) fn is_attach_outdated(&self, peer: Did) -> bool {
        self.view()
            .serving
            .attach_links
            .get(&peer)
            .is_some_and(|&link| Some(link) < self.links().to(peer))
    }

    /// Takes the link to `leaf` out of the ring, whether the leaf is accepted or not.
    pub(super) fn attach_leaf(
        &mut self,
        leaf: Did,
        standby: bool,
        now: Now,
    ) -> Result<LeafMessage, LeafRefusal> {
        let link = self.links().to(leaf).ok_or(LeafRefusal::NoAnswer)?;
        if !self.view().serving.has_leaf(leaf) {
            let mut attached = Attached {
                link,
                standby,
                refused_ms: None,
            };
            // Standby links leave half of the slots to leaves that have no other way in.
            let limit = self.view().leaves_max() / if standby { 2 } else { 1 };
            // Guests that need their links can fill the leaves' slots.
            let has_guests = self.view().ring_link_count() > self.view().unreserved_slots()
                && self.view().seated_guests() > 0;
            let is_short = (self.view().budget.is_shared() || has_guests)
                && self.view().has_fewer_free(FREE_TO_ACCEPT);
            let serving = &mut self.state().serving;
            let accepted = serving.accepted();
            if accepted < limit && !is_short {
                serving.high_water = serving.high_water.max(accepted + 1);
                serving.refused.remove(&leaf);
            } else {
                attached.refused_ms = Some(now.steady_ms);
                serving.sweep_later(now);
                if !standby {
                    serving.note_refusal(leaf, now);
                }
            }
            serving.leaves.insert(leaf, attached);
            self.state().forget_position_of(leaf, now);
            self.links_changed(leaf, now);
            if self.view().routing.is_on() {
                self.release_spare_links(now);
            }
        }
        match self.view().serving.leaves.get(&leaf) {
            Some(attached) if attached.refused_ms.is_none() => Ok(LeafMessage::Accepted),
            _ => Err(LeafRefusal::Full),
        }
    }

    /// Evicts a leaf if link slots are short: a refused one, else a standby, else the newest.
    /// Within a limit of their own, accepted leaves stay.
    pub(in crate::ring) fn evict_leaf_if_short(&mut self, now: Now) {
        if !self.view().has_fewer_free(FREE_TO_KEEP) {
            return;
        }
        let (leaves, is_shared) = (&self.view().serving.leaves, self.view().budget.is_shared());
        let leaves = leaves
            .iter()
            .filter(|(_, attached)| is_shared || attached.refused_ms.is_some());
        let victim = leaves.max_by_key(|(_, attached)| {
            (
                attached.refused_ms.is_some(),
                attached.standby,
                attached.link,
            )
        });
        if let Some((&leaf, _)) = victim {
            let evicted = &mut self.cx.counters().links_evicted;
            *evicted = evicted.saturating_add(1);
            self.close_link_to(leaf, now);
        }
    }

    pub(super) fn serving_timeout(&mut self, now: Now) {
        let (serving, now_ms) = (&mut self.state().serving, now.steady_ms);
        if serving.sweep_ms.take_if(|at_ms| *at_ms <= now_ms).is_none() {
            return;
        }
        serving.departed.retain(|_, until_ms| *until_ms > now_ms);
        serving.routes.retain(|_, route| route.1 > now_ms);
        let refused = serving.leaves.iter();
        let refused: Vec<(Did, u64)> = refused
            .filter_map(|(&leaf, attached)| Some((leaf, attached.refused_ms?)))
            .collect();
        let undecided = Vec::from_iter(serving.undecided.clone());
        if serving.departed.len() + serving.routes.len() + refused.len() + undecided.len() > 0 {
            serving.sweep_later(now);
        }
        for (peer, _) in undecided
            .into_iter()
            .filter(|&(_, until_ms)| until_ms <= now_ms)
        {
            self.state().serving.undecided.remove(&peer);
            self.make_room(peer, now);
        }
        for (leaf, refused_ms) in refused {
            if now_ms.saturating_sub(refused_ms) >= SWEEP_MS {
                self.close_link_to(leaf, now);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::ring::{Ring, RingConfig};

    use super::*;

    const NOW: Now = Now {
        wall_ms: 0,
        steady_ms: 0,
    };

    fn did(number: usize) -> Did {
        let mut did = [1; 20];
        did[..8].copy_from_slice(&(number as u64).to_be_bytes());
        Did(did)
    }

    #[test]
    fn registrations_are_bounded_and_a_full_table_still_renews() {
        let (own, gateway) = (Did([0; 20]), Did([255; 20]));
        let mut part = RingState::new(own, 0);
        part.role.join(Ring::new(own, RingConfig::new(1), 0));
        for number in 0..LEAF_ROUTES_MAX {
            assert!(part.register_leaf(did(number), gateway, NOW).is_ok());
        }
        let refused = part.register_leaf(did(LEAF_ROUTES_MAX), gateway, NOW);
        assert_eq!(refused, Err(LeafRefusal::Full));
        assert!(part.register_leaf(did(0), did(1), NOW).is_ok());
        assert_eq!(part.gateway_of(did(0)), Some(did(1)));
        assert!(part.renew_leaf(did(0), did(1), NOW));
        assert!(!part.renew_leaf(did(0), gateway, NOW), "a former gateway");
    }

    #[test]
    fn refused_leaves_are_bounded() {
        let mut serving = Serving::default();
        (0..=LEAF_ROUTES_MAX).for_each(|number| serving.note_refusal(did(number), NOW));
        assert_eq!(serving.refused.len(), LEAF_ROUTES_MAX);
    }

    #[test]
    fn departed_leaves_are_bounded() {
        let mut serving = Serving::default();
        for number in 0..2 * LEAF_ROUTES_MAX {
            let attached = Attached {
                link: LinkId(1),
                standby: false,
                refused_ms: None,
            };
            serving.leaves.insert(did(number), attached);
            serving.link_changed(did(number), None, NOW);
        }
        assert_eq!(serving.departed.len(), LEAF_ROUTES_MAX);
    }
}
