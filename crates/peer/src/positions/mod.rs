//! Keeps this node's sequences above those that its destinations have admitted, even if its home
//! went back in time.
//!
//! A stream cannot outrun the clock, so after a start each stored stream skips to the clock. That
//! needs no peer. If the clock was ahead in the lost history, the destination refuses a transaction
//! and answers with its positions, and the streams skip past those. It also sends them on a new link,
//! after a restart of an unlinked origin, and after mail of that history. The first such notice makes the node ask its
//! other correspondents.
//! A skip that the clock does not determine has a random length, so that two histories of a home
//! do not sign the same sequence.
//!
//! Invariant: only an origin's own sequences move, and only forwards. No window changes, so nothing
//! is admitted twice.

mod notice;
mod survey;

use overlane_core::identity::Verified;
use overlane_core::ordered::OrderedSet;
use overlane_core::replay::resume::{Resumption, Skip, sequence_at};
use overlane_core::replay::{Engine, Refusal, Verdict};
use overlane_core::transaction::{Data, Message, Namespace, Payload};
use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_core::{Class, Did, StreamKey};

use crate::counters::count;
use crate::inbound::dispatch::Charge;
use crate::ring::RateLimit;
use crate::services::{Inbound, Stage, Subsystem, namespace_of};
use crate::{Now, Outgoing, Peer};
use notice::PositionNotice;
use survey::Survey;

const POSITION_NAMESPACE: &str = "overlane/position";

/// A notice without positions asks for those of its destination. An answer has at least the query's own sequence.
const QUERY: PositionNotice = PositionNotice([0; Class::ALL.len()]);

/// An origin gets its positions unasked if one is this far ahead of the clock.
const LEAD_MIN_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(crate) struct Positions {
    resumption: Resumption,
    notified: RateLimit,
    warned: RateLimit,
    /// A process starts at most one, so that no peer can make it repeat the traffic.
    survey: Option<Survey>,
}

impl Positions {
    pub(crate) fn new(engine: &Engine<Verified<Payload>>) -> Self {
        Self {
            resumption: Resumption::new(engine),
            ..Self::default()
        }
    }
}

fn leads_clock(sequence: u64, now: Now) -> bool {
    sequence > sequence_at(now.wall_ms.saturating_add(LEAD_MIN_MS))
}

impl Peer {
    /// Precedes every reservation.
    pub(crate) fn skip_lost_history(&mut self, stream: StreamKey, now: Now) {
        if let Some(skip) = self.positions.resumption.skip(&self.engine, stream, now) {
            self.skip_stream(skip, now);
        }
    }

    /// The clock was set forward. A device without a hardware clock may have signed before that, at
    /// the same date as in its last start from this image.
    pub(crate) fn follow_clock(&mut self) {
        if self.links.iter().next().is_none() {
            self.positions.resumption = Resumption::new(&self.engine);
        }
    }

    /// Returns whether the stream was behind.
    fn skip_stream(&mut self, skip: Skip, now: Now) -> bool {
        let skip = skip.with_jitter(|| {
            let (_, random) = self.next_own_send();
            u128::from_be_bytes(random.0) as u64
        });
        skip.apply(&mut self.engine, now)
    }

    /// The highest sequence that this node has admitted from an origin in a class, or zero.
    fn position_of(&self, origin: Did, class: Class) -> u64 {
        let record = self.engine.receiver(&StreamKey {
            network: self.network,
            origin,
            destination: self.did,
            class,
        });
        record.map_or(0, |record| record.window.high())
    }

    /// Notifies the origin of a refused transaction if its sequences may be behind.
    pub(crate) fn exchange_positions(
        &mut self,
        refusal: &Refusal,
        refused: &Verified<Payload>,
        now: Now,
    ) {
        // Two nodes that went back refuse each other's notices. A replayed one changes nothing.
        if PositionSubsystem.claims(self, &refused.message())
            && let Some(notice) = self.read_notice(refused).filter(|notice| *notice != QUERY)
        {
            self.take_positions(refused.origin(), &notice, now);
        }
        if matches!(refusal, Refusal::Stale { .. } | Refusal::Fork(_))
            && refused.sequence() < self.position_of(refused.origin(), refused.class())
        {
            self.answer_with_positions(refused, now);
        }
    }

    fn answer_with_positions(&mut self, received: &Verified<Payload>, now: Now) {
        let origin = received.origin();
        if self.positions.notified.may_send(origin, now.steady_ms) {
            self.send_positions(origin, received.relay().reply_via, now);
        }
    }

    /// Notifies the origin of an admitted mail that has moved its window ahead of the clock. The mail
    /// may be from a history that its origin has forgotten.
    pub(crate) fn announce_position(&mut self, mail: &Verified<Payload>, now: Now) {
        let (origin, sequence) = (mail.origin(), mail.sequence());
        if origin != self.did
            && leads_clock(sequence, now)
            && sequence == self.position_of(origin, mail.class())
        {
            self.send_positions(origin, None, now);
        }
    }

    /// Notifies an unlinked origin that has restarted, which its sequences show by a skip to the clock.
    pub(crate) fn announce_after_restart(
        &mut self,
        admitted: &Verified<Payload>,
        verdict: Verdict,
        now: Now,
    ) {
        let has_restarted = match verdict {
            Verdict::First => true,
            Verdict::Advance { gap } => gap >= sequence_at(LEAD_MIN_MS),
            _ => false,
        };
        let origin = admitted.origin();
        if has_restarted
            && origin != self.did
            && self.links.to(origin).is_none()
            && self.has_position_ahead(origin, now)
        {
            self.answer_with_positions(admitted, now);
        }
    }

    fn has_position_ahead(&self, origin: Did, now: Now) -> bool {
        Class::ALL
            .iter()
            .any(|class| leads_clock(self.position_of(origin, *class), now))
    }

    fn send_positions(&mut self, origin: Did, via: Option<Did>, now: Now) {
        let positions = Class::ALL.map(|class| self.position_of(origin, class));
        self.send_position_notice(origin, via, &PositionNotice(positions), now);
    }

    fn send_position_notice(
        &mut self,
        to: Did,
        via: Option<Did>,
        notice: &PositionNotice,
        now: Now,
    ) {
        if self.check_send(to, now).is_err() {
            return;
        }
        let message = Message::Application {
            namespace: Namespace::new(POSITION_NAMESPACE).unwrap_or_default(),
            body: &to_vec(notice),
        };
        if let Ok(data) = Data::parse(to_vec(&message)) {
            let (id, tx_id) = self.next_own_send();
            let mut outgoing = Outgoing::new(to, data, tx_id);
            // An origin that is still joining the ring has no other route.
            outgoing.via = via;
            self.submit_own(&PositionSubsystem, id, outgoing, now);
        }
    }

    fn read_notice(&mut self, received: &Verified<Payload>) -> Option<PositionNotice> {
        let notice = from_slice(received.message().body()).ok();
        if notice.is_none() {
            self.counters.unclaimed = self.counters.unclaimed.saturating_add(1);
        }
        notice
    }

    /// The nodes that share a stored stream with this one and have no link on which to report their positions.
    fn unlinked_correspondents(&self) -> OrderedSet<Did> {
        let destinations = self
            .engine
            .senders()
            .map(|record| record.stream.destination);
        let origins = self.engine.receivers().map(|record| record.stream.origin);
        let nodes = destinations.chain(origins);
        nodes
            .filter(|node| *node != self.did && self.links.to(*node).is_none())
            .collect()
    }

    /// The members of a private overlay that have no link on which to report their positions.
    fn unlinked_members(&self) -> OrderedSet<Did> {
        let Some(membership) = self.policies.gate().current() else {
            return OrderedSet::new();
        };
        let members = membership
            .roster()
            .entries()
            .filter(|(_, standing)| !standing.removed);
        let nodes = members.map(|(node, _)| node).chain([membership.owner()]);
        nodes
            .filter(|node| *node != self.did && self.links.to(*node).is_none())
            .collect()
    }

    fn take_positions(&mut self, peer: Did, notice: &PositionNotice, now: Now) {
        let mut skipped = false;
        for (class, highest) in Class::ALL.into_iter().zip(notice.0) {
            let stream = StreamKey {
                network: self.network,
                origin: self.did,
                destination: peer,
                class,
            };
            if let Some(skip) = Skip::past(&self.engine, stream, highest, now) {
                skipped |= self.skip_stream(skip, now);
                // This stores the skip, which a restart would otherwise undo.
                _ = self.engine.stage_reservation(stream, 1, now);
            }
        }
        // The clock does not protect a home whose sequences are ahead of it, so others may know of higher ones.
        let is_ahead = notice.0.iter().any(|highest| leads_clock(*highest, now));
        if is_ahead && self.positions.survey.is_none() {
            self.positions.survey =
                Some(Survey::new(self.unlinked_correspondents(), now.steady_ms));
        }
        if let Some(survey) = &mut self.positions.survey {
            survey.note_answer(peer);
            // A home that has lost sequences may also have lost the records of its correspondents.
            if is_ahead && skipped {
                survey.schedule_widening(now.steady_ms);
            }
        }
        if skipped && self.positions.warned.may_send(peer, now.steady_ms) {
            count(&mut self.counters.sends_refused, "replay/stale");
            tracing::warn!(%peer, "skipped the sequence numbers that a peer reports as used; this home went back in time, or a copy of it has run");
        }
    }
}

/// Receives the notices that are admitted.
#[derive(Debug)]
pub(crate) struct PositionSubsystem;

impl Subsystem for PositionSubsystem {
    fn stage(&self) -> Stage {
        Stage::Admitted
    }

    fn claims(&self, _: &Peer, message: &Message<'_>) -> bool {
        namespace_of(message) == Some(POSITION_NAMESPACE)
    }

    fn link_up(&self, peer: &mut Peer, remote: Did, now: Now) {
        if peer.has_position_ahead(remote, now) {
            peer.send_positions(remote, None, now);
        }
    }

    fn receive(&self, peer: &mut Peer, inbound: Inbound, now: Now) {
        let received = inbound.delivery.item();
        match peer.read_notice(received) {
            Some(QUERY) => peer.answer_with_positions(received, now),
            Some(notice) => peer.take_positions(received.origin(), &notice, now),
            None => {}
        }
        peer.free_slot(inbound.lane, Charge::Service, now);
    }

    fn due_ms(&self, peer: &Peer) -> Option<u64> {
        peer.positions.survey.as_ref()?.due_ms()
    }

    fn timeout(&self, peer: &mut Peer, now: Now) {
        let is_widening = |survey: &Survey| survey.is_widening_due(now.steady_ms);
        let members = peer
            .positions
            .survey
            .as_ref()
            .is_some_and(is_widening)
            .then(|| peer.unlinked_members());
        let Some(survey) = &mut peer.positions.survey else {
            return;
        };
        if let Some(members) = members {
            survey.widen(members);
        }
        for node in survey.poll(now.steady_ms) {
            peer.send_position_notice(node, None, &QUERY, now);
        }
    }
}
