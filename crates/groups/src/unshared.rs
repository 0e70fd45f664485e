//! Remembers the posts and roster changes that only this host has.
//!
//! Invariant: a post or a change enters the record in the transaction that stores it, and leaves it only on evidence
//! that another node has it. All releases give this evidence:
//!
//! | Pending | Evidence |
//! |---|---|
//! | A post | A sync that this node began has settled with another host |
//! | A post of the only host | A member has requested it. Members acknowledge nothing |
//! | A roster | Another host names its revision in a greeting, or in the answer to one |
//! | A roster that removes the last other host | That host or a member names its revision |
//!
//! The only host's other rosters are never pending, because no other node serves the group.

use overlane_core::Did;
use overlane_core::group::{GROUP_HOSTS_MAX, Roster};
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::wire::cbor::{record, to_vec};
use overlane_logs::{Entry, Event, Frame, LogId, LogStore, LogsError, Peer, is_evicted};
use overlane_recon::Report;

use super::history::roles;
use super::rows::{UNSHARED_ROWS, key};
use super::state::{Group, Stage};
use super::wire::WireMessage;
use super::{EVERY_MS, Groups, GroupsError, HISTORY_ACCOUNTS_MAX, Now};

const ROW_VERSION: u8 = 1;

/// The entries that one read examines when the pending posts are counted again.
const COUNTED_PER_READ: usize = 1_024;

/// A confirming sync waits until the other host has been quiet for this many of its shortest pauses between syncs,
/// which is 2 s for all but very large logs. That host usually fetches the posts meanwhile, so none travels twice.
const CONFIRM_PAUSES: u64 = 20;

/// A stop sends up to this many posts without waiting for the other host to fetch them.
const SENT_AT_ONCE_MAX: u64 = 16;

/// Posts are stuck after this long if every other host fails its syncs, in milliseconds.
const STUCK_OFFLINE_MS: u64 = 30_000;

/// Anything is stuck after this long without a confirmation, in milliseconds.
const STUCK_MS: u64 = 3 * EVERY_MS;

/// The posts and changes of a group that this host has, and that no other host has confirmed.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct Unshared {
    /// This node's own posts. If it is the only host, those that no member has fetched.
    pub posts: u64,
    /// The posts that it has accepted from members.
    pub member_posts: u64,
    /// Whether there is a change of the roster, such as an invitation or a removal.
    pub roster: bool,
    /// The accounts that those changes remove. The other hosts still give them new posts.
    pub removals: Vec<Did>,
    /// Whether the other hosts are failing, or have confirmed nothing for minutes.
    pub is_stuck: bool,
}

record! {
    /// `[1, since_ms, from, own posts, member posts, has roster, [removed account, …], [removed host, …]]`.
    #[derive(Debug, Clone, Default, PartialEq, Eq)]
    pub struct Pending: [ROW_VERSION] else "unshared changes: version" {
        /// When something was last confirmed, or else when the record began, in Unix milliseconds.
        since_ms: u64,
        /// The counted posts are at this place in the log or later.
        from: u64,
        own_posts: u64,
        member_posts: u64,
        has_roster: bool,
        /// Oldest first, and at most [`HISTORY_ACCOUNTS_MAX`].
        removals: Vec<Did> [max HISTORY_ACCOUNTS_MAX],
        /// The hosts among them that have yet to learn of it, and so still serve their followers.
        removed_hosts: Vec<Did> [max GROUP_HOSTS_MAX],
    }
}

impl Pending {
    fn posts(&self) -> u64 {
        self.own_posts.saturating_add(self.member_posts)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.posts() == 0 && !self.has_roster
    }

    pub(super) fn has_roster(&self) -> bool {
        self.has_roster
    }

    pub(super) fn removed_hosts(&self) -> &[Did] {
        &self.removed_hosts
    }

    /// The count that an entry belongs to, if any. Posts that came from a host are stored under another slot.
    fn count_of(&mut self, entry: &Entry, own: Peer, has_other_host: bool) -> Option<&mut u64> {
        if entry.slot != own.slot || entry.seq < self.from {
            None
        } else if entry.author == own.account {
            Some(&mut self.own_posts)
        } else {
            has_other_host.then_some(&mut self.member_posts)
        }
    }

    fn clear_roster(&mut self) {
        self.has_roster = false;
        self.removals.clear();
        self.removed_hosts.clear();
    }
}

fn push_bounded(accounts: &mut Vec<Did>, account: Did, bound: usize) {
    accounts.retain(|known| *known != account);
    if accounts.len() >= bound {
        accounts.remove(0);
    }
    accounts.push(account);
}

impl Group {
    /// Whether this node shares the hosting with another.
    pub(super) fn has_other_host(&self, own: &Did) -> bool {
        self.is_host(own) && self.hosts().len() > 1
    }

    /// When a sync should ask this host to confirm the latest posts, on the monotonic clock.
    pub(super) fn confirm_due_ms(&self, host: &Did, is_draining: bool) -> Option<u64> {
        let sync = self.syncs.get(host)?;
        if sync.stage != Stage::Idle || sync.failures > 0 {
            return None;
        }
        let due_ms = sync.confirm_ms?;
        let is_fetching = self.unfetched.awaits(*host).is_some();
        if is_draining && (self.pending.posts() <= SENT_AT_ONCE_MAX || !is_fetching) {
            return Some(0);
        }
        Some(due_ms)
    }

    pub(super) fn unshared(&self, own: &Did, now: Now) -> Option<Unshared> {
        let pending = &self.pending;
        let has_other_host = self.has_other_host(own);
        let has_readers = has_other_host || self.quiet.followers().next().is_some();
        let posts = if has_readers { pending.own_posts } else { 0 };
        if self.is_removed || (posts == 0 && pending.member_posts == 0 && !pending.has_roster) {
            return None;
        }
        let waited_ms = now.wall_ms.saturating_sub(pending.since_ms);
        let is_cut_off = has_other_host && self.syncs.values().all(|sync| sync.failures > 0);
        // The only host's posts merely wait for their readers.
        let is_overdue = (has_other_host || pending.has_roster) && waited_ms >= STUCK_MS;
        let is_urgent = !pending.removals.is_empty() || waited_ms >= STUCK_OFFLINE_MS;
        Some(Unshared {
            posts,
            member_posts: pending.member_posts,
            roster: pending.has_roster,
            removals: pending.removals.clone(),
            is_stuck: is_overdue || (is_cut_off && is_urgent),
        })
    }
}

impl Groups {
    /// Counts the posts that the next transaction stores or evicts, as a part of that transaction.
    pub(super) fn record_staged_posts(&mut self, now: Now) {
        let own = self.own();
        let mut changed = OrderedSet::new();
        let mut grown = OrderedSet::new();
        for event in self.logs.staged() {
            let (Event::Kept { log, entry } | Event::LetGo { log, entry, .. }) = event else {
                continue;
            };
            let Some(group) = self.groups.get_mut(log) else {
                continue;
            };
            let is_kept = matches!(event, Event::Kept { .. });
            if is_kept && group.pending.posts() == 0 {
                let has_others = group.roster.as_ref().is_some_and(|roster| {
                    roles(roster.subject()).any(|(account, _)| account != own.account)
                });
                if !has_others || !group.is_host(&own.account) {
                    continue;
                }
                group.pending.from = entry.seq;
                if group.pending.is_empty() {
                    group.pending.since_ms = now.wall_ms;
                }
            }
            let has_other_host = group.has_other_host(&own.account);
            let Some(count) = group.pending.count_of(entry, own, has_other_host) else {
                continue;
            };
            if is_kept {
                *count += 1;
                grown.insert(*log);
                changed.insert(*log);
            } else if *count > 0 {
                *count -= 1;
                changed.insert(*log);
            }
        }
        for log in grown {
            self.schedule_confirmation(log, now);
        }
        for log in changed {
            self.store_pending(log);
        }
    }

    fn schedule_confirmation(&mut self, log: LogId, now: Now) -> Option<()> {
        for host in Vec::from_iter(self.groups.get(&log)?.syncs.keys().copied()) {
            let pause_ms = CONFIRM_PAUSES * self.news_pause_ms(&log, &host);
            let sync = self.sync(&log, &host)?;
            sync.confirm_ms = Some(now.steady_ms + pause_ms);
            // A steady stream of posts keeps postponing that, and a leaf may not poll.
            sync.due_ms = sync.due_ms.min(now.steady_ms + EVERY_MS);
        }
        Some(())
    }

    /// A frame shows that another host is online, and still fetching.
    pub(super) fn note_host_fetching(&mut self, log: LogId, host: Did, now: Now) -> Option<()> {
        if self.groups.get(&log)?.pending.posts() == 0 {
            return None;
        }
        let quiet_ms = now.steady_ms + CONFIRM_PAUSES * self.news_pause_ms(&log, &host);
        let sync = self.sync(&log, &host)?;
        if sync.failures > 0 {
            // It has just joined or returned, so the rest of the backoff would only prolong a stale report.
            sync.due_ms = sync.due_ms.min(quiet_ms);
        }
        *sync.confirm_ms.as_mut()? = quiet_ms;
        Some(())
    }

    pub(super) fn confirmations_due_ms(&self) -> Option<u64> {
        let is_draining = self.draining.is_some();
        let due = self.groups.values().flat_map(|group| {
            let hosts = group.syncs.keys();
            hosts.filter_map(move |host| group.confirm_due_ms(host, is_draining))
        });
        due.min()
    }

    /// A sync with another host has settled, so that host has every post that it covered and did not refuse.
    pub(super) fn confirm_posts(&mut self, log: LogId, host: Did, report: &Report) -> Option<()> {
        let group = self.groups.get(&log)?;
        if group.pending.posts() == 0 || !group.is_host(&host) {
            return None;
        }
        let from = group.pending.from;
        let mut to = group.syncs.get(&host)?.covers_below;
        // An evicted post did arrive.
        let refusals = report.refused_by_peer.iter();
        for refused in refusals.filter(|refused| !is_evicted(&refused.why)) {
            let entry = self.logs.entry_of(&log, &refused.id);
            let entry = self.check(entry).ok()?;
            if let Some(entry) = entry.filter(|entry| entry.seq >= from) {
                to = to.min(entry.seq);
            }
        }
        self.share_below(log, to)
    }

    /// The only host is about to send these frames to a member.
    pub(super) fn note_pushes(&mut self, frames: &[Vec<u8>]) {
        // A stopping host gets better evidence: the member's next greeting.
        if self.draining.is_some() {
            return;
        }
        let mut last_pushes = OrderedMap::new();
        for frame in frames {
            if let Ok(Frame::Push { log, seq, .. }) = Frame::from_bytes(frame) {
                last_pushes.insert(log, seq);
            }
        }
        for (log, seq) in last_pushes {
            self.note_fetched(log, seq.saturating_add(1));
        }
    }

    /// A member has fetched the posts below this place in the log. That counts only at the only host.
    pub(super) fn note_fetched(&mut self, log: LogId, to: u64) -> Option<()> {
        if self.groups.get(&log)?.has_other_host(&self.did) {
            return None;
        }
        self.share_below(log, to)
    }

    fn share_below(&mut self, log: LogId, to: u64) -> Option<()> {
        let pending = &self.groups.get(&log)?.pending;
        if pending.posts() == 0 {
            return None;
        }
        let mut pending = pending.clone();
        let end = self.logs.next_seq(&log);
        if to >= self.check(end).ok()? {
            pending.own_posts = 0;
            pending.member_posts = 0;
        } else if to > pending.from {
            // Only the confirmed posts are read, so a long catch-up reads each entry once.
            self.count_posts(&log, &mut pending, to, u64::saturating_sub)
                .ok()?;
        } else {
            return None;
        }
        pending.from = to;
        pending.since_ms = self.last.wall_ms;
        self.groups.get_mut(&log)?.pending = pending;
        self.store_pending(log)
    }

    /// Applies `change` to a count for each committed post from the record's start and below `to`.
    fn count_posts(
        &mut self,
        log: &LogId,
        pending: &mut Pending,
        to: u64,
        change: fn(u64, u64) -> u64,
    ) -> Result<(), GroupsError> {
        let own = self.own();
        let group = self.groups.get(log);
        let has_other_host = group.is_some_and(|group| group.has_other_host(&own.account));
        let mut from = pending.from;
        while from < to {
            let most = (to - from).min(COUNTED_PER_READ as u64) as usize;
            let entries = self.logs.store().entries(log, from, most);
            let entries = self.check(entries.map_err(LogsError::Store))?;
            from = entries.last().map_or(to, |last| last.seq.saturating_add(1));
            for entry in entries.iter().filter(|entry| entry.seq < to) {
                if let Some(count) = pending.count_of(entry, own, has_other_host) {
                    *count = change(*count, 1);
                }
            }
        }
        Ok(())
    }

    /// Follows a roster that has just been installed, in the same transaction.
    pub(super) fn record_roster(&mut self, log: LogId, previous: Option<&Roster>) -> Option<()> {
        let own = self.did;
        let group = self.groups.get(&log)?;
        let current = group.roster.as_ref()?.subject();
        let previous = previous.map(Roster::subject);
        let listed: Vec<_> = roles(current).collect();
        let was_listed: Vec<_> = previous.into_iter().flat_map(roles).collect();
        let was_alone = previous.is_some_and(|previous| previous.hosts() == [own]);
        let has_other_host = group.has_other_host(&own);
        let mut pending = group.pending.clone();
        if pending.is_empty() {
            pending.since_ms = self.last.wall_ms;
        }
        let is_listed = |account: &Did| group.has(account) || group.is_host(account);
        pending.removals.retain(|account| !is_listed(account));
        pending.removed_hosts.retain(|host| !group.is_host(host));
        // A renewal changes only the dates.
        let has_changed = listed != was_listed
            || previous.is_none_or(|previous| previous.epoch() != current.epoch());
        if group.row.owner == own && has_changed {
            pending.has_roster = true;
            for (account, _) in was_listed.iter().filter(|(account, _)| !is_listed(account)) {
                push_bounded(&mut pending.removals, *account, HISTORY_ACCOUNTS_MAX);
                if previous.is_some_and(|previous| previous.hosts().contains(account)) {
                    push_bounded(&mut pending.removed_hosts, *account, GROUP_HOSTS_MAX);
                }
            }
        }
        // A host that was removed from the overlay serves nobody.
        pending
            .removed_hosts
            .retain(|host| !self.excluded.contains(host));
        if !group.is_host(&own) || group.others() == 0 {
            pending = Pending::default();
        } else if !has_other_host {
            pending.member_posts = 0;
            if pending.removed_hosts.is_empty() {
                pending.clear_roster();
            }
        } else if was_alone {
            // The first other host lacks the whole log.
            pending.from = 0;
            pending.own_posts = 0;
            self.count_posts(&log, &mut pending, u64::MAX, u64::saturating_add)
                .ok()?;
        }
        let group = self.groups.get_mut(&log)?;
        let was_empty = std::mem::replace(&mut group.pending, pending).is_empty();
        if was_empty && group.pending.is_empty() {
            return None;
        }
        self.store_pending(log)
    }

    /// Records a change that the roster's lists do not show: shared keys, or the removal of an unlisted account.
    pub(super) fn record_change(&mut self, log: LogId, removed: Option<Did>) -> Option<()> {
        let group = self.groups.get_mut(&log)?;
        if !group.has_other_host(&self.did) {
            return None;
        }
        if group.pending.is_empty() {
            group.pending.since_ms = self.last.wall_ms;
        }
        group.pending.has_roster = true;
        if let Some(account) = removed {
            push_bounded(&mut group.pending.removals, account, HISTORY_ACCOUNTS_MAX);
        }
        self.store_pending(log)
    }

    /// A node has named the revision of its roster.
    pub(super) fn note_revision(&mut self, log: LogId, from: Did, revision: u64) -> Option<()> {
        let group = self.groups.get_mut(&log)?;
        if !group.pending.has_roster || revision != group.revision() {
            return None;
        }
        // After a restore, the number may be that of a lost roster, until the two nodes have compared theirs.
        let is_witness = group.compared.contains(&from)
            && (group.is_host(&from) || (group.has(&from) && !group.has_other_host(&self.did)));
        if !is_witness {
            return self.note_host_retired(log, from);
        }
        group.pending.clear_roster();
        group.pending.since_ms = self.last.wall_ms;
        self.store_pending(log)
    }

    /// If this is a removed host, it has the current roster or no longer has the group.
    pub(super) fn note_host_retired(&mut self, log: LogId, host: Did) -> Option<()> {
        let group = self.groups.get_mut(&log)?;
        let hosts = &mut group.pending.removed_hosts;
        hosts.remove(hosts.iter().position(|removed| *removed == host)?);
        if hosts.is_empty() && !group.has_other_host(&self.did) {
            group.pending.clear_roster();
        }
        self.store_pending(log)
    }

    /// Sends the roster to the removed hosts, with which no sync runs. The answer to the greeting confirms it.
    pub(super) fn notify_removed_hosts(&mut self, log: LogId) -> Option<()> {
        let group = self.groups.get(&log)?;
        let greeting = WireMessage::Greet {
            log,
            revision: group.revision(),
            follows: false,
        };
        for host in group.pending.removed_hosts.clone() {
            self.send_roster(host, log);
            self.send(host, &greeting);
        }
        Some(())
    }

    fn store_pending(&mut self, log: LogId) -> Option<()> {
        let group = self.groups.get_mut(&log)?;
        if group.pending.posts() == 0 {
            for sync in group.syncs.values_mut() {
                sync.confirm_ms = None;
            }
        }
        let row = (!group.pending.is_empty()).then(|| to_vec(&group.pending));
        self.logs.put_row(key(UNSHARED_ROWS, &log, &[]), row);
        Some(())
    }
}
