//! The node's role, ring or leaf, in its status and its list of peers.

use overlane_core::Did;
use overlane_runtime::{NodeError, RoleStatus};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::types::{Cause, PeersReport};

/// The node's role, and the leaves that it is linked to.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
#[non_exhaustive]
pub struct RoleReport {
    /// `ring` or `leaf`.
    pub role: RoleName,
    /// On a leaf, its connection to the overlay.
    pub leaf: Option<LeafReport>,
    /// The DIDs of the linked leaves.
    pub leaves: Vec<String>,
    /// The limit on linked leaves.
    pub leaves_max: usize,
}

/// A role in the overlay.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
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
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct LeafReport {
    /// The ring node that carries its traffic.
    pub gateway: Option<String>,
    /// The ring nodes that redirect its messages to the gateway. Any node reaches it if there is one.
    pub registrars: Vec<String>,
    /// Recent refusals by ring nodes.
    pub refusals: Vec<Cause>,
}

/// The whole answer of `GET /v1/peers`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct FullPeersReport {
    /// Configured peers and ring neighbours.
    #[serde(flatten)]
    pub peers: PeersReport,
    /// The role and the linked leaves.
    #[serde(flatten)]
    pub role: RoleReport,
}

impl FullPeersReport {
    /// The report of a node that is not running.
    pub fn stopped(peers: PeersReport, role: RoleName) -> Self {
        let role = RoleReport {
            role,
            ..RoleReport::default()
        };
        Self { peers, role }
    }
}

impl From<RoleStatus> for RoleReport {
    fn from(status: RoleStatus) -> Self {
        let texts = |dids: &[Did]| dids.iter().map(Did::to_string).collect();
        let refusal = |(peer, code)| Cause::of(&NodeError::LeafRefused { peer, code });
        let leaf = status.leaf.map(|leaf| LeafReport {
            gateway: leaf.gateway.map(|did| did.to_string()),
            registrars: texts(&leaf.registrars),
            refusals: leaf.refused.into_iter().map(refusal).collect(),
        });
        Self {
            role: match leaf {
                Some(_) => RoleName::Leaf,
                None => RoleName::Ring,
            },
            leaf,
            leaves: texts(&status.leaves),
            leaves_max: status.leaves_max,
        }
    }
}
