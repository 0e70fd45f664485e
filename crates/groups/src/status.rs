//! What stands between a group's posts and their readers: unsent and held posts, gaps, and a removal.

use overlane_core::Did;
use overlane_core::group::GroupId;
use overlane_logs::{LogId, LogStore, LogsError};

use super::{FetchFrom, Gap, GroupRetention, Groups, GroupsError, Now, Unshared};

/// The entries that one read examines when unsent posts are counted.
const COUNTED_PER_READ: usize = 1_024;

/// The problems of one group on this node.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct GroupStatus {
    /// The group.
    pub group: GroupId,
    /// Its local name.
    pub name: String,
    /// This node's posts that no host has confirmed.
    pub unsent: usize,
    /// Since when posts have been unsent without a completed sync, in Unix milliseconds.
    pub unsent_since_ms: Option<u64>,
    /// This node's posts that are on record as refused.
    pub refused: usize,
    /// The refused posts whose bodies were dropped to make room for later ones.
    pub refused_dropped: u64,
    /// Whether the group is at its default size limit here, or this node's unsent posts wait because it is at its host.
    pub at_limit: bool,
    /// Whether the group's owner or the private overlay has removed this node. Its posts then fail.
    pub removed: bool,
    /// Stored posts that cannot be read until an earlier post of their author arrives.
    pub held: u64,
    /// When the longest of those waits began, in Unix milliseconds.
    pub held_since_ms: Option<u64>,
    /// The latest gaps that were skipped, oldest first.
    pub gaps: Vec<Gap>,
    /// The accounts that have written posts with a place in their order.
    pub authors: Vec<Did>,
    /// Since when a reader has been waiting for the key of a post, in Unix milliseconds.
    pub key_awaited_since_ms: Option<u64>,
    /// Whether the node takes no posts for now, because its disk is nearly full.
    pub no_room: bool,
    /// Which posts this node fetches.
    pub fetch: FetchFrom,
    /// This node's retention for the group.
    pub retention: GroupRetention,
    /// Whether each member's last post is spared from expiry, by this node's setting or by its host's.
    pub keeps_latest: bool,
    /// About how many posts exceed the limits, and have yet to be evicted.
    pub excess: u64,
    /// The accounts that were removed or have left, and are no members now.
    pub former_members: Vec<Did>,
    /// A host that does not say whether it has had the posts that this node wrote and evicted. Until it does, their
    /// loss cannot be reported.
    pub audit_awaits: Option<Did>,
    /// Whether every host was removed from this node's private overlay. Posts and joins then fail.
    pub hosts_removed: bool,
    /// At a host: the posts and changes that no other host has confirmed.
    pub unshared: Option<Unshared>,
}

impl GroupStatus {
    /// Checks that the group still has a host in this node's private overlay.
    ///
    /// # Errors
    /// [`GroupsError::HostsRemoved`]
    pub fn check_hosts(&self) -> Result<(), GroupsError> {
        if self.hosts_removed {
            let name = Some(self.name.clone());
            return Err(GroupsError::HostsRemoved { name });
        }
        Ok(())
    }
}

/// The count of a member's unconfirmed posts within a range of its log.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Unconfirmed {
    from: u64,
    to: u64,
    posts: usize,
}

impl Groups {
    /// The status of every group.
    ///
    /// # Errors
    /// The store fails.
    pub fn statuses(&mut self, now: Now) -> Result<Vec<GroupStatus>, GroupsError> {
        self.note(now);
        let logs: Vec<_> = self.groups.keys().copied().collect();
        logs.iter().map(|log| self.status(log, now)).collect()
    }

    /// The status of one group.
    ///
    /// # Errors
    /// The group is unknown, or the store fails.
    pub fn status_of(&mut self, group: GroupId, now: Now) -> Result<GroupStatus, GroupsError> {
        self.note(now);
        self.check_open()?;
        self.status(&LogId::group(group), now)
    }

    fn status(&mut self, log: &LogId, now: Now) -> Result<GroupStatus, GroupsError> {
        let group = GroupId(log.0);
        let (excess, keeps_latest) = (self.excess(log, now)?, self.keeps_latest(log));
        let (unsent, refused) = (self.unsent(log)?, self.read_refused(log)?.len());
        let refused_dropped = self.dropped_refusals(log)?;
        let at_limit = self.logs.is_at_limit(log);
        let at_limit = self.check(at_limit)?;
        let known = self.groups.get(log);
        let known = known.ok_or(GroupsError::NotKnown { group })?;
        let (held, waited_ms) = known.order.held(self.logs.stamp_ms(now.wall_ms));
        Ok(GroupStatus {
            group,
            name: known.row.name.clone(),
            unsent,
            unsent_since_ms: Some(known.order.unsent_since_ms)
                .filter(|since_ms| unsent > 0 && *since_ms > 0),
            refused,
            refused_dropped,
            at_limit: at_limit && (unsent > 0 || known.is_host(&self.did)),
            removed: self.check_standing(group).is_err(),
            held,
            held_since_ms: waited_ms.map(|waited_ms| now.wall_ms.saturating_sub(waited_ms)),
            gaps: known.order.gaps().to_vec(),
            authors: known.order.authors(),
            key_awaited_since_ms: known.keyring.search.awaited_since_ms(now),
            no_room: !self.logs.has_room(),
            fetch: known.part.from,
            retention: known.retention,
            keeps_latest,
            excess,
            hosts_removed: self.are_all_excluded(known.hosts()),
            unshared: known.unshared(&self.did, now),
            former_members: known.histories.merged.removals().into_keys().collect(),
            audit_awaits: known
                .audit
                .silent_host
                .filter(|host| known.is_host(host) && !known.is_host(&self.did)),
        })
    }

    /// This node's posts that no host has confirmed. After a failover they are in the log, and not
    /// in its outbox. Each entry of the log is examined once.
    pub(super) fn unsent(&mut self, log: &LogId) -> Result<usize, GroupsError> {
        let waiting = self.logs.waiting(log);
        let waiting = self.check(waiting)?;
        if !self.is_unconfirmed(log, u64::MAX) {
            return Ok(waiting);
        }
        let Some(group) = self.groups.get(log) else {
            return Ok(waiting);
        };
        let (from, mut count) = (group.complete_to, group.unconfirmed.unwrap_or_default());
        if count.from != from {
            count = Unconfirmed {
                from,
                to: from,
                posts: 0,
            };
        }
        // Own posts that came back from a host were stored under another slot.
        let own = self.own();
        loop {
            let entries = self.logs.store().entries(log, count.to, COUNTED_PER_READ);
            let entries = self.check(entries.map_err(LogsError::Store))?;
            let Some(last) = entries.last() else {
                break;
            };
            count.to = last.seq.saturating_add(1);
            count.posts += entries
                .iter()
                .filter(|entry| (entry.author, entry.slot) == (own.account, own.slot))
                .count();
        }
        if let Some(group) = self.groups.get_mut(log) {
            group.unconfirmed = Some(count);
        }
        Ok(waiting + count.posts)
    }

    /// Takes an own entry that the next commit replaces out of that count. A table may have too many to count again.
    pub(super) fn uncount_unsent(&mut self, log: &LogId, entry: &overlane_logs::Entry) {
        if entry.slot == self.own().slot
            && let Some(count) = self
                .groups
                .get_mut(log)
                .and_then(|group| group.unconfirmed.as_mut())
            && (count.from..count.to).contains(&entry.seq)
        {
            count.posts = count.posts.saturating_sub(1);
        }
    }

    /// Checks that a group which this node has still has a host in its private overlay. Nothing is stored about that,
    /// so a host's readmission revives the group.
    ///
    /// # Errors
    /// [`GroupsError::HostsRemoved`]
    pub fn check_hosts(&self, group: GroupId) -> Result<(), GroupsError> {
        if let Some(known) = self.groups.get(&LogId::group(group))
            && self.are_all_excluded(known.hosts())
        {
            let name = Some(known.row.name.clone());
            return Err(GroupsError::HostsRemoved { name });
        }
        Ok(())
    }

    pub(super) fn are_all_excluded(&self, hosts: &[Did]) -> bool {
        !hosts.is_empty() && hosts.iter().all(|host| self.excluded.contains(host))
    }
}
