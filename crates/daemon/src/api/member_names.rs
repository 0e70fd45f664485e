//! The routes that change and accept published names, and that wait for them.

use serde::{Deserialize, Serialize};

use super::extract::Answer;
use super::overlay::OverlayReport;
use super::state::Shared;

/// A member's new published name.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RenameMemberRequest {
    /// Its present name, its DID, or `self`.
    pub member: String,
    /// 1 to 32 letters, digits or the characters `-_.@`.
    pub name: String,
}

/// A published name that has moved.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct AcceptNameRequest {
    /// The name.
    pub name: String,
}

pub(super) async fn rename_member(
    daemon: Shared,
    asked: RenameMemberRequest,
) -> Answer<OverlayReport> {
    let RenameMemberRequest { member, name } = asked;
    daemon
        .node
        .members()
        .rename(daemon.resolve(&member).await?, &name)
        .await?;
    Ok(OverlayReport::of_running(&daemon))
}

pub(super) async fn accept_name(daemon: Shared, asked: AcceptNameRequest) -> Answer<OverlayReport> {
    let AcceptNameRequest { name } = asked;
    daemon.node.members().accept_name(&name).await?;
    Ok(OverlayReport::of_running(&daemon))
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(super) struct ReadyParams {
    /// A destination. Unless the published names can decide it, the response comes at once and is `true`.
    to: Option<String>,
}

/// Whether the node's members and names are current.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ReadyReport {
    /// `false` if no server answers, so that the node uses those that it has saved.
    pub current: bool,
}

pub(super) async fn await_ready(daemon: Shared, params: ReadyParams) -> Answer<ReadyReport> {
    let members = daemon.node.members();
    let is_local = params
        .to
        .as_ref()
        .is_some_and(|to| !members.may_be_published(to));
    let current = is_local || members.ready().await;
    Ok(ReadyReport { current })
}
