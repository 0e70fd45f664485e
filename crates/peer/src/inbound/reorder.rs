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

/// Identifies a frame that a worker is verifying.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct VerifyTicket(pub u64);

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
    working: OrderedMap<VerifyTicket, InboundLane>,
    next_ticket: u64,
}

#[derive(Debug)]
struct Slot<T> {
    link: LinkId,
    state: State<T>,
}

#[derive(Debug)]
enum State<T> {
    Working(VerifyTicket),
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

    /// Appends a frame that goes to a worker.
    pub(crate) fn push_working(&mut self, lane: InboundLane, link: LinkId) -> VerifyTicket {
        let ticket = VerifyTicket(self.next_ticket);
        self.next_ticket += 1;
        self.working.insert(ticket, lane);
        let state = State::Working(ticket);
        let slots = self.lanes.entry(lane).or_default();
        slots.push_back(Slot { link, state });
        ticket
    }

    /// Puts a reassembled message, which goes to a worker, at the head of the lane in place of its
    /// chunks.
    pub(crate) fn push_front_working(&mut self, lane: InboundLane, link: LinkId) -> VerifyTicket {
        let ticket = VerifyTicket(self.next_ticket);
        self.next_ticket += 1;
        self.working.insert(ticket, lane);
        let state = State::Working(ticket);
        let slots = self.lanes.entry(lane).or_default();
        slots.push_front(Slot { link, state });
        ticket
    }

    /// Records a worker's result for each payload of a frame, and returns the frame's lane and link. Returns `None` if
    /// the frame was dropped meanwhile.
    pub(crate) fn finish(
        &mut self,
        ticket: VerifyTicket,
        mut outcomes: Vec<T>,
    ) -> Option<(InboundLane, LinkId)> {
        let lane = self.working.remove(&ticket)?;
        let slots = self.lanes.get_mut(&lane)?;
        // A backlog of verified frames is at the front, so the search starts at the back.
        let at = slots
            .iter()
            .rposition(|slot| matches!(slot.state, State::Working(working) if working == ticket))?;
        let slot = slots.get_mut(at)?;
        let link = slot.link;
        slot.state = outcomes.pop().map_or(State::Handled, State::Ready);
        if !outcomes.is_empty() {
            let mut behind = slots.split_off(at);
            let states = outcomes.into_iter().map(State::ReadyInRun);
            slots.extend(states.map(|state| Slot { link, state }));
            slots.append(&mut behind);
        }
        Some((lane, link))
    }

    /// The result of the lane's first frame, once it is known.
    pub(crate) fn head(&self, lane: InboundLane) -> Option<&T> {
        match &self.lanes.get(&lane)?.front()?.state {
            State::Ready(outcome) | State::ReadyInRun(outcome) => Some(outcome),
            State::Working(_) | State::Handled => None,
        }
    }

    /// Removes the lane's first payload if its result is known.
    pub(crate) fn pop(&mut self, lane: InboundLane) -> Option<(Carrier, T)> {
        let slots = self.lanes.get_mut(&lane)?;
        let Slot { link, state } = slots.pop_front()?;
        let is_last = matches!(state, State::Ready(_));
        let outcome = match state {
            State::Ready(outcome) | State::ReadyInRun(outcome) => outcome,
            state @ (State::Working(_) | State::Handled) => {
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
                if let (true, State::Working(ticket)) = (slot.link == link, &slot.state) {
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

    /// How many frames are with a worker.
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

    #[test]
    fn a_run_takes_the_position_of_its_frame_and_returns_one_credit() {
        let mut lanes = InboundLanes::default();
        let tickets = [(); 3].map(|()| lanes.push_working(LANE, LINK));
        lanes.finish(tickets[1], vec![2, 3, 4]);
        lanes.finish(tickets[2], vec![5]);
        lanes.finish(tickets[0], vec![0, 1]);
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
                .map(|index| lanes.push_working(if index % 2 == 0 { LANE } else { other }, LINK))
                .collect();
            let mut left = OrderedMap::<InboundLane, Vec<usize>>::new();
            for index in order {
                let lane = lanes.finish(tickets[index], vec![index]);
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
        let ticket = lanes.push_working(LANE, LINK);
        lanes.push_ready(LANE, newer, "second");
        assert_eq!(lanes.head(LANE), None);
        assert_eq!(lanes.pop(LANE), None);
        assert_eq!(lanes.finish(ticket, vec!["first"]), Some((LANE, LINK)));
        assert_eq!(lanes.head(LANE), Some(&"first"));
        assert_eq!(lanes.pop(LANE), Some((last_of(LINK), "first")));
        assert_eq!(lanes.pop(LANE), Some((last_of(newer), "second")));
        assert_eq!(lanes.pop(LANE), None);
    }

    #[test]
    fn results_for_dropped_frames_are_ignored() {
        let mut lanes = InboundLanes::default();
        let ticket = lanes.push_working(LANE, LINK);
        lanes.push_ready(LANE, LinkId(8), "other");
        assert_eq!(lanes.forget(LANE.0, LINK), [(Class::Storage, 1)]);
        assert_eq!(lanes.finish(ticket, vec!["late"]), None);
        assert_eq!(lanes.count(|link| link == LINK), 0);
        assert_eq!(lanes.pop(LANE), Some((last_of(LinkId(8)), "other")));
        assert_eq!(lanes.count(|_| true), 0);
    }
}
