//! Lists this node's posts that wait for a host.

use overlane_runtime::groups::{EnvelopeId, UnsentPost};
use serde::{Deserialize, Serialize};

use super::named;
use crate::api::extract::{Answer, bad_request};
use crate::api::state::Shared;

/// The most posts in one answer. Their bodies take less than 8 MiB.
const UNSENT_PAGE_MAX: usize = 128;

/// A request for this node's unsent posts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UnsentPostsRequest {
    /// The group's local name or network-wide id.
    pub group: String,
    /// The `next` of the previous page.
    #[serde(default)]
    pub after: Option<String>,
}

/// A page of this node's posts that no host has confirmed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct UnsentPostsReport {
    /// Oldest first.
    pub posts: Vec<UnsentPostReport>,
    /// The `after` value for the next page, if there is one.
    pub next: Option<String>,
}

/// A post of this node's that waits for a host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct UnsentPostReport {
    /// The post id, which it keeps in the log.
    pub id: String,
    /// When it was written, in Unix milliseconds.
    pub written_ms: u64,
    /// The body, if it is UTF-8.
    pub text: Option<String>,
    /// The body in hexadecimal; null if this node no longer has the key.
    pub body: Option<String>,
}

pub(in crate::api) async fn unsent(
    daemon: Shared,
    asked: UnsentPostsRequest,
) -> Answer<UnsentPostsReport> {
    let UnsentPostsRequest { group, after } = asked;
    let group = named(&daemon.node, &group).await?;
    let after = after.map(hex::FromHex::from_hex).transpose();
    let after = after.map_err(|_| bad_request("`after` is not the `next` of an earlier page"))?;
    let after: Option<EnvelopeId> = after.map(overlane_recon::Id);
    // One more shows whether another page follows.
    let mut posts = group.unsent_after(after, UNSENT_PAGE_MAX + 1).await?;
    let has_more = posts.len() > UNSENT_PAGE_MAX;
    posts.truncate(UNSENT_PAGE_MAX);
    let posts = Vec::from_iter(posts.iter().map(report));
    let next = has_more.then(|| posts.last().map(|post| post.id.clone()));
    Ok(UnsentPostsReport {
        next: next.flatten(),
        posts,
    })
}

fn report(post: &UnsentPost) -> UnsentPostReport {
    UnsentPostReport {
        id: post.id.to_string(),
        written_ms: post.written_ms,
        text: post.text().map(str::to_owned),
        body: post.body.as_ref().map(hex::encode),
    }
}
