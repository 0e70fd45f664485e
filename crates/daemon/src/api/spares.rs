//! Whether this node can be a spare server, and whether its own spares answer.

use overlane_runtime::servers::{Reachability, SpareStatus};
use serde::{Deserialize, Serialize};

use super::extract::Answer;
use super::state::Shared;
use super::types::Cause;

/// This node as a server, and the spares that it dials when its configured peers are down.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ServersReport {
    /// The result of its configured peers' test: `reachable`, `private_only`, `unreachable`, `testing`, `untested` or
    /// `not_listening`.
    pub reachability: String,
    /// The URL at which it has answered.
    pub url: Option<String>,
    /// Its URLs from `public_url`, invitations and `links.advertise`.
    pub stated_urls: Vec<String>,
    /// One entry for each URL of each spare.
    pub spares: Vec<SpareReport>,
}

/// The result of testing one URL of a spare server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct SpareReport {
    /// The server's DID.
    pub did: String,
    /// The URL.
    pub url: String,
    /// Why it does not answer there; null if it does.
    pub error: Option<Cause>,
}

pub(super) async fn servers(daemon: Shared) -> Answer<ServersReport> {
    let servers = daemon.node.inspect().servers();
    let (reachability, spares) = tokio::join!(servers.reachability(), servers.test_spares());
    let (reachability, url) = match reachability? {
        Reachability::Reachable(url) => ("reachable", Some(url)),
        Reachability::PrivateOnly(url) => ("private_only", Some(url)),
        Reachability::Unreachable => ("unreachable", None),
        Reachability::Testing => ("testing", None),
        Reachability::NotListening => ("not_listening", None),
        _ => ("untested", None),
    };
    let report = |spare: SpareStatus| SpareReport {
        did: spare.did.to_string(),
        url: spare.url,
        error: spare.error.as_ref().map(Cause::of),
    };
    Ok(ServersReport {
        reachability: reachability.to_owned(),
        url,
        stated_urls: servers.stated_urls(),
        spares: spares.into_iter().map(report).collect(),
    })
}
