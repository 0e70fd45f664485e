//! The reference workload: applications share, fetch, call, release and revoke objects. Simulates
//! `runtime::references` and `runtime::reference_store`.

mod departures;
mod fatal;
pub(crate) mod slow_relays;

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::{Coded, Did};
use overlane_host::Report;
use overlane_peer::refs::{
    self, Ask, AskId, Call, CallId, Commit, Effect, RefState, References, Reply, Token,
    ticket_digest,
};
use overlane_relay::refs::store::Store as _;
use overlane_relay::refs::table::{Local, LocalObject, LocalPromise};
use overlane_relay::refs::wire::{Body, Hardness, Outcome, Reason};
use overlane_storage_native::RefsStore;

use super::check::Shared;
use super::mailbox::StoreWorker;
use super::names::Broken;
use super::node::seed_of;
use super::report::Phase;
use super::world::{Event, Incarnation, World};

/// Maximum unrevoked objects that one application shares.
const SHARED_MAX: usize = 2;

/// Maximum remote references that one application holds.
const HELD_MAX: usize = 4;

/// One in this many objects has a slow service.
const SLOW_EVERY: u64 = 3;

/// The longest delay of a slow service, in milliseconds.
const SLOW_MAX_MS: u64 = 15_000;

/// The most calls in a burst. It exceeds the send window, and the number of calls that an object runs at a time.
const BURST_MAX: u64 = refs::CALLS_MAX as u64 * 3 / 2;

/// An application's record of an object that it shares. It survives restarts.
#[derive(Debug, Clone)]
pub(super) struct SharedObject {
    pub(super) number: Shared,
    secret: [u8; 32],
    /// The object's persistent token, once the node has returned it.
    token: Option<Token>,
    /// Whether the secret can be redeemed for the object.
    is_admitted: bool,
    is_revoked: bool,
}

/// A remote reference that an application holds until its process ends.
#[derive(Debug)]
struct RemoteRef {
    of: Shared,
    local: Local,
}

/// The purpose of a pending request.
#[derive(Debug, Clone, Copy)]
enum Purpose {
    Export(Shared),
    Keep(Shared),
    Admit(Shared),
    Attach(Shared),
    /// The flag says whether the object's revocation was confirmed before the request.
    Fetch(Shared, bool),
    Call(Shared, u64),
    Answer,
    Revoke(Shared),
    ReleasePeer,
}

/// The reference state of one process.
#[derive(Debug)]
pub(super) struct RefsWorker {
    store: RefsStore,
    /// The commit in flight.
    writing: Option<Commit>,
    asked: BTreeMap<AskId, Purpose>,
    next_ask: u64,
    promises: BTreeMap<LocalPromise, Purpose>,
    objects: BTreeMap<LocalObject, Shared>,
    held: Vec<RemoteRef>,
    /// Calls dispatched in this incarnation.
    given: BTreeSet<CallId>,
    /// The answers that slow services have yet to give.
    delayed: Vec<Ask>,
    /// The peers as of the latest check.
    peers: BTreeSet<Did>,
    /// The number of epoch changes and commits at the latest check of departures.
    checked_changes: Option<u64>,
    /// The peers that had an epoch then, each with the latest time at which it is known to have been present.
    present_ms: BTreeMap<Did, u64>,
    /// How many clients the absence limit had released then.
    released_clients: u64,
}

impl RefsWorker {
    fn note(&mut self, purpose: Purpose) -> AskId {
        self.next_ask += 1;
        self.asked.insert(AskId(self.next_ask), purpose);
        AskId(self.next_ask)
    }
}

impl StoreWorker for RefsWorker {
    fn rests(&self) -> bool {
        self.writing.is_none()
    }

    fn finish(&mut self) {
        if let Some(commit) = self.writing.take() {
            // The next open detects a failure here.
            let _ = self.store.commit(commit.changes);
        }
    }
}

impl World<'_> {
    /// Opens a node's reference store and loads its state.
    ///
    /// # Errors
    /// The store does not open, or its rows are invalid.
    pub(super) fn open_references(
        &mut self,
        number: usize,
    ) -> Result<Option<(RefsStore, References)>, String> {
        if !self.config.has_references() {
            return Ok(None);
        }
        let (now, limits) = (self.now_at(number), self.limits_of(number).references);
        let Some(node) = self.nodes.get_mut(number) else {
            return Ok(None);
        };
        let mut store = node.refs_disk.open_references()?;
        let rows = store.rows().map_err(|error| error.to_string())?;
        let references = References::open(node.did, limits, &rows, now);
        let mut references = references.map_err(|error| error.to_string())?;
        references.set_peers_max(self.nodes.len());
        references.set_absence_limit(departures::absence_limit_ms(number), now);
        Ok(Some((store, references)))
    }

    /// Enables references on a node that has just started, and reattaches its shared objects.
    pub(super) fn begin_references(&mut self, number: usize, store: Option<RefsStore>) {
        let Some((store, running)) = store.zip(self.running(number)) else {
            return;
        };
        running.refs = Some(RefsWorker {
            store,
            writing: None,
            asked: BTreeMap::new(),
            next_ask: 0,
            promises: BTreeMap::new(),
            objects: BTreeMap::new(),
            held: Vec::new(),
            given: BTreeSet::new(),
            delayed: Vec::new(),
            peers: BTreeSet::new(),
            present_ms: BTreeMap::new(),
            released_clients: 0,
            checked_changes: None,
        });
        self.checks
            .references
            .started(number, self.counts.references.calls);
        self.note_evictions(number);
        let Some(node) = self.nodes.get_mut(number) else {
            return;
        };
        // An object without a token cannot be reattached.
        node.offered.retain(|it| it.token.is_some());
        let kept = node.offered.iter();
        let kept: Vec<_> = kept.filter_map(|it| Some((it.number, it.token?))).collect();
        for (shared, token) in kept {
            self.ask_references(number, Purpose::Attach(shared), Ask::Attach(token));
        }
    }

    /// Schedules the node's next reference operation.
    pub(super) fn references_later(&mut self, node: usize) {
        if !self.config.has_references() {
            return;
        }
        let a_minute = self.config.references_per_minute;
        if let Some(mean_ms) = 60_000_u64.checked_div(a_minute) {
            let wait_ms = self.between(mean_ms / 2, mean_ms * 3 / 2);
            self.after(wait_ms.max(1), Event::Reference(node));
        }
    }

    /// Performs a random operation: share, fetch, call, release or revoke, or the arrival or release of a peer.
    pub(super) fn use_references(&mut self, node: usize) {
        if self.phase != Phase::Faults {
            return;
        }
        self.references_later(node);
        let up = self.running(node).filter(|it| !it.host.is_drained());
        let Some(held) = up.and_then(|it| Some(it.refs.as_ref()?.held.len())) else {
            return;
        };
        match self.rng.below(11) {
            0..2 => _ = self.share(node, SHARED_MAX),
            2..5 if held < HELD_MAX => self.fetch(node),
            8 => self.release_one(node),
            9 => self.revoke_one(node),
            10 if self.permille(200) => drop(self.release_a_peer(node)),
            10 => drop(self.visit(node)),
            _ => self.call_one(node),
        }
    }

    /// Shares a new object, unless the node has `shared_max` unrevoked ones.
    fn share(&mut self, node: usize, shared_max: usize) -> Option<Shared> {
        let secret = *seed_of(&mut self.rng);
        let number = Shared {
            node,
            number: self.counts.references.shared,
        };
        let state = self.nodes.get_mut(node)?;
        let shares = state.offered.iter().filter(|it| !it.is_revoked);
        if shares.count() >= shared_max {
            return None;
        }
        state.offered.push(SharedObject {
            number,
            secret,
            token: None,
            is_admitted: false,
            is_revoked: false,
        });
        self.counts.references.shared += 1;
        self.ask_references(node, Purpose::Export(number), Ask::Export);
        Some(number)
    }

    /// Fetches an object from a linked peer, with a secret obtained out of band.
    fn fetch(&mut self, node: usize) {
        let linked = self.nodes.get(node).map(|it| it.linked());
        let linked = linked.unwrap_or_default();
        let far = self.nodes.iter().filter(|it| linked.contains(&it.did));
        let offered: Vec<(Did, Shared, [u8; 32])> = far
            .flat_map(|far| far.offered.iter().map(move |it| (far.did, it)))
            .filter(|(_, it)| it.is_admitted)
            .map(|(did, it)| (did, it.number, it.secret))
            .collect();
        let drawn = self.any_of(offered.len());
        let Some(&(owner, of, secret)) = offered.get(drawn) else {
            return;
        };
        let asked = Purpose::Fetch(of, self.checks.references.is_revoked(of));
        self.ask_references(node, asked, Ask::Redeem(owner, secret));
    }

    fn call_one(&mut self, node: usize) {
        let Some((of, local)) = self.one_held(node) else {
            return;
        };
        let calls = match self.rng.below(20) {
            0 => BURST_MAX,
            1 | 2 => self.between(2, 20),
            _ => 1,
        };
        if calls == BURST_MAX {
            self.trace.note(self.now_ms, &[b"burst"], || {
                format!("node {node} makes a burst of calls")
            });
        }
        self.maybe_make_fatal(calls);
        (0..calls).for_each(|_| self.call_object(node, of, local));
    }

    fn call_object(&mut self, node: usize, of: Shared, local: Local) {
        self.counts.references.calls += 1;
        let number = self.counts.references.calls;
        let ask = Ask::Send {
            target: local,
            bytes: number.to_be_bytes().to_vec(),
            refs: Vec::new(),
        };
        self.checks.references.called(number, of);
        self.ask_references(node, Purpose::Call(of, number), ask);
    }

    fn one_held(&mut self, node: usize) -> Option<(Shared, Local)> {
        let held = self.running(node)?.refs.as_ref()?.held.len();
        let drawn = self.any_of(held);
        let worker = self.running(node)?.refs.as_ref()?;
        worker.held.get(drawn).map(|held| (held.of, held.local))
    }

    fn release_one(&mut self, node: usize) {
        if let Some((_, local)) = self.one_held(node) {
            self.counts.references.let_go += 1;
            self.release(node, local);
        }
    }

    fn release(&mut self, node: usize, local: Local) {
        let now = self.now_at(node);
        let Some(running) = self.running(node) else {
            return;
        };
        if let Some(worker) = &mut running.refs {
            worker.held.retain(|held| held.local != local);
        }
        running.host.peer_mut().let_go_of(local, 1, now);
        self.dirty_nodes.insert(node);
    }

    fn revoke_one(&mut self, node: usize) {
        let worker = self.running(node).and_then(|it| it.refs.as_ref());
        let objects: Vec<(LocalObject, Shared)> = worker
            .map(|worker| worker.objects.iter().map(|(&at, &of)| (at, of)).collect())
            .unwrap_or_default();
        let drawn = self.any_of(objects.len());
        if let Some(&(object, of)) = objects.get(drawn) {
            self.revoke(node, object, of);
        }
    }

    fn revoke(&mut self, node: usize, object: LocalObject, of: Shared) {
        let hardness = match self.permille(500) {
            true => Hardness::Soft,
            false => Hardness::Hard,
        };
        let Some(offered) = self.shared_object(of).filter(|it| it.is_admitted) else {
            return;
        };
        offered.is_revoked = true;
        let ask = Ask::Revoke {
            object,
            hardness,
            reason: Reason::FIRST_FREE,
            text: "taken back".to_owned(),
        };
        self.ask_references(node, Purpose::Revoke(of), ask);
    }

    fn shared_object(&mut self, of: Shared) -> Option<&mut SharedObject> {
        let mut offered = self.nodes.get_mut(of.node)?.offered.iter_mut();
        offered.find(|it| it.number == of)
    }

    fn is_revocation_requested(&mut self, of: Shared) -> bool {
        self.shared_object(of).is_some_and(|it| it.is_revoked)
    }

    fn ask_references(&mut self, node: usize, asked: Purpose, ask: Ask) {
        let now = self.now_at(node);
        let Some(running) = self.running(node) else {
            return;
        };
        let Some(worker) = &mut running.refs else {
            return;
        };
        let id = worker.note(asked);
        running.host.peer_mut().ask_references(id, ask, now);
        self.dirty_nodes.insert(node);
    }

    // The storage worker.

    /// Starts a commit to the node's reference store.
    pub(super) fn commit_references(&mut self, node: usize, commit: Commit) {
        self.note_evictions(node);
        let slow = self.permille(20);
        let wait_ms = self.idle_ms(node) + self.rng.below(if slow { 200 } else { 4 });
        let incarnation = self.incarnation(node);
        self.maybe_cut_power(incarnation, wait_ms);
        let worker = self.running(node).and_then(|it| it.refs.as_mut());
        let Some(worker) = worker.filter(|worker| worker.writing.is_none()) else {
            return self.record_violation("one commit at a time", format!("node {node} has two"));
        };
        worker.writing = Some(commit);
        self.after(wait_ms, Event::Committed(incarnation));
    }

    /// Performs the commit in flight and reports its result.
    pub(super) fn committed(&mut self, incarnation: Incarnation) {
        let node = incarnation.node;
        let forgetful = self.is_broken(Broken::ForgetfulReferences);
        let Some(running) = self.process_of(incarnation) else {
            return;
        };
        let Some(worker) = &mut running.refs else {
            return;
        };
        let Some(commit) = worker.writing.take() else {
            return;
        };
        let result = worker.store.commit(commit.changes);
        let failed = result.is_err();
        let result = result.map_err(|error| error.to_string());
        self.report_store(node, Report::References(commit.id, result));
        self.dirty_nodes.insert(node);
        if let Some(state) = self.nodes.get_mut(node) {
            state.refs_disk.wrote(forgetful);
            state.store_failed |= failed;
        }
        if failed {
            self.counts.stores_failed += 1;
            self.restart_later(incarnation);
        }
    }

    // Results and events for the application.

    pub(super) fn handle_reference_effect(&mut self, node: usize, effect: Effect) {
        match effect {
            Effect::Answer(id, answer) => {
                let worker = self.running(node).and_then(|it| it.refs.as_mut());
                let asked = worker.and_then(|worker| worker.asked.remove(&id));
                match (asked, answer) {
                    (None, _) => {
                        let words = format!("node {node} answered a request twice");
                        self.record_violation("one result a request", words);
                    }
                    (Some(asked), Ok(reply)) => self.replied(node, asked, reply),
                    (Some(asked), Err(error)) => self.refused_reference(node, asked, &error),
                }
            }
            Effect::Call(call) => self.called(node, &call),
            Effect::Became { promise, outcome } => self.promise_resolved(node, promise, outcome),
            Effect::State { object, state } if state != RefState::Live => {
                self.note_revoked_again(node, object);
                // Release a reference that is no longer live.
                let local = Local::Object(object);
                let worker = self.running(node).and_then(|it| it.refs.as_ref());
                if worker.is_some_and(|worker| worker.held.iter().any(|held| held.local == local)) {
                    self.counts.references.heard += 1;
                    self.release(node, local);
                }
            }
            Effect::Ended { peer, code, text } => {
                self.check_epoch_end(node, peer, code, &text);
                *self.counts.references.ended.entry(code).or_default() += 1;
            }
            Effect::State { .. }
            | Effect::Detach(_)
            | Effect::Failed { .. }
            | Effect::Say { .. }
            | Effect::Taken => {}
        }
    }

    /// An owner's application learns that its node has repeated a revocation.
    fn note_revoked_again(&mut self, node: usize, object: LocalObject) -> Option<()> {
        let of = *self.running(node)?.refs.as_ref()?.objects.get(&object)?;
        if self.checks.references.is_revived(of) {
            self.checks.references.revoked(of);
            self.shared_object(of)?.is_revoked = true;
            self.trace.note(self.now_ms, &[b"revoked again"], || {
                format!("node {node} revoked again what it shared as {}", of.number)
            });
        }
        Some(())
    }

    /// Describes a revoked object that its owner serves again, although a linked peer knows better.
    pub(super) fn revived_share(&self) -> Option<String> {
        let references = |node: usize| {
            self.nodes
                .get(node)?
                .running
                .as_ref()?
                .host
                .peer()
                .references()
        };
        let objects = self.nodes.iter().flat_map(|state| &state.offered);
        let mut revived = objects.filter(|object| self.checks.references.is_revived(object.number));
        revived.find_map(|object| {
            let (of, token) = (object.number, object.token?);
            let (owner, linked) = (references(of.node)?, self.nodes.get(of.node)?.linked());
            owner.offered().find(|(offered, ..)| *offered == token)?;
            let (witness, _) = self.nodes.iter().enumerate().find(|(node, state)| {
                linked.contains(&state.did)
                    && !self.hostile.contains(node)
                    && references(*node).is_some_and(|witness| owner.is_revoked_at(token, witness))
            })?;
            Some(format!(
                "{of:?} works again, although node {witness} has its revocation"
            ))
        })
    }

    fn replied(&mut self, node: usize, asked: Purpose, reply: Reply) {
        match (asked, reply) {
            (Purpose::Export(of), Reply::Handle(handle)) => {
                if let Some(worker) = self.running(node).and_then(|it| it.refs.as_mut())
                    && let Local::Object(object) = handle.local
                {
                    worker.objects.insert(object, of);
                }
                let local = handle.local;
                let note = of.number.to_be_bytes().to_vec();
                self.ask_references(node, Purpose::Keep(of), Ask::Keep { local, note });
            }
            (Purpose::Keep(of), Reply::Kept(token)) => {
                let Some(offered) = self.shared_object(of) else {
                    return;
                };
                offered.token = Some(token);
                let digest = ticket_digest(&offered.secret);
                self.ask_references(node, Purpose::Admit(of), Ask::Admit(token, digest));
            }
            (Purpose::Admit(of), Reply::Done) => {
                if let Some(offered) = self.shared_object(of) {
                    offered.is_admitted = true;
                }
            }
            (Purpose::Attach(of), Reply::Handle(handle)) => {
                self.trace_failed_calls(node);
                let live = handle.state == RefState::Live;
                if let Err((law, words)) = self.checks.references.attached(of, live) {
                    self.record_violation(law, words);
                }
                let Local::Object(object) = handle.local else {
                    return;
                };
                if let Some(worker) = self.running(node).and_then(|it| it.refs.as_mut()) {
                    worker.objects.insert(object, of);
                }
                // Repeat requests whose outcome was lost in a restart.
                let known = self.shared_object(of).filter(|_| live);
                match known.map(|it| (it.token, it.secret, it.is_admitted, it.is_revoked)) {
                    Some((Some(token), secret, false, _)) => {
                        let ask = Ask::Admit(token, ticket_digest(&secret));
                        self.ask_references(node, Purpose::Admit(of), ask);
                    }
                    Some((.., true, true)) => self.revoke(node, object, of),
                    _ => {}
                }
            }
            (Purpose::Fetch(..) | Purpose::Call(..), Reply::Promise(promise)) => {
                if let Some(worker) = self.running(node).and_then(|it| it.refs.as_mut()) {
                    worker.promises.insert(promise, asked);
                }
            }
            (Purpose::Revoke(of), Reply::Done) => {
                self.counts.references.taken_back += 1;
                self.checks.references.revoked(of);
                let number = of.number.to_be_bytes();
                self.trace.note(self.now_ms, &[b"taken back", &number], || {
                    format!("node {node} took back what it shared as {}", of.number)
                });
            }
            (Purpose::ReleasePeer, Reply::Done) => {}
            (Purpose::Answer, Reply::Done) => self.counts.references.answered += 1,
            (asked, reply) => {
                let words = format!("node {node} was answered {reply:?} for {asked:?}");
                self.record_violation("one result a request", words);
            }
        }
    }

    fn refused_reference(&mut self, node: usize, asked: Purpose, error: &refs::ReferenceError) {
        use refs::ReferenceError::{Closed, ExportsFull, StoreFailed};
        let code = error.code();
        *self.counts.references.refused.entry(code).or_default() += 1;
        // These errors do not show whether the object is still stored.
        let unsaid = matches!(error, StoreFailed { .. } | ExportsFull | Closed);
        // A revoked object may have been deleted.
        if let (Purpose::Attach(of), false) = (asked, unsaid)
            && !self.is_revocation_requested(of)
        {
            let words = format!(
                "node {node} does not have what it shared as {}: {code}",
                of.number
            );
            self.record_violation("what is kept survives", words);
        }
    }

    /// Answers a call by echoing its body.
    fn called(&mut self, node: usize, call: &Call) {
        let worker = self.running(node).and_then(|it| it.refs.as_mut());
        let Some(worker) = worker else {
            return;
        };
        let (of, first) = (
            worker.objects.get(&call.target).copied(),
            worker.given.insert(call.id),
        );
        let bytes = call.body.bytes.to_vec();
        let caller = self
            .nodes
            .iter()
            .position(|state| Some(state.did) == call.from);
        let checker = &mut self.checks.references;
        let ordered = caller.map_or(Ok(()), |caller| checker.in_order(caller, &bytes));
        let judged = checker.served(of, &bytes, (first, call.again)).and(ordered);
        self.counts.references.served += 1;
        if let Err((law, words)) = judged {
            self.record_violation(law, format!("node {node}: {words}"));
        }
        if self.ends_process(node, &bytes) {
            return;
        }
        let outcome = Outcome::Data(Body::data(&self.pad_part(of, bytes)));
        let answer = Ask::Answer {
            call: call.id,
            outcome,
        };
        let is_slow =
            self.phase == Phase::Faults && of.is_some_and(|of| of.number % SLOW_EVERY == 0);
        let Some(worker) = self
            .running(node)
            .and_then(|running| running.refs.as_mut())
            .filter(|_| is_slow)
        else {
            return self.ask_references(node, Purpose::Answer, answer);
        };
        worker.delayed.push(answer);
        if worker.delayed.len() == 1 {
            let (wait_ms, incarnation) = (self.between(1, SLOW_MAX_MS), self.incarnation(node));
            self.trace.note(self.now_ms, &[b"slow service"], || {
                format!("a service of node {node} is slow")
            });
            self.after(wait_ms, Event::AnswerCalls(incarnation));
        }
    }

    pub(super) fn answer_slow_calls(&mut self, incarnation: Incarnation) {
        let worker = self
            .process_of(incarnation)
            .and_then(|running| running.refs.as_mut());
        for answer in worker
            .map(|worker| std::mem::take(&mut worker.delayed))
            .unwrap_or_default()
        {
            self.ask_references(incarnation.node, Purpose::Answer, answer);
        }
    }

    fn promise_resolved(
        &mut self,
        node: usize,
        promise: LocalPromise,
        outcome: Outcome<refs::Handle>,
    ) {
        let worker = self.running(node).and_then(|it| it.refs.as_mut());
        let asked = worker.and_then(|worker| worker.promises.remove(&promise));
        let Some(asked) = asked else {
            let words = format!("node {node} was told an outcome that it did not wait for");
            return self.record_violation("one result a request", words);
        };
        match (asked, outcome) {
            (Purpose::Fetch(of, gone), Outcome::Reference(handle)) => {
                self.counts.references.fetched += 1;
                let live = handle.state == RefState::Live;
                if gone && live && self.checks.references.is_revoked(of) {
                    let words = format!("node {node} was given {} of node {}", of.number, of.node);
                    self.record_violation("nothing is served once it was taken back", words);
                }
                let local = handle.local;
                let known = self
                    .running(node)
                    .and_then(|it| it.refs.as_mut())
                    .is_some_and(|worker| {
                        let known = worker.held.iter().any(|held| held.local == local);
                        if live && !known {
                            worker.held.push(RemoteRef { of, local });
                        }
                        known
                    });
                if known || !live {
                    // Release the duplicate or dead handle.
                    let now = self.now_at(node);
                    if let Some(running) = self.running(node) {
                        running.host.peer_mut().let_go_of(local, 1, now);
                    }
                }
            }
            (Purpose::Call(of, number), Outcome::Data(body)) => {
                self.counts.references.heard_back += 1;
                let echo = self.take_part(node, of, &body.bytes).unwrap_or(&body.bytes);
                let judged = self.checks.references.answered(number, of, echo);
                if let Err((law, words)) = judged {
                    self.record_violation(law, format!("node {node}: {words}"));
                }
            }
            (
                Purpose::Call(_, number),
                Outcome::Broken {
                    reason: Reason::BUSY | Reason::UNDELIVERABLE,
                    ..
                },
            ) => {
                self.record_violation(
                    "accepted calls run in order",
                    format!("call {number} was dropped at a limit"),
                );
            }
            (Purpose::Call(of, number), Outcome::Rejected(_)) => self.check_failed_call(of, number),
            (_, Outcome::Broken { reason, .. }) => {
                *self.counts.references.broken.entry(reason.0).or_default() += 1;
            }
            (asked, outcome) => {
                let words = format!("node {node} was told {outcome:?} for {asked:?}");
                self.record_violation("one result a request", words);
            }
        }
        self.release(node, promise.into());
    }
}
