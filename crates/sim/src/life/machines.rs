//! The team's machines and lines: starts, stops and crashes.

use overlane_delivery::QueueLimits;
use overlane_host::lifecycle::{ANSWER_MS, GRACE_MS, READY_MS, SharedMark};

use super::conditions::{MOMENT_MS, PATIENCE_MS};
use super::coverage::{BOUNDED, HANDED_OVER};
use super::run::{CALL_MS, Run};
use super::steps::{Verb, Who};
use crate::lifecycle::LINK_DEAD_WITHIN_MS;
use crate::net::Uplink;
use crate::world::{Event, World};

/// The most that a stop may wait for other nodes.
const STOP_MS: u64 = 9_000;

/// The time that a container runtime allows for a whole stop.
const WHOLE_STOP_MS: u64 = 10_000;

/// The time for which the team runs before its first step, so that every member has met every server.
const FOUNDING_MS: u64 = 6_000;

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Machine {
    pub(super) bytes_per_second: Option<u64>,
    /// These three are simulated times.
    pub(super) cut_until_ms: u64,
    pub(super) started_ms: u64,
    pub(super) stopped_ms: u64,
    /// It has lost its server or its line in this run, and is not known to have linked since.
    pub(super) is_disturbed: bool,
    /// When it last ran without an answering server, in true time.
    pub(super) troubled_ms: u64,
    pub(super) refuses_invoices: bool,
    /// It has declared an application, and so grants access.
    pub(super) has_application: bool,
    /// The messages that its last stop has named.
    pub(super) left_messages: u64,
    /// Whether that stop has named anything, or the run has ended without a report.
    has_leftovers: bool,
    /// What a daemon saves in its home of the changes of membership that it has handed over.
    pub(super) shared_mark: Option<SharedMark>,
}

/// What a stop says that it has left.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Left {
    pub(super) messages: u64,
    pub(super) posts: u64,
    pub(super) has_roster: bool,
    pub(super) has_membership: bool,
}

impl Who {
    /// Its node. The number 4 is that of a node without queues.
    pub(super) const fn node(self) -> usize {
        match self {
            Self::Server => 0,
            Self::Server2 => 1,
            Self::Server3 => 2,
            Self::Ann => 3,
            Self::Ben => 5,
            Self::Cat => 6,
        }
    }

    pub(super) fn is_server(self) -> bool {
        Self::SERVERS.contains(&self)
    }
}

impl<'t> Run<'_, 't> {
    /// Lets everybody join on good lines, and leaves the servers running.
    pub(super) fn found_team(&mut self) -> Option<()> {
        let servers = self
            .life
            .setting(Verb::Servers)
            .map_or(1, |step| step.amounts[0]);
        let servers = Who::SERVERS.into_iter().take(servers.max(1) as usize);
        self.machines = servers
            .chain(Who::LAPTOPS)
            .map(|who| (who, Machine::default()))
            .collect();
        self.world.found_team()?;
        for who in self.everybody() {
            self.uplink_mut(who).latency_ms = if who.is_server() { 2 } else { 10 };
            if self.is_tab(who) {
                self.world.net.tabs.insert(who.node());
            }
            let server = self.server_of(who);
            if server != who {
                let wanted = &mut self.world.nodes.get_mut(who.node())?.wanted;
                wanted.entry(server.node()).or_default();
            }
            self.start(who)?;
        }
        self.world.publish_names()?;
        self.world.appoint_admin(Who::Ann.node())?;
        self.pass(FOUNDING_MS);
        if self.life.has_group() {
            self.found_group()?;
        }
        if self.life.has_table() {
            self.found_table()?;
        }
        for who in Who::LAPTOPS {
            self.world.leave(who.node());
        }
        self.world.wait_for(CALL_MS, |world| {
            let is_off = |who: &Who| world.running(who.node()).is_none();
            Who::LAPTOPS.iter().all(is_off).then_some(())
        })
    }

    pub(super) fn everybody(&self) -> Vec<Who> {
        self.machines.keys().copied().collect()
    }

    pub(super) fn servers(&self) -> Vec<Who> {
        Vec::from_iter(self.machines.keys().copied().filter(|who| who.is_server()))
    }

    /// Its configured peer. Ben has joined through the last server.
    pub(super) fn server_of(&self, who: Who) -> Who {
        let last = self.servers().pop().filter(|_| who == Who::Ben);
        last.unwrap_or(Who::Server)
    }

    pub(super) fn machine(&self, who: Who) -> Machine {
        self.machines.get(&who).copied().unwrap_or_default()
    }

    pub(super) fn machine_mut(&mut self, who: Who) -> &mut Machine {
        self.machines.entry(who).or_default()
    }

    pub(super) fn limits(&self, who: Who) -> QueueLimits {
        self.world.setup_of(who.node()).queue_limits
    }

    // Lines.

    pub(super) fn uplink_mut(&mut self, who: Who) -> &mut Uplink {
        self.world.net.uplinks.entry(who.node()).or_default()
    }

    pub(super) fn limit_rate(&mut self, who: Who, kilobits: u64) {
        let rate = kilobits.max(16) * 125;
        self.machine_mut(who).bytes_per_second = Some(rate);
        self.world.net.shares_lines = true;
        for other in self.everybody() {
            let others = self.machine(other).bytes_per_second.unwrap_or(rate);
            self.world
                .net
                .slow_down(who.node(), other.node(), rate.min(others));
        }
    }

    /// The line drops everything, without a word to either end.
    pub(super) fn cut_off(&mut self, who: Who, duration_ms: u64) {
        let until_ms = self
            .machine(who)
            .cut_until_ms
            .max(self.world.now_ms + duration_ms);
        self.machine_mut(who).cut_until_ms = until_ms;
        self.upset_ms = self
            .upset_ms
            .max(self.is_on(who).then_some(self.world.now_ms));
        for other in self.everybody() {
            let until_ms = until_ms.max(self.machine(other).cut_until_ms);
            self.world.net.cut(who.node(), other.node(), until_ms);
            self.world.net.cut(other.node(), who.node(), until_ms);
        }
        let links = self.world.links.iter();
        let links = links.filter(|(_, link)| link.nodes.contains(&who.node()));
        for link in Vec::from_iter(links.map(|(&link, _)| link)) {
            for side in [0, 1] {
                let wait_ms = self.world.between(5_000, LINK_DEAD_WITHIN_MS);
                self.world
                    .after(wait_ms, Event::TransportTimeout((link, side)));
            }
        }
    }

    /// Waits until a running node has linked to its server, if that is on.
    pub(super) fn await_link(&mut self, who: Who) {
        let until_ms = self.world.now_ms + PATIENCE_MS;
        while !self.has_link(who) && self.is_on(self.server_of(who)) && self.world.now_ms < until_ms
        {
            self.pass(250);
        }
    }

    /// Notes the conditions after a step or a start. They can only improve until the next.
    pub(super) fn survey(&mut self) {
        let has_all_servers = self.servers().into_iter().all(|server| self.is_up(server));
        for who in self.everybody() {
            if !self.is_on(who) {
                continue;
            }
            if !self.reaches_server(who) {
                self.machine_mut(who).is_disturbed = true;
            } else if self.has_link(who) {
                self.machine_mut(who).is_disturbed = false;
            }
            if !self.is_answered(who) || !has_all_servers || self.has_late_mail(who) {
                self.machine_mut(who).troubled_ms = self.world.true_ms();
            }
        }
        self.note_replication();
    }

    // Starts and stops.

    pub(super) fn start(&mut self, who: Who) -> Option<()> {
        self.await_restart(who)?;
        if self.is_on(who) {
            return Some(());
        }
        self.restore_unsaved_removal(who);
        self.world.start(who.node());
        if let Some(mark) = self.machine(who).shared_mark {
            let host = &mut self.world.running(who.node())?.host;
            host.restore_shared_mark(mark);
        }
        if self.machine(who).has_leftovers {
            self.world.running(who.node())?.host.note_leftovers();
        }
        self.world.settle();
        self.machine_mut(who).started_ms = self.world.now_ms;
        self.machine_mut(who).is_disturbed = false;
        if who.is_server() && self.upset_ms.is_some() {
            self.upset_ms = Some(self.world.now_ms);
        }
        self.survey();
        self.is_on(who).then_some(())
    }

    /// Checks the time limit of a wait for readiness or for the inbox.
    pub(super) fn await_news<T>(
        &mut self,
        who: Who,
        wait: impl FnOnce(&mut Self) -> Option<T>,
    ) -> Option<T> {
        let (began_ms, machine) = (self.world.now_ms, self.machine(who));
        let is_silent =
            began_ms == machine.started_ms && machine.cut_until_ms > began_ms + READY_MS;
        let limit_ms = if is_silent { ANSWER_MS } else { READY_MS };
        let result = wait(self)?;
        let took_ms = self.world.now_ms - began_ms;
        self.check(BOUNDED, took_ms <= limit_ms + MOMENT_MS, |_| {
            format!("{who} has waited {took_ms} ms for news")
        });
        Some(result)
    }

    /// Stops a node gracefully, and compares its report with what the others have.
    pub(super) fn stop(&mut self, who: Who) -> Option<()> {
        self.await_restart(who)?;
        if !self.is_on(who) {
            return Some(());
        }
        let node = who.node();
        self.refresh(who)?;
        let leeway = self.leeway(self.drain_spare_ms(who, 0));
        let messages_leeway = self.leeway(self.handover_spare_ms(who));
        let posts_leeway = self.leeway(self.group_handover_spare_ms(who));
        let could_leave = self.may_leave(who);
        let began_ms = self.world.now_ms;
        let grace_ms = if self.is_hasty() { 0 } else { GRACE_MS };
        self.world.begin_stop(node, grace_ms, true)?;
        self.world.wait_for(CALL_MS, |world| {
            world.running(node)?.host.has_handed_over().then_some(())
        })?;
        // Later losses excuse nothing.
        let has_time = self.is_within(leeway);
        let can_send_all = self.is_within(messages_leeway);
        let can_share_posts = self.is_within(posts_leeway);
        self.world.wait_for(CALL_MS, |world| {
            let running = world.running(node)?;
            (running.host.is_leaving() && running.links.is_empty()).then_some(())
        })?;
        let unlinked_ms = self.world.now_ms - began_ms;
        let report = self.world.wait_for(CALL_MS, |world| {
            world.running(node)?.host.leftovers().cloned()
        })?;
        let took_ms = self.world.now_ms - began_ms;
        self.check(BOUNDED, unlinked_ms <= STOP_MS + MOMENT_MS && took_ms <= WHOLE_STOP_MS, |_| {
            format!("the stop of {who} has waited {unlinked_ms} ms for other nodes, and {took_ms} ms in all")
        });
        // No store fails in a life.
        self.check(
            HANDED_OVER,
            report.messages.and(report.posts).is_some(),
            |_| format!("the stop of {who} cannot tell what it leaves: {report:?}"),
        );
        let left = Left {
            messages: report.messages?,
            posts: report.posts?,
            has_roster: report
                .groups
                .iter()
                .any(|(.., unshared)| !unshared.removals.is_empty()),
            has_membership: report.has_membership,
        };
        self.refresh(who)?;
        if has_time {
            self.note_confirmations(who);
        }
        self.save_shared_mark(who);
        self.world.exit(node)?;
        self.note_end(who);
        self.machine_mut(who).left_messages = left.messages;
        self.machine_mut(who).has_leftovers = !report.is_empty();
        if who.is_server() {
            self.upset_ms = Some(self.world.now_ms);
        }
        let unshared = self.letters.unshared(who).count() as u64;
        if self.letters.has_pending(who) {
            self.check(HANDED_OVER, left.messages >= unshared, |_| {
                format!(
                    "{who} has {unshared} sends that nobody else has, but its stop names {left:?}"
                )
            });
        }
        if can_send_all {
            self.check(HANDED_OVER, unshared == 0, |run| {
                let letters = Vec::from_iter(run.letters.unshared(who));
                format!("{who} stops on a good line, and leaves {letters:?}")
            });
        }
        if could_leave && self.may_leave(who) {
            self.check(HANDED_OVER, left.messages == 0, |_| {
                format!("{who} is told that it may leave, but its stop names {left:?}")
            });
        }
        self.finish_restart()?;
        self.check_group_handover(who, left, can_share_posts)?;
        self.check_team_handover(who, left, has_time)
    }

    fn save_shared_mark(&mut self, who: Who) {
        let running = self.world.running(who.node());
        let mark = running.and_then(|node| node.host.shared_mark());
        self.machine_mut(who).shared_mark = mark;
    }

    /// Records that a node's process has ended. It has no record of the copies whose receipts were in flight.
    pub(super) fn note_end(&mut self, who: Who) {
        self.machine_mut(who).stopped_ms = self.world.now_ms;
        for letter in &mut self.letters.all {
            letter.may_leave_mail |= letter.from == who && letter.promise.is_none();
        }
    }

    pub(super) fn crash(&mut self, who: Who, end: fn(&mut World<'t>, usize)) -> Option<()> {
        self.await_restart(who)?;
        if self.is_on(who) {
            self.save_shared_mark(who);
            end(self.world, who.node());
            self.machine_mut(who).has_leftovers = true;
            self.note_end(who);
            self.upset_ms = Some(self.world.now_ms);
        }
        Some(())
    }

    /// Skips time with every machine off.
    pub(super) fn sleep(&mut self, duration_ms: u64) -> Option<()> {
        self.outage(|run| {
            run.world.switch_off(duration_ms);
            Some(())
        })
    }

    /// Runs `switch_off`, which must end every process. The machines that were on start again, the laptops after the
    /// servers have linked.
    pub(super) fn outage(
        &mut self,
        switch_off: impl FnOnce(&mut Self) -> Option<()>,
    ) -> Option<()> {
        self.finish_restart()?;
        let awake = Vec::from_iter(self.everybody().into_iter().filter(|&who| self.is_on(who)));
        for &who in &awake {
            self.save_shared_mark(who);
            self.note_end(who);
        }
        switch_off(self)?;
        // No link has an end that could mistake it for alive.
        self.upset_ms = None;
        for &server in awake.iter().filter(|who| who.is_server()) {
            self.start(server)?;
        }
        self.pass(FOUNDING_MS);
        self.survey();
        awake.into_iter().try_for_each(|who| self.start(who))
    }

    /// Makes a laptop link only to its server, which takes a restart. The group's owner stays its host.
    pub(super) fn become_leaf(&mut self, who: Who) -> Option<()> {
        let owner = self.life.setting(Verb::Owner).map(|step| step.who);
        if who.is_server() || (owner == Some(who) && self.life.has_group()) {
            return Some(());
        }
        self.stage()?.leaves.insert(who.node());
        self.reconfigure(who, |limits| limits)
    }

    /// Changes the budgets, which takes a restart.
    pub(super) fn reconfigure(
        &mut self,
        who: Who,
        change: impl FnOnce(QueueLimits) -> QueueLimits,
    ) -> Option<()> {
        let (was_on, limits) = (self.is_on(who), change(self.limits(who)));
        self.stop(who)?;
        self.survey();
        self.stage()?.limits.insert(who.node(), limits);
        self.note_refusals();
        if was_on {
            self.start(who)?;
        }
        Some(())
    }
}
