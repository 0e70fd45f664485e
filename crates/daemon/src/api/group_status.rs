//! What stands between a group's posts and their readers, as `GET /v1/groups` reports it.

use std::collections::BTreeMap;

use overlane_runtime::groups::{FetchFrom, Gap, GroupStatus, Unshared};
use serde::{Deserialize, Serialize};

use super::counted;
use super::groups::GroupReport;
use super::groups::tagged::TagGroupReport;

/// All groups of this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct GroupsReport {
    /// The groups.
    pub groups: Vec<ListedGroupReport>,
    /// The groups for tags that this node knows of, as an administrator, a host or a holder of the tag.
    pub tagged: Vec<TagGroupReport>,
}

/// A group and its problems.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ListedGroupReport {
    /// The group.
    #[serde(flatten)]
    pub group: GroupReport,
    /// Whether the owner has removed this node.
    pub removed: bool,
    /// This node's posts that were refused or lost.
    pub refused: usize,
    /// Stored posts that cannot be read until an earlier post of their author arrives.
    pub held: u64,
    /// The latest gaps that were skipped, oldest first.
    pub gaps: Vec<PostGapReport>,
    /// Whether this node takes no posts, because its disk is nearly full.
    pub no_room: bool,
    /// Whether every host was removed from the private overlay, so that posts fail.
    pub hosts_removed: bool,
    /// The part of the log that this node fetches, unless that is all of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fetch: Option<GroupFetchReport>,
    /// At a host: what no other host has confirmed, if anything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unshared: Option<GroupUnsharedReport>,
}

/// The posts and changes of a group that this host has, and that no other host has confirmed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct GroupUnsharedReport {
    /// This node's own posts. If it is the only host, those that no member has fetched.
    pub posts: u64,
    /// The posts that it has accepted from members.
    pub member_posts: u64,
    /// Whether there is a change of the roster, such as an invitation or a removal.
    pub roster: bool,
    /// The DIDs of the accounts that those changes remove. The other hosts still give them new posts.
    pub removals: Vec<String>,
}

impl GroupUnsharedReport {
    pub(super) fn of(unshared: &Unshared) -> Self {
        Self {
            posts: unshared.posts,
            member_posts: unshared.member_posts,
            roster: unshared.roster,
            removals: unshared.removals.iter().map(ToString::to_string).collect(),
        }
    }

    /// Lists them as human-readable text. `label` gives the name for a DID.
    #[doc(hidden)]
    pub fn describe(&self, label: impl Fn(&str) -> String) -> String {
        let mut parts = Vec::new();
        if !self.removals.is_empty() {
            let names = Vec::from_iter(self.removals.iter().map(|did| label(did)));
            parts.push(format!("the removal of {}", names.join(", ")));
        } else if self.roster {
            parts.push("a change of the roster".to_owned());
        }
        if let posts @ 1.. = self.posts + self.member_posts {
            parts.push(counted(posts, "post"));
        }
        parts.join(" and ")
    }
}

/// A group after the removal of an account.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct GroupRemovalReport {
    /// The group.
    #[serde(flatten)]
    pub group: GroupReport,
    /// Whether another host has yet to confirm the removal. Until then, `GET /v1/groups` lists it under `unshared`.
    pub pending: bool,
}

/// The part of a log that a member chose when it joined. Without a field that limits it, it begins at that time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct GroupFetchReport {
    /// It begins at this time, in Unix milliseconds.
    pub since_ms: Option<u64>,
    /// It begins this many posts before the join.
    pub last: Option<u64>,
    /// It is empty.
    pub publish_only: bool,
}

impl GroupFetchReport {
    fn of(fetch: FetchFrom) -> Option<Self> {
        let mut report = Self::default();
        match fetch {
            FetchFrom::Now => {}
            FetchFrom::Since(since_ms) => report.since_ms = Some(since_ms),
            FetchFrom::Last(posts) => report.last = Some(posts),
            FetchFrom::Nothing => report.publish_only = true,
            _ => return None,
        }
        Some(report)
    }
}

/// Posts that never arrived, so that their author's later posts were released without them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct PostGapReport {
    /// The author.
    pub author: String,
    /// How many posts were missing, at least.
    pub missing: u64,
    /// When the node stopped waiting, in Unix milliseconds.
    pub skipped_ms: u64,
    /// How many of the posts have arrived since, and were read after later ones.
    pub late: u64,
}

impl GroupsReport {
    pub(super) fn new(
        groups: Vec<GroupReport>,
        statuses: &[GroupStatus],
        tagged: Vec<TagGroupReport>,
    ) -> Self {
        let by_name = statuses.iter().map(|status| (&status.name, status));
        let by_name: BTreeMap<_, _> = by_name.collect();
        let with_status = |group: GroupReport| {
            let status = by_name.get(&group.name)?;
            Some(ListedGroupReport {
                no_room: status.no_room,
                hosts_removed: status.hosts_removed,
                fetch: GroupFetchReport::of(status.fetch).filter(|_| !group.host),
                unshared: status.unshared.as_ref().map(GroupUnsharedReport::of),
                group,
                removed: status.removed,
                refused: status.refused,
                held: status.held,
                gaps: status.gaps.iter().map(gap_report).collect(),
            })
        };
        let groups = groups.into_iter().filter_map(with_status).collect();
        Self { groups, tagged }
    }
}

fn gap_report(gap: &Gap) -> PostGapReport {
    PostGapReport {
        author: gap.author.to_string(),
        missing: gap.missing,
        skipped_ms: gap.skipped_ms,
        late: gap.late,
    }
}
