//! One node's ring state machine: its inputs and outputs.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::bounds::{FINGER_SLOTS, FOUND_BY_MAX, REQUEST_MS, STABILISE_QUICK_MS, SUCCESSORS_KEPT};
use super::error::{RingError, RingRefusal};
use super::fingers::Fingers;
use super::leaf::Leaf;
use super::lookup::LookupGoal;
use super::members::Members;
use super::message::{RequestId, RingMessage, WhyUnreachable};
use super::requests::{Purpose, Request, Requests, RingAnswer};
use super::rounds::Rounds;
use super::rounds::with_jitter;
use super::route::{Route, first_after, route};
use super::trace::{PathEnd, Trace};
use super::wants::Wants;
use crate::Seeded;
use crate::ids::Did;
use crate::transaction::HOP_BUDGET_MAX;

/// The configuration of a node's ring.
#[derive(Debug, Clone, Copy)]
pub struct RingConfig {
    /// Seeds jitter and request IDs. The caller should choose it at random.
    pub seed: u64,
    /// Successors kept.
    pub successors: usize,
    /// Whether it keeps fingers.
    pub fingers: bool,
}

impl RingConfig {
    /// The protocol's defaults, with this seed.
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            successors: SUCCESSORS_KEPT,
            fingers: true,
        }
    }
}

/// An output for the driver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RingAction {
    /// Sign and send this message.
    Send {
        /// The destination.
        to: Did,
        /// The node to send it via, if the ring may not route to the destination yet.
        via: Option<Did>,
        /// The node to send the response via, if the ring may not route to this node yet.
        reply_via: Option<Did>,
        /// The message.
        message: RingMessage,
    },
    /// Connect to this node, then report the result with [`Ring::handle_linked`] or
    /// [`Ring::handle_connect_failed`].
    Connect {
        /// The node.
        peer: Did,
    },
    /// A caller's request has finished.
    Done {
        /// The request.
        id: RequestId,
        /// Its result.
        result: Result<RingAnswer, RingError>,
    },
}

/// Counters since startup.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counters {
    /// Rounds of stabilisation.
    pub rounds: u64,
    /// Requests sent, including retransmissions.
    pub requests: u64,
    /// Responses received in time.
    pub answers: u64,
    /// Responses received after their request was abandoned.
    pub late_answers: u64,
    /// Requests abandoned without a response.
    pub unanswered: u64,
    /// Changes of successors or predecessor.
    pub changes: u64,
}

/// One node's ring state machine.
#[derive(Debug, Clone)]
pub struct Ring {
    pub(super) own: Did,
    pub(super) linked: BTreeSet<Did>,
    pub(super) members: Members,
    pub(super) fingers: Fingers,
    pub(super) keeps_fingers: bool,
    /// The slot that was looked up last.
    pub(super) finger: u8,
    pub(super) requests: Requests,
    pub(super) silent: BTreeMap<Did, u64>,
    /// For each unlinked node, the linked peer via which it was found. The ring may not route to it
    /// yet.
    pub(super) found_by: BTreeMap<Did, Did>,
    pub(super) wants: Wants,
    pub(super) rounds: Rounds,
    pub(super) random: Seeded,
    pub(super) counters: Counters,
    pub(super) leaving: bool,
    /// Set if this node is a leaf.
    pub(super) leaf: Option<Leaf>,
    /// A lookup just ended, so the next finger lookup is due immediately.
    pub(super) lookup_ended: bool,
    /// Whether the first successor's last response named this node as its predecessor.
    pub(super) is_confirmed: bool,
    /// When the ring last confirmed this node's successor.
    pub(super) checked_ms: Option<u64>,
    pub(super) actions: VecDeque<RingAction>,
}

impl Ring {
    /// Creates a node that has not joined a ring yet.
    pub fn new(own: Did, config: RingConfig, now_ms: u64) -> Self {
        let mut random = Seeded::new(config.seed);
        let requests = Requests::new(random.next_u64() >> 1);
        Self {
            own,
            linked: BTreeSet::new(),
            members: Members::new(own, config.successors),
            fingers: Fingers::new(own),
            keeps_fingers: config.fingers,
            finger: FINGER_SLOTS - 1,
            requests,
            silent: BTreeMap::new(),
            found_by: BTreeMap::new(),
            wants: Wants::default(),
            rounds: Rounds::new(
                now_ms.saturating_add(with_jitter(&mut random, STABILISE_QUICK_MS)),
            ),
            random,
            counters: Counters::default(),
            leaving: false,
            leaf: None,
            lookup_ended: false,
            is_confirmed: false,
            checked_ms: None,
            actions: VecDeque::new(),
        }
    }

    // Queries.

    /// Its neighbours.
    pub fn members(&self) -> &Members {
        &self.members
    }

    /// Its finger table.
    pub fn fingers(&self) -> &Fingers {
        &self.fingers
    }

    /// The peers it is linked to.
    pub fn linked(&self) -> &BTreeSet<Did> {
        &self.linked
    }

    /// Counters since startup.
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// The number of outstanding requests.
    pub fn waiting(&self) -> usize {
        self.requests.all().count()
    }

    /// When a lookup via another peer last confirmed this node's successor.
    pub fn confirmed_ms(&self) -> Option<u64> {
        self.checked_ms
    }

    /// The neighbours and fingers, in priority order. Links to them must never be evicted.
    pub fn needs(&self) -> Vec<Did> {
        let mut needs = self.members.successors().to_vec();
        let fingers = self.fingers.nodes().into_iter();
        for node in self.members.predecessor().into_iter().chain(fingers) {
            if !needs.contains(&node) {
                needs.push(node);
            }
        }
        needs
    }

    /// The next hop towards `destination`.
    pub fn route(&self, destination: Did, handed_off: bool) -> Route {
        route(self.own, &self.linked, destination, handed_off)
    }

    /// The next hop for a request that names a reply-via node. Avoids routing it back to `origin`
    /// if another peer makes progress.
    ///
    /// Among its contact's peers, a newcomer is usually the closest predecessor of its own
    /// successors. Its requests to them via that contact would otherwise return to it, and end
    /// there because it has no link to them yet.
    pub fn route_around(&self, origin: Did, destination: Did, handed_off: bool) -> Route {
        let routed = self.route(destination, handed_off);
        if routed.next_hop() != Some(origin) || destination == origin {
            return routed;
        }
        let mut others = self.linked.clone();
        others.remove(&origin);
        match route(self.own, &others, destination, handed_off) {
            Route::Ends => routed,
            around => around,
        }
    }

    /// The node via which responses should be sent while the ring may not route to this one: its
    /// nearest responsive linked successor. Returns `None` once it has a predecessor and is its
    /// first successor's predecessor.
    pub fn reply_via(&self) -> Option<Did> {
        let is_confirmed = self.members.predecessor().is_some() && self.is_confirmed;
        if is_confirmed {
            return None;
        }
        // An unresponsive peer may still be linked, but might forward nothing.
        let linked = self.linked.iter().copied();
        let awake: BTreeSet<Did> = linked.filter(|&peer| !self.is_silent(peer)).collect();
        first_after(self.own, &awake).or_else(|| first_after(self.own, &self.linked))
    }

    // Inputs.

    /// A link to `peer` is up.
    pub fn handle_linked(&mut self, peer: Did, now_ms: u64) {
        if peer == self.own || !self.linked.insert(peer) {
            return;
        }
        self.silent.remove(&peer);
        if self.members.first().is_none() {
            self.hurry(now_ms);
        } else if !self.leaving {
            self.consider(peer, now_ms);
            // The peer may belong to another ring, or know nodes that this ring does not.
            self.look_for_itself(peer, now_ms);
        }
        self.found_by.remove(&peer);
        self.want_links(now_ms);
    }

    /// The link to `peer` carries messages again, which a wrong clock may have kept it from.
    pub fn handle_resumed(&mut self, peer: Did, now_ms: u64) {
        if self.linked.remove(&peer) {
            self.handle_linked(peer, now_ms);
        }
    }

    /// The last link to `peer` is down.
    pub fn handle_unlinked(&mut self, peer: Did, now_ms: u64) {
        if !self.linked.remove(&peer) || self.leaving {
            return;
        }
        if self.members.first() == Some(peer) {
            self.refresh(now_ms);
        }
        self.check_successor(peer, now_ms);
        if self.members.predecessor() == Some(peer) {
            self.check_predecessor(now_ms);
        }
        self.want_links(now_ms);
    }

    /// A requested connection attempt failed.
    pub fn handle_connect_failed(&mut self, peer: Did, now_ms: u64) {
        self.wants.failed(peer, now_ms, &mut self.random);
    }

    /// Processes a message signed by `from`. It took `hops` hops, and its response should go via
    /// `via`.
    ///
    /// # Errors
    /// [`RingRefusal`]; the message has changed no state.
    pub fn handle_message(
        &mut self,
        from: Did,
        via: Option<Did>,
        hops: u8,
        message: RingMessage,
        now_ms: u64,
    ) -> Result<(), RingRefusal> {
        if self.leaf_ignores(&message) {
            return Ok(());
        }
        if self.leaving && message.asks().is_some() {
            // A departing node must not be adopted as a neighbour again.
            return Ok(());
        }
        let answer = match message {
            RingMessage::Ask { id } => self.state(id),
            RingMessage::Find { id, place } => self.found(from, id, place),
            RingMessage::Ping { id } => RingMessage::pong(id, hops),
            RingMessage::Where {
                id,
                destination,
                handed_off,
            } => self.there(id, destination, handed_off),
            RingMessage::Notify => {
                self.notified(from, now_ms);
                return Ok(());
            }
            RingMessage::Leave { successors, .. } => return self.left(from, &successors, now_ms),
            // Other layers handle these: forwarding checks Unreachable, links answer Offer, and
            // sealing answers KeyOf.
            RingMessage::Unreachable { .. }
            | RingMessage::Offer { .. }
            | RingMessage::KeyOf { .. } => return Ok(()),
            answer => return self.answered(from, answer, now_ms),
        };
        self.reply(from, via, answer);
        Ok(())
    }

    /// Handles a report from a node on the route that a request's destination is unreachable.
    pub fn handle_unreachable(
        &mut self,
        id: RequestId,
        reporter: Did,
        why: WhyUnreachable,
        now_ms: u64,
    ) {
        let Some(request) = self.requests.get(id) else {
            return;
        };
        // Only timeouts may drop a neighbour, because routes can fail temporarily while the ring
        // stabilises.
        if request.purpose.judges_a_neighbour() {
            return;
        }
        let to = request.to;
        self.gave_no_answer(id, RingError::Unreachable { to, reporter, why }, now_ms);
    }

    /// A request could not be sent.
    pub fn handle_not_sent(&mut self, id: RequestId, code: &'static str, now_ms: u64) {
        let Some(request) = self.requests.get(id) else {
            return;
        };
        let to = request.to;
        self.gave_no_answer(id, RingError::NotSent { to, code }, now_ms);
    }

    /// Expires requests, and runs the rounds, lookups and connection attempts that are due.
    pub fn handle_timeout(&mut self, now_ms: u64) {
        for id in self.requests.due(now_ms) {
            if let Some(request) = self.requests.get(id) {
                let to = request.to;
                let waited_ms = now_ms.saturating_sub(request.asked_ms);
                self.gave_no_answer(id, RingError::NoAnswer { to, waited_ms }, now_ms);
            }
        }
        if self.rounds.next_ms <= now_ms && self.stabilises() {
            self.round(now_ms);
        }
        if std::mem::take(&mut self.lookup_ended) {
            self.look_for_finger(false, now_ms);
        }
        while let Some(peer) = self.wants.poll(now_ms, &mut self.random) {
            self.actions.push_back(RingAction::Connect { peer });
        }
    }

    // Requests.

    /// Checks whether `to` is reachable.
    ///
    /// # Errors
    /// [`RingError::TooManyRequests`].
    pub fn ping(&mut self, to: Did, now_ms: u64) -> Result<RequestId, RingError> {
        let id = self.draw()?;
        self.ask(id, to, Purpose::User, RingMessage::Ping { id }, now_ms);
        Ok(id)
    }

    /// Offers `to` a link.
    ///
    /// # Errors
    /// [`RingError::TooManyRequests`].
    pub fn offer(&mut self, to: Did, offer: Vec<u8>, now_ms: u64) -> Result<RequestId, RingError> {
        let id = self.draw()?;
        let message = RingMessage::Offer { id, offer };
        self.ask(id, to, Purpose::User, message, now_ms);
        Ok(id)
    }

    /// Asks `to` for the sealing key of `account`.
    ///
    /// # Errors
    /// [`RingError::TooManyRequests`].
    pub fn ask_key(&mut self, to: Did, account: Did, now_ms: u64) -> Result<RequestId, RingError> {
        let id = self.draw()?;
        let message = RingMessage::KeyOf { id, account };
        self.ask(id, to, Purpose::User, message, now_ms);
        Ok(id)
    }

    /// Traces the route to `destination` by querying each hop.
    ///
    /// # Errors
    /// [`RingError::TooManyRequests`].
    pub fn trace(&mut self, destination: Did, now_ms: u64) -> Result<RequestId, RingError> {
        let id = self.draw()?;
        let trace = Trace {
            destination,
            hops: Vec::new(),
            handed_off: false,
        };
        let routed = self.route(destination, false);
        let handed_off = matches!(routed, Route::Across(_));
        self.follow(id, trace, routed.next_hop(), handed_off, now_ms);
        Ok(id)
    }

    /// Answers an offer, or declines it with a code.
    pub fn answer(
        &mut self,
        to: Did,
        via: Option<Did>,
        id: RequestId,
        answer: Result<Vec<u8>, String>,
    ) {
        let message = match answer {
            Ok(answer) => RingMessage::Answer { id, answer },
            Err(code) => RingMessage::Decline { id, code },
        };
        self.reply(to, via, message);
    }

    /// Answers a request for an account's sealing key.
    pub fn answer_key(
        &mut self,
        to: Did,
        via: Option<Did>,
        id: RequestId,
        (account, card): (Option<Vec<u8>>, Option<Vec<u8>>),
    ) {
        self.reply(to, via, RingMessage::Key { id, account, card });
    }

    /// Leaves the ring: notifies both neighbours, and stops stabilising.
    pub fn leave(&mut self) {
        self.leaving = true;
        let told: BTreeSet<Did> = self
            .members
            .first()
            .into_iter()
            .chain(self.members.predecessor())
            .collect();
        for to in told {
            self.send(to, self.leave_notice());
        }
    }

    pub(super) fn leave_notice(&self) -> RingMessage {
        RingMessage::Leave {
            predecessor: self.members.predecessor(),
            successors: self.members.successors().to_vec(),
        }
    }

    /// Sends an outstanding request again within its timeout, because the caller has found another route for it.
    pub fn resend(&mut self, id: RequestId) {
        if let Some(request) = self.requests.get(id) {
            self.counters.requests = self.counters.requests.saturating_add(1);
            self.send(request.to, request.message.clone());
        }
    }

    // Outputs.

    /// Returns the next output.
    pub fn poll_action(&mut self) -> Option<RingAction> {
        self.actions.pop_front()
    }

    /// When [`handle_timeout`](Self::handle_timeout) is next due.
    pub fn poll_timeout(&self) -> Option<u64> {
        if self.lookup_ended {
            return Some(0);
        }
        let round = self.stabilises().then_some(self.rounds.next_ms);
        let due = [round, self.requests.due_ms(), self.wants.due_ms()];
        due.into_iter().flatten().min()
    }

    /// Sends a message that this node originates.
    pub(super) fn send(&mut self, to: Did, message: RingMessage) {
        let via = self.relay_to(to);
        let reply_via = message.asks().and_then(|_| via.or(self.reply_via()));
        self.actions.push_back(RingAction::Send {
            to,
            via,
            reply_via,
            message,
        });
    }

    pub(super) fn ask(
        &mut self,
        id: RequestId,
        to: Did,
        purpose: Purpose,
        message: RingMessage,
        now_ms: u64,
    ) {
        self.counters.requests = self.counters.requests.saturating_add(1);
        self.send(to, message.clone());
        let request = Request {
            to,
            purpose,
            message,
            asked_ms: now_ms,
            due_ms: now_ms.saturating_add(REQUEST_MS),
            tries: 1,
        };
        self.requests.open(id, request);
    }

    /// Records that `node` was found via `contact`.
    pub(super) fn note_found(&mut self, node: Did, contact: Did) {
        if self.found_by.len() >= FOUND_BY_MAX
            && let Some((&any, _)) = self.found_by.first_key_value()
        {
            self.found_by.remove(&any);
        }
        if node != contact && node != self.own {
            self.found_by.insert(node, contact);
        }
    }

    /// The linked peer via which `to` was found, unless `to` is linked itself.
    fn relay_to(&self, to: Did) -> Option<Did> {
        let contact = self.found_by.get(&to).copied();
        contact.filter(|contact| self.linked.contains(contact) && !self.linked.contains(&to))
    }

    /// Sends a response to `to`, via `via` if that is set.
    fn reply(&mut self, to: Did, via: Option<Did>, message: RingMessage) {
        let via = via.filter(|&via| via != self.own);
        self.actions.push_back(RingAction::Send {
            to,
            via,
            reply_via: None,
            message,
        });
    }

    pub(super) fn draw(&mut self) -> Result<RequestId, RingError> {
        if self.requests.has_room() {
            return Ok(self.requests.draw());
        }
        Err(RingError::TooManyRequests)
    }

    fn there(&self, id: RequestId, destination: Did, handed_off: bool) -> RingMessage {
        let routed = if destination == self.own {
            Route::Ends
        } else {
            self.route(destination, handed_off)
        };
        RingMessage::There {
            id,
            next_hop: routed.next_hop(),
            handed_off: handed_off || matches!(routed, Route::Across(_)),
        }
    }

    /// Handles a response. It must match an outstanding request's ID, destination and type.
    fn answered(
        &mut self,
        from: Did,
        message: RingMessage,
        now_ms: u64,
    ) -> Result<(), RingRefusal> {
        let Some(id) = message.answers() else {
            return Ok(());
        };
        let put_to = |request: &&Request| request.to == from;
        let Some(request) = self.requests.get(id).filter(put_to) else {
            if self.requests.is_late(id, from) {
                self.counters.late_answers = self.counters.late_answers.saturating_add(1);
                return Ok(());
            }
            return Err(RingRefusal::Unasked { from, id });
        };
        let (purpose, asked_ms) = (request.purpose.clone(), request.asked_ms);
        self.take_answer(from, id, purpose, asked_ms, message, now_ms)?;
        self.counters.answers = self.counters.answers.saturating_add(1);
        Ok(())
    }

    /// An invalid response leaves the request outstanding, so that it times out.
    fn take_answer(
        &mut self,
        from: Did,
        id: RequestId,
        purpose: Purpose,
        asked_ms: u64,
        message: RingMessage,
        now_ms: u64,
    ) -> Result<(), RingRefusal> {
        let round_trip_ms = now_ms.saturating_sub(asked_ms);
        match (purpose, message) {
            (
                purpose @ (Purpose::Refresh
                | Purpose::Candidate
                | Purpose::Predecessor
                | Purpose::Successor),
                RingMessage::State {
                    predecessor,
                    successors,
                    ..
                },
            ) => {
                if !Members::is_ordered(from, &successors) {
                    return Err(RingRefusal::Disordered { from });
                }
                self.requests.close(id);
                if matches!(purpose, Purpose::Refresh | Purpose::Candidate) {
                    self.neighbour_answered(from, predecessor, &successors, now_ms);
                }
            }
            (Purpose::ChainLookup(behind), RingMessage::State { successors, .. }) => {
                self.take_behind(from, behind, &successors)?;
                self.requests.close(id);
            }
            (Purpose::Lookup(lookup), RingMessage::Owner { owners, .. }) => {
                self.owner_found(from, &lookup, &owners, now_ms)?;
                self.requests.close(id);
            }
            (Purpose::Lookup(lookup), RingMessage::Nearer { node, after, .. }) => {
                self.nearer_found(from, &lookup, (node, after), now_ms)?;
                self.requests.close(id);
            }
            (
                Purpose::Trace(trace),
                RingMessage::There {
                    next_hop,
                    handed_off,
                    ..
                },
            ) => {
                self.requests.close(id);
                self.follow(id, trace, next_hop, handed_off, now_ms);
            }
            (Purpose::User, RingMessage::Pong { hops, .. }) => {
                let answer = RingAnswer::Pong {
                    hops,
                    round_trip_ms,
                };
                self.done(id, Ok(answer));
            }
            (Purpose::User, RingMessage::Answer { answer, .. }) => {
                self.done(id, Ok(RingAnswer::Answered(answer)));
            }
            (Purpose::User, RingMessage::Key { account, card, .. }) => {
                self.done(id, Ok(RingAnswer::Key { account, card }));
            }
            (Purpose::User, RingMessage::Decline { code, .. }) => {
                self.done(id, Err(RingError::Declined { by: from, code }));
            }
            _ => return Err(RingRefusal::OtherAnswer { from, id }),
        }
        Ok(())
    }

    /// Takes the next step of a trace, keeping its request ID.
    pub(super) fn follow(
        &mut self,
        id: RequestId,
        mut trace: Trace,
        next_hop: Option<Did>,
        handed_off: bool,
        now_ms: u64,
    ) {
        trace.handed_off |= handed_off;
        let Some(next) = next_hop else {
            return self.done(id, Ok(RingAnswer::Path(trace.ends(PathEnd::NoRoute))));
        };
        trace.hops.push(next);
        let destination = trace.destination;
        if next == destination {
            return self.done(id, Ok(RingAnswer::Path(trace.ends(PathEnd::Arrives))));
        }
        if trace.hops.len() >= usize::from(HOP_BUDGET_MAX) {
            return self.done(id, Ok(RingAnswer::Path(trace.ends(PathEnd::HopBudget))));
        }
        if next == self.own {
            // The route returns to this node, so continue it locally as the message would.
            let routed = self.route(destination, trace.handed_off);
            let crosses = matches!(routed, Route::Across(_));
            return self.follow(id, trace, routed.next_hop(), crosses, now_ms);
        }
        let message = RingMessage::Where {
            id,
            destination,
            handed_off: trace.handed_off,
        };
        self.ask(id, next, Purpose::Trace(trace), message, now_ms);
    }

    pub(super) fn done(&mut self, id: RequestId, result: Result<RingAnswer, RingError>) {
        self.requests.close(id);
        self.actions.push_back(RingAction::Done { id, result });
    }

    /// Retransmits an unanswered request, or fails it.
    fn gave_no_answer(&mut self, id: RequestId, error: RingError, now_ms: u64) {
        if self.asks_again(id, now_ms) {
            return;
        }
        let Some(Request { to, purpose, .. }) = self.requests.give_up(id) else {
            return;
        };
        self.counters.unanswered = self.counters.unanswered.saturating_add(1);
        match purpose {
            // It has reconnected in the meantime.
            Purpose::Successor if self.linked.contains(&to) => {}
            Purpose::Refresh | Purpose::Successor => self.successor_is_gone(to, now_ms),
            Purpose::Candidate => self.candidate_is_gone(to, now_ms),
            Purpose::Predecessor => self.predecessor_is_gone(to, now_ms),
            Purpose::Lookup(lookup) => {
                self.note_silent(to, now_ms);
                if let LookupGoal::Chain(user) = lookup.aim {
                    self.chain_is_lost(user, to);
                }
            }
            Purpose::ChainLookup(behind) => self.behind_is_silent(behind),
            Purpose::Trace(trace) => {
                let path = trace.ends(PathEnd::Silent);
                self.done(id, Ok(RingAnswer::Path(path)));
            }
            Purpose::User => self.done(id, Err(error)),
        }
    }
}
