//! The delivery workload: nodes run the outbox and the receive queue beside their peer.
//!
//! Without [`Deliveries`], there are no producers, and the queues only receive the messages of the
//! other workloads.

mod backup;
mod conditions;
mod consumer;
mod control;
mod disk;
mod ending;
mod fleet;
mod producer;
mod rollback;
mod transport;
mod turns;
mod watch;
mod worker;

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::TransactionDigest;

use crate::check::queues::{Observed, QueueChecks, Serial};
use crate::world::{Incarnation, World};
use crate::{Acts, BrokenDelivery, Condition, Conditions, SimConfig, Topology};
pub(crate) use conditions::Change;
pub(crate) use disk::Rows;
pub(crate) use fleet::{COLLECTOR, Leaf};
pub(crate) use worker::Worker;

/// The most send requests of one node in a simulated minute.
pub const DELIVERIES_PER_MINUTE_MAX: u64 = 6_000;

/// The test of a full queue needs a receiver and two senders.
const NODES_MIN: usize = 3;

/// The budgets of every node. They are small, so that both queues fill up.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Budgets {
    pub(crate) queue_bytes: u64,
    pub(crate) outbox_bytes: u64,
}

impl Default for Budgets {
    fn default() -> Self {
        Self {
            queue_bytes: 200_000,
            outbox_bytes: 500_000,
        }
    }
}

/// Settings of the delivery workload. The default turns it off.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Deliveries {
    /// Send requests of each node in a simulated minute, on average.
    pub per_minute: u64,
    /// The defect that the checkers must find.
    pub broken: Option<BrokenDelivery>,
    /// Whether node 0 is a collector with leaves, and nodes also use an application, headers, requests and sends to many.
    pub fleet: bool,
    /// One bit for each [`Condition`].
    conditions: u32,
}

impl Deliveries {
    /// A workload at this rate, with nothing broken and no [`Condition`].
    pub const fn new(per_minute: u64) -> Self {
        Self {
            per_minute,
            broken: None,
            fleet: false,
            conditions: 0,
        }
    }

    /// The same workload under these conditions.
    #[must_use]
    pub fn with_conditions(mut self, conditions: &Conditions) -> Self {
        self.conditions = conditions.iter().map(|it| 1_u32 << (it as u32)).sum();
        self
    }

    /// The conditions that it meets.
    pub fn conditions(&self) -> Conditions {
        Conditions::all()
            .iter()
            .filter(|&it| self.has(it))
            .collect()
    }

    fn has(&self, condition: Condition) -> bool {
        self.conditions & (1 << condition as u32) != 0
    }

    /// The command that runs `config` again with this workload.
    pub fn command(&self, config: &SimConfig) -> String {
        let mut command = config.command();
        if self.per_minute > 0 {
            let (rate, conditions) = (self.per_minute, self.conditions());
            command += &format!(" --deliveries {rate} --conditions {conditions}");
        }
        if self.fleet {
            command += " --fleet";
        }
        if let Some(broken) = self.broken {
            command += &format!(" --broken {broken}");
        }
        command
    }

    pub(crate) fn check(&self, config: &SimConfig) -> Result<(), DeliveriesError> {
        match (self.per_minute, self.broken) {
            (rate, _)
                if self.fleet
                    && (rate == 0
                        || config.nodes < fleet::FLEET_NODES_MIN
                        || config.hostile != Acts::none()) =>
            {
                Err(DeliveriesError::Fleet)
            }
            (0, None) if self.conditions != 0 => Err(DeliveriesError::ConditionsWithoutWorkload),
            (0, None) => Ok(()),
            (0, Some(broken)) => Err(DeliveriesError::NoWorkload(broken)),
            (rate, _) if rate > DELIVERIES_PER_MINUTE_MAX => Err(DeliveriesError::Rate(rate)),
            _ if config.topology != Topology::Ring || config.nodes < NODES_MIN => {
                Err(DeliveriesError::Network)
            }
            _ => Ok(()),
        }
    }
}

/// A delivery workload that cannot be run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DeliveriesError {
    /// The rate is too high.
    #[error("{0} deliveries a minute: give at most {DELIVERIES_PER_MINUTE_MAX}")]
    Rate(u64),
    /// The network is a mesh, or too small.
    #[error("deliveries need the ring topology and at least {NODES_MIN} nodes")]
    Network,
    /// The workload is off, so its broken variant would have no effect.
    #[error("{0} breaks the delivery workload, which is off: add --deliveries 20")]
    NoWorkload(BrokenDelivery),
    /// The workload is off, so its conditions would have no effect.
    #[error("conditions apply to the delivery workload, which is off: add --deliveries 20")]
    ConditionsWithoutWorkload,
    /// A fleet lacks the workload or its leaves, or has hostile nodes.
    #[error(
        "a fleet needs --deliveries, at least {} nodes and no hostile ones",
        fleet::FLEET_NODES_MIN
    )]
    Fleet,
}

/// What the delivery workload did.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeliveryCounts {
    /// Messages that outboxes accepted.
    pub accepted: u64,
    /// Those that reached a final state, by its name.
    pub ended: BTreeMap<&'static str, u64>,
    /// Failed send requests, by error code.
    pub refused: BTreeMap<&'static str, u64>,
    /// Messages whose idempotency key was recognised.
    pub deduplicated: u64,
    /// Messages that were handed to a consumer again.
    pub redelivered: u64,
    /// Bundles and acknowledgements that arrived as mail.
    pub mailed: u64,
    /// Commits that failed, or that a crash interrupted.
    pub interrupted_commits: u64,
    /// How often each [`Condition`] occurred, by its name.
    pub conditions: BTreeMap<&'static str, u64>,
    /// A fleet's `commands` and `replies`, and its failed requests by error code.
    pub fleet: BTreeMap<&'static str, u64>,
}

/// An event of the workload at one node.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Step {
    /// The worker may have input or a due timer.
    Wake,
    /// The worker's commit is durable.
    Synced,
    /// The oldest commit that was made aside is durable.
    SyncedAside,
    /// The producer acts.
    Produce,
    /// This consumer has processed its batch.
    Consume(u64),
}

/// The state of the workload that outlives the nodes' processes.
#[derive(Debug, Default)]
pub(crate) struct Workload {
    pub(crate) config: Deliveries,
    pub(crate) counts: DeliveryCounts,
    budgets: Budgets,
    checks: QueueChecks,
    control: control::Control,
    disks: BTreeMap<usize, disk::Disk>,
    /// The request without a definite answer, by sender and destination. With only one at a time,
    /// the order of serials is the order of acceptance.
    unanswered: BTreeMap<(usize, usize), Vec<Serial>>,
    /// When a node last transmitted.
    transmitted_ms: u64,
    ending: ending::Ending,
    /// When the last effect of a fault ends.
    faults_end_ms: u64,
    backups: BTreeMap<usize, backup::Backup>,
    /// The nodes that were restored while their clock was ahead.
    fenced_ahead: BTreeSet<usize>,
    /// The transactions that have arrived at each node since its backup.
    arrived: BTreeMap<usize, BTreeSet<TransactionDigest>>,
    /// Transactions that arrived between a backup and its restore.
    rolled_back: BTreeSet<TransactionDigest>,
    snapshots: BTreeMap<usize, rollback::Snapshot>,
    turns: turns::Turns,
    /// The nodes whose clock has been behind since their first start, or since a downtime that hid the error.
    always_behind: BTreeSet<usize>,
    /// How much time the outages had skipped when each node last started with a clock that was not behind.
    skipped_at_start_ms: BTreeMap<usize, u64>,
    /// The latest error of each clock that was no larger than a trusted downtime.
    small_errors_ms: BTreeMap<usize, i64>,
}

impl Workload {
    pub(crate) fn set_budgets(&mut self, budgets: Budgets) {
        self.budgets = budgets;
        self.checks = QueueChecks::new(budgets.queue_bytes);
    }

    /// Months pass: every message so far expires, and the outboxes forget its key.
    pub(crate) fn outlive_all(&mut self) {
        self.unanswered.clear();
        self.control.outlive();
        for sent in self.checks.sent.values_mut() {
            (sent.outlived, sent.keyed) = (true, false);
        }
    }

    pub(crate) fn is_broken(&self, broken: BrokenDelivery) -> bool {
        self.config.broken == Some(broken)
    }
}

impl World<'_> {
    pub(crate) fn delivery_step(&mut self, incarnation: Incarnation, step: Step) {
        if self.process_of(incarnation).is_none() {
            return;
        }
        match step {
            Step::Wake => self.run_round(incarnation.node),
            Step::Synced => self.finish_round(incarnation.node),
            Step::SyncedAside => _ = self.finish_aside(incarnation.node),
            Step::Produce => self.produce(incarnation.node),
            Step::Consume(consumer) => self.consume(incarnation.node, consumer),
        }
    }

    fn step_after(&mut self, wait_ms: u64, node: usize, step: Step) {
        self.after(
            wait_ms,
            crate::world::Event::Delivery(self.incarnation(node), step),
        );
    }

    fn note_delivery(&mut self, node: usize, text: &str) {
        let noted = [&node.to_be_bytes(), text.as_bytes()];
        self.trace.note(self.now_ms, &noted, || {
            format!("node {node} queues: {text}")
        });
    }

    fn disk_of(&mut self, node: usize) -> disk::Disk {
        self.delivery.disks.entry(node).or_default().clone()
    }

    /// Stops a node for good.
    pub(crate) fn retire(&mut self, node: usize) {
        self.kill(node);
        self.observe(&Observed::Retired(node));
    }

    fn observe(&mut self, observed: &Observed<'_>) {
        let (now_ms, true_ms) = (self.now_ms, self.true_ms());
        for (invariant, text) in self.delivery.checks.check(observed, now_ms, true_ms) {
            self.record_violation(invariant, text);
        }
    }
}
