//! Switches a running node between the ring and the leaf protocol. Its links stay up.

use overlane_core::Did;

use super::Leaf;
use crate::ring::routing::Detached;
use crate::{Now, Peer};

/// The most registered leaves that are told of a departure. Others notice it at their next renewal.
const NOTIFIED_MAX: usize = 64;

impl Peer {
    pub(in crate::ring) fn become_leaf(&mut self, detached: Detached, jitter: u64, now: Now) {
        let Some(ring) = self.ring.role.chord_mut() else {
            return;
        };
        ring.detach();
        self.ring.role.detach(Leaf::new(jitter), detached);
        self.ring.linked.clear();
        let registered = Vec::from_iter(self.ring.serving.registered().take(NOTIFIED_MAX));
        self.ring.serving.clear();
        // The future gateway goes first, so that the other links attach as standbys.
        for peer in self.uplink().into_iter().chain(self.linked_peers()) {
            self.ring_links_changed(peer, now);
        }
        if let Some(leaf) = self.ring.role.leaf_mut() {
            leaf.links.keep_all();
        }
        for (leaf, gateway) in registered {
            self.send_leave(leaf, Some(gateway), now);
        }
    }

    pub(in crate::ring) fn become_ring_node(&mut self, now: Now) {
        let leaves = self.leaves();
        let (Some(leaf), Some(ring)) = (self.ring.role.finish_return(), self.ring.role.chord_mut())
        else {
            return;
        };
        ring.rejoin(now.steady_ms);
        self.ring.linked.clear();
        for leaf in leaves {
            // The leaf learns of a refusal from the Attach that it sends next.
            if let Err(refusal) = self.attach_leaf(leaf, false, now) {
                tracing::debug!(%leaf, ?refusal, "cannot serve a linked leaf");
            }
        }
        for peer in self.linked_peers() {
            self.ring_links_changed(peer, now);
        }
        for (link, lane, payload) in leaf.links.strays {
            self.forward(link, lane, payload, now);
        }
    }

    /// The linked `peer` has left the ring or returned to it.
    pub(in crate::ring) fn peer_moved(&mut self, peer: Did, is_in_ring: bool, now: Now) {
        if self.is_leaf() {
            return self.attach_again(peer, now);
        }
        if !is_in_ring {
            return;
        }
        if let Some(link) = self.links.to(peer)
            && let Some(leaf_slot) = self
                .links
                .link(link)
                .map(|state| state.slot)
                .filter(|slot| slot.is_leaf())
            && let Some(slot) = self.engine.claim_slot(peer)
        {
            self.engine.release_slot(leaf_slot);
            self.links.set_slot(link, slot);
        }
        self.ring.serving.forget(peer);
        self.ring_links_changed(peer, now);
    }
}
