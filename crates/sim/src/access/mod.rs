//! Runs in which a private overlay and a group lose members, while their owner is restored from a
//! backup, nodes block each other and a delegated node is replaced.
//!
//! Without [`Access`], nothing here draws a random number or schedules an event.

mod ending;
mod group;
mod names;
mod overlay;
mod script;
mod team;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use overlane_core::Did;

use crate::check::access::AccessChecker;
use crate::world::{Event, World};
use crate::{Acts, BrokenAccess, Topology};

/// The fewest nodes that fill every role.
pub const ACCESS_NODES_MIN: usize = 10;

/// It owns the overlay and the group.
const OWNER: usize = 0;
/// The group's second host.
const HOST: usize = 1;
/// The overlay's administrator.
const ADMIN: usize = HOST;
/// A member of the group that is never removed.
const MEMBER: usize = 2;
/// The group's members before the first backup. The last two may be removed.
const FOUNDERS: Range<usize> = 0..5;
/// Accounts that the group's owner invites later.
const NEWCOMERS: Range<usize> = 5..7;
/// A node whose account key is kept elsewhere. The last two nodes are removed from the overlay.
const DELEGATED: usize = 7;

/// Settings of a run that changes who has access.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Access {
    /// The defect that the checkers must find.
    pub broken: Option<BrokenAccess>,
}

impl Access {
    /// The flags that add this to the command of a run.
    pub fn flags(&self) -> String {
        match self.broken {
            Some(broken) => format!(" --access --broken {broken}"),
            None => " --access".to_owned(),
        }
    }
}

/// The access scenario cannot be run on this network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "--access needs a ring of at least {ACCESS_NODES_MIN} nodes with mail and groups, and without \
     hostile nodes, deliveries or tiny limits"
)]
#[non_exhaustive]
pub struct AccessError;

/// The state of the scenario.
#[derive(Debug, Default)]
pub(crate) struct Scenario {
    broken: Option<BrokenAccess>,
    script: VecDeque<script::Action>,
    /// How often the next action was tried.
    attempts: u32,
    homes: Vec<overlay::Home>,
    backups: BTreeMap<usize, script::Backup>,
    /// When the nodes that are kept offline may start.
    offline_until_ms: BTreeMap<usize, u64>,
    /// The accounts that the owner or the administrator has ever chosen for each name.
    chosen_names: BTreeMap<String, BTreeSet<Did>>,
    group: group::Group,
    ending: ending::Ending,
    checker: AccessChecker,
}

impl World<'_> {
    pub(crate) fn add_access(&mut self, access: Access) -> Result<(), AccessError> {
        let config = &self.config;
        let fits = config.topology == Topology::Ring
            && self.nodes.len() >= ACCESS_NODES_MIN
            && config.has_mail()
            && config.has_groups()
            && config.hostile == Acts::none()
            && self.delivery.config.per_minute == 0
            && self.tiny.is_none()
            && self.turnover.is_none();
        if !fits {
            return Err(AccessError);
        }
        // These checkers expect that no store goes back in time, and that every node stays reachable.
        self.config.references_per_minute = 0;
        self.checks.mail = None;
        self.delegate().ok_or(AccessError)?;
        let (homes, script) = (self.found_overlay().ok_or(AccessError)?, self.draw_script());
        self.access = Some(Scenario {
            broken: access.broken,
            homes,
            script,
            ..Scenario::default()
        });
        self.after(5_000, Event::Access);
        Ok(())
    }

    fn breaks_access(&self, broken: BrokenAccess) -> bool {
        let scenario = self.access.as_ref();
        scenario.is_some_and(|it| it.broken == Some(broken))
    }

    /// Whether a broken owner ignores the rosters that it is sent.
    pub(crate) fn ignores_rosters(&self, node: usize) -> bool {
        let restored = self.nodes.get(node).is_some_and(|it| it.restored);
        node == OWNER && restored && self.breaks_access(BrokenAccess::DeafOwner)
    }

    pub(crate) fn is_kept_offline(&self, node: usize) -> bool {
        self.offline_until_ms(node) > self.now_ms
            || self.blackout.keeps_down(node)
            || self
                .turnover
                .as_ref()
                .is_some_and(|turnover| turnover.is_offline(node, self.now_ms))
    }

    /// Whether a node has stopped for good.
    pub(crate) fn is_retired(&self, node: usize) -> bool {
        self.offline_until_ms(node) == u64::MAX
    }

    fn offline_until_ms(&self, node: usize) -> u64 {
        let scenario = self.access.as_ref();
        let until_ms = scenario.and_then(|it| it.offline_until_ms.get(&node));
        until_ms.copied().unwrap_or_default()
    }

    /// The nodes that the script removes from the overlay. No other node has them as configured peers.
    fn outcasts(&self) -> Range<usize> {
        self.nodes.len().saturating_sub(2)..self.nodes.len()
    }

    pub(crate) fn account_of(&self, node: usize) -> Option<Did> {
        self.nodes.get(node).map(|it| it.did)
    }

    fn judge_access(&mut self, verdict: Result<(), (&'static str, String)>) {
        if let Err((law, words)) = verdict {
            self.record_violation(law, words);
        }
    }
}
