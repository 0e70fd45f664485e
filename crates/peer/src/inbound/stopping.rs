//! Admission during a graceful stop, which confirms what the node has stored.
//!
//! New application messages wait in their lanes while the earlier ones are stored and confirmed. Once the links are
//! closing, no confirmation can leave. A waiting message is then dropped if its sender has asked for one, because that
//! sender mails it or reports the failure. All others are admitted, because nothing would send them again.

use overlane_core::Class;
use overlane_core::identity::Verified;
use overlane_core::ordered::OrderedSet;
use overlane_core::transaction::Payload;

use super::reorder::InboundLane;
use crate::{Now, Peer, is_reserved};

/// The stage of a graceful stop.
#[derive(Debug, Default)]
pub(super) enum Intake {
    #[default]
    Open,
    /// These lanes wait for the links to close.
    Paused(OrderedSet<InboundLane>),
    Finishing,
}

impl Intake {
    pub(super) fn is_stopping(&self) -> bool {
        !matches!(self, Self::Open)
    }

    /// Whether a stop affects this message, which is for this node.
    pub(super) fn affects(&self, payload: &Verified<Payload>) -> bool {
        self.is_stopping()
            && payload.class() == Class::Application
            && !is_reserved(&payload.message())
    }
}

impl Peer {
    /// Begins a graceful stop: application messages wait until [`finish_intake`](Self::finish_intake).
    pub fn pause_intake(&mut self) {
        if !self.inbound.intake.is_stopping() {
            self.inbound.intake = Intake::Paused(OrderedSet::new());
        }
    }

    /// Whether every admitted message is stored, and the confirmations that have a route are in their lanes.
    pub fn has_confirmed(&self) -> bool {
        let mut destinations = self.services.mail.pending_destinations();
        self.is_durable()
            && self.services.delivery.has_stored_all()
            && destinations.all(|to| self.route_own(to, (None, None)).is_none())
    }

    /// Admits the waiting messages whose senders expect no confirmation. Call it once the links are closing.
    pub fn finish_intake(&mut self, now: Now) {
        if let Intake::Paused(lanes) =
            std::mem::replace(&mut self.inbound.intake, Intake::Finishing)
        {
            for lane in lanes {
                self.pump_lane(lane, now);
            }
            self.settle(now);
        }
    }

    /// Drops a lane's first message unadmitted, so that its mailed copy is still new.
    pub(super) fn leave_to_sender(&mut self, lane: InboundLane) {
        if let Some((carrier, Ok(payload))) = self.inbound.arrivals.pop(lane) {
            self.whole_not_admitted(&payload);
            self.return_credit(carrier, lane);
        }
    }
}
