//! The leaf role of a native node.

use overlane_core::Did;
use overlane_peer::{LeafStatus, Peer};

use crate::{Node, NodeBuilder, NodeError};

/// A node's role in the overlay, and the leaves that it is linked to.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RoleStatus {
    /// This node's state as a leaf; `None` on a ring node.
    pub leaf: Option<LeafStatus>,
    /// The linked leaves.
    pub leaves: Vec<Did>,
    /// The limit on them.
    pub leaves_max: usize,
}

impl NodeBuilder {
    /// Makes the node a leaf; by default it joins the ring.
    ///
    /// A leaf sends and receives like any node, through a ring node that it dials. It forwards
    /// nothing, holds no mail and hosts no groups for others, so stopping it affects no other node.
    pub fn leaf(mut self, leaf: bool) -> Self {
        self.leaf = leaf;
        self.group_settings.leaf = leaf;
        self
    }
}

impl Node {
    /// Returns the node's role and its linked leaves.
    ///
    /// # Errors
    /// [`NodeError::Closed`].
    pub async fn role(&self) -> Result<RoleStatus, NodeError> {
        let status = |peer: &Peer| RoleStatus {
            leaf: peer.leaf_status(),
            leaves: peer.leaves(),
            leaves_max: peer.leaves_max(),
        };
        self.seen(status).await
    }
}
