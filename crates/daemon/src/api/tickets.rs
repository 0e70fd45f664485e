//! `/v1/overlay`: the upkeep of a fleet's shared tickets.

use std::collections::BTreeMap;
use std::time::Duration;

use overlane_runtime::Node;
use overlane_runtime::membership::InvitationId;
use serde::{Deserialize, Serialize};

use super::error::ApiError;
use super::extract::{Answer, bad_request};
use super::overlay::{InvitationReport, OverlayReport};
use super::state::Shared;

/// New terms for an invitation.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ExtendInvitationRequest {
    /// Its id.
    pub id: String,
    /// How long it is valid from now; at most 365 days.
    #[serde(deserialize_with = "super::duration::millis")]
    pub lifetime_ms: u64,
    /// How many accounts it admits in all; unchanged by default.
    pub uses: Option<u32>,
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

pub(super) async fn extend_invitation(
    daemon: Shared,
    request: ExtendInvitationRequest,
) -> Answer<OverlayReport> {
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
