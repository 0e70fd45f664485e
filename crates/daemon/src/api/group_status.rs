//! What stands between a group's posts and their readers, as `GET /v1/groups` reports it.

use overlane_runtime::groups::{Gap, GroupStatus};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::groups::GroupReport;

/// The whole answer of `GET /v1/groups`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct FullGroupsReport {
    /// The groups.
    pub groups: Vec<FullGroupReport>,
}

/// A group and its problems.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct FullGroupReport {
    /// The group.
    #[serde(flatten)]
    pub group: GroupReport,
    /// Whether the owner has removed this node.
    #[serde(default)]
    pub removed: bool,
    /// This node's posts that no host accepted.
    #[serde(default)]
    pub refused: usize,
    /// Stored posts that cannot be read until an earlier post of their author arrives.
    #[serde(default)]
    pub held: u64,
    /// The latest gaps that were skipped, oldest first.
    #[serde(default)]
    pub gaps: Vec<PostGapReport>,
}

/// Posts that never arrived, so that their author's later posts were released without them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct PostGapReport {
    /// The author.
    pub author: String,
    /// How many posts were missing, at least.
    pub missing: u64,
    /// When the node stopped waiting, in Unix milliseconds.
    pub skipped_ms: u64,
    /// How many of the posts have arrived since, and were read after later ones.
    #[serde(default)]
    pub late: u64,
}

impl FullGroupsReport {
    pub(super) fn new(groups: Vec<GroupReport>, statuses: &[GroupStatus]) -> Self {
        let with_status = |group: GroupReport| {
            let status = statuses.iter().find(|status| status.name == group.name)?;
            Some(FullGroupReport {
                group,
                removed: status.removed,
                refused: status.refused,
                held: status.held,
                gaps: status.gaps.iter().map(gap_report).collect(),
            })
        };
        let groups = groups.into_iter().filter_map(with_status).collect();
        Self { groups }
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
