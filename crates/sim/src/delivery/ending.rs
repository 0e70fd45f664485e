//! The stages after healing. Each must reach its goal in time.

use overlane_delivery::{Request, Until};

use super::worker::Purpose;
use crate::check::queues::{FULL_MEANS_WAIT, Observed, PROGRESS, Sent, Serial};
use crate::world::World;

/// The time for one stage: several probes at their longest backoff.
const STAGE_MS: u64 = 150_000;

/// Longer than the longest pause between two probes.
const SILENCE_MS: u64 = 35_000;

/// The roles in the test of a full queue.
const RECEIVER: usize = 0;
const FLOODER: usize = 1;
const BYSTANDER: usize = 2;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    /// Everything pending is delivered, without a new send to prompt it.
    #[default]
    Drain,
    /// The receiver's consumers pause and one sender fills its share. Both ends report that.
    Flood,
    /// Another sender still gets through, and so do the flooder's acknowledgements.
    Bypass,
    /// The consumers resume, the queues empty, and the traffic stops.
    Rest,
    /// Every message is queried once more.
    Audit,
    Done,
}

#[derive(Debug, Default)]
pub(super) struct Ending {
    stage: Stage,
    since_ms: Option<u64>,
    /// The first message that was sent in this stage.
    first: Option<Serial>,
}

impl Ending {
    pub(super) fn pauses(&self, node: usize) -> bool {
        node == RECEIVER && matches!(self.stage, Stage::Flood | Stage::Bypass)
    }
}

impl World<'_> {
    /// Advances the stages, and says whether the run must go on.
    pub(crate) fn delivery_continues(&mut self) -> bool {
        let stage = self.delivery.ending.stage;
        if self.delivery.config.per_minute == 0 || stage == Stage::Done {
            return false;
        }
        let elapsed_ms = self.now_ms - *self.delivery.ending.since_ms.get_or_insert(self.now_ms);
        let (invariant, obstacle, next) = match stage {
            // The other workloads still send for a while.
            Stage::Drain if elapsed_ms < 25_000 => return true,
            Stage::Drain => (
                PROGRESS,
                self.backlog().or_else(|| self.unconsumed()),
                Stage::Flood,
            ),
            Stage::Flood => (FULL_MEANS_WAIT, self.unreported_flood(), Stage::Bypass),
            Stage::Bypass => (FULL_MEANS_WAIT, self.pending(|_| false), Stage::Rest),
            Stage::Rest => (PROGRESS, self.unrest(), Stage::Audit),
            Stage::Audit | Stage::Done => (PROGRESS, None, Stage::Done),
        };
        match obstacle {
            None => self.enter(next),
            Some(text) if elapsed_ms > STAGE_MS => {
                self.broke(invariant, text);
                self.delivery.ending.stage = Stage::Done;
            }
            Some(_) => {}
        }
        for node in 0..self.nodes.len() {
            self.list_parked(node);
            self.request(node, Request::Stats, Purpose::Stats);
        }
        true
    }

    fn enter(&mut self, stage: Stage) {
        let first = Some(self.delivery.checks.next_serial());
        self.delivery.ending = Ending {
            stage,
            since_ms: Some(self.now_ms),
            first,
        };
        self.note_delivery(RECEIVER, &format!("stage {stage:?}"));
        let nodes = 0..self.nodes.len();
        match stage {
            Stage::Drain => {}
            Stage::Flood => {
                let bytes = self.delivery.budgets.queue_bytes / 10;
                self.send_batch(vec![Sent::new(FLOODER, RECEIVER, true, bytes); 12]);
            }
            Stage::Bypass => {
                self.send_batch(vec![Sent::new(BYSTANDER, RECEIVER, true, 100)]);
                self.send_batch(vec![Sent::new(RECEIVER, FLOODER, true, 100)]);
            }
            Stage::Rest => {
                // No conversation may be stuck, including those with nodes without queues.
                let sent = self.delivery.checks.sent.values();
                let pairs: std::collections::BTreeSet<_> =
                    sent.map(|it| (it.from, it.to, it.queued)).collect();
                for (from, to, queued) in pairs {
                    self.send_batch(vec![Sent::new(from, to, queued, 100)]);
                }
            }
            Stage::Audit => nodes.for_each(|node| self.query_all(node, Until::Now)),
            Stage::Done => self.observe(&Observed::End),
        }
    }

    /// A pending message of this stage, or an earlier one that is `due`.
    fn pending(&self, due: impl Fn(&Sent) -> bool) -> Option<String> {
        let first = self.delivery.ending.first.unwrap_or(Serial::MAX);
        let mut sent = self.delivery.checks.sent.iter();
        let (serial, Sent { from, to, .. }) =
            sent.find(|&(&serial, it)| it.is_pending() && (serial >= first || due(it)))?;
        Some(format!(
            "message {serial} from node {from} to node {to} is still pending"
        ))
    }

    /// A node without queues may be unable to confirm what it admitted before a restart.
    fn backlog(&self) -> Option<String> {
        let unanswered = self.delivery.unanswered.keys().next();
        let unanswered = unanswered.map(|(node, _)| format!("node {node} has not answered a send"));
        unanswered.or_else(|| self.pending(|it| it.queued))
    }

    fn unconsumed(&mut self) -> Option<String> {
        (0..self.nodes.len()).find_map(|node| {
            let queue = self.worker(node)?.stats.queue;
            // The budget is zero until the first statistics are in.
            (queue.messages > 0 || queue.budget_bytes == 0)
                .then(|| format!("node {node} has unconsumed messages"))
        })
    }

    fn unreported_flood(&mut self) -> Option<String> {
        let (receiver, flooder) = (self.nodes.get(RECEIVER)?.did, self.nodes.get(FLOODER)?.did);
        let listed = self
            .worker(RECEIVER)?
            .stats
            .blocked_senders
            .contains(&flooder);
        let mut destinations = self.worker(FLOODER)?.stats.destinations.iter();
        let problem = destinations
            .find(|it| it.to == receiver)
            .and_then(|it| it.problem);
        (!listed || problem != Some("delivery/receiver_full")).then(|| {
            format!(
                "the sender to a full queue reports {problem:?}; the receiver lists it: {listed}"
            )
        })
    }

    fn unrest(&mut self) -> Option<String> {
        let noisy = self.now_ms < self.delivery.transmitted_ms + SILENCE_MS;
        self.backlog()
            .or_else(|| noisy.then(|| "delivery traffic does not stop".to_owned()))
            .or_else(|| self.unconsumed())
            .or_else(|| (0..self.nodes.len()).find_map(|node| self.leak(node)))
    }

    /// Something that an idle node should have released.
    fn leak(&mut self, node: usize) -> Option<String> {
        let before_ms = self.now_ms.saturating_sub(SILENCE_MS);
        let worker = self.worker(node)?;
        if let Some((token, _)) = worker.awaited.iter().find(|(_, at_ms)| **at_ms < before_ms) {
            return Some(format!("action {token} of node {node} got no result"));
        }
        let (queue, outbox) = (worker.stats.queue, worker.stats.outbox);
        if queue.bytes > 0 || (outbox.messages == 0 && outbox.bytes > 0) {
            return Some(format!("node {node} leaks budget: {queue:?}, {outbox:?}"));
        }
        let mut bodies = self.delivery.disks.get(&node)?.lock().bodies().into_iter();
        let sent = &self.delivery.checks.sent;
        let serial = bodies.find(|serial| sent.get(serial).is_some_and(|it| it.ended.is_some()))?;
        Some(format!(
            "node {node} still stores the body of message {serial}"
        ))
    }
}
