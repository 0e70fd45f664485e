//! A node's outstanding requests.
//!
//! Invariant: a request has one ID, one destination and one type of response. It ends exactly once:
//! with its response, an error report or a timeout.

use std::collections::VecDeque;

use super::bounds::{LATE_MAX, OWN_REQUESTS, REQUESTS_MAX};
use super::chain::ChainLookup;
use super::lookup::Lookup;
use super::message::{RequestId, RingMessage};
use super::trace::{Path, Trace};
use crate::ids::Did;
use crate::ordered::OrderedMap;

/// The result of a caller's request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RingAnswer {
    /// The node is reachable.
    Pong {
        /// Hops that the request took.
        hops: u8,
        /// The round-trip time, in milliseconds.
        round_trip_ms: u64,
    },
    /// The node's answer to an offer.
    Answered(Vec<u8>),
    /// The route that messages take.
    Path(Path),
    /// The node's information on an account. It has not been verified.
    Key {
        /// The account's public key, in libp2p's protobuf form.
        account: Option<Vec<u8>>,
        /// Its contact card.
        card: Option<Vec<u8>>,
    },
    /// The first nodes after a ring ID, excluding the node with that ID.
    Chain(Vec<Did>),
}

/// The purpose of a request.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum Purpose {
    /// The first successor's neighbours.
    Refresh,
    /// Whether a nearer node is alive, and its neighbours.
    Candidate,
    /// Whether the predecessor is alive.
    Predecessor,
    /// Whether a later successor is alive.
    Successor,
    /// A step of a lookup.
    Lookup(Lookup),
    /// The successors of the last node found for a chain.
    ChainLookup(ChainLookup),
    /// A step of a trace.
    Trace(Trace),
    /// A caller's ping, offer or key request.
    User,
}

impl Purpose {
    /// Whether a failure of this request drops a neighbour. Such requests always get their full
    /// timeout and retries.
    pub(super) fn judges_a_neighbour(&self) -> bool {
        matches!(self, Self::Refresh | Self::Predecessor | Self::Successor)
    }
}

/// One request.
#[derive(Debug, Clone)]
pub(super) struct Request {
    pub(super) to: Did,
    pub(super) purpose: Purpose,
    pub(super) message: RingMessage,
    /// When the request was first made.
    pub(super) asked_ms: u64,
    pub(super) due_ms: u64,
    pub(super) tries: u8,
}

/// The requests of one node.
#[derive(Debug, Clone)]
pub(super) struct Requests {
    open: OrderedMap<RequestId, Request>,
    late: VecDeque<(RequestId, Did)>,
    next: u64,
}

impl Requests {
    /// Creates an empty set whose IDs start at `first`.
    pub(super) fn new(first: u64) -> Self {
        Self {
            open: OrderedMap::new(),
            late: VecDeque::new(),
            next: first,
        }
    }

    /// Allocates a request ID.
    pub(super) fn draw(&mut self) -> RequestId {
        let id = RequestId(self.next);
        self.next = self.next.wrapping_add(1);
        id
    }

    /// Whether the caller may make another request.
    pub(super) fn has_room(&self) -> bool {
        self.open.len() < REQUESTS_MAX - OWN_REQUESTS
    }

    pub(super) fn open(&mut self, id: RequestId, request: Request) {
        self.open.insert(id, request);
    }

    pub(super) fn get(&self, id: RequestId) -> Option<&Request> {
        self.open.get(&id)
    }

    pub(super) fn get_mut(&mut self, id: RequestId) -> Option<&mut Request> {
        self.open.get_mut(&id)
    }

    /// Completes a request. If it was retransmitted, further responses count as late.
    pub(super) fn close(&mut self, id: RequestId) -> Option<Request> {
        let request = self.open.remove(&id)?;
        if request.tries > 1 {
            self.note_late(id, request.to);
        }
        Some(request)
    }

    /// Abandons a request whose response may still arrive.
    pub(super) fn give_up(&mut self, id: RequestId) -> Option<Request> {
        let request = self.open.remove(&id)?;
        self.note_late(id, request.to);
        Some(request)
    }

    /// Abandons all requests to `to` for this purpose.
    pub(super) fn give_up_all(&mut self, purpose: &Purpose, to: Did) {
        while let Some(id) = self.put(purpose, to) {
            self.give_up(id);
        }
    }

    fn put(&self, purpose: &Purpose, to: Did) -> Option<RequestId> {
        let is_it = |it: &Request| it.purpose == *purpose && it.to == to;
        self.all().find(|it| is_it(it.1)).map(|it| it.0)
    }

    fn note_late(&mut self, id: RequestId, to: Did) {
        if self.late.len() >= LATE_MAX {
            self.late.pop_front();
        }
        self.late.push_back((id, to));
    }

    /// Whether a response belongs to an abandoned or retransmitted request.
    pub(super) fn is_late(&self, id: RequestId, from: Did) -> bool {
        self.late.contains(&(id, from))
    }

    /// Whether any outstanding request has a matching purpose.
    pub(super) fn any(&self, of: impl Fn(&Purpose) -> bool) -> bool {
        self.open.values().any(|request| of(&request.purpose))
    }

    /// Whether a request to `to` for this purpose is outstanding.
    pub(super) fn is_put(&self, purpose: &Purpose, to: Did) -> bool {
        self.put(purpose, to).is_some()
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (RequestId, &Request)> {
        self.open.iter().map(|(&id, request)| (id, request))
    }

    pub(super) fn addressed_to(&mut self, to: Did) -> impl Iterator<Item = &mut Request> {
        self.open.values_mut().filter(move |it| it.to == to)
    }

    /// The requests that have timed out.
    pub(super) fn due(&self, now_ms: u64) -> Vec<RequestId> {
        let due = self.open.iter().filter(|(_, it)| it.due_ms <= now_ms);
        due.map(|(&id, _)| id).collect()
    }

    pub(super) fn due_ms(&self) -> Option<u64> {
        self.open.values().map(|request| request.due_ms).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(tries: u8) -> (Requests, RequestId) {
        let mut requests = Requests::new(7);
        let id = requests.draw();
        let request = Request {
            to: Did([1; 20]),
            purpose: Purpose::Refresh,
            message: RingMessage::Ask { id },
            asked_ms: 0,
            due_ms: 5,
            tries,
        };
        requests.open(id, request);
        (requests, id)
    }

    #[test]
    fn late_and_unsolicited_answers_differ() {
        for (tries, late) in [(1, false), (2, true)] {
            let (mut requests, id) = put(tries);
            assert!(requests.close(id).is_some());
            assert_eq!(requests.is_late(id, Did([1; 20])), late);
            assert!(!requests.is_late(id, Did([2; 20])));
        }
        let (mut requests, id) = put(1);
        assert!(requests.give_up(id).is_some());
        assert!(requests.is_late(id, Did([1; 20])));
    }
}
