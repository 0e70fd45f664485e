//! The stages after healing. Each must reach its goal in time.

use overlane_core::Class;
use overlane_core::mail::MAIL_DATA_MAX_BYTES;
use overlane_delivery::{Request, Until};

use super::worker::Purpose;
use crate::Condition;
use crate::check::queues::{FULL_MEANS_WAIT, Observed, PROGRESS, STALL, Sent, Serial};
use crate::fault_schedule::{DELIVER_WITHIN_MS, REPLICATE_WITHIN_MS};
use crate::world::World;

/// The time for one stage: several probes at their longest backoff.
const STAGE_MS: u64 = 150_000;

/// Longer than the longest pause between two probes.
const SILENCE_MS: u64 = 35_000;

/// Pairs of nodes that exchange bulk data after healing, and how many batches each node sends.
const EXCHANGES: (u64, u64) = (3, 6);

/// How long the transfer over a slow line would take at the line's rate.
const CRAWL_MS: u64 = 40_000;

/// A larger storage message carries mail, and is not part of the holders' upkeep.
const MAIL_MIN_BYTES: usize = 16 * 1024;

/// How often a late transfer is repeated because holders moved mail over its line.
const CRAWL_REPEATS_MAX: u64 = 2;

const SLOW_IS_NOT_DEAD: &str = "a slow line is not a dead one";
const TURNS_SUFFICE: &str = "turns suffice";

/// The roles in the test of a full queue.
const RECEIVER: usize = 0;
const FLOODER: usize = 1;
const BYSTANDER: usize = 2;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    /// Everything pending is delivered, without a new send to prompt it.
    #[default]
    Drain,
    /// Pairs of nodes exchange bulk data.
    Exchange,
    /// A message crosses a slow line in time, and its destination is never called offline.
    Crawl,
    /// Two nodes take turns online.
    Turns,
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
    crawl: Option<Crawl>,
    crawl_repeats: u64,
}

/// A transfer over a slow line.
#[derive(Debug, Clone, Copy)]
struct Crawl {
    from: usize,
    to: usize,
    link: usize,
    shared_with_mail: bool,
}

impl super::Workload {
    /// A message was put on a slow line.
    pub(crate) fn note_slow_message(&mut self, class: Class, bytes: usize) {
        if let Some(crawl) = &mut self.ending.crawl {
            crawl.shared_with_mail |= class == Class::Storage && bytes >= MAIL_MIN_BYTES;
        }
    }
}

impl Ending {
    pub(super) fn pauses(&self, node: usize) -> bool {
        node == RECEIVER && matches!(self.stage, Stage::Flood | Stage::Bypass)
    }

    /// Whether the stage itself keeps a flow from moving, and judges it by a rule of its own.
    pub(super) fn holds_up(&self, from: usize, to: usize) -> bool {
        self.stage == Stage::Turns
            || self
                .crawl
                .is_some_and(|crawl| (crawl.from, crawl.to) == (from, to))
            || (from == FLOODER && self.pauses(to))
    }

    /// Gives the stage its full time again.
    pub(super) fn restart_clock(&mut self, now_ms: u64) {
        self.since_ms = Some(now_ms);
    }
}

impl World<'_> {
    /// Advances the stages, and says whether the run must go on.
    pub(crate) fn delivery_continues(&mut self) -> bool {
        let stage = self.delivery.ending.stage;
        if stage == Stage::Done {
            return false;
        }
        let elapsed_ms = self.now_ms - *self.delivery.ending.since_ms.get_or_insert(self.now_ms);
        let mut limit_ms = STAGE_MS;
        let (invariant, obstacle, next) = match stage {
            // The other workloads still send for a while.
            Stage::Drain if elapsed_ms < 25_000 => return true,
            // Their messages must arrive before a later stage disturbs the network.
            Stage::Drain
                if elapsed_ms < DELIVER_WITHIN_MS
                    && self.checks.undelivered() + self.sent_later > 0 =>
            {
                (
                    PROGRESS,
                    Some("single transactions are in flight".to_owned()),
                    stage,
                )
            }
            Stage::Drain if self.delivery.config.per_minute == 0 => (
                PROGRESS,
                self.unconsumed()
                    .or_else(|| self.delivery.checks.unacknowledged()),
                Stage::Done,
            ),
            // Stranded mail would share the slow line, or be excused as expired after the break between turns.
            Stage::Drain
                if (self.has_condition(Condition::SlowLines)
                    || self.has_condition(Condition::Turns))
                    && self.mail_owed() > 0
                    && self.backlog().is_none() =>
            {
                limit_ms = REPLICATE_WITHIN_MS;
                self.relieve_full_disks(2 * MAIL_DATA_MAX_BYTES as u64);
                (PROGRESS, Some("mail is not fetched".to_owned()), stage)
            }
            Stage::Drain => (
                PROGRESS,
                self.backlog().or_else(|| self.unconsumed()),
                Stage::Exchange,
            ),
            Stage::Exchange => (STALL, self.backlog(), Stage::Crawl),
            Stage::Crawl => (
                SLOW_IS_NOT_DEAD,
                self.follow_crawl(elapsed_ms),
                Stage::Turns,
            ),
            Stage::Turns => (TURNS_SUFFICE, self.follow_script(), Stage::Flood),
            Stage::Flood => (FULL_MEANS_WAIT, self.unreported_flood(), Stage::Bypass),
            Stage::Bypass => (FULL_MEANS_WAIT, self.pending(|_| false), Stage::Rest),
            Stage::Rest => (PROGRESS, self.unrest(), Stage::Audit),
            Stage::Audit | Stage::Done => (PROGRESS, None, Stage::Done),
        };
        // A repeated slow transfer or a new visit has given the stage its full time again.
        let is_renewed = self.delivery.ending.since_ms == Some(self.now_ms);
        match obstacle {
            None => self.enter(next),
            Some(text) if elapsed_ms > limit_ms && !is_renewed => {
                self.record_violation(invariant, text);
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
        match stage {
            Stage::Exchange if !self.has_condition(Condition::Bulk) => {
                return self.enter(Stage::Crawl);
            }
            Stage::Crawl if !self.has_condition(Condition::SlowLines) => {
                return self.enter(Stage::Turns);
            }
            Stage::Turns if !self.has_condition(Condition::Turns) || !self.config.has_mail() => {
                return self.enter(Stage::Flood);
            }
            _ => {}
        }
        let first = Some(self.delivery.checks.next_serial());
        self.delivery.ending = Ending {
            stage,
            since_ms: Some(self.now_ms),
            first,
            crawl: None,
            crawl_repeats: 0,
        };
        self.note_delivery(RECEIVER, &format!("stage {stage:?}"));
        let nodes = 0..self.nodes.len();
        match stage {
            Stage::Drain => {}
            Stage::Exchange => {
                for _ in 0..EXCHANGES.0 {
                    let (one, other) = self.any_pair();
                    self.exchange(one, other, EXCHANGES.1);
                }
            }
            Stage::Crawl => self.delivery.ending.crawl = self.begin_crawl(),
            Stage::Turns => self.begin_script(),
            Stage::Flood => {
                self.enlarge_disks();
                let bytes = self.delivery.budgets.queue_bytes / 10;
                self.send_batch(vec![Sent::new(FLOODER, RECEIVER, bytes); 12]);
            }
            Stage::Bypass => {
                self.send_batch(vec![Sent::new(BYSTANDER, RECEIVER, 100)]);
                self.send_batch(vec![Sent::new(RECEIVER, FLOODER, 100)]);
            }
            Stage::Rest => {
                // No conversation may be stuck.
                let sent = self.delivery.checks.sent.values();
                let pairs: std::collections::BTreeSet<_> =
                    sent.map(|it| (it.from, it.to)).collect();
                for (from, to) in pairs {
                    self.send_batch(vec![Sent::new(from, to, 100)]);
                }
            }
            Stage::Audit => {
                for node in nodes {
                    self.collect_rollback_reports(node);
                    self.query_all(node, Until::Now);
                }
                let is_restored = |node| {
                    self.nodes
                        .iter()
                        .any(|state| state.number == node && state.restored)
                };
                let checks = &self.delivery.checks;
                for (invariant, missing) in [
                    (
                        "a rollback is reported",
                        checks.unreported_rollback(is_restored),
                    ),
                    (
                        "an exception is reported",
                        checks.unreported_exception(is_restored),
                    ),
                ] {
                    if let Some(text) = missing {
                        self.record_violation(invariant, text);
                    }
                }
            }
            Stage::Done => self.observe(&Observed::End),
        }
    }

    /// `None` if the drawn nodes have no link.
    fn begin_crawl(&mut self) -> Option<Crawl> {
        let (from, to) = self.any_pair();
        let link = self
            .link_between(from, to)
            .filter(|_| !self.are_strangers(from, to))?;
        self.enlarge_disks();
        let bytes = self.slow_down(from, to) * CRAWL_MS / 1_000;
        let bytes = bytes.min(self.delivery.budgets.queue_bytes * 2 / 5);
        self.send_batch(vec![Sent::new(from, to, bytes)]);
        Some(Crawl {
            from,
            to,
            link,
            shared_with_mail: false,
        })
    }

    fn follow_crawl(&mut self, elapsed_ms: u64) -> Option<String> {
        let crawl = self.delivery.ending.crawl?;
        let Crawl { from, to, link, .. } = crawl;
        let is_late = elapsed_ms >= CRAWL_MS * 3 / 2;
        let repeats = self.delivery.ending.crawl_repeats;
        let did = self.nodes.get(to)?.did;
        let mut destinations = self.worker(from)?.stats.destinations.iter();
        let offline = destinations.any(|it| it.to == did && it.problem == Some("delivery/offline"));
        let pending = self.pending(|_| false);
        let fault = if self.link_between(from, to) != Some(link) {
            Some("their link has ended")
        } else if offline {
            Some("the destination is called offline")
        } else if is_late && crawl.shared_with_mail && repeats < CRAWL_REPEATS_MAX {
            // It had only a share of the line, so its time says nothing.
            return pending.or_else(|| {
                self.speed_up(from, to);
                self.enter(Stage::Crawl);
                self.delivery.ending.crawl_repeats = repeats + 1;
                Some("the slow transfer is repeated".to_owned())
            });
        } else if pending.is_none() {
            None
        } else if !is_late {
            return pending;
        } else {
            Some("the transfer takes half as long again as the line needs")
        };
        if let Some(text) = fault {
            self.record_violation(
                SLOW_IS_NOT_DEAD,
                format!("from node {from} to node {to}: {text}"),
            );
        }
        self.speed_up(from, to);
        self.delivery.ending.crawl = None;
        None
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

    fn backlog(&self) -> Option<String> {
        let unanswered = self.delivery.unanswered.keys().next();
        let unanswered = unanswered.map(|(node, _)| format!("node {node} has not answered a send"));
        unanswered
            .or_else(|| self.pending(|_| true))
            .or_else(|| self.delivery.control.missing_command())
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
        let is_over = |it: &Sent| it.ended.is_some() && !(it.retryable && it.from == node);
        let serial = bodies.find(|serial| sent.get(serial).is_some_and(is_over))?;
        Some(format!(
            "node {node} still stores the body of message {serial}"
        ))
    }
}
