//! Refuses the messages of senders that [`Policy::before_accept`](crate::policy::Policy::before_accept)
//! does not allow, and tells them.
//!
//! Invariant: such a message reaches no application and no queue, and is never confirmed. The check
//! comes after admission and decryption, because a sealed transaction can also be an acknowledgement
//! of this node's own message.

use bytes::Bytes;
use overlane_core::identity::Verified;
use overlane_core::replay::DELIVERY_NAMESPACE;
use overlane_core::transaction::{Message, Payload};
use overlane_core::{Coded, Did};
use overlane_delivery::wire::Frame;
use overlane_delivery::{Input, Position};

use super::reorder::InboundLane;
use crate::counters::count;
use crate::inbound::dispatch::Charge;
use crate::policy::PolicyRefusal;
use crate::services::namespace_of;
use crate::trace::{Step, trace_key};
use crate::{Delivery, LinkId, Now, Peer, is_reserved};

impl Peer {
    pub(crate) fn accepts(&self, sender: Did) -> Result<(), PolicyRefusal> {
        match sender == self.did {
            true => Ok(()),
            false => self.policies.accept(sender),
        }
    }

    /// Why an opened message is refused. The node's own protocols pass, except bundles of messages.
    pub(crate) fn screen(&self, sender: Did, message: &Message<'_>) -> Option<PolicyRefusal> {
        let refusal = self.accepts(sender).err()?;
        (!is_reserved(message) || is_bundle(message)).then_some(refusal)
    }

    /// Whether the sender's outbox tracks the message, so that the receive queue must answer it.
    pub(crate) fn is_from_outbox(&self, payload: &Verified<Payload>, opened: &Message<'_>) -> bool {
        let positioned = Position::of(payload.transaction().tx_id()).is_some();
        self.services.delivery.attached && (positioned || is_delivery(opened))
    }

    /// Refuses a message that arrived on a link, and frees its dispatch slot.
    pub(crate) fn refuse_live(
        &mut self,
        (link, lane, charge): (LinkId, InboundLane, Charge),
        delivery: &Delivery,
        refusal: PolicyRefusal,
        now: Now,
    ) {
        let (payload, code) = (delivery.item(), refusal.code());
        self.note_step(trace_key(payload), Step::Refused { code }, now);
        self.refuse(link, lane, refusal.into());
        if !is_delivery(&payload.message()) {
            self.mail_service(now)
                .notify_refused(payload.origin(), payload.digest());
        }
        if self.is_from_outbox(payload, &payload.message()) {
            self.delivery_service(now)
                .enqueue_live(Input::Refused, delivery, (lane, charge));
        } else {
            self.free_slot(lane, charge, now);
        }
    }

    /// Records the refusal of a mail.
    pub(crate) fn note_refused_mail(
        &mut self,
        payload: &Verified<Payload>,
        refusal: PolicyRefusal,
        now: Now,
    ) {
        let code = refusal.code();
        count(&mut self.counters.refused, code);
        self.note_step(trace_key(payload), Step::Refused { code }, now);
    }
}

fn is_delivery(message: &Message<'_>) -> bool {
    namespace_of(message) == Some(DELIVERY_NAMESPACE)
}

fn is_bundle(message: &Message<'_>) -> bool {
    let frame = || Frame::decode(&Bytes::copy_from_slice(message.body()));
    is_delivery(message) && matches!(frame(), Ok(Frame::Bundle(_)))
}
