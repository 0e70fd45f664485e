//! The routes that change and accept published names, and the wait for a name that is still spreading.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::extract::State;
use overlane_runtime::Node;
use overlane_runtime::contacts::{ContactError, Identifier, valid_name};
use serde::Deserialize;
use utoipa::ToSchema;

use super::error::Refused;
use super::extract::{Answer, JsonRequest};
use super::json::Json;
use super::object::Object;
use super::overlay::OverlayReport;
use super::state::Shared;

/// How long after an admission its name may still be in flight.
const SPREAD_MS: u128 = 5_000;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

const POLLS_MAX: usize = 40;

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
        .rename(daemon.resolve(&member)?, &name)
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

/// Resolves text. Just after a join, an unknown name gets a moment to arrive, so that a script need not wait.
pub(super) async fn resolve_patiently(node: &Node, text: &str) -> Result<Identifier, ContactError> {
    for _ in 0..POLLS_MAX {
        match node.resolve(text) {
            Err(ContactError::Unknown { .. })
                if valid_name(text).is_ok() && expects_names(node) => {}
            resolved => return resolved,
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    node.resolve(text)
}

fn expects_names(node: &Node) -> bool {
    let now_ms = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_millis();
    node.membership().is_some_and(|membership| {
        let roster = membership.roster();
        let changed_ms = match membership.names().is_empty() {
            true => roster.entry(node.did()).map(|standing| standing.since_ms),
            false => Some(roster.latest_ms()),
        };
        let is_recent = changed_ms.is_none_or(|at_ms| now_ms.abs_diff(at_ms.into()) < SPREAD_MS);
        is_recent && membership.is_admitted() && !membership.is_owner() && !membership.is_confined()
    })
}
