//! Sends and streams live messages, and reports their counts.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::{HeaderMap, Uri};
use axum::response::{IntoResponse, Response};
use data_encoding::HEXLOWER;
use futures_util::stream::{StreamExt, unfold};
use overlane_core::Did;
use overlane_core::wire::bounds::MESSAGE_MAX_BYTES;
use overlane_runtime::Node;
use overlane_runtime::live::{BODY_MAX_BYTES, LiveError, LiveListener, LiveMessage};
use serde::{Deserialize, Serialize};

use super::error::ApiError;
use super::extract::{Answer, Period, bad_request};
use super::json::Json;
use super::send_buffer::Shrink;
use super::state::{Daemon, Shared, stopped};
use super::streams::{accepts_events, heartbeat_interval, line, lines, server_sent};
use super::types::Cause;

/// The namespace of a send that names none, as for other messages.
pub(super) const NAMESPACE_DEFAULT: &str = "text";

/// A live message, as one line of `GET /v1/live`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct LiveLine {
    /// The sender.
    pub from: String,
    /// The sender's name, if it is a contact.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from_name: Option<String>,
    /// The name that the overlay's owner has published for `from`. It grants nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from_published_name: Option<String>,
    /// The size of the body.
    pub bytes: u64,
    /// The body, if it is UTF-8.
    pub text: Option<String>,
    /// The body in hexadecimal, if it is not UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hex: Option<String>,
    /// How many messages of this sender in this namespace were dropped since its previous line. It is null if the node
    /// cannot know, as after a restart of the sender.
    #[cfg_attr(test, schema(required))]
    pub missed: Option<u64>,
    /// Identifies what one run of the sender gives to this namespace of this node.
    pub stream: u64,
    /// Its number in that stream, from 0. With both, a client can count what it has missed between two connections.
    pub index: u64,
}

impl LiveLine {
    fn of(message: &LiveMessage, daemon: &Daemon) -> Self {
        let text = str::from_utf8(&message.body).ok();
        Self {
            from: message.from.to_string(),
            from_name: daemon.name_of(message.from),
            from_published_name: daemon.published_name(message.from),
            bytes: message.body.len() as u64,
            text: text.map(str::to_owned),
            hex: text.is_none().then(|| HEXLOWER.encode(&message.body)),
            missed: message.missed,
            stream: message.stream,
            index: message.index,
        }
    }

    /// The body, from `text` or `hex`.
    pub fn body(&self) -> Option<Cow<'_, [u8]>> {
        if let Some(text) = &self.text {
            return Some(Cow::Borrowed(text.as_bytes()));
        }
        let digits = self.hex.as_ref()?.as_bytes();
        HEXLOWER.decode(digits).ok().map(Cow::Owned)
    }
}

/// The node has taken a live message. That does not prove its delivery.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct LiveAccepted {
    /// With `reach`, the destination that has answered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reached: Option<String>,
}

/// The node's live messages since it started.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct LiveReport {
    /// How many were `sent`, and how many were dropped for each reason. Zeros are left out.
    pub outgoing: BTreeMap<String, u64>,
    /// How many were `received`, and how many were dropped for each reason. Zeros are left out.
    pub incoming: BTreeMap<String, u64>,
    /// The destinations of the last minute that cannot get live messages.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub obstacles: Vec<LiveObstacleReport>,
    /// The groups that a program uses, and whose presence or live messages are stuck.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stuck_rooms: Vec<StuckRoomReport>,
}

/// A group whose presence or live messages are stuck.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct StuckRoomReport {
    /// The group's local name.
    pub group: String,
    /// The reason.
    pub cause: Cause,
}

/// A destination that cannot get live messages.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct LiveObstacleReport {
    /// The destination.
    pub to: String,
    /// The error that a send to it gets.
    pub cause: Cause,
}

impl LiveReport {
    /// `None` if there is nothing to report.
    pub(super) fn of(node: &Node) -> Option<Self> {
        let live = node.live(NAMESPACE_DEFAULT);
        let counts = live.counts();
        let obstacles = live.obstacles().into_iter();
        let obstacles = obstacles.map(|(to, error)| LiveObstacleReport {
            to: to.to_string(),
            cause: Cause::of(&error),
        });
        let stuck_rooms = live.stuck_rooms().into_iter();
        let stuck_rooms = stuck_rooms.map(|(group, error)| StuckRoomReport {
            group,
            cause: Cause::of(&error),
        });
        let report = Self {
            stuck_rooms: stuck_rooms.collect(),
            outgoing: above_zero(&counts.outgoing()),
            incoming: above_zero(&counts.incoming()),
            obstacles: obstacles.collect(),
        };
        (report != Self::default()).then_some(report)
    }
}

fn above_zero(counts: &[(&str, u64)]) -> BTreeMap<String, u64> {
    let counts = counts.iter().filter(|(_, count)| *count > 0);
    counts
        .map(|&(name, count)| (name.to_owned(), count))
        .collect()
}

/// Whether a request has the parameter `namespace`.
pub(super) fn names_namespace(uri: &Uri) -> bool {
    let mut pairs = uri.query().unwrap_or_default().split('&');
    pairs.any(|pair| pair.starts_with("namespace="))
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(super) struct SendLiveParams {
    /// The destination: a name, 40 hexadecimal digits, `did:key:z…` or `self`.
    to: String,
    /// The namespace in which the destination listens. The default is `text`, but an application's token must name it.
    namespace: Option<String>,
    /// Send nothing, and wait until the destination has answered. The request has no body.
    reach: Option<bool>,
    /// How many messages the caller has dropped since its previous one. Listeners get them in `missed`.
    skipped: Option<u64>,
}

pub(super) async fn send_live(
    daemon: Shared,
    params: Result<SendLiveParams, ApiError>,
    body: Body,
) -> Answer<LiveAccepted> {
    let body = read_body(body).await?;
    let params = params?;
    let reaches = params.reach == Some(true);
    if reaches && !body.is_empty() {
        return Err(bad_request(
            "a call with `reach` sends nothing: omit the body, and send it in a second call",
        ));
    }
    let namespace = params.namespace.as_deref().unwrap_or(NAMESPACE_DEFAULT);
    let live = daemon.node.live(namespace.trim());
    let to = params.to.as_str();
    if let Some(skipped @ 1..) = params.skipped {
        live.skip(to, skipped);
    }
    let reached = if reaches {
        tokio::select! {
            reached = live.reach(to) => Some(reached?.to_string()),
            () = stopped(daemon.stopping.clone()) => return Err(ApiError::Stopping),
        }
    } else {
        live.send(to, body)?;
        None
    };
    Ok(LiveAccepted { reached })
}

/// A body that is too large is read to its end but not kept. A client that is cut off while it sends misses the error.
pub(super) async fn read_body(body: Body) -> Result<Vec<u8>, ApiError> {
    let mut chunks = body.into_data_stream();
    let mut kept = Vec::new();
    let mut bytes = 0;
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk.map_err(bad_request)?;
        bytes += chunk.len();
        if bytes <= BODY_MAX_BYTES {
            kept.extend_from_slice(&chunk);
        } else if bytes > MESSAGE_MAX_BYTES {
            break;
        }
    }
    if bytes > BODY_MAX_BYTES {
        return Err(LiveError::TooLarge { bytes }.into());
    }
    Ok(kept)
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(super) struct ListenLiveParams {
    /// The one namespace to listen in. Without it, the response has the node's counts instead.
    namespace: Option<String>,
    /// Only this sender's messages.
    from: Option<String>,
    /// Keep only the newest unread message of each sender, instead of 64.
    latest: Option<bool>,
    /// After this long without a message, from 1 s to 1 h, send an empty line, so that a proxy or client keeps the connection open.
    #[cfg_attr(test, param(value_type = Option<String>))]
    heartbeat: Option<Period>,
}

pub(super) async fn listen_live(
    daemon: Shared,
    params: ListenLiveParams,
    connection: Option<Shrink>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let heartbeat = heartbeat_interval(params.heartbeat)?;
    let Some(namespace) = params.namespace else {
        let has_option = params.from.is_some() || params.latest.is_some() || heartbeat.is_some();
        if has_option || accepts_events(&headers) {
            return Err(bad_request(
                "a listener needs the parameter `namespace`; that of `send --live` is `text` by default",
            ));
        }
        let report = LiveReport::of(&daemon.node).unwrap_or_default();
        return Ok(Json(report).into_response());
    };
    // A name may wait until the node is ready, and no message must be lost meanwhile.
    let listener = daemon.node.live(namespace.trim()).listen()?;
    let from = daemon.resolve_optional(params.from.as_deref()).await?;
    let reading = Reading {
        from,
        heartbeat,
        is_latest: params.latest == Some(true),
        connection,
    };
    Ok(stream_messages(daemon, listener, reading, &headers))
}

/// How a client reads a listener.
pub(super) struct Reading {
    pub(super) from: Option<Did>,
    pub(super) heartbeat: Option<Duration>,
    pub(super) is_latest: bool,
    /// `None` on TCP.
    pub(super) connection: Option<Shrink>,
}

pub(super) fn stream_messages(
    daemon: Arc<Daemon>,
    mut listener: LiveListener,
    reading: Reading,
    headers: &HeaderMap,
) -> Response {
    let Reading {
        from,
        heartbeat,
        is_latest,
        connection,
    } = reading;
    if is_latest {
        listener = listener.latest();
    }
    let paced = connection.filter(|_| is_latest);
    if let Some(connection) = &paced {
        connection.pace();
    }
    let end = stopped(daemon.stopping.clone());
    let messages = unfold(listener, move |mut listener| {
        let daemon = daemon.clone();
        let paced = paced.clone();
        async move {
            if let Some(connection) = paced {
                connection.until_read().await;
            }
            let line = tokio::select! {
                message = next_from(&mut listener, from) => Some(LiveLine::of(&message?, &daemon)),
                () = silence(heartbeat) => None,
            };
            Some((line, listener))
        }
    });
    let messages = messages.take_until(end);
    if accepts_events(headers) {
        return server_sent(messages);
    }
    lines(messages.map(|message| match message {
        Some(message) => line(&message),
        None => Ok(Bytes::from_static(b"\n")),
    }))
}

/// `None` once the node has ended the listener.
async fn next_from(listener: &mut LiveListener, from: Option<Did>) -> Option<LiveMessage> {
    loop {
        let message = listener.recv().await.ok()?;
        if from.is_none_or(|from| from == message.from) {
            return Some(message);
        }
    }
}

pub(super) async fn silence(heartbeat: Option<Duration>) {
    match heartbeat {
        Some(interval) => tokio::time::sleep(interval).await,
        None => pending().await,
    }
}
