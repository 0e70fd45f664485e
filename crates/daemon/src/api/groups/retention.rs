//! Shows and sets the limits by which this node evicts one group's posts.

use overlane_runtime::groups::{Full, GroupRetention};
use serde::{Deserialize, Serialize};

use super::named;
use crate::api::error::ApiError;
use crate::api::extract::{Answer, bad_request};
use crate::api::state::Shared;
use crate::home::{KEYS, Kind};

/// A request to change a group's limits on this node. An omitted one stays as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RetentionRequest {
    /// The group's local name or network-wide id.
    pub group: String,
    /// How long a post is kept after its arrival.
    #[serde(default, deserialize_with = "crate::api::duration::optional_millis")]
    pub keep_ms: Option<u64>,
    /// The most posts.
    pub keep_posts: Option<u64>,
    /// Their greatest total size in bytes.
    pub keep_max_bytes: Option<u64>,
    /// Whether each member's last post is spared from expiry.
    pub keep_latest: Option<bool>,
    /// First return to the node's limits, without `keep_latest`.
    #[serde(default)]
    pub reset: bool,
}

/// The limits by which this node evicts a group's posts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct RetentionReport {
    /// The group's network-wide id.
    pub group: String,
    /// How long a post is kept after its arrival, in milliseconds; null if posts do not expire.
    pub keep_ms: Option<u64>,
    /// The most posts.
    pub keep_posts: u64,
    /// Their greatest total size in bytes.
    pub keep_max_bytes: u64,
    /// Whether each member's last post is spared from expiry.
    pub keep_latest: bool,
    /// Whether this host evicts nothing at the two size limits, because nobody has set one. It then refuses the posts of
    /// authors who have used their share.
    pub refuses: bool,
    /// The names of the limits that follow the node's configuration.
    pub inherited: Vec<String>,
    /// Whether `keep_latest` follows the member's host.
    pub latest_from_host: bool,
    /// About how many posts exceed the limits, and have yet to be evicted.
    pub evicting: u64,
}

/// A limit has the range of the configuration key that it replaces.
fn checked(field: &str, value: Option<u64>) -> Result<Option<u64>, ApiError> {
    let key = KEYS
        .iter()
        .find(|key| key.name.strip_prefix("groups.") == Some(field));
    match (key.map(|key| (key.kind, key.unit)), value) {
        (Some((Kind::Number(least, most), unit)), Some(value))
            if !(least..=most).contains(&value) =>
        {
            Err(bad_request(format!(
                "{field} cannot be {value}: give {least} to {most} {unit}"
            )))
        }
        _ => Ok(value),
    }
}

pub(in crate::api) async fn retention(
    daemon: Shared,
    asked: RetentionRequest,
) -> Answer<RetentionReport> {
    let group = named(&daemon.node, &asked.group).await?;
    let before = group.status().await?.retention;
    let mut own = match asked.reset {
        true => GroupRetention::default(),
        false => before,
    };
    own.keep_latest = asked.keep_latest.unwrap_or(own.keep_latest);
    own.expire_latest = asked.keep_latest.map_or(own.expire_latest, |keeps| !keeps);
    let mut inherited = Vec::new();
    for (field, limit, value) in [
        ("keep_ms", &mut own.keep_ms, asked.keep_ms),
        ("keep_posts", &mut own.keep_posts, asked.keep_posts),
        (
            "keep_max_bytes",
            &mut own.keep_max_bytes,
            asked.keep_max_bytes,
        ),
    ] {
        *limit = checked(field, value)?.or(*limit);
        inherited.extend(limit.is_none().then(|| field.to_owned()));
    }
    if own != before {
        group.set_retention(own).await?;
    }
    let (limits, status) = (group.limits().await?, group.status().await?);
    Ok(RetentionReport {
        group: group.id().to_string(),
        keep_ms: Some(limits.age_ms).filter(|age_ms| *age_ms != u64::MAX),
        refuses: limits.full == Full::Refuse && group.view().await?.host,
        keep_posts: limits.entries,
        keep_max_bytes: limits.bytes,
        keep_latest: status.keeps_latest,
        latest_from_host: status.keeps_latest && !own.keep_latest,
        evicting: status.excess,
        inherited,
    })
}
