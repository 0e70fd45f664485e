//! A node's neighbours in the ring.

use overlane_core::Did;

/// A node that this one's place in the ring needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NeighbourStatus {
    /// The node.
    pub did: Did,
    /// What for.
    pub role: Role,
    /// The linked peer that messages to it go by: itself where it is linked.
    pub next_hop: Option<Did>,
    /// Why it is not linked, as a code.
    pub error: Option<&'static str>,
}

/// What a node is to another in the ring.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// One of the nearest after it.
    Successor,
    /// The nearest before it.
    Predecessor,
    /// The first at a power of two ahead.
    Finger,
}
