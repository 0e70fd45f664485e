//! Cancellation of sends.
//!
//! Invariant (**cancellation**): a withdrawn send still has exactly one result. Either it is
//! cancelled, in which case no lane took all of it and its destination never admits it, or the
//! request came too late and it gets its receipt. The request is never lost, whether the message is
//! waiting for pacing, the engine, a lane or the driver. A reserved sequence is skipped.
//!
//! Dropping the future of a send does not cancel it.

use super::{LaneKey, Paced, Placing, Withdrawn};
use crate::ring::is_own;
use crate::{Now, Peer, SendError, SendId, Staged};

impl Peer {
    /// Cancels a send, unless a lane has already taken it. The send's result shows which happened.
    /// It does nothing for a send that has its result.
    pub fn cancel(&mut self, id: SendId, now: Now) {
        if is_own(id) {
            return;
        }
        if self.withdraw_unsealed(id, now) || self.withdraw_from_session(id) {
            return self.settle(now);
        }
        match self.outbound.withdraw(id) {
            Withdrawn::Unsigned(destination, bytes) => {
                self.outbound.end(id, destination, bytes, None);
                self.sent(id, Err(SendError::Cancelled));
            }
            Withdrawn::Queued(lane, placing) => {
                self.take_back(*placing);
                self.pump_out_lane(lane, now);
            }
            Withdrawn::InHand => {}
            Withdrawn::NotHere => {
                let of =
                    |staged: &Staged| matches!(staged, Staged::Reservation(_, it, _) if *it == id);
                if self.staged.values().any(of) {
                    self.outbound.withdraw_later(id);
                }
            }
        }
        self.settle(now);
    }

    /// Cancels the lane's first message, if that was requested and the driver has not queued all of
    /// it.
    pub(crate) fn take_back_head(&mut self, lane: LaneKey) -> bool {
        let Some(placing) = self.outbound.withdrawn_head(lane) else {
            return false;
        };
        self.take_back(placing);
        true
    }

    pub(crate) fn take_back(&mut self, placing: Placing) {
        let is_cut = placing.cut.is_some();
        match placing.paced {
            Some(paced) => self.take_back_paced(placing.id, paced, is_cut),
            None => {
                let to = placing.receipt.stream.destination;
                self.outbound.end(placing.id, to, placing.bytes, None);
                self.sent(placing.id, Err(SendError::Cancelled));
            }
        }
    }

    /// Cancels a message that has passed pacing, and refunds it. A chunked one has not paid yet,
    /// because it pays with its last chunk.
    pub(crate) fn take_back_paced(&mut self, id: SendId, paced: Paced, is_cut: bool) {
        if !is_cut {
            self.outbound.give_back(paced);
        }
        let ((destination, _), bytes) = paced;
        self.outbound.end(id, destination, bytes, Some(paced));
        self.sent(id, Err(SendError::Cancelled));
    }
}
