//! Advertising the host of a URL at which the node is reachable.

use overlane_link::http::NodeUrl;
use overlane_link::network::Host;
use serde::{Deserialize, Serialize};

use super::error::ApiError;
use super::extract::Answer;
use super::state::Shared;
use super::types::PeerRequest;
use crate::home::peer_url;

/// The hosts that a node offers to its peers besides its own addresses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct AdvertisedReport {
    /// IP addresses and DNS names.
    pub hosts: Vec<String>,
    /// Why a host was not added, or not saved.
    pub warnings: Vec<String>,
}

pub(super) async fn advertise(daemon: Shared, asked: PeerRequest) -> Answer<AdvertisedReport> {
    let PeerRequest { url } = asked;
    let urls = peer_url(&url).map_err(|cause| ApiError::BadPeerUrl { cause })?;
    let _editing = daemon.editing.lock().await;
    let servers = daemon.node.inspect().servers();
    let warnings = servers
        .advertise(NodeUrl::parse_list(&urls).unwrap_or_default())
        .await?;
    let hosts = servers.advertised().iter().map(Host::to_string).collect();
    Ok(AdvertisedReport { hosts, warnings })
}
