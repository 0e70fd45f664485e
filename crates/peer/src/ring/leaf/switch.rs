//! Switches a running node between the ring and the leaf protocol. Its links stay up.

use overlane_core::Did;

use super::Leaf;
use crate::Now;
use crate::ring::routing::Detached;
use crate::ring::{Context, Router, SlotKind};

/// The most registered leaves that are told of a departure. Others notice it at their next renewal.
const NOTIFIED_MAX: usize = 64;

impl<C: Context> Router<'_, C> {
    pub(in crate::ring) fn become_leaf(&mut self, detached: Detached, jitter: u64, now: Now) {
        let Some(ring) = self.state().role.chord_mut() else {
            return;
        };
        ring.detach();
        self.state().role.detach(Leaf::new(jitter), detached);
        self.state().linked.clear();
        let registered = Vec::from_iter(self.view().serving.registered().take(NOTIFIED_MAX));
        self.state().serving.clear();
        // The future gateway goes first, so that the other links attach as standbys.
        for peer in self
            .view()
            .uplink(self.links())
            .into_iter()
            .chain(self.links().peers())
        {
            self.links_changed(peer, now);
        }
        if let Some(leaf) = self.state().role.leaf_mut() {
            leaf.links.keep_all();
        }
        for (leaf, gateway) in registered {
            self.send_leave(leaf, Some(gateway), now);
        }
    }

    pub(in crate::ring) fn become_ring_node(&mut self, now: Now) {
        let leaves = self.view().leaves(self.links());
        let (Some(leaf), Some(ring)) = (
            self.state().role.finish_return(),
            self.state().role.chord_mut(),
        ) else {
            return;
        };
        ring.rejoin(now.steady_ms);
        self.state().linked.clear();
        for leaf in leaves {
            // The leaf learns of a refusal from the Attach that it sends next.
            if let Err(refusal) = self.attach_leaf(leaf, false, now) {
                tracing::debug!(%leaf, ?refusal, "cannot serve a linked leaf");
            }
        }
        for peer in self.links().peers() {
            self.links_changed(peer, now);
        }
        for (link, lane, payload) in leaf.links.strays {
            self.forward(link, lane, payload, now);
        }
    }

    /// The linked `peer` has left the ring or returned to it.
    pub(in crate::ring) fn peer_moved(&mut self, peer: Did, is_in_ring: bool, now: Now) {
        if self.view().is_leaf() {
            return self.attach_again(peer, now);
        }
        if !is_in_ring {
            return;
        }
        if let Some(link) = self.links().to(peer)
            && self
                .links()
                .link(link)
                .is_some_and(|state| state.slot.is_leaf())
        {
            self.cx.change_slot(link, SlotKind::Ring);
        }
        self.state().serving.forget(peer);
        self.links_changed(peer, now);
    }
}
