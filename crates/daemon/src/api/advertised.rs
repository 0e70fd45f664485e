//! Advertising the host of a URL at which the node is reachable.

use axum::extract::State;
use overlane_link::http::NodeUrl;
use overlane_link::network::Host;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::error::{ApiError, Refused};
use super::extract::{Answer, JsonRequest};
use super::json::Json;
use super::object::Object;
use super::state::Shared;
use super::types::PeerRequest;
use crate::home::peer_url;

/// The hosts that a node offers to its peers besides its own addresses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct AdvertisedReport {
    /// IP addresses and DNS names.
    pub hosts: Vec<String>,
    /// Why a host was not added, or not saved.
    pub warnings: Vec<String>,
}

/// Adds the host of a URL to `links.advertise`, at once and in the configuration file. Loopback is ignored.
///
/// Configured peers also test the URL, and then introduce this node as a spare server.
#[utoipa::path(post, path = "/v1/advertised", request_body = PeerRequest,
    responses((status = 200, description = "success", body = AdvertisedReport), Refused))]
pub(super) async fn advertise(
    State(daemon): Shared,
    asked: JsonRequest<PeerRequest>,
) -> Answer<AdvertisedReport> {
    let Json(Object(PeerRequest { url })) = asked?;
    let urls = peer_url(&url).map_err(|cause| ApiError::BadPeerUrl { cause })?;
    let _editing = daemon.editing.lock().await;
    let servers = daemon.node.inspect().servers();
    let warnings = servers
        .advertise(NodeUrl::parse_list(&urls).unwrap_or_default())
        .await?;
    let hosts = servers.advertised().iter().map(Host::to_string).collect();
    Ok(Json(AdvertisedReport { hosts, warnings }))
}
