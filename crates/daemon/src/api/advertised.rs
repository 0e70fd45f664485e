//! Advertising the host of a URL at which the node is reachable.

use axum::extract::State;
use overlane_link::http::NodeUrl;
use overlane_link::network::{ADVERTISED_MAX, Host};
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;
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
    let (network, mut warnings) = (daemon.node.interfaces(), Vec::new());
    for host in urls.split(',').filter_map(Host::of_url) {
        if network.advertised().contains(&host) {
            continue;
        }
        let full = format!(
            "links.advertise already has {ADVERTISED_MAX} hosts: remove one and restart the node"
        );
        if !network.advertise(host.clone()) {
            warnings.push(format!("{host} is not advertised: {full}"));
            continue;
        }
        let (home, added) = (daemon.home.clone(), host.clone());
        let saved = spawn_blocking(move || home.advertise(added)).await;
        let cause = match saved.map_err(|_| ApiError::Stopping)? {
            Ok(true) => continue,
            Ok(false) => full,
            Err(error) => error.to_string(),
        };
        warnings.push(format!(
            "{host} is advertised only until a restart: {cause}"
        ));
    }
    daemon
        .node
        .servers()
        .add_urls(NodeUrl::parse_list(&urls).unwrap_or_default())
        .await?;
    let hosts = network.advertised().iter().map(Host::to_string).collect();
    Ok(Json(AdvertisedReport { hosts, warnings }))
}
