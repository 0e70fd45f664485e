//! The routes by which several processes share a daemon that one of them started.

use axum::extract::{Query, State};
use axum::response::Response;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::error::{ApiError, Refused};
use super::extract::{Answer, Params};
use super::json::Json;
use super::state::Shared;
use super::streams::{held_open, line};

/// The only line of an attachment's stream.
#[derive(Serialize, ToSchema)]
struct Attached {
    /// The value for `/v1/detach`.
    attachment: String,
    /// Whether the daemon stops when its last client detaches.
    on_demand: bool,
}

/// Keeps a daemon that runs with `--stop-when-unused` running while this connection is open.
#[utoipa::path(post, path = "/v1/attach",
    responses((status = 200, description = "one line; the stream ends when the node stops", body = Attached, content_type = "application/x-ndjson"), Refused))]
pub(super) async fn attach(State(daemon): Shared) -> Result<Response, ApiError> {
    let attachment = daemon.attachments.attach().ok_or(ApiError::Stopping)?;
    let attached = Attached {
        attachment: attachment.name.clone(),
        on_demand: attachment.on_demand,
    };
    Ok(held_open(&daemon, line(&attached), attachment))
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct DetachParams {
    /// A name from `/v1/attach`.
    attachment: String,
}

/// The effect of a detachment.
#[derive(Serialize, ToSchema)]
pub(super) struct Detached {
    /// Whether the daemon stops, because no client is left.
    stopping: bool,
}

/// Ends an attachment, even if a forked process holds its connection open. A repeat has no effect.
#[utoipa::path(post, path = "/v1/detach", params(DetachParams),
    responses((status = 200, description = "the attachment has ended", body = Detached), Refused))]
pub(super) async fn detach(
    State(daemon): Shared,
    params: Params<DetachParams>,
) -> Answer<Detached> {
    let Query(params) = params?;
    let stopping = daemon.attachments.detach(&params.attachment);
    Ok(Json(Detached { stopping }))
}
