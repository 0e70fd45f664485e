//! Opens a direct link once relayed traffic to a node is sustained, which takes that traffic off other nodes' lines.
//!
//! Invariant: an offer shows a node's addresses, so none is made until the destination has agreed. Configured leaves
//! and tabs never agree, and neither end links to a node whose messages it would refuse.

use overlane_core::ordered::OrderedMap;
use overlane_core::ring::RoutingMessage;
use overlane_core::ring::bounds::CONNECT_MS;
use overlane_core::{Class, Did, StreamKey};

use crate::live::is_live_send;
use crate::ring::{Context, RingState, Router};
use crate::{Effect, Now, Receipt, SendId};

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

/// The longest that streams pause before they take a new link. They would otherwise overtake their relayed transactions,
/// which the destination then refuses as stale.
const DRAIN_MAX_MS: u64 = 2_000;

/// The first delay before a destination is asked again whether those have arrived. It doubles each time.
const DRAIN_BACKOFF_MS: u64 = 5;

#[derive(Debug, Default)]
pub(super) struct DirectLinks {
    relayed: OrderedMap<Did, Relayed>,
    /// The agreed links that have yet to open, and the deadline of each.
    opening: OrderedMap<Did, u64>,
    /// The new links that streams may not take yet.
    draining: OrderedMap<Did, Drain>,
    displace_ms: u64,
}

#[derive(Debug)]
struct Relayed {
    bytes: u64,
    until_ms: u64,
    /// The sequence of each stream's last relayed transaction.
    last: OrderedMap<Class, u64>,
}

/// The wait for the transactions that were relayed before a link opened.
#[derive(Debug)]
struct Drain {
    /// The sequence of each stream's last one, until the destination has confirmed it.
    awaited: OrderedMap<Class, u64>,
    /// When the destination is asked next. `None` while its answer is outstanding.
    ask_ms: Option<u64>,
    backoff_ms: u64,
    until_ms: u64,
}

impl Drain {
    fn due_ms(&self) -> u64 {
        self.ask_ms
            .map_or(self.until_ms, |ask_ms| ask_ms.min(self.until_ms))
    }
}

impl DirectLinks {
    pub(super) fn due_ms(&self) -> Option<u64> {
        self.draining.values().map(Drain::due_ms).min()
    }
}

impl RingState {
    pub(in crate::ring) fn expects_direct_link(&self, peer: Did) -> bool {
        self.routing.direct.opening.contains_key(&peer)
    }

    pub(super) fn direct_link_up(&mut self, peer: Did, now: Now) {
        let direct = &mut self.routing.direct;
        let relayed = direct.relayed.remove(&peer);
        if direct.opening.remove(&peer).is_some()
            && let Some(relayed) = relayed
        {
            let drain = Drain {
                awaited: relayed.last,
                ask_ms: Some(now.steady_ms),
                backoff_ms: DRAIN_BACKOFF_MS,
                until_ms: now.steady_ms.saturating_add(DRAIN_MAX_MS),
            };
            direct.draining.insert(peer, drain);
        }
    }

    /// Notes the next hop of a transaction of this node, which a drain may have to wait for.
    pub(in crate::ring) fn note_last_relayed(
        &mut self,
        id: SendId,
        receipt: &Receipt,
        neighbour: Did,
    ) {
        let StreamKey {
            destination, class, ..
        } = receipt.stream;
        // A live message leaves no record by which its destination could confirm it.
        if class == Class::Control || is_live_send(id) {
            return;
        }
        let direct = &mut self.routing.direct;
        if neighbour != destination {
            if let Some(relayed) = direct.relayed.get_mut(&destination) {
                let last = relayed.last.entry(class).or_default();
                *last = receipt.sequence.max(*last);
            }
        } else if let Some(drain) = direct.draining.get_mut(&destination)
            && drain.awaited.get(&class) == Some(&receipt.sequence)
        {
            // It was still queued, and has moved to the new link, where it may leave no record either.
            drain.awaited.remove(&class);
        }
    }

    /// Until when, at the latest, the streams to `destination` wait for their relayed transactions to arrive.
    pub(crate) fn drains_until_ms(&self, destination: Did) -> Option<u64> {
        let drain = self.routing.direct.draining.get(&destination)?;
        Some(drain.until_ms)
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
            .or_insert(Relayed {
                bytes: 0,
                until_ms,
                last: OrderedMap::default(),
            });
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
    }

    /// Ends the drains that are complete or overdue, and sends the questions that are due.
    pub(super) fn review_drains(&mut self, now: Now) {
        let drains = self.view().routing.direct.draining.iter();
        let due = drains.filter(|(_, drain)| drain.due_ms() <= now.steady_ms);
        for destination in Vec::from_iter(due.map(|(destination, _)| *destination)) {
            self.advance_drain(destination, now);
        }
    }

    fn advance_drain(&mut self, destination: Did, now: Now) {
        let Some(drain) = self.state().routing.direct.draining.get_mut(&destination) else {
            return;
        };
        drain.ask_ms = None;
        let awaited = drain
            .awaited
            .iter()
            .next()
            .map(|(class, sequence)| (*class, *sequence));
        if let Some((class, sequence)) = awaited
            && now.steady_ms < drain.until_ms
        {
            // If the request cannot be made, the drain ends at its deadline.
            self.request_routing(
                destination,
                RoutingMessage::HasArrived { class, sequence },
                now,
            );
            return;
        }
        self.state().routing.direct.draining.remove(&destination);
        if let Some(link) = self.links().to(destination) {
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
        self.cx.resume_streams(destination, now);
    }

    /// Whether a transaction of `origin` was admitted, or is stale by now, so that nothing is gained by waiting for it.
    pub(super) fn has_arrived(&self, origin: Did, class: Class, sequence: u64) -> bool {
        let record = self.cx.engine().receiver(&StreamKey {
            network: self.cx.network(),
            origin,
            destination: self.view().own,
            class,
        });
        record.is_some_and(|record| {
            sequence < record.window.lowest() || record.window.at(sequence).is_some()
        })
    }

    pub(super) fn arrival_answered(
        &mut self,
        destination: Did,
        class: Class,
        has_arrived: bool,
        now: Now,
    ) {
        let Some(drain) = self.state().routing.direct.draining.get_mut(&destination) else {
            return;
        };
        if has_arrived {
            drain.awaited.remove(&class);
            self.advance_drain(destination, now);
        } else {
            drain.ask_ms = Some(now.steady_ms.saturating_add(drain.backoff_ms));
            drain.backoff_ms = drain.backoff_ms.saturating_mul(2);
        }
    }
}
