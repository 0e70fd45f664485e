//! A group's live messages and presence.

use axum::body::{Body, Bytes};
use axum::http::HeaderMap;
use axum::response::Response;
use futures_util::stream::{StreamExt, unfold};
use overlane_core::Did;
use overlane_runtime::Node;
use overlane_runtime::groups::Group;
use serde::{Deserialize, Serialize};

use crate::api::error::ApiError;
use crate::api::extract::{Answer, Period, bad_request};
use crate::api::live::{NAMESPACE_DEFAULT, Reading, read_body, silence, stream_messages};
use crate::api::send_buffer::Shrink;
use crate::api::state::{Shared, stopped};
use crate::api::streams::{accepts_events, heartbeat_interval, line, lines, server_sent};

/// The node has taken a live message for a group. That does not prove its delivery.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct GroupLiveAccepted {
    /// With `reach`, the members that listen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub listeners: Option<Vec<String>>,
}

/// One line of `GET /v1/groups/presence`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct PresenceLine {
    /// `here` for each member of the first list, `current` after that list, and then `joined` and `left`. `unknown` says
    /// that no host answers, and lasts until the next `current`.
    pub change: String,
    /// The member, unless the change is `current` or `unknown`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    /// Its contact name, or else its published name, which grants nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
}

impl PresenceLine {
    /// The line for the time in which the node itself does not answer.
    #[doc(hidden)]
    pub fn unknown() -> Self {
        Self {
            change: "unknown".to_owned(),
            member: None,
            name: None,
        }
    }
}

/// Who is here in a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct WhoReport {
    /// The group's id.
    pub group: String,
    /// The members that are here. It is null if no host answers.
    #[cfg_attr(test, schema(required))]
    pub here: Option<Vec<PresentMember>>,
}

/// A member that is here.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct PresentMember {
    /// Its DID.
    pub member: String,
    /// Its contact name, or else its published name, which grants nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
}

/// Finds a group without waiting for its store, unless it is new or unknown.
async fn named(node: &Node, text: &str) -> Result<Group, ApiError> {
    match Group::find_for_live(node, text) {
        Some(group) => Ok(group),
        None => super::named(node, text).await,
    }
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct SendGroupLiveParams {
    /// The group's local name or id.
    group: String,
    /// The namespace in which the members listen. The default is `text`.
    namespace: Option<String>,
    /// Send nothing, and wait until a host has named the listeners. The request has no body.
    reach: Option<bool>,
    /// Send nothing. The earlier sends in this namespace no longer keep the node here. The request has no body.
    end: Option<bool>,
    /// How many messages the caller has dropped since its previous one. Listeners get them in `missed`.
    skipped: Option<u64>,
}

pub(in crate::api) async fn send_group_live(
    daemon: Shared,
    params: Result<SendGroupLiveParams, ApiError>,
    body: Body,
) -> Answer<GroupLiveAccepted> {
    let body = read_body(body).await?;
    let params = params?;
    let reaches = params.reach == Some(true);
    let ends = params.end == Some(true);
    if (reaches || ends) && !body.is_empty() {
        return Err(bad_request(
            "a call with `reach` or `end` sends nothing: omit the body, and send it in another call",
        ));
    }
    let namespace = params.namespace.as_deref().unwrap_or(NAMESPACE_DEFAULT);
    let live = named(&daemon.node, &params.group)
        .await?
        .live(namespace.trim());
    if let Some(skipped @ 1..) = params.skipped {
        live.skip(skipped);
    }
    let mut listeners = None;
    if reaches {
        let reached = tokio::select! {
            reached = live.reach() => reached?,
            () = stopped(daemon.stopping.clone()) => return Err(ApiError::Stopping),
        };
        listeners = Some(reached.iter().map(Did::to_string).collect());
    } else if ends {
        live.end_sends();
    } else {
        live.send(body)?;
    }
    Ok(GroupLiveAccepted { listeners })
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct ListenGroupLiveParams {
    /// The group's local name or id.
    group: String,
    /// The one namespace to listen in. The default is `text`.
    namespace: Option<String>,
    /// Only this sender's messages.
    from: Option<String>,
    /// Keep only the newest unread message of each sender, instead of 64.
    latest: Option<bool>,
    /// After this long without a message, from 1 s to 1 h, send an empty line.
    #[cfg_attr(test, param(value_type = Option<String>))]
    heartbeat: Option<Period>,
}

pub(in crate::api) async fn listen_group_live(
    daemon: Shared,
    params: ListenGroupLiveParams,
    connection: Option<Shrink>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let heartbeat = heartbeat_interval(params.heartbeat)?;
    let namespace = params.namespace.as_deref().unwrap_or(NAMESPACE_DEFAULT);
    let group = named(&daemon.node, &params.group).await?;
    let listener = group.live(namespace.trim()).listen()?;
    let reading = Reading {
        from: daemon.resolve_optional(params.from.as_deref()).await?,
        heartbeat,
        is_latest: params.latest == Some(true),
        connection,
    };
    Ok(stream_messages(daemon, listener, reading, &headers))
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct PresenceParams {
    /// The group's local name or id.
    group: String,
    /// After this long without a change, from 1 s to 1 h, send an empty line.
    #[cfg_attr(test, param(value_type = Option<String>))]
    heartbeat: Option<Period>,
}

pub(in crate::api) async fn presence(
    daemon: Shared,
    params: PresenceParams,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let heartbeat = heartbeat_interval(params.heartbeat)?;
    let presence = named(&daemon.node, &params.group).await?.presence()?;
    let end = stopped(daemon.stopping.clone());
    let changes = unfold(presence, move |mut presence| {
        let daemon = daemon.clone();
        async move {
            let change = tokio::select! {
                change = presence.next() => Some(change.ok()?),
                () = silence(heartbeat) => None,
            };
            let line = change.map(|change| PresenceLine {
                change: change.name().to_owned(),
                member: change.member().map(|member| member.to_string()),
                name: change.member().and_then(|member| daemon.name_of(member)),
            });
            Some((line, presence))
        }
    });
    let changes = changes.take_until(end);
    if accepts_events(&headers) {
        return Ok(server_sent(changes));
    }
    Ok(lines(changes.map(|change| match change {
        Some(change) => line(&change),
        None => Ok(Bytes::from_static(b"\n")),
    })))
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct WhoParams {
    /// The group's local name or id.
    group: String,
}

pub(in crate::api) async fn who(daemon: Shared, params: WhoParams) -> Answer<WhoReport> {
    let group = named(&daemon.node, &params.group).await?;
    let here = tokio::select! {
        here = group.who() => here?,
        () = stopped(daemon.stopping.clone()) => return Err(ApiError::Stopping),
    };
    let present = |member: Did| PresentMember {
        member: member.to_string(),
        name: daemon.name_of(member),
    };
    Ok(WhoReport {
        group: group.id().to_string(),
        here: here.map(|members| members.into_iter().map(present).collect()),
    })
}
