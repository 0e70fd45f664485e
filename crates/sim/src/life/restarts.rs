//! A server or a host restarts in the middle of another machine's step, or returns with older mail.

use overlane_storage_native::disk::Image;

use super::conditions::CALM_MS;
use super::run::{CALL_MS, Run};
use super::steps::{Step, Verb, Who};
use crate::world::{Event, World};

/// How long a sender is given to delete its mail at a server, beside the round trips.
const RETRACTING_MS: u64 = 5_000;

#[derive(Debug, Clone, Copy)]
pub(super) struct Restart {
    who: Who,
    is_kill: bool,
    down_ms: u64,
    phase: Phase,
    /// When the phase ends at the earliest, in simulated time.
    due_ms: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Running,
    Ending,
    Off,
    Back,
}

impl World<'_> {
    /// Continues the restart that interrupts the current step, if there is one.
    pub(super) fn advance_restart(&mut self) -> Option<()> {
        let restart = self.life.as_ref()?.restart;
        let mut restart = restart.filter(|restart| restart.due_ms <= self.now_ms)?;
        let node = restart.who.node();
        let is_on = self.running(node).is_some();
        match restart.phase {
            Phase::Running => {
                if restart.is_kill {
                    self.kill(node);
                } else {
                    self.leave(node);
                }
                restart.phase = Phase::Ending;
            }
            Phase::Ending if !is_on => {
                self.after(restart.down_ms, Event::Minute);
                restart.due_ms = self.now_ms + restart.down_ms;
                restart.phase = Phase::Off;
            }
            Phase::Off => {
                self.start(node);
                restart.phase = Phase::Back;
            }
            Phase::Ending | Phase::Back => return None,
        }
        self.life.as_mut()?.restart = Some(restart);
        self.settle();
        Some(())
    }
}

impl Run<'_, '_> {
    /// The machine whose restart interrupts the current step, even if that is over.
    pub(super) fn restarting(&self) -> Option<Who> {
        Some(self.world.life.as_ref()?.restart?.who)
    }

    /// Schedules the restart that `step` describes. It has no effect on a machine that is off.
    pub(super) fn plan_restart(&mut self, step: Step) -> Option<()> {
        let [after_ms, down_ms] = step.amounts;
        if self.is_on(step.who) {
            self.world.after(after_ms, Event::Minute);
            let due_ms = self.world.now_ms + after_ms;
            self.stage()?.restart = Some(Restart {
                who: step.who,
                is_kill: step.verb == Verb::KillDuring,
                down_ms,
                phase: Phase::Running,
                due_ms,
            });
        }
        Some(())
    }

    /// Lets a restart of this machine end, because a step is about to use it.
    pub(super) fn await_restart(&mut self, who: Who) -> Option<()> {
        if self.restarting() == Some(who) {
            self.finish_restart()?;
        }
        Some(())
    }

    /// Waits for the end of any restart, and records its effects.
    pub(super) fn finish_restart(&mut self) -> Option<()> {
        let Some(who) = self.restarting() else {
            return Some(());
        };
        let restart = self.world.wait_for(CALL_MS, |world| {
            let restart = &mut world.life.as_mut()?.restart;
            restart.take_if(|restart| restart.phase == Phase::Back)
        })?;
        self.note_end(who);
        self.machine_mut(who).started_ms = restart.due_ms;
        self.upset_ms = Some(self.world.now_ms);
        for other in self.everybody() {
            if other == who || self.server_of(other) == who {
                self.machine_mut(other).is_disturbed = true;
            }
        }
        self.survey();
        Some(())
    }

    /// Copies a server's mail store, lets a sender cancel its messages to `to`, and puts the copy back.
    pub(super) fn cancel_before_restore(&mut self, from: Who, to: Who) -> Option<()> {
        self.finish_restart()?;
        let server = self.server_of(from);
        if from == server || !self.is_on(server) {
            return Some(());
        }
        let backup = self.back_up_mail(server)?;
        self.as_program(from, |run| {
            run.await_link(from);
            run.cancel_all(from, to)?;
            run.pass(RETRACTING_MS + 8 * run.round_trip_ms(from));
            Some(())
        })?;
        self.restore_mail(server, from, &backup)
    }

    /// Copies a server's mail store, lets a sender deposit a message, and puts the copy back while the sender is online.
    /// Only the sender can bring the mail back, so it must not keep its promise without doing so.
    pub(super) fn send_before_restore(&mut self, from: Who, to: Who, bytes: u64) -> Option<()> {
        self.finish_restart()?;
        let server = self.server_of(from);
        if from == server || !self.is_on(server) {
            return Some(());
        }
        let backup = self.back_up_mail(server)?;
        self.as_program(from, |run| {
            let draft = run.draft(from, to, bytes)?;
            let Some(index) = run.submit(draft)? else {
                return Some(());
            };
            run.await_promise(index)?;
            run.restore_mail(server, from, &backup)?;
            run.await_link(from);
            run.pass(CALM_MS);
            run.survey();
            // The user asks again before leaving, and relies only on that answer.
            run.letters.all.get_mut(index)?.promise = None;
            run.query(index)?;
            run.await_promise(index)
        })
    }

    fn back_up_mail(&mut self, server: Who) -> Option<Image> {
        self.stop(server)?;
        self.survey();
        let backup = self.world.nodes.get(server.node())?.mail.image();
        self.start(server)?;
        Some(backup)
    }

    /// Puts back a copy of a server's mail store. Since it was taken, `from` has run beside the machines that are on.
    fn restore_mail(&mut self, server: Who, from: Who, backup: &Image) -> Option<()> {
        self.stop(server)?;
        self.survey();
        self.world.nodes.get_mut(server.node())?.mail.revert(backup);
        // The backup lacks the mail that was deposited since, and has the mail that was fetched since.
        let mut has_run = self.everybody();
        has_run.retain(|&who| who == from || who == server || self.is_on(who));
        for letter in &mut self.letters.all {
            letter.may_be_lost |= letter.promise.is_none();
            letter.may_lose_confirmation |= has_run.contains(&letter.to);
            letter.is_collected = false;
        }
        self.start(server)
    }
}
