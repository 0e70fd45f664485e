//! The URLs at which other nodes can dial this one.

use std::net::SocketAddr;

use overlane_link::http::NodeUrl;
use overlane_link::network::wildcard_addresses;
use overlane_runtime::Node;
use serde::{Deserialize, Serialize};

use super::extract::Answer;
use super::state::Shared;

/// The URLs for a ticket to this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct UrlsReport {
    /// At most four, the preferred one first; none if the node does not listen.
    pub urls: Vec<String>,
    /// The name that the node's tickets give it.
    pub name: Option<String>,
    /// If the node listens on every interface: all of its addresses, the best first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<ListenAddressReport>,
}

/// One address at which the node listens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ListenAddressReport {
    /// Its URL.
    pub url: String,
    /// `lasting`, `temporary`, or `bridge` for one that only this machine's containers reach.
    pub kind: String,
}

pub(super) async fn urls(daemon: Shared) -> Answer<UrlsReport> {
    let urls = daemon.node.inspect().urls();
    let name = daemon.node.contacts().list().name_for_tickets();
    let addresses = addresses(&daemon.node).unwrap_or_default();
    Ok(UrlsReport {
        urls,
        name,
        addresses,
    })
}

fn addresses(node: &Node) -> Option<Vec<ListenAddressReport>> {
    let port = NodeUrl::parse(node.url()?).ok()?.port();
    let ranked = wildcard_addresses(node.inspect().interfaces().listener()?);
    let reports = ranked.into_iter().map(|(ip, kind)| ListenAddressReport {
        url: format!("http://{}", SocketAddr::new(ip, port)),
        kind: kind.name().to_owned(),
    });
    Some(reports.collect())
}
