//! The leaf role of a native node.

use overlane_core::Did;
use overlane_peer::{LeafStatus, Peer};
use tokio::time::Duration;

use crate::{Node, NodeBuilder, NodeError};

/// How long a refusal is reported. Refused nodes retry within this time.
const REFUSAL_LIFE: Duration = Duration::from_secs(90);

/// A node's role in the overlay, and the leaves that it is linked to.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct RoleStatus {
    /// This node's state as a leaf; `None` on a ring node.
    pub leaf: Option<LeafStatus>,
    /// Set while this ring node routes through a gateway, because it cannot link to its neighbours.
    pub detached: Option<LeafStatus>,
    /// The ring neighbours that answer offers, but to which no link opens.
    pub unlinkable: Vec<Did>,
    /// The linked leaves.
    pub leaves: Vec<Did>,
    /// The limit on them.
    pub leaves_max: usize,
    /// How often a leaf without a gateway was refused since the start.
    pub leaves_refused: u64,
    /// The error code, if a limit has recently made this node refuse a leaf or a link.
    pub refusing: Option<&'static str>,
}

impl NodeBuilder {
    /// Makes the node a leaf; by default it joins the ring.
    ///
    /// A leaf sends and receives like any node, through a ring node that it dials. It forwards
    /// nothing, holds no mail and hosts no groups for others, so stopping it affects no other node.
    pub fn leaf(mut self, leaf: bool) -> Self {
        self.setup.is_leaf = leaf;
        self
    }

    /// Keeps a ring node in the ring even while it cannot link to its neighbours, where other nodes' routes may end. By
    /// default it routes through a gateway during that time, and [`RoleStatus::detached`] shows it.
    pub fn stay_in_ring(mut self, stays: bool) -> Self {
        self.routing.may_detach = !stays;
        self
    }

    /// Sets the maximum number of leaves that this node serves, up to 2,000. They come on top of
    /// [`links_max`](Self::links_max).
    ///
    /// The default is 200, or 1,200 from a link limit of 128, as in the server profile. With a link
    /// limit below 32, leaves by default take up to half of that limit.
    pub fn leaves_max(mut self, leaves_max: usize) -> Self {
        self.leaves_max = Some(leaves_max);
        self
    }
}

impl RoleStatus {
    pub(crate) async fn of(node: &Node) -> Result<Self, NodeError> {
        let full = node.parts().links.last_full();
        let full = full
            .filter(|it| it.1.elapsed() < REFUSAL_LIFE)
            .map(|it| it.0);
        let clock = node.parts().clock;
        let status = move |peer: &Peer| {
            let (leaves_refused, last_ms) = peer.leaves_refused();
            let is_recent = last_ms.is_some_and(|it| clock.at(it).elapsed() < REFUSAL_LIFE);
            Self {
                leaf: peer.leaf_status().filter(|_| !peer.is_detached()),
                detached: peer.leaf_status().filter(|_| peer.is_detached()),
                unlinkable: peer.unlinkable(),
                leaves: if peer.is_detached() {
                    Vec::new()
                } else {
                    peer.leaves()
                },
                leaves_max: peer.leaves_max(),
                leaves_refused,
                refusing: is_recent.then_some("leaf/full").or(full),
            }
        };
        node.seen(status).await
    }
}
