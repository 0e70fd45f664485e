//! Sends and receives acknowledgements as link frames.
//!
//! They use the control lane, so they do not wait behind messages that go the same way.

use bytes::Bytes;
use overlane_core::Did;
use overlane_core::transaction::VerifyError;
use overlane_core::wire::cbor::Reader;
use overlane_delivery::Input;
use overlane_delivery::wire::Frame;

use super::DeliveryContext;
use crate::Refusal;

impl DeliveryContext<'_> {
    /// Sends a delivery frame as a link frame, if it is an acknowledgement for a peer that takes
    /// them. A probe is never one, because it must stay behind the bundles that it asks about.
    pub(super) fn send_link_ack(&mut self, to: Did, frame: &Bytes) -> bool {
        matches!(Frame::decode(frame), Ok(Frame::Ack(_))) && self.try_send_ack(to, frame)
    }

    /// Passes an acknowledgement to the outbox. It holds a dispatch slot until it is released.
    pub(crate) fn take_link_ack(&mut self, from: Did, frame: &[u8]) -> Result<(), Refusal> {
        let frame = Bytes::copy_from_slice(frame);
        let Ok(Frame::Ack(ack)) = Frame::decode(&frame) else {
            return Err(VerifyError::from(Reader::invalid(0, "acknowledgement")).into());
        };
        if !self.view().attached {
            return Ok(());
        }
        if !self.try_control_slot(from) {
            return Err(Refusal::QueueFull);
        }
        let port = self.state();
        let ticket = port.next_ticket;
        port.next_ticket += 1;
        port.link_acks.insert(ticket, from);
        port.report(match Frame::has_annex(&frame) {
            true => Input::LinkProof(ticket, from, frame),
            false => Input::LinkAck(ticket, from, ack),
        });
        Ok(())
    }
}
