//! Cancellation of sends.
//!
//! Invariant (**cancellation**): a withdrawn send still has exactly one result. Either it is
//! cancelled, in which case no lane took all of it and its destination never admits it, or the
//! request came too late and it gets its receipt. The request is never lost, whether the message is
//! waiting for pacing, the engine, a lane or the driver. A reserved sequence is skipped.
//!
//! Dropping the future of a send does not cancel it.

use super::{LaneEntry, LaneKey, Paced, Withdrawn};
use crate::ring::is_own;
use crate::{Now, Peer, SendError, SendId, Staged};

impl Peer {
    /// Cancels a send, unless a lane has already taken it. The send's result shows which happened.
    /// It does nothing for a send that has its result.
    pub fn cancel(&mut self, id: SendId, now: Now) {
        if is_own(id) {
            return;
        }
        if self.withdraw_unsealed(id, now) {
            return self.settle(now);
        }
        match self.outbound.withdraw(id) {
            Withdrawn::Unsigned(destination, bytes) => {
                self.outbound.end(id, destination, bytes, None);
                self.sent(id, Err(SendError::Cancelled));
            }
            Withdrawn::Queued(lane, entry) => {
                self.cancel_entry(*entry);
                self.pump_out_lane(lane, now);
            }
            Withdrawn::WithDriver => {}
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
    pub(crate) fn cancel_head(&mut self, lane: LaneKey) -> bool {
        let Some(entry) = self.outbound.withdrawn_head(lane) else {
            return false;
        };
        self.cancel_entry(entry);
        true
    }

    pub(crate) fn cancel_entry(&mut self, entry: LaneEntry) {
        let is_cut = entry.cut.is_some();
        match entry.paced {
            Some(paced) => self.cancel_paced(entry.id, paced, is_cut),
            None => {
                let to = entry.receipt.stream.destination;
                self.outbound.end(entry.id, to, entry.bytes, None);
                self.sent(entry.id, Err(SendError::Cancelled));
            }
        }
    }

    /// Cancels a message that has passed pacing, and refunds it. A chunked one has not paid yet,
    /// because it pays with its last chunk.
    pub(crate) fn cancel_paced(&mut self, id: SendId, paced: Paced, is_cut: bool) {
        if !is_cut {
            self.outbound.give_back(paced);
        }
        let ((destination, _), bytes) = paced;
        self.outbound.end(id, destination, bytes, Some(paced));
        self.sent(id, Err(SendError::Cancelled));
    }
}
