//! Opens a direct link once relayed traffic to a node is sustained, which takes that traffic off other nodes' lines.
//!
//! Invariant: an offer shows a node's addresses, so none is made until the destination has agreed. Configured leaves,
//! tabs never agree, and neither end links to a node whose messages it would refuse.

use overlane_core::ordered::OrderedMap;
use overlane_core::ring::RoutingMessage;
use overlane_core::ring::bounds::CONNECT_MS;
use overlane_core::{Class, Did, StreamKey};

use crate::ring::{Context, RingState, Router};
use crate::{Effect, Now};

/// Relayed traffic is sustained from this many bytes within [`WINDOW_MS`].
const SUSTAINED_BYTES: u64 = 1 << 20;

const WINDOW_MS: u64 = 60_000;

/// What a relayed message costs beyond its data.
const MESSAGE_OVERHEAD_BYTES: u64 = 1_024;

/// The least time between two requests to one destination.
const ASK_AGAIN_MS: u64 = 300_000;

/// The most destinations whose traffic is counted at once.
const COUNTED_MAX: usize = 1_024;

/// The most direct links that are being opened at once.
const OPENING_MAX: usize = 8;

/// The least time between two direct links that take the slot of another link.
const DISPLACE_AGAIN_MS: u64 = 60_000;

/// How long streams pause before they take a new link. They would otherwise overtake their relayed transactions, which
/// the destination then refuses as stale.
const DRAIN_MS: u64 = 2_000;

#[derive(Debug, Default)]
pub(super) struct DirectLinks {
    relayed: OrderedMap<Did, Relayed>,
    /// The agreed links that have yet to open, and the deadline of each.
    opening: OrderedMap<Did, u64>,
    /// The new links that streams may not take yet, and when they may.
    draining: OrderedMap<Did, u64>,
    displace_ms: u64,
}

#[derive(Debug)]
struct Relayed {
    bytes: u64,
    until_ms: u64,
}

impl RingState {
    pub(in crate::ring) fn expects_direct_link(&self, peer: Did) -> bool {
        self.routing.direct.opening.contains_key(&peer)
    }

    pub(super) fn direct_link_up(&mut self, peer: Did, now: Now) {
        let direct = &mut self.routing.direct;
        let was_relayed = direct.relayed.remove(&peer).is_some();
        if direct.opening.remove(&peer).is_some() && was_relayed {
            direct
                .draining
                .insert(peer, now.steady_ms.saturating_add(DRAIN_MS));
        }
    }

    /// Until when the streams to `destination` wait for their relayed transactions to arrive.
    pub(crate) fn drains_until_ms(&self, destination: Did) -> Option<u64> {
        self.routing.direct.draining.get(&destination).copied()
    }
}

impl<C: Context> Router<'_, C> {
    /// Counts a message of this node that takes a relay.
    pub(crate) fn note_relayed(&mut self, stream: &StreamKey, bytes: u64, now: Now) {
        let (routing, destination) = (&mut self.state().routing, stream.destination);
        routing.detours.note_used(destination, now);
        if stream.class != Class::Control && routing.is_on() {
            routing.backlogs.note_sent(destination, bytes, now);
        }
        let has_room = routing.direct.relayed.len() < COUNTED_MAX
            || routing.direct.relayed.contains_key(&destination);
        if stream.class == Class::Control || !routing.links_directly() || !has_room {
            return;
        }
        let until_ms = now.steady_ms.saturating_add(WINDOW_MS);
        let relayed = routing
            .direct
            .relayed
            .entry(destination)
            .or_insert(Relayed { bytes: 0, until_ms });
        if relayed.bytes >= SUSTAINED_BYTES {
            return;
        }
        relayed.bytes += bytes.min(SUSTAINED_BYTES) + MESSAGE_OVERHEAD_BYTES;
        if relayed.bytes >= SUSTAINED_BYTES {
            relayed.until_ms = now.steady_ms.saturating_add(ASK_AGAIN_MS);
            if self.may_link_directly(destination) {
                self.request_routing(destination, RoutingMessage::Direct, now);
            }
        }
    }

    pub(super) fn may_link_directly(&self, peer: Did) -> bool {
        self.view().routing.links_directly()
            && self.links().to(peer).is_none()
            && self.cx.accepts(peer).is_ok()
    }

    /// Reserves a slot for a direct link to `peer`, if this node agrees to one.
    pub(super) fn allow_direct_link(&mut self, peer: Did, now: Now) -> bool {
        if !self.may_link_directly(peer) || self.view().routing.direct.opening.len() >= OPENING_MAX
        {
            return false;
        }
        if !self.view().has_slot_for(peer) {
            // A ring node makes room once the link is up.
            if now.steady_ms < self.view().routing.direct.displace_ms
                || self.view().is_leaf() && !self.close_spare_link(now)
            {
                return false;
            }
            self.state().routing.direct.displace_ms =
                now.steady_ms.saturating_add(DISPLACE_AGAIN_MS);
        }
        self.state()
            .routing
            .direct
            .opening
            .insert(peer, now.steady_ms.saturating_add(CONNECT_MS));
        true
    }

    pub(super) fn dial_directly(&mut self, peer: Did, now: Now) {
        if self.allow_direct_link(peer, now) {
            self.cx.emit(Effect::Connect { peer });
        }
    }

    pub(super) fn review_direct_links(&mut self, now: Now) {
        let direct = &mut self.state().routing.direct;
        direct
            .relayed
            .retain(|_, relayed| relayed.until_ms > now.steady_ms);
        direct
            .opening
            .retain(|_, until_ms| *until_ms > now.steady_ms);
        for (destination, until_ms) in std::mem::take(&mut direct.draining) {
            if until_ms > now.steady_ms {
                self.state()
                    .routing
                    .direct
                    .draining
                    .insert(destination, until_ms);
                self.state().routing.review_soon(now);
            } else if let Some(link) = self.links().to(destination) {
                // A large message would otherwise finish on the relay's line.
                let class = Class::Application;
                let stream = StreamKey {
                    network: self.cx.network(),
                    origin: self.view().own,
                    destination,
                    class,
                };
                self.cx
                    .migrate_older((link, class), destination, &stream, now);
            }
        }
    }
}
