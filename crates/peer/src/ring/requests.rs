//! The user's requests to other nodes over the ring, and link offers in both directions.

use overlane_core::ordered::OrderedMap;
use overlane_core::ring::{RequestId, RingAnswer, RingError};
use overlane_core::{Coded, Did};

use super::{Context, RingState, Router};
use crate::counters::count;
use crate::{Effect, Now};

/// The maximum number of incoming offers that wait for the driver's answer. More are declined with
/// `ring/offers_full`.
pub const OFFERS_MAX: usize = 16;

/// Identifies a request until it is answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AskId(pub u64);

/// Identifies an incoming offer until it is answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OfferId(pub u64);

/// A request to another node, over the ring.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ask {
    /// Checks whether the node is reachable.
    Ping(Did),
    /// Traces the route to the node.
    Way(Did),
    /// Sends the node a signed link offer.
    Offer(Did, Vec<u8>),
}

/// Why an offer is declined before verification.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Coded)]
pub(crate) enum Declined {
    /// Too many link offers are waiting for this node's answer.
    #[code("ring/offers_full", RefusedByBound)]
    #[remedy(RETRIED)]
    OffersFull,
    /// The node has no free slot for a link that the ring does not require. Messages are routed through other nodes
    /// instead.
    #[code("ring/slots_full", RefusedByBound)]
    #[remedy = "to allow more direct links, raise `links.max` on that node"]
    SlotsFull,
}

/// The requests and offers in progress.
#[derive(Debug, Default)]
pub(super) struct Requests {
    asked: OrderedMap<RequestId, AskId>,
    offers: OrderedMap<OfferId, Requester>,
    offers_taken: u64,
}

/// The address for an answer: the requester, its reply waypoint and its request id.
pub(crate) type Requester = (Did, Option<Did>, RequestId);

impl RingState {
    /// Returns whether the offer was still waiting for this answer.
    pub(crate) fn handle_offer_answered(
        &mut self,
        offer: OfferId,
        answer: Result<Vec<u8>, &'static str>,
    ) -> bool {
        let Some((to, via, id)) = self.asks.offers.remove(&offer) else {
            return false;
        };
        if let Some(ring) = self.role.chord_mut() {
            ring.answer(to, via, id, answer.map_err(str::to_owned));
        }
        true
    }
}

impl<C: Context> Router<'_, C> {
    pub(crate) fn ask(&mut self, id: AskId, ask: Ask, now: Now) {
        let own = self.view().own;
        let (Ask::Ping(to) | Ask::Way(to) | Ask::Offer(to, _)) = &ask;
        let to = *to;
        let waypoint = self
            .view()
            .detour_to(to)
            .or_else(|| self.view().uplink_to(self.links(), to))
            .or_else(|| self.view().relay_server_to(self.links(), to));
        let first_hop = waypoint.or_else(|| self.view().leaf_first_hop(to));
        let is_offer = matches!(ask, Ask::Offer(..));
        let asked = match self.state().role.chord_mut() {
            _ if to == own => Err(RingError::ToItself { did: to }),
            None => Err(RingError::NotJoined),
            Some(ring) => match ask {
                Ask::Ping(to) => ring.ping(to, now.steady_ms),
                Ask::Way(to) => match first_hop {
                    Some(hop) => ring.trace_via(to, hop, now.steady_ms),
                    None => ring.trace(to, now.steady_ms),
                },
                Ask::Offer(to, offer) => ring.offer(to, offer, now.steady_ms),
            },
        };
        match asked {
            Ok(request) => {
                self.state().asks.asked.insert(request, id);
                if is_offer {
                    self.state().note_offer(to, request);
                }
            }
            Err(error) => {
                let result = Err(error);
                self.cx.report_answer(id, result);
            }
        }
    }

    pub(super) fn ring_answered(
        &mut self,
        request: RequestId,
        result: Result<RingAnswer, RingError>,
        now: Now,
    ) {
        if self.routing_answered(request, &result, now)
            || self.cx.key_answered(request, &result, now)
            || self.leaf_answered(request, &result, now)
            || self.cx.service_answered(request, &result, now)
        {
            return;
        }
        if let Some(id) = self.state().asks.asked.remove(&request) {
            self.cx.report_answer(id, result);
        }
    }

    /// Handles an incoming link offer, which the neighbour `by` delivered.
    pub(super) fn take_offer(&mut self, asker: Requester, bytes: Vec<u8>, by: Did) {
        let (from, via, id) = asker;
        let declined = if self.view().asks.offers.len() >= OFFERS_MAX {
            Some(Declined::OffersFull)
        } else {
            (!self.view().has_slot_for(from)).then_some(Declined::SlotsFull)
        };
        if let Some(declined) = declined {
            let code = declined.code();
            count(&mut self.cx.counters().offers_declined, code);
            if let Some(ring) = self.state().role.chord_mut() {
                ring.answer(from, via, id, Err(code.to_owned()));
            }
            return;
        }
        self.state().asks.offers_taken = self.state().asks.offers_taken.wrapping_add(1);
        let offer = OfferId(self.view().asks.offers_taken);
        self.state().asks.offers.insert(offer, asker);
        let offered = Effect::Offered {
            offer,
            from,
            by,
            bytes,
        };
        self.cx.emit(offered);
    }
}
