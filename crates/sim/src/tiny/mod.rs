//! Runs in which every store operates at its limits, and months pass.
//!
//! Without [`TinyLimits`], nothing here draws a random number or schedules an event.

mod invariants;

use overlane_core::replay;
use overlane_logs::Retention;
use overlane_peer::refs;
use overlane_peer::{Quota, Quotas, Refusal};
use overlane_relay::inbox::bounds::INBOX_MAILS;
use overlane_relay::refs::limits::Limits;
use overlane_storage_native::disk::Seeded;

use crate::clock::DAY_MS;
use crate::delivery::Budgets;
use crate::world::{Event, World};
use crate::{BrokenRetention, Phase};

/// How long the network is switched off: longer than mail, messages, delegations and unsent posts last.
const OUTAGE_MS: (u64, u64) = (35 * DAY_MS, 150 * DAY_MS);

/// Settings of a run with tiny limits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TinyLimits {
    /// The defect that the checkers must find.
    pub broken: Option<BrokenRetention>,
}

impl TinyLimits {
    /// The flags that add this to the command of a run.
    pub fn flags(&self) -> String {
        match self.broken {
            Some(broken) => format!(" --tiny-limits --broken {broken}"),
            None => " --tiny-limits".to_owned(),
        }
    }
}

/// The limits of one node. They last over its restarts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NodeLimits {
    pub(crate) retention: Retention,
    pub(crate) mails: u64,
    pub(crate) references: Limits,
    pub(crate) quota: Option<Quota>,
    /// The capacity of the replay table during the fault phase. A full table refuses senders
    /// permanently, so healing lifts it.
    pub(crate) streams: Option<usize>,
}

impl Default for NodeLimits {
    fn default() -> Self {
        Self {
            retention: Retention::GROUP,
            mails: INBOX_MAILS,
            references: refs::limits(),
            quota: None,
            streams: None,
        }
    }
}

impl NodeLimits {
    /// Some limits keep their default, so that small stores meet large ones.
    fn drawn(nodes: usize, rng: &mut Seeded) -> Self {
        let mut between = |low: u64, high: u64| low + rng.below(high - low + 1);
        let mut limits = Self::default();
        match between(0, 5) {
            0..=2 => limits.retention.entries = between(3, 24),
            3 => limits.retention.bytes = between(2_000, 10_000),
            4 => limits.retention.age_ms = between(20_000, 90_000),
            _ => {}
        }
        if between(0, 3) > 0 {
            limits.mails = between(1, 3);
        }
        let mut few = |low, high| u32::try_from(between(low, high)).unwrap_or(u32::MAX);
        limits.references = Limits {
            exports: few(1, 3),
            imports: few(1, 3),
            promises: few(1, 4),
            unacked_frames: few(1, 4),
            queued_messages: few(1, 2),
            ..limits.references
        };
        limits.quota = Some(Quota::per_second(few(4, 16), 0));
        let streams = between(nodes as u64, 2 * nodes as u64);
        limits.streams = usize::try_from(streams).ok().filter(|_| between(0, 4) == 0);
        limits
    }
}

/// The state of a run with tiny limits.
#[derive(Debug)]
pub(crate) struct Tiny {
    config: TinyLimits,
    nodes: Vec<NodeLimits>,
    watch: invariants::Watch,
}

impl World<'_> {
    pub(crate) fn draw_tiny_limits(&mut self, config: TinyLimits) {
        let rng = &mut self.rng;
        let nodes: Vec<_> = self
            .nodes
            .iter()
            .map(|_| NodeLimits::drawn(self.nodes.len(), rng))
            .collect();
        if let Some(mails) = &mut self.checks.mail {
            for (node, limits) in self.nodes.iter().zip(&nodes) {
                mails.set_capacity(node.did, limits.mails);
            }
        }
        let queue_bytes = self.between(20_000, 100_000);
        self.delivery.set_budgets(Budgets {
            queue_bytes,
            outbox_bytes: 2 * queue_bytes,
        });
        let faults_ms = self.config.minutes * 60_000;
        for _ in 0..self.between(1, 2) {
            let at_ms = self.between(faults_ms / 3, faults_ms * 4 / 5);
            self.after(at_ms, Event::Outage);
        }
        self.tiny = Some(Tiny {
            config,
            nodes,
            watch: invariants::Watch::default(),
        });
    }

    pub(crate) fn limits_of(&self, node: usize) -> NodeLimits {
        let drawn = self.tiny.as_ref().and_then(|it| it.nodes.get(node));
        drawn.copied().unwrap_or_default()
    }

    pub(crate) fn breaks_retention(&self, broken: BrokenRetention) -> bool {
        let tiny = self.tiny.as_ref();
        tiny.is_some_and(|it| it.config.broken == Some(broken))
    }

    /// Applies the replay limits to a node that has just started.
    pub(crate) fn limit_replay(&mut self, node: usize) {
        let streams = self.limits_of(node).streams;
        let streams = streams.filter(|_| self.phase == Phase::Faults);
        if let Some((streams, running)) = streams.zip(self.running(node)) {
            running.host.peer_mut().limit_streams(streams);
        }
    }

    pub(crate) fn quotas_of(&self, node: usize) -> Quotas {
        let mut quotas = Quotas::default();
        if let Some(quota) = self.limits_of(node).quota {
            quotas.direct = quota;
            quotas.relayed = quota;
        }
        quotas
    }

    /// Whether a node refuses a stream only because its replay table was made tiny.
    pub(crate) fn is_caused_by_tiny_table(&self, node: usize, refusal: &Refusal) -> bool {
        let full = matches!(
            refusal,
            Refusal::Replay(replay::Refusal::StreamShareFull { .. })
        );
        full && self.limits_of(node).streams.is_some()
    }

    /// Every node is killed, and starts again months later.
    pub(crate) fn outage(&mut self) {
        let for_ms = self.between(OUTAGE_MS.0, OUTAGE_MS.1);
        self.switch_off(for_ms);
        self.delivery.outlive_all();
    }
}
