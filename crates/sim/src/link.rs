//! A simulated link: two production sessions, and four ordered channels each way between them.

use std::collections::VecDeque;

use overlane_core::Class;
use overlane_core::lane::{ControlFrame, Numbered, PerLane, Session, SessionConfig};
use overlane_core::wire::frame::CONTROL_MARKER;
use overlane_peer::LinkId;
use overlane_peer::driver::link::dialling::Dial;
use overlane_peer::driver::registry::EndReason;

/// The capacity of a channel's send buffer, in messages.
const SEND_BUFFER: usize = 64;

/// A link. It exists until both ends have closed.
#[derive(Debug)]
pub(super) struct SimLink {
    pub(super) ends: [Option<End>; 2],
    /// The outgoing channels of each side.
    pub(super) directions: [PerLane<Channel>; 2],
    /// The nodes at its ends, dialler first.
    pub(super) nodes: [usize; 2],
    /// Whether the offer was routed over the ring.
    pub(super) by_ring: bool,
    /// The side whose answers to HELLOs and probes are late, and by how much. The other side
    /// therefore measures a longer round trip.
    pub(super) late_side: Option<(usize, u64)>,
}

/// One end of a link.
#[derive(Debug)]
pub(super) struct End {
    /// The node's local ID for the link.
    pub(super) id: LinkId,
    pub(super) session: Session,
    /// Whether the node has been notified that the link is up.
    pub(super) notified: bool,
    /// The channels that this end has opened. Messages that arrive earlier are dropped.
    pub(super) opened: PerLane<bool>,
    /// The next scheduled wake-up.
    pub(super) wake_ms: Option<u64>,
    /// A sample of the peer's wall clock, and the local monotonic time of its receipt.
    pub(super) witness: Option<(u64, u64)>,
    /// Why the node closed this end.
    pub(super) fate: Option<EndReason>,
    /// The dial through the ring that continues if this end does not open.
    pub(super) dial: Option<Box<Dial>>,
}

/// One class's channel in one direction.
#[derive(Debug, Default)]
pub(super) struct Channel {
    /// Messages waiting for room in the send buffer.
    pub(super) offered: VecDeque<Vec<u8>>,
    /// Messages in flight, with their arrival times.
    pub(super) in_flight: VecDeque<(u64, Vec<u8>)>,
    /// Whether an arrival event is scheduled.
    pub(super) scheduled: bool,
    /// Whether the transport abandoned a message. The channel is ordered, so no later message arrives.
    pub(super) given_up: bool,
}

impl End {
    pub(super) fn new(id: LinkId, config: SessionConfig, steady_ms: u64) -> Self {
        Self {
            id,
            session: Session::new(config, steady_ms),
            notified: false,
            opened: PerLane::default(),
            wake_ms: None,
            witness: None,
            fate: None,
            dial: None,
        }
    }
}

impl SimLink {
    pub(super) fn end(&mut self, side: usize) -> Option<&mut End> {
        self.ends.get_mut(side)?.as_mut()
    }

    pub(super) fn node(&self, side: usize) -> usize {
        let [one, other] = self.nodes;
        if side == 0 { one } else { other }
    }

    pub(super) fn channel(&mut self, from: usize, class: Class) -> &mut Channel {
        let [one, other] = &mut self.directions;
        let way = if from == 0 { one } else { other };
        way.of_mut(class)
    }

    /// The extra delay of a message from this side.
    pub(super) fn lateness_ms(&self, from: usize, message: &[u8]) -> u64 {
        let measured = || {
            let frame = message
                .strip_prefix(&CONTROL_MARKER)
                .map(ControlFrame::from_body);
            matches!(
                frame,
                Some(Ok(ControlFrame::HelloAck(_)
                    | ControlFrame::Numbered {
                        says: Numbered::Pong(_),
                        ..
                    }))
            )
        };
        let late = self
            .late_side
            .filter(|&(side, _)| side == from && measured());
        late.map_or(0, |(_, by_ms)| by_ms)
    }

    /// Discards all queued and in-flight messages from this side.
    pub(super) fn drop_outgoing(&mut self, from: usize) {
        for class in Class::ALL {
            let channel = self.channel(from, class);
            channel.offered.clear();
            channel.in_flight.clear();
        }
    }

    /// Whether any message is in flight from the first of these nodes to the second.
    pub(super) fn carries(&self, (from, to): (usize, usize)) -> bool {
        let mut ways = self.directions.iter().enumerate();
        ways.any(|(side, way)| {
            (self.node(side), self.node(1 - side)) == (from, to)
                && way.iter().any(|channel| !channel.in_flight.is_empty())
        })
    }

    pub(super) fn is_over(&self) -> bool {
        self.ends.iter().all(Option::is_none)
    }
}

impl Channel {
    /// Whether the send buffer accepts another message.
    pub(super) fn has_room(&self) -> bool {
        !self.given_up && self.in_flight.len() < SEND_BUFFER
    }
}
