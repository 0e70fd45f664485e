//! Sends ring messages as signed control transactions, and handles admitted ones.

use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::replay::Admitted;
use overlane_core::ring::bounds::REQUESTS_MAX;
use overlane_core::ring::{LeafMessage, RingAction, RingMessage};
use overlane_core::transaction::{Data, HOP_BUDGET_MAX, Message};
use overlane_core::wire::cbor::to_vec;
use overlane_core::{Coded, Did, TxId};

use super::{Context, RequestId, RingState, Router};
use crate::counters::count;
use crate::fair_share::Shares;
use crate::seal::UNASKED;
use crate::{Delivery, Now, Outgoing, Receipt, Refusal, SendError, SendId};

/// The maximum number of ring messages that wait for a lane. Each neighbour gets a fair share, so a
/// stalled one cannot block the replies to others. More are refused with `send/too_many_pending`,
/// which fails their requests. The application's sends do not count.
pub const OWN_SENDS_MAX: usize = 512;

const _: () = assert!(
    OWN_SENDS_MAX / 2 >= REQUESTS_MAX,
    "a node with one neighbour can put every request that may be open"
);

/// Marks the send ids of ring messages, whose results go to the ring.
const OWN_SEND: u64 = 1 << 63;

/// The ring messages that wait for a lane.
#[derive(Debug)]
pub(super) struct Controls {
    seed: [u8; 32],
    sent: u64,
    in_flight: OrderedMap<SendId, InFlight>,
    places: Shares,
    /// Requests whose sends failed, to be reported to the ring.
    failed: Vec<(RequestId, &'static str)>,
    /// The sends that carry a Leave message.
    leave_notices: OrderedSet<SendId>,
}

/// A ring message that waits for a lane.
#[derive(Debug, Clone, Copy)]
struct InFlight {
    request: Option<RequestId>,
    /// The neighbour whose share it is charged to; `None` if that share was used up.
    neighbour: Option<Did>,
}

impl Controls {
    pub(super) fn new(seed: [u8; 32]) -> Self {
        Self {
            seed,
            sent: 0,
            in_flight: OrderedMap::new(),
            places: Shares::new(OWN_SENDS_MAX, u64::MAX),
            failed: Vec::new(),
            leave_notices: OrderedSet::new(),
        }
    }

    /// A unique, unpredictable transaction id.
    fn name(&mut self) -> TxId {
        self.sent = self.sent.wrapping_add(1);
        let hash = blake3::keyed_hash(&self.seed, &self.sent.to_le_bytes());
        let [name @ .., _, _, _, _, _, _, _, _, _, _, _, _, _, _, _, _] = *hash.as_bytes();
        TxId(name)
    }
}

/// Whether a send id belongs to the ring.
pub(crate) fn is_own(id: SendId) -> bool {
    id.0 & OWN_SEND != 0
}

impl RingState {
    /// Takes the result of a send, and returns `true`, if it was the ring's.
    pub(crate) fn send_done(&mut self, id: SendId, result: &Result<Receipt, SendError>) -> bool {
        if !is_own(id) {
            return false;
        }
        let controls = &mut self.controls;
        controls.leave_notices.remove(&id);
        let Some(ended) = controls.in_flight.remove(&id) else {
            return true;
        };
        if let Some(neighbour) = ended.neighbour {
            controls.places.give_back(neighbour, 0);
        }
        if let (Some(request), Err(error)) = (ended.request, result) {
            controls.failed.push((request, error.code()));
        }
        true
    }

    /// Whether every Leave message is in a lane or has failed.
    pub(crate) fn leave_notices_sent(&self) -> bool {
        self.controls.leave_notices.is_empty()
    }

    /// The request that a send carries, if it is one of the ring's.
    pub(super) fn ring_request(&self, id: SendId) -> Option<RequestId> {
        self.controls.in_flight.get(&id)?.request
    }

    /// Whether an admitted message is for the ring instead of the application.
    pub(crate) fn is_for_ring(&self, delivery: &Delivery) -> bool {
        match delivery.item().message() {
            Message::Control(body) => self.role.chord().is_some() && RingMessage::is_ring(body),
            _ => false,
        }
    }
}

impl<C: Context> Router<'_, C> {
    /// Carries out the ring's next action. Returns whether there was one.
    pub(crate) fn pump(&mut self, now: Now) -> bool {
        for (request, code) in std::mem::take(&mut self.state().controls.failed) {
            if let Some(ring) = self.state().role.chord_mut() {
                ring.handle_not_sent(request, code, now.steady_ms);
            }
        }
        let Some(action) = self
            .state()
            .role
            .chord_mut()
            .and_then(|ring| ring.poll_action())
        else {
            return false;
        };
        match action {
            RingAction::Send {
                to,
                via,
                reply_via,
                message,
            } => self.send_control(to, (via, reply_via), &message, now),
            RingAction::Connect { peer } => self.dial_observed(peer, now),
            RingAction::Done { id, result } => self.ring_answered(id, result, now),
        }
        true
    }

    /// Signs a ring message and sends it through `via`. Its reply comes through `reply_via`.
    pub(super) fn send_control(
        &mut self,
        to: Did,
        (via, reply_via): (Option<Did>, Option<Did>),
        message: &RingMessage,
        now: Now,
    ) {
        let body = self.with_sequences(to, message).to_body();
        let Ok(data) = Data::parse(to_vec(&Message::Control(&body))) else {
            tracing::error!(
                kind = message.name(),
                "a ring message exceeds its size limit"
            );
            return;
        };
        let server = self.relay_server_for(to, message);
        // If a request needs a server as its waypoint, so does the reply.
        let (via, reply_via) = match message.asks().and_then(|_| {
            self.view()
                .detour_to(to)
                .or_else(|| self.view().uplink_to(self.links(), to))
                .or(server)
        }) {
            Some(waypoint) => (
                Some(waypoint),
                self.view().uplink(self.links()).or(Some(waypoint)),
            ),
            // With this node as its waypoint, a message takes the ring.
            None => (
                via.or(self
                    .view()
                    .relay_server_to(self.links(), to)
                    .map(|_| self.view().own)),
                reply_via,
            ),
        };
        // Replies then reach a detached node even before it is registered.
        let reply_via = if self.view().is_detached() {
            self.view().linked.first().copied()
        } else {
            reply_via
        };
        let mut outgoing = Outgoing::new(to, data, self.state().controls.name());
        outgoing.via = via;
        outgoing.reply_via = reply_via;
        let id = SendId(OWN_SEND | self.view().controls.sent);
        let way = self.view().route_own(self.links(), to, (via, reply_via));
        let neighbour = way.map_or(to, |(_, relay)| relay.next_hop);
        let controls = &mut self.state().controls;
        let neighbour = Some(neighbour).filter(|&of| controls.places.take(of, 0));
        let request = message.asks();
        let in_flight = InFlight { request, neighbour };
        controls.in_flight.insert(id, in_flight);
        if matches!(message, RingMessage::Leave { .. }) {
            controls.leave_notices.insert(id);
        }
        match neighbour {
            Some(_) => self.cx.begin_send(id, outgoing, now),
            None => {
                let refused = SendError::TooManyPending;
                count(&mut self.cx.counters().sends_refused, refused.code());
                self.cx.sent(id, Err(refused));
            }
        }
    }

    /// Handles an admitted ring message.
    ///
    /// # Errors
    /// A [`Refusal`], in which case no state has changed.
    pub(crate) fn take_ring_message(
        &mut self,
        delivery: Delivery,
        carrier: Did,
        now: Now,
    ) -> Result<(), Refusal> {
        let payload = Admitted::item(&delivery);
        let from = payload.origin();
        let relay = *payload.relay();
        let message = RingMessage::from_body(payload.message().body())
            .map_err(|error| Refusal::Ring(error.into()))?;
        if let RingMessage::Unreachable {
            digest,
            destination,
            why,
        } = message
        {
            return self.take_report(from, digest, destination, why, now);
        }
        if self.view().answers_challenge(from, &message) {
            return Ok(());
        }
        let via = relay.reply_via;
        match message {
            RingMessage::Ask { .. } | RingMessage::Find { .. } if self.view().is_detached() => {
                self.send_leave(from, via, now)
            }
            RingMessage::Leave { .. } => self.state().registrar_left(from, now),
            RingMessage::Pong { .. } | RingMessage::Key { .. } => self.route_worked(from, now),
            _ => {}
        }
        if let RingMessage::Offer { id, offer } = message {
            if self.cx.answer_live_open((from, via, id), &offer, now) {
                return Ok(());
            }
            if LeafMessage::is_leaf_message(&offer) {
                self.take_leaf_request((from, via, id), &offer, carrier, now);
            } else {
                self.take_offer((from, via, id), offer, carrier);
            }
            return Ok(());
        }
        if let RingMessage::Where {
            id,
            destination,
            handed_off,
        } = message
            && let Some(there) = self.view().leaf_there(id, destination, handed_off)
        {
            self.send_control(from, (via, None), &there, now);
            return Ok(());
        }
        if let RingMessage::KeyOf { id, account } = message {
            self.cx.answer_lookup((from, via, id), account, now);
            return Ok(());
        }
        if let RingMessage::Key {
            id: UNASKED,
            card: Some(card),
            ..
        } = &message
        {
            self.cx.take_daily_card(from, card, now);
            return Ok(());
        }
        let hops = HOP_BUDGET_MAX
            .saturating_sub(relay.hop_budget)
            .saturating_add(1);
        let Some(ring) = self.state().role.chord_mut() else {
            return Ok(());
        };
        ring.handle_message(from, via, hops, message, now.steady_ms)
            .map_err(Refusal::Ring)
    }
}
