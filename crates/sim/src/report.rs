//! Simulation reports: one per simulated minute, and a final one.

use std::collections::BTreeMap;

use super::check::Violation;
use super::config::SimConfig;
use super::world::World;

/// The phase of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// Faults are being injected.
    Faults,
    /// Faults have ended, and links are recovering.
    Healing,
    /// Every link has recovered, and new messages must arrive.
    Healed,
    /// The run is over.
    Over,
}

impl Phase {
    /// Its name in reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Faults => "faults",
            Self::Healing => "healing",
            Self::Healed => "healed",
            Self::Over => "over",
        }
    }
}

/// Cumulative event counts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Counts {
    /// Messages that nodes signed.
    pub signed: u64,
    /// Messages that nodes dispatched to their applications.
    pub dispatched: u64,
    /// Signed messages that were offered again.
    pub offered_again: u64,
    /// Frames refused, by code.
    pub refused: BTreeMap<&'static str, u64>,
    /// Sends refused, by code.
    pub sends_refused: BTreeMap<&'static str, u64>,
    /// Messages that nodes forwarded.
    pub forwarded: u64,
    /// Messages reported to their origin as undeliverable, by code.
    pub unreachable: BTreeMap<&'static str, u64>,
    /// Replacements sent after healing for messages that failed through congestion.
    pub sent_in_place: u64,
    /// Link offers that were routed over the ring and answered.
    pub offers_answered: u64,
    /// Routed link offers that were refused or unanswered, by code.
    pub offers_failed: BTreeMap<&'static str, u64>,
    /// Links closed immediately for a protocol violation, by code.
    pub cut: BTreeMap<&'static str, u64>,
    /// Acts of hostile nodes.
    pub hostile_acts: u64,
    /// Checks of Zave's ring invariants.
    pub rings_checked: u64,
    /// Starts of nodes.
    pub starts: u64,
    /// Graceful shutdowns.
    pub stops: u64,
    /// Processes that were killed.
    pub kills: u64,
    /// Nodes whose power failed.
    pub power_cuts: u64,
    /// Stores that failed closed.
    pub stores_failed: u64,
    /// Links that came up, both ends counted.
    pub links_up: u64,
    /// Links that went down.
    pub links_down: u64,
    /// Partitions and one-way cuts.
    pub partitions: u64,
    /// Wall clocks that were set wrong.
    pub clocks_set: u64,
    /// Mail counts.
    pub mail: MailCounts,
    /// Group counts.
    pub groups: GroupCounts,
    /// Reference counts.
    pub references: ReferenceCounts,
}

/// Cumulative counts of the reference workload.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReferenceCounts {
    /// Objects that applications shared.
    pub shared: u64,
    /// References obtained by redeeming a secret.
    pub fetched: u64,
    /// Calls that applications made.
    pub calls: u64,
    /// Calls dispatched to the owning application.
    pub served: u64,
    /// Answers that became durable.
    pub answered: u64,
    /// Answers that reached the caller.
    pub heard_back: u64,
    /// References that applications released.
    pub let_go: u64,
    /// Objects that their owners revoked.
    pub taken_back: u64,
    /// References whose holder was notified that they are no longer live.
    pub heard: u64,
    /// Failed calls and fetches, by reason.
    pub broken: BTreeMap<u32, u64>,
    /// Reference sessions with a peer that were lost, by code.
    pub ended: BTreeMap<&'static str, u64>,
    /// Requests of applications that were refused, by code.
    pub refused: BTreeMap<&'static str, u64>,
}

/// Cumulative counts of the group workload.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupCounts {
    /// Groups created.
    pub groups: u64,
    /// Members and hosts that joined one.
    pub joined: u64,
    /// Members that were removed from one.
    pub removed: u64,
    /// Posts that became durable at their author.
    pub posts: u64,
    /// Posts received by nodes other than their author, counted per node.
    pub came: u64,
    /// Received posts that were written before the receiving node started.
    pub caught_up: u64,
    /// Messages that hostile hosts forged, altered or withheld.
    pub lies: u64,
    /// Envelopes that members and hosts rejected.
    pub not_taken: u64,
    /// Posts that a host refused, by code.
    pub posts_refused: BTreeMap<String, u64>,
    /// Requests of applications that were refused, by code.
    pub refused: BTreeMap<&'static str, u64>,
}

/// Cumulative counts of the mail workload.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MailCounts {
    /// Mails that nodes sent.
    pub sent: u64,
    /// Sent mails that their destination confirmed as admitted.
    pub delivered: u64,
    /// Sent mails for which the sender received holders' receipts.
    pub held: u64,
    /// Sent mails that were neither delivered nor held, by code.
    pub not_held: BTreeMap<&'static str, u64>,
    /// Mails fetched from holders and ready to take. A mail counts again after a restart.
    pub waited: u64,
    /// Mails that applications took.
    pub taken: u64,
    /// Mails that applications left untaken.
    pub left_alone: u64,
    /// Mails deleted at their owner's request, counted per holder.
    pub let_go: u64,
    /// Mails that a holder handed off to new replicas.
    pub handed_on: u64,
    /// Mails that can no longer be admitted, by code.
    pub lost: BTreeMap<&'static str, u64>,
    /// Mails that hostile holders dropped, plus owners' queries that they refused.
    pub dropped: u64,
    /// Mails that hostile nodes replayed or misdated.
    pub brought: u64,
    /// Refusals by holders, by code.
    pub refused: BTreeMap<String, u64>,
}

/// The state of a run after a simulated minute.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Minute {
    /// The seed of the run.
    pub seed: u64,
    /// The number of the minute, from 1.
    pub minute: u64,
    /// The phase at the end of the minute.
    pub phase: Phase,
    /// Nodes that are up.
    pub nodes_up: usize,
    /// Links that are up, both ends counted.
    pub links: usize,
    /// Event counts since the run began.
    pub counts: Counts,
    /// Violations since the run began.
    pub violations: u64,
}

/// The final report of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// The run's configuration.
    pub config: SimConfig,
    /// The run's duration in simulated milliseconds.
    pub simulated_ms: u64,
    /// How long links took to recover after the fault phase, or `None` if they did not.
    pub healed_after_ms: Option<u64>,
    /// Event counts.
    pub counts: Counts,
    /// The number of invariant violations.
    pub violations: u64,
    /// Violation counts by invariant.
    pub by_law: BTreeMap<&'static str, u64>,
    /// The first violations, with their descriptions.
    pub first: Vec<Violation>,
    /// The number of traced events.
    pub steps: u64,
    /// The hash of all traced events. Runs with equal configurations have equal hashes.
    pub trace: String,
}

impl World<'_> {
    /// The report of the minute that has just ended.
    pub(super) fn minute(&self) -> Minute {
        let running = self.nodes.iter().filter_map(|node| node.running.as_ref());
        let links = running
            .clone()
            .map(|it| it.host.peer().links().count())
            .sum();
        Minute {
            seed: self.config.seed,
            minute: self.now_ms / 60_000,
            phase: self.phase,
            nodes_up: running.count(),
            links,
            counts: self.counts.clone(),
            violations: self.checks.violations,
        }
    }

    pub(super) fn report(self) -> Report {
        Report {
            config: self.config,
            simulated_ms: self.now_ms,
            healed_after_ms: self.healed_after_ms,
            counts: self.counts,
            violations: self.checks.violations,
            by_law: self.checks.by_law().clone(),
            first: self.checks.kept,
            steps: self.trace.steps,
            trace: self.trace.hash(),
        }
    }
}
