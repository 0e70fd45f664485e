//! Listeners, presence and followers as streams.

use anyhow::{Context, Result};
use futures_util::{FutureExt, Stream, StreamExt, TryStreamExt};
use overlane_node::groups::GroupsError;
use overlane_node::live::{LiveError, PresenceChange};
use overlane_node::testing;
use tokio::time::timeout;

use super::PATIENCE;

/// Cancels every wait after its first poll.
async fn next_cancelling<S: Stream + Unpin>(stream: &mut S) -> Result<S::Item> {
    let next = async {
        loop {
            if let Some(item) = stream.next().now_or_never() {
                return item;
            }
            tokio::task::yield_now().await;
        }
    };
    timeout(PATIENCE, next).await?.context("an item")
}

#[tokio::test]
async fn cancelled_waits_of_a_stream_lose_nothing() -> Result<()> {
    let node = testing::node().await?;
    let group = node.create_group("chat", &[]).await?;
    let mut presence = group.presence()?;
    let mut readings = group.live("heat").listen()?;
    let mut posts = group.follow(0);
    for change in [PresenceChange::Here(node.did()), PresenceChange::Current] {
        assert_eq!(next_cancelling(&mut presence).await??, change);
    }
    for text in ["one", "two", "three"] {
        assert!(readings.try_next().now_or_never().is_none());
        assert!(posts.try_next().now_or_never().is_none());
        group.live("heat").send(text)?;
        group.post_one(text).await?;
        assert_eq!(next_cancelling(&mut readings).await??.text(), Some(text));
        assert_eq!(next_cancelling(&mut posts).await??.text(), Some(text));
    }
    Ok(())
}

#[tokio::test]
async fn a_stream_ends_after_its_first_error() -> Result<()> {
    let node = testing::node().await?;
    let group = node.create_group("chat", &[]).await?;
    let listeners = [node.live("pose").listen()?, group.live("pose").listen()?];
    let presence = group.presence()?;
    let posts = group.follow(0);
    node.shutdown().await;
    for listener in listeners {
        let items: Vec<_> = listener.take(2).collect().await;
        assert_eq!(items, [Err(LiveError::Closed)]);
    }
    let changes: Vec<_> = presence.take(2).collect().await;
    assert_eq!(changes, [Err(LiveError::Closed)]);
    let errors: Vec<_> = posts.take(2).map(Result::err).collect().await;
    assert_eq!(errors, [Some(GroupsError::Closed)]);
    Ok(())
}

#[tokio::test]
async fn next_returns_a_result_although_stream_ext_is_in_scope() -> Result<()> {
    let node = testing::node().await?;
    let group = node.create_group("chat", &[]).await?;
    group.post_one("hello").await?;
    let mut presence = group.presence()?;
    let posts = &mut group.follow(0);
    assert_eq!(presence.next().await?, PresenceChange::Here(node.did()));
    assert_eq!(posts.next().await?.text(), Some("hello"));
    node.shutdown().await;
    for _ in 0..2 {
        assert_eq!(presence.next().await, Err(LiveError::Closed));
        assert_eq!(posts.next().await.err(), Some(GroupsError::Closed));
    }
    Ok(())
}
