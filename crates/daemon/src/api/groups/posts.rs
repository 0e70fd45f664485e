//! Writes and reads posts as text, hexadecimal or bytes.

use std::fmt;
use std::time::{Duration, Instant};

use axum::http::HeaderMap;
use axum::response::Response;
use data_encoding::HEXLOWER;
use overlane_batch::cbor::from_cbor;
use overlane_runtime::contacts::ContactList;
use overlane_runtime::deadline::Deadline;
use overlane_runtime::groups::{
    CursorPage, Group, GroupCursor, GroupsError, POST_BODY_MAX_BYTES, PostOptions, PostView,
};
use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::{PageReport, PostReport, PostedPost, ReadGroupRequest, named};
use crate::api::body::{ByteString, Content};
use crate::api::error::ApiError;
use crate::api::extract::{Answer, Period, RawBody, bad_request, bytes, idempotency_key};
use crate::api::format::Format;
use crate::api::object::Object;
use crate::api::state::Shared;

/// A request that waits for room notices a shutdown within this time.
const STOP_CHECK: Duration = Duration::from_millis(500);

/// A read waits at most this long, so that it outlasts neither a shutdown nor its token by more.
const READ_WAIT_MAX: Duration = Duration::from_secs(1);

/// Room for the fields of a post in a response, apart from its body.
const DESCRIPTION_BYTES: usize = 256;

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub(in crate::api) struct PostParams {
    /// The group's local name or network-wide id. With it, the request body is one post, whatever its content type.
    group: Option<String>,
    /// How long to wait while too many posts wait for the host. The default is not to wait.
    #[cfg_attr(test, param(value_type = Option<String>))]
    wait: Option<Period>,
    /// Gives each post the idempotency key `KEY:N`, counting from this number.
    first: Option<u64>,
}

/// A request to post to a group, with either `bodies` or `texts`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, schema(as = PostRequest))]
pub(in crate::api) struct Posts {
    /// The group's local name or network-wide id.
    group: String,
    /// The body of each post, in hexadecimal. In CBOR, a body may also be a byte string.
    #[cfg_attr(test, schema(value_type = Option<Vec<String>>, nullable = false))]
    bodies: Option<Vec<Body>>,
    /// The body of each post, as text.
    #[cfg_attr(test, schema(nullable = false))]
    texts: Option<Vec<String>>,
}

enum Body {
    Hex(String),
    Bytes(Vec<u8>),
}

impl<'de> Deserialize<'de> for Body {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(BodyVisitor)
    }
}

struct BodyVisitor;

impl Visitor<'_> for BodyVisitor {
    type Value = Body;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string of hexadecimal digits, or a CBOR byte string")
    }

    fn visit_str<E: Error>(self, hex: &str) -> Result<Body, E> {
        Ok(Body::Hex(hex.to_owned()))
    }

    fn visit_bytes<E: Error>(self, body: &[u8]) -> Result<Body, E> {
        Ok(Body::Bytes(body.to_vec()))
    }
}

/// The group and the bodies of a request.
fn read_posts(
    group: Option<String>,
    headers: &HeaderMap,
    body: RawBody,
) -> Result<(String, Vec<Vec<u8>>), ApiError> {
    if let Some(group) = group {
        let body = body.map_err(|rejection| match rejection.into() {
            ApiError::TooLarge { unit, .. } => ApiError::TooLarge {
                limit: POST_BODY_MAX_BYTES,
                unit,
            },
            other => other,
        })?;
        return Ok((group, vec![body.into()]));
    }
    let body = body.map_err(|rejection| bad_request(rejection.body_text()))?;
    let Object(Posts {
        group,
        bodies,
        texts,
    }) = match Content::read(headers, body)? {
        Content::Json(json) => axum::Json::from_bytes(&json)?.0,
        Content::Cbor(cbor) => from_cbor(&cbor).map_err(bad_request)?,
        Content::Text(_) => {
            return Err(bad_request(
                "expected the header Content-Type: application/json, or ?group=NAME to post the body as it is",
            ));
        }
    };
    let decode = |body| match body {
        Body::Hex(hex) => bytes("bodies", &hex),
        Body::Bytes(body) => Ok(body),
    };
    match (bodies, texts) {
        (Some(bodies), None) => Ok((
            group,
            bodies.into_iter().map(decode).collect::<Result<_, _>>()?,
        )),
        (None, Some(texts)) => Ok((group, texts.into_iter().map(String::into_bytes).collect())),
        _ => Err(bad_request(
            "give either \"texts\" or, in hexadecimal, \"bodies\"",
        )),
    }
}

/// The posts that were stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[cfg_attr(test, schema(as = PostedReport))]
#[non_exhaustive]
pub struct PostsAccepted {
    /// In the order of the request.
    pub posts: Vec<PostedPost>,
    /// With `first`: how many of them were posted before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duplicates: Option<u64>,
}

pub(in crate::api) async fn post(
    daemon: Shared,
    params: PostParams,
    headers: HeaderMap,
    body: RawBody,
) -> Answer<PostsAccepted> {
    let started = Instant::now();
    let key = idempotency_key(&headers);
    let (group, bodies) = read_posts(params.group, &headers, body)?;
    let group = named(&daemon.node, &group).await?;
    let (mut options, wait) = (PostOptions::default(), params.wait.unwrap_or_default().0);
    (options.key, options.first) = (key?, params.first);
    let posted = loop {
        options.wait = wait.saturating_sub(started.elapsed()).min(STOP_CHECK);
        match group.post_with(&bodies, &options).await {
            Err(GroupsError::PostsWaiting) if *daemon.stopping.borrow() => {
                return Err(ApiError::Stopping);
            }
            Err(GroupsError::PostsWaiting) if started.elapsed() < wait => {}
            posted => break posted?,
        }
    };
    let posts = posted.posts.into_iter().map(|post| PostedPost {
        id: HEXLOWER.encode(&post.id.0),
        seq: post.seq,
    });
    Ok(PostsAccepted {
        posts: posts.collect(),
        duplicates: params.first.map(|_| posted.duplicates as u64),
    })
}

impl PostReport {
    /// Not generic, so that it is compiled with this crate's optimisation.
    pub fn to_json(&self) -> serde_json::Result<Vec<u8>> {
        crate::api::to_json(self)
    }
}

/// `encode` returns a body's `text` and `body`.
fn named_posts<B>(
    posts: Vec<PostView>,
    contacts: &ContactList,
    encode: impl Fn(Vec<u8>) -> (Option<String>, B),
) -> Vec<PostReport<B>> {
    let name = |post: PostView| {
        let (text, body) = post.body.map(&encode).unzip();
        PostReport {
            seq: post.seq,
            id: HEXLOWER.encode(&post.id.0),
            author: HEXLOWER.encode(&post.author.0),
            written_ms: post.written_ms,
            epoch: post.epoch,
            text: text.flatten(),
            author_name: contacts.display_name(post.author),
            author_published_name: contacts.published_name(post.author),
            hidden: body.is_none() && !contacts.shows_posts(post.author),
            body,
        }
    };
    posts.into_iter().map(name).collect()
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub(in crate::api) struct ReadParams {
    /// The `cursor` of the previous page; or to begin, `new` for the number `from`, `now`, or `last` for each author's
    /// last post. The response then has `missed`, and a `cursor` that stays valid if the node goes back in time.
    cursor: Option<String>,
    /// With `cursor`: how long to wait for a post, up to a second. The default is not to wait.
    #[cfg_attr(test, param(value_type = Option<String>))]
    wait: Option<Period>,
}

async fn read_after(
    group: &Group,
    cursor: &str,
    asked: &ReadGroupRequest,
    wait: Duration,
) -> Result<CursorPage, ApiError> {
    let cursor = match cursor {
        "new" => GroupCursor::at(asked.from),
        "now" => group.cursor_at_end().await?,
        "last" => group.cursor_at_last().await?,
        text => text
            .parse::<GroupCursor>()
            .map_err(|error| bad_request(error.to_string()))?,
    };
    if cursor.group().is_some_and(|other| other != group.id()) {
        return Err(bad_request(
            "the cursor belongs to another group: keep one for each group",
        ));
    }
    let most = asked.most.unwrap_or(usize::MAX);
    Ok(group
        .read_after(cursor, most, Deadline::cap(wait.min(READ_WAIT_MAX)))
        .await?)
}

pub(in crate::api) async fn read(
    daemon: Shared,
    format: Format,
    asked: ReadGroupRequest,
    params: ReadParams,
) -> Result<Response, ApiError> {
    let group = named(&daemon.node, &asked.group).await?;
    let (mut cursor, mut missed) = (None, None);
    let (posts, next, current) = match &params.cursor {
        Some(position) => {
            let page =
                read_after(&group, position, &asked, params.wait.unwrap_or_default().0).await?;
            (cursor, missed) = (Some(page.cursor.to_string()), Some(page.missed));
            (
                page.posts,
                page.has_more.then_some(page.cursor.number()),
                page.is_current,
            )
        }
        None => {
            let page = group
                .read(asked.from, asked.most.unwrap_or(usize::MAX))
                .await?;
            (page.posts, page.next, page.is_current)
        }
    };
    let contacts = daemon.node.contacts().list();
    let sizes = posts
        .iter()
        .map(|post| post.body.as_ref().map_or(0, Vec::len));
    let bytes = sizes.sum::<usize>() + posts.len() * DESCRIPTION_BYTES;
    Ok(match format {
        Format::Cbor => {
            let posts = named_posts(posts, &contacts, |body| (None, ByteString(body.into())));
            format.respond(
                &PageReport {
                    posts,
                    next,
                    cursor,
                    missed,
                    current,
                },
                bytes,
            )
        }
        Format::Json => {
            let posts = named_posts(posts, &contacts, |body| {
                let hex = HEXLOWER.encode(&body);
                (String::from_utf8(body).ok(), hex)
            });
            format.respond(
                &PageReport {
                    posts,
                    next,
                    cursor,
                    missed,
                    current,
                },
                2 * bytes,
            )
        }
    })
}
