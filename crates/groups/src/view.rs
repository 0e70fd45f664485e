//! Views and counters of groups.

use overlane_core::group::GroupId;
use overlane_logs::{LogId, Numbering};

use super::state::{HostSync, Stage};
use super::{CourseView, GroupTicket, GroupView, Groups, GroupsError, find_by_name};

/// Group event counts since the node started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct GroupCounters {
    /// Messages received.
    pub heard: u64,
    /// Malformed messages and frames.
    pub malformed: u64,
    /// Messages refused because their sender is on no roster.
    pub turned_away: u64,
    /// Outgoing messages dropped because their queue was full.
    pub not_said: u64,
    /// Posts stored.
    pub kept: u64,
    /// Posts evicted.
    pub let_go: u64,
    /// This node's posts that a host refused.
    pub posts_refused: u64,
    /// Switches to another host, after a failure, a renumbering or a user's request.
    pub went_over: u64,
    /// Completed syncs.
    pub settled: u64,
    /// Failed greetings and syncs.
    pub failed: u64,
    /// Rosters accepted.
    pub rosters: u64,
    /// Rosters refused.
    pub rosters_refused: u64,
    /// Requests for the rosters of earlier epochs.
    pub earlier_asked: u64,
    /// Earlier rosters received.
    pub earlier: u64,
    /// Earlier rosters sent.
    pub earlier_given: u64,
    /// Earlier rosters evicted.
    pub earlier_let_go: u64,
    /// Notifications of new posts sent to followers.
    pub news: u64,
}

/// A snapshot of the totals and counters of a node's groups.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct GroupNumbers {
    /// Groups.
    pub groups: usize,
    /// Requests that wait for other nodes.
    pub asks_waiting: usize,
    /// Nodes with queued outgoing messages.
    pub lines: usize,
    /// Syncs in progress.
    pub syncing: usize,
    /// Counts since the start.
    pub counters: GroupCounters,
    /// The log store's event counts.
    pub logs: overlane_logs::Counters,
}

impl GroupView {
    /// A ticket with which this node joins the group again.
    #[doc(hidden)]
    pub fn ticket(&self) -> GroupTicket {
        GroupTicket {
            network: self.network,
            group: self.group,
            owner: self.owner,
            revision: self.revision,
            hosts: self.hosts.clone(),
            name: self.name.clone(),
            url: None,
        }
    }
}

impl Groups {
    /// The current totals and counters.
    pub fn numbers(&self) -> GroupNumbers {
        GroupNumbers {
            groups: self.groups.len(),
            asks_waiting: self.waiting,
            lines: self.lines.len(),
            syncing: self.logs.syncing(),
            counters: self.counters,
            logs: self.logs.counters(),
        }
    }

    /// Counts since the start.
    pub fn counters(&self) -> GroupCounters {
        self.counters
    }

    /// The error, if the store has failed.
    pub fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// The group with this local name, in any case and Unicode normal form.
    pub fn find(&self, name: &str) -> Option<GroupId> {
        let groups = self.groups.iter();
        find_by_name(
            groups.map(|(log, group)| (group.row.name.as_str(), GroupId(log.0))),
            name,
        )
    }

    /// The view of one group.
    ///
    /// # Errors
    /// The group is unknown, or the store fails.
    pub fn view_of(&mut self, group: GroupId) -> Result<GroupView, GroupsError> {
        self.check_open()?;
        self.view(&LogId::group(group))
    }

    pub(super) fn view(&mut self, log: &LogId) -> Result<GroupView, GroupsError> {
        let size = self.logs.size(log);
        let (posts, bytes) = self.check(size)?;
        let waiting = self.unsent(log)?;
        let numbering = self.logs.numbering(log);
        let follows = match self.check(numbering)? {
            Numbering::Own => None,
            Numbering::Of(host) => Some(host),
        };
        let asks = self.primary_host(log);
        let end = self.logs.next_seq(log);
        let end = self.check(end)?;
        let id = GroupId(log.0);
        let group = self.groups.get(log);
        let group = group.ok_or(GroupsError::NotKnown { group: id })?;
        let roster = group.roster.as_ref();
        let members = roster.map(|it| it.subject().members().iter().map(|it| it.member).collect());
        // A stuck roster affects every host.
        let stuck = match () {
            () if group.is_diverged() => Some("group/diverged"),
            () if group.lacks_key(&self.did) => Some("group/member_key_unknown"),
            () => None,
        };
        let syncs = group.syncs.iter().map(|(with, sync)| CourseView {
            with: *with,
            stage: sync.stage.name(),
            settled_ms: sync.settled_ms,
            failures: sync.failures,
            error: stuck.map(str::to_owned).or_else(|| sync.error.clone()),
        });
        let is_fetching = |sync: &HostSync| sync.stage == Stage::Syncing && sync.covers_below < end;
        let is_cut_off = asks.is_some() && group.syncs.values().all(|sync| sync.failures > 0);
        let removed = self.check_standing(id).is_err();
        Ok(GroupView {
            group: id,
            network: self.network,
            name: group.row.name.clone(),
            kind: group.kind(),
            writers: group.terms().writers,
            owner: group.row.owner,
            owned: group.row.owner == self.did,
            revision: group.revision(),
            epoch: roster.map_or(0, |it| it.subject().epoch()),
            roster_ends_ms: roster.map_or(0, |it| it.life().last_ms()),
            members: members.unwrap_or_default(),
            hosts: group.hosts().to_vec(),
            member: group.has(&self.did) && !removed,
            removed,
            host: group.is_host(&self.did),
            follows,
            asks,
            posts,
            bytes,
            waiting,
            keys: group.keyring.epochs(),
            is_behind: is_cut_off || group.syncs.values().any(is_fetching),
            courses: syncs.collect(),
        })
    }
}
