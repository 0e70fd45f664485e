//! Seals outgoing messages, between the send request and the stream's queue.
//!
//! Invariant (sealed or refused): a message that is to be sealed is never sent in the clear. If it
//! cannot be sealed, its send fails with the reason. **Signing order** still holds: a message that
//! waits to be sealed blocks later sends of its stream, whether or not they are sealed.

use std::collections::VecDeque;

use overlane_core::ordered::OrderedMap;
use overlane_core::{Class, Coded, Did};

use super::job::SealTicket;
use crate::outbound::OutKey;
use crate::{Outgoing, SendError, SendId};

/// The maximum number of concurrent key lookups. A send that needs one more is refused with
/// `seal/keys_asked`. The messages that wait for keys count as pending sends.
pub const ASKED_KEYS_MAX: usize = 64;

/// The queues of streams whose first message is not sealed yet.
#[derive(Debug, Default)]
pub(super) struct SealQueues {
    queues: OrderedMap<OutKey, VecDeque<Waiting>>,
    working: OrderedMap<SealTicket, OutKey>,
}

#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) id: SendId,
    /// The bytes that it holds of the pending limit.
    pub(super) bytes: u64,
    state: State,
}

#[derive(Debug)]
enum State {
    /// The destination's key is not known.
    NoKey(Box<Outgoing>),
    /// A worker is sealing it.
    Working(SealTicket),
    /// It leaves once it is first in the queue.
    Ready(Box<Outgoing>),
}

/// The state in which a cancellation found its send.
pub(super) enum Withdrawn {
    /// It was removed, and held this many bytes.
    Taken(u64),
    /// A worker is sealing it.
    Working,
}

/// The end of a queue, behind its last running job. All messages that wait for the key are there, because they get
/// their jobs together. Searching the whole queue for each message would make a burst quadratic.
fn unstarted(queue: &VecDeque<Waiting>) -> std::ops::RangeFrom<usize> {
    let last_job = queue
        .iter()
        .rposition(|waiting| matches!(waiting.state, State::Working(_)));
    last_job.map_or(0, |index| index + 1)..
}

impl SealQueues {
    pub(super) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    /// Whether this stream has a queue.
    pub(super) fn holds(&self, stream: OutKey) -> bool {
        self.queues.contains_key(&stream)
    }

    /// Appends a message to its stream's queue.
    pub(super) fn push(&mut self, stream: OutKey, id: SendId, outgoing: Outgoing) {
        let bytes = outgoing.data_bytes();
        let state = match outgoing.seal {
            Some(_) => State::NoKey(Box::new(outgoing)),
            None => State::Ready(Box::new(outgoing)),
        };
        let waiting = Waiting { id, bytes, state };
        self.queues.entry(stream).or_default().push_back(waiting);
    }

    /// Starts a job for each message that waited for this key.
    pub(super) fn work(
        &mut self,
        stream: OutKey,
        mut begin: impl FnMut(SendId, Box<Outgoing>) -> SealTicket,
    ) {
        let Some(queue) = self.queues.get_mut(&stream) else {
            return;
        };
        for waiting in queue.range_mut(unstarted(queue)) {
            // A placeholder that is overwritten at once. No job has this ticket.
            let state = std::mem::replace(&mut waiting.state, State::Working(SealTicket(u64::MAX)));
            waiting.state = match state {
                State::NoKey(outgoing) => {
                    let ticket = begin(waiting.id, outgoing);
                    self.working.insert(ticket, stream);
                    State::Working(ticket)
                }
                state => state,
            };
        }
    }

    /// Whether a message of this stream waits for its destination's key.
    pub(super) fn waits(&self, stream: OutKey) -> bool {
        let mut tail = self
            .queues
            .get(&stream)
            .into_iter()
            .flat_map(|queue| queue.range(unstarted(queue)));
        tail.any(|waiting| matches!(waiting.state, State::NoKey(_)))
    }

    /// The streams to `destination` that wait.
    pub(super) fn of(&self, destination: Did) -> Vec<OutKey> {
        let streams = Class::ALL.into_iter().map(|class| (destination, class));
        streams.filter(|stream| self.holds(*stream)).collect()
    }

    /// The send that a worker has under this ticket.
    pub(super) fn id_of(&self, ticket: SealTicket) -> Option<SendId> {
        let queue = self.queues.get(self.working.get(&ticket)?)?;
        let is_it =
            |waiting: &&Waiting| matches!(waiting.state, State::Working(it) if it == ticket);
        queue.iter().find(is_it).map(|waiting| waiting.id)
    }

    /// Records a worker's result, and returns the send. A message that was not sealed is removed.
    pub(super) fn finish(
        &mut self,
        ticket: SealTicket,
        sealed: Option<Box<Outgoing>>,
    ) -> Option<(OutKey, SendId, u64)> {
        let stream = self.working.remove(&ticket)?;
        let queue = self.queues.get_mut(&stream)?;
        let is_it = |waiting: &Waiting| matches!(waiting.state, State::Working(it) if it == ticket);
        let at = queue.iter().position(is_it)?;
        let (id, bytes) = queue.get(at).map(|waiting| (waiting.id, waiting.bytes))?;
        match sealed {
            Some(outgoing) => {
                if let Some(waiting) = queue.get_mut(at) {
                    waiting.state = State::Ready(outgoing);
                }
            }
            None => drop(queue.remove(at)),
        }
        Some((stream, id, bytes))
    }

    /// Removes the stream's first message if it is ready.
    pub(super) fn pop(&mut self, stream: OutKey) -> Option<(SendId, Outgoing)> {
        let queue = self.queues.get_mut(&stream)?;
        if queue.is_empty() {
            self.queues.remove(&stream);
            return None;
        }
        if !matches!(queue.front()?.state, State::Ready(_)) {
            return None;
        }
        let first = queue.pop_front()?;
        if queue.is_empty() {
            self.queues.remove(&stream);
        }
        match first.state {
            State::Ready(outgoing) => Some((first.id, *outgoing)),
            State::NoKey(_) | State::Working(_) => None,
        }
    }

    /// Removes the messages that wait for this stream's key.
    pub(super) fn give_up(&mut self, stream: OutKey) -> Vec<Waiting> {
        let Some(queue) = self.queues.get_mut(&stream) else {
            return Vec::new();
        };
        let waits = |waiting: &Waiting| matches!(waiting.state, State::NoKey(_));
        let (given_up, kept): (Vec<_>, VecDeque<_>) = {
            let queue = std::mem::take(queue).into_iter();
            let (given_up, kept): (Vec<_>, Vec<_>) = queue.partition(waits);
            (given_up, kept.into())
        };
        *queue = kept;
        given_up
    }

    /// Removes a send, unless a worker has it.
    pub(super) fn withdraw(&mut self, id: SendId) -> Option<(OutKey, Withdrawn)> {
        for (&stream, queue) in &mut self.queues {
            let Some(at) = queue.iter().position(|waiting| waiting.id == id) else {
                continue;
            };
            let working = |waiting: &Waiting| matches!(waiting.state, State::Working(_));
            if queue.get(at).is_some_and(working) {
                return Some((stream, Withdrawn::Working));
            }
            let bytes = queue.remove(at).map_or(0, |waiting| waiting.bytes);
            return Some((stream, Withdrawn::Taken(bytes)));
        }
        None
    }
}

/// The error for a destination whose key cannot be found.
pub(super) fn no_key(destination: Did, why: &impl Coded) -> SendError {
    SendError::NoKey {
        destination,
        why: why.code(),
    }
}
