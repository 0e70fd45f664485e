//! What the rest of the simulator knows of a life, and the event loop of its steps.

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::{Defect, TransactionDigest};
use overlane_delivery::wire::Frame;
use overlane_delivery::{DeliveryError, Input, QueueLimits, Response, Stock};
use overlane_host::setup::Setup;
use overlane_logs::{LogId, LogStore as _, SEPARATE_SLOT};
use overlane_peer::groups::{GroupsError, Reply};
use overlane_peer::inbox::{Job, Told, Work};
use overlane_relay::inbox::CopyFrame;
use overlane_relay::inbox::bounds::COPIES_MAX;

use super::live::Relayed;
use super::restarts::Restart;
use super::run::Run;
use super::steps::{Verb, Who};
use super::{Coverage, Life};
use crate::world::{Event, World};
use crate::{BrokenLife, Faults, Internet, Phase, Sim};

pub(super) const HOUR_MS: u64 = 3_600_000;

#[derive(Debug)]
pub(crate) struct Stage {
    pub(super) life: Life,
    pub(super) coverage: Coverage,
    /// The answers that no step has taken yet, by the number of their call.
    pub(crate) responses: BTreeMap<u64, Result<Response, DeliveryError>>,
    pub(crate) replies: BTreeMap<u64, Result<Reply, GroupsError>>,
    /// The budgets that users have set, by node.
    pub(super) limits: BTreeMap<usize, QueueLimits>,
    /// The nodes that users have made leaves.
    pub(super) leaves: BTreeSet<usize>,
    pub(super) late_mail: BTreeMap<usize, LateMail>,
    pub(super) relayed: Relayed,
    /// The restart that interrupts the current step.
    pub(super) restart: Option<Restart>,
}

/// A node's next mail, which the others overtake as if its only holder were slow.
#[derive(Debug, Clone, Copy)]
pub(super) struct LateMail {
    pub(super) delay_ms: u64,
    /// Set once the node has fetched it.
    pub(super) digest: Option<TransactionDigest>,
}

impl Life {
    /// How many mails a server keeps for one member, and for how many milliseconds. The default is a team's.
    pub(super) fn room(&self) -> (u64, u64) {
        let [mails, hours] = self
            .setting(Verb::Room)
            .map_or([COPIES_MAX, 7 * 24], |step| step.amounts);
        (mails.max(1), hours.max(1) * HOUR_MS)
    }
}

impl Stage {
    /// Applies a node's configuration file.
    pub(crate) fn configure(&self, node: usize, mut setup: Setup) -> Setup {
        if self.life.is_tab(node) {
            setup = Setup {
                // A page reads a large body in parts, which no other node can see.
                leases_large_bodies: true,
                ..setup.for_tab()
            };
        }
        if Who::SERVERS.iter().any(|server| server.node() == node) {
            (setup.copies_max, setup.mail_lifetime_ms) = self.life.room();
        }
        if let Some(&limits) = self.limits.get(&node) {
            setup.queue_limits = limits;
        }
        setup.is_leaf |= self.leaves.contains(&node);
        setup.skips_mail_copies =
            Defect::injected_if(self.life.broken == Some(BrokenLife::RingMailOnly));
        setup.expires_hastily =
            Defect::injected_if(self.life.broken == Some(BrokenLife::HastyExpiry));
        setup.repeats_live =
            Defect::injected_if(self.life.broken == Some(BrokenLife::RepeatedLive));
        setup.keeps_silent_members =
            Defect::injected_if(self.life.broken == Some(BrokenLife::SilentMembers));
        setup.ignores_removals_in_rooms =
            Defect::injected_if(self.life.broken == Some(BrokenLife::OpenRoom));
        setup
    }
}

impl Sim<'_> {
    /// Replaces the workloads and faults by these steps.
    pub(super) fn with_life(mut self, life: Life) -> Self {
        if self.world.sites.is_none() {
            self = self.with_internet(Internet::default());
        }
        let world = &mut self.world;
        world.config.faults = Faults::none();
        // That checker reads the stores, and expects a network that heals.
        world.checks.mail = None;
        world.life = Some(Stage {
            life,
            coverage: Coverage::default(),
            responses: BTreeMap::new(),
            replies: BTreeMap::new(),
            limits: BTreeMap::new(),
            leaves: BTreeSet::new(),
            late_mail: BTreeMap::new(),
            relayed: Relayed::default(),
            restart: None,
        });
        self
    }
}

impl World<'_> {
    pub(crate) fn live(&mut self) {
        if let Some(life) = self.life.as_ref().map(|stage| stage.life.clone()) {
            self.after(0, Event::Tick);
            self.after(0, Event::PeriodicCheck);
            Run::new(self, life).follow_steps();
        }
        self.phase = Phase::Over;
    }

    /// Runs the simulation until `found` yields a value, or the time is up.
    pub(super) fn wait_for<T>(
        &mut self,
        limit_ms: u64,
        mut found: impl FnMut(&mut Self) -> Option<T>,
    ) -> Option<T> {
        let until_ms = self.now_ms + limit_ms;
        // Without an event at the limit, the next one could be a second later.
        self.after(limit_ms, Event::Minute);
        self.settle();
        loop {
            self.advance_restart();
            let value = found(self);
            if value.is_some() || self.now_ms >= until_ms {
                return value;
            }
            let (at_ms, event) = self.queue.pop()?;
            self.now_ms = self.now_ms.max(at_ms);
            self.step(event);
        }
    }

    pub(crate) fn is_tab(&self, node: usize) -> bool {
        let stage = self.life.as_ref();
        stage.is_some_and(|stage| stage.life.is_tab(node))
    }

    pub(crate) fn breaks_life(&self, broken: BrokenLife) -> bool {
        let stage = self.life.as_ref();
        stage.is_some_and(|stage| stage.life.broken == Some(broken))
    }

    /// Applies the broken variant in which a server confirms a retraction, and deletes nothing.
    pub(crate) fn break_retraction(&self, mut work: Work) -> Work {
        if self.breaks_life(BrokenLife::KeptMail)
            && let Job::Frame { frame, .. } = &mut work.job
            && let Ok(mut retraction) = CopyFrame::from_bytes(frame)
            && let CopyFrame::Retract { mails, .. } = &mut retraction
        {
            mails.fill(0);
            *frame = retraction.to_bytes();
        }
        work
    }

    /// Applies the broken variant in which a full server evicts the latest copy of another sender.
    pub(crate) fn break_full_server(&mut self, node: usize, job: &Job) -> Option<()> {
        if self.breaks_life(BrokenLife::EvictingServers)
            && let Job::Deposit { owner, by, .. } = job
            && by.slot == SEPARATE_SLOT
        {
            let room = self.life.as_ref()?.life.room().0;
            let log = LogId::copies(owner);
            let worker = self.running(node)?.mail.as_mut()?;
            let logs = worker.machine.keeper.inboxes().logs();
            // A server declines a large sender's mail just before its room is used up.
            if logs.size(&log).ok()?.0 + room / 32 + 1 >= room {
                let entries = logs.store().entries(&log, 0, usize::MAX).ok()?;
                let victim = entries.iter().rfind(|entry| entry.author != by.account)?;
                logs.remove(&log, &victim.id).ok()?;
            }
        }
        Some(())
    }

    /// Applies the broken variants that mislead the queues about mail.
    pub(crate) fn break_mail_input(&self, input: &mut Input) {
        match input {
            Input::Checked { stock, .. } if self.breaks_life(BrokenLife::UncheckedCopies) => {
                *stock = Stock::Complete
            }
            // Mail that seems new waits for the mail before it.
            Input::Arrival(arrival) if self.breaks_life(BrokenLife::ChainedExpiry) => {
                if let Some(mail) = &mut arrival.source.mail
                    && matches!(Frame::decode(&arrival.body), Ok(Frame::Bundle(bundle)) if bundle.from > 0)
                {
                    mail.held_ms = arrival.source.received_ms;
                }
            }
            _ => {}
        }
    }

    /// Takes a node's late mail out of the outputs of its mail worker.
    pub(crate) fn keep_late_mail(&mut self, node: usize, outputs: &mut Vec<Told>) -> Option<()> {
        let late = self.life.as_mut()?.late_mail.get_mut(&node)?;
        let was_fetched = late.digest.is_some();
        outputs.retain(|output| match output {
            Told::Fetched(mail) => *late.digest.get_or_insert(mail.digest()) != mail.digest(),
            _ => true,
        });
        if late.digest.is_some() && !was_fetched {
            let delay_ms = late.delay_ms;
            self.after(delay_ms, Event::LateMail(node));
        }
        Some(())
    }

    /// Lets the node fetch that mail again.
    pub(crate) fn release_late_mail(&mut self, node: usize) -> Option<()> {
        let digest = self.life.as_mut()?.late_mail.remove(&node)?.digest?;
        self.running(node)?;
        let work = Work {
            job: Job::NotKept(digest),
            now_ms: self.now_at(node).wall_ms,
            holds_place: false,
        };
        self.queue_mail_job(node, work);
        Some(())
    }
}
