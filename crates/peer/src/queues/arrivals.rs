//! Hands admitted messages and fetched mail to the receive queue.

use bytes::Bytes;
use overlane_core::identity::Verified;
use overlane_core::mail::HoldProof;
use overlane_core::replay::{Custodial, DELIVERY_NAMESPACE, LINK_LOCAL_TAG, Verdict};
use overlane_core::transaction::{Message, Payload};
use overlane_core::{Class, Did, TransactionDigest};
use overlane_delivery::wire::Position;
use overlane_delivery::{Arrival, Carrier, Input, MailInfo, Source};

use super::QueueSubsystem;
use crate::inbound::reorder::InboundLane;
use crate::mail::MailEvent;
use crate::services::{Subsystem, namespace_of};
use crate::trace::Step;
use crate::{Admission, Delivery, Event, Now, Peer, is_reserved};

/// An arrival that the queues have not released.
pub(super) struct Ticket {
    of: Admission,
    verdict: Verdict,
    link_local: bool,
    holds: Holds,
}

/// [`Input::Arrival`] or [`Input::Refused`].
type AsInput = fn(Box<Arrival>) -> Input;

enum Holds {
    /// A dispatch slot, and this many bytes.
    Slot(InboundLane, u64),
    /// A mail in custody. Its holders keep it until it is stored here.
    Custody(Box<Custodial<Verified<Payload>>>),
}

pub(super) fn is_link_local(payload: &Verified<Payload>) -> bool {
    payload.is_sealed() && payload.transaction().tx_id().0.starts_with(&LINK_LOCAL_TAG)
}

impl Peer {
    /// Whether a payload that is not opened yet is an acknowledgement or a probe.
    pub(crate) fn is_delivery_control(&self, payload: &Verified<Payload>) -> bool {
        QueueSubsystem.claims(self, &payload.message())
    }

    /// Whether a transaction avoided durable admission by posing as a bundle.
    pub(crate) fn poses_as_bundle(&self, payload: &Verified<Payload>) -> bool {
        self.queue_port.attached
            && is_link_local(payload)
            && !QueueSubsystem.claims(self, &payload.message())
    }

    /// Whether admitting this transaction left its body here. With a queue, a crash can come
    /// between admission and storage.
    pub(crate) fn has_body_of(&self, digest: &TransactionDigest) -> bool {
        !self.queue_port.attached || self.is_confirmed(digest)
    }

    /// Whether the holders may drop their copy of a transaction that was admitted before.
    pub(crate) fn needs_no_copy(&self, payload: &Verified<Payload>) -> bool {
        let digest = payload.digest();
        self.has_body_of(&digest)
            || Position::of(payload.transaction().tx_id()).is_some()
            || self
                .queue_port
                .tickets
                .values()
                .any(|it| it.of.digest == digest)
    }

    pub(crate) fn enqueue_live(
        &mut self,
        delivery: &Delivery,
        lane: InboundLane,
        bytes: u64,
        now: Now,
    ) {
        self.enqueue_as(Input::Arrival, delivery, (lane, bytes), now);
    }

    /// Lets the receive queue answer the outbox of a refused sender.
    pub(crate) fn enqueue_refused(
        &mut self,
        delivery: &Delivery,
        lane: InboundLane,
        bytes: u64,
        now: Now,
    ) {
        self.enqueue_as(Input::Refused, delivery, (lane, bytes), now);
    }

    fn enqueue_as(
        &mut self,
        input: AsInput,
        delivery: &Delivery,
        (lane, bytes): (InboundLane, u64),
        now: Now,
    ) {
        let (payload, verdict) = (delivery.item(), delivery.verdict());
        let opened = payload.is_open().then(|| payload.message());
        let arrival = self.arrival(payload, verdict, opened, lane.0, now);
        let (of, link_local) = (Admission::of(payload), is_link_local(payload));
        self.enqueue(
            input,
            arrival,
            Ticket {
                of,
                verdict,
                link_local,
                holds: Holds::Slot(lane, bytes),
            },
        );
    }

    /// A mail that does not open is queued as it came.
    pub(crate) fn enqueue_mail(
        &mut self,
        mail: Custodial<Verified<Payload>>,
        hold: &HoldProof,
        now: Now,
    ) {
        let (payload, verdict, holder) = (mail.item(), mail.verdict(), hold.signer());
        let opened = self.open_now(payload);
        let opened = opened.as_ref().map(|data| data.message());
        if opened
            .is_some_and(|it| is_reserved(&it) && namespace_of(&it) != Some(DELIVERY_NAMESPACE))
        {
            self.counters.unclaimed = self.counters.unclaimed.saturating_add(1);
            return self.end_custody(mail, now);
        }
        let mut input: AsInput = Input::Arrival;
        if let Some(refusal) = self.screen(
            payload.origin(),
            &opened.unwrap_or_else(|| payload.message()),
        ) {
            self.note_refused_mail(payload, refusal, now);
            input = Input::Refused;
        }
        let mut arrival = self.arrival(payload, verdict, opened, holder, now);
        arrival.source.mail = Some(MailInfo {
            holder,
            held_ms: hold.held_ms(),
        });
        let origin = payload.origin();
        self.note_account(origin, payload.origin_delegation().account(), now);
        let (of, holds) = (Admission::of(payload), Holds::Custody(Box::new(mail)));
        self.enqueue(
            input,
            arrival,
            Ticket {
                of,
                verdict,
                link_local: false,
                holds,
            },
        );
        // The acknowledgement may have to be mailed after a restart.
        self.report_key(origin);
    }

    fn arrival(
        &self,
        payload: &Verified<Payload>,
        verdict: Verdict,
        opened: Option<Message<'_>>,
        via: Did,
        now: Now,
    ) -> Arrival {
        let message = opened.unwrap_or_else(|| payload.message());
        Arrival {
            ticket: self.queue_port.next_ticket,
            via,
            tx_id: payload.transaction().tx_id(),
            source: Source {
                from: payload.origin(),
                class: payload.class(),
                sealed: opened.is_some(),
                carrier: Carrier {
                    sequence: payload.sequence(),
                    digest: payload.digest(),
                },
                mail: None,
                received_ms: now.wall_ms,
                proofs: payload.to_stored(verdict, opened.is_some()).into(),
            },
            namespace: Bytes::copy_from_slice(
                namespace_of(&message).unwrap_or_default().as_bytes(),
            ),
            body: Bytes::copy_from_slice(message.body()),
        }
    }

    fn enqueue(&mut self, input: AsInput, arrival: Arrival, ticket: Ticket) {
        let port = &mut self.queue_port;
        port.next_ticket += 1;
        port.mails += usize::from(matches!(ticket.holds, Holds::Custody(_)));
        port.tickets.insert(arrival.ticket, ticket);
        port.report(input(Box::new(arrival)));
    }

    pub(super) fn confirm_stored(&mut self, ticket: u64, mail: bool, now: Now) {
        let Some(&Ticket {
            of,
            verdict,
            link_local,
            ..
        }) = self.queue_port.tickets.get(&ticket)
        else {
            return;
        };
        let (origin, digest) = (of.stream.origin, of.digest);
        self.note_later(digest, Step::HandedOver, now);
        if !link_local {
            self.note_admitted(origin, digest, now);
            self.remember_admitted(of, verdict, now);
        }
        if mail {
            self.emit(Event::Mail(MailEvent::Waits { origin, digest }));
        }
    }

    pub(super) fn release_arrival(&mut self, ticket: u64, now: Now) {
        if let Some(from) = self.queue_port.link_acks.remove(&ticket) {
            return self.free_slot((from, Class::Control), 0, now);
        }
        match self.queue_port.tickets.remove(&ticket).map(|it| it.holds) {
            Some(Holds::Slot(lane, bytes)) => self.free_slot(lane, bytes, now),
            Some(Holds::Custody(mail)) => {
                self.queue_port.mails -= 1;
                self.end_custody(*mail, now);
            }
            None => {}
        }
    }
}
