//! Lists, retries and discards this node's posts that were refused or lost.

use overlane_runtime::groups::{EnvelopeId, RefusedPost};
use serde::{Deserialize, Serialize};

use super::named;
use crate::api::error::ApiError;
use crate::api::extract::{Answer, bad_request};
use crate::api::state::Shared;

/// A page ends once its bodies exceed this size.
const REFUSED_PAGE_BYTES: usize = 4 << 20;

/// A request for this node's refused posts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RefusedPostsRequest {
    /// The group's local name or network-wide id.
    pub group: String,
    /// The `next` of the previous page.
    #[serde(default)]
    pub after: Option<String>,
}

/// A page of this node's posts to a group that were refused or lost.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct RefusedPostsReport {
    /// Oldest first.
    pub posts: Vec<RefusedPostReport>,
    /// The `after` value for the next page, if there is one.
    pub next: Option<String>,
}

/// A post that was refused or lost.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct RefusedPostReport {
    /// The ID that posting it returned.
    pub id: String,
    /// When it was refused, in Unix milliseconds.
    pub refused_ms: u64,
    /// The error code.
    pub code: String,
    /// The body, if it is UTF-8.
    pub text: Option<String>,
    /// The body in hexadecimal; null if this node had evicted the post, which then cannot be retried.
    pub body: Option<String>,
}

/// A request to retry or discard refused posts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SettlePostsRequest {
    /// The group's local name or network-wide id.
    pub group: String,
    /// The IDs of the refused posts.
    pub posts: Vec<String>,
}

/// The result of retrying or discarding refused posts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct SettledPostsReport {
    /// The IDs of the new posts after a retry, and otherwise those of the discarded ones.
    pub posts: Vec<String>,
}

pub(in crate::api) async fn refused(
    daemon: Shared,
    asked: RefusedPostsRequest,
) -> Answer<RefusedPostsReport> {
    let RefusedPostsRequest { group, after } = asked;
    let all = named(&daemon.node, &group).await?.refused().await?;
    let after = after.as_deref().map(post_id).transpose()?;
    let position = all.iter().position(|post| Some(post.id) == after);
    let mut later = all.iter().skip(position.map_or(0, |at| at + 1)).peekable();
    let (mut posts, mut bytes) = (Vec::new(), 0);
    while let Some(post) = later.next_if(|_| bytes <= REFUSED_PAGE_BYTES) {
        bytes += post.body.as_ref().map_or(0, Vec::len);
        posts.push(report(post));
    }
    let next = later.peek().and(posts.last()).map(|post| post.id.clone());
    Ok(RefusedPostsReport { posts, next })
}

pub(in crate::api) async fn retry_posts(
    daemon: Shared,
    asked: SettlePostsRequest,
) -> Answer<SettledPostsReport> {
    let SettlePostsRequest { group, posts } = asked;
    let group = named(&daemon.node, &group).await?;
    let posted = group.retry(post_ids(&posts)?).await?;
    let posts = posted.iter().map(|post| post.id.to_string()).collect();
    Ok(SettledPostsReport { posts })
}

pub(in crate::api) async fn discard_posts(
    daemon: Shared,
    asked: SettlePostsRequest,
) -> Answer<SettledPostsReport> {
    let SettlePostsRequest { group, posts } = asked;
    let group = named(&daemon.node, &group).await?;
    group.discard(post_ids(&posts)?).await?;
    Ok(SettledPostsReport { posts })
}

fn post_ids(texts: &[String]) -> Result<Vec<EnvelopeId>, ApiError> {
    texts.iter().map(|text| post_id(text)).collect()
}

fn post_id(text: &str) -> Result<EnvelopeId, ApiError> {
    let id = hex::FromHex::from_hex(text).map(overlane_recon::Id);
    id.map_err(|_| {
        bad_request(format!(
            "{text:?} is not a post's ID, which has 64 hexadecimal digits"
        ))
    })
}

fn report(post: &RefusedPost) -> RefusedPostReport {
    RefusedPostReport {
        id: post.id.to_string(),
        refused_ms: post.refused_ms,
        code: post.code.clone(),
        text: post.text().map(str::to_owned),
        body: post.body.as_ref().map(hex::encode),
    }
}
