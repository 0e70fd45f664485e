//! The node's role, ring or leaf, in its status and its list of peers.

use overlane_core::Did;
use overlane_runtime::{LeafStatus, NodeError, RoleStatus};
use serde::{Deserialize, Serialize};

use super::types::{Cause, PeerReport, PeersReport, StatusReport};

/// The node's role, and the leaves that it is linked to.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct RoleReport {
    /// `ring` or `leaf`.
    pub role: RoleName,
    /// On a leaf, its connection to the overlay.
    pub leaf: Option<LeafReport>,
    /// Set while this ring node routes through a gateway, because it cannot link to its neighbours.
    pub detached: Option<LeafReport>,
    /// The DIDs of the ring neighbours that answer offers, but to which no link opens.
    pub unlinkable: Vec<String>,
    /// The DIDs of the linked leaves.
    pub leaves: Vec<String>,
    /// The limit on linked leaves.
    pub leaves_max: usize,
    /// How often a leaf without a gateway was refused since the start.
    pub leaves_refused: u64,
    /// The error code, if a limit made this node refuse a leaf or a link in the last 90 seconds.
    pub refusing: Option<String>,
}

impl RoleReport {
    /// Why the other nodes' limits leave this one without a way into the overlay, if they do.
    pub(super) fn refused_by(&self, status: &StatusReport) -> Option<String> {
        let leaf = self.leaf.iter().filter(|it| it.gateway.is_none());
        let mut refusals = leaf.flat_map(|it| &it.refusals);
        if let Some(cause) = refusals.find(|it| it.error == "leaf/full") {
            return Some(format!("{} ({})", cause.message, cause.error));
        }
        let is_full = |it: &&Cause| {
            it.message.contains("(link/links_full)") || it.message.contains("(link/share_full)")
        };
        let mut errors = status.peers.iter().filter_map(|it| it.error.as_ref());
        let is_alone = !status.links.iter().any(|it| it.up);
        Some(errors.find(is_full).filter(|_| is_alone)?.message.clone())
    }
}

/// A role in the overlay.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum RoleName {
    /// The node has a position in the ring, and forwards and holds mail for others.
    #[default]
    Ring,
    /// The node only sends and receives.
    Leaf,
}

/// A leaf's connection to the overlay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct LeafReport {
    /// The ring node that carries its traffic.
    pub gateway: Option<String>,
    /// The ring nodes that redirect its messages to the gateway. Any node reaches it if there is one.
    pub registrars: Vec<String>,
    /// Recent refusals by ring nodes.
    pub refusals: Vec<Cause>,
}

impl PeersReport {
    /// The report of a node that is not running.
    pub fn stopped(peers: Vec<PeerReport>, role: RoleName) -> Self {
        let role = RoleReport {
            role,
            ..RoleReport::default()
        };
        Self {
            peers,
            neighbours: Vec::new(),
            role,
        }
    }
}

impl From<RoleStatus> for RoleReport {
    fn from(status: RoleStatus) -> Self {
        let texts = |dids: &[Did]| dids.iter().map(Did::to_string).collect();
        let refusal = |(peer, code)| Cause::of(&NodeError::LeafRefused { peer, code });
        let report = |leaf: LeafStatus| LeafReport {
            gateway: leaf.gateway.map(|did| did.to_string()),
            registrars: texts(&leaf.registrars),
            refusals: leaf.refused.into_iter().map(refusal).collect(),
        };
        let leaf = status.leaf.map(report);
        Self {
            role: match leaf {
                Some(_) => RoleName::Leaf,
                None => RoleName::Ring,
            },
            leaf,
            detached: status.detached.map(report),
            unlinkable: texts(&status.unlinkable),
            leaves: texts(&status.leaves),
            leaves_max: status.leaves_max,
            leaves_refused: status.leaves_refused,
            refusing: status.refusing.map(str::to_owned),
        }
    }
}
