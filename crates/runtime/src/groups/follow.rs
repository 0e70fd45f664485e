//! Streams a group's posts.

use std::collections::VecDeque;
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use parking_lot::Mutex;

use super::{Group, GroupId, GroupsError, PAGE_MAX, PostView};
use crate::runtime::GroupWatch;
use crate::until_error::UntilError;

/// A group's posts, from [`Group::follow`]. As a [`Stream`], it ends after its first error.
pub struct Follow {
    group: GroupId,
    /// It keeps the read in progress. The mutex is never locked, and only makes the type `Sync`.
    posts: Mutex<BoxStream<'static, Result<PostView, GroupsError>>>,
    end: UntilError,
}

impl Follow {
    pub(super) fn new(group: Group, from: u64) -> Self {
        let id = group.id;
        let reader = Reader {
            watch: group.watch(),
            group,
            from,
            page: VecDeque::new(),
            more: true,
            may_be_out: false,
        };
        let posts = stream::unfold(reader, |mut reader| async move {
            Some((reader.next().await, reader))
        });
        Self {
            group: id,
            posts: Mutex::new(posts.boxed()),
            end: UntilError::default(),
        }
    }

    /// Waits for the next post. This method is cancel safe, and takes precedence over `StreamExt::next`.
    ///
    /// # Errors
    /// [`GroupsError`] if the node has left the group, was removed, or has shut down.
    pub async fn next(&mut self) -> Result<PostView, GroupsError> {
        let next = self.posts.get_mut().next().await;
        next.unwrap_or(Err(GroupsError::Closed))
    }
}

impl Stream for Follow {
    type Item = Result<PostView, GroupsError>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { posts, end, .. } = self.get_mut();
        let or_closed = |next: Option<_>| next.unwrap_or(Err(GroupsError::Closed));
        end.poll(|| posts.get_mut().poll_next_unpin(context).map(or_closed))
    }
}

impl fmt::Debug for Follow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Follow")
            .field("group", &self.group)
            .finish_non_exhaustive()
    }
}

struct Reader {
    group: Group,
    watch: GroupWatch,
    from: u64,
    page: VecDeque<PostView>,
    /// Whether there may be posts that were not read.
    more: bool,
    /// Whether the last page was not current, as after a removal.
    may_be_out: bool,
}

impl Reader {
    async fn next(&mut self) -> Result<PostView, GroupsError> {
        loop {
            if let Some(post) = self.page.pop_front() {
                return Ok(post);
            }
            if !self.more {
                if self.may_be_out && self.group.check_standing().await.is_err() {
                    // The node may have been invited again while it was off.
                    self.group.await_first_sync().await;
                    self.group.check_standing().await?;
                }
                self.watch.changed().await;
                self.more = true;
            }
            let page = self.group.page(self.from, PAGE_MAX).await?;
            let after_last = page.posts.last().map(|last| last.seq.saturating_add(1));
            self.from = page.next.or(after_last).unwrap_or(self.from);
            self.more = page.next.is_some();
            self.may_be_out = !page.is_current;
            self.page = page.posts.into();
        }
    }
}
