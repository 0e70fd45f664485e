//! The variant in which members fetch parts of the log and read from `now` and `last`, while their hosts change.

use std::collections::{BTreeMap, BTreeSet};

use overlane_logs::{LogStore as _, Retention};
use overlane_peer::groups::{FetchFrom, GroupRetention, GroupTicket};

use super::script::Action;
use super::{HOST, MEMBERS, OWNER, Scenario};
use crate::check::starts::{Holdings, Posts, StartReaders};
use crate::check::turnover::Verdict;
use crate::groups::GroupRequest;
use crate::world::World;

/// A node's part in the variant.
#[derive(Debug, Default)]
pub(super) struct Starter {
    /// A time in it counts back from the join.
    pub(super) fetch: FetchFrom,
    /// The posts that each host had when the node joined.
    pub(super) at_join: BTreeMap<usize, Posts>,
    pub(super) readers: Option<StartReaders>,
}

impl World<'_> {
    pub(super) fn draw_starts(&mut self) -> Scenario {
        use Action::*;
        let mut scenario = Scenario {
            spread: Some(Posts::new()),
            ..Scenario::default()
        };
        for node in OWNER..MEMBERS.end {
            let (home, mut retention) = (scenario.home(node), Retention::GROUP);
            match self.rng.below(6) {
                0 => retention.entries = self.between(14, 40),
                1 => retention.bytes = self.between(6_000, 14_000),
                2 => retention.age_ms = self.between(60_000, 120_000),
                _ => {}
            }
            home.retention = Some(retention);
            home.starter.fetch = match self.rng.below(8) {
                _ if !MEMBERS.contains(&node) => FetchFrom::All,
                0 | 1 => FetchFrom::Now,
                2 => FetchFrom::Since(self.between(1_000, 20_000)),
                3 => FetchFrom::Last(self.between(1, 8)),
                4 => FetchFrom::Retained,
                5 => FetchFrom::Nothing,
                _ => FetchFrom::All,
            };
        }
        let mut script = vec![Found, Post(OWNER, 8)];
        for member in MEMBERS {
            script.extend([Invite(member), Post(OWNER, 3), Post(member, 3)]);
        }
        let (at, is_member) = (1 + self.any_of(script.len()), self.permille(500));
        script.insert(at, AddHost { is_member });
        for host in [OWNER, HOST] {
            script.extend(self.permille(400).then_some(KeepLatest(host)));
        }
        script.push(BackUp);
        for _ in 0..4 {
            let (member, for_ms) = (
                MEMBERS.start + self.any_of(MEMBERS.len()),
                self.between(40_000, 70_000),
            );
            script.push(match self.rng.below(5) {
                0 | 1 => Isolate(member, for_ms),
                2 | 3 => Stop(member, for_ms),
                _ => Reinstall(member),
            });
            script.extend([
                Post(member, 2),
                Post(self.any_of(MEMBERS.end), 20),
                Post(OWNER, 1),
                Wait(5_000),
            ]);
            match self.rng.below(5) {
                0 | 1 => script.extend(self.draw_restore()),
                2 => script.push(Stop(HOST, for_ms)),
                _ => script.push(Stop(OWNER, for_ms)),
            }
            script.extend([
                Wait(1_000),
                Post(OWNER, 1),
                Wait(self.between(5_000, 25_000)),
            ]);
        }
        scenario.script = script.into();
        scenario
    }

    pub(super) fn keep_latest(&mut self, node: usize) -> Option<()> {
        let (group, now) = (
            self.turnover.as_ref()?.ticket.as_ref()?.group,
            self.now_at(node),
        );
        self.groups_of(node)?.view_of(group).ok()?;
        let (worker, mut retention) = (
            self.running(node)?.groups.as_mut()?,
            GroupRetention::default(),
        );
        retention.keep_latest = true;
        let id = worker.expect(GroupRequest::Turnover(Vec::new()));
        worker
            .machine
            .groups
            .set_group_retention(id, group, retention, now);
        self.schedule_group_round(node);
        Some(())
    }

    pub(super) fn join_part(&mut self, node: usize, ticket: GroupTicket) -> Option<()> {
        self.is_dated_right(node).then_some(())?;
        let (now, scenario) = (self.now_at(node), self.turnover.as_mut()?);
        let at_join = [OWNER, HOST].map(|host| (host, scenario.home(host).had.clone()));
        let starter = &mut scenario.home(node).starter;
        starter.at_join = at_join.into();
        let fetch = match starter.fetch {
            FetchFrom::Since(ago_ms) => FetchFrom::Since(now.wall_ms - ago_ms),
            fetch => fetch,
        };
        self.note_fault("turnover", || format!("node {node} joins with {fetch:?}"));
        let worker = self.running(node)?.groups.as_mut()?;
        let id = worker.expect(GroupRequest::Turnover(Vec::new()));
        worker
            .machine
            .groups
            .join_from(id, ticket, None, fetch, now);
        self.schedule_group_round(node);
        Some(())
    }

    /// A node's two readers begin some time after its first sync, and then read what is new.
    pub(super) fn follow_starts(&mut self, node: usize) -> Option<()> {
        let scenario = self
            .turnover
            .as_mut()
            .filter(|scenario| scenario.spread.is_some())?;
        let readers = scenario.home(node).starter.readers.take();
        let mut readers = readers.or_else(|| self.begin_readers(node))?;
        for page in self
            .read_pages(node, readers.from_now.cursor.clone())
            .unwrap_or_default()
        {
            self.judge_turnover(readers.read_from_now(&page));
        }
        for page in self
            .read_pages(node, readers.from_last.cursor.clone())
            .unwrap_or_default()
        {
            self.judge_turnover(readers.read_from_last(&page, &self.turnover.as_ref()?.checker));
        }
        self.turnover.as_mut()?.home(node).starter.readers = Some(readers);
        Some(())
    }

    fn begin_readers(&mut self, node: usize) -> Option<StartReaders> {
        let group = self.turnover.as_ref()?.ticket.as_ref()?.group;
        let view = self.groups_of(node)?.view_of(group).ok()?;
        let has_synced = view
            .courses
            .iter()
            .any(|course| course.settled_ms.is_some());
        (view.member && has_synced && self.is_dated_right(node) && self.permille(100))
            .then_some(())?;
        self.note_fault("turnover", || format!("the readers of node {node} begin"));
        let scenario = self.turnover.as_ref()?;
        let home = scenario.nodes.get(&node)?;
        let at_hosts = scenario
            .hosts
            .iter()
            .map(|host| home.starter.at_join.get(host).cloned().unwrap_or_default());
        let history = &at_hosts.reduce(|one, other| &one & &other)? | &home.had;
        Some(StartReaders::new(
            node,
            self.now_ms,
            history,
            scenario.spread.as_ref()? | &home.had,
        ))
    }

    /// Compares what a node has and has read with what its host has.
    pub(super) fn check_starts(&mut self, node: usize) -> Option<Verdict> {
        let scenario = self
            .turnover
            .as_ref()
            .filter(|scenario| scenario.spread.is_some())?;
        let (group, other_host) = (
            scenario.ticket.as_ref()?.group,
            scenario.hosts.iter().copied().find(|host| *host != node),
        );
        let primary = self.groups_of(node)?.view_of(group).ok()?.asks;
        let host = primary
            .and_then(|did| self.by_did.get(&did).copied())
            .or(other_host)?;
        let (own, host) = (self.holdings(node)?, self.holdings(host)?);
        let Scenario { checker, nodes, .. } = self.turnover.as_ref()?;
        let readers = nodes.get(&node)?.starter.readers.as_ref();
        let has_read = readers.map_or(Ok(()), |readers| {
            readers.have_read_all(&own, &host, checker)
        });
        Some(checker.has_regained(&own, &host).and(has_read))
    }

    fn holdings(&mut self, node: usize) -> Option<Holdings> {
        let scenario = self.turnover.as_ref()?;
        // A host that stops during a commit never reports the posts in it.
        let (log, mut had) = (
            scenario.log()?,
            scenario.spread.as_ref()? | &scenario.nodes.get(&node)?.had,
        );
        let logs = self.groups_of(node)?.logs();
        let posts = usize::try_from(logs.size(&log).ok()?.0).ok()?;
        let stored = BTreeSet::from_iter(
            logs.store()
                .entries(&log, 0, posts)
                .ok()?
                .iter()
                .map(|entry| entry.id),
        );
        had.retain(|id| logs.has_seen(&log, id).is_ok_and(|has_seen| has_seen));
        Some(Holdings {
            node,
            had: &had | &stored,
            stored,
        })
    }
}
