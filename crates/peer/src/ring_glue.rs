//! Attaches routing to the peer. Every call from [`crate::ring`] into the peer passes through here.

use std::sync::Arc;

use overlane_core::identity::{Signer, Verified};
use overlane_core::replay::{ClockReading, Engine};
use overlane_core::ring::{RequestId, RingAnswer, RingError};
use overlane_core::transaction::{Data, Message, Payload, RelayFields};
use overlane_core::{Class, Did, NetworkId, StreamKey, TransactionDigest};

use crate::inbound::dispatch::Charge;
use crate::inbound::reorder::InboundLane;
use crate::links::LinkTable;
use crate::outbound::{LaneEntry, LaneKey};
use crate::policy::PolicyRefusal;
use crate::ring::relay_limit::declined_destination;
use crate::ring::{Context, Protocols, Requester, RingState, Router, SlotKind};
use crate::services::{Inbound, SendResult, Subsystem};
use crate::trace::{Step, TraceKey};
use crate::{AskId, Counters, Effect, Event, LinkId, Now, Outgoing, Peer, Refusal, SendId};

impl Peer {
    pub(crate) fn router(&mut self) -> Router<'_, Self> {
        Router::new(self)
    }

    /// Calls [`RingState::route_own`] with the current links.
    pub(crate) fn route_own(
        &self,
        destination: Did,
        waypoints: (Option<Did>, Option<Did>),
    ) -> Option<(LinkId, RelayFields)> {
        self.ring.route_own(&self.links, destination, waypoints)
    }
}

impl Context for Peer {
    fn view(&self) -> &RingState {
        &self.ring
    }

    fn state_and_links(&mut self) -> (&mut RingState, &LinkTable) {
        (&mut self.ring, &self.links)
    }

    fn network(&self) -> NetworkId {
        self.network
    }

    fn signer(&self) -> &Arc<Signer> {
        &self.signer
    }

    fn engine(&self) -> &Engine<Verified<Payload>> {
        &self.engine
    }

    fn handle_clock_reading(&mut self, origin: Did, reading: ClockReading, now: Now) {
        if self.engine.handle_clock_reading(origin, reading) {
            self.mail_service(now).save_clock_reading(origin, reading);
        }
    }

    fn accepts(&self, sender: Did) -> Result<(), PolicyRefusal> {
        Peer::accepts(self, sender)
    }

    fn links(&self) -> &LinkTable {
        &self.links
    }

    fn close_link(&mut self, link: LinkId) {
        self.effects.push_back(Effect::Close { link });
        self.links.gone(link);
    }

    fn change_slot(&mut self, link: LinkId, kind: SlotKind) {
        let Some(state) = self.links.link(link) else {
            return;
        };
        let claimed = match kind {
            SlotKind::Ring => self.engine.claim_slot(state.peer),
            SlotKind::Leaf => self.engine.claim_leaf_slot(state.peer),
        };
        if let Some(slot) = claimed {
            self.engine.release_slot(state.slot);
            self.links.set_slot(link, slot);
        }
    }

    fn begin_send(&mut self, id: SendId, outgoing: Outgoing, now: Now) {
        Peer::begin_send(self, id, outgoing, now);
    }

    fn sent(&mut self, id: SendId, result: SendResult) {
        Peer::sent(self, id, result);
    }

    fn send_notice(&mut self, to: Did, data: Data, now: Now) {
        self.send_own(&RelaySubsystem, to, data, now);
    }

    fn sends_to(&self, destination: Did) -> bool {
        self.outbound.sends_to(destination)
    }

    fn forwarded(&self, lane: LaneKey) -> usize {
        self.outbound.forwarded(lane)
    }

    fn queue(&mut self, lane: LaneKey, entry: LaneEntry, now: Now) {
        self.outbound.queue(lane, entry);
        self.pump_out_lane(lane, now);
    }

    fn migrate_older(&mut self, lane: LaneKey, neighbour: Did, stream: &StreamKey, now: Now) {
        Peer::migrate_older(self, lane, neighbour, stream, now);
        self.pump_out_lane(lane, now);
    }

    fn resume_streams(&mut self, destination: Did, now: Now) {
        for class in Class::ALL {
            self.reserve((destination, class), now);
        }
    }

    fn routes_changed(&mut self) {
        self.outbound.strays = None;
    }

    fn emit(&mut self, effect: Effect) {
        self.effects.push_back(effect);
    }

    fn notify(&mut self, event: Event) {
        Peer::emit(self, event);
    }

    fn refuse(&mut self, link: LinkId, lane: InboundLane, refusal: Refusal) {
        Peer::refuse(self, link, lane, refusal);
    }

    fn counters(&mut self) -> &mut Counters {
        &mut self.counters
    }

    fn note_step(&mut self, of: TraceKey, step: Step, now: Now) {
        Peer::note_step(self, of, step, now);
    }

    fn note_later(&mut self, digest: TransactionDigest, step: Step, now: Now) {
        Peer::note_later(self, digest, step, now);
    }
}

impl Protocols for Peer {
    fn answer_lookup(&mut self, requester: Requester, account: Did, now: Now) {
        Peer::answer_lookup(self, requester, account, now);
    }

    fn answer_live_open(&mut self, requester: Requester, offer: &[u8], now: Now) -> bool {
        self.take_live_open(requester, offer, now) || self.take_stream_open(requester, offer, now)
    }

    fn take_daily_card(&mut self, from: Did, card: &[u8], now: Now) {
        Peer::take_daily_card(self, from, card, false, now);
    }

    fn key_answered(
        &mut self,
        request: RequestId,
        result: &Result<RingAnswer, RingError>,
        now: Now,
    ) -> bool {
        Peer::key_answered(self, request, result, now)
    }

    fn service_answered(
        &mut self,
        request: RequestId,
        result: &Result<RingAnswer, RingError>,
        now: Now,
    ) -> bool {
        self.mail_service(now).chain_answered(request, result)
            || self.reference_ping_done(request, result.is_ok(), now)
            || self.live_answered(request, result, now)
            || self.stream_answered(request, result, now)
    }

    fn report_answer(&mut self, id: AskId, result: Result<RingAnswer, RingError>) {
        if !self.services.delivery.take_pong(id, result.is_ok()) {
            self.effects.push_back(Effect::Asked { id, result });
        }
    }

    fn probe_destination(&mut self, stream: &StreamKey, now: Now) -> bool {
        self.delivery_service(now).check_route(stream)
    }

    fn mail_unreachable(&mut self, digest: &TransactionDigest, now: Now) -> bool {
        self.mail_service(now).mail_unreachable(digest)
    }

    fn note_former_holder(&mut self, node: Did, now: Now) -> bool {
        self.mail_service(now).note_former_holder(node)
    }

    fn hand_off_again(&mut self, now: Now) {
        self.mail_service(now).hand_off_again();
    }

    fn abandon_fetches(&mut self, now: Now) {
        self.mail_service(now).abandon_fetches();
    }
}

/// Attaches relay notices to the peer.
#[derive(Debug)]
pub(crate) struct RelaySubsystem;

impl Subsystem for RelaySubsystem {
    fn claims(&self, _: &Peer, message: &Message<'_>) -> bool {
        declined_destination(message).is_some()
    }

    fn receive(&self, peer: &mut Peer, inbound: Inbound, now: Now) {
        peer.router()
            .take_relay_notice(inbound.delivery.item(), now);
        peer.free_slot(inbound.lane, Charge::Service, now);
    }

    fn settle(&self, peer: &mut Peer, now: Now) -> bool {
        peer.router().send_relay_notice(now)
    }
}
