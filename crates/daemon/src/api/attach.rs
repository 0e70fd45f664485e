//! The routes by which several processes share a daemon that one of them started.

use axum::response::Response;
use serde::{Deserialize, Serialize};

use super::error::ApiError;
use super::extract::Answer;
use super::state::Shared;
use super::streams::{held_open, line};

/// The only line of an attachment's stream.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct Attached {
    /// The value for `/v1/detach`.
    attachment: String,
    /// Whether the daemon stops when its last client detaches.
    on_demand: bool,
}

pub(super) async fn attach(daemon: Shared) -> Result<Response, ApiError> {
    let attachment = daemon.attachments.attach().ok_or(ApiError::Stopping)?;
    let attached = Attached {
        attachment: attachment.name.clone(),
        on_demand: attachment.on_demand,
    };
    Ok(held_open(&daemon, line(&attached), attachment))
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(super) struct DetachParams {
    /// A name from `/v1/attach`.
    attachment: String,
}

/// The effect of a detachment.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct Detached {
    /// Whether the daemon stops, because no client is left.
    stopping: bool,
}

pub(super) async fn detach(daemon: Shared, params: DetachParams) -> Answer<Detached> {
    let stopping = daemon.attachments.detach(&params.attachment);
    Ok(Detached { stopping })
}
