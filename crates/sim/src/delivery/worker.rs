//! The store worker of a node's queues: it gathers input while a commit is in progress.

use std::collections::{BTreeMap, VecDeque};

use overlane_core::store::StoreError;
use overlane_delivery::{
    Aside, DeliveryError, MessageId, QueueLimits, QueueStats, Request, RequestId, Response,
};
use overlane_host::parts::StoredQueues;
use overlane_host::rounds::{Machine, QueueInput, QueueMachine, QueueOutput, run_round};
use overlane_host::setup::QueueParts;

use super::Step;
use crate::check::queues::{FULL_MEANS_WAIT, Observed, PROGRESS, Serial};
use crate::node::{has_queues, seed_of};
use crate::world::World;
use crate::{BrokenDelivery, Fault, Phase};

/// A timer that is still due after this many consecutive rounds is spinning.
const OVERDUE_ROUNDS_MAX: u32 = 100;

/// Why a request was made.
#[derive(Debug)]
pub(super) enum Purpose {
    /// A batch to this node.
    Send(usize),
    /// An accepted message again, with the same key.
    Repeat(Serial),
    /// The key of an accepted message with another body.
    ReuseKey(Serial),
    Status(Serial, MessageId),
    Receive(u64),
    /// The fleet's request with this number.
    Call(u64),
    /// The fleet's send to many with this number.
    Command(u64),
    Ack(Vec<MessageId>),
    ListParked,
    Stats,
    /// The call of a life with this number.
    Life(u64),
    /// The answer is not needed.
    Other,
}

#[derive(Debug)]
pub(crate) struct Worker {
    machine: QueueMachine,
    work: VecDeque<QueueInput>,
    requests: BTreeMap<RequestId, Purpose>,
    last_request: u64,
    committing: bool,
    /// The answers that wait for a sync on another thread.
    asides: VecDeque<Aside>,
    failed: bool,
    /// When it last began to work without a pause; `None` during a stalled commit or after a failure.
    pub(super) working_since_ms: Option<u64>,
    /// When its outbox last waited for confirmations after a return.
    pub(super) returning_ms: u64,
    wake_ms: Option<u64>,
    overdue_rounds: u32,
    /// When each action that still needs a result began, by token.
    pub(super) awaited: BTreeMap<u64, u64>,
    /// The batch that each consumer is processing.
    pub(super) batches: BTreeMap<u64, Vec<overlane_delivery::LeaseToken>>,
    /// The latest statistics.
    pub(super) stats: QueueStats,
}

impl Worker {
    pub(crate) fn has_failed(&self) -> bool {
        self.failed
    }

    /// Whether its store holds exactly what it has reported.
    pub(super) fn is_at_rest(&self) -> bool {
        !self.committing && !self.failed && self.asides.is_empty()
    }
}

impl World<'_> {
    pub(super) fn worker(&mut self, node: usize) -> Option<&mut Worker> {
        self.running(node)?.queues.as_mut()
    }

    /// Recovers the queue store of a starting node, if it has one.
    pub(crate) fn open_queues(&mut self, node: usize) -> Option<(QueueMachine, StoredQueues)> {
        let did = self.nodes.get(node).filter(|_| has_queues(node))?.did;
        let disk = self.disk_of(node);
        let had_failed = std::mem::take(&mut disk.lock().failing);
        disk.lock().blind = self.delivery.is_broken(BrokenDelivery::BlindDisk);
        self.delivery.counts.interrupted_commits += u64::from(disk.lock().is_dirty());
        if self.permille(500) {
            self.sync_queues(node);
        }
        disk.lock().roll_back();
        let parts = QueueParts {
            store: Box::new(disk),
            own: did,
            seed: *seed_of(&mut self.rng),
            gate: self.gate_of(node),
            refusals: None,
            is_reopened: had_failed,
            carryover: None,
        };
        let opened = self.setup_of(node).open_queues(parts, self.now_at(node));
        opened
            .map_err(|error| {
                self.record_violation(
                    "a store opens after any crash",
                    format!("node {node}: {error}"),
                )
            })
            .ok()
    }

    /// Lowers the limits to those that the checkers of the workloads assume.
    pub(crate) fn small_queue_limits(&self, limits: QueueLimits) -> QueueLimits {
        let budgets = self.delivery.budgets;
        let limits = limits.outbox_bytes(budgets.outbox_bytes).failures_max(2);
        let fills_queues = self.delivery.config.per_minute > 0;
        if fills_queues && !self.delivery.is_broken(BrokenDelivery::UnboundedQueue) {
            return limits.queue_bytes(budgets.queue_bytes);
        }
        limits
    }

    /// Starts the worker and the programs of a node that has just started.
    pub(crate) fn begin_queues(
        &mut self,
        node: usize,
        machine: Option<QueueMachine>,
    ) -> Option<()> {
        let (machine, now_ms) = (machine?, self.now_ms);
        self.running(node)?.queues = Some(Worker {
            machine,
            work: VecDeque::new(),
            requests: BTreeMap::new(),
            last_request: 0,
            committing: false,
            asides: VecDeque::new(),
            failed: false,
            working_since_ms: Some(now_ms),
            returning_ms: now_ms,
            wake_ms: None,
            overdue_rounds: 0,
            awaited: BTreeMap::new(),
            batches: BTreeMap::new(),
            stats: QueueStats::default(),
        });
        for sent in self.delivery.checks.sent_by(node) {
            sent.restarted = true;
        }
        self.note_hidden_clock_error(node);
        self.limit_turn(node);
        if self.delivery.config.fleet {
            self.declare_control(node);
        }
        if self.life.is_none() {
            self.start_producer(node);
            self.start_consumers(node);
        }
        self.schedule_worker(node)
    }

    /// Shows the checkers which rollbacks and early expiries a node reports. Its next start forgets them.
    pub(crate) fn collect_rollback_reports(&mut self, node: usize) -> Option<()> {
        let stats = self.worker(node)?.machine.queues.stats();
        let is_settled = self.worker(node)?.is_at_rest();
        let reports = &mut self.delivery.checks.reports;
        reports
            .undated
            .extend((stats.counters.expired_undated > 0).then_some(node));
        let number = |did| self.by_did.get(did).copied();
        let senders = stats.restore_gap_senders.iter().filter_map(number);
        reports.gaps.extend(senders.map(|from| (from, node)));
        let witnesses = stats.rollback_witnesses.iter().filter_map(number);
        for to in witnesses {
            self.delivery.checks.note_reuse((node, to), is_settled);
        }
        Some(())
    }

    pub(super) fn request(&mut self, node: usize, request: Request, purpose: Purpose) {
        if let Some(worker) = self.worker(node) {
            worker.last_request += 1;
            let id = RequestId(worker.last_request);
            worker.requests.insert(id, purpose);
            self.give_work(node, QueueInput::Request(id, request));
        }
    }

    pub(crate) fn request_for_life(&mut self, node: usize, request: Request, call: u64) {
        self.request(node, request, Purpose::Life(call));
    }

    pub(crate) fn give_work(&mut self, node: usize, work: QueueInput) {
        if let Some(worker) = self.worker(node) {
            worker.work.push_back(work);
            self.schedule_worker(node);
        }
    }

    fn schedule_worker(&mut self, node: usize) -> Option<()> {
        let (clock, now_ms) = (self.nodes.get(node)?.clock, self.now_ms);
        let worker = self.worker(node).filter(|it| !it.committing)?;
        let due_ms = if worker.work.is_empty() {
            clock.when(worker.machine.poll_timeout()?, now_ms + 1)
        } else {
            now_ms
        };
        if worker.wake_ms.is_none_or(|wake_ms| due_ms < wake_ms) {
            worker.wake_ms = Some(due_ms);
            self.step_after(due_ms - now_ms, node, Step::Wake);
        }
        Some(())
    }

    pub(super) fn run_round(&mut self, node: usize) {
        let (now, now_ms) = (self.now_at(node), self.now_ms);
        let disk = self.disk_of(node);
        let stalled = self.idle_ms(node) > 0;
        // The node must have restarted before the network counts as healed.
        let may_fail = now_ms + 20_000 < self.config.minutes * 60_000 && !stalled;
        let fails = may_fail && self.config.faults.has(Fault::Disk) && self.permille(1);
        let Some(worker) = self.worker(node).filter(|it| it.wake_ms == Some(now_ms)) else {
            return;
        };
        (worker.wake_ms, worker.committing) = (None, true);
        disk.lock().failing = fails || worker.failed;
        let feed = |machine: &mut QueueMachine, now| {
            worker
                .work
                .pop_front()
                .map(|work| machine.handle(work, now))
                .is_some()
        };
        let mut announced = None;
        run_round(&mut worker.machine, || now, feed, &mut |report| {
            announced = Some(report)
        });
        if worker.machine.queues.is_returning() {
            worker.returning_ms = now_ms;
        }
        let overdue = worker
            .machine
            .poll_timeout()
            .is_some_and(|due_ms| due_ms <= now.steady_ms);
        worker.overdue_rounds = if overdue {
            worker.overdue_rounds + 1
        } else {
            0
        };
        let failure = worker
            .machine
            .queues
            .failure()
            .filter(|_| !worker.failed)
            .cloned();
        worker.failed |= failure.is_some();
        if worker.failed || stalled {
            worker.working_since_ms = None;
        }
        let is_aside = disk.lock().is_aside;
        let writes = !worker.failed && !is_aside && disk.lock().is_dirty();
        if worker.overdue_rounds == OVERDUE_ROUNDS_MAX {
            self.record_violation(PROGRESS, format!("a timer of node {node} spins"));
        }
        if let Some(report) = announced {
            self.report_queues(node, report);
        }
        if let Some(error) = failure {
            self.counts.stores_failed += 1;
            self.note_delivery(node, "the store failed");
            self.restart_later(self.incarnation(node));
            if !fails {
                let full = matches!(error, StoreError::Full { .. });
                self.record_violation(
                    if full { FULL_MEANS_WAIT } else { PROGRESS },
                    format!("node {node} failed on a healthy disk: {error}"),
                );
            }
        }
        if !writes {
            return self.finish_round(node);
        }
        self.sync_later(node, Step::Synced);
    }

    /// Lets the time of a sync pass, in which the power may fail.
    fn sync_later(&mut self, node: usize, synced: Step) {
        let slow = self.permille(50);
        let wait_ms = self.idle_ms(node) + self.rng.below(if slow { 400 } else { 8 });
        // Other stores write more often, and would otherwise take nearly all power cuts.
        if self.phase == Phase::Faults
            && self.config.faults.has(Fault::Crash)
            && self.permille(2)
            && let Some(state) = self.nodes.get_mut(node)
        {
            state.doomed = true;
        }
        self.maybe_cut_power(self.incarnation(node), wait_ms);
        self.step_after(wait_ms, node, synced);
    }

    fn sync_queues(&mut self, node: usize) {
        if self.delivery.is_broken(BrokenDelivery::ForgetfulQueues) {
            return;
        }
        let bodies = self.disk_of(node).lock().sync();
        for serial in bodies {
            self.observe(&Observed::OnDisk(node, serial));
        }
    }

    /// The commit has returned, so the round's outputs leave the worker.
    pub(super) fn finish_round(&mut self, node: usize) {
        let now_ms = self.now_ms;
        let Some(worker) = self.worker(node) else {
            return;
        };
        worker.committing = false;
        if !worker.failed {
            worker.working_since_ms.get_or_insert(now_ms);
            if !self.disk_of(node).lock().is_aside {
                self.sync_queues(node);
            }
        }
        self.read_clock(node);
        while let Some(output) = self
            .worker(node)
            .and_then(|worker| worker.machine.poll_output())
        {
            match output {
                QueueOutput::Report(report) => self.report_queues(node, report),
                QueueOutput::Response(id, response) => self.respond(node, id, response),
                QueueOutput::Aside(aside) => {
                    if let Some(worker) = self.worker(node) {
                        worker.asides.push_back(aside);
                    }
                    self.note_delivery(node, "commits aside");
                    self.sync_later(node, Step::SyncedAside);
                }
            }
        }
        self.observe(&Observed::CommitEnded);
        self.schedule_worker(node);
    }

    /// The sync of the oldest commit that was made aside has returned.
    pub(super) fn finish_aside(&mut self, node: usize) -> Option<()> {
        let worker = self.worker(node).filter(|worker| !worker.failed)?;
        // The disk syncs everything at once, and the round's own commit must take its time.
        if worker.committing {
            self.step_after(5, node, Step::SyncedAside);
            return None;
        }
        let aside = worker.asides.pop_front()?;
        self.sync_queues(node);
        for (id, response) in aside.finish() {
            self.respond(node, id, response);
        }
        self.schedule_worker(node)
    }

    fn respond(&mut self, node: usize, id: RequestId, response: Result<Response, DeliveryError>) {
        let Some(purpose) = self.worker(node).and_then(|it| it.requests.remove(&id)) else {
            return self
                .record_violation(PROGRESS, format!("node {node} answered a request twice"));
        };
        if let Purpose::Status(serial, id) = purpose
            && self
                .delivery
                .checks
                .sent
                .get(&serial)
                .is_some_and(|it| it.id != Some(id))
        {
            // The message has been sent again under another id.
            return;
        }
        match (purpose, response) {
            (Purpose::Life(call), response) => {
                if let Some(life) = &mut self.life {
                    life.responses.insert(call, response);
                }
            }
            (Purpose::Call(number), response) => self.call_answered(number, response),
            (Purpose::Command(number), response) => self.command_answered(number, response),
            (Purpose::Send(to), Ok(Response::Statuses(statuses))) => {
                self.batch_accepted(node, to, statuses)
            }
            (Purpose::Send(to), Err(error)) => self.batch_refused(node, to, &error),
            (Purpose::Other, _)
            | (_, Err(DeliveryError::StoreFailed(_) | DeliveryError::Uncertain { .. })) => {}
            (Purpose::Repeat(serial), response) => {
                self.delivery.counts.deduplicated += 1;
                self.observe(&Observed::Repeated(serial, &response));
            }
            (Purpose::ReuseKey(serial), response) => {
                self.observe(&Observed::KeyReused(serial, &response))
            }
            (Purpose::Status(serial, _), Ok(Response::Statuses(statuses))) => {
                for status in statuses {
                    self.delivery
                        .checks
                        .reports
                        .named
                        .extend(status.retried_as.map(|id| (serial, id)));
                    self.status_reported(node, serial, status.state);
                }
            }
            (Purpose::Status(serial, _), Err(DeliveryError::NotPending { state, .. })) => {
                self.status_reported(node, serial, state)
            }
            (Purpose::Status(serial, _), Err(_)) => self.observe(&Observed::Unknown(serial)),
            (Purpose::Receive(consumer), Ok(Response::Messages(messages))) => {
                self.batch_leased(node, consumer, messages)
            }
            (Purpose::Ack(ids), Ok(Response::Ids(missed))) => {
                for id in ids {
                    self.observe(&Observed::Acked {
                        id,
                        found: !missed.contains(&id),
                    });
                }
            }
            (Purpose::ListParked, Ok(Response::Messages(parked))) => {
                self.retry_parked(node, &parked)
            }
            (Purpose::Stats, Ok(Response::Stats(stats))) => {
                if let Some(worker) = self.worker(node) {
                    worker.stats = *stats;
                }
            }
            (purpose, response) => self.record_violation(
                PROGRESS,
                format!("node {node} answered {purpose:?} with {response:?}"),
            ),
        }
    }
}
