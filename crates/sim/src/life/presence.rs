//! The group's room: programs that watch who is here, listen, and send live messages to the members.

use std::collections::{BTreeMap, BTreeSet};
use std::task::{Context, Poll, Waker};

use overlane_core::Did;
use overlane_peer::live::{Channel, LiveListener, LivePort, Presence, PresenceChange};

use super::conditions::MOMENT_MS;
use super::coverage::{MEMBERS_ONLY, PRESENT};
use super::run::Run;
use super::steps::Who;
use crate::lifecycle::LINK_DEAD_WITHIN_MS;

/// The time between two messages, and between two reads of the presence.
const PERIOD_MS: u64 = 100;

/// The time in which a close shows, and in which a kill does. A simulated link can take longer to fail than a real one.
const CLOSE_MS: u64 = 1_000;
const KILL_MS: u64 = LINK_DEAD_WITHIN_MS + 3_000 + MOMENT_MS;

/// The time in which a kill shows whatever the routes are, even if the host has just restarted.
const SETTLE_MS: u64 = 145_000;

/// The time in which a running node subscribes, and the last message of a stream arrives.
const ARRIVAL_MS: u64 = 5_000;

#[derive(Debug, Default)]
pub(super) struct Rooms {
    visitors: BTreeMap<Who, Visitor>,
    /// The messages so far, in order: the sender of each, and the members that its node knew to be removed.
    sent: Vec<(Who, BTreeSet<Who>)>,
}

/// A program that watches and listens.
#[derive(Debug)]
struct Visitor {
    presence: Presence,
    listener: LiveListener,
    /// When its node started, and when it entered.
    run_ms: u64,
    entered_ms: u64,
    /// What the changes so far add up to.
    here: BTreeSet<Who>,
    is_current: bool,
    /// The position of the last message that it has had of each sender.
    latest: BTreeMap<Who, usize>,
}

impl Run<'_, '_> {
    fn port(&mut self, who: Who) -> Option<(LivePort, Channel<'static>)> {
        let channel = Channel {
            group: self.group.as_ref()?.id,
            namespace: "tele",
            grant: None,
        };
        Some((
            self.world.running(who.node())?.host.peer().live().clone(),
            channel,
        ))
    }

    /// Gives a node the turn that its port has asked for.
    fn wake(&mut self, who: Who) -> Option<()> {
        let now = self.world.now_at(who.node());
        self.world
            .running(who.node())?
            .host
            .peer_mut()
            .handle_live(now);
        self.world.dirty_nodes.insert(who.node());
        self.world.settle();
        Some(())
    }

    fn who_is(&self, account: Did) -> Option<Who> {
        let mut all = self.everybody().into_iter();
        all.find(|who| self.world.account_of(who.node()) == Some(account))
    }

    /// The programs of nodes that still run. The others have ended with their nodes.
    fn visitors(&mut self) -> Vec<Who> {
        let mut visitors = std::mem::take(&mut self.rooms.visitors);
        visitors.retain(|&who, visitor| {
            self.is_on(who) && self.machine(who).started_ms == visitor.run_ms
        });
        self.rooms.visitors = visitors;
        Vec::from_iter(self.rooms.visitors.keys().copied())
    }

    /// Whether a member has always been one, and has a good line that has not been cut since its node started.
    fn is_steady(&self, who: Who) -> bool {
        let ends = [who, self.server_of(who)];
        let is_good = |end: Who| {
            let machine = self.machine(end);
            machine.cut_until_ms <= self.machine(who).started_ms
                && machine.bytes_per_second.is_none()
                && self.world.net.uplink(end.node()).loss_permille == 0
        };
        let is_founder = self
            .group
            .as_ref()
            .is_some_and(|group| group.founders.contains(&who));
        is_founder && ends.into_iter().all(is_good) && self.link_ms(who) <= 2_000
    }

    /// The visitors that must be up to date now: their lines and those of the hosts are quick, and nothing has just failed.
    fn prompt_visitors(&mut self) -> Vec<Who> {
        let owner = self.group.as_ref().map_or(Who::Server, |group| group.owner);
        let is_quick = |run: &Self, who: Who| run.has_quick_line(who) && run.is_steady(who);
        let has_hosts = self.servers().into_iter().all(|server| self.is_up(server))
            && is_quick(self, Who::Server)
            && (!self.is_on(owner) || is_quick(self, owner));
        let mut visitors = self.visitors();
        visitors.retain(|&who| has_hosts && is_quick(self, who));
        visitors
    }

    /// Whether it needs no relay to whichever server is its host. A relayed member learns only later that its host has restarted.
    fn is_direct(&self, who: Who) -> bool {
        let is_linked = |server| who == server || self.is_linked(who, server);
        self.servers().len() == 1 || self.servers().into_iter().all(is_linked)
    }

    fn direct_visitors(&mut self) -> Vec<Who> {
        let mut visitors = self.prompt_visitors();
        visitors.retain(|&who| self.is_direct(who));
        visitors
    }

    /// Starts a program that stays until it leaves or its node ends.
    pub(super) fn enter_room(&mut self, who: Who) -> Option<()> {
        self.start(who)?;
        if self.visitors().contains(&who) {
            return Some(());
        }
        let (port, channel) = self.port(who)?;
        // Both fail on a node that knows that it is no member.
        let presence = port.presence(channel.group, true, None);
        let (Ok(presence), Ok(listener)) = (presence, port.listen_in_group(channel)) else {
            return self.wake(who);
        };
        self.count_call("presence")?;
        let visitor = Visitor {
            presence,
            listener,
            run_ms: self.machine(who).started_ms,
            entered_ms: self.world.now_ms,
            here: BTreeSet::new(),
            is_current: false,
            latest: BTreeMap::new(),
        };
        self.rooms.visitors.insert(who, visitor);
        self.wake(who)?;
        self.watch_for(self.link_ms(who) + ARRIVAL_MS);
        let prompt = self.direct_visitors();
        if prompt.contains(&who) {
            for watcher in prompt {
                self.check_shown(watcher, who, true);
                self.check_shown(who, watcher, true);
            }
        }
        Some(())
    }

    pub(super) fn leave_room(&mut self, who: Who) -> Option<()> {
        let prompt = self.direct_visitors();
        if self.rooms.visitors.remove(&who).is_none() {
            return Some(());
        }
        let (port, channel) = self.port(who)?;
        port.end_sends_to_group(channel, self.world.now_at(who.node()));
        self.wake(who)?;
        if prompt.contains(&who) {
            let round_trips_ms = prompt.iter().map(|&end| self.round_trip_ms(end)).sum();
            self.watch_for(CLOSE_MS.max(round_trips_ms));
            for watcher in prompt.into_iter().filter(|&watcher| watcher != who) {
                self.check_shown(watcher, who, false);
            }
        }
        Some(())
    }

    /// Lets time pass until every list must be true.
    pub(super) fn watch_room(&mut self) -> Option<()> {
        let began_ms = self.world.now_ms;
        let visitors = self.visitors();
        let server = self.machine(Who::Server);
        let has_one_host = self.servers().len() == 1 && self.group.as_ref()?.owner == Who::Server;
        let is_server_steady = self.is_on(Who::Server) && self.is_steady(Who::Server);
        self.watch_for(KILL_MS);
        for &watcher in &visitors {
            let entered_ms = self.rooms.visitors.get(&watcher)?.entered_ms;
            if has_one_host
                && is_server_steady
                && server.started_ms < entered_ms
                && self.is_steady(watcher)
            {
                for absent in self
                    .everybody()
                    .into_iter()
                    .filter(|who| !visitors.contains(who))
                {
                    self.check_shown(watcher, absent, false);
                }
            }
        }
        self.watch_for(SETTLE_MS - KILL_MS);
        let prompt = self.prompt_visitors();
        for &watcher in &prompt {
            for member in self.everybody() {
                let is_cut_off = self.machine(member).cut_until_ms > self.world.now_ms;
                let was_cut_off = self.machine(member).cut_until_ms > began_ms;
                if !visitors.contains(&member) || is_cut_off {
                    self.check_shown(watcher, member, false);
                } else if !was_cut_off
                    && self.has_quick_line(member)
                    && self.group.as_ref()?.founders.contains(&member)
                {
                    self.check_shown(watcher, member, true);
                }
            }
        }
        Some(())
    }

    fn check_shown(&mut self, watcher: Who, member: Who, is_here: bool) {
        let Some(visitor) = self.rooms.visitors.get(&watcher) else {
            return;
        };
        let (here, is_current) = (visitor.here.clone(), visitor.is_current);
        self.check(
            PRESENT,
            is_current && here.contains(&member) == is_here,
            |_| {
                let list = if is_current { "current" } else { "unknown" };
                let truth = if is_here { "here" } else { "not here" };
                format!("{member} is {truth}, but the {list} list of {watcher} is {here:?}")
            },
        );
    }

    /// Lets time pass, while every program reads all that it gets.
    fn watch_for(&mut self, duration_ms: u64) {
        for _ in 0..duration_ms.div_ceil(PERIOD_MS) {
            self.pass(PERIOD_MS);
            for who in self.visitors() {
                self.read_presence(who);
                self.read_room(who);
            }
        }
    }

    fn read_presence(&mut self, watcher: Who) -> Option<()> {
        let mut context = Context::from_waker(Waker::noop());
        while let Poll::Ready(Ok(change)) = self
            .rooms
            .visitors
            .get_mut(&watcher)?
            .presence
            .poll_next(&mut context)
        {
            let member = change.member().and_then(|account| self.who_is(account));
            let visitor = self.rooms.visitors.get_mut(&watcher)?;
            match change {
                PresenceChange::Current => visitor.is_current = true,
                PresenceChange::Unknown => visitor.is_current = false,
                PresenceChange::Left(_) => {
                    visitor.here.remove(&member?);
                    self.judge_leaving(watcher, member?);
                }
                _ => visitor.here.extend(member),
            }
        }
        Some(())
    }

    /// A member that has stayed on a good line never leaves, whatever happens to the hosts.
    fn judge_leaving(&mut self, watcher: Who, member: Who) -> Option<()> {
        // One that has just entered again may show its last leaving only now.
        let entered_ms = self.rooms.visitors.get(&member)?.entered_ms;
        let has_stayed = entered_ms + self.link_ms(member) + ARRIVAL_MS < self.world.now_ms;
        // The only server is also the only route, so a host that outlives it sees everybody leave.
        let owner = self.group.as_ref()?.owner;
        let is_only_host = |server| owner == server && self.servers().len() == 1;
        let has_route = [member, watcher]
            .map(|end| self.server_of(end))
            .iter()
            .all(|&server| {
                is_only_host(server)
                    || (self.is_on(server) && self.machine(server).stopped_ms <= entered_ms)
            });
        // A host cannot tell the failure of its own line from that of one member's.
        let mut hosts = self.servers().into_iter().chain([owner]);
        let has_lines =
            hosts.all(|host| self.machine(host).cut_until_ms == 0 && self.is_steady(host));
        if has_stayed && has_route && has_lines && self.is_steady(member) && self.is_steady(watcher)
        {
            self.check(PRESENT, false, |_| {
                format!("{watcher} sees {member} leave, who has stayed")
            });
        }
        Some(())
    }

    /// The members that a running node knows to be removed. If that is the node itself, those are all.
    fn known_removed(&mut self, who: Who) -> BTreeSet<Who> {
        let mut removed = BTreeSet::from_iter(self.everybody());
        if let Some(view) = self.view(who).filter(|view| view.member) {
            // A roster that lacks a founder is merely older than its invitation.
            let is_founder = |who| {
                self.group
                    .as_ref()
                    .is_some_and(|group| group.founders.contains(&who))
            };
            let is_listed = |who: Who| {
                self.world
                    .account_of(who.node())
                    .is_some_and(|account| view.members.contains(&account))
            };
            removed.retain(|&who| !is_founder(who) && !is_listed(who));
        }
        removed
    }

    pub(super) fn send_to_room(&mut self, from: Who, count: u64) -> Option<()> {
        self.watch_for(PERIOD_MS);
        let first = self.rooms.sent.len();
        let visitors = self.visitors();
        let excluded = Vec::from_iter(
            visitors
                .into_iter()
                .filter(|&who| self.known_removed(who).contains(&from)),
        );
        self.as_program(from, |run| {
            run.watch_for(run.link_ms(from) + MOMENT_MS);
            let is_sender_quick =
                run.has_quick_line(from) && run.is_steady(from) && run.is_direct(from);
            let mut promised = run.direct_visitors();
            promised.retain(|&to| is_sender_quick && !run.is_blocked(from, to));
            let (port, channel) = run.port(from)?;
            for _ in 0..count {
                let body = (run.rooms.sent.len() as u64).to_be_bytes();
                let removed = run.known_removed(from);
                run.rooms.sent.push((from, removed));
                run.count_call("live to group")?;
                // It fails on a node that knows that it is no member.
                let _ = port.send_to_group(channel, &body, run.world.now_at(from.node()));
                run.wake(from)?;
                run.watch_for(PERIOD_MS);
            }
            run.watch_for(ARRIVAL_MS);
            port.end_sends_to_group(channel, run.world.now_at(from.node()));
            run.wake(from)?;
            let last = run.rooms.sent.len().checked_sub(1).filter(|_| count > 0);
            for to in run.visitors() {
                let latest = run.rooms.visitors.get(&to)?.latest.get(&from).copied();
                if excluded.contains(&to) && run.known_removed(to).contains(&from) {
                    run.check(MEMBERS_ONLY, latest < Some(first), |_| {
                        format!(
                            "{to} knows that it or {from} is removed, but gets message {latest:?}"
                        )
                    });
                } else if promised.contains(&to)
                    && last.is_some()
                    && run.prompt_visitors().contains(&to)
                {
                    run.check(MEMBERS_ONLY, latest == last, |_| {
                        format!("the last message of {from} is {last:?}, but {to} has {latest:?}")
                    });
                }
            }
            Some(())
        })
    }

    fn read_room(&mut self, to: Who) -> Option<()> {
        while let Some(message) = self.rooms.visitors.get_mut(&to)?.listener.try_recv() {
            let position = u64::from_be_bytes(message.body.as_ref().try_into().ok()?) as usize;
            let (from, removed) = self.rooms.sent.get(position)?.clone();
            let before = self
                .rooms
                .visitors
                .get_mut(&to)?
                .latest
                .insert(from, position);
            let is_sender = self.who_is(message.from) == Some(from);
            self.check(MEMBERS_ONLY, is_sender && before < Some(position), |_| {
                format!("{to} gets message {position} of {from} after {before:?}")
            });
            self.check(MEMBERS_ONLY, !removed.contains(&to), |_| {
                format!("{from} knew that it or {to} was removed, but {to} gets message {position}")
            });
        }
        Some(())
    }
}
