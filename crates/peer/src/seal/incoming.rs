//! Keeps admitted messages in order while workers open the sealed ones.
//!
//! Invariant (**opened in its turn**): later messages of the same origin and class wait behind one
//! that is being opened, whether or not they are sealed. Each already has a [`Charge`], which
//! bounds these queues.

use std::collections::VecDeque;

use overlane_core::ordered::OrderedMap;
use overlane_core::{Class, Did, TransactionDigest};

use super::job::SealTicket;
use crate::inbound::dispatch::Charge;
use crate::inbound::reorder::InboundLane;
use crate::{Delivery, LinkId, Refusal};

/// The origin and the class of messages that keep their order.
pub(super) type Origin = (Did, Class);

/// A message, with its link, its lane and what it holds in the dispatch queue.
pub(super) struct Arrived {
    pub(super) link: LinkId,
    pub(super) lane: InboundLane,
    pub(super) charge: Charge,
    pub(super) message: Result<Box<Delivery>, Refusal>,
}

/// The queues whose first message is being opened.
#[derive(Debug, Default)]
pub(super) struct OpenQueues {
    queues: OrderedMap<Origin, VecDeque<Entry>>,
    /// Each with its digest if its sender may wait for a confirmation.
    working: OrderedMap<SealTicket, (Origin, Option<TransactionDigest>)>,
}

#[derive(Debug)]
struct Entry {
    link: LinkId,
    lane: InboundLane,
    charge: Charge,
    state: State,
}

#[derive(Debug)]
enum State {
    Working(SealTicket),
    Ready(Result<Box<Delivery>, Refusal>),
}

impl OpenQueues {
    pub(super) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    /// Whether a message of this origin is being opened.
    pub(super) fn holds(&self, origin: Origin) -> bool {
        self.queues.contains_key(&origin)
    }

    /// Appends a message that a worker is opening.
    pub(super) fn push_working(
        &mut self,
        origin: Origin,
        (link, lane, charge): (LinkId, InboundLane, Charge),
        ticket: SealTicket,
        awaited: Option<TransactionDigest>,
    ) {
        self.working.insert(ticket, (origin, awaited));
        let state = State::Working(ticket);
        self.push(
            origin,
            Entry {
                link,
                lane,
                charge,
                state,
            },
        );
    }

    /// Appends a message that needs no worker.
    pub(super) fn push_ready(&mut self, origin: Origin, arrived: Arrived) {
        let Arrived {
            link,
            lane,
            charge,
            message,
        } = arrived;
        let state = State::Ready(message);
        self.push(
            origin,
            Entry {
                link,
                lane,
                charge,
                state,
            },
        );
    }

    /// Records a worker's result, and returns the queue that may continue.
    pub(super) fn finish(
        &mut self,
        ticket: SealTicket,
        opened: Result<Box<Delivery>, Refusal>,
    ) -> Option<(Origin, Option<TransactionDigest>)> {
        let (origin, awaited) = self.working.remove(&ticket)?;
        let queue = self.queues.get_mut(&origin)?;
        let is_it = |entry: &&mut Entry| matches!(entry.state, State::Working(it) if it == ticket);
        queue.iter_mut().find(is_it)?.state = State::Ready(opened);
        Some((origin, awaited))
    }

    /// Removes the queue's first message, unless a worker still has it.
    pub(super) fn pop(&mut self, origin: Origin) -> Option<Arrived> {
        let queue = self.queues.get_mut(&origin)?;
        if !matches!(queue.front()?.state, State::Ready(_)) {
            return None;
        }
        let first = queue.pop_front()?;
        if queue.is_empty() {
            self.queues.remove(&origin);
        }
        match first.state {
            State::Ready(message) => Some(Arrived {
                link: first.link,
                lane: first.lane,
                charge: first.charge,
                message,
            }),
            State::Working(_) => None,
        }
    }

    fn push(&mut self, origin: Origin, entry: Entry) {
        self.queues.entry(origin).or_default().push_back(entry);
    }
}
