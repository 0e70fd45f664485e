//! A node's neighbours in the ring.

use overlane_core::Did;

/// A ring neighbour.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
pub struct NeighbourStatus {
    /// The node.
    pub did: Did,
    /// Its role.
    pub role: Role,
    /// The linked peer that routes to it, which is the neighbour itself if it is linked.
    pub next_hop: Option<Did>,
    /// An error code that explains why it is not linked.
    pub error: Option<&'static str>,
}

/// A neighbour's role in the Chord ring.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// One of the next nodes on the ring.
    Successor,
    /// The previous node on the ring.
    Predecessor,
    /// The first node at or after a power-of-two distance.
    Finger,
}
