//! Restores lane order after verification workers, which finish in any order.
//!
//! Invariant (**lane order**): a lane's results leave in the order in which its frames arrived, and
//! no lane waits for another. A lane belongs to a peer, not to a link: frames from a new link queue
//! behind those of the old one, so that a stream cannot overtake itself. Credit bounds the frames
//! that a link has here, because it is returned only when they leave.

use std::collections::VecDeque;

use overlane_core::ordered::OrderedMap;
use overlane_core::{Class, Did};

use crate::LinkId;

/// Identifies the frames that a worker verifies as one job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct VerifyTicket {
    id: u64,
    frames: usize,
}

impl VerifyTicket {
    /// The number of its frames.
    pub fn frames(self) -> usize {
        self.frames
    }
}

/// The traffic of one class from one peer.
pub(crate) type InboundLane = (Did, Class);

/// The frame that a payload came in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Carrier {
    pub(crate) link: LinkId,
    /// Whether the payload is the frame's last, with which its credit returns.
    pub(crate) is_last: bool,
}

/// The inbound lanes of every peer. `T` is a payload's verification result.
#[derive(Debug)]
pub(crate) struct InboundLanes<T> {
    lanes: OrderedMap<InboundLane, VecDeque<Slot<T>>>,
    /// The lane of each ticket, by its id.
    working: OrderedMap<u64, InboundLane>,
    next_ticket: u64,
}

#[derive(Debug)]
struct Slot<T> {
    link: LinkId,
    state: State<T>,
}

#[derive(Debug)]
enum State<T> {
    /// A frame with this many payloads, in the job of the ticket that has this id.
    Working {
        ticket: u64,
        payloads: usize,
    },
    Ready(T),
    /// The same for a payload of a run frame that is not its last.
    ReadyInRun(T),
    /// A link frame, of which only the credit is left.
    Handled,
}

impl<T> Default for InboundLanes<T> {
    fn default() -> Self {
        Self {
            lanes: OrderedMap::new(),
            working: OrderedMap::new(),
            next_ticket: 0,
        }
    }
}

impl<T> InboundLanes<T> {
    /// Appends a frame whose result is already known.
    pub(crate) fn push_ready(&mut self, lane: InboundLane, link: LinkId, outcome: T) {
        let state = State::Ready(outcome);
        let slots = self.lanes.entry(lane).or_default();
        slots.push_back(Slot { link, state });
    }

    /// A frame of `link` that needs nothing but its credit returned.
    pub(crate) fn push_handled(&mut self, lane: InboundLane, link: LinkId) {
        let state = State::Handled;
        let slots = self.lanes.entry(lane).or_default();
        slots.push_back(Slot { link, state });
    }

    /// Takes the lane's first frame out if it is such a frame, and names its link.
    pub(crate) fn pop_handled(&mut self, lane: InboundLane) -> Option<LinkId> {
        let slots = self.lanes.get_mut(&lane)?;
        let is_handled = matches!(slots.front()?.state, State::Handled);
        let slot = is_handled.then(|| slots.pop_front())??;
        if slots.is_empty() {
            self.lanes.remove(&lane);
        }
        Some(slot.link)
    }

    /// A ticket that has no frames yet.
    pub(crate) fn new_ticket(&mut self) -> VerifyTicket {
        self.next_ticket += 1;
        VerifyTicket {
            id: self.next_ticket,
            frames: 0,
        }
    }

    /// Appends a frame that goes to a worker, and adds it to `ticket`. A ticket's frames must be of one lane and link.
    pub(crate) fn push_working(
        &mut self,
        lane: InboundLane,
        link: LinkId,
        ticket: &mut VerifyTicket,
        payloads: usize,
    ) {
        let state = self.start(lane, ticket, payloads);
        let slots = self.lanes.entry(lane).or_default();
        slots.push_back(Slot { link, state });
    }

    /// Puts a reassembled message, which goes to a worker, at the head of the lane in place of its
    /// chunks.
    pub(crate) fn push_front_working(&mut self, lane: InboundLane, link: LinkId) -> VerifyTicket {
        let mut ticket = self.new_ticket();
        let state = self.start(lane, &mut ticket, 1);
        let slots = self.lanes.entry(lane).or_default();
        slots.push_front(Slot { link, state });
        ticket
    }

    fn start(&mut self, lane: InboundLane, ticket: &mut VerifyTicket, payloads: usize) -> State<T> {
        if ticket.frames == 0 {
            self.working.insert(ticket.id, lane);
        }
        ticket.frames += 1;
        let ticket = ticket.id;
        State::Working { ticket, payloads }
    }

    /// Records a worker's result for each payload of a ticket's frames, and returns their lane and link. Returns `None`
    /// if they were dropped meanwhile. A frame for which a stopped worker has left no result gets `stopped()`.
    pub(crate) fn finish(
        &mut self,
        ticket: VerifyTicket,
        mut outcomes: Vec<T>,
        stopped: impl Fn() -> T,
    ) -> Option<(InboundLane, LinkId)> {
        let lane = self.working.remove(&ticket.id)?;
        let slots = self.lanes.get_mut(&lane)?;
        let mut finished = None;
        let mut frames_left = ticket.frames;
        // A backlog of verified frames is at the front, so the search starts at the back.
        for at in (0..slots.len()).rev() {
            let slot = slots.get_mut(at)?;
            let payloads = match slot.state {
                State::Working {
                    ticket: id,
                    payloads,
                } if id == ticket.id => payloads,
                _ => continue,
            };
            let link = slot.link;
            let mut own = outcomes.drain(outcomes.len().saturating_sub(payloads)..);
            slot.state = State::Ready(own.next_back().unwrap_or_else(&stopped));
            if own.len() > 0 {
                let mut behind = slots.split_off(at);
                slots.extend(own.map(State::ReadyInRun).map(|state| Slot { link, state }));
                slots.append(&mut behind);
            }
            finished = Some((lane, link));
            frames_left -= 1;
            if frames_left == 0 {
                break;
            }
        }
        finished
    }

    /// The result of the lane's first frame, once it is known.
    pub(crate) fn head(&self, lane: InboundLane) -> Option<&T> {
        match &self.lanes.get(&lane)?.front()?.state {
            State::Ready(outcome) | State::ReadyInRun(outcome) => Some(outcome),
            State::Working { .. } | State::Handled => None,
        }
    }

    /// Removes the lane's first payload if its result is known.
    pub(crate) fn pop(&mut self, lane: InboundLane) -> Option<(Carrier, T)> {
        let slots = self.lanes.get_mut(&lane)?;
        let Slot { link, state } = slots.pop_front()?;
        let is_last = matches!(state, State::Ready(_));
        let outcome = match state {
            State::Ready(outcome) | State::ReadyInRun(outcome) => outcome,
            state @ (State::Working { .. } | State::Handled) => {
                slots.push_front(Slot { link, state });
                return None;
            }
        };
        if slots.is_empty() {
            self.lanes.remove(&lane);
        }
        Some((Carrier { link, is_last }, outcome))
    }

    /// Drops the remaining frames of a link to `peer`, and returns their number by class.
    pub(crate) fn forget(&mut self, peer: Did, link: LinkId) -> Vec<(Class, usize)> {
        let mut dropped = Vec::new();
        for class in Class::ALL {
            let Some(slots) = self.lanes.get_mut(&(peer, class)) else {
                continue;
            };
            let before = slots.len();
            slots.retain(|slot| {
                if let (true, State::Working { ticket, .. }) = (slot.link == link, &slot.state) {
                    self.working.remove(ticket);
                }
                slot.link != link
            });
            dropped.push((class, before - slots.len()));
            if slots.is_empty() {
                self.lanes.remove(&(peer, class));
            }
        }
        dropped
    }

    /// How many jobs are with a worker.
    pub(crate) fn verifying(&self) -> usize {
        self.working.len()
    }

    /// The number of queued frames whose link satisfies `counts`. A run frame counts once.
    pub(crate) fn count(&self, counts: impl Fn(LinkId) -> bool) -> usize {
        let slots = self.lanes.values().flatten();
        let frames = slots.filter(|slot| !matches!(slot.state, State::ReadyInRun(_)));
        frames.filter(|slot| counts(slot.link)).count()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const LINK: LinkId = LinkId(7);
    const LANE: InboundLane = (Did([1; 20]), Class::Storage);

    fn last_of(link: LinkId) -> Carrier {
        Carrier {
            link,
            is_last: true,
        }
    }

    impl<T: Default> InboundLanes<T> {
        /// Appends one job, whose frames have these numbers of payloads.
        fn push_job(&mut self, lane: InboundLane, frames: &[usize]) -> VerifyTicket {
            let mut ticket = self.new_ticket();
            for &payloads in frames {
                self.push_working(lane, LINK, &mut ticket, payloads);
            }
            ticket
        }

        fn answer(
            &mut self,
            ticket: VerifyTicket,
            outcomes: Vec<T>,
        ) -> Option<(InboundLane, LinkId)> {
            self.finish(ticket, outcomes, T::default)
        }
    }

    #[test]
    fn law_each_frame_of_a_job_keeps_its_position_and_its_credit() {
        let mut lanes = InboundLanes::default();
        let mut ticket = lanes.push_job(LANE, &[1, 2]);
        lanes.push_ready(LANE, LINK, 4);
        lanes.push_working(LANE, LINK, &mut ticket, 1);
        let stopped = lanes.push_job(LANE, &[1, 1]);
        assert_eq!([ticket.frames(), lanes.verifying()], [3, 2]);
        lanes.answer(stopped, vec![6]);
        lanes.answer(ticket, vec![1, 2, 3, 5]);
        let left = Vec::from_iter(std::iter::from_fn(|| lanes.pop(LANE)));
        assert!(
            left.iter()
                .map(|(_, number)| *number)
                .eq([1, 2, 3, 4, 5, 0, 6])
        );
        let last = left.iter().filter(|(carrier, _)| carrier.is_last);
        assert!(last.map(|(_, number)| *number).eq([1, 3, 4, 5, 0, 6]));
    }

    #[test]
    fn a_run_takes_the_position_of_its_frame_and_returns_one_credit() {
        let mut lanes = InboundLanes::default();
        let tickets = [2, 3, 1].map(|payloads| lanes.push_job(LANE, &[payloads]));
        lanes.answer(tickets[1], vec![2, 3, 4]);
        lanes.answer(tickets[2], vec![5]);
        lanes.answer(tickets[0], vec![0, 1]);
        assert_eq!(lanes.count(|_| true), 3);
        let left = Vec::from_iter(std::iter::from_fn(|| lanes.pop(LANE)));
        assert!(left.iter().map(|(_, number)| *number).eq(0..6));
        let last = left.iter().filter(|(carrier, _)| carrier.is_last);
        assert!(last.map(|(_, number)| *number).eq([1, 4, 5]));
    }

    proptest! {
        /// Frames of two lanes finish in random order.
        #[test]
        fn law_lane_order_holds_however_workers_finish(
            order in Just((0..24usize).collect::<Vec<_>>()).prop_shuffle()
        ) {
            let mut lanes = InboundLanes::default();
            let other = (LANE.0, Class::Control);
            let tickets: Vec<_> = (0..24)
                .map(|index| lanes.push_job(if index % 2 == 0 { LANE } else { other }, &[1]))
                .collect();
            let mut left = OrderedMap::<InboundLane, Vec<usize>>::new();
            for index in order {
                let lane = lanes.answer(tickets[index], vec![index]);
                let (lane, _) = lane.ok_or(TestCaseError::fail("the lane is known"))?;
                while let Some((_, index)) = lanes.pop(lane) {
                    left.entry(lane).or_default().push(index);
                }
            }
            prop_assert_eq!(&left[&LANE], &(0..24).step_by(2).collect::<Vec<_>>());
            prop_assert_eq!(&left[&other], &(1..24).step_by(2).collect::<Vec<_>>());
            prop_assert_eq!(lanes.count(|_| true), 0);
        }
    }

    #[test]
    fn lane_order_spans_links() {
        let mut lanes = InboundLanes::default();
        let newer = LinkId(8);
        let ticket = lanes.push_job(LANE, &[1]);
        lanes.push_ready(LANE, newer, "second");
        assert_eq!(lanes.head(LANE), None);
        assert_eq!(lanes.pop(LANE), None);
        assert_eq!(lanes.answer(ticket, vec!["first"]), Some((LANE, LINK)));
        assert_eq!(lanes.head(LANE), Some(&"first"));
        assert_eq!(lanes.pop(LANE), Some((last_of(LINK), "first")));
        assert_eq!(lanes.pop(LANE), Some((last_of(newer), "second")));
        assert_eq!(lanes.pop(LANE), None);
    }

    #[test]
    fn results_for_dropped_frames_are_ignored() {
        let mut lanes = InboundLanes::default();
        let ticket = lanes.push_job(LANE, &[1]);
        lanes.push_ready(LANE, LinkId(8), "other");
        assert_eq!(lanes.forget(LANE.0, LINK), [(Class::Storage, 1)]);
        assert_eq!(lanes.answer(ticket, vec!["late"]), None);
        assert_eq!(lanes.count(|link| link == LINK), 0);
        assert_eq!(lanes.pop(LANE), Some((last_of(LinkId(8)), "other")));
        assert_eq!(lanes.count(|_| true), 0);
    }
}
