//! Copies posts from the groups' logs into the receive queue, with one task for each subscription.
//!
//! A task keeps no position of its own. Every turn starts from the cursor that the queue has committed, so any failure
//! is handled by starting another turn.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use overlane_core::group::GroupId;
use overlane_delivery::{
    DeliveryError, Feed, FeedPost, Refill, SubscriptionRequest, SubscriptionState,
};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::Node;
use crate::delivery::QueueClient;
use crate::groups::{GroupCursor, GroupsError, PAGE_MAX, PostView};
use crate::runtime::GroupClient;

/// How often a failed store is tried again.
const FAILED_RETRY: Duration = Duration::from_secs(1);

/// The problem of a subscription whose cursor has a later version.
pub(super) const UNREADABLE_CURSOR: &str = "subscription/invalid";

/// Starts feeding the node's present and future subscriptions. The tasks do not keep the node alive, and end with it.
pub(crate) fn feed_subscriptions(node: &Node) {
    let feeder = Feeder::new(node.queues(), Arc::clone(&node.parts().groups));
    if feeder.queues.has_store() && feeder.groups.is_open() {
        let syncs = feeder.queues.subscription_syncs();
        syncs.groups.get_or_init(|| Arc::downgrade(&feeder.groups));
        tokio::spawn(feeder.supervise());
    }
}

#[derive(Clone)]
pub(super) struct Feeder {
    pub(super) queues: QueueClient,
    pub(super) groups: Arc<GroupClient>,
}

impl Feeder {
    pub(super) fn new(queues: QueueClient, groups: Arc<GroupClient>) -> Self {
        Self { queues, groups }
    }

    /// Feeds a subscription that has no post for a consumer, until it has one or is at the end of the log. Its task does the
    /// same a moment later, and the queue ignores whichever feed comes second.
    pub(super) async fn feed_if_empty(&self, key: u64) -> Option<()> {
        loop {
            let states = self
                .queues
                .subscriptions(SubscriptionRequest::List)
                .await
                .ok()?;
            let state = states.into_iter().find(|state| state.key == key)?;
            // With any post in the queue, only the task knows whether there is room for more.
            if state.totals.queued > 0 || state.problem.is_some() || state.refill.is_some() {
                return Some(());
            }
            let cursor = GroupCursor::from_bytes(&state.spec.cursor).ok()?;
            let feed = self.read(&state, cursor).await.ok()?;
            // Under a stream of posts, the consumers could empty the queue before each look.
            let is_last = !feed.posts.is_empty();
            if feed.to == feed.from {
                return Some(());
            }
            self.queues
                .subscriptions(SubscriptionRequest::Feed(key, feed))
                .await
                .ok()?;
            if is_last {
                return Some(());
            }
        }
    }

    async fn supervise(self) {
        let (mut keys, mut tasks) = (BTreeSet::new(), JoinSet::new());
        while let Some(states) = self
            .ask(SubscriptionRequest::AwaitChange(keys.clone()))
            .await
        {
            for state in states.iter().filter(|state| !keys.contains(&state.key)) {
                tasks.spawn(self.clone().run(state.key, GroupId(state.spec.group)));
            }
            keys = states.iter().map(|state| state.key).collect();
            while tasks.try_join_next().is_some() {}
        }
    }

    /// Repeats a request while the queue store has failed. `None` once the node has stopped.
    async fn ask(&self, request: SubscriptionRequest) -> Option<Vec<SubscriptionState>> {
        loop {
            match self.queues.subscriptions(request.clone()).await {
                Err(DeliveryError::Closed) => return None,
                Err(_) => sleep(FAILED_RETRY).await,
                Ok(states) => return Some(states),
            }
        }
    }

    /// Returns when the subscription is gone or the node has stopped.
    async fn run(self, key: u64, group: GroupId) -> Option<()> {
        // It exists before each read, so that no post can arrive unnoticed after one.
        let mut watch = self.groups.events.watch(group);
        loop {
            let state = self.ask(SubscriptionRequest::AwaitRoom(key)).await?.pop()?;
            let cursor = GroupCursor::from_bytes(&state.spec.cursor).ok()?;
            let request = match &state.refill {
                Some(refill) => self
                    .find(group, refill)
                    .await
                    .map(|posts| Some(SubscriptionRequest::Refill(key, posts))),
                None => self.read(&state, cursor).await.map(|feed| {
                    (feed.to != feed.from).then_some(SubscriptionRequest::Feed(key, feed))
                }),
            };
            match request {
                Ok(Some(request)) => drop(self.ask(request).await?),
                Ok(None) | Err(GroupsError::NotKnown { .. }) => watch.changed().await,
                Err(GroupsError::Closed) => return None,
                Err(_) => sleep(FAILED_RETRY).await,
            }
        }
    }

    /// The next page of posts after `from`.
    async fn read(
        &self,
        state: &SubscriptionState,
        mut from: GroupCursor,
    ) -> Result<Feed, GroupsError> {
        let (spec, mut feed) = (&state.spec, Feed::default());
        let group = GroupId(spec.group);
        if let Some(started_ms) = spec.started_ms {
            from.assume_start(started_ms);
        }
        let page = self.groups.read_after(group, from, PAGE_MAX).await?;
        (feed.from, feed.to) = (spec.cursor.clone(), page.cursor.to_bytes().into());
        let since_ms = spec.since_ms;
        let is_wanted =
            |post: &PostView| since_ms.is_none_or(|since_ms| post.written_ms >= since_ms);
        if page.posts.first().map_or(has_begun(state), is_wanted) {
            feed.missed = page.missed;
        }
        for post in page.posts.into_iter().filter(is_wanted) {
            match self.readable(post) {
                Some(post) => feed.posts.push(post),
                None => feed.skipped += 1,
            }
        }
        Ok(feed)
    }

    /// Searches the whole log for the posts of a refill.
    async fn find(&self, group: GroupId, refill: &Refill) -> Result<Vec<FeedPost>, GroupsError> {
        let (mut cursor, mut found) = (GroupCursor::default(), Vec::new());
        loop {
            let page = match self.groups.read_after(group, cursor, PAGE_MAX).await {
                Err(GroupsError::NotKnown { .. }) => return Ok(found),
                page => page?,
            };
            let posts = page.posts.into_iter();
            let wanted = posts.filter(|post| refill.includes(&post.id.0));
            found.extend(wanted.filter_map(|post| self.readable(post)));
            if !page.has_more {
                return Ok(found);
            }
            cursor = page.cursor;
        }
    }

    /// `None` if this node lacks the post's key or refuses its author.
    fn readable(&self, post: PostView) -> Option<FeedPost> {
        let body = post.body?;
        let is_shown = self.queues.turns().contacts.list().shows_posts(post.author);
        is_shown.then(|| FeedPost {
            id: post.id.0,
            author: post.author,
            written_ms: post.written_ms,
            body: body.into(),
        })
    }
}

/// Whether a subscription has reached its start time. Until then, it may not have wanted an evicted post.
pub(super) fn has_begun(state: &SubscriptionState) -> bool {
    let totals = &state.totals;
    state.spec.since_ms.is_none() || totals.queued + totals.acked + totals.skipped > 0
}
