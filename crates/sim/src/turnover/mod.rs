//! Runs in which one group's members come and go around restores of its owner, while small disks and small limits
//! make its logs lose posts.
//!
//! Without [`Turnover`], nothing here draws a random number or schedules an event.

mod reading;
mod script;
mod starts;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use overlane_core::group::Roster;
use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_core::{Defect, Did};
use overlane_logs::group::GroupRules;
use overlane_logs::{Access, EnvelopeId, LogId, Retention, Rules as _};
use overlane_peer::groups::{FetchFrom, GroupEvent, GroupTicket, Groups, Reply, WireMessage};

use crate::check::turnover::{ROOM, TurnoverChecker, Verdict};
use crate::world::{Event, World};
use crate::{Acts, BrokenTurnover, Sim, Topology};

/// The fewest nodes that fill every role.
pub const TURNOVER_NODES_MIN: usize = 7;

/// It owns the group, and is the leaves' collector.
const OWNER: usize = crate::delivery::COLLECTOR;
/// It becomes a second host later on.
const HOST: usize = 1;
/// The nodes that join and are removed. Three of them are leaves.
const MEMBERS: Range<usize> = 2..TURNOVER_NODES_MIN;

/// Settings of a run in which a group's members come and go.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Turnover {
    /// The defect that the checkers must find.
    pub broken: Option<BrokenTurnover>,
    /// Whether the members stay, fetch parts of the log, and read from `now` and `last`, while their hosts change.
    pub starts: bool,
}

impl Turnover {
    /// The flags that add this to the command of a run.
    pub fn flags(&self) -> String {
        let starts = if self.starts { " --starts" } else { "" };
        match self.broken {
            Some(broken) => format!(" --turnover{starts} --broken {broken}"),
            None => format!(" --turnover{starts}"),
        }
    }
}

/// The turnover scenario cannot be run on this network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "--turnover needs a ring of at least {TURNOVER_NODES_MIN} nodes with groups, and without hostile \
     nodes, deliveries, tiny limits or --access"
)]
#[non_exhaustive]
pub struct TurnoverError;

/// The state of the scenario.
#[derive(Debug, Default)]
pub(crate) struct Scenario {
    broken: Option<BrokenTurnover>,
    script: VecDeque<script::Action>,
    /// How often the next action was tried.
    attempts: u32,
    /// Whether the invitation in progress had to be made, because the owner did not list the node.
    has_invited: bool,
    /// When the script goes on.
    resumes_ms: u64,
    ticket: Option<GroupTicket>,
    /// The members and hosts on the owner's roster.
    members: BTreeSet<usize>,
    hosts: BTreeSet<usize>,
    backup: Option<script::Backup>,
    nodes: BTreeMap<usize, Home>,
    ending: Option<reading::Ending>,
    checker: TurnoverChecker,
    /// With [`Turnover::starts`]: the posts that any host has had.
    spread: Option<BTreeSet<EnvelopeId>>,
}

/// What lasts over a node's restarts.
#[derive(Debug, Default)]
struct Home {
    retention: Option<Retention>,
    offline_until_ms: u64,
    /// Until when its disk is nearly full.
    full_until_ms: Option<u64>,
    /// Until when its eager reader pauses.
    paused_until_ms: u64,
    /// The revision of the roster that it was last seen with.
    revision: u64,
    /// The posts that its present store has had.
    had: BTreeSet<EnvelopeId>,
    starter: starts::Starter,
}

impl Sim<'_> {
    /// Replaces the group workload by one group whose members, leaves among them, come and go around restores of its
    /// owner, with small disks and small limits. Call it last.
    ///
    /// # Errors
    /// The scenario cannot be run on this network.
    pub fn with_turnover(mut self, turnover: Turnover) -> Result<Self, TurnoverError> {
        let world = &mut self.world;
        let fits = world.config.topology == Topology::Ring
            && world.nodes.len() >= TURNOVER_NODES_MIN
            && world.config.has_groups()
            && world.config.hostile == Acts::none()
            && world.delivery.config.per_minute == 0
            && world.tiny.is_none()
            && world.access.is_none();
        if !fits {
            return Err(TurnoverError);
        }
        // Dates decide which posts are of a member's time, and the script moves faster than the allowed skew.
        for node in &mut world.nodes {
            node.clock.ahead_ms /= 100;
        }
        let mut scenario =
            match turnover.starts || turnover.broken == Some(BrokenTurnover::NumberedStarts) {
                true => world.draw_starts(),
                false => world.draw_turnover(),
            };
        scenario.broken = turnover.broken;
        world.turnover = Some(scenario);
        world.after(5_000, Event::Turnover);
        Ok(self)
    }
}

/// A message as a node with this defect receives it, or `None` if it is unchanged. An empty one is ignored.
pub(crate) fn distort(
    broken: BrokenTurnover,
    rules: &GroupRules,
    from: &Did,
    body: &[u8],
) -> Option<Vec<u8>> {
    use BrokenTurnover::{HashOrder, HostKeysOnly, UnansweredKeys};
    match (broken, WireMessage::read(body).ok()?) {
        (HostKeysOnly | UnansweredKeys, WireMessage::PostKeys { .. }) => Some(Vec::new()),
        (HostKeysOnly, WireMessage::Earlier(roster)) => {
            let log = LogId::group(from_slice::<Roster>(roster).ok()?.group());
            (rules.access(&log, from) != Access::Holder).then(Vec::new)
        }
        (UnansweredKeys, WireMessage::Earlier(_) | WireMessage::NoEarlier { .. }) => {
            Some(Vec::new())
        }
        // A host that seems to have no posts is not asked for them in order.
        (HashOrder, WireMessage::Greeted { log, revision, .. }) => {
            Some(to_vec(&WireMessage::Greeted {
                log,
                revision,
                entries: 0,
                bytes: 0,
            }))
        }
        _ => None,
    }
}

impl Scenario {
    pub(crate) fn broken(&self) -> Option<BrokenTurnover> {
        self.broken
    }

    pub(crate) fn is_offline(&self, node: usize, now_ms: u64) -> bool {
        let home = self.nodes.get(&node);
        home.is_some_and(|home| home.offline_until_ms > now_ms)
    }

    /// How much of a group the node keeps, if the scenario decides that.
    pub(crate) fn retention_of(&self, node: usize) -> Option<Retention> {
        self.nodes.get(&node)?.retention
    }

    /// Injects the scenario's defect into the groups of a node that has just started.
    pub(crate) fn inject(&self, groups: &mut Groups) {
        if self.broken == Some(BrokenTurnover::HastyReader) {
            groups.forget_key_waits(Defect::injected_if(true));
        }
        if matches!(
            self.broken,
            Some(BrokenTurnover::NumberedStarts | BrokenTurnover::ReusedKey)
        ) {
            groups.forget_starts(Defect::injected_if(true));
        }
        if self.broken == Some(BrokenTurnover::HashOrder) {
            groups.logs().rules().rank_by(|_| None);
        }
    }

    fn reads(&self, node: usize) -> bool {
        self.nodes
            .get(&node)
            .is_none_or(|home| home.starter.fetch != FetchFrom::Nothing)
    }

    fn home(&mut self, node: usize) -> &mut Home {
        self.nodes.entry(node).or_default()
    }

    pub(crate) fn log(&self) -> Option<LogId> {
        Some(LogId::group(self.ticket.as_ref()?.group))
    }
}

impl World<'_> {
    fn breaks_turnover(&self, broken: BrokenTurnover) -> bool {
        self.turnover.as_ref().and_then(Scenario::broken) == Some(broken)
    }

    /// The groups of a node that can serve its application.
    fn groups_of(&mut self, node: usize) -> Option<&mut Groups> {
        let running = self.running(node).filter(|running| !running.leaving)?;
        let groups = &mut running.groups.as_mut()?.machine.groups;
        groups.failure().is_none().then_some(groups)
    }

    fn judge_turnover(&mut self, verdict: Verdict) {
        if let Err((law, text)) = verdict {
            self.record_violation(law, text);
        }
    }

    /// Shows the checker the roster that a node has after a commit, if that has changed.
    pub(crate) fn watch_turnover_roster(&mut self, node: usize) -> Option<()> {
        let log = self.turnover.as_ref()?.log()?;
        for roster in std::mem::take(&mut self.running(node)?.groups.as_mut()?.rosters) {
            let members = roster.members().iter();
            let members =
                members.filter_map(|membership| self.by_did.get(&membership.member).copied());
            self.turnover
                .as_mut()?
                .checker
                .lists(roster.epoch(), &members.collect());
        }
        let seen = self.turnover.as_mut()?.home(node).revision;
        let roster = self.groups_of(node)?.logs().rules().roster(&log)?.subject();
        let roster = Some(roster)
            .filter(|roster| roster.revision() != seen)?
            .clone();
        let number = |did| self.by_did.get(did).copied();
        let members: BTreeSet<_> = (roster.members().iter())
            .filter_map(|membership| number(&membership.member))
            .collect();
        let hosts = roster.hosts().iter().filter_map(number).collect();
        let (revision, epoch) = (roster.revision(), roster.epoch());
        self.note_fault("roster", || {
            format!(
                "node {node} has revision {revision} and epoch {epoch} with members {members:?}"
            )
        });
        let scenario = self.turnover.as_mut()?;
        scenario.home(node).revision = revision;
        scenario.checker.roster(node == OWNER, epoch, &members);
        if node != OWNER {
            scenario.checker.witnessed(node, &members);
        }
        if node == OWNER {
            (scenario.members, scenario.hosts) = (members, hosts);
        }
        Some(())
    }

    pub(crate) fn turnover_answered(&mut self, texts: &[Vec<u8>], reply: Reply) -> Option<()> {
        let scenario = self.turnover.as_mut()?;
        match reply {
            Reply::Group(view) if scenario.ticket.is_none() => {
                self.counts.groups.groups += 1;
                scenario.ticket = Some(GroupTicket {
                    network: view.network,
                    group: view.group,
                    owner: view.owner,
                    revision: view.revision,
                    hosts: view.hosts,
                    name: view.name,
                    url: None,
                });
                self.watch_turnover_roster(OWNER);
            }
            Reply::Posted(posts) => {
                self.counts.groups.posts += posts.len() as u64;
                for (post, text) in posts.iter().zip(texts) {
                    scenario.checker.posted(text, post.id, self.now_ms);
                    self.trace.note(self.now_ms, &[b"posted", &post.id.0], || {
                        format!("{} is {}", String::from_utf8_lossy(text), post.id)
                    });
                }
            }
            _ => {}
        }
        Some(())
    }

    pub(crate) fn watch_turnover_event(&mut self, node: usize, event: &GroupEvent) -> Option<()> {
        let did = self.nodes.get(node)?.did;
        let scenario = self.turnover.as_mut()?;
        match event {
            GroupEvent::Kept { id, author, .. } => {
                scenario.checker.stored(node, *id);
                if let Some(spread) = scenario
                    .spread
                    .as_mut()
                    .filter(|_| !MEMBERS.contains(&node))
                {
                    spread.insert(*id);
                }
                let home = scenario.home(node);
                home.had.insert(*id);
                // Its own posts move from its outbox to its log.
                if home.full_until_ms.is_some() && *author != did {
                    let text = format!("node {node} stores post {id} on a nearly full disk");
                    self.record_violation(ROOM, text);
                }
            }
            GroupEvent::PostRefused { id, .. } => {
                scenario.checker.refused(node, id);
                scenario.home(node).had.remove(id);
            }
            _ => {}
        }
        Some(())
    }
}
