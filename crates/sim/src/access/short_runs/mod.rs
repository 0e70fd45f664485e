//! A team in which one member's program opens its node, does one thing and exits, again and again, over a slow line.
//!
//! Invariant **a start uses the current state**: once the node is ready, it has the members, names and posts of an
//! answering server. Invariant **a stop hands over**: what the program has written takes effect while its node stays off.
//! Invariant **nobody waits for an absent peer**: a start and a stop keep their time limits.
//!
//! A script replaces the workloads and the faults. It runs the event loop for as long as each of its steps waits.

mod programs;
mod steps;

use std::collections::BTreeMap;

use overlane_core::group::GroupId;
use overlane_core::seal::SealingKey;
use overlane_delivery::{DeliveryError, Response};
use overlane_peer::groups::{Ask, GroupsError, Reply};

use super::{OWNER, Scenario};
use crate::world::{Event, World};
use crate::{Phase, Sim};

const CURRENT: &str = "a start uses the current state";
const HANDED_OVER: &str = "a stop hands over";
const BOUNDED: &str = "nobody waits for an absent peer";

/// The node of the short programs, which is an administrator. On the internet, the nodes before it are servers.
const RUNNER: usize = 3;
/// A member that is always online. The node before it has no queues, like release 0.1.0.
const COLLEAGUE: usize = 5;
/// A member that is online only while the runner is not.
const TRAVELLER: usize = 6;

/// The settings of the scenario.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShortRuns {
    /// A deliberate defect: a node neither waits until it is ready nor drains, as in release 0.9.0.
    pub is_hasty: bool,
}

impl ShortRuns {
    /// The flags of `overlane sim` that select these settings.
    pub fn flags(self) -> &'static str {
        if self.is_hasty {
            " --short-runs --broken hasty-runs"
        } else {
            " --short-runs"
        }
    }
}

/// The scenario cannot be run on this network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("--short-runs needs a ring of more than {TRAVELLER} nodes with mail and groups")]
#[non_exhaustive]
pub struct ShortRunsError;

#[derive(Debug, Default)]
pub(crate) struct Script {
    settings: ShortRuns,
    /// One group for each of these hosts.
    groups: BTreeMap<usize, GroupId>,
    /// Numbers the bodies and the newcomers.
    serial: u64,
    /// Each node's answer to the script's latest request.
    pub(crate) responses: BTreeMap<usize, Result<Response, DeliveryError>>,
    pub(crate) replies: BTreeMap<usize, Result<Reply, GroupsError>>,
}

impl Sim<'_> {
    /// Replaces the workloads and faults by short programs on one member of a team. Of the other scenarios, it combines
    /// only with [`with_internet`](Self::with_internet).
    ///
    /// # Errors
    /// The scenario cannot be run on this network.
    pub fn with_short_runs(mut self, settings: ShortRuns) -> Result<Self, ShortRunsError> {
        let world = &mut self.world;
        if world.nodes.len() <= TRAVELLER || !world.config.has_mail() || !world.config.has_groups()
        {
            return Err(ShortRunsError);
        }
        world.config.faults = crate::Faults::none();
        world.checks.mail = None;
        let homes = world.found_overlay().ok_or(ShortRunsError)?;
        world.access = Some(Scenario {
            homes,
            ..Scenario::default()
        });
        world.short_runs = Some(Script {
            settings,
            ..Script::default()
        });
        Ok(self)
    }
}

impl World<'_> {
    /// Runs every program at least once, in random order, and goes on until the configured minutes have passed.
    pub(crate) fn run_short_programs(&mut self) {
        if self.found_team().is_none() {
            return self.record_violation(CURRENT, "the team could not be set up".to_owned());
        }
        loop {
            let mut programs = programs::ALL.to_vec();
            while !programs.is_empty() {
                let (name, law, program) = programs.swap_remove(self.any_of(programs.len()));
                self.trace.note(self.now_ms, &[name.as_bytes()], || {
                    format!("a short program {name}")
                });
                if program(self).is_none() {
                    self.record_violation(law, format!("the short program that {name} has failed"));
                    self.close_node(RUNNER);
                }
                let pause_ms = self.between(100, 10_000);
                self.pass(pause_ms);
            }
            if self.now_ms >= self.config.minutes * 60_000 {
                break;
            }
        }
        self.phase = Phase::Over;
        self.healed_after_ms = Some(0);
    }

    fn found_team(&mut self) -> Option<()> {
        self.net.distant = Some((RUNNER, self.between(20, 150)));
        for node in self.nodes.iter_mut().skip(1) {
            node.wanted.entry(OWNER).or_default();
        }
        self.after(0, Event::Tick);
        for node in 0..self.nodes.len() {
            self.open_node(node);
        }
        self.publish_names()?;
        let mut owners = self.membership(OWNER)?;
        let runner = self.account_of(RUNNER)?;
        let now_ms = self.now_at(OWNER).wall_ms;
        owners
            .appoint(runner, &self.running(OWNER)?.signer, now_ms)
            .ok()?;
        self.publish(OWNER, owners);
        // A larger roster is sent only on request.
        if self.permille(300) {
            self.admit_newcomers(100)?;
        }
        self.pass(30_000);
        for host in [OWNER, COLLEAGUE, RUNNER, TRAVELLER] {
            self.found_hosted_group(host)?;
        }
        self.pass(5_000);
        self.close_node(TRAVELLER)?;
        self.close_node(RUNNER)?;
        self.pass(10_000);
        Some(())
    }

    fn found_hosted_group(&mut self, host: usize) -> Option<()> {
        let create = Ask::Create {
            name: format!("at {host}"),
            hosts: Vec::new(),
        };
        let Reply::Group(view) = self.call_groups(host, create)? else {
            return None;
        };
        self.short_runs.as_mut()?.groups.insert(host, view.group);
        for node in [OWNER, COLLEAGUE, RUNNER]
            .into_iter()
            .filter(|&node| node != host)
        {
            let invite = Ask::Invite {
                group: view.group,
                account: self.account_of(node)?,
                member: SealingKey::of_account(&self.nodes.get(node)?.key()),
                hosts: false,
            };
            let Reply::Ticket(ticket) = self.call_groups(host, invite)? else {
                return None;
            };
            self.call_groups(
                node,
                Ask::Join {
                    ticket: *ticket,
                    name: None,
                },
            )?;
        }
        Some(())
    }
}
