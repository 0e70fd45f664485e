//! Posts as messages are sent: one body at a time, with a key for each post, and waiting for room.

use std::time::Duration;

use bytes::Bytes;
use overlane_peer::groups::{Ask, Reply};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::{EnvelopeId, Group, GroupsError, Posted, UnsentPost};

/// A host can confirm posts without an event, so a full backlog is also looked at this often.
const ROOM_RECHECK: Duration = Duration::from_millis(250);

/// The options of [`Group::post_with`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PostOptions {
    /// The idempotency key: for 7 days, a repeat returns the first posts.
    pub key: Option<String>,
    /// Gives each post the key `KEY:N`, counting from this number, so that a repeat may be cut into other batches.
    pub first: Option<u64>,
    /// How long to wait while too many of this node's posts wait for the host.
    pub wait: Duration,
}

impl PostOptions {
    /// Sets the idempotency key.
    #[must_use]
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Gives each post a key of its own, counting from this number.
    #[must_use]
    pub fn first(mut self, number: u64) -> Self {
        self.first = Some(number);
        self
    }

    /// Sets how long to wait for room.
    #[must_use]
    pub fn wait(mut self, wait: Duration) -> Self {
        self.wait = wait;
        self
    }
}

/// The result of [`Group::post_with`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PostedBatch {
    /// The posts, in the order of their bodies.
    pub posts: Vec<Posted>,
    /// With [`PostOptions::first()`], how many of them were posted before.
    pub duplicates: usize,
}

impl Group {
    /// Posts one body, and returns once it is on this node's disk. Like [`Node::message`](crate::Node::message), it
    /// takes text, bytes or the result of [`to_json`](crate::delivery::to_json). [`post_with`](Self::post_with) adds
    /// batches, idempotency keys and waiting for room.
    ///
    /// ```
    /// # use overlane_runtime::delivery::to_json;
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = overlane_runtime::testing::node().await?;
    /// let chat = node.create_group("chat", &[]).await?;
    /// chat.post_one("hello").await?;
    /// chat.post_one(to_json(&[1, 2])?).await?;
    /// let mut posts = chat.follow(0);
    /// assert_eq!(posts.next().await?.text(), Some("hello"));
    /// assert_eq!(posts.next().await?.json::<[u8; 2]>()?, [1, 2]);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`GroupsError`], as for a body above [`POST_BODY_MAX_BYTES`](super::POST_BODY_MAX_BYTES).
    pub async fn post_one(&self, body: impl Into<Bytes>) -> Result<Posted, GroupsError> {
        let mut posted = self.post(vec![body.into().into()]).await?;
        posted.pop().ok_or(GroupsError::Closed)
    }

    /// This node's posts that no host has confirmed, oldest first. Readers get a member's post only once a host has
    /// numbered it, so a program shows these after the log. A host has none.
    ///
    /// A post keeps its id when it appears in the log. Skip the ids that you have read there: a host may confirm a post
    /// between two calls, and after a failover readers get unsent posts too.
    ///
    /// # Errors
    /// [`GroupsError`]
    pub async fn unsent(&self) -> Result<Vec<UnsentPost>, GroupsError> {
        self.unsent_after(None, usize::MAX).await
    }

    /// A page of [`unsent`](Self::unsent), for the local API.
    #[doc(hidden)]
    pub async fn unsent_after(
        &self,
        after: Option<EnvelopeId>,
        most: usize,
    ) -> Result<Vec<UnsentPost>, GroupsError> {
        if !self.is_granted() {
            return Err(GroupsError::NotKnown { group: self.id });
        }
        let group = self.id;
        self.node
            .parts()
            .groups
            .query(move |groups, now| groups.unsent_posts_after(group, after, most, now))
            .await
    }

    /// Like [`post`](Self::post), with idempotency keys, and waiting for room instead of failing at once.
    ///
    /// # Errors
    /// Those of [`post_once`](Self::post_once). After [`GroupsError::PostsWaiting`], none of the batch is posted.
    pub async fn post_with(
        &self,
        bodies: &[Vec<u8>],
        options: &PostOptions,
    ) -> Result<PostedBatch, GroupsError> {
        let (started, mut watch) = (Instant::now(), self.watch());
        loop {
            let posted = self.try_post(bodies.to_vec(), options).await;
            let left = options.wait.saturating_sub(started.elapsed());
            if !matches!(posted, Err(GroupsError::PostsWaiting)) || left.is_zero() {
                return posted;
            }
            let _ = timeout(left.min(ROOM_RECHECK), watch.changed()).await;
        }
    }

    pub(super) async fn try_post(
        &self,
        bodies: Vec<Vec<u8>>,
        options: &PostOptions,
    ) -> Result<PostedBatch, GroupsError> {
        let (duplicates, mut counted) = oneshot::channel();
        let key = options.key.clone().map(|text| {
            let mut key = overlane_peer::groups::PostKey::default();
            (key.text, key.first) = (text, options.first);
            key.app = self.node.grant().map(|grant| grant.app.clone());
            key
        });
        let group = self.id;
        let post = self
            .node
            .parts()
            .groups
            .command(move |groups, id, now| match key {
                Some(key) => _ = duplicates.send(groups.post_keyed(id, group, &bodies, &key, now)),
                None => groups.ask(id, Ask::Post { group, bodies }, now),
            });
        match post.await? {
            Reply::Posted(posts) => Ok(PostedBatch {
                posts,
                duplicates: counted.try_recv().unwrap_or_default(),
            }),
            _ => Err(GroupsError::Closed),
        }
    }
}
