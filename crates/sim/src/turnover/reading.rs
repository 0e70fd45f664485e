//! The members' readers, and the end of a run, in which every member must read all that is due to it.

use std::collections::BTreeSet;

use overlane_peer::groups::{CursorPage, EVERY_MS, GroupCursor, PAGE_MAX, PostView};

use super::OWNER;
use crate::BrokenTurnover;
use crate::check::turnover::{NO_WAIT, TurnoverChecker, Verdict};
use crate::world::World;

/// How long the logs may take to converge. It outlasts a failover, the wait for a gap and that for a key.
const ENDS_WITHIN_MS: u64 = 8 * 60_000;

#[derive(Debug)]
pub(super) struct Ending {
    since_ms: u64,
    /// When the members post next.
    posts_ms: u64,
    is_over: bool,
}

impl World<'_> {
    /// A node's eager reader reads what is new, and its operator looks at the stalled one.
    pub(super) fn follow_turnover(&mut self, node: usize) -> Option<()> {
        self.turnover.as_ref()?.reads(node).then_some(())?;
        self.follow_starts(node);
        let (now, pins) = (
            self.now_at(node),
            !self.breaks_turnover(BrokenTurnover::SilentLoss),
        );
        let scenario = self.turnover.as_mut()?;
        let (group, log) = (scenario.ticket.as_ref()?.group, scenario.log()?);
        let is_paused = scenario.home(node).paused_until_ms > self.now_ms;
        let readers = scenario.checker.readers(node);
        let (mut eager, mut stalled) =
            (readers.eager.cursor.clone(), readers.stalled.cursor.clone());
        if eager.number() == 0 {
            eager = self.groups_of(node)?.pin_cursor(group, eager, now).ok()?;
            stalled = if pins { eager.clone() } else { stalled };
            let readers = self.turnover.as_mut()?.checker.readers(node);
            (readers.eager.cursor, readers.stalled.cursor) = (eager.clone(), stalled.clone());
        }
        if eager.number() == 0 || is_paused {
            return None;
        }
        for page in self.read_pages(node, eager)? {
            let verdict = self.turnover.as_mut()?.checker.read_eagerly(node, &page);
            self.judge_turnover(verdict);
        }
        for status in self.groups_of(node)?.statuses(now).ok()? {
            for gap in status.gaps {
                let checker = &mut self.turnover.as_mut()?.checker;
                checker.gap(node, gap.author, gap.skipped_ms, gap.missing);
            }
        }
        if self.turnover.as_ref()?.ending.is_some() || self.permille(900) {
            return None;
        }
        let read = self
            .turnover
            .as_mut()?
            .checker
            .readers(node)
            .eager
            .read
            .clone();
        let groups = self.groups_of(node)?;
        let missed = groups.backlog_after(group, &stalled, now).ok()?.missed;
        let evicted = read
            .iter()
            .filter(|id| matches!(groups.logs().entry_of(&log, id), Ok(None)));
        let verdict = TurnoverChecker::reports_at_once(node, missed, evicted.count() as u64);
        self.judge_turnover(verdict);
        Some(())
    }

    /// Reads as far as an in-order reader gets.
    pub(super) fn read_pages(
        &mut self,
        node: usize,
        mut cursor: GroupCursor,
    ) -> Option<Vec<CursorPage>> {
        let (group, now) = (
            self.turnover.as_ref()?.ticket.as_ref()?.group,
            self.now_at(node),
        );
        let groups = self.groups_of(node)?;
        let mut pages = Vec::new();
        while pages.last().is_none_or(|page: &CursorPage| page.has_more)
            && let Ok(page) = groups.read_after(group, cursor.clone(), PAGE_MAX, now)
        {
            cursor = page.cursor.clone();
            pages.push(page);
        }
        self.schedule_group_round(node);
        Some(pages)
    }

    /// After healing: says whether the run must go on until the members have read everything.
    pub(crate) fn turnover_continues(&mut self) -> bool {
        self.advance_turnover().is_some()
    }

    fn advance_turnover(&mut self) -> Option<()> {
        let (now_ms, scenario) = (self.now_ms, self.turnover.as_mut()?);
        let members = scenario.members.clone();
        let ending = scenario.ending.get_or_insert(Ending {
            since_ms: now_ms,
            posts_ms: now_ms,
            is_over: false,
        });
        let since_ms = Some(ending.since_ms).filter(|_| !ending.is_over)?;
        if ending.posts_ms <= now_ms {
            ending.posts_ms = now_ms + EVERY_MS;
            for node in &members {
                self.post_turnover(*node, 1);
            }
        }
        let verdict = self.check_turnover(&members, since_ms)?;
        if verdict.is_err() && now_ms < since_ms + ENDS_WITHIN_MS {
            return Some(());
        }
        self.judge_turnover(verdict);
        self.turnover.as_mut()?.ending.as_mut()?.is_over = true;
        Some(())
    }

    /// The first thing that the members have yet to do.
    fn check_turnover(&mut self, members: &BTreeSet<usize>, since_ms: u64) -> Option<Verdict> {
        let scenario = self.turnover.as_ref()?;
        for (reader, author) in members
            .iter()
            .flat_map(|reader| members.iter().map(move |author| (*reader, *author)))
        {
            if scenario.reads(reader) && !scenario.checker.has_heard(reader, author, since_ms) {
                let text = format!("the reader of node {reader} gets no new post of node {author}");
                return Some(Err((NO_WAIT, text)));
            }
        }
        let nodes: Vec<usize> = members
            .union(&scenario.hosts)
            .copied()
            .filter(|node| scenario.reads(*node))
            .collect();
        for node in nodes {
            let stopped = Err((
                NO_WAIT,
                format!("a reader of node {node} does not reach the end"),
            ));
            let verdict = self.check_log(node, members).unwrap_or(stopped);
            let verdict = verdict.and_then(|()| self.check_starts(node).unwrap_or(Ok(())));
            if verdict.is_err() {
                return Some(verdict);
            }
        }
        let scenario = self.turnover.as_ref()?;
        let [members, hosts] =
            [members, &scenario.hosts].map(|nodes| Vec::from_iter(nodes.iter().copied()));
        let group = scenario.ticket.as_ref()?.group;
        Some(self.false_loss(group, &members, &hosts).map_or(Ok(()), Err))
    }

    /// Reads a node's whole log. `None` if one of its readers stops before the end.
    fn check_log(&mut self, node: usize, members: &BTreeSet<usize>) -> Option<Verdict> {
        self.follow_turnover(node);
        let stalled = self
            .turnover
            .as_mut()?
            .checker
            .readers(node)
            .stalled
            .cursor
            .clone();
        for page in self.read_pages(node, stalled)? {
            let verdict = self.turnover.as_mut()?.checker.read_late(node, &page);
            self.judge_turnover(verdict);
        }
        let pages = self.read_pages(node, GroupCursor::default())?;
        let fresh = pages.last()?.cursor.clone();
        let log: Vec<PostView> = pages.into_iter().flat_map(|page| page.posts).collect();
        for post in &log {
            let verdict = self.turnover.as_mut()?.checker.saw(node, post);
            self.judge_turnover(verdict);
        }
        let (now, scenario) = (self.now_at(node), self.turnover.as_mut()?);
        let (group, readers) = (
            scenario.ticket.as_ref()?.group,
            scenario.checker.readers(node),
        );
        for cursor in [
            readers.eager.cursor.clone(),
            readers.stalled.cursor.clone(),
            fresh,
        ] {
            let backlog = self
                .groups_of(node)?
                .backlog_after(group, &cursor, now)
                .ok()?;
            (backlog.posts == 0).then_some(())?;
        }
        let is_reachable = |other: &usize| {
            *other == OWNER || !self.is_shut_out(*other, node) && !self.is_shut_out(node, *other)
        };
        let reachable = members.iter().copied().filter(is_reachable).collect();
        let scenario = self.turnover.as_mut()?;
        let (checker, had) = (&mut scenario.checker, &scenario.nodes.get(&node)?.had);
        Some(
            (checker.opens_its_posts(node, &log, &reachable))
                .and_then(|()| checker.keeps_the_newest(node, &log, had))
                .and_then(|()| checker.accounts_for_all(node)),
        )
    }
}
