//! Posts batches as messages are sent: with a key for each post, and waiting for room.

use std::time::Duration;

use overlane_peer::groups::{Ask, Reply};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::{Group, GroupsError, Posted};
use crate::runtime::{GroupCommand, PostKey};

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
            PostKey { key, duplicates }
        });
        let group = self.id;
        let post = match key {
            Some(key) => GroupCommand::PostKeyed(group, bodies, key),
            None => GroupCommand::Ask(Ask::Post { group, bodies }),
        };
        match self.node.parts().groups.command(post).await? {
            Reply::Posted(posts) => Ok(PostedBatch {
                posts,
                duplicates: counted.try_recv().unwrap_or_default(),
            }),
            _ => Err(GroupsError::Closed),
        }
    }
}
