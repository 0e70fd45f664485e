//! Moves each stream's messages, in order, from pacing through signing to a lane.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use overlane_core::identity::{DelegationReason, Life, LifeError};
use overlane_core::replay::{self, Outcome, Reservation, Signing};
use overlane_core::transaction::{
    Cutter, PROOF_TTL_DEFAULT_MS, Payload, RelayFields, SignError, Terms, Transaction, VerifyError,
};
use overlane_core::wire::bounds::FRAME_MAX_BYTES;
use overlane_core::{Class, Coded, Did, StreamKey};

use super::{
    Chunking, FORWARDED, Form, LaneEntry, LaneKey, Next, OutKey, Paced, Placed, RouteInput,
};
use crate::counters::count;
use crate::fair_share::Shares;
use crate::live::is_live_send;
use crate::ring::{is_own, sign_for_other_hop};
use crate::seal::claims_sealed;
use crate::trace::Step;
use crate::{
    Effect, Event, LaneAnswer, LinkId, Now, Outgoing, Peer, Receipt, Released, SendError, SendId,
    Staged,
};

impl Peer {
    /// Signs a message and queues it in a lane towards its destination. The result comes as
    /// [`Effect::Sent`]. Ignoring the result does not cancel the send.
    pub fn send(&mut self, id: SendId, outgoing: Outgoing, now: Now) {
        match self.check_send(outgoing.destination, now) {
            Ok(()) => self.start_send(id, outgoing, now),
            Err(error) => self.sent(id, Err(error)),
        }
    }

    /// The driver limits the application's pending sends itself, by making callers wait. The node's own
    /// sends then cannot take the room that a caller has waited for. Call it before the first send.
    pub fn leave_send_limit_to_driver(&mut self) {
        self.outbound.permitted = Some(Shares::new(usize::MAX, u64::MAX));
    }

    /// Seals and signs a message without sending it. The result comes as [`Effect::Sent`].
    pub fn sign_only(&mut self, id: SendId, outgoing: Outgoing, now: Now) {
        self.outbound.sign_only.insert(id);
        self.start_send_without_route(id, outgoing, now);
    }

    /// Begins a send that is signed even if no route leads to its destination.
    pub(crate) fn start_send_without_route(&mut self, id: SendId, outgoing: Outgoing, now: Now) {
        match self.check_send(outgoing.destination, now) {
            Ok(()) | Err(SendError::Unreachable { .. }) => self.start_send(id, outgoing, now),
            Err(error) => self.sent(id, Err(error)),
        }
    }

    /// Starts a send that has passed its checks, unless too many are pending.
    pub(crate) fn start_send(&mut self, id: SendId, outgoing: Outgoing, now: Now) {
        if self.is_suspended_for(outgoing.destination) {
            return self.sent(id, Err(SendError::Suspended));
        }
        if !self
            .outbound
            .begin(id, outgoing.destination, outgoing.data_bytes())
        {
            return self.sent(id, Err(SendError::TooManyPending));
        }
        self.begin_send(id, outgoing, now);
        self.settle(now);
    }

    /// Retransmits a signed transaction to `via`, or towards its destination, with a fresh hop
    /// proof. The transaction is neither changed nor verified, and no sequence is reserved. The
    /// destination checks it like any other.
    pub fn offer_again(&mut self, id: SendId, signed: &[u8], via: Option<Did>, now: Now) {
        let (receipt, link, relay, cut) = match self.rewrap(signed, via, now) {
            Ok(carried) => carried,
            Err(error) => return self.sent(id, Err(error)),
        };
        let bytes = u64::try_from(receipt.signed.len()).unwrap_or(u64::MAX);
        if !self.outbound.begin(id, receipt.stream.destination, bytes) {
            return self.sent(id, Err(SendError::TooManyPending));
        }
        let neighbour = relay.next_hop;
        self.router().note_sent(id, &receipt, neighbour);
        if !self.services.delivery.carries_message(id) && !self.is_unsent(&receipt.digest) {
            self.note_send(id, &receipt, Step::OfferedAgain, now);
        }
        self.note_route(id, &receipt, neighbour, now);
        let lane = (link, receipt.stream.class);
        let entry = LaneEntry {
            id,
            receipt,
            route: RouteInput::own(relay),
            deferred: None,
            paced: None,
            cut,
            bytes,
        };
        self.place(lane, neighbour, entry, now);
    }

    /// Reports the result of an [`Effect::Send`].
    pub fn handle_lane(&mut self, link: LinkId, class: Class, answer: LaneAnswer, now: Now) {
        let lane = (link, class);
        if self.link_frame_answered(lane, answer, now) {
            return;
        }
        let followers = self.run_answered(lane, answer);
        let entry = match self.outbound.answer(lane, answer) {
            Some(Placed::Done(entry)) => *entry,
            Some(Placed::More(..)) | None if self.cancel_head(lane) => {
                self.pump_out_lane(lane, now);
                return self.settle(now);
            }
            Some(Placed::More(id, placed_bytes, total_bytes)) => {
                self.emit(Event::SendProgress {
                    id,
                    placed_bytes,
                    total_bytes,
                });
                return self.pump_out_lane(lane, now);
            }
            None => return,
        };
        if answer == LaneAnswer::Gone {
            self.drop_link_frames(lane);
            self.lane_gone(link, now);
            let mut waiting = self.outbound.drain_lane(lane);
            waiting.push_front(entry);
            self.place_all_elsewhere(link, waiting, now);
            return self.settle(now);
        }
        self.placed(lane, entry, now);
        for entry in followers {
            self.placed(lane, entry, now);
        }
        self.pump_out_lane(lane, now);
        self.settle(now);
    }

    /// Reports a message that its lane has taken.
    fn placed(&mut self, (link, class): LaneKey, entry: LaneEntry, now: Now) {
        let peer = self.links.link(link).map(|link| link.peer);
        let step = Step::InLane { link, peer };
        let presigned = entry.id != FORWARDED && entry.paced.is_none();
        let first_offer = presigned && self.is_unsent(&entry.receipt.digest);
        self.note_send(entry.id, &entry.receipt, step, now);
        if entry.id == FORWARDED {
            self.router().was_forwarded(class);
        } else {
            let counter = match entry.paced {
                _ if is_own(entry.id) => &mut self.counters.ring_sent,
                Some(_) => &mut self.counters.sent,
                None if first_offer || self.services.delivery.carries_message(entry.id) => {
                    &mut self.counters.sent
                }
                None => &mut self.counters.offered_again,
            };
            *counter = counter.saturating_add(1);
            let to = entry.receipt.stream.destination;
            self.outbound.end(entry.id, to, entry.bytes, entry.paced);
            self.sent(entry.id, Ok(entry.receipt));
        }
    }

    /// A link has refused a frame because it is ending.
    pub(super) fn lane_gone(&mut self, link: LinkId, now: Now) {
        self.links.gone(link);
        if let Some(peer) = self.links.link(link).map(|link| link.peer) {
            self.router().links_changed(peer, now);
        }
    }

    /// Lets a lane take the withheld send.
    pub(crate) fn release_withheld(&mut self, now: Now) {
        let id = self.outbound.withheld.take();
        let queued = self
            .outbound
            .waiting()
            .find(|(.., entry)| Some(entry.id) == id);
        if let Some((lane, ..)) = queued {
            self.pump_out_lane(lane, now);
        }
    }

    /// A lane that was full has room again, or has drained as [`Effect::AwaitDrain`] asked.
    pub fn handle_lane_room(&mut self, link: LinkId, class: Class, now: Now) {
        self.outbound.room((link, class));
        self.pump_out_lane((link, class), now);
        if class == Class::Application {
            self.bulk_drained(link, now);
        }
    }

    /// `link` is moving a backlog, which requests, answers and chunks may be waiting behind. Their
    /// timeouts start again, within a bound. Call it before each
    /// [`handle_timeout`](Self::handle_timeout) for as long as this holds.
    pub fn handle_link_backlog(&mut self, link: LinkId, now: Now) {
        let Some(remote) = self.links.link(link).map(|it| it.peer) else {
            return;
        };
        self.inbound.chunks.handle_backlog(link, now);
        self.ring.note_backlog(remote, now);
        self.mail_service(now).mail_backlog(remote);
    }

    /// Reserves a sequence for each message of the stream that may be signed now.
    pub(crate) fn reserve(&mut self, stream: OutKey, now: Now) {
        let limits = self.pace_limits(stream, now);
        while let Some((id, outgoing)) = self.outbound.pass(stream, limits, now.steady_ms) {
            let key = StreamKey {
                network: self.network,
                origin: self.did,
                destination: stream.0,
                class: stream.1,
            };
            self.skip_lost_history(key, now);
            let signing = Signing {
                // An ordinary lease would cost a write for every 64 live messages.
                is_busy: self.outbound.is_busy(stream) || is_live_send(id),
                may_be_mail: claims_sealed(&outgoing.data.message()),
            };
            let ticket = self.engine.stage_signing(key, signing, now);
            let staged = Staged::Reservation(stream, id, Box::new(outgoing));
            self.staged.insert(ticket, staged);
        }
        self.bulk_paced(stream);
    }

    /// Handles the engine's outcome for a sequence reservation, and signs the message.
    pub(crate) fn reserved(
        &mut self,
        stream: OutKey,
        id: SendId,
        outgoing: Outgoing,
        outcome: Released,
        now: Now,
    ) {
        let destination = stream.0;
        let bytes = outgoing.data_bytes();
        if self.outbound.is_withdrawn(id) {
            let paced = (stream, bytes);
            return self.cancel_paced(id, paced, outgoing.data.is_large());
        }
        let way = self.visit_route(id, destination);
        let way = way.or_else(|| self.route_own(destination, (outgoing.via, outgoing.reply_via)));
        let way = way.filter(|(_, relay)| self.may_route(id, destination, relay.next_hop));
        if let Outcome::Reserved(reservation) = &outcome
            && (self.outbound.sign_only.contains(&id)
                || way.is_none() && self.services.mail.is_to_be_held(id))
        {
            let direct = RelayFields::direct(destination);
            let terms = terms_of(&outgoing, reservation, now);
            let signed = self.sign(outgoing, terms, direct);
            self.outbound
                .end(id, destination, bytes, Some((stream, bytes)));
            return match signed {
                Ok(Form { receipt, .. }) => {
                    self.note_send(id, &receipt, Step::Signed, now);
                    self.sent(id, Ok(receipt));
                }
                Err(error) => self.sent(id, Err(SendError::Sign(error))),
            };
        }
        let signed = match (outcome, way) {
            (Outcome::Reserved(reservation), Some((link, relay))) => {
                let terms = terms_of(&outgoing, &reservation, now);
                let form = if self.may_defer(id, &outgoing) {
                    self.defer(outgoing, terms, relay)
                } else {
                    self.sign(outgoing, terms, relay)
                };
                form.map(|form| (link, relay, form))
                    .map_err(SendError::Sign)
            }
            (Outcome::Refused { refusal, .. }, _) => Err(SendError::Replay(refusal)),
            (_, _) => Err(SendError::Unreachable { destination }),
        };
        match signed {
            Ok((
                link,
                relay,
                Form {
                    receipt,
                    cut,
                    deferred,
                },
            )) => {
                let next_hop = relay.next_hop;
                self.router().note_sent(id, &receipt, next_hop);
                self.note_send(id, &receipt, Step::Signed, now);
                self.note_route(id, &receipt, next_hop, now);
                let lane = (link, stream.1);
                let entry = LaneEntry {
                    id,
                    receipt,
                    route: RouteInput::own(relay),
                    deferred,
                    paced: Some((stream, bytes)),
                    cut,
                    bytes,
                };
                self.place(lane, next_hop, entry, now);
            }
            Err(error) => {
                self.outbound
                    .end(id, destination, bytes, Some((stream, bytes)));
                self.sent(id, Err(error));
            }
        }
    }

    /// A link went down. Reroutes the messages queued for it, and fails the unsigned ones to its
    /// peer if no route is left.
    pub(crate) fn abandon_lanes(&mut self, link: LinkId, peer: Did, now: Now) {
        for class in Class::ALL {
            self.drop_link_frames((link, class));
        }
        let lanes = Class::ALL.map(|class| self.outbound.drain_lane((link, class)));
        self.place_all_elsewhere(link, lanes.into_iter().flatten().collect(), now);
        self.abandon_bulk(link, now);
        if self.route_own(peer, (None, None)).is_none() {
            // A message that can be held is still signed when its turn comes.
            let stays = |id| self.services.mail.is_to_be_held(id);
            let drained = self.outbound.drain_waiting(peer, stays);
            for (id, bytes) in drained {
                self.abandon(id, bytes, None, peer);
            }
        }
    }

    /// Queues a signed message in its lane, behind every older one that it would overtake.
    fn place(&mut self, lane: LaneKey, neighbour: Did, entry: LaneEntry, now: Now) {
        if neighbour != entry.receipt.stream.destination {
            self.router()
                .note_relayed(&entry.receipt.stream, entry.bytes, now);
        }
        self.migrate_older(lane, neighbour, &entry.receipt.stream, now);
        self.outbound.queue(lane, entry);
        self.pump_out_lane(lane, now);
    }

    /// Moves older messages into the lane that a message of this stream is about to take. These are
    /// all messages queued for a superseded link to this neighbour, and this stream's messages
    /// queued for a former next hop, where they would go stale. The caller must pump the lane.
    pub(crate) fn migrate_older(
        &mut self,
        lane: LaneKey,
        neighbour: Did,
        stream: &StreamKey,
        now: Now,
    ) {
        let (link, class) = lane;
        for other in self.links.others(neighbour, link) {
            self.outbound.move_lane((other, class), lane);
        }
        if !self.take_stray(*stream, link) {
            return;
        }
        let beside = self.outbound.waiting().filter(|&(from, at, it)| {
            from != lane && it.receipt.stream == *stream && !self.outbound.is_with_driver(from, at)
        });
        let follows = |entry: &LaneEntry| {
            self.ring
                .reroute(&self.links, entry)
                .filter(|way| way.0 == link)
        };
        let following = beside.filter_map(|(from, at, it)| Some((from, at, follows(it)?.1)));
        let following: Vec<_> = following.collect();
        let mut moved = Vec::new();
        // In reverse, so that the remaining indices stay valid.
        for &(from, at, relay) in following.iter().rev() {
            moved.extend(self.outbound.take_out(from, at).map(|it| (from, relay, it)));
        }
        for (from, relay, mut entry) in moved.into_iter().rev() {
            let carried = self.redirect(&mut entry, relay, now);
            self.outbound
                .queue(if carried { lane } else { from }, entry);
        }
        for (from, ..) in following {
            self.pump_out_lane(from, now);
        }
    }

    /// Whether a stream has queued messages that must move to this link. The queues are scanned
    /// once after links change, not once per message.
    fn take_stray(&mut self, stream: StreamKey, link: LinkId) -> bool {
        let known = self.outbound.strays.take();
        let strays = known.unwrap_or_else(|| {
            let strays = self.outbound.waiting().filter_map(|((from, _), _, it)| {
                let (to, _) = self.ring.reroute(&self.links, it)?;
                (to != from).then_some((it.receipt.stream, to))
            });
            strays.collect()
        });
        self.outbound.strays.insert(strays).remove(&(stream, link))
    }

    /// Signs a new hop proof that sends the transaction to another neighbour. Returns whether that
    /// succeeded.
    pub(super) fn redirect(&mut self, entry: &mut LaneEntry, relay: RelayFields, now: Now) -> bool {
        if !self.may_route(entry.id, entry.receipt.stream.destination, relay.next_hop) {
            return false;
        }
        entry.sign_singly();
        if let Some(cut) = &mut entry.cut {
            (cut.relay, cut.next) = (relay, 0);
        } else if let Some(receipt) = sign_for_other_hop(&self.signer, &entry.receipt, relay, now) {
            entry.receipt = receipt;
        } else {
            return false;
        }
        // The next hop may no longer be the destination, so a relay may report the message.
        self.router()
            .note_sent(entry.id, &entry.receipt, relay.next_hop);
        self.note_route(entry.id, &entry.receipt, relay.next_hop, now);
        true
    }

    /// Reroutes, in order, the messages that waited for a closed link.
    fn place_all_elsewhere(&mut self, link: LinkId, waiting: VecDeque<LaneEntry>, now: Now) {
        // Each goes in front of its successor, so none may leave until the oldest is queued.
        let mut lanes = Vec::new();
        for entry in waiting.into_iter().rev() {
            lanes.extend(self.place_elsewhere(link, entry, now));
        }
        lanes.dedup();
        for lane in lanes {
            self.pump_out_lane(lane, now);
        }
    }

    /// Moves a message from a closed link to another link to the same neighbour, or else to a new
    /// route. Returns its new lane, which the caller must pump.
    fn place_elsewhere(&mut self, link: LinkId, mut entry: LaneEntry, now: Now) -> Option<LaneKey> {
        if self.outbound.is_withdrawn(entry.id) {
            self.cancel_entry(entry);
            return None;
        }
        // It is unknown which chunks arrived over the closed link.
        if let Some(cut) = &mut entry.cut {
            cut.next = 0;
        }
        let neighbour = self.links.link(link).map(|link| link.peer);
        let other = neighbour.and_then(|neighbour| self.links.to(neighbour));
        let other = other.or_else(|| {
            let (other, relay) = self.ring.reroute(&self.links, &entry)?;
            self.redirect(&mut entry, relay, now).then_some(other)
        });
        match other {
            Some(other) => {
                let lane = (other, entry.receipt.stream.class);
                self.outbound.queue_first(lane, entry);
                return Some(lane);
            }
            None if entry.id == FORWARDED => {
                entry.sign_singly();
                self.router().drop_forwarded(&entry.receipt, now);
            }
            // It is signed already, so it can be held as it is.
            None if self.services.mail.is_to_be_held(entry.id) => {
                let to = entry.receipt.stream.destination;
                self.outbound.end(entry.id, to, entry.bytes, entry.paced);
                self.sent(entry.id, Ok(entry.receipt));
            }
            None => {
                let code = "send/unreachable";
                self.note_send(entry.id, &entry.receipt, Step::NotSent { code }, now);
                let destination = entry.receipt.stream.destination;
                self.abandon(entry.id, entry.bytes, entry.paced, destination);
            }
        }
        None
    }

    fn note_route(&mut self, id: SendId, receipt: &Receipt, neighbour: Did, now: Now) {
        let class = receipt.stream.class;
        self.note_send(id, receipt, Step::Way { neighbour, class }, now);
    }

    pub(crate) fn check_send(&self, destination: Did, now: Now) -> Result<(), SendError> {
        if !self.has_store {
            return Err(replay::Refusal::StorageUnavailable.into());
        }
        // The destination would refuse the message, and its sequence would be wasted.
        let live = self
            .signer
            .delegation()
            .check_live(&self.verify_context(now));
        if let Err(error) = live
            && matches!(
                error.reason,
                DelegationReason::Life(LifeError::Expired { .. })
            )
        {
            return Err(SendError::NotDelegated(error));
        }
        if destination == self.did {
            return Err(SendError::ToItself { destination });
        }
        match self.route_own(destination, (None, None)) {
            Some(_) => Ok(()),
            None => Err(SendError::Unreachable { destination }),
        }
    }

    fn sign(
        &self,
        outgoing: Outgoing,
        terms: Terms,
        relay: RelayFields,
    ) -> Result<Form, SignError> {
        let transaction = Transaction::sign_data(terms, outgoing.data, &self.signer)?;
        let (stream, digest) = transaction.claims()?;
        let payload = Payload::carry(transaction, relay, &self.signer, terms.life)?;
        let signed = Bytes::from(payload.to_frame(|_| false));
        let cut = self.cut(&payload, &signed)?;
        let receipt = Receipt {
            stream,
            sequence: terms.sequence,
            digest,
            signed,
        };
        Ok(Form {
            receipt,
            cut,
            deferred: None,
        })
    }

    /// Prepares chunking, if the payload is too large for one frame.
    fn cut(&self, payload: &Payload, signed: &Bytes) -> Result<Option<Chunking>, SignError> {
        if !payload.transaction().data().is_large() {
            return Ok(None);
        }
        let relay = *payload.relay();
        let cutter = Cutter::new(payload, signed.clone(), relay, &self.signer)?;
        Ok(Some(Chunking {
            cutter: Arc::new(cutter),
            next: 0,
            relay,
        }))
    }

    /// Wraps the transaction of a signed frame in a new hop proof, and chooses its route. Its
    /// claims are not verified.
    fn rewrap(
        &self,
        signed: &[u8],
        via: Option<Did>,
        now: Now,
    ) -> Result<(Receipt, LinkId, RelayFields, Option<Chunking>), SendError> {
        let read = match signed.len() > FRAME_MAX_BYTES {
            true => Payload::from_whole(signed),
            false => Payload::from_frame(signed),
        };
        let transaction = read.map_err(SendError::NotSigned)?.into_transaction();
        if transaction.proof().is_in_run() {
            return Err(SendError::NotSigned(VerifyError::MISPLACED_RUN));
        }
        let (stream, digest) = transaction.claims()?;
        let sequence = transaction.sequence();
        let destination = stream.destination;
        if self.is_suspended_for(destination) {
            return Err(SendError::Suspended);
        }
        if destination == self.did && via.is_none() {
            return Err(SendError::ToItself { destination });
        }
        let way = match via {
            Some(neighbour) => self
                .links
                .to(neighbour)
                .map(|link| (link, RelayFields::direct(neighbour))),
            None => self.route_own(destination, (None, None)),
        };
        let destination = via.unwrap_or(destination);
        let (link, relay) = way.ok_or(SendError::Unreachable { destination })?;
        let life = Life {
            issued_ms: now.wall_ms,
            ttl_ms: PROOF_TTL_DEFAULT_MS,
        };
        let payload = Payload::carry(transaction, relay, &self.signer, life)?;
        let signed = Bytes::from(payload.to_frame(|_| false));
        let cut = self.cut(&payload, &signed)?;
        let receipt = Receipt {
            stream,
            sequence,
            digest,
            signed,
        };
        Ok((receipt, link, relay, cut))
    }

    /// Gives the driver the lane's next frame, one at a time.
    pub(crate) fn pump_out_lane(&mut self, lane: LaneKey, now: Now) {
        if !self.pump_link_frames(lane) {
            self.pump_transactions(lane, now);
        }
    }

    fn pump_transactions(&mut self, lane: LaneKey, now: Now) {
        let (link, class) = lane;
        let frame = match self.outbound.next_frame(lane, now.steady_ms) {
            Some(Next::Frame(frame)) => frame,
            Some(Next::Unsigned) => {
                let Some(frame) = self.next_run_frame(lane) else {
                    self.sign_waiting(lane);
                    return self.pump_transactions(lane, now);
                };
                frame
            }
            Some(Next::Chunk(cutter, index, relay, of)) => {
                match self.chunk(&cutter, index, relay, now) {
                    Ok(chunk) => {
                        self.ring.note_chunk(&chunk, of);
                        chunk.to_frame(|_| false)
                    }
                    Err(error) => return self.give_up(lane, error),
                }
            }
            None => return,
        };
        self.effects.push_back(Effect::Send { link, class, frame });
    }

    fn chunk(
        &self,
        cutter: &Cutter<Bytes>,
        index: u32,
        relay: RelayFields,
        now: Now,
    ) -> Result<Payload, SignError> {
        let hop = Life {
            issued_ms: now.wall_ms,
            ttl_ms: PROOF_TTL_DEFAULT_MS,
        };
        cutter.chunk(index, relay, &self.signer, hop)
    }

    /// Fails the message at the head of a lane, because its chunk cannot be signed.
    fn give_up(&mut self, lane: LaneKey, error: SignError) {
        let gone = self.outbound.answer(lane, LaneAnswer::Gone);
        if let Some(Placed::Done(entry)) = gone {
            let entry = *entry;
            let to = entry.receipt.stream.destination;
            self.outbound.end(entry.id, to, entry.bytes, entry.paced);
            self.sent(entry.id, Err(SendError::Sign(error)));
        }
    }

    fn abandon(&mut self, id: SendId, bytes: u64, paced: Option<Paced>, destination: Did) {
        self.outbound.end(id, destination, bytes, paced);
        self.sent(id, Err(SendError::Unreachable { destination }));
    }

    pub(crate) fn sent(&mut self, id: SendId, result: Result<Receipt, SendError>) {
        self.outbound.sign_only.remove(&id);
        self.bulk_placed(id);
        if is_live_send(id) || self.ring.send_done(id, &result) {
            return;
        }
        if let Err(error) = &result {
            count(&mut self.counters.sends_refused, error.code());
        }
        self.route_result(id, result);
    }
}

fn terms_of(outgoing: &Outgoing, reservation: &Reservation, now: Now) -> Terms {
    Terms {
        destination: outgoing.destination,
        tx_id: outgoing.tx_id,
        sequence: reservation.first(),
        life: Life {
            issued_ms: now.wall_ms,
            ttl_ms: outgoing.ttl_ms,
        },
    }
}
