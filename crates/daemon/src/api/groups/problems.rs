//! Finds what is stuck in the node's groups and subscriptions, for its list of problems.

use std::collections::BTreeMap;
use std::time::Duration;

use overlane_core::Coded;
use overlane_home::internal::wall_ms;
use overlane_peer::groups::codes::Problem;
use overlane_runtime::Node;
use overlane_runtime::contacts::ContactList;
use overlane_runtime::groups::{
    GroupStatus, GroupView, GroupsError, SUBSCRIPTION_WINDOW, SubscriptionStatus,
};
use serde::{Deserialize, Serialize};

use super::subscriptions::{SubscriptionReport, report};
use crate::api::{GroupUnsharedReport, counted};

/// Posts that wait for less than this are probably in transit.
const IN_TRANSIT_MS: u64 = 30_000;

/// A key that readers have awaited for less than this is probably in flight.
const KEY_IN_TRANSIT_MS: u64 = 180_000;

/// How long a skipped gap is reported.
const GAP_REPORTED_MS: u64 = 7 * 24 * 3_600 * 1_000;

const AUDIT_UNANSWERED: &str = Problem::AUDIT_UNANSWERED;
pub(in crate::api) const AT_LIMIT: &str = "log/at_limit";
pub(in crate::api) const UNSHARED: &str = Problem::UNSHARED;
pub(in crate::api) const UNSHARED_REMOVAL: &str = Problem::UNSHARED_REMOVAL;

/// The kind of a [`GroupProblem`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum GroupProblemKind {
    /// The group's rosters have diverged.
    Diverged,
    /// The owner has removed this node.
    Removed,
    /// No host answers.
    HostsGone,
    /// No host has confirmed some of this node's posts.
    Unsent,
    /// Hosts have refused some of this node's posts.
    Refused,
    /// Posts wait for an earlier post of their author.
    Held,
    /// Readers have skipped posts that could not be fetched.
    Gap,
    /// This node is confined, and hides the posts of other members.
    Confined,
    /// A subscription gets no posts.
    SubscriptionStuck,
    /// A subscription has missed posts, because they were evicted or could not be read.
    SubscriptionMissed,
    /// A subscription's consumers are so far behind that its backlog stays in the log, where retention can evict it.
    SubscriptionBehind,
    /// This node takes no posts, because its disk is nearly full.
    NoRoom,
    /// Readers wait for the key of a post.
    KeyAwaited,
}

/// Something in a group or a subscription that needs attention.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct GroupProblem {
    /// Its kind.
    pub kind: GroupProblemKind,
    /// The group's network-wide id.
    pub group: String,
    /// The local name of the group, or of the subscription.
    pub name: String,
    /// A description, as human-readable text.
    pub message: String,
    /// The error code of its cause, if it has one.
    pub code: Option<String>,
    /// Whether posts are stuck until somebody acts.
    pub is_failure: bool,
    /// The message id of the failing post behind which a subscription has filled up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failing: Option<String>,
}

/// Something in a group that needs attention, and is none of the kinds of problem. Later releases may add codes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct GroupWarning {
    /// The group's network-wide id.
    pub group: String,
    /// The error code.
    pub code: String,
    /// A description, as human-readable text.
    pub message: String,
}

/// The state of the node's groups and subscriptions.
pub(in crate::api) struct Survey {
    pub(in crate::api) groups: Vec<super::GroupReport>,
    pub(in crate::api) subscriptions: Vec<SubscriptionReport>,
    /// Failures come first.
    pub(in crate::api) problems: Vec<GroupProblem>,
    pub(in crate::api) warnings: Vec<GroupWarning>,
}

impl Survey {
    /// The number of problems of each kind.
    pub(in crate::api) fn counts(&self) -> BTreeMap<String, u64> {
        let mut counts = BTreeMap::new();
        for problem in &self.problems {
            if let Ok(serde_json::Value::String(kind)) = serde_json::to_value(problem.kind) {
                *counts.entry(kind).or_default() += 1;
            }
        }
        counts
    }
}

/// A store that has failed, or that is busy for longer than `patience`, contributes nothing.
pub(in crate::api) async fn survey(node: &Node, patience: Option<Duration>) -> Survey {
    let subscriptions = node.subscriptions();
    let (views, statuses, subscriptions) = tokio::join!(
        listed(node.groups(), patience),
        listed(node.inspect().group_statuses(), patience),
        listed(subscriptions.list(), patience)
    );
    let tagged = listed(node.inspect().tag_groups(), patience).await;
    let tagged = tagged
        .iter()
        .flat_map(|group| super::tagged::warnings(node, group));
    let contacts = node.contacts().list();
    let unshared = statuses
        .iter()
        .filter_map(|status| stuck_handover(status, &contacts));
    let audits = statuses.iter().filter_map(unanswered_audit);
    Survey {
        problems: find(node, &views, &statuses, &subscriptions),
        warnings: unshared
            .chain(tagged)
            .chain(audits)
            .chain(statuses.iter().filter_map(at_limit))
            .collect(),
        subscriptions: subscriptions
            .into_iter()
            .map(|status| report(status, &views))
            .collect(),
        groups: views.iter().map(super::report).collect(),
    }
}

fn stuck_handover(status: &GroupStatus, contacts: &ContactList) -> Option<GroupWarning> {
    let unshared = status
        .unshared
        .as_ref()
        .filter(|unshared| unshared.is_stuck)?;
    let code = if unshared.removals.is_empty() {
        UNSHARED
    } else {
        UNSHARED_REMOVAL
    };
    let pending = GroupUnsharedReport::of(unshared).describe(|did| {
        let name = did.parse().ok().and_then(|did| contacts.display_name(did));
        name.unwrap_or_else(|| did.to_owned())
    });
    Some(GroupWarning {
        group: status.group.to_string(),
        code: code.to_owned(),
        message: format!(
            "group {}: no other host has confirmed {pending}",
            status.name
        ),
    })
}

fn at_limit(status: &GroupStatus) -> Option<GroupWarning> {
    status.at_limit.then(|| GroupWarning {
        group: status.group.to_string(),
        code: AT_LIMIT.to_owned(),
        message: format!(
            "group {}: its host is at the default size limit, and needs `groups.keep_posts` or `groups.keep_max_bytes`",
            status.name
        ),
    })
}

fn unanswered_audit(status: &GroupStatus) -> Option<GroupWarning> {
    let (name, host) = (&status.name, status.audit_awaits?);
    Some(GroupWarning {
        group: status.group.to_string(),
        code: AUDIT_UNANSWERED.to_owned(),
        message: format!("group {name}: the check for lost posts waits for host {host}"),
    })
}

fn find(
    node: &Node,
    views: &[GroupView],
    statuses: &[GroupStatus],
    subscriptions: &[SubscriptionStatus],
) -> Vec<GroupProblem> {
    let (contacts, now_ms, mut problems) = (node.contacts().list(), wall_ms(), Vec::new());
    let by_id: BTreeMap<_, _> = statuses
        .iter()
        .map(|status| (status.group, status))
        .collect();
    for view in views {
        problems.extend(diverged(view));
        if let Some(status) = by_id.get(&view.group) {
            problems.extend(of_posting(view, status));
            problems.extend(of_reading(view, status, now_ms));
            problems.extend(confined(view, status, &contacts));
        }
    }
    // It affects every group, and the largest can return the most space.
    let largest = views.iter().max_by_key(|view| view.bytes);
    let has_no_room = statuses.iter().any(|status| status.no_room);
    problems.extend(largest.filter(|_| has_no_room).map(no_room));
    problems.extend(subscriptions.iter().flat_map(of_subscription));
    problems.sort_by_key(|problem| !problem.is_failure);
    problems
}

async fn listed<T, E>(
    list: impl Future<Output = Result<Vec<T>, E>>,
    patience: Option<Duration>,
) -> Vec<T> {
    let list = tokio::time::timeout(patience.unwrap_or(Duration::MAX), list).await;
    list.ok().and_then(Result::ok).unwrap_or_default()
}

fn problem(view: &GroupView, kind: GroupProblemKind, found: &str) -> GroupProblem {
    GroupProblem {
        kind,
        group: view.group.to_string(),
        name: view.name.clone(),
        message: format!("group {}: {found}", view.name),
        code: None,
        is_failure: false,
        failing: None,
    }
}

fn diverged(view: &GroupView) -> Option<GroupProblem> {
    let mut codes = view
        .courses
        .iter()
        .filter_map(|course| course.error.clone());
    let code = codes.find(|code| code == "group/diverged")?;
    Some(GroupProblem {
        message: format!("the rosters of group {} have diverged ({code})", view.group),
        code: Some(code),
        is_failure: true,
        ..problem(view, GroupProblemKind::Diverged, "")
    })
}

fn no_room(largest: &GroupView) -> GroupProblem {
    GroupProblem {
        message: format!(
            "this node takes no posts, because its disk is nearly full; its largest group is {}",
            largest.name
        ),
        code: Some(GroupsError::NoRoom.code().to_owned()),
        ..problem(largest, GroupProblemKind::NoRoom, "")
    }
}

fn of_posting(view: &GroupView, status: &GroupStatus) -> Vec<GroupProblem> {
    let unsent = counted(status.unsent, "unsent post");
    let with_unsent = |found: &str| match status.unsent {
        0 => found.to_owned(),
        _ => format!("{found}, with {unsent}"),
    };
    let courses = || view.courses.iter();
    let is_cut_off = !view.host && courses().all(|course| course.failures > 0);
    let cause = courses().find_map(|course| course.error.clone());
    let mut problems = Vec::new();
    if status.removed {
        let found = with_unsent("this node was removed");
        problems.push(GroupProblem {
            is_failure: status.unsent > 0,
            ..problem(view, GroupProblemKind::Removed, &found)
        });
    } else if let Err(error) = status.check_hosts() {
        let found = with_unsent("every host was removed from the overlay");
        problems.push(GroupProblem {
            code: Some(error.code().to_owned()),
            is_failure: status.unsent > 0,
            ..problem(view, GroupProblemKind::HostsGone, &found)
        });
    } else if let Some(code) = cause.filter(|_| is_cut_off) {
        let found = with_unsent(&format!("no host is available ({code})"));
        problems.push(GroupProblem {
            code: Some(code),
            ..problem(view, GroupProblemKind::HostsGone, &found)
        });
    } else if status.unsent > 0 {
        problems.push(problem(view, GroupProblemKind::Unsent, &unsent));
    }
    if status.refused > 0 {
        let mut found = counted(status.refused, "refused post");
        if status.refused_dropped > 0 {
            found += &format!(
                ", and {} more that were dropped for lack of room",
                status.refused_dropped
            );
        }
        problems.push(problem(view, GroupProblemKind::Refused, &found));
    }
    problems
}

fn of_reading(view: &GroupView, status: &GroupStatus, now_ms: u64) -> Vec<GroupProblem> {
    let age_ms = |since_ms: u64| now_ms.saturating_sub(since_ms);
    let mut problems = Vec::new();
    if status.held_since_ms.map(age_ms) >= Some(IN_TRANSIT_MS) {
        let found = format!("a gap holds back {}", counted(status.held, "post"));
        problems.push(problem(view, GroupProblemKind::Held, &found));
    }
    if status.key_awaited_since_ms.map(age_ms) >= Some(KEY_IN_TRANSIT_MS) {
        let found = "readers wait for the key of a post";
        problems.push(problem(view, GroupProblemKind::KeyAwaited, found));
    }
    let gaps = status.gaps.iter();
    let recent = gaps.filter(|gap| age_ms(gap.skipped_ms) < GAP_REPORTED_MS);
    let recent: Vec<_> = recent.collect();
    if let Some(latest) = recent.last() {
        let missing = recent
            .iter()
            .fold(0, |sum: u64, gap| sum.saturating_add(gap.missing));
        let late = match recent.iter().map(|gap| gap.late).sum::<u64>() {
            0 => String::new(),
            late => format!("; {late} came later, out of order"),
        };
        let found = format!(
            "readers skipped a gap of {}, most recently by {}{late}",
            counted(missing, "post"),
            latest.author
        );
        problems.push(problem(view, GroupProblemKind::Gap, &found));
    }
    problems
}

fn confined(
    view: &GroupView,
    status: &GroupStatus,
    contacts: &ContactList,
) -> Option<GroupProblem> {
    let is_hidden = |author: &&overlane_core::Did| {
        view.members.contains(author) && contacts.confines_posts(**author)
    };
    let hidden = status.authors.iter().filter(is_hidden).count();
    let found = format!(
        "this node is confined, and hides the posts of {}",
        counted(hidden, "member")
    );
    (hidden > 0 && view.member).then(|| problem(view, GroupProblemKind::Confined, &found))
}

fn of_subscription(status: &SubscriptionStatus) -> impl Iterator<Item = GroupProblem> {
    let problem = |kind, found: String| GroupProblem {
        kind,
        group: status.group.to_string(),
        name: status.name.clone(),
        message: format!("subscription {} {found}", status.name),
        code: None,
        is_failure: false,
        failing: None,
    };
    let known_lag = status.unread + status.queued;
    let at_least = if status.is_current { "" } else { "at least " };
    let lag = format!("a lag of {at_least}{}", counted(known_lag, "post"));
    let stuck = status.problem.map(|code| {
        let behind = status
            .failing
            .map_or(String::new(), |id| format!(" behind the failing post {id}"));
        let found = format!("is stuck ({code}){behind}, with {lag}");
        GroupProblem {
            failing: status.failing.map(|id| id.to_string()),
            code: Some(code.to_owned()),
            is_failure: true,
            ..problem(GroupProblemKind::SubscriptionStuck, found)
        }
    });
    let lost = [
        (status.missed, "evicted post"),
        (status.skipped, "unreadable post"),
    ];
    let lost = lost.into_iter().filter(|(posts, _)| *posts > 0);
    let lost: Vec<_> = lost.map(|(posts, noun)| counted(posts, noun)).collect();
    let missed = (!lost.is_empty()).then(|| {
        let found = format!("has missed {}", lost.join(" and "));
        problem(GroupProblemKind::SubscriptionMissed, found)
    });
    let is_behind = status.unread > 0 && known_lag > SUBSCRIPTION_WINDOW;
    let behind = (is_behind && stuck.is_none()).then(|| {
        let found = format!("has {lag}");
        problem(GroupProblemKind::SubscriptionBehind, found)
    });
    stuck.into_iter().chain(missed).chain(behind)
}
