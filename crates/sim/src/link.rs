//! A simulated link: two production sessions, and four ordered channels each way between them.

use std::collections::VecDeque;

use overlane_core::Class;
use overlane_core::lane::{ControlFrame, Numbered, PerLane, Session, SessionConfig};
use overlane_core::wire::frame::CONTROL_MARKER;
use overlane_peer::LinkId;

/// Messages that a channel's send buffer takes.
const SEND_BUFFER: usize = 64;

/// A link, until both its ends are over.
#[derive(Debug)]
pub(super) struct SimLink {
    pub(super) ends: [Option<End>; 2],
    /// What is under way from each side.
    pub(super) ways: [PerLane<Channel>; 2],
    /// The nodes at its ends; the first dialled.
    pub(super) nodes: [usize; 2],
    /// The offer came by way of the ring.
    pub(super) by_ring: bool,
    /// The side whose answers to HELLOs and probes are late, and by how much. The other side
    /// therefore measures a longer round trip.
    pub(super) late_side: Option<(usize, u64)>,
}

/// One end of a link.
#[derive(Debug)]
pub(super) struct End {
    /// Its number at its node.
    pub(super) id: LinkId,
    pub(super) session: Session,
    /// The node was told that it is up.
    pub(super) told: bool,
    /// Channels that this end has opened; what comes before vanishes.
    pub(super) opened: PerLane<bool>,
    /// When it is next woken, if it is.
    pub(super) wake_ms: Option<u64>,
    /// What the other side's clock showed, and when by this node's steady clock that was heard.
    pub(super) witness: Option<(u64, u64)>,
    /// Why its node ended it.
    pub(super) fate: Option<String>,
}

/// One class's channel in one direction.
#[derive(Debug, Default)]
pub(super) struct Channel {
    /// Messages that the send buffer has not taken.
    pub(super) offered: VecDeque<Vec<u8>>,
    /// Messages under way, and when each arrives.
    pub(super) under_way: VecDeque<(u64, Vec<u8>)>,
    /// An arrival is scheduled.
    pub(super) scheduled: bool,
    /// The transport gave a message up. The channel is ordered, so nothing behind that one arrives.
    pub(super) given_up: bool,
}

impl End {
    pub(super) fn new(id: LinkId, config: SessionConfig, steady_ms: u64) -> Self {
        Self {
            id,
            session: Session::new(config, steady_ms),
            told: false,
            opened: PerLane::default(),
            wake_ms: None,
            witness: None,
            fate: None,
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
        let [one, other] = &mut self.ways;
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

    /// Nothing of what this side sent arrives any more.
    pub(super) fn drop_way(&mut self, from: usize) {
        for class in Class::ALL {
            let channel = self.channel(from, class);
            channel.offered.clear();
            channel.under_way.clear();
        }
    }

    pub(super) fn is_over(&self) -> bool {
        self.ends.iter().all(Option::is_none)
    }
}

impl Channel {
    /// Whether the send buffer takes another message.
    pub(super) fn has_room(&self) -> bool {
        !self.given_up && self.under_way.len() < SEND_BUFFER
    }
}
