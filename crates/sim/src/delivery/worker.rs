//! The store worker of a node's queues: it gathers input while a commit is in progress.

use std::collections::{BTreeMap, VecDeque};

use overlane_core::store::StoreError;
use overlane_delivery::{
    DeliveryError, Input, MessageId, Output, QueueLimits, QueueStats, Queues, Request, RequestId,
    Response,
};
use overlane_host::Report;
use overlane_host::parts::StoredQueues;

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
    /// Any request of the script of short runs.
    ShortRuns,
    /// The answer is not needed.
    Other,
}

#[derive(Debug)]
pub(super) enum Work {
    Input(Input),
    Request(RequestId, Request),
}

#[derive(Debug)]
pub(crate) struct Worker {
    queues: Queues,
    work: VecDeque<Work>,
    requests: BTreeMap<RequestId, Purpose>,
    last_request: u64,
    committing: bool,
    failed: bool,
    /// When it last began to work without a pause; `None` during a stalled commit or after a failure.
    pub(super) working_since_ms: Option<u64>,
    /// When its outbox last waited for confirmations after a return.
    pub(super) returning_ms: u64,
    wake_ms: Option<u64>,
    overdue_rounds: u32,
    /// When each action that still needs a result began, by token.
    pub(super) awaited: BTreeMap<u64, u64>,
    /// The messages that are being signed, by token.
    pub(super) signing: BTreeMap<u64, Serial>,
    /// The batch that each consumer is processing.
    pub(super) batches: BTreeMap<u64, Vec<overlane_delivery::LeaseToken>>,
    /// The latest statistics.
    pub(super) stats: QueueStats,
}

impl Worker {
    /// Whether its store holds exactly what it has reported.
    pub(super) fn is_at_rest(&self) -> bool {
        !self.committing && !self.failed
    }
}

impl World<'_> {
    pub(super) fn worker(&mut self, node: usize) -> Option<&mut Worker> {
        self.running(node)?.queues.as_mut()
    }

    /// Recovers the queue store of a starting node, if it has one.
    pub(crate) fn open_queues(&mut self, node: usize) -> Option<(Queues, StoredQueues)> {
        let did = self.nodes.get(node).filter(|_| has_queues(node))?.did;
        let disk = self.disk_of(node);
        let had_failed = std::mem::take(&mut disk.lock().failing);
        disk.lock().blind = self.delivery.is_broken(BrokenDelivery::BlindDisk);
        self.delivery.counts.interrupted_commits += u64::from(disk.lock().is_dirty());
        if self.permille(500) {
            self.sync_queues(node);
        }
        disk.lock().roll_back();
        let mut limits = QueueLimits::default();
        (limits.outbox_bytes, limits.failures_max) = (self.delivery.budgets.outbox_bytes, 2);
        // The files of a holiday can exceed the small budget, which the checker assumes.
        let fills_queues = self.delivery.config.per_minute > 0 || self.night.settings.has_holiday;
        if fills_queues && !self.delivery.is_broken(BrokenDelivery::UnboundedQueue) {
            limits.queue_bytes = self.delivery.budgets.queue_bytes;
        }
        let now = self.now_at(node);
        let opened = Queues::open(Box::new(disk), did, limits, *seed_of(&mut self.rng), now)
            .and_then(|mut queues| Ok((queues.receiptable()?, queues.account_keys()?, queues)));
        let (receiptable, account_keys, mut queues) = opened
            .map_err(|error| {
                self.record_violation(
                    "a store opens after any crash",
                    format!("node {node}: {error}"),
                )
            })
            .ok()?;
        queues.use_allowance();
        if !self.night.settings.has_hasty_expiry {
            queues.await_confirmations();
        }
        queues.always_isolate_suspects();
        if node.is_multiple_of(2) {
            queues.spare_disk();
        }
        if had_failed {
            queues.excuse_interruption();
        }
        Some((
            queues,
            StoredQueues {
                receiptable,
                account_keys,
            },
        ))
    }

    /// Starts the worker and the programs of a node that has just started.
    pub(crate) fn begin_queues(&mut self, node: usize, queues: Option<Queues>) -> Option<()> {
        let (queues, now_ms) = (queues?, self.now_ms);
        self.running(node)?.queues = Some(Worker {
            queues,
            work: VecDeque::new(),
            requests: BTreeMap::new(),
            last_request: 0,
            committing: false,
            failed: false,
            working_since_ms: Some(now_ms),
            returning_ms: now_ms,
            wake_ms: None,
            overdue_rounds: 0,
            awaited: BTreeMap::new(),
            signing: BTreeMap::new(),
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
        self.start_producer(node);
        if self.short_runs.is_none() {
            self.start_consumers(node);
        }
        self.schedule_worker(node)
    }

    /// Shows the checkers which rollbacks and early expiries a node reports. Its next start forgets them.
    pub(crate) fn collect_rollback_reports(&mut self, node: usize) -> Option<()> {
        let stats = self.worker(node)?.queues.stats();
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
            self.give_work(node, Work::Request(id, request));
        }
    }

    pub(crate) fn request_for_script(&mut self, node: usize, request: Request) {
        if let Some(script) = &mut self.short_runs {
            script.responses.remove(&node);
        }
        self.request(node, request, Purpose::ShortRuns);
    }

    pub(super) fn give_work(&mut self, node: usize, work: Work) {
        if let Some(worker) = self.worker(node) {
            worker.work.push_back(work);
            self.schedule_worker(node);
        }
    }

    fn schedule_worker(&mut self, node: usize) -> Option<()> {
        let (clock, now_ms) = (self.nodes.get(node)?.clock, self.now_ms);
        let worker = self.worker(node).filter(|it| !it.committing)?;
        let due_ms = if worker.work.is_empty() {
            clock.when(worker.queues.poll_timeout()?, now_ms + 1)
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
        while !worker.queues.is_full()
            && let Some(work) = worker.work.pop_front()
        {
            match work {
                Work::Input(input) => worker.queues.handle(input, now),
                Work::Request(id, request) => worker.queues.request(id, request, now),
            }
        }
        disk.lock().failing = fails || worker.failed;
        let mut announced = None;
        worker
            .queues
            .flush_announcing(now, &mut |bundle| announced = Some(bundle.clone()));
        if worker.queues.is_returning() {
            worker.returning_ms = now_ms;
        }
        let overdue = worker
            .queues
            .poll_timeout()
            .is_some_and(|due_ms| due_ms <= now.steady_ms);
        worker.overdue_rounds = if overdue {
            worker.overdue_rounds + 1
        } else {
            0
        };
        let failure = worker.queues.failure().filter(|_| !worker.failed).cloned();
        worker.failed |= failure.is_some();
        if worker.failed || stalled {
            worker.working_since_ms = None;
        }
        let writes = !worker.failed && disk.lock().is_dirty();
        if worker.overdue_rounds == OVERDUE_ROUNDS_MAX {
            self.record_violation(PROGRESS, format!("a timer of node {node} spins"));
        }
        if let Some(bundle) = announced {
            self.prepare(node, bundle, failure.is_some());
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
        self.step_after(wait_ms, node, Step::Synced);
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
            self.sync_queues(node);
        }
        self.read_clock(node);
        if let Some(mut allowance) = self.worker(node).map(|it| it.queues.allowance()) {
            if self.night.settings.has_discarded_early_mail {
                allowance.take_mail_requests();
            }
            self.report_store(node, Report::Allowance(allowance));
            self.dirty_nodes.insert(node);
        }
        while let Some(output) = self.worker(node).and_then(|it| it.queues.poll_output()) {
            match output {
                Output::Action(action) => self.perform(node, action),
                Output::Response(id, response) => self.respond(node, id, response),
            }
        }
        if self.short_runs.is_some()
            && let Some(running) = self.running(node)
            && let Some(worker) = &mut running.queues
        {
            running
                .host
                .handle_outbox_drain(worker.queues.drain_state());
        }
        self.observe(&Observed::CommitEnded);
        self.schedule_worker(node);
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
            (Purpose::ShortRuns, response) => {
                if let Some(script) = &mut self.short_runs {
                    script.responses.insert(node, response);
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
                    self.note_promise(serial, &status);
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
