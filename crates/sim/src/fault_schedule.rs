//! The fault schedule, healing, and the liveness checks that end a run.

use overlane_core::Class;

use super::check::GroupChecker;
use super::names::{Fault, Topology};
use super::node::{EndId, Running};
use super::report::Phase;
use super::world::{Event, Incarnation, World};

/// The mean time between faults of each kind, per node.
const CHURN_EVERY_MS: u64 = 180_000;
const CRASH_EVERY_MS: u64 = 240_000;
const STALL_EVERY_MS: u64 = 120_000;
const DISK_EVERY_MS: u64 = 360_000;
const CLOCK_EVERY_MS: u64 = 300_000;
/// Delay after the fault phase before restarting nodes that are down or have a failed store.
const RESTART_AFTER_MS: u64 = 1_000;
/// The mean time between network faults of each kind.
const LOSS_EVERY_MS: u64 = 45_000;
const PARTITION_EVERY_MS: u64 = 90_000;

/// The deadline for links to recover: the longest redial backoff, failure detection and a few
/// handshakes. A ring also needs time to merge partitions and link the new neighbours.
const HEAL_WITHIN_MS: u64 = 9 * 60_000;
const RING_HEALS_WITHIN_MS: u64 = 18 * 60_000;
/// The deadline for messages sent after healing.
pub(super) const DELIVER_WITHIN_MS: u64 = 90_000;

/// The deadline after healing for mail to be taken and posts to arrive. Inbox polls, group polls and
/// holder reconciliation each run once a minute, and a new holder is polled only after that.
pub(super) const REPLICATE_WITHIN_MS: u64 = 5 * 60_000;

/// The time for members to answer a read. The delivery stages can use up the limits above.
const READ_MS: u64 = 10_000;

/// How long periodic traffic may keep a node continuously busy.
const SETTLED_WITHIN_MS: u64 = 30_000;

/// An event of the fault schedule.
#[derive(Debug, Clone, Copy)]
pub(super) enum FaultEvent {
    /// Injects the next fault of this kind.
    Next(Fault),
    /// Stops dropping packets.
    EndLoss,
    /// Cuts a node's power.
    PowerCut(Incarnation),
    /// Restarts a node whose store has failed, as its operator would.
    Restart(Incarnation),
    /// Corrects a node's wall clock.
    CorrectClock(usize),
    /// Ends the fault phase.
    Heal,
}

impl World<'_> {
    pub(super) fn begin_fault_schedule(&mut self) {
        let faults = self.config.faults.clone();
        for fault in faults.iter() {
            self.next_fault(fault);
        }
        self.after(self.config.minutes * 60_000, Event::Fault(FaultEvent::Heal));
    }

    fn next_fault(&mut self, fault: Fault) {
        let nodes = u64::try_from(self.nodes.len()).unwrap_or(1).max(1);
        let mean_ms = match fault {
            Fault::Churn => CHURN_EVERY_MS / nodes,
            Fault::Crash => CRASH_EVERY_MS / nodes,
            Fault::Stall => STALL_EVERY_MS / nodes,
            Fault::Disk => DISK_EVERY_MS / nodes,
            Fault::Clock => CLOCK_EVERY_MS / nodes,
            Fault::Loss => LOSS_EVERY_MS,
            Fault::Partition => PARTITION_EVERY_MS,
            // Duplicates are drawn per message, not scheduled.
            Fault::Duplicate => return,
        };
        let wait_ms = self.between(mean_ms / 4, mean_ms * 7 / 4).max(1);
        self.after(wait_ms, Event::Fault(FaultEvent::Next(fault)));
    }

    pub(super) fn handle_fault_event(&mut self, fault_event: FaultEvent) {
        match fault_event {
            FaultEvent::Next(fault) if self.phase == Phase::Faults => {
                self.next_fault(fault);
                self.strike(fault);
            }
            FaultEvent::Next(_) => {}
            FaultEvent::EndLoss => self.net.lose(0),
            FaultEvent::PowerCut(incarnation) if self.process_of(incarnation).is_some() => {
                self.cut_power(incarnation.node)
            }
            FaultEvent::PowerCut(_) => {}
            FaultEvent::Restart(incarnation) => self.restart(incarnation),
            FaultEvent::CorrectClock(node) => self.set_clock(node, 0),
            FaultEvent::Heal => self.heal(),
        }
    }

    fn strike(&mut self, fault: Fault) {
        let node = self.any_node();
        if !matches!(fault, Fault::Churn | Fault::Crash | Fault::Duplicate) {
            self.ring_disturbed();
        }
        match fault {
            Fault::Churn if self.permille(500) => self.leave(node),
            Fault::Churn => self.kill(node),
            Fault::Crash if self.permille(300) => self.cut_power(node),
            Fault::Crash => {
                if let Some(node) = self.nodes.get_mut(node) {
                    node.doomed = true;
                }
            }
            Fault::Loss => {
                let permille = [5, 20, 50, 100, 250];
                let drawn = usize::try_from(self.rng.below(5)).unwrap_or_default();
                let permille = permille.get(drawn).copied().unwrap_or(20);
                self.note_fault("loss", || format!("{permille} of 1000 messages are lost"));
                self.net.lose(permille);
                let for_ms = self.between(2_000, 40_000);
                self.after(for_ms, Event::Fault(FaultEvent::EndLoss));
            }
            Fault::Partition => self.part(),
            Fault::Stall => self.stall(node),
            Fault::Disk => {
                self.note_fault("disk", || format!("the disk of node {node} fails"));
                let mail = self.config.has_mail() && self.permille(400);
                let groups = self.config.has_groups() && self.permille(300);
                let references = self.config.has_references() && self.permille(200);
                match self.nodes.get_mut(node) {
                    Some(node) if mail => node.mail.fail(&mut self.rng),
                    Some(node) if groups => node.group_disk.fail(&mut self.rng),
                    Some(node) if references => node.refs_disk.fail(&mut self.rng),
                    Some(node) => node.store.fail(&mut self.rng),
                    None => {}
                }
            }
            Fault::Clock => self.set_clock_wrong(node),
            Fault::Duplicate => {}
        }
    }

    /// Stalls a node's application or its whole machine.
    fn stall(&mut self, number: usize) {
        let for_ms = self.between(500, 35_000);
        let until_ms = self.now_ms + for_ms;
        self.fault_lasts_until(until_ms);
        let machine = self.permille(400);
        let what = if machine { "machine" } else { "application" };
        self.note_fault("stall", || {
            format!("the {what} of node {number} stands still for {for_ms} ms")
        });
        if let Some(node) = self.nodes.get_mut(number) {
            let stalled = if machine {
                &mut node.stalled_until_ms
            } else {
                &mut node.idle_until_ms
            };
            *stalled = until_ms;
        }
    }

    fn part(&mut self) {
        self.counts.partitions += 1;
        let for_ms = self.between(1_000, 70_000);
        let until_ms = self.now_ms + for_ms;
        if self.permille(500) {
            self.note_fault("partition", || {
                format!("the network falls apart for {for_ms} ms")
            });
            let nodes = self.nodes.len();
            self.net.part(nodes, until_ms, &mut self.rng);
        } else {
            let count = self.between(1, 1 + self.nodes.len() as u64 / 4);
            for _ in 0..count {
                let (from, to) = (self.any_node(), self.any_node());
                self.note_fault("one way", || {
                    format!("nothing passes from node {from} to node {to} for {for_ms} ms")
                });
                self.net.cut(from, to, until_ms);
            }
        }
        self.break_blocked_links(until_ms);
    }

    /// Schedules transport timeouts for blocked links. They usually fire before the session's own.
    fn break_blocked_links(&mut self, until_ms: u64) {
        let blocked: Vec<usize> = self
            .links
            .iter()
            .filter(|(_, link)| {
                let [one, other] = link.nodes;
                let blocked = |from, to| self.net.blocked(from, to, self.now_ms).is_some();
                blocked(one, other) || blocked(other, one)
            })
            .map(|(&link, _)| link)
            .collect();
        for link in blocked {
            let noticed = self.permille(700);
            for side in [0, 1] {
                let wait_ms = self.between(5_000, 30_000);
                if noticed && self.now_ms + wait_ms < until_ms {
                    self.after(wait_ms, Event::TransportTimeout((link, side)));
                }
            }
        }
    }

    /// Closes this end after a transport timeout, unless the path has reopened.
    pub(super) fn silent(&mut self, at: EndId) {
        let Some([one, other]) = self.links.get(&at.0).map(|link| link.nodes) else {
            return;
        };
        let blocked = |from, to| self.net.blocked(from, to, self.now_ms).is_some();
        if blocked(one, other) || blocked(other, one) {
            self.transport_over(at, "nothing came for too long");
        }
    }

    /// Retransmits on blocked channels now, instead of at the partition's scheduled end.
    fn retransmit_blocked(&mut self) {
        let mut blocked = Vec::new();
        for (&number, link) in &mut self.links {
            for (side, class) in [0, 1]
                .into_iter()
                .flat_map(|it| Class::ALL.map(|of| (it, of)))
            {
                let (from, to) = (link.node(side), link.node(1 - side));
                let stands = self.net.blocked(from, to, self.now_ms).is_some();
                if stands && link.channel(side, class).scheduled {
                    blocked.push((number, side, class));
                }
            }
        }
        for (link, side, class) in blocked {
            let wait_ms = self.between(50, 1_000);
            self.after(wait_ms, Event::Arrive(link, side, class));
        }
    }

    fn set_clock_wrong(&mut self, node: usize) {
        self.counts.clocks_set += 1;
        let by_ms = match self.rng.below(4) {
            0 => self.between(4_000, 20_000),
            1 => self.between(20_000, 600_000),
            2 => self.between(600_000, 8_000_000),
            _ => self.between(8_000_000, 200_000_000),
        };
        let by_ms = i64::try_from(by_ms).unwrap_or_default();
        let is_ahead = self.permille(500);
        let by_ms = if is_ahead { by_ms } else { -by_ms };
        self.note_fault("clock", || {
            format!("the clock of node {node} is {by_ms} ms ahead")
        });
        self.set_clock(node, by_ms);
        let for_ms = self.between(5_000, 120_000);
        self.after(for_ms, Event::Fault(FaultEvent::CorrectClock(node)));
    }

    // Healing.

    fn heal(&mut self) {
        self.note_fault("heal", || "no fault comes any more".to_owned());
        self.phase = Phase::Healing;
        self.end_ring_disturbance();
        self.retransmit_blocked();
        self.net.heal();
        self.heal_conditions();
        self.heal_access();
        for node in 0..self.nodes.len() {
            self.set_clock(node, 0);
        }
        self.reset_fences();
        for node in self.hostile.clone() {
            self.unmute(self.incarnation(node));
        }
        let mut failed = Vec::new();
        for node in &mut self.nodes {
            let logs = node.mail.heal() | node.group_disk.heal() | node.refs_disk.heal();
            let fired = node.store.heal() | logs;
            if let Some(running) = &mut node.running {
                running.host.peer_mut().limit_streams(usize::MAX);
            }
            node.stalled_until_ms = 0;
            node.idle_until_ms = 0;
            if node.running.is_none() {
                failed.push((node.number, false));
            } else if fired || node.store_failed {
                failed.push((node.number, true));
            }
        }
        for (number, up) in failed {
            let incarnation = self.incarnation(number);
            match up {
                true => self.after(
                    RESTART_AFTER_MS,
                    Event::Fault(FaultEvent::Restart(incarnation)),
                ),
                false => self.after(RESTART_AFTER_MS, Event::Start(number)),
            }
        }
    }

    /// Advances the phase: first every configured link must recover, and then every message must arrive.
    pub(super) fn check_healing(&mut self) {
        let since_heal_ms = self.now_ms.saturating_sub(self.config.minutes * 60_000);
        match self.phase {
            Phase::Faults | Phase::Over => {}
            // A node that awaits its restart still appears linked.
            Phase::Healing if since_heal_ms <= RESTART_AFTER_MS => {}
            Phase::Healing => {
                self.advance_blackout();
                let missing = self.missing();
                if missing.is_empty() {
                    self.phase = Phase::Healed;
                    self.healed_after_ms = Some(since_heal_ms);
                    self.healed_ms = Some(self.now_ms);
                    self.checks.healed(self.now_ms);
                    self.probe();
                } else if since_heal_ms > self.heals_within_ms() {
                    self.record_violation("healing", missing.join("; "));
                    self.phase = Phase::Over;
                }
            }
            Phase::Healed => {
                let healed_ms = self.healed_after_ms.unwrap_or_default();
                let for_ms = since_heal_ms - healed_ms;
                self.note_settled();
                if self.delivery_continues()
                    || self.tiny_continues()
                    || self.access_continues()
                    || self.turnover_continues()
                    || self.slow_relays_continue()
                {
                    return;
                }
                self.read_groups();
                let has_read =
                    self.now_ms >= *self.first_read_ms.get_or_insert(self.now_ms) + READ_MS;
                let (owed, lack) = (self.mail_owed(), self.missing_post());
                let undelivered = self.checks.undelivered() + self.sent_later;
                let revived = self.revived_share();
                let delivered =
                    undelivered == 0 && owed == 0 && lack.is_none() && revived.is_none();
                let within_ms = match (owed, lack.as_ref().or(revived.as_ref())) {
                    (0, None) => DELIVER_WITHIN_MS,
                    _ => REPLICATE_WITHIN_MS,
                };
                if for_ms >= DELIVER_WITHIN_MS / 3 && delivered && self.all_settled().is_ok() {
                    self.phase = Phase::Over;
                } else if for_ms > within_ms && has_read {
                    if let Some(words) = revived {
                        self.record_violation("nothing is served once it was taken back", words);
                    }
                    if let Some(words) = lack {
                        self.record_violation(GroupChecker::completeness_invariant(), words);
                    }
                    if let Err(words) = self.all_settled() {
                        self.record_violation("nothing stands still", words);
                    }
                    self.phase = Phase::Over;
                }
            }
        }
    }

    const fn heals_within_ms(&self) -> u64 {
        match self.config.topology {
            Topology::Mesh => HEAL_WITHIN_MS,
            Topology::Ring => RING_HEALS_WITHIN_MS,
        }
    }

    /// Describes nodes that are down, configured links that are not up at both ends, and ring defects.
    pub(super) fn missing(&self) -> Vec<String> {
        let mut missing = self.ring_defects();
        missing.extend(self.missing_links());
        missing.extend(
            self.has_unreached_pairs()
                .then(|| "some pairs have not answered".to_owned()),
        );
        missing
    }

    /// Describes nodes that are down, and links that should be up at both ends.
    pub(super) fn missing_links(&self) -> Vec<String> {
        let mut missing = Vec::new();
        for node in self.nodes.iter().filter(|it| !self.is_retired(it.number)) {
            let process = node.running.as_ref();
            if process.is_none_or(|running| running.stopping.is_some()) {
                missing.push(format!("node {} is down", node.number));
            }
            let linked = node.linked();
            // A link that is neither wanted nor needed by the ring still carries messages.
            for far in &self.nodes {
                if linked.contains(&far.did) && !far.linked().contains(&node.did) {
                    missing.push(format!(
                        "node {} has a dead link to node {}",
                        node.number, far.number
                    ));
                }
            }
            for &to in node.wanted.keys() {
                let far = self.nodes.get(to);
                let there = far.is_some_and(|far| linked.contains(&far.did));
                let back = far.is_some_and(|far| far.linked().contains(&node.did));
                if !there || !back {
                    missing.push(format!("no link between nodes {} and {to}", node.number));
                }
            }
        }
        missing
    }

    /// Records the current time for each idle node.
    fn note_settled(&mut self) {
        let now_ms = self.now_ms;
        for node in &mut self.nodes {
            let settled = |it: &Running| it.host.is_idle();
            if node.running.as_ref().is_some_and(settled) {
                node.settled_ms = now_ms;
            }
        }
    }

    /// Checks that every node has recently been idle. Storage workers send periodic traffic, so runs
    /// with them get a grace period.
    fn all_settled(&self) -> Result<(), String> {
        let settled_within_ms = match self.config.has_storage_workers() {
            true => SETTLED_WITHIN_MS,
            false => 0,
        };
        for node in &self.nodes {
            let Some(running) = &node.running else {
                continue;
            };
            let since_ms = self.now_ms.saturating_sub(node.settled_ms);
            if since_ms > settled_within_ms {
                let (jobs, sends) = (running.jobs.len(), running.host.peer().pending_sends());
                return Err(format!(
                    "node {}: {sends} sends and {jobs} frames stand still",
                    node.number
                ));
            }
        }
        Ok(())
    }

    fn any_node(&mut self) -> usize {
        self.any_of(self.nodes.len())
    }

    pub(super) fn note_fault(&mut self, name: &'static str, words: impl FnOnce() -> String) {
        self.trace
            .note(self.now_ms, &[b"fault", name.as_bytes()], words);
    }
}
