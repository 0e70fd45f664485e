//! One run of a life: its setting, the calls of its users, and the dispatch of its steps.
//!
//! A step returns `None` if a call has no answer, or one that the interface does not allow.

use std::collections::BTreeMap;

use overlane_delivery::{DeliveryError, Request, Response};
use overlane_host::lifecycle::Wait;
use overlane_peer::groups::{Ask, GroupsError, Reply};

use super::Life;
use super::coverage::{self, Use};
use super::group::Group;
use super::letters::Letters;
use super::live::Streams;
use super::machines::Machine;
use super::presence::Rooms;
use super::stage::{HOUR_MS, LateMail, Stage};
use super::steps::{Step, Verb, Who};
use super::team::Team;
use crate::BrokenLife;
use crate::groups::GroupRequest;
use crate::world::World;

const ANSWERED: &str = "every call is answered";

/// The longest wait for any answer. The node's own limits are shorter.
pub(super) const CALL_MS: u64 = 60_000;

pub(super) struct Run<'w, 't> {
    pub(super) world: &'w mut World<'t>,
    pub(super) life: Life,
    pub(super) machines: BTreeMap<Who, Machine>,
    pub(super) letters: Letters,
    pub(super) group: Option<Group>,
    pub(super) table: Option<super::table::Table>,
    pub(super) team: Team,
    pub(super) streams: Streams,
    pub(super) rooms: Rooms,
    /// When a machine last vanished or a line last returned, in simulated time. Links take a while to notice.
    pub(super) upset_ms: Option<u64>,
    /// A broken variant has left out the drain of this stop.
    pub(super) skips_drain: bool,
    calls: u64,
    /// The number of the current step, from 1.
    pub(super) position: usize,
}

impl<'w, 't> Run<'w, 't> {
    pub(super) fn new(world: &'w mut World<'t>, life: Life) -> Self {
        Self {
            world,
            life,
            machines: BTreeMap::new(),
            letters: Letters::default(),
            group: None,
            table: None,
            team: Team::default(),
            streams: Streams::default(),
            rooms: Rooms::default(),
            upset_ms: None,
            skips_drain: false,
            calls: 0,
            position: 0,
        }
    }

    pub(super) fn follow_steps(mut self) {
        if self.found_team().is_none() {
            let words = "the team could not be set up".to_owned();
            return self.world.record_violation(ANSWERED, words);
        }
        let mut restart = None;
        for step in self.life.steps.clone() {
            self.position += 1;
            let (position, text) = (self.position, step.to_string());
            self.world
                .trace
                .note(self.world.now_ms, &[text.as_bytes()], || {
                    format!("step {position}: {text}")
                });
            // A step of a server that the team lacks has no effect.
            if !self.machines.contains_key(&step.who) || !self.machines.contains_key(&step.other) {
                continue;
            }
            if matches!(step.verb, Verb::RestartDuring | Verb::KillDuring) {
                restart = Some(step);
            } else if self.follow_with(restart.take(), step).is_none() {
                let words = format!("step {position} ({text}) got no answer, or a wrong one");
                return self.world.record_violation(ANSWERED, words);
            }
            self.survey();
        }
    }

    /// Follows a step, which `restart` interrupts.
    fn follow_with(&mut self, restart: Option<Step>, step: Step) -> Option<()> {
        if let Some(restart) = restart {
            self.plan_restart(restart)?;
        }
        self.follow(step)?;
        self.finish_restart()
    }

    fn follow(&mut self, step: Step) -> Option<()> {
        let Step { who, other, .. } = step;
        let [amount, second] = step.amounts;
        match step.verb {
            Verb::Seed | Verb::Servers | Verb::Room | Verb::Owner | Verb::Tab => {}
            Verb::RestartDuring | Verb::KillDuring => {}
            Verb::OrdinaryRouters => self.world.use_ordinary_routers(),
            Verb::RoundTrip => self.uplink_mut(who).latency_ms = amount / 2,
            Verb::Rate => self.limit_rate(who, amount),
            Verb::Linking => {
                self.uplink_mut(who).dial_ms = amount;
                self.uplink_mut(who).open_ms = second;
            }
            Verb::Loss => self.uplink_mut(who).loss_permille = amount,
            Verb::CutOff => self.cut_off(who, amount * 1_000),
            Verb::LateMail => {
                let late = LateMail {
                    delay_ms: amount * 1_000,
                    digest: None,
                };
                self.stage()?.late_mail.entry(who.node()).or_insert(late);
            }
            Verb::Start => self.start(who)?,
            Verb::Stop => self.stop(who)?,
            Verb::Kill => self.crash(who, World::kill)?,
            Verb::PowerCut => self.crash(who, World::cut_power)?,
            Verb::Wait => self.pass(amount * 1_000),
            Verb::Sleep => self.sleep(amount * HOUR_MS)?,
            Verb::Wake => self.wake_alone(who, other, amount)?,
            Verb::Restore => self.go_back(who, other, true, Self::forget_exchange)?,
            Verb::Revert => self.go_back(who, other, false, Self::forget_exchange)?,
            Verb::RepeatAfterRestore => self.go_back(who, other, true, Self::repeat_lost)?,
            Verb::RepeatAfterRevert => self.go_back(who, other, false, Self::repeat_lost)?,
            Verb::BecomeLeaf => self.become_leaf(who)?,
            Verb::CancelBeforeRestore => self.cancel_before_restore(who, other)?,
            Verb::SendBeforeRestore => self.send_before_restore(who, other, amount)?,
            Verb::Send | Verb::Queue | Verb::SendBriefly | Verb::Invoice => {
                self.as_program(who, |run| run.send(step))?
            }
            Verb::QueueByName => self.queue_by_name(step)?,
            Verb::Backlog => self.as_program(who, |run| run.queue_readings(who, other, amount))?,
            Verb::SendToAll => self.as_program(who, |run| run.send_to_all(who, amount))?,
            Verb::Repeat => self.as_program(who, |run| run.repeat(who, other))?,
            Verb::Cancel => self.as_program(who, |run| run.cancel(who, other))?,
            Verb::CancelAll => self.as_program(who, |run| run.cancel_all(who, other))?,
            Verb::Retry => self.as_program(who, |run| run.retry(who, other))?,
            Verb::RetryAll => self.as_program(who, |run| run.retry_all(who, other))?,
            Verb::Ask => self.ask(who, other, amount)?,
            Verb::Receive => self.receive(who, amount)?,
            Verb::Glance => self.as_program(who, |run| run.glance(who))?,
            Verb::StayOnline => self.as_program(who, |run| run.stay_online(who))?,
            Verb::Job => self.run_job(who)?,
            Verb::Stream => self.stream(who, other, amount)?,
            Verb::RepeatFrames => self.start_repeating()?,
            Verb::Upload => self.upload(who, other, amount)?,
            Verb::RefuseInvoices => self.as_program(who, |run| run.declare_billing(who, true))?,
            Verb::AcceptInvoices => self.as_program(who, |run| run.declare_billing(who, false))?,
            Verb::LimitQueue => self.reconfigure(who, |limits| limits.queue_bytes(amount))?,
            Verb::LimitOutbox => self.reconfigure(who, |limits| limits.outbox_bytes(amount))?,
            Verb::Block => self.block(who, other, true)?,
            Verb::Unblock => self.block(who, other, false)?,
            Verb::Post => self.as_program(who, |run| run.post(who, amount))?,
            Verb::ReadGroup => self.read_group(who)?,
            Verb::Remove => self.remove_from_group(who)?,
            Verb::Invite => self.invite_to_group(who)?,
            Verb::Leave => self.leave_group(who)?,
            Verb::Put => self.write_key(who, amount, true)?,
            Verb::Delete => self.write_key(who, amount, false)?,
            Verb::Unlist => self.unlist_from_table(who)?,
            Verb::Relist => self.list_in_table(who)?,
            Verb::BackUpTable => self.copy_table(who, false)?,
            Verb::RestoreTable => self.copy_table(who, true)?,
            Verb::Converge => self.converge()?,
            Verb::Enter => self.enter_room(who)?,
            Verb::Exit => self.leave_room(who)?,
            Verb::Watch => self.watch_room()?,
            Verb::Broadcast => self.send_to_room(who, amount)?,
            Verb::Rename => self.as_program(Who::Server, |run| run.rename(who))?,
            Verb::Admit => self.as_program(Who::Server, |run| run.admit_guests(amount))?,
            Verb::Expel => self.as_program(who, |run| run.expel_guest(who))?,
            Verb::Edit => self.as_program(who, |run| run.edit_directory(who, amount))?,
            Verb::ForgetEdits => self.forget_edits(who)?,
            Verb::ListMembers => self.list_members(who)?,
        }
        Some(())
    }

    /// On a machine that is off, an action is a short program: start, act, stop.
    pub(super) fn as_program<T>(
        &mut self,
        who: Who,
        act: impl FnOnce(&mut Self) -> Option<T>,
    ) -> Option<T> {
        self.await_restart(who)?;
        let was_on = self.is_on(who);
        self.start(who)?;
        let result = act(self)?;
        if !was_on {
            self.stop(who)?;
        }
        Some(result)
    }

    pub(super) fn stage(&mut self) -> Option<&mut Stage> {
        self.world.life.as_mut()
    }

    pub(super) fn is_hasty(&self) -> bool {
        self.skips_drain || self.life.broken == Some(BrokenLife::HastyRuns)
    }

    pub(super) fn pass(&mut self, duration_ms: u64) {
        self.world.wait_for(duration_ms, |_| None::<()>);
    }

    /// Counts a check of a promise whose conditions hold, and records its failure.
    pub(super) fn check(
        &mut self,
        promise: &'static str,
        holds: bool,
        words: impl FnOnce(&Self) -> String,
    ) {
        if let Some(stage) = self.stage() {
            *stage.coverage.promises.entry(promise).or_default() += 1;
        }
        if !holds {
            let words = format!("in step {}, {}", self.position, words(self));
            self.world.record_violation(promise, words);
        }
    }

    pub(super) fn count_call(&mut self, name: &str) -> Option<()> {
        *self.stage()?.coverage.calls.get_mut(name)? += 1;
        Some(())
    }

    /// Counts a call, and returns its number.
    fn number_call(&mut self, usage: Use) -> Option<u64> {
        match usage {
            Use::Drawn(name) => self.count_call(name)?,
            Use::Excluded(reason) => {
                let words = format!("a step has made a call that is excluded because {reason}");
                self.world.record_violation(ANSWERED, words);
            }
        }
        self.calls += 1;
        Some(self.calls)
    }

    pub(super) fn begin_call(&mut self, who: Who, request: Request) -> Option<u64> {
        self.await_restart(who)?;
        let call = self.number_call(coverage::of_request(&request))?;
        self.world.request_for_life(who.node(), request, call);
        Some(call)
    }

    pub(super) fn await_response(
        &mut self,
        call: u64,
        limit_ms: u64,
    ) -> Option<Result<Response, DeliveryError>> {
        self.world.wait_for(limit_ms, |world| {
            world.life.as_mut()?.responses.remove(&call)
        })
    }

    pub(super) fn call(
        &mut self,
        who: Who,
        request: Request,
    ) -> Option<Result<Response, DeliveryError>> {
        let call = self.begin_call(who, request)?;
        self.await_response(call, CALL_MS)
    }

    pub(super) fn begin_ask(&mut self, who: Who, ask: Ask) -> Option<u64> {
        self.await_restart(who)?;
        let call = self.number_call(coverage::of_ask(&ask))?;
        self.world
            .ask_groups(who.node(), ask, GroupRequest::Life(call));
        Some(call)
    }

    pub(super) fn call_groups(&mut self, who: Who, ask: Ask) -> Option<Result<Reply, GroupsError>> {
        let call = self.begin_ask(who, ask)?;
        self.world
            .wait_for(CALL_MS, |world| world.life.as_mut()?.replies.remove(&call))
    }

    /// Runs one of the host's waits to its end.
    pub(super) fn await_host<W: Wait>(&mut self, who: Who, mut wait: W) -> Option<W::Output> {
        self.world
            .wait_for(CALL_MS, |world| world.poll_wait(who.node(), &mut wait))
    }
}

impl World<'_> {
    /// Polls a wait as a driver does at the end of a turn.
    pub(super) fn poll_wait<W: Wait>(&mut self, node: usize, wait: &mut W) -> Option<W::Output> {
        let now = self.now_at(node);
        let output = wait.poll(&mut self.running(node)?.host, now);
        self.schedule_node(node);
        self.dirty_nodes.insert(node);
        self.settle();
        output
    }
}
