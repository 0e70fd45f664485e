//! Keeps unread single transactions of the E2E class from stopping live ones.
//!
//! Both take the E2E lane, whose head waits while the application's queue is full. That slows a sender without loss, and
//! it stays so on a lane that carries no live messages. On one that may, a message that finds the queue full of messages
//! that nobody reads is refused instead.

use overlane_core::e2e::live::{LiveFrame, LiveHandshake};
use overlane_core::identity::Verified;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::ring::RingMessage;
use overlane_core::transaction::{Message, Payload};
use overlane_core::{Class, Did};

use crate::inbound::reorder::InboundLane;
use crate::{Now, Peer, PlaceId};

/// A message that the application has had for this long counts as unread.
const UNREAD_MS: u64 = 500;

#[derive(Debug, Default)]
pub(crate) struct Unread {
    /// The neighbour that brought each E2E message that the application has yet to take, and the time of its dispatch.
    dispatched: OrderedMap<PlaceId, (Did, u64)>,
    /// The neighbours whose present link has carried live traffic, for this node or through it.
    live_links: OrderedSet<Did>,
}

impl Unread {
    pub(crate) fn note_dispatched(&mut self, place: PlaceId, lane: InboundLane, now: Now) {
        if lane.1 == Class::E2e {
            self.dispatched.insert(place, (lane.0, now.steady_ms));
        }
    }

    pub(crate) fn note_taken(&mut self, place: PlaceId) {
        self.dispatched.remove(&place);
    }

    pub(super) fn forget_link(&mut self, neighbour: Did) {
        self.live_links.remove(&neighbour);
    }
}

impl Peer {
    /// Whether a verified payload is live traffic. A handshake counts only if a lane is waiting.
    pub(crate) fn is_live_traffic(&self, payload: &Verified<Payload>) -> bool {
        match payload.class() {
            Class::E2e => LiveFrame::is_claimed_by(&payload.message()),
            Class::Control if self.inbound.dispatch.waiters(Class::E2e).next().is_some() => {
                matches!(
                    payload.message(),
                    Message::Control(body) if RingMessage::from_body(body).is_ok_and(|message| LiveHandshake::is_in(&message))
                )
            }
            _ => false,
        }
    }

    /// Live traffic has come on this lane. If the E2E lane has run out of credit, a handshake is all that still can.
    pub(crate) fn note_live_traffic(&mut self, (neighbour, class): InboundLane, now: Now) {
        if self.links.to(neighbour).is_some() {
            self.live.unread.live_links.insert(neighbour);
        }
        if class == Class::Control {
            for waiter in Vec::from_iter(self.inbound.dispatch.waiters(Class::E2e)) {
                self.pump_lane((waiter, Class::E2e), now);
            }
        }
    }

    /// Whether the head of a lane, which has found no slot, must be refused.
    pub(crate) fn blocks_live(&self, (neighbour, class): InboundLane, now: Now) -> bool {
        let unread = &self.live.unread;
        if class != Class::E2e
            || !(unread.live_links.contains(&neighbour) || self.live.port.is_in_use())
        {
            return false;
        }
        // A lane without messages of its own waits for those of the others.
        let mut dispatched = unread.dispatched.values();
        let oldest = dispatched.find(|(from, _)| *from == neighbour);
        let oldest = oldest.or(unread.dispatched.values().next());
        oldest.is_some_and(|(_, since_ms)| now.steady_ms >= since_ms + UNREAD_MS)
    }
}
