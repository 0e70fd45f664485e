//! Creates, lists and removes subscriptions. Their posts are consumed on the routes of the receive queue.

use futures_util::future::join_all;
use overlane_runtime::Node;
use overlane_runtime::groups::{GroupView, Start, SubscriptionError, SubscriptionStatus};
use serde::{Deserialize, Serialize};

use super::named;
use crate::api::error::ApiError;
use crate::api::extract::{Answer, bad_request};
use crate::api::state::Shared;

/// The first post of a new subscription.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum SubscriptionStart {
    /// The oldest retained post.
    Beginning,
    /// The next new post.
    Now,
    /// Each author's last post.
    Last,
}

/// A request to subscribe to a group.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct SubscribeRequest {
    /// The group's local name or network-wide id.
    pub group: String,
    /// The subscription's name, which is also the namespace of its posts.
    pub name: String,
    /// Where to start. The default is the beginning.
    pub from: Option<SubscriptionStart>,
    /// Instead of `from`: leave out the posts that were written before this time, in Unix milliseconds.
    pub since_ms: Option<u64>,
    /// Instead of both: start with this many of the newest posts.
    pub last: Option<u64>,
}

/// A request to delete a subscription.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct UnsubscribeRequest {
    /// The subscription's name.
    pub name: String,
}

/// The progress of a subscription.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct SubscriptionReport {
    /// Its name, which is also the namespace of its posts.
    pub name: String,
    /// The group's network-wide id.
    pub group: String,
    /// The group's local name; null once this node has left it.
    pub group_name: Option<String>,
    /// Whether this request created it.
    pub created: bool,
    /// The time before which posts are left out, in Unix milliseconds.
    pub since_ms: Option<u64>,
    /// Posts that consumers have yet to acknowledge: `unread` plus `queued`. It is null while this node has not caught up
    /// with the group.
    #[cfg_attr(test, schema(required))]
    pub lag: Option<u64>,
    /// Posts on this node that have yet to enter the queue.
    pub unread: u64,
    /// Unacknowledged posts in the queue, parked ones included.
    pub queued: u64,
    /// Posts that are parked after too many failures.
    pub parked: u64,
    /// Posts that consumers acknowledged.
    pub acked: u64,
    /// Posts that were left out because this node lacks their key or refuses their author.
    pub skipped: u64,
    /// Posts that retention evicted before they entered the queue.
    pub missed: u64,
    /// Why it gets no posts, as an error code.
    pub problem: Option<String>,
    /// The message id of the failing post behind which it has filled up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failing: Option<String>,
}

/// The subscriptions of this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct SubscriptionsReport {
    /// By name.
    pub subscriptions: Vec<SubscriptionReport>,
}

pub(super) fn report(status: SubscriptionStatus, groups: &[GroupView]) -> SubscriptionReport {
    let view = groups.iter().find(|view| view.group == status.group);
    SubscriptionReport {
        group: status.group.to_string(),
        group_name: view.map(|view| view.name.clone()),
        created: false,
        since_ms: status.since_ms,
        lag: status.lag(),
        unread: status.unread,
        queued: status.queued,
        parked: status.parked,
        acked: status.acked,
        skipped: status.skipped,
        missed: status.missed,
        problem: status.problem.map(str::to_owned),
        failing: status.failing.map(|id| id.to_string()),
        name: status.name,
    }
}

pub(in crate::api) async fn subscribe(
    daemon: Shared,
    asked: SubscribeRequest,
) -> Answer<SubscriptionReport> {
    let start = match (asked.from, asked.since_ms) {
        (Some(_), _) | (_, Some(_)) if asked.last.is_some() => {
            return Err(bad_request("give either a start or \"last\""));
        }
        (Some(_), Some(_)) => return Err(bad_request("give either \"from\" or \"since_ms\"")),
        (None, Some(since_ms)) => Start::Since(since_ms),
        (Some(SubscriptionStart::Now), None) => Start::Now,
        (Some(SubscriptionStart::Last), None) => Start::Last,
        (Some(SubscriptionStart::Beginning) | None, None) => {
            asked.last.map_or(Start::Beginning, Start::Newest)
        }
    };
    let group = named(&daemon.node, &asked.group).await?;
    let view = group.view().await?;
    let subscription = group
        .subscribe(&asked.name, start)
        .await
        .map_err(|error| match error {
            SubscriptionError::Group(error) => error.into(),
            SubscriptionError::Queue(error) => ApiError::from(error),
            other => bad_request(other),
        })?;
    Ok(SubscriptionReport {
        created: subscription.is_new(),
        ..report(subscription.status().await?, &[view])
    })
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct SubscriptionsParams {
    /// Only the subscriptions to this group.
    group: Option<String>,
}

pub(in crate::api) async fn list_subscriptions(
    daemon: Shared,
    params: SubscriptionsParams,
) -> Answer<SubscriptionsReport> {
    let mut statuses = daemon.node.subscriptions().list().await?;
    if let Some(group) = params.group {
        let group = named(&daemon.node, &group).await?;
        statuses.retain(|status| status.group == group.id());
    }
    let synced = statuses
        .into_iter()
        .map(|status| after_first_sync(&daemon.node, status));
    let statuses = join_all(synced).await;
    // A failed group store is each subscription's problem.
    let groups = daemon.node.groups().await.unwrap_or_default();
    let subscriptions = statuses
        .into_iter()
        .map(|status| report(status, &groups))
        .collect();
    Ok(SubscriptionsReport { subscriptions })
}

async fn after_first_sync(node: &Node, status: SubscriptionStatus) -> SubscriptionStatus {
    if status.is_current {
        return status;
    }
    let subscription = node.subscriptions().get(&status.name);
    subscription.status().await.unwrap_or(status)
}

pub(in crate::api) async fn unsubscribe(
    daemon: Shared,
    asked: UnsubscribeRequest,
) -> Answer<SubscriptionReport> {
    let UnsubscribeRequest { name } = asked;
    let last = daemon.node.subscriptions().get(&name).unsubscribe().await?;
    Ok(report(
        last,
        &daemon.node.groups().await.unwrap_or_default(),
    ))
}
