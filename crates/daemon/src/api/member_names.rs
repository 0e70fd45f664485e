//! The routes that change and accept published names, and that wait for them.

use axum::extract::State;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::error::Refused;
use super::extract::{Answer, JsonRequest, Params};
use super::json::Json;
use super::object::Object;
use super::overlay::OverlayReport;
use super::state::Shared;

/// A member's new published name.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RenameMemberRequest {
    /// Its present name, its DID, or `self`.
    member: String,
    /// 1 to 32 letters, digits or the characters `-_.@`.
    name: String,
}

/// A published name that has moved.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct AcceptNameRequest {
    /// The name.
    name: String,
}

/// Give a member a published name, as the owner.
#[utoipa::path(post, path = "/v1/overlay/rename", request_body = RenameMemberRequest,
    responses((status = 200, description = "The overlay after the change", body = OverlayReport), Refused))]
pub(super) async fn rename_member(
    State(daemon): Shared,
    asked: JsonRequest<RenameMemberRequest>,
) -> Answer<OverlayReport> {
    let Json(Object(RenameMemberRequest { member, name })) = asked?;
    daemon
        .node
        .members()
        .rename(daemon.resolve(&member).await?, &name)
        .await?;
    Ok(OverlayReport::of_running(&daemon))
}

/// Accept that a published name has moved to another account, so that it can be used again.
#[utoipa::path(post, path = "/v1/overlay/accept-name", request_body = AcceptNameRequest,
    responses((status = 200, description = "The overlay after the change", body = OverlayReport), Refused))]
pub(super) async fn accept_name(
    State(daemon): Shared,
    asked: JsonRequest<AcceptNameRequest>,
) -> Answer<OverlayReport> {
    let Json(Object(AcceptNameRequest { name })) = asked?;
    daemon.node.members().accept_name(&name).await?;
    Ok(OverlayReport::of_running(&daemon))
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct ReadyParams {
    /// A destination. Unless the published names can decide it, the response comes at once and is `true`.
    to: Option<String>,
}

/// Whether the node's members and names are current.
#[derive(Serialize, ToSchema)]
pub(super) struct ReadyReport {
    /// `false` if no server answers, so that the node uses those that it has saved.
    current: bool,
}

/// Wait until the members and names are current, or no server is answering. Sends do that by themselves.
#[utoipa::path(get, path = "/v1/overlay/ready", params(ReadyParams),
    responses((status = 200, description = "The wait has ended", body = ReadyReport), Refused))]
pub(super) async fn await_ready(
    State(daemon): Shared,
    params: Params<ReadyParams>,
) -> Answer<ReadyReport> {
    let members = daemon.node.members();
    let is_local = params?
        .to
        .as_ref()
        .is_some_and(|to| !members.may_be_published(to));
    let current = is_local || members.ready().await;
    Ok(Json(ReadyReport { current }))
}
