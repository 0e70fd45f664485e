//! `/v1/overlay`: the upkeep of a fleet's shared tickets.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::extract::State;
use overlane_runtime::Node;
use overlane_runtime::membership::InvitationId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::error::{ApiError, Refused};
use super::extract::{Answer, JsonRequest, bad_request};
use super::json::Json;
use super::object::Object;
use super::overlay::{InvitationReport, OverlayReport};
use super::state::Shared;

/// New terms for an invitation.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ExtendInvitationRequest {
    /// Its id.
    id: String,
    /// How long it is valid from now; at most 365 days.
    #[serde(deserialize_with = "super::duration::millis")]
    lifetime_ms: u64,
    /// How many accounts it admits in all; unchanged by default.
    uses: Option<u32>,
}

/// A shared ticket that this node has no record of.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct AdoptInvitationRequest {
    /// Its id.
    id: String,
    /// The tags for its members.
    #[serde(default)]
    tags: Vec<String>,
}

/// An adopted ticket.
#[derive(Serialize, ToSchema)]
pub(super) struct AdoptionReport {
    /// Its id.
    id: String,
    /// How many of its members have returned so far.
    members: usize,
}

pub(super) fn parse_id(id: &str) -> Result<InvitationId, ApiError> {
    id.parse()
        .map_err(|_| bad_request("an invitation's id has 16 hexadecimal digits"))
}

/// Counts the node's shared tickets by their warning.
pub(super) fn warnings(node: &Node) -> BTreeMap<String, u64> {
    let (membership, mut counts) = (node.members().membership(), BTreeMap::new());
    let issued = membership
        .iter()
        .flat_map(|membership| membership.invitations());
    for warning in issued.filter_map(|issued| InvitationReport::of(issued).warning) {
        *counts.entry(warning).or_default() += 1;
    }
    counts
}

/// Extend an invitation, or reopen one that has expired or that a restore has closed. Its ticket stays the same.
#[utoipa::path(post, path = "/v1/overlay/extend", request_body = ExtendInvitationRequest,
    responses((status = 200, description = "The overlay after the change", body = OverlayReport), Refused))]
pub(super) async fn extend_invitation(
    State(daemon): Shared,
    asked: JsonRequest<ExtendInvitationRequest>,
) -> Answer<OverlayReport> {
    let Json(Object(request)) = asked?;
    let (id, lifetime) = (
        parse_id(&request.id)?,
        Duration::from_millis(request.lifetime_ms),
    );
    daemon
        .node
        .members()
        .extend_invitation(id, lifetime, request.uses)
        .await?;
    Ok(OverlayReport::of_running(&daemon))
}

/// Name and tag the members of a former owner's shared ticket, now and as they return. This admits nobody.
#[utoipa::path(post, path = "/v1/overlay/adopt", request_body = AdoptInvitationRequest,
    responses((status = 200, description = "The ticket is adopted", body = AdoptionReport), Refused))]
pub(super) async fn adopt_invitation(
    State(daemon): Shared,
    asked: JsonRequest<AdoptInvitationRequest>,
) -> Answer<AdoptionReport> {
    let Json(Object(request)) = asked?;
    let id = parse_id(&request.id)?;
    let members = daemon
        .node
        .members()
        .adopt_invitation(id, &request.tags)
        .await?;
    Ok(Json(AdoptionReport {
        id: id.to_string(),
        members,
    }))
}
