//! Reads after a cursor, and counts what lies ahead of one.
//!
//! Invariant: from its first use on, a cursor counts every post that is evicted before it is read.

use overlane_core::group::GroupId;
use overlane_logs::{AnyError, AnyLogs, LogId, LogStore, LogsError};
use overlane_recon::Storage;

use super::cursor::UNRESOLVED;
use super::numbers::{JUMP_MIN, missed_between};
use super::start::{Kind, Start};
use super::{AuthorStart, CursorPage, GroupCursor, Run};
use crate::read::StoredPage;
use crate::state::Group;
use crate::{Groups, GroupsError, Now, PAGE_MAX};

/// The most posts in a page of latest values. Even the largest then fit in an ordinary page.
const LATEST_PER_PAGE: usize = 64;

/// The posts that a reader has yet to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct Backlog {
    /// The number from which only future posts are read.
    pub end: u64,
    /// The readable posts from the reader's position on.
    pub posts: u64,
    /// The posts from there on that were evicted. The reads that pass them report them too.
    pub missed: u64,
}

impl Group {
    /// Where the log stores the last post of each current member, in ascending order.
    pub(crate) fn latest_seqs(&self) -> Vec<u64> {
        let members = self.order.authors.iter().filter(|(did, _)| self.has(did));
        let mut seqs: Vec<_> = members.map(|(_, author)| author.latest.seq).collect();
        seqs.sort_unstable();
        seqs
    }
}

impl Groups {
    /// Reads up to `most` posts after a cursor. A page can be empty although more posts follow.
    ///
    /// # Errors
    /// The group is unknown or not the cursor's, or the store fails.
    pub fn read_after(
        &mut self,
        group: GroupId,
        cursor: GroupCursor,
        most: usize,
        now: Now,
    ) -> Result<CursorPage, GroupsError> {
        let mut read = self.begin_page(group, cursor, now)?;
        if read.cursor.next < read.cursor.latest_below {
            self.read_latest(group, &mut read, most, now)?;
            return Ok(read);
        }
        let StoredPage { page, nonces } = self.page(group, read.cursor.next, most, true, now)?;
        read.has_more = page.next.is_some();
        read.is_current = page.is_current;
        if page.posts.is_empty() && read.cursor.next > 0 && !read.is_renumbered {
            let Backlog { end, posts, missed } = self.backlog(group, read.cursor.next, now)?;
            if posts == 0 && missed > 0 {
                read.cursor.next = end;
                read.count_missed(missed);
            }
        }
        for (post, nonce) in page.posts.into_iter().zip(nonces) {
            let from = read.cursor.next;
            if from > 0 && post.seq.saturating_sub(from) >= JUMP_MIN / 2 {
                // The numbers alone do not show how many posts were evicted around a jump.
                let ahead = self.backlog(group, from, now)?.missed;
                let beyond = self.backlog(group, post.seq, now)?.missed;
                read.count_missed(ahead.saturating_sub(beyond));
                read.note_jump();
            }
            read.pass(post, nonce, &self.number_up_to(group, 0, now)?.order);
        }
        Ok(read)
    }

    /// Fixes where a new cursor starts, as its first read does, so that evictions from now on count as missed. A
    /// member can do that once it has completed a sync, and returns the cursor unchanged before.
    ///
    /// # Errors
    /// As for [`read_after`](Self::read_after).
    pub fn pin_cursor(
        &mut self,
        group: GroupId,
        cursor: GroupCursor,
        now: Now,
    ) -> Result<GroupCursor, GroupsError> {
        Ok(self.begin_page(group, cursor, now)?.cursor)
    }

    /// Counts the posts after a cursor, without reading them.
    ///
    /// # Errors
    /// As for [`read_after`](Self::read_after).
    pub fn backlog_after(
        &mut self,
        group: GroupId,
        cursor: &GroupCursor,
        now: Now,
    ) -> Result<Backlog, GroupsError> {
        let cursor = self.pin_cursor(group, cursor.clone(), now)?;
        let mut backlog = self.backlog(group, cursor.next.max(cursor.latest_below), now)?;
        backlog.posts += self.latest_numbers(group, &cursor)?.len() as u64;
        backlog.missed = backlog.missed.saturating_sub(cursor.absent);
        Ok(backlog)
    }

    /// Counts the posts from number `from` on, without reading them. None are missed from number 0.
    ///
    /// # Errors
    /// The group is unknown, or the store fails.
    pub fn backlog(&mut self, group: GroupId, from: u64, now: Now) -> Result<Backlog, GroupsError> {
        self.note(now);
        let log = LogId::group(group);
        let order = &self.number_up_to(group, u64::MAX, now)?.order;
        let (end, jumps) = (order.end(), order.numbers.jumps.clone());
        let (mut next, mut posts, mut missed) = (from, 0, 0);
        while let runs = self.runs_from(&log, next)?
            && !runs.is_empty()
        {
            let stored = count_stored(self.logs.store(), &log, &runs);
            let stored = self.check(stored.map_err(LogsError::Store))?;
            for run in runs {
                missed += missed_between(&jumps, next, run.number) + run.len;
                next = run.end();
            }
            (posts, missed) = (posts + stored, missed - stored);
        }
        missed += missed_between(&jumps, next, end);
        let missed = if from == 0 { 0 } else { missed };
        Ok(Backlog { end, posts, missed })
    }

    /// An empty page, whose cursor counts in this node's numbers.
    fn begin_page(
        &mut self,
        group: GroupId,
        mut cursor: GroupCursor,
        now: Now,
    ) -> Result<CursorPage, GroupsError> {
        self.note(now);
        if let Some(other) = cursor.group().filter(|other| *other != group) {
            return Err(GroupsError::NotKnown { group: other });
        }
        if let Some(Kind::Newest(posts)) = cursor.start.as_ref().map(|start| start.kind) {
            self.start_at_newest(group, &mut cursor, posts, now)?;
        }
        let (own, to) = (self.did, cursor.next.saturating_add(PAGE_MAX as u64));
        let known = self.number_up_to(group, to, now)?;
        let is_renumbered = cursor.align(group, own, &known.order);
        // Posts that its host evicted before a member's first sync were never there to be missed.
        let has_begun = known.is_host(&own) || known.complete_to > 0 || known.order.end() > 1;
        if cursor.next == 0 && has_begun {
            let end = self.number_up_to(group, u64::MAX, now)?.order.end();
            let log = LogId::group(group);
            let from = match cursor.start.as_ref().and_then(Start::since_ms) {
                Some(since_ms) => self.first_number_since(&log, since_ms, now)?.unwrap_or(end),
                None => 0,
            };
            let first = self.numbered_entries(&log, from, 1)?.pop();
            cursor.next = first.map_or(end, |(number, _)| number);
            match cursor.latest_below {
                UNRESOLVED => cursor.latest_below = end,
                _ => cursor.absent = self.backlog(group, cursor.next, now)?.missed,
            }
        }
        if cursor.start.is_none() && (1..UNRESOLVED).contains(&cursor.latest_below) {
            cursor.start = Some(self.start_at_last(group, &cursor, now)?);
        }
        cursor.start.take_if(|_| !self.keeps_starts());
        Ok(CursorPage {
            posts: Vec::new(),
            cursor,
            missed: 0,
            has_more: false,
            is_renumbered,
            is_current: self.check_standing(group).is_ok(),
        })
    }

    /// The lowest number that a post of this time or later can have, or `None` if there is no such post.
    fn first_number_since(
        &mut self,
        log: &LogId,
        since_ms: u64,
        now: Now,
    ) -> Result<Option<u64>, GroupsError> {
        let start = self.first_seq_since(log, since_ms, now);
        let Some(start) = self.check(start)? else {
            return Ok(None);
        };
        // A post that was held has a higher number than some that the log stores after it.
        let mut from = 0;
        while let runs = self.runs_from(log, from)?
            && let Some(end) = runs.last().map(Run::end)
        {
            let first = runs
                .iter()
                .find_map(|run| run.number_of(start.max(run.seq)));
            if first.is_some() {
                return Ok(first);
            }
            from = end;
        }
        Ok(None)
    }

    /// Puts a new cursor before this many of the last posts.
    fn start_at_newest(
        &mut self,
        group: GroupId,
        cursor: &mut GroupCursor,
        posts: u64,
        now: Now,
    ) -> Result<(), GroupsError> {
        let order = &self.number_up_to(group, u64::MAX, now)?.order;
        let mut start = Start::new(Kind::Now, now.wall_ms);
        cursor.next = order.end();
        if posts == 0 {
            start.is_exact = order.has_start;
            for AuthorStart { author, last } in
                self.newest_posts(&LogId::group(group))?.iter().rev()
            {
                start.set_floor(author, *last);
            }
        } else {
            let mut open = 1..cursor.next;
            while !open.is_empty() {
                let middle = open.start.midpoint(open.end);
                match self.backlog(group, middle, now)?.posts > posts {
                    true => open.start = middle + 1,
                    false => open.end = middle,
                }
            }
            cursor.next = open.start;
            cursor.absent = self.backlog(group, cursor.next, now)?.missed;
            let first = self
                .page(group, cursor.next, PAGE_MAX, false, now)?
                .page
                .posts;
            start = Start::new(
                Kind::Now,
                first
                    .iter()
                    .map(|post| post.written_ms)
                    .fold(now.wall_ms, u64::min),
            );
        }
        cursor.start = Some(start);
        Ok(())
    }

    /// The start of a reader of the last posts: just below each author's newest, which may be on another host only.
    fn start_at_last(
        &mut self,
        group: GroupId,
        cursor: &GroupCursor,
        now: Now,
    ) -> Result<Start, GroupsError> {
        let (log, mut start) = (LogId::group(group), Start::new(Kind::Last, now.wall_ms));
        let (newest, next_seq) = (self.newest_posts(&log)?, self.logs.next_seq(&log));
        let next_seq = self.check(next_seq)?;
        let order = &self.number_up_to(group, 0, now)?.order;
        // The newest posts may lie ahead of a cursor of an earlier release, or have no numbers yet.
        let is_behind =
            cursor.next.max(cursor.latest_below) < order.end() || order.scanned < next_seq;
        for AuthorStart { author, mut last } in newest.into_iter().rev() {
            last.position = match order
                .authors
                .get(&author)
                .filter(|known| is_behind || known.held > 0)
            {
                Some(known) => known.start.position(),
                None => last.position.saturating_sub(1),
            };
            start.set_floor(&author, last);
        }
        Ok(start)
    }

    /// Reads the members' last posts that precede the cursor's creation.
    fn read_latest(
        &mut self,
        group: GroupId,
        read: &mut CursorPage,
        most: usize,
        now: Now,
    ) -> Result<(), GroupsError> {
        if read.cursor.latest_below == UNRESOLVED {
            return Ok(());
        }
        for number in self.latest_numbers(group, &read.cursor)? {
            if read.posts.len() >= most.clamp(1, LATEST_PER_PAGE) {
                read.has_more = true;
                return Ok(());
            }
            let StoredPage {
                mut page,
                mut nonces,
            } = self.page(group, number, 1, true, now)?;
            // Its key may still arrive.
            let Some((post, nonce)) = page.posts.pop().zip(nonces.pop()) else {
                return Ok(());
            };
            read.cursor.next = number;
            read.pass(post, nonce, &self.number_up_to(group, 0, now)?.order);
        }
        read.cursor.next = read.cursor.latest_below;
        read.has_more =
            read.cursor.next < self.number_up_to(group, read.cursor.next, now)?.order.end();
        Ok(())
    }

    /// The numbers of the stored posts that [`read_latest`](Self::read_latest) has yet to read, in ascending order.
    fn latest_numbers(
        &mut self,
        group: GroupId,
        cursor: &GroupCursor,
    ) -> Result<Vec<u64>, GroupsError> {
        let log = LogId::group(group);
        let (mut numbers, mut from) = (Vec::new(), cursor.next);
        let known = self.groups.get(&log).filter(|_| from < cursor.latest_below);
        let seqs = known.map(Group::latest_seqs).unwrap_or_default();
        while from < cursor.latest_below
            && let runs = self.runs_from(&log, from)?
            && let Some(end) = runs.last().map(Run::end)
        {
            from = end;
            for run in runs {
                let within = seqs.iter().skip(seqs.partition_point(|seq| *seq < run.seq));
                for (number, seq) in within.map_while(|seq| Some((run.number_of(*seq)?, *seq))) {
                    let entry = self.logs.store().entry(&log, seq).map_err(LogsError::Store);
                    if self.check(entry)?.is_some() && number < cursor.latest_below {
                        numbers.push(number);
                    }
                }
            }
        }
        Ok(numbers)
    }
}

/// How many posts of these runs the log still stores.
fn count_stored(store: &mut AnyLogs, log: &LogId, runs: &[Run]) -> Result<u64, AnyError> {
    let mut index = store.index(log)?;
    let mut stored = 0;
    for run in runs {
        stored += index.position(run.seq.saturating_add(run.len))? - index.position(run.seq)?;
    }
    Ok(stored as u64)
}
