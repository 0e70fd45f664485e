//! Sends and receives acknowledgements as link frames.
//!
//! They use the control lane, so they do not wait behind messages that go the same way.

use bytes::Bytes;
use overlane_core::transaction::VerifyError;
use overlane_core::wire::cbor::Reader;
use overlane_core::wire::link_frame::LinkFrame;
use overlane_core::{Class, Did};
use overlane_delivery::Input;
use overlane_delivery::wire::Frame;

use crate::{Now, Peer, Refusal};

impl Peer {
    /// Sends a delivery frame as a link frame, if it is an acknowledgement for a peer that takes
    /// them. A probe is never one, because it must stay behind the bundles that it asks about.
    pub(super) fn send_link_ack(&mut self, to: Did, frame: &Bytes, now: Now) -> bool {
        let lane = self.fast_lane(to, Class::Control);
        let lane = lane.filter(|_| matches!(Frame::decode(frame), Ok(Frame::Ack(_))));
        if let Some(lane) = lane {
            self.send_link_frame(lane, LinkFrame::Ack(frame), None, now);
        }
        lane.is_some()
    }

    /// Passes an acknowledgement to the outbox. It holds a dispatch slot until it is released.
    pub(crate) fn take_link_ack(&mut self, from: Did, frame: &[u8]) -> Result<(), Refusal> {
        let Ok(Frame::Ack(ack)) = Frame::decode(&Bytes::copy_from_slice(frame)) else {
            return Err(VerifyError::from(Reader::invalid(0, "acknowledgement")).into());
        };
        let port = &mut self.queue_port;
        if !port.attached {
            return Ok(());
        }
        if !self.inbound.dispatch.try_slot(Class::Control, from) {
            return Err(Refusal::QueueFull);
        }
        let ticket = port.next_ticket;
        port.next_ticket += 1;
        port.link_acks.insert(ticket, from);
        port.report(Input::LinkAck(ticket, from, ack));
        Ok(())
    }
}
