//! Copies posts from the groups' logs into the receive queue, with one task for each subscription.
//!
//! A task keeps no position of its own. Every turn starts from the cursor that the queue has committed, so any failure
//! is handled by starting another turn.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use overlane_core::group::GroupId;
use overlane_delivery::{DeliveryError, Feed, FeedPost, SubscriptionRequest, SubscriptionState};
use tokio::sync::broadcast::{self, error::RecvError};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::Node;
use crate::contacts::Contacts;
use crate::delivery::QueueClient;
use crate::groups::{GroupCursor, GroupEvent, GroupsError, PAGE_MAX, PostView};
use crate::runtime::GroupClient;

/// How often a failed store is tried again.
const FAILED_RETRY: Duration = Duration::from_secs(1);

/// The problem of a subscription whose cursor has a later version.
pub(super) const UNREADABLE_CURSOR: &str = "subscription/invalid";

/// Starts feeding the node's present and future subscriptions. The tasks do not keep the node alive, and end with it.
pub(crate) fn feed_subscriptions(node: &Node) {
    let feeder = Feeder {
        queues: node.queues(),
        groups: Arc::clone(&node.parts().groups),
        contacts: node.contacts().clone(),
    };
    if feeder.queues.has_store() && feeder.groups.is_open() {
        tokio::spawn(feeder.supervise());
    }
}

#[derive(Clone)]
struct Feeder {
    queues: QueueClient,
    groups: Arc<GroupClient>,
    contacts: Contacts,
}

impl Feeder {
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
        loop {
            let state = self.ask(SubscriptionRequest::AwaitRoom(key)).await?.pop()?;
            let cursor = GroupCursor::from_bytes(&state.spec.cursor).ok()?;
            // Subscribed before the read, so that no post can arrive unnoticed between the two.
            let mut events = self.groups.events();
            match self.read(group, cursor, state.spec.since_ms).await {
                Ok(feed) if feed.to != feed.from => {
                    self.ask(SubscriptionRequest::Feed(key, feed)).await?;
                }
                Ok(_) | Err(GroupsError::NotKnown { .. }) => changed(&mut events, group).await?,
                Err(GroupsError::Closed) => return None,
                Err(_) => sleep(FAILED_RETRY).await,
            }
        }
    }

    /// The next page of posts after `from`.
    async fn read(
        &self,
        group: GroupId,
        from: GroupCursor,
        since_ms: Option<u64>,
    ) -> Result<Feed, GroupsError> {
        let mut feed = Feed::default();
        feed.from = from.to_bytes().into();
        let page = self.groups.read_after(group, from, PAGE_MAX).await?;
        let is_wanted =
            |post: &PostView| since_ms.is_none_or(|since_ms| post.written_ms >= since_ms);
        if page.posts.first().is_some_and(is_wanted) {
            feed.missed = page.missed;
        }
        let contacts = self.contacts.list();
        for post in page.posts.into_iter().filter(is_wanted) {
            match post.body.filter(|_| contacts.shows_posts(post.author)) {
                None => feed.skipped += 1,
                Some(body) => feed.posts.push(FeedPost {
                    id: post.id.0,
                    author: post.author,
                    written_ms: post.written_ms,
                    body: body.into(),
                }),
            }
        }
        feed.to = page.cursor.to_bytes().into();
        Ok(feed)
    }
}

/// Waits for an event of a group. `None` once the node has stopped.
pub(in crate::groups) async fn changed(
    events: &mut broadcast::Receiver<GroupEvent>,
    id: GroupId,
) -> Option<()> {
    loop {
        match events.recv().await {
            Ok(
                GroupEvent::Kept { group, .. }
                | GroupEvent::Complete { group, .. }
                | GroupEvent::Keys { group }
                | GroupEvent::Roster { group, .. }
                | GroupEvent::PostRefused { group, .. },
            ) if group != id => {}
            Ok(_) | Err(RecvError::Lagged(_)) => return Some(()),
            Err(RecvError::Closed) => return None,
        }
    }
}
