//! Simulated lanes with credit, and the faults of their frames.

use std::collections::VecDeque;

use overlane_core::Class;
use overlane_core::transaction::payloads_in;
use overlane_host::LinkCommand;
use overlane_peer::LinkId;
use overlane_peer::{Event, LaneAnswer};

use super::broken::Broken;
use super::{LANE_PLACES, Mesh};

/// The number of frames that may be unconsumed at the far end of a simulated lane.
const LANE_CREDIT: usize = 16;

/// What happens to frames between two hosts.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct FrameFaults {
    pub(crate) loss_percent: u64,
    pub(crate) duplicate_percent: u64,
    pub(crate) reorders: bool,
}

/// One direction of one lane.
#[derive(Default)]
pub(super) struct Lane {
    pub(super) frames: VecDeque<Vec<u8>>,
    untaken: usize,
    refused: bool,
    delivered: u64,
    /// In a defective mesh: the frame that is held back, and the delivery count at that time.
    held: Option<(u64, Vec<u8>)>,
}

impl Lane {
    /// As in a real lane, a run frame takes a slot for each of its transactions.
    pub(super) fn places(&self) -> usize {
        self.frames.iter().map(|frame| payloads_in(frame)).sum()
    }

    /// Keeps a frame back until more than a window's worth has passed it.
    fn hold_back(&mut self, frame: Vec<u8>) -> Vec<u8> {
        const HELD_AT: u64 = 5;
        const PASSES: u64 = 40;
        match self.held.take() {
            None if self.delivered == HELD_AT => match self.frames.pop_front() {
                Some(next) => {
                    self.held = Some((self.delivered, frame));
                    next
                }
                None => frame,
            },
            Some((since, held)) if self.delivered == since + PASSES => {
                self.frames.push_front(frame);
                held
            }
            held => {
                self.held = held;
                frame
            }
        }
    }
}

impl Mesh {
    pub(super) fn command_link(&mut self, index: usize, command: LinkCommand) {
        let node = &mut self.nodes[index];
        match command {
            LinkCommand::Send(link, class, frame) if self.slow_lanes => {
                node.placing.push_back((link, class, frame));
            }
            LinkCommand::Send(link, class, frame) => self.place(index, link, class, frame),
            LinkCommand::Credit(..)
                if self.broken == Some(Broken::RefusedFrameNotCredited)
                    && matches!(node.events.last(), Some(Event::Refused { .. })) => {}
            LinkCommand::Credit(link, class) => {
                let far = self.far_end(link, index);
                if let Some(lane) = far.and_then(|far| self.lanes.get_mut(&(link, far, class))) {
                    lane.untaken = lane.untaken.checked_sub(1).expect("taken once a frame");
                }
            }
            LinkCommand::AwaitDrain(link, class) => {
                let now = self.now(index);
                self.host(index).handle_lane_room(link, class, now);
            }
            LinkCommand::Close(link) if self.may_close => self.close(index, link),
            LinkCommand::Close(link) => panic!("no slot for {link}"),
            // `Mesh::stop` closes them, once their frames have arrived.
            LinkCommand::CloseAll { .. } => node.is_unlinking = true,
            LinkCommand::Cut(link, _) => self.cut(link),
            LinkCommand::Connect(peer) => self.offer_link(index, peer),
            LinkCommand::Answer {
                offer, from, bytes, ..
            } => self.answer_link(index, offer, from, &bytes),
        }
    }

    fn far_end(&self, link: LinkId, index: usize) -> Option<usize> {
        let ends = self.links.get(&link)?;
        Some(ends[usize::from(ends[0] == index)])
    }

    /// The lanes that have a frame, and credit to deliver it.
    pub(super) fn ready_lanes(&self) -> impl Iterator<Item = (LinkId, usize, Class)> {
        let ready = self.lanes.iter().filter(|((link, from, _), lane)| {
            let is_deaf = || {
                self.far_end(*link, *from)
                    .is_some_and(|to| self.deaf.contains(&to))
            };
            !lane.frames.is_empty() && lane.untaken < LANE_CREDIT && !is_deaf()
        });
        ready.map(|(&key, _)| key)
    }

    /// The number of frames in all lanes.
    pub(crate) fn frames_in_flight(&self) -> usize {
        self.lanes.values().map(|lane| lane.frames.len()).sum()
    }

    /// Delivers every frame that a node has sent, as far as credit allows.
    pub(crate) fn deliver_from(&mut self, from: usize) {
        loop {
            self.run_instant_steps();
            let Some((link, _, class)) = self.ready_lanes().find(|it| it.1 == from) else {
                return;
            };
            self.deliver(link, from, class);
        }
    }

    /// Puts a frame in its lane and reports the result to the peer.
    pub(super) fn place(&mut self, index: usize, link: LinkId, class: Class, frame: Vec<u8>) {
        let gone = self.leaving.contains(&link) || !self.links.contains_key(&link);
        let answer = if gone {
            LaneAnswer::Gone
        } else {
            if let Some((of, heard)) = &mut self.overheard
                && (*of == index || self.links[&link].contains(of))
            {
                heard.push(frame.clone());
            }
            let lost = self.broken == Some(Broken::HeirsNotSought) && self.seeks(index, &frame);
            let lane = self.lanes.entry((link, index, class)).or_default();
            if lost {
                LaneAnswer::Placed
            } else if lane.places() < LANE_PLACES {
                lane.frames.push_back(frame);
                LaneAnswer::Placed
            } else {
                lane.refused = true;
                LaneAnswer::Full
            }
        };
        let now = self.now(index);
        self.peer(index).handle_lane(link, class, answer, now);
    }

    /// A node closes one of its links.
    fn close(&mut self, index: usize, link: LinkId) {
        // Both ends may close it at once.
        if let Some(ends) = self.links.get(&link) {
            let far = self.nodes[ends[usize::from(ends[0] == index)]].did;
            let needs = self.peer(index).ring().map(|ring| ring.needs());
            let needs = needs.unwrap_or_default();
            assert!(!needs.contains(&far), "{index} closed a link that it needs");
            self.closed.push((index, far));
            self.cut(link);
        }
    }

    pub(super) fn deliver(&mut self, link: LinkId, from: usize, class: Class) {
        let (to, faults) = (self.far_end(link, from).unwrap(), self.frame_faults);
        let lane = self.lanes.get_mut(&(link, from, class)).unwrap();
        let position = match faults.reorders {
            true => usize::try_from(self.random.below(lane.frames.len() as u64)).unwrap(),
            false => 0,
        };
        let mut frame = lane.frames.remove(position).unwrap();
        let mut happens = |percent| percent > 0 && self.random.below(100) < percent;
        let (is_lost, is_idle) = (happens(faults.loss_percent), self.idle.contains(&to));
        if !is_lost && happens(faults.duplicate_percent) {
            lane.frames.push_back(frame.clone());
        }
        lane.delivered += 1;
        if self.broken == Some(Broken::FrameHeldBack) {
            frame = lane.hold_back(frame);
        }
        let was_full = std::mem::take(&mut lane.refused);
        if !is_idle && !is_lost {
            lane.untaken += 1;
            self.host(to).receive(link, class, vec![frame.into()]);
            self.drain(to);
        } else if is_idle && class == Class::Control {
            self.told_idle.push((from, frame));
        }
        if was_full {
            self.wake_lane(from, link, class);
        }
    }
}
