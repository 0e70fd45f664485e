//! Drives the peer and the stores on the page's thread, in short turns.
//!
//! The daemon has threads for cryptography and for each store. Here all of it shares one, so the work is cut into
//! steps, and a turn ends after [`TURN_MS`].

use std::collections::VecDeque;
use std::sync::Arc;

use futures_channel::mpsc::UnboundedSender;
use overlane_core::group::GroupId;
use overlane_core::identity::Signer;
use overlane_core::ordered::OrderedMap;
use overlane_core::replay::Batch;
use overlane_delivery::{Changes, RequestId};
use overlane_host::rounds::Machine;
use overlane_host::{self as host, Host, Job, JobResult, Notice, StoreInput};
use overlane_peer::groups::{self, GroupsError};
use overlane_peer::{
    Admission, AskId, CLOCK_CHECK_MS, Now, ReceivedReceipt, VerifyJob, VerifyTicket,
};
use overlane_storage_web::now;

use super::delivery::Requester;
use super::open::DAILY_KEYS;
use super::references::Calls;
use super::{Event, Node, Reply};
use crate::error::Error;
use crate::link::Links;
use crate::scheduler::Deadline;
use crate::stores::{Input, Output, Stores};

/// When a turn stops taking steps. The promises that it settled run in the same task, which must stay under 50 ms.
const TURN_MS: f64 = 6.0;

/// How long a round of the stores takes inputs.
const ROUND_MS: f64 = 4.0;

/// The most calls that one turn answers.
const ANSWERS_MAX: usize = 256;

/// Links are not read while this many frames wait for verification. All that wait are checked in one step.
const VERIFY_STEP: usize = 8;

/// The number of every save of the daily keys. The application's saves count up from zero.
const DAILY_KEYS_SAVE: u64 = u64::MAX;

/// Returns whether it is finished.
type Watcher = Box<dyn FnMut(&mut Driver) -> bool>;

pub(super) struct Driver {
    pub(super) host: Host,
    pub(super) stores: Stores,
    signer: Arc<Signer>,
    batches: UnboundedSender<Batch>,
    changes: UnboundedSender<Changes>,
    verifying: VecDeque<(VerifyTicket, VerifyJob)>,
    sealing: VecDeque<Job>,
    pub(super) requests: OrderedMap<RequestId, Requester>,
    pub(super) receipts: Vec<(Admission, Reply<ReceivedReceipt>)>,
    pub(super) saves: OrderedMap<u64, Reply<()>>,
    pub(super) pings: OrderedMap<AskId, Reply<bool>>,
    pub(super) group_asks: OrderedMap<groups::AskId, Reply<Result<groups::Reply, GroupsError>>>,
    pub(super) group_readers: Vec<(GroupId, Reply<()>)>,
    pub(super) calls: Calls,
    watchers: Vec<Watcher>,
    pub(super) events: Vec<Event>,
    /// Calls answered in this turn.
    answers: usize,
    failure: Option<Error>,
}

impl Node {
    /// One task of the page.
    pub(super) fn turn(&self) {
        let shared = &self.shared;
        shared.scheduler.begin();
        if !(shared.may_run)() {
            return;
        }
        let mut slot = shared.driver.borrow_mut();
        let Some(driver) = slot.as_mut().filter(|_| !self.is_suspended()) else {
            return;
        };
        driver.sign_with(shared.current_signer());
        let has_stepped = driver.host.handle_clock(now());
        let mut has_more = driver.run(self);
        has_more |= driver.advance(self);
        driver.run_watchers();
        let due_ms = if has_more { 0 } else { driver.due_ms() };
        shared.scheduler.wake_at(due_ms, now().steady_ms);
        let (events, failure) = (std::mem::take(&mut driver.events), driver.failure.take());
        drop(slot);
        if has_stepped {
            self.links.redial_now();
        }
        if let Some(failure) = failure {
            self.stop(failure);
        }
        events.into_iter().for_each(&shared.on_event);
    }
}

impl Driver {
    pub(super) fn new(
        (host, stores): (Host, Stores),
        signer: Arc<Signer>,
        (batches, changes): (UnboundedSender<Batch>, UnboundedSender<Changes>),
    ) -> Self {
        Self {
            host,
            stores,
            signer,
            batches,
            changes,
            verifying: VecDeque::new(),
            sealing: VecDeque::new(),
            requests: OrderedMap::new(),
            receipts: Vec::new(),
            saves: OrderedMap::new(),
            pings: OrderedMap::new(),
            group_asks: OrderedMap::new(),
            group_readers: Vec::new(),
            calls: Calls::default(),
            watchers: Vec::new(),
            events: Vec::new(),
            answers: 0,
            failure: None,
        }
    }

    /// Whether no database write is pending.
    pub(super) fn is_durable(&self) -> bool {
        self.stores.is_idle() && self.host.peer().is_durable() && self.sealing.is_empty()
    }

    /// Lets the writer of rows end after the write in flight.
    pub(super) fn end_writes(&self) {
        self.changes.close_channel();
    }

    /// Answers the requests of the last round, whose changes are durable.
    pub(super) fn finish_round(&mut self) {
        self.stores.handle_written();
        while let Some(output) = self.stores.poll_output() {
            self.handle_output(output, now());
        }
    }

    pub(super) fn watch<T: 'static>(
        &mut self,
        mut check: impl FnMut(&mut Self) -> Option<T> + 'static,
        reply: Reply<T>,
    ) {
        let mut reply = Some(reply);
        self.watchers.push(Box::new(move |driver| {
            if let Some(value) = check(driver)
                && let Some(reply) = reply.take()
            {
                let _ = reply.send(value);
            }
            reply.as_ref().is_none_or(Reply::is_canceled)
        }));
    }

    fn run_watchers(&mut self) {
        let mut watchers = std::mem::take(&mut self.watchers);
        watchers.retain_mut(|watcher| !watcher(self));
        self.watchers = watchers;
    }

    fn sign_with(&mut self, signer: Arc<Signer>) {
        if !Arc::ptr_eq(&signer, &self.signer) && self.host.peer_mut().rotate(Arc::clone(&signer)) {
            self.stores.sign_with(Arc::clone(&signer));
            self.signer = signer;
        }
    }

    fn due_ms(&self) -> u64 {
        let due = [
            self.host.poll_timeout(),
            self.host.advance_due_ms(),
            self.stores.poll_timeout(),
        ];
        let check_ms = now().steady_ms.saturating_add(CLOCK_CHECK_MS);
        due.into_iter().flatten().fold(check_ms, u64::min)
    }

    /// Takes steps until the turn is over. Returns whether more are left.
    fn run(&mut self, node: &Node) -> bool {
        let (deadline, links) = (Deadline::after(TURN_MS), &node.links);
        self.answers = 0;
        for command in node.shared.commands.take() {
            command(self);
        }
        let started = now();
        if self
            .host
            .poll_timeout()
            .is_some_and(|it| it <= started.steady_ms)
        {
            self.host.handle_timeout(started);
        }
        // A write starts as early as possible, so that the disk works while this thread does.
        self.round(started);
        loop {
            let now = now();
            self.do_outputs(node, now);
            if self.failure.is_some() || !deadline.has_time() || self.answers >= ANSWERS_MAX {
                return true;
            }
            if !self.step(links, now) && !self.round(now) {
                return false;
            }
        }
    }

    /// Updates the readiness and the drain. Returns whether that has made more work.
    fn advance(&mut self, node: &Node) -> bool {
        let now = now();
        let mut has_more = false;
        // The queues must learn of a link before a woken call sends on it.
        while self.host.advance(now) {
            self.do_outputs(node, now);
            has_more = true;
        }
        while let Some(url) = self.host.poll_redial() {
            node.links.replace_link(&url);
        }
        node.shared.readiness.set((self.host.readiness(), now));
        has_more
    }

    /// Does a small piece of work, if there is any. Work that is further along goes first.
    fn step(&mut self, links: &Links, now: Now) -> bool {
        if let Some(output) = self.stores.poll_output() {
            self.handle_output(output, now);
        } else if let Some(job) = self.sealing.pop_front() {
            self.host.handle_job(job.run(), now);
        } else if self.frames_to_verify() >= VERIFY_STEP || !links.feed(&mut self.host, now) {
            if self.verifying.is_empty() {
                return false;
            }
            let (tickets, jobs): (Vec<_>, Vec<_>) = self.verifying.drain(..).unzip();
            for (ticket, result) in tickets.into_iter().zip(VerifyJob::run_batch(jobs)) {
                self.host
                    .handle_job(JobResult::Verified(ticket, result), now);
            }
        }
        true
    }

    fn frames_to_verify(&self) -> usize {
        self.verifying
            .iter()
            .map(|(ticket, _)| ticket.frames())
            .sum()
    }

    /// Runs a round of the stores. Returns whether it may have left something to do.
    fn round(&mut self, now: Now) -> bool {
        let is_due = self
            .stores
            .poll_timeout()
            .is_some_and(|it| it <= now.steady_ms);
        let deadline = Deadline::after(ROUND_MS);
        if let Some(changes) = self.stores.round(now, || deadline.has_time()) {
            // The writer ends only when the node stops.
            let _ = self.changes.unbounded_send(changes);
        }
        if let Some(failure) = self.stores.failure() {
            self.failure = Some(failure.error().into());
        }
        is_due
    }

    fn handle_output(&mut self, output: Output, now: Now) {
        match output {
            Output::Report(report) => self.host.handle_report(report, now),
            Output::Response(id, response) => {
                self.answers += 1;
                self.respond(id, response);
            }
            Output::Groups(effect) => self.do_group_effect(effect, now),
            Output::Handover(handover) => handover.0(),
            Output::Saved(DAILY_KEYS_SAVE) => {
                self.host.peer_mut().handle_daily_keys_saved(Ok(()), now)
            }
            Output::Saved(id) => {
                let _ = self.saves.remove(&id).map(|reply| reply.send(()));
            }
        }
    }

    fn do_outputs(&mut self, node: &Node, now: Now) {
        while let Some(output) = self.host.poll_output() {
            match output {
                host::Output::Link(command) => node.links.command(&mut self.host, command, now),
                // Every job runs on this thread, in a later step.
                host::Output::Job(Job::Verify(ticket, job)) => {
                    self.verifying.push_back((ticket, job));
                }
                host::Output::Job(job) => self.sealing.push_back(job),
                host::Output::Store(StoreInput::Replay(batch)) => {
                    drop(self.batches.unbounded_send(batch));
                }
                host::Output::Store(input) => self.stores.push(Input::Host(input)),
                host::Output::DailyKeys(keys) => {
                    let (name, keys) = (DAILY_KEYS.to_owned(), Some(keys.to_vec()));
                    self.stores
                        .push(Input::Setting(DAILY_KEYS_SAVE, name, keys));
                }
                host::Output::Names(page) => node.links.adopt_names(*page),
                host::Output::Notice(notice) => self.notify(node, notice, now),
                _ => {}
            }
        }
    }

    fn notify(&mut self, node: &Node, notice: Notice, now: Now) {
        match notice {
            // Messages go to the receive queue.
            Notice::Message(place, ..) => self.host.peer_mut().handle_dispatch_taken(place, now),
            Notice::Answer(id, result) => match self.pings.remove(&id) {
                Some(reply) => _ = reply.send(result.is_ok()),
                None => node.links.handle_answer(id, result),
            },
            Notice::Receipt(of, receipt) => {
                for (_, reply) in self.receipts.extract_if(.., |it| it.0 == of) {
                    let _ = reply.send(receipt.clone());
                }
            }
            Notice::References(effect) => self.do_reference_effect(node, effect, now),
            Notice::Charter(from, charter) => node.links.adopt_charter(from, &charter),
            Notice::Roster(from, roster) => node.links.adopt_roster(from, *roster),
            Notice::Event(event) => self.observe(event),
            // A tab keeps no member list.
            Notice::Seen(_) => {}
            // These answer calls that a tab does not make.
            Notice::Sent(..) | Notice::Mail(_) | Notice::Block(_) => {}
        }
    }

    fn observe(&mut self, event: overlane_peer::Event) {
        use overlane_peer::Event::{LinkDown, LinkUp, StoreFailed};
        match event {
            LinkUp { peer, .. } => self.events.push(Event::LinkUp(peer)),
            LinkDown { peer, reason, .. } => self.events.push(Event::LinkDown(peer, reason)),
            StoreFailed { error } => self.failure = Some(error.into()),
            _ => {}
        }
    }
}
