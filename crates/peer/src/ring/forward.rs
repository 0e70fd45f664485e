//! Forwarding: a message for another node gets a new hop proof and joins its next hop's lane.
//!
//! Invariants:
//!
//! - **A relay keeps nothing.** A forwarded message is verified like an admitted one, but no replay
//!   state is read, charged or changed for it.
//! - **No hop waits for another.** If the next hop's lane is full, the message is dropped and
//!   reported to its origin. The inbound lane continues.

use std::sync::Arc;

use bytes::Bytes;
use overlane_core::identity::{Life, Signer, Verified};
use overlane_core::ring::{Route, WhyUnreachable, is_progress};
use overlane_core::transaction::{
    HOP_BUDGET_MAX, PROOF_TTL_DEFAULT_MS, Payload, PendingPayload, RelayFields, SignError,
    VerifyError,
};
use overlane_core::{Class, Coded, Did};

use super::reports::Undelivered;
use super::{Context, RingState, Router};
use crate::counters::count;
use crate::inbound::reorder::InboundLane;
use crate::links::LinkTable;
use crate::outbound::{Deferred, FORWARDED, LaneEntry, RouteInput};
use crate::trace::{Step, trace_key, trace_key_in};
use crate::{LinkId, Now, Receipt, Refusal};

/// The maximum number of forwarded messages that wait for one lane. More are dropped with
/// `route/congested`. Messages that move here from another lane are exempt.
pub const FORWARDED_MAX: usize = 64;

impl RingState {
    /// Checks that a verified payload's route allows admitting or forwarding it.
    pub(crate) fn check_route(&self, payload: &Verified<Payload>) -> Result<(), Refusal> {
        let destination = payload.stream().destination;
        let relay = payload.relay();
        if destination == self.own {
            return Ok(());
        }
        if relay.destination == self.own && relay.hop_budget <= 1 {
            return Err(Refusal::WrongDestination { destination });
        }
        // A later hop may be a tab, which would close its link to the node that forwarded this.
        if payload.transaction().proof().is_in_run() {
            return Err(VerifyError::MISPLACED_RUN.into());
        }
        if relay.destination != self.own && !is_progress(payload.hop(), self.own, relay) {
            return Err(Refusal::NoProgress { destination });
        }
        Ok(())
    }

    /// The link and relay fields for a transaction that this node sends or retransmits.
    pub(crate) fn route_own(
        &self,
        links: &LinkTable,
        destination: Did,
        (via, reply_via): (Option<Did>, Option<Did>),
    ) -> Option<(LinkId, RelayFields)> {
        // If this node is the waypoint, routing starts here, and not at its server.
        let may_take_server = via.is_none();
        let via = via.filter(|&via| via != self.own);
        let via = via.or_else(|| {
            self.detour_to(destination)
                .or_else(|| self.uplink_to(links, destination))
                .or_else(|| {
                    self.relay_server_to(links, destination)
                        .filter(|_| may_take_server)
                })
        });
        let (via, reply_via) = match (self.is_off_ring_link(destination), self.is_leaf()) {
            (true, _) => (None, None),
            // Replies and reports then reach a leaf even before it is registered.
            (false, true) if !self.is_detached() => (via, self.linked.first().copied()),
            // Leaves and tabs would take a reply waypoint in other messages as an invitation to dial.
            (false, _) => (via, reply_via),
        };
        let toward = via.unwrap_or(destination);
        let relay = RelayFields {
            next_hop: toward,
            destination: toward,
            hop_budget: HOP_BUDGET_MAX,
            handed_off: false,
            reply_via,
        };
        let way = self.next_hop(links, RouteInput::own(relay));
        way.filter(|way| self.may_reach(destination, way.1.next_hop))
    }

    /// The link and relay fields for a queued message, given the current links.
    pub(crate) fn reroute(
        &self,
        links: &LinkTable,
        entry: &LaneEntry,
    ) -> Option<(LinkId, RelayFields)> {
        let (route, stream) = (entry.route, &entry.receipt.stream);
        if route.relay.hop_budget == HOP_BUDGET_MAX
            && !super::is_own(entry.id)
            && self.has_chosen_route(route.relay.destination, stream.destination)
        {
            return self.route_own(links, stream.destination, (None, route.relay.reply_via));
        }
        let way = self.next_hop(links, route);
        way.filter(|way| self.may_reach(route.relay.destination, way.1.next_hop))
    }

    /// A node outside any ring knows no relays.
    fn may_reach(&self, destination: Did, next_hop: Did) -> bool {
        self.role.chord().is_some() || next_hop == destination
    }

    fn next_hop(
        &self,
        links: &LinkTable,
        RouteInput { mut relay, around }: RouteInput,
    ) -> Option<(LinkId, RelayFields)> {
        let is_redirected = self.redirect(&mut relay);
        if (is_redirected || relay.hop_budget == HOP_BUDGET_MAX)
            && let Some(uplink) = self.uplink_to(links, relay.destination)
        {
            // The route starts here and has its waypoint already, so the step to the server is its hand-off.
            (relay.next_hop, relay.handed_off) = (uplink, true);
            return Some((links.to(uplink)?, relay));
        }
        let around = around.filter(|_| !self.is_off_ring_link(relay.destination));
        let routed = match self.role.chord().zip(around) {
            Some((ring, origin)) => ring.route_around(origin, relay.destination, relay.handed_off),
            None => self.route(relay.destination, relay.handed_off),
        };
        relay.next_hop = routed.next_hop()?;
        relay.handed_off |= matches!(routed, Route::Across(_));
        Some((links.to(relay.next_hop)?, relay))
    }
}

impl<C: Context> Router<'_, C> {
    /// Forwards a message for another node.
    pub(crate) fn forward(
        &mut self,
        link: LinkId,
        lane: InboundLane,
        payload: Verified<Payload>,
        now: Now,
    ) {
        if self.view().is_leaf() {
            return self.take_stray_message(link, lane, payload, now);
        }
        if let Err(declined) = self.state().may_relay(&payload, now) {
            let code = declined.code();
            self.cx
                .note_step(trace_key(&payload), Step::Refused { code }, now);
            self.report(&Undelivered::of(&payload), WhyUnreachable::Congested, now);
            return self.cx.refuse(link, lane, declined.into());
        }
        match self.find_forward_lane(&payload, now) {
            Ok(way) => self.queue_forwarded(way, payload, now),
            Err(why) => self.end_route(link, lane, &payload, why, now),
        }
    }

    /// Returns a message to the ring node that routed it to this leaf.
    pub(super) fn send_back(
        &mut self,
        link: LinkId,
        lane: InboundLane,
        payload: Verified<Payload>,
        now: Now,
    ) {
        let way = self.route_input(&payload).and_then(|route| {
            let out = self.links().to(lane.0).ok_or(WhyUnreachable::NoRoute)?;
            if self.cx.forwarded((out, lane.1)) >= FORWARDED_MAX {
                return Err(WhyUnreachable::Congested);
            }
            let relay = RelayFields {
                next_hop: lane.0,
                handed_off: true,
                ..route.relay
            };
            Ok((out, relay, route))
        });
        match way {
            Ok(way) => self.queue_forwarded(way, payload, now),
            Err(why) => self.end_route(link, lane, &payload, why, now),
        }
    }

    fn queue_forwarded(
        &mut self,
        (out, relay, route): (LinkId, RelayFields, RouteInput),
        payload: Verified<Payload>,
        now: Now,
    ) {
        let class = payload.class();
        match self.forwarded_entry(payload, relay, route, now) {
            Ok(entry) => {
                let neighbour = relay.next_hop;
                let step = Step::Way { neighbour, class };
                self.cx.note_step(trace_key_in(&entry.receipt), step, now);
                self.cx.queue((out, class), entry, now);
            }
            Err(error) => tracing::error!(%error, "cannot forward a verified payload"),
        }
    }

    /// Drops a message for another node, and reports that to its origin.
    pub(super) fn end_route(
        &mut self,
        link: LinkId,
        lane: InboundLane,
        payload: &Verified<Payload>,
        why: WhyUnreachable,
        now: Now,
    ) {
        let code = why.code();
        self.cx
            .note_step(trace_key(payload), Step::Refused { code }, now);
        self.report(&Undelivered::of(payload), why, now);
        let destination = payload.stream().destination;
        self.cx
            .refuse(link, lane, Refusal::Route { destination, why });
    }

    /// The next hop of a message, if its lane has room after older messages have moved there.
    fn find_forward_lane(
        &mut self,
        payload: &Verified<Payload>,
        now: Now,
    ) -> Result<(LinkId, RelayFields, RouteInput), WhyUnreachable> {
        let route = self.route_input(payload)?;
        let (view, links) = (self.view(), self.links());
        let way = view.next_hop(links, route);
        let (link, relay) = view
            .next_server_for(
                links,
                payload,
                route.relay,
                way.map(|(_, relay)| relay.next_hop),
            )
            .or_else(|| view.other_server_for(links, payload, route.relay, way?.1))
            .or(way)
            .ok_or(WhyUnreachable::NoRoute)?;
        let lane = (link, payload.class());
        let has_room = |router: &Self| router.cx.forwarded(lane) < FORWARDED_MAX;
        if has_room(self) {
            self.cx
                .migrate_older(lane, relay.next_hop, &payload.stream(), now);
        }
        match has_room(self) {
            true => Ok((link, relay, route)),
            false => Err(WhyUnreachable::Congested),
        }
    }

    fn route_input(&self, payload: &Verified<Payload>) -> Result<RouteInput, WhyUnreachable> {
        let mut relay = *payload.relay();
        if relay.hop_budget <= 1 {
            return Err(WhyUnreachable::HopBudget);
        }
        relay.hop_budget -= 1;
        if relay.destination == self.view().own {
            // This node was its waypoint, so it continues to its destination.
            relay.destination = payload.stream().destination;
            relay.handed_off = false;
            // On its first hop, the message is on a detour and has yet to meet a registrar.
            let is_detour =
                self.view().routing.is_on() && payload.relay().hop_budget == HOP_BUDGET_MAX;
            if !is_detour && self.view().has_lost(relay.destination) {
                return Err(WhyUnreachable::NoRoute);
            }
        }
        // The step from a leaf to its gateway is not part of the route.
        if self.view().serving.has_leaf(payload.hop()) {
            relay.handed_off = false;
            if relay.destination == payload.stream().destination {
                relay.destination = self
                    .view()
                    .uplink_to(self.links(), relay.destination)
                    .unwrap_or(relay.destination);
            }
        }
        let around = relay.reply_via.map(|_| payload.origin());
        Ok(RouteInput { relay, around })
    }

    /// The queue entry of a forwarded message, which its lane will sign.
    fn forwarded_entry(
        &self,
        payload: Verified<Payload>,
        relay: RelayFields,
        route: RouteInput,
        now: Now,
    ) -> Result<LaneEntry, SignError> {
        let receipt = Receipt {
            stream: payload.stream(),
            sequence: payload.sequence(),
            digest: payload.digest(),
            signed: Bytes::new(),
        };
        let payload =
            PendingPayload::forward(payload, relay, Arc::clone(self.cx.signer()), hop_life(now))?;
        Ok(LaneEntry {
            id: FORWARDED,
            receipt,
            deferred: Some(Deferred::new(payload)),
            route,
            paced: None,
            cut: None,
            bytes: 0,
        })
    }

    /// Drops a forwarded message whose link closed and that has no other route, and reports that to
    /// its origin.
    pub(crate) fn drop_forwarded(&mut self, receipt: &Receipt, now: Now) {
        let why = WhyUnreachable::NoRoute;
        count(&mut self.cx.counters().refused, why.code());
        let step = Step::Refused { code: why.code() };
        self.cx.note_step(trace_key_in(receipt), step, now);
        match Undelivered::in_frame(receipt) {
            Some(undelivered) => self.report(&undelivered, why, now),
            None => tracing::error!("cannot decode a frame that this node created"),
        }
    }

    /// Counts a forwarded message that a lane took.
    pub(crate) fn was_forwarded(&mut self, class: Class) {
        if self.view().is_leaf() {
            // It only went back to the node that sent it.
            return;
        }
        let forwarded = self
            .cx
            .counters()
            .forwarded
            .entry(class.name())
            .or_default();
        *forwarded = forwarded.saturating_add(1);
    }
}

fn hop_life(now: Now) -> Life {
    Life {
        issued_ms: now.wall_ms,
        ttl_ms: PROOF_TTL_DEFAULT_MS,
    }
}

/// Signs the same transaction for another next hop.
pub(crate) fn sign_for_other_hop(
    signer: &Signer,
    receipt: &Receipt,
    relay: RelayFields,
    now: Now,
) -> Option<Receipt> {
    let payload = Payload::from_frame(&receipt.signed)
        .inspect_err(|error| tracing::error!(%error, "cannot decode a queued frame"))
        .ok()?;
    let signed = Payload::carry(payload.into_transaction(), relay, signer, hop_life(now))
        .inspect_err(|error| tracing::error!(%error, "cannot forward a queued frame"))
        .ok()?;
    Some(Receipt {
        signed: signed.to_frame(|_| false).into(),
        ..receipt.clone()
    })
}
