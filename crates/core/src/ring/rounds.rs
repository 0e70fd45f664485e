//! Stabilisation: the periodic rounds that correct the successors, predecessor and fingers.
//!
//! A round asks the first successor for its neighbours and adopts its list. It then queries any
//! nearer successor that the response names, and notifies the resulting first successor.
//!
//! Invariant: a node becomes the first successor only through its own fresh response, and its list
//! is adopted with it. Zave's proof of the corrected Chord depends on this.

use super::bounds::{
    CANDIDATES_PER_ROUND, NEIGHBOUR_TRIES, REQUEST_MS, REST_AFTER_ROUNDS, REST_LOOKUP_ROUNDS,
    SELF_CHECK_ROUNDS, SILENT_MAX, SILENT_MS, STABILISE_MS, STABILISE_QUICK_MS, SUCCESSORS_KEPT,
};
use super::error::RingRefusal;
use super::machine::Ring;
use super::members::Members;
use super::message::{RequestId, RingMessage};
use super::requests::Purpose;
use crate::Backoff;
use crate::Seeded;
use crate::ids::Did;
use crate::lane::bounds::BACKLOG_WAIT_MAX_MS;

/// Lengthens a delay by a random part of it.
pub(super) fn with_jitter(random: &mut Seeded, delay_ms: u64) -> u64 {
    delay_ms.saturating_add(random.below(delay_ms / super::bounds::JITTER_PART + 1))
}

/// Rounds slow down while nothing changes.
const INTERVAL: Backoff = Backoff::new(STABILISE_QUICK_MS, STABILISE_MS);

/// The schedule of rounds.
#[derive(Debug, Clone)]
pub(super) struct Rounds {
    pub(super) next_ms: u64,
    since_change: u32,
    number: u64,
    candidates: u8,
}

impl Rounds {
    pub(super) fn new(next_ms: u64) -> Self {
        Self {
            next_ms,
            since_change: 0,
            number: 0,
            candidates: 0,
        }
    }
}

impl Ring {
    /// Runs one round.
    pub(super) fn round(&mut self, now_ms: u64) {
        self.counters.rounds = self.counters.rounds.saturating_add(1);
        self.rounds.number = self.rounds.number.wrapping_add(1);
        self.rounds.candidates = 0;
        let pause_ms = INTERVAL.next_ms(&mut self.rounds.since_change);
        self.rounds.next_ms = now_ms.saturating_add(with_jitter(&mut self.random, pause_ms));
        self.silent.retain(|_, until_ms| *until_ms > now_ms);

        let contact = self.contact();
        match (self.members.first(), self.members.predecessor()) {
            (Some(_), _) => {
                self.refresh(now_ms);
                self.check_predecessor(now_ms);
                let due =
                    self.rounds.number.is_multiple_of(REST_LOOKUP_ROUNDS) || !self.is_at_rest();
                self.look_for_finger(due, now_ms);
                let check = due && self.rounds.number.is_multiple_of(SELF_CHECK_ROUNDS);
                if let (true, Some(contact)) = (check, contact) {
                    self.look_for_itself(contact, now_ms);
                }
            }
            (None, predecessor) => {
                // Without a successor, the predecessor is a candidate for that role too.
                if let Some(predecessor) = predecessor {
                    self.consider(predecessor, now_ms);
                    self.check_predecessor(now_ms);
                }
                if let Some(contact) = contact {
                    self.look_for_itself(contact, now_ms);
                }
            }
        }
        self.want_links(now_ms);
    }

    fn is_at_rest(&self) -> bool {
        self.rounds.since_change >= REST_AFTER_ROUNDS
            && self.needs().iter().all(|node| self.linked.contains(node))
    }

    /// Resets the backoff and brings the next round forward.
    pub(super) fn hurry(&mut self, now_ms: u64) {
        self.rounds.since_change = 0;
        let soon_ms = now_ms.saturating_add(with_jitter(&mut self.random, STABILISE_QUICK_MS));
        self.rounds.next_ms = self.rounds.next_ms.min(soon_ms);
    }

    /// Asks the first successor for its neighbours.
    pub(super) fn refresh(&mut self, now_ms: u64) {
        let under_way = self.requests.any(|purpose| *purpose == Purpose::Refresh);
        if let (Some(first), false) = (self.members.first(), under_way) {
            self.ask_state(first, Purpose::Refresh, now_ms);
        }
    }

    /// Probes a later successor that is suspected of failure, unless it is linked. Waiting until it
    /// is first would detect adjacent failures only one at a time.
    ///
    /// Never having had a link is no reason for suspicion. The route to such a node leads through
    /// the first successor, and fails whenever that does.
    pub(super) fn check_successor(&mut self, node: Did, now_ms: u64) {
        let mut farther = self.members.successors().iter().skip(1);
        let asked = self.requests.all();
        let asked = asked.filter(|it| it.1.purpose == Purpose::Successor);
        if farther.any(|it| *it == node)
            && !self.linked.contains(&node)
            && asked.count() < SUCCESSORS_KEPT
            && !self.requests.is_put(&Purpose::Successor, node)
        {
            self.ask_state(node, Purpose::Successor, now_ms);
        }
    }

    /// Probes the predecessor, unless it is linked.
    pub(super) fn check_predecessor(&mut self, now_ms: u64) {
        let under_way = self
            .requests
            .any(|purpose| *purpose == Purpose::Predecessor);
        if let (Some(predecessor), false) = (self.members.predecessor(), under_way)
            && !self.linked.contains(&predecessor)
        {
            self.ask_state(predecessor, Purpose::Predecessor, now_ms);
        }
    }

    /// Queries `node` if it would be a nearer first successor.
    pub(super) fn consider(&mut self, node: Did, now_ms: u64) {
        let under_way = self.requests.is_put(&Purpose::Candidate, node);
        let asks = self.members.is_nearer(node)
            && !self.is_silent(node)
            && !under_way
            && self.rounds.candidates < CANDIDATES_PER_ROUND
            && !mutant!(self.members, SeesNoCandidates);
        if !asks {
            return;
        }
        self.rounds.candidates += 1;
        if mutant!(self.members, TakesCandidatesUnasked) {
            self.members.adopt(node, &[]);
        }
        self.ask_state(node, Purpose::Candidate, now_ms);
    }

    /// Builds the response that lists this node's neighbours.
    pub(super) fn state(&self, id: RequestId) -> RingMessage {
        RingMessage::State {
            id,
            predecessor: self.members.predecessor(),
            successors: self.members.successors().to_vec(),
        }
    }

    /// Handles a response from the first successor, or from a nearer candidate.
    pub(super) fn neighbour_answered(
        &mut self,
        from: Did,
        its_predecessor: Option<Did>,
        its_successors: &[Did],
        now_ms: u64,
    ) {
        let is_first = self.members.first() == Some(from);
        if !is_first && !self.members.is_nearer(from) {
            return;
        }
        // A node without a successor has not joined a ring yet. Adopting its empty list would
        // replace a valid one and make the ring depend on a dead end.
        let in_no_ring = its_successors.is_empty() && !mutant!(self.members, TakesWhoIsInNoRing);
        match (in_no_ring && self.members.first().is_some(), is_first) {
            (true, false) => return,
            (true, true) => {}
            (false, _) => {
                if self.members.adopt(from, its_successors) {
                    self.changed(now_ms);
                    // Its list may still include nodes that we know to be unresponsive.
                    for &node in its_successors {
                        if self.is_silent(node) {
                            self.check_successor(node, now_ms);
                        }
                    }
                }
            }
        }
        self.is_confirmed = its_predecessor == Some(self.own);
        let nearer = its_predecessor.filter(|&node| {
            self.members.is_nearer(node)
                && !self.is_silent(node)
                && !mutant!(self.members, SeesNoCandidates)
        });
        match nearer {
            Some(node) if self.rounds.candidates < CANDIDATES_PER_ROUND => {
                self.consider(node, now_ms);
            }
            _ if its_predecessor != Some(self.own) => self.notify(from),
            _ => {}
        }
        self.look_for_finger(false, now_ms);
    }

    /// Handles Notify: `from` considers this node its successor.
    pub(super) fn notified(&mut self, from: Did, now_ms: u64) {
        let before = self.members.predecessor();
        if !self.members.rectify(from) {
            // The current predecessor may have failed.
            self.check_predecessor(now_ms);
        } else if before != Some(from) {
            self.changed(now_ms);
        }
        if self.members.first().is_none() {
            self.consider(from, now_ms);
        }
    }

    /// Handles Leave from `from`, whose successors were `its_successors`.
    pub(super) fn left(
        &mut self,
        from: Did,
        its_successors: &[Did],
        now_ms: u64,
    ) -> Result<(), RingRefusal> {
        if !Members::is_ordered(from, its_successors) {
            return Err(RingRefusal::Disordered { from });
        }
        self.forget(from, now_ms);
        if self.members.first().is_none() {
            let next = its_successors.iter().find(|&&node| node != self.own);
            if let Some(&next) = next {
                self.consider(next, now_ms);
            }
        }
        Ok(())
    }

    /// Drops a node that has left the ring from the neighbours and fingers.
    pub fn forget(&mut self, node: Did, now_ms: u64) {
        self.note_silent(node, now_ms);
        if self.members.drop_predecessor(node) {
            self.changed(now_ms);
        }
        if self.members.successors().contains(&node) {
            self.successor_is_gone(node, now_ms);
        }
        self.fingers.forget(node);
        self.want_links(now_ms);
    }

    /// The link to `peer` is moving a backlog, which requests and answers may be waiting behind.
    /// Their timeouts start again, for at most [`BACKLOG_WAIT_MAX_MS`] in all.
    pub fn handle_backlog(&mut self, peer: Did, now_ms: u64) {
        let again_ms = now_ms.saturating_add(REQUEST_MS);
        for request in self.requests.addressed_to(peer) {
            let latest_ms = request.asked_ms.saturating_add(BACKLOG_WAIT_MAX_MS);
            request.due_ms = request.due_ms.max(again_ms.min(latest_ms));
        }
    }

    /// Retransmits a timed-out request to a neighbour. Returns `false` if its attempts are used up,
    /// or it is not eligible.
    pub(super) fn asks_again(&mut self, id: RequestId, now_ms: u64) -> bool {
        let Some(request) = self.requests.get_mut(id) else {
            return false;
        };
        let neighbour = request.purpose.judges_a_neighbour();
        if !neighbour || request.tries >= NEIGHBOUR_TRIES || request.due_ms > now_ms {
            return false;
        }
        request.tries += 1;
        request.due_ms = now_ms.saturating_add(REQUEST_MS);
        let (to, message) = (request.to, request.message.clone());
        self.counters.requests = self.counters.requests.saturating_add(1);
        self.send(to, message);
        true
    }

    /// Drops a failed successor. If it was the first, queries the next immediately.
    pub(super) fn successor_is_gone(&mut self, node: Did, now_ms: u64) {
        self.note_silent(node, now_ms);
        let was_first = self.members.drop_successor(node);
        self.is_confirmed &= !was_first;
        self.fingers.forget(node);
        self.changed(now_ms);
        if was_first {
            // Requests to the failed node must not delay the query to the next.
            self.requests.give_up_all(&Purpose::Refresh, node);
            self.refresh(now_ms);
        }
    }

    /// Handles an unresponsive candidate. The first successor stays, and is notified.
    pub(super) fn candidate_is_gone(&mut self, node: Did, now_ms: u64) {
        self.note_silent(node, now_ms);
        if let Some(first) = self.members.first() {
            self.notify(first);
        }
    }

    /// Drops a failed predecessor. The next one will announce itself with Notify.
    pub(super) fn predecessor_is_gone(&mut self, node: Did, now_ms: u64) {
        if !mutant!(self.members, KeepsADeadPredecessor) && self.members.drop_predecessor(node) {
            self.note_silent(node, now_ms);
            self.changed(now_ms);
        }
    }

    /// Records an unresponsive node.
    pub(super) fn note_silent(&mut self, node: Did, now_ms: u64) {
        if self.silent.len() >= SILENT_MAX
            && let Some((&soonest, _)) = self.silent.iter().min_by_key(|(_, until)| **until)
        {
            self.silent.remove(&soonest);
        }
        self.silent.insert(node, now_ms.saturating_add(SILENT_MS));
    }

    pub(super) fn is_silent(&self, node: Did) -> bool {
        self.silent.contains_key(&node)
    }

    /// Updates the set of links that are needed but missing.
    pub(super) fn want_links(&mut self, now_ms: u64) {
        let unlinked = |node: &Did| !self.linked.contains(node);
        let needed: Vec<Did> = self.needs().into_iter().filter(unlinked).collect();
        let later = self.members.predecessor();
        self.wants.set(needed, later, now_ms);
    }

    fn changed(&mut self, now_ms: u64) {
        self.counters.changes = self.counters.changes.saturating_add(1);
        if self.keeps_fingers {
            self.fingers.prove_successors(self.members.successors());
        }
        self.hurry(now_ms);
        self.want_links(now_ms);
    }

    fn notify(&mut self, successor: Did) {
        if !mutant!(self.members, NotifiesNobody) {
            self.send(successor, RingMessage::Notify);
        }
    }

    fn ask_state(&mut self, to: Did, purpose: Purpose, now_ms: u64) {
        let id = self.requests.draw();
        self.ask(id, to, purpose, RingMessage::Ask { id }, now_ms);
    }

    /// A random linked peer, so that no peer is queried by everyone or by no one.
    fn contact(&mut self) -> Option<Did> {
        let peers = u64::try_from(self.linked.len()).unwrap_or(u64::MAX);
        let at = self.random.next_u64().checked_rem(peers)?;
        self.linked.iter().nth(usize::try_from(at).ok()?).copied()
    }
}
