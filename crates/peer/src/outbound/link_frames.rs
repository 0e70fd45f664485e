//! Queues link frames for their lanes, where they take turns with transactions.
//!
//! A link frame ends with its link. The outbox probes again for a lost acknowledgement, and a fetch
//! asks again for a lost block.

use std::collections::VecDeque;

use overlane_core::wire::link_frame::LinkFrame;
use overlane_core::{Class, Did};

use super::LaneKey;
use crate::{BlockEvent, Effect, LaneAnswer, Now, Peer, SendId};

/// With this many link frames waiting for a lane, further data travels in transactions.
const LINK_FRAMES_MAX: usize = 256;

/// The link frames that wait for one lane, at least one.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    /// Each frame, and the block that it completes.
    frames: VecDeque<(Vec<u8>, Option<SendId>)>,
    /// The first is with the driver.
    with_driver: bool,
    /// A transaction goes next, if one waits.
    had_turn: bool,
}

impl Peer {
    /// The lane to `to`, if it can take link frames.
    pub(crate) fn fast_lane(&self, to: Did, class: Class) -> Option<LaneKey> {
        self.lane_with_room((self.links.fast_to(to)?, class))
    }

    /// `lane`, if it has room for another link frame.
    pub(crate) fn lane_with_room(&self, lane: LaneKey) -> Option<LaneKey> {
        let waiting = self.outbound.link_frames.get(&lane);
        let has_room = waiting.is_none_or(|it| it.frames.len() < LINK_FRAMES_MAX);
        has_room.then_some(lane)
    }

    pub(crate) fn send_link_frame(&mut self, lane: LaneKey, frame: LinkFrame<'_>, now: Now) {
        self.queue_link_frame(lane, frame.to_frame(), None, now);
    }

    /// Queues a frame. If it completes a `block`, [`BlockEvent::Sent`] follows.
    pub(super) fn queue_link_frame(
        &mut self,
        lane: LaneKey,
        frame: Vec<u8>,
        block: Option<SendId>,
        now: Now,
    ) {
        let waiting = self.outbound.link_frames.entry(lane).or_default();
        waiting.frames.push_back((frame, block));
        self.pump_out_lane(lane, now);
    }

    /// Hands the driver the lane's next link frame. Returns `false` if it is a transaction's turn.
    pub(super) fn pump_link_frames(&mut self, lane: LaneKey) -> bool {
        let outbound = &mut self.outbound;
        let Some(waiting) = outbound.link_frames.get_mut(&lane) else {
            return false;
        };
        if waiting.with_driver
            || outbound.with_driver.contains_key(&lane)
            || outbound.full.contains(&lane)
        {
            return true;
        }
        let shares =
            outbound.lanes.contains_key(&lane) && !outbound.paced_lanes.contains_key(&lane);
        if std::mem::take(&mut waiting.had_turn) && shares {
            return false;
        }
        if let Some((frame, _)) = waiting.frames.front() {
            let ((link, class), frame) = (lane, frame.clone());
            waiting.with_driver = true;
            self.effects.push_back(Effect::Send { link, class, frame });
        }
        true
    }

    /// Takes the driver's answer. Returns `false` if it is not about a link frame.
    pub(super) fn link_frame_answered(
        &mut self,
        lane: LaneKey,
        answer: LaneAnswer,
        now: Now,
    ) -> bool {
        let waiting = self.outbound.link_frames.get_mut(&lane);
        let Some(waiting) = waiting.filter(|it| it.with_driver) else {
            return false;
        };
        waiting.with_driver = false;
        match answer {
            LaneAnswer::Full => _ = self.outbound.full.insert(lane),
            LaneAnswer::Placed => {
                waiting.had_turn = true;
                let block = waiting.frames.pop_front().and_then(|it| it.1);
                if waiting.frames.is_empty() {
                    self.outbound.link_frames.remove(&lane);
                }
                if let Some(id) = block {
                    self.report_block(BlockEvent::Sent(id));
                }
            }
            LaneAnswer::Gone => {
                self.drop_link_frames(lane);
                self.lane_gone(lane.0, now);
                self.settle(now);
            }
        }
        self.pump_out_lane(lane, now);
        true
    }

    pub(super) fn drop_link_frames(&mut self, lane: LaneKey) {
        let waiting = self.outbound.link_frames.remove(&lane).unwrap_or_default();
        for id in waiting.frames.into_iter().filter_map(|it| it.1) {
            self.report_block(BlockEvent::Sent(id));
        }
    }
}
