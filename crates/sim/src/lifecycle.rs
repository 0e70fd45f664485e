//! The lifecycle of a node: start, kill and power cut.

use std::sync::Arc;

use overlane_core::Entropy;
use overlane_host::lifecycle::Dial;
use overlane_host::parts::{
    DailyKeyStore, Delegating, Keys, OpenStores, Parts, Policy, Randomness, Role, StoredQueues,
};
use overlane_peer::membership::Gate;
use overlane_peer::{Limits, Relaying};

use super::entropy;
use super::fault_schedule::FaultEvent;
use super::names::{Broken, Fault, Topology};
use super::node::{Running, has_queues, seed_of};
use super::report::Phase;
use super::world::{Event, Incarnation, World};

/// The longest time that a transport takes to detect a dead peer.
pub(super) const LINK_DEAD_WITHIN_MS: u64 = 15_000;

impl World<'_> {
    pub(super) fn start(&mut self, number: usize) {
        if self.waits_for_turn(number) || self.is_kept_offline(number) || self.is_lost(number) {
            return self.after(1_000, Event::Start(number));
        }
        let torn = self.config.faults.has(Fault::Crash) && self.phase == Phase::Faults;
        let torn = torn && self.permille(100);
        let old_lease = self.is_broken(Broken::OldLease);
        let (mail, groups) = (self.config.has_mail(), self.config.has_groups());
        let references = self.config.has_references();
        let now_ms = self.now_ms;
        let Some(node) = self.nodes.get_mut(number).filter(|it| it.running.is_none()) else {
            return;
        };
        if torn {
            node.store.cut_while_opening(&mut self.rng);
            if mail {
                node.mail.cut_while_opening(&mut self.rng);
            }
            if groups {
                node.group_disk.cut_while_opening(&mut self.rng);
            }
            if references {
                node.refs_disk.cut_while_opening_references(&mut self.rng);
            }
            self.counts.power_cuts += 1;
            let wait_ms = self.between(500, 5_000);
            return self.after(wait_ms, Event::Start(number));
        }
        let scan = match node.store.open() {
            Ok(scan) => scan,
            Err(error) => {
                // A disk with an injected fault is repaired. A healthy one must open.
                if !node.store.heal() {
                    let words = format!("node {number}: the store does not open: {error}");
                    self.record_violation("a store opens after any crash", words);
                    return;
                }
                let wait_ms = self.between(1_000, 5_000);
                return self.after(wait_ms, Event::Start(number));
            }
        };
        let opened = self.open_mail(number);
        let opened = opened.and_then(|mail| Ok((mail, self.open_groups(number)?)));
        let opened = opened.and_then(|(mail, groups)| {
            let references = self.open_references(number)?;
            Ok((mail, groups, references))
        });
        let (mail, groups, references) = match opened {
            Ok(opened) => opened,
            Err(error) => return self.logs_do_not_open(number, &error),
        };
        let Some(node) = self.nodes.get_mut(number) else {
            return;
        };
        let scan = match old_lease && node.incarnation > 0 {
            true => {
                // With a correct clock, the node would skip the sequences that it has lost.
                node.clock.ahead_ms = -(now_ms + 60_000).cast_signed();
                node.old_scan.get_or_insert(scan).clone()
            }
            false => scan,
        };
        node.clock.started_ms = now_ms;
        node.open_gate = Gate::default();
        let (refs_store, references) = references.unzip();
        let stores = OpenStores {
            replay: Some(scan),
            references,
            mail: mail.is_some(),
            groups: groups.is_some(),
        };
        let (queues, stored_queues) = self.open_queues(number).unzip();
        let Some(running) = self.start_process(number, stores, stored_queues) else {
            return self.record_violation("a node starts", format!("node {number} does not"));
        };
        let unrestorable = running.host.peer().engine().unrestorable().len();
        self.counts.starts += 1;
        let bytes = number.to_be_bytes();
        self.trace.note(now_ms, &[b"start", &bytes], || {
            format!("node {number} starts")
        });
        if unrestorable > 0 {
            let words = format!("node {number}: {unrestorable} records do not restore");
            self.record_violation("a record survives any crash", words);
        }
        self.dirty_nodes.insert(number);
        self.limit_replay(number);
        self.begin_mail(number, mail);
        self.begin_references(number, refs_store);
        if let Err(error) = self.start_group_worker(number, groups) {
            let node = self.nodes.get_mut(number);
            if !node.is_some_and(|it| it.group_disk.heal()) {
                let words = format!("node {number}: what it has of groups does not open: {error}");
                self.record_violation("a store opens after any crash", words);
            }
            self.report_store(number, overlane_host::Report::GroupsEnded);
            self.restart_later(self.incarnation(number));
        }
        self.begin_queues(number, queues);
        self.join(number);
        let configured = self.nodes.get(number).map(|node| node.wanted.keys());
        for to in Vec::from_iter(configured.into_iter().flatten().copied()) {
            self.report_dial(number, to, Dial::Added);
        }
        self.dial_all(number);
    }

    /// Builds the node's host. `None` if it has no valid keys.
    fn start_process(
        &mut self,
        number: usize,
        stores: OpenStores,
        queues: Option<StoredQueues>,
    ) -> Option<&mut Running> {
        let (now, node) = (self.now_at(number), self.nodes.get(number)?);
        let signer = Arc::new(node.signer(now.wall_ms, &mut self.rng)?);
        let (generator, daily) = match has_queues(number) {
            true => (
                Some(entropy::draw as Entropy),
                DailyKeyStore::Present(node.key_file.saved.clone()),
            ),
            false => (None, DailyKeyStore::Absent),
        };
        let mut seed = seed_of(&mut self.rng);
        if self.is_broken(Broken::OldLease) {
            // With fresh randomness, the node would skip the sequences that it has lost.
            seed.fill(number as u8);
        }
        let parts = Parts {
            entropy: Randomness { seed, generator },
            keys: Keys {
                signer: Arc::clone(&signer),
                sealing: Arc::new(node.sealing()?),
                daily,
            },
            queues,
            stores,
            policy: Policy {
                hooks: self.confine(
                    number,
                    self.policies_of(number, crate::BrokenAccess::OpenGate),
                ),
                role: match self.config.topology {
                    Topology::Ring if self.leaf(number).is_some() => Role::Leaf,
                    Topology::Ring => Role::Ring,
                    Topology::Mesh => Role::Unrouted,
                },
                limits: Limits::default(),
                leaves_max: None,
                quotas: Some(self.quotas_of(number)),
                relaying: Relaying::default(),
                require_sealed: false,
                delegating: Delegating::default(),
            },
        };
        if parts.policy.role == Role::Leaf {
            self.checks.note_leaf(signer.did());
        }
        let mut host = self.setup_of(number).build(parts, now);
        self.start_spares(number, &mut host);
        self.forget_pings(number);
        self.nodes.get_mut(number)?.start(host, signer);
        self.running(number)
    }

    /// Retries the start after repairing a faulty disk. A healthy one must open.
    fn logs_do_not_open(&mut self, number: usize, error: &str) {
        let healed = self.nodes.get_mut(number).is_some_and(|node| {
            node.store.kill(None);
            node.mail.heal() | node.group_disk.heal() | node.refs_disk.heal()
        });
        if !healed {
            let words = format!("node {number}: a store does not open: {error}");
            return self.record_violation("a store opens after any crash", words);
        }
        let wait_ms = self.between(1_000, 5_000);
        self.after(wait_ms, Event::Start(number));
    }

    /// Kills the process. The operating system keeps its unsynced writes.
    pub(super) fn kill(&mut self, number: usize) {
        let handed = self.permille(500);
        let Some(mut running) = self.end_process(number) else {
            return;
        };
        self.counts.kills += 1;
        self.note_fault("kill", || format!("node {number} is killed"));
        let batch = running.writing.front().filter(|_| handed);
        if let Some(node) = self.nodes.get_mut(number) {
            node.store.kill(batch);
            if let Some(mail) = running.mail.take() {
                node.mail.kill(mail, handed);
            }
            if let Some(groups) = running.groups.take() {
                node.group_disk.kill(groups, handed);
            }
            if let Some(references) = running.refs.take() {
                node.refs_disk.kill(references, handed);
            }
        }
        let away_ms = self.between(500, 60_000);
        self.after(away_ms, Event::Start(number));
    }

    /// Kills every node, and moves all wall clocks forward by `for_ms`.
    pub(super) fn switch_off(&mut self, for_ms: u64) {
        self.note_fault("outage", || format!("all nodes are off for {for_ms} ms"));
        for node in 0..self.nodes.len() {
            self.kill(node);
        }
        for node in &mut self.nodes {
            node.clock.ahead_ms += i64::try_from(for_ms).unwrap_or_default();
        }
        self.skipped_ms += for_ms;
        // Resent messages from before the outage have expired.
        self.wrong_clocks.outage_ms = Some(self.now_ms);
    }

    /// Schedules a power cut during a write, if the node is doomed.
    pub(super) fn maybe_cut_power(&mut self, incarnation: Incarnation, within_ms: u64) {
        let doomed = self
            .nodes
            .get_mut(incarnation.node)
            .map(|it| &mut it.doomed);
        if self.phase == Phase::Faults && doomed.is_some_and(std::mem::take) {
            let wait_ms = self.between(0, within_ms);
            self.after(wait_ms, Event::Fault(FaultEvent::PowerCut(incarnation)));
        }
    }

    pub(super) fn cut_power(&mut self, number: usize) {
        let forgetful = self.is_broken(Broken::ForgetfulDisk);
        let Some(mut running) = self.end_process(number) else {
            return;
        };
        self.counts.power_cuts += 1;
        self.note_fault("power", || format!("the power of node {number} fails"));
        if let Some(node) = self.nodes.get_mut(number) {
            match forgetful {
                true => node.store.cut_with_a_forgetful_disk(),
                false => node.store.cut(running.writing.front(), &mut self.rng),
            }
            if let Some(mail) = running.mail.take() {
                node.mail.cut(mail, &mut self.rng);
            }
            if let Some(groups) = running.groups.take() {
                node.group_disk.cut(groups, &mut self.rng);
            }
            if let Some(references) = running.refs.take() {
                node.refs_disk.cut(references, &mut self.rng);
            }
        }
        let away_ms = self.between(500, 60_000);
        self.after(away_ms, Event::Start(number));
    }

    /// Removes the process. The other ends of its links find out by timeout.
    fn end_process(&mut self, number: usize) -> Option<Running> {
        self.collect_rollback_reports(number);
        let now_ms = self.now_ms;
        let node = self.nodes.get_mut(number)?;
        let running = node.running.take()?;
        node.down_since_ms = Some(now_ms);
        for &(link, side) in running.links.values() {
            let Some(state) = self.links.get_mut(&link) else {
                continue;
            };
            if let Some(end) = state.ends.get_mut(side) {
                *end = None;
            }
            for class in overlane_core::Class::ALL {
                state.channel(side, class).offered.clear();
            }
            if state.is_over() {
                self.links.remove(&link);
                continue;
            }
            let wait_ms = self.between(5_000, LINK_DEAD_WITHIN_MS);
            let words = "nothing came for too long";
            self.after(wait_ms, Event::TransportOver((link, 1 - side), words));
        }
        self.mail_ended(number, false);
        self.ring_lost_a_node();
        Some(running)
    }

    /// Schedules the restart of a node whose store has failed.
    pub(super) fn restart_later(&mut self, incarnation: Incarnation) {
        let wait_ms = self.between(2_000, 20_000);
        self.after(wait_ms, Event::Fault(FaultEvent::Restart(incarnation)));
    }

    pub(super) fn restart(&mut self, incarnation: Incarnation) {
        if self.process_of(incarnation).is_none() {
            return;
        }
        let running = self.end_process(incarnation.node);
        if let Some(node) = self.nodes.get_mut(incarnation.node) {
            node.store.heal();
            node.store.kill(None);
            let workers = running.map(|it| (it.mail, it.groups, it.refs));
            let workers = workers.unwrap_or_default();
            if let Some(mail) = workers.0 {
                node.mail.kill(mail, false);
            }
            if let Some(groups) = workers.1 {
                node.group_disk.kill(groups, false);
            }
            if let Some(references) = workers.2 {
                node.refs_disk.kill(references, false);
            }
            node.mail.heal();
            node.group_disk.heal();
            node.refs_disk.heal();
        }
        self.after(500, Event::Start(incarnation.node));
    }
}
