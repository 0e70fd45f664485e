//! Durable subscriptions, which feed a group's posts into the receive queue.

mod feeder;

use std::time::Duration;

use overlane_core::group::{GroupError, GroupId};
use overlane_core::{Coded, Fault};
use overlane_delivery::{DeliveryError, SubscriptionRequest, SubscriptionSpec, SubscriptionState};
use tokio::time::timeout;

use super::{End, Group, GroupCursor, GroupsError};
use crate::Node;
use crate::delivery::Receiver;
pub(super) use feeder::changed;
pub(crate) use feeder::feed_subscriptions;

/// How long [`Start::Now`] waits for the posts that this node lacks.
const SYNC_WITHIN: Duration = Duration::from_secs(5);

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
}

/// Why a subscription could not be created or read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SubscriptionError {
    /// The group is unknown, or this node cannot read it.
    #[error(transparent)]
    Group(#[from] GroupsError),
    /// The name is invalid or unknown, or the queue store is unavailable.
    #[error(transparent)]
    Queue(#[from] DeliveryError),
}

impl Coded for SubscriptionError {
    fn code(&self) -> &'static str {
        match self {
            Self::Group(error) => error.code(),
            Self::Queue(error) => error.code(),
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::Group(error) => error.fault(),
            Self::Queue(error) => error.fault(),
        }
    }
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
    /// Posts that retention evicted before they entered the queue.
    pub missed: u64,
    /// Why it gets no posts, as an error code.
    pub problem: Option<&'static str>,
}

impl SubscriptionStatus {
    /// How many posts on this node consumers have yet to acknowledge.
    pub fn lag(&self) -> u64 {
        self.unread + self.queued
    }

    async fn of(node: &Node, state: SubscriptionState) -> Self {
        let SubscriptionState { spec, totals, .. } = state;
        let group = GroupId(spec.group);
        let unread = match GroupCursor::from_bytes(&spec.cursor).ok() {
            Some(cursor) => node
                .parts()
                .groups
                .backlog(group, cursor.number())
                .await
                .map_err(|error| error.code()),
            None => Err(feeder::UNREADABLE_CURSOR),
        };
        Self {
            name: spec.name,
            group,
            since_ms: spec.since_ms,
            unread: unread.as_ref().map_or(0, |backlog| backlog.posts),
            queued: totals.queued,
            parked: totals.parked,
            acked: totals.acked,
            skipped: totals.skipped,
            missed: totals.missed,
            problem: unread.err().or(state.problem),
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
    /// This node is not a member, the name is invalid or belongs to another group, or a store is unavailable.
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
        let created = added.iter().any(|state| state.created);
        Ok(Subscription {
            node,
            name,
            created,
        })
    }

    async fn position(&self, spec: &mut SubscriptionSpec, start: Start) -> Result<(), GroupsError> {
        let view = self.view().await?;
        if view.revision > 0 && !view.member {
            let (group, author) = (self.id, self.node.did());
            return Err(GroupError::NotAMember { group, author }.into());
        }
        match start {
            Start::Beginning => {}
            Start::Since(since_ms) => spec.since_ms = Some(since_ms),
            Start::Now => {
                let now_ms = self.node.parts().clock.now().wall_ms;
                // Otherwise earlier posts that arrive later would look new.
                let is_current = view.host
                    && view
                        .courses
                        .iter()
                        .all(|course| course.settled_ms.is_some());
                if is_current || self.catches_up().await {
                    spec.cursor = GroupCursor::at(self.backlog(0).await?.end)
                        .to_bytes()
                        .into();
                } else {
                    spec.since_ms = Some(now_ms);
                }
            }
        }
        Ok(())
    }

    async fn catches_up(&self) -> bool {
        let synced = timeout(SYNC_WITHIN, self.sync(None)).await;
        matches!(synced, Ok(Ok((_, report))) if report.end == Some(End::Settled))
    }
}

impl Node {
    /// Lists and finds this node's subscriptions. [`Group::subscribe`] creates one.
    pub fn subscriptions(&self) -> Subscriptions {
        Subscriptions(self.clone())
    }
}

/// The subscriptions of a node.
#[derive(Debug, Clone)]
pub struct Subscriptions(Node);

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
        let mut statuses = Vec::new();
        for state in self
            .0
            .queues()
            .subscriptions(SubscriptionRequest::List)
            .await?
        {
            statuses.push(SubscriptionStatus::of(&self.0, state).await);
        }
        Ok(statuses)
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

    /// Its progress.
    ///
    /// # Errors
    /// It does not exist, or the queue store is unavailable.
    pub async fn status(&self) -> Result<SubscriptionStatus, DeliveryError> {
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
