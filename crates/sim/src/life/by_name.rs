//! A send to a published name, which may have to wait for the current names.

use overlane_host::lifecycle::{NAME_WAIT_MS, NameWait, READY_MS};

use super::conditions::MOMENT_MS;
use super::coverage::{BOUNDED, CURRENT};
use super::run::Run;
use super::steps::{Step, Verb};

impl Run<'_, '_> {
    /// The sender uses the name that its server has for the recipient.
    pub(super) fn queue_by_name(&mut self, step: Step) -> Option<()> {
        let account = self.world.account_of(step.other.node())?;
        let current = self.world.membership(self.server_of(step.who).node())?;
        let Some(name) = current.names().name(account) else {
            return Some(());
        };
        let leeway = self.leeway_for_team(step.who);
        self.as_program(step.who, |run| {
            let (who, node) = (step.who, step.who.node());
            let (saved, began_ms) = (run.world.membership(node)?, run.world.now_ms);
            let readiness = run.world.running(node)?.host.readiness();
            let wait = NameWait::new(name.to_owned(), false);
            if wait.is_needed(&saved, readiness, run.world.now_at(node).wall_ms) && !run.is_hasty()
            {
                run.await_host(who, wait)?;
                let took_ms = run.world.now_ms - began_ms;
                run.check(
                    BOUNDED,
                    took_ms <= READY_MS + NAME_WAIT_MS + MOMENT_MS,
                    |_| format!("{who} has waited {took_ms} ms for {name}"),
                );
            }
            let found = run
                .world
                .membership(node)?
                .names()
                .find(name)
                .map(|held| held.account);
            if leeway.is_some_and(|leeway| run.is_within(leeway)) || found.is_some() {
                run.check(CURRENT, found == Some(account), |_| {
                    format!("at {who}, {name} leads to {found:?}")
                });
            }
            let queue = Step {
                verb: Verb::Queue,
                ..step
            };
            if found.is_some() {
                run.send(queue)?;
            }
            run.send(queue)
        })
    }
}
