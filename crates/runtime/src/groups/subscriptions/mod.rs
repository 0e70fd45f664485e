//! Durable subscriptions, which feed a group's posts into the receive queue.

mod catch_up;
mod feeder;

use futures_util::future::join_all;
use overlane_core::Coded;
use overlane_core::group::{GroupError, GroupId};
use overlane_delivery::codes::Problem;
use overlane_delivery::{
    DeliveryError, MessageId, SubscriptionRequest, SubscriptionSpec, SubscriptionState,
};
use overlane_host::lifecycle::FirstSync;

use super::{FetchFrom, Group, GroupCursor, GroupsError};
use crate::Node;
use crate::delivery::Receiver;
pub(crate) use catch_up::{SubscriptionSyncs, catch_up};
pub(crate) use feeder::feed_subscriptions;

/// The first post of a new subscription.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Start {
    /// The oldest retained post.
    #[default]
    Beginning,
    /// The next post that the host stores. If no host answers, this is `Since` the present time.
    Now,
    /// Every post that was written at or after this time, in Unix milliseconds by its author's clock.
    Since(u64),
    /// Each author's last post, and every later post that is newer than those before it.
    Last,
    /// This many of the newest posts, and every later post.
    Newest(u64),
}

/// Why a subscription could not be created or read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum SubscriptionError {
    /// The group is unknown, or this node cannot read it.
    #[error(transparent)]
    Group(#[from] GroupsError),
    /// The name is invalid or unknown, or the queue store is unavailable.
    #[error(transparent)]
    Queue(#[from] DeliveryError),
}

/// The progress of a subscription.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct SubscriptionStatus {
    /// Its name, which is also the namespace of its posts.
    pub name: String,
    /// Its group.
    pub group: GroupId,
    /// The time before which posts are left out, in Unix milliseconds.
    pub since_ms: Option<u64>,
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
    /// Posts that retention evicted before they entered the queue, counted from their eviction on.
    pub missed: u64,
    /// Whether this node has caught up with the group. Otherwise the counts lack the posts that only a host has.
    pub is_current: bool,
    /// Why it gets no posts, as an error code.
    pub problem: Option<&'static str>,
    /// The failing post behind which it has filled up. Parking that post lets the others pass.
    pub failing: Option<MessageId>,
}

impl SubscriptionStatus {
    /// How many posts consumers have yet to acknowledge. It is unknown unless this node [is current](Self::is_current).
    pub fn lag(&self) -> Option<u64> {
        self.is_current.then_some(self.unread + self.queued)
    }

    async fn of(node: &Node, state: SubscriptionState) -> Self {
        let has_begun = feeder::has_begun(&state);
        let SubscriptionState { spec, totals, .. } = state;
        let group = GroupId(spec.group);
        let unread = match GroupCursor::from_bytes(&spec.cursor).ok() {
            Some(cursor) => {
                (node.group(group).backlog_after(cursor).await).map_err(|error| error.code())
            }
            None => Err(feeder::UNREADABLE_CURSOR),
        };
        let standing = node.group(group).check_standing().await;
        let status = node.group(group).status().await;
        let only_publishes = status.is_ok_and(|status| status.fetch == FetchFrom::Nothing);
        let view = node.group(group).view().await;
        let readiness = node.parts().waits.readiness();
        let has_synced =
            view.is_ok_and(|view| !view.is_behind && FirstSync::is_current(&view, readiness));
        let evicted = unread.iter().filter(|_| has_begun);
        let evicted: u64 = evicted.map(|backlog| backlog.missed).sum();
        Self {
            name: spec.name,
            group,
            since_ms: spec.since_ms,
            unread: unread.as_ref().map_or(0, |backlog| backlog.posts),
            queued: totals.queued,
            parked: totals.parked,
            acked: totals.acked,
            skipped: totals.skipped,
            missed: totals.missed + evicted,
            failing: state.failing,
            is_current: has_synced && unread.is_ok() && !only_publishes,
            problem: unread
                .err()
                .or(state.problem)
                .or(standing.err().map(|error| error.code()))
                .or(only_publishes.then_some(PublishOnly.code())),
        }
    }
}

/// A handle to a subscription. Dropping it does not unsubscribe.
#[derive(Debug, Clone)]
pub struct Subscription {
    node: Node,
    name: String,
    created: bool,
}

impl Group {
    /// Feeds the group's posts into the receive queue, once each and in each author's order, under the namespace `name`.
    ///
    /// The subscription is durable. If it exists already, it keeps its position and `start` is ignored, so a program can
    /// call this at each start. A post's sender is its author, and its headers are `group`, `post` and `written-ms`.
    /// Other nodes can no longer send messages in that namespace.
    ///
    /// ```
    /// # use overlane_runtime::{Node, groups::Start};
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let home = tempfile::tempdir()?;
    /// # let node = Node::open(home.path().join("node")).await?;
    /// let orders = node.create_group("orders", &[]).await?;
    /// orders.post(vec![b"order 7".to_vec()]).await?;
    /// let billing = orders.subscribe("billing", Start::Beginning).await?;
    /// let post = billing.receiver().recv().await?;
    /// assert_eq!(post.text(), Some("order 7"));
    /// post.ack().await?;
    /// # node.shutdown().await; Ok(()) }
    /// ```
    ///
    /// # Errors
    /// This node is not a member or only publishes, the name is invalid or belongs to another group, or a store is unavailable.
    pub async fn subscribe(
        &self,
        name: &str,
        start: Start,
    ) -> Result<Subscription, SubscriptionError> {
        let (node, name) = (self.node.clone(), name.trim().to_owned());
        let queues = node.queues();
        let mut spec = SubscriptionSpec::new(&name, self.id.0, GroupCursor::default().to_bytes());
        let all = queues.subscriptions(SubscriptionRequest::List).await?;
        if all.iter().all(|state| state.spec.name != name) {
            self.position(&mut spec, start).await?;
        }
        let added = queues.subscriptions(SubscriptionRequest::Add(spec)).await?;
        queues.subscription_syncs().note_added();
        let created = added.iter().any(|state| state.created);
        Ok(Subscription {
            node,
            name,
            created,
        })
    }

    async fn position(
        &self,
        spec: &mut SubscriptionSpec,
        start: Start,
    ) -> Result<(), SubscriptionError> {
        self.check_standing().await?;
        let view = self.view().await?;
        if view.kind == super::GroupKind::Table {
            return Err(GroupsError::from(GroupError::IsTable).into());
        }
        if view.revision > 0 && !view.member {
            let (group, author) = (self.id, self.node.did());
            return Err(GroupsError::from(GroupError::NotAMember { group, author }).into());
        }
        if !view.host && self.status().await?.fetch == FetchFrom::Nothing {
            let cause = format!(
                "this node joined {:?} only to publish, so it gets no posts: leave the group and join it again",
                view.name
            );
            return Err(DeliveryError::BadSubscription { cause }.into());
        }
        let now_ms = self.node.parts().clock.now().wall_ms;
        let cursor = match start {
            Start::Now if self.catches_up(&view).await => {
                spec.started_ms = Some(now_ms);
                self.pin(GroupCursor::now()).await?
            }
            Start::Newest(posts) => {
                self.catches_up(&view).await;
                self.pin(GroupCursor::newest(posts)).await?
            }
            Start::Last => self.cursor_at_last().await?,
            Start::Now | Start::Since(_) | Start::Beginning => {
                spec.since_ms = match start {
                    Start::Now => Some(now_ms),
                    Start::Since(since_ms) => Some(since_ms),
                    _ => None,
                };
                self.pin(GroupCursor::default()).await?
            }
        };
        spec.cursor = cursor.to_bytes().into();
        Ok(())
    }
}

/// The subscriptions of a node.
#[derive(Debug, Clone)]
pub struct Subscriptions(pub(super) Node);

impl Subscriptions {
    /// Returns a handle to the subscription with this name, without checking that it exists.
    pub fn get(&self, name: &str) -> Subscription {
        Subscription {
            node: self.0.clone(),
            name: name.trim().to_owned(),
            created: false,
        }
    }

    /// The progress of each, by name.
    ///
    /// # Errors
    /// The queue store is unavailable.
    pub async fn list(&self) -> Result<Vec<SubscriptionStatus>, DeliveryError> {
        let queues = self.0.queues();
        let states = queues.subscriptions(SubscriptionRequest::List).await?;
        let status = |state| SubscriptionStatus::of(&self.0, state);
        Ok(join_all(states.into_iter().map(status)).await)
    }
}

impl Subscription {
    /// Its name, which is also the namespace of its posts.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether the call that returned this handle created the subscription.
    pub fn is_new(&self) -> bool {
        self.created
    }

    /// A consumer of its posts. Several consumers share them.
    pub fn receiver(&self) -> Receiver {
        self.node.receiver().namespace(&self.name)
    }

    /// Its progress. After a start or an outage, it first waits for a sync, as a group's first [read](Group::read) does.
    ///
    /// # Errors
    /// It does not exist, or the queue store is unavailable.
    pub async fn status(&self) -> Result<SubscriptionStatus, DeliveryError> {
        catch_up(&self.node.queues(), Some(self.name.clone())).await;
        self.status_from(SubscriptionRequest::List).await
    }

    /// Deletes it and its posts in the queue, and returns its last state. The posts stay in the group.
    ///
    /// # Errors
    /// It does not exist, or the queue store is unavailable.
    pub async fn unsubscribe(self) -> Result<SubscriptionStatus, DeliveryError> {
        self.status_from(SubscriptionRequest::Remove(self.name.clone()))
            .await
    }

    async fn status_from(
        &self,
        request: SubscriptionRequest,
    ) -> Result<SubscriptionStatus, DeliveryError> {
        let states = self.node.queues().subscriptions(request).await?;
        let state = states
            .into_iter()
            .find(|state| state.spec.name == self.name);
        let state = state.ok_or_else(|| DeliveryError::UnknownSubscription {
            name: self.name.chars().take(64).collect(),
        })?;
        Ok(SubscriptionStatus::of(&self.node, state).await)
    }
}

/// The problem of a subscription on a node that fetches no posts.
struct PublishOnly;

impl PublishOnly {
    fn code(&self) -> &'static str {
        Problem::SUBSCRIPTION_PUBLISH_ONLY
    }
}
