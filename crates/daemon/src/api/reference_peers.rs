//! The peers that a node shares references with.

use std::cmp::Reverse;

use overlane_runtime::refs::{PeerView, ReferenceError, ReferenceLoad};
use serde::{Deserialize, Serialize};

use super::extract::Answer;
use super::state::Shared;

/// The peers that the node shares references with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ReferencePeersReport {
    /// The longest-absent first.
    pub peers: Vec<ReferencePeerReport>,
}

/// What the node shares with one peer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct ReferencePeerReport {
    /// The peer's DID.
    pub did: String,
    /// How long it has been unreachable, in milliseconds; null while it is reachable.
    pub absent_ms: Option<u64>,
    /// Whether it is reachable, but has not responded for minutes.
    pub silent: bool,
    /// The number of this node's objects that it holds.
    pub exports: usize,
    /// The number of its objects that this node holds.
    pub imports: usize,
    /// The number of its calls that this node has not answered.
    pub calls_in: usize,
    /// The number of this process's calls that it has not answered.
    pub calls_out: usize,
}

/// A request to break all references between the node and a peer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ReleasePeerRequest {
    /// The peer's DID or contact name.
    pub peer: String,
}

impl ReleasePeerRequest {
    /// Asks to release this peer.
    pub fn new(peer: impl Into<String>) -> Self {
        Self { peer: peer.into() }
    }
}

fn report(peer: &PeerView) -> ReferencePeerReport {
    ReferencePeerReport {
        did: peer.did.to_string(),
        absent_ms: peer.absent_ms,
        silent: peer.is_silent,
        exports: peer.exports,
        imports: peer.imports,
        calls_in: peer.calls_in,
        calls_out: peer.calls_out,
    }
}

pub(super) async fn list_reference_peers(daemon: Shared) -> Answer<ReferencePeersReport> {
    let mut peers = daemon.node.objects().peers().await?;
    peers.sort_by_key(|peer| Reverse(peer.absent_ms));
    Ok(ReferencePeersReport {
        peers: peers.iter().map(report).collect(),
    })
}

pub(super) async fn release_reference_peer(
    daemon: Shared,
    asked: ReleasePeerRequest,
) -> Answer<ReferencePeerReport> {
    let (peer, objects) = (daemon.resolve(&asked.peer).await?, daemon.node.objects());
    let shared = objects
        .peers()
        .await?
        .into_iter()
        .find(|known| known.did == peer);
    let shared = shared.ok_or(ReferenceError::NoSuchPeer { peer })?;
    objects.release_peer(peer).await?;
    Ok(report(&shared))
}

/// The numbers that the status has beside the references' counters.
pub(super) fn numbers(load: &ReferenceLoad) -> [(String, u64); 12] {
    [
        ("unattached", load.unattached.len() as u64),
        ("unattached_calls", load.unattached_calls as u64),
        ("unsent_calls", load.unsent_calls as u64),
        ("stalled", load.stalled as u64),
        ("nodes_silent", load.silent_peers as u64),
        ("nodes_evicted", load.evicted_peers),
        ("nodes_released", load.released_clients),
        ("owners_offline", load.offline_owners as u64),
        ("failed_calls", load.failed_calls),
        ("fatal_calls", load.fatal_calls.len() as u64),
        ("nodes_full", load.refuses_peers.into()),
        ("kept_full", load.is_store_full.into()),
    ]
    .map(|(name, number)| (name.to_owned(), number))
}
