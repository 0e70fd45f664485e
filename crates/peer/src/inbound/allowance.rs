//! Keeps single transactions within the receive queue's allowance, before they are admitted.
//!
//! A linked sender is paused, and loses nothing; only if it ignores that does its lane wait. A relayed
//! transaction that does not fit is refused and reported to its origin, and mail stays with its
//! holders, so whatever shares their link goes on.

use overlane_core::identity::Verified;
use overlane_core::mail::MAIL_DATA_MAX_BYTES;
use overlane_core::ring::WhyUnreachable;
use overlane_core::transaction::Payload;
use overlane_core::{Class, Coded};
use overlane_delivery::Allowance;
use overlane_delivery::Position;

use crate::inbound::reorder::InboundLane;
use crate::inbound::slot_bytes;
use crate::queues::is_link_local;
use crate::trace::{Step, trace_key};
use crate::{Now, Peer, Refusal, is_reserved};

/// Whether a transaction may be admitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fit {
    Yes,
    /// It waits until the transactions ahead of it are stored, or until there is room.
    Undecided,
    No,
}

impl Peer {
    /// Takes the receive queue's [`allowance`](overlane_delivery::Queues::allowance). Call it before
    /// passing on the actions of the same round.
    pub fn handle_queue_allowance(&mut self, mut allowance: Allowance, now: Now) {
        let requests = allowance.take_mail_requests();
        if requests.is_empty() && self.inbound.allowance.as_ref() == Some(&allowance) {
            return;
        }
        self.mail_service(now).handle_mail_requests(requests);
        if let Some(apps) = allowance.apps() {
            self.live.set_apps(apps);
        }
        self.resume_senders(&allowance);
        let known = self.inbound.allowance.as_ref().and_then(Allowance::apps);
        let has_new_apps = known != allowance.apps();
        if let Some(references) = self.references_mut() {
            references.set_disk_full(allowance.is_disk_full());
        }
        self.inbound.allowance = Some(allowance);
        if has_new_apps {
            self.share_tokens_with_references();
        }
        for lane in std::mem::take(&mut self.inbound.undecided) {
            self.pump_lane(lane, now);
        }
        self.mail_service(now).admit_fetched();
        self.settle(now);
    }

    /// Whether the first message of a lane, which is for this node, may be admitted.
    pub(crate) fn head_fits(&mut self, lane: InboundLane, now: Now) -> Fit {
        let ((peer, class), allowance) = (lane, &self.inbound.allowance);
        let (Some(Ok(payload)), Some(allowance)) = (self.inbound.arrivals.head(lane), allowance)
        else {
            return Fit::Yes;
        };
        // A lane that waits for a dispatch slot has passed this check, and must keep its head.
        if self.inbound.dispatch.is_waiting(class, peer) {
            return Fit::Yes;
        }
        let fit = self.fits(payload, self.inbound.dispatch.holds(class, peer));
        let bytes = slot_bytes(payload);
        if payload.origin() != peer || allowance.is_too_large(bytes) {
            return fit;
        }
        if fit == Fit::No || !allowance.is_within(peer, 100) && self.is_single(payload) {
            self.pause_sender(peer, now);
        }
        match fit {
            Fit::No if self.quota.pauses.take_grace(bytes) => Fit::Yes,
            Fit::No => Fit::Undecided,
            fit => fit,
        }
    }

    /// Whether a fetched mail may be admitted.
    pub(crate) fn mail_fits(&self, payload: &Verified<Payload>) -> bool {
        payload.origin() == self.did || self.fits(payload, self.pending_mails() > 0) == Fit::Yes
    }

    fn pending_mails(&self) -> usize {
        self.services.mail.admitting() + self.services.delivery.mails
    }

    /// Close to the limit, each lane admits one transaction at a time.
    fn fits(&self, payload: &Verified<Payload>, has_pending: bool) -> Fit {
        let Some(allowance) = &self.inbound.allowance else {
            return Fit::Yes;
        };
        let fits = |pending| allowance.fits(payload.origin(), slot_bytes(payload), pending);
        let ((slots, bytes), mails) = (self.inbound.dispatch.held(), self.pending_mails());
        let pending = (slots + mails, bytes + (mails * MAIL_DATA_MAX_BYTES) as u64);
        if fits(pending) || !self.is_single(payload) {
            return Fit::Yes;
        }
        match (fits((0, 0)), has_pending) {
            (true, false) => Fit::Yes,
            (true, true) => Fit::Undecided,
            (false, _) => Fit::No,
        }
    }

    /// Whether it would enter the receive queue without an outbox behind it.
    fn is_single(&self, payload: &Verified<Payload>) -> bool {
        let (transaction, class) = (payload.transaction(), payload.class());
        // The E2E lane must not wait for room, because live frames share it.
        if matches!(class, Class::Control | Class::E2e) || is_reserved(&payload.message()) {
            return false;
        }
        if !payload.is_sealed() {
            return true;
        }
        if is_link_local(payload) || Position::of(transaction.tx_id()).is_some() {
            return false;
        }
        // A sealed bundle or acknowledgement fits a frame, and looks like any other message.
        let is_own = || {
            self.open_now(payload)
                .is_some_and(|it| is_reserved(&it.message()))
        };
        transaction.data().is_large() || !is_own()
    }

    /// Refuses the first message of a lane, and returns its credit. It may be sent again.
    pub(crate) fn refuse_head(&mut self, lane: InboundLane, refusal: Refusal, now: Now) {
        let Some((carrier, Ok(payload))) = self.inbound.arrivals.pop(lane) else {
            return;
        };
        let code = refusal.code();
        self.note_step(trace_key(&payload), Step::Refused { code }, now);
        self.whole_not_admitted(&payload);
        // An origin accepts reports only of transactions that it had forwarded.
        if payload.origin() != lane.0 {
            self.router()
                .report_payload(&payload, WhyUnreachable::Congested, now);
        }
        self.refuse(carrier.link, lane, refusal);
        self.return_credit(carrier, lane);
    }
}
