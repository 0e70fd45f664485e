//! Admission and eviction of links when their number is limited.
//!
//! Invariant (the topology comes first): a link is never evicted if the user configured it or the
//! ring needs it, at this end or, as far as this node can tell, at the other. Some slots are
//! reserved for such links, so that other peers cannot crowd out a neighbour. This includes the
//! nearest predecessors, which have this node as a successor and would otherwise be declined
//! forever.
//!
//! Each admitted link holds the replay engine's free connection slot with the fewest streams.

use overlane_core::Did;
use overlane_core::replay::Bound;
use overlane_core::ring::bounds::{CONNECTIONS_MAX, SUCCESSORS_KEPT};
use overlane_core::ring::is_between;

use super::{Context, RingState, Router};
use crate::Now;
use crate::driver::PEERS_DEFAULT_MAX;

/// The default maximum number of linked peers.
pub const LINKS_DEFAULT_MAX: usize = PEERS_DEFAULT_MAX;

/// The number of link slots reserved for links that the ring needs.
pub const RING_RESERVE: usize = 8;

const _: () = assert!(
    RING_RESERVE >= 2 * SUCCESSORS_KEPT,
    "a place for each that this node has among its successors, and for each that has it"
);
const _: () = assert!(RING_RESERVE < LINKS_DEFAULT_MAX && LINKS_DEFAULT_MAX <= CONNECTIONS_MAX);

impl RingState {
    /// Sets the link limit, capped at the number of connection slots.
    pub(crate) fn set_links_max(&mut self, links_max: usize) {
        self.budget.links_max = links_max.min(CONNECTIONS_MAX);
    }

    /// The usage of the link limit.
    pub(crate) fn links_bound(&self) -> Bound {
        Bound {
            name: "links.max",
            limit: self.budget.links_max as u64,
            current: self.link_count() as u64,
            high_water: self.linked_high_water as u64,
            unit: "links",
            at_limit: "the oldest link that the ring does not need is closed",
        }
    }

    /// The number of unreserved link slots. With too few slots for a reserve, all are unreserved.
    pub(super) fn unreserved_slots(&self) -> usize {
        match self.budget.links_max.checked_sub(RING_RESERVE) {
            None | Some(0) => self.budget.links_max,
            Some(places) => places,
        }
    }

    pub(crate) fn pin(&mut self, peer: Did) {
        self.pinned.insert(peer);
    }

    pub(crate) fn unpin(&mut self, peer: Did) {
        self.pinned.remove(&peer);
    }

    /// Whether a link to `peer` may take a slot: an unreserved one is free, or the ring needs the
    /// link.
    pub(super) fn has_slot_for(&self, peer: Did) -> bool {
        if self.expects_direct_link(peer) {
            return true;
        }
        if self.is_leaf() {
            return self.leaf_has_slot_for(peer);
        }
        if self.linked.contains(&peer) || self.ring_link_count() < self.unreserved_slots() {
            return true;
        }
        self.is_needed(peer) || self.would_be_neighbour(peer) || self.is_shortly_before(peer)
    }

    fn is_needed(&self, peer: Did) -> bool {
        let ring = self.role.chord();
        ring.is_some_and(|ring| ring.needs().contains(&peer))
    }

    /// Whether `peer` has, or will have, this node among its successors: fewer linked peers lie
    /// between them than a node keeps successors.
    fn is_shortly_before(&self, peer: Did) -> bool {
        let between = |of: &&Did| is_between(peer, **of, self.own);
        self.role.chord().is_some() && self.linked.iter().filter(between).count() < SUCCESSORS_KEPT
    }

    fn would_be_neighbour(&self, peer: Did) -> bool {
        let Some(members) = self.role.chord().map(|ring| ring.members()) else {
            return false;
        };
        let nearer = |known: Option<Did>, between: &dyn Fn(Did) -> bool| known.is_none_or(between);
        nearer(members.first(), &|first| is_between(self.own, peer, first))
            || nearer(members.predecessor(), &|last| {
                is_between(last, peer, self.own)
            })
    }
}

impl<C: Context> Router<'_, C> {
    /// A link to `newcomer` came up. If the unreserved slots are exceeded, evicts a link that
    /// neither the ring nor the user needs: the oldest first, and the newcomer last.
    pub(super) fn make_room(&mut self, newcomer: Did, now: Now) {
        if self.view().ring_link_count() <= self.view().unreserved_slots() {
            return;
        }
        if self.view().routing.is_on() {
            return self.release_spare_links(now);
        }
        let spare = self.spare_peers().into_iter();
        if let Some(peer) = spare.min_by_key(|peer| *peer == newcomer) {
            let evicted = &mut self.cx.counters().links_evicted;
            *evicted = evicted.saturating_add(1);
            self.close_link_to(peer, now);
        }
    }

    /// The linked ring nodes that neither the ring nor the user needs, the oldest link first.
    pub(super) fn spare_peers(&self) -> Vec<Did> {
        let is_spare = |peer: &Did| {
            let is_needed = self.view().is_needed(*peer)
                || self.view().is_shortly_before(*peer)
                || self.view().pinned.contains(peer);
            !is_needed && !self.view().serving.undecided.contains_key(peer)
        };
        // A link that is closing has already given up its slot.
        let open = self.links().iter().filter(|&(link, peer)| {
            self.links().to(peer) == Some(link) && !self.view().is_leaf_link(peer)
        });
        open.map(|(_, peer)| peer).filter(is_spare).collect()
    }
}
