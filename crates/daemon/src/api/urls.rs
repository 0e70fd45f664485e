//! The URLs at which other nodes can dial this one.

use axum::extract::State;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::error::Refused;
use super::json::Json;
use super::state::Shared;

/// The URLs for a ticket to this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct UrlsReport {
    /// At most four, the preferred one first; none if the node does not listen.
    pub urls: Vec<String>,
    /// The name that the node's tickets give it.
    pub name: Option<String>,
}

/// Lists the URLs at which other nodes can dial this one.
#[utoipa::path(get, path = "/v1/urls",
    responses((status = 200, description = "success", body = UrlsReport), Refused))]
pub(super) async fn urls(State(daemon): Shared) -> Json<UrlsReport> {
    let urls = daemon.node.urls();
    let name = daemon.node.contacts().list().name_for_tickets();
    Json(UrlsReport { urls, name })
}
