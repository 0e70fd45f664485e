//! Route tracing.
//!
//! Messages do not record their route, so the tracing node asks each hop in turn where it would
//! forward such a message.

use crate::ids::Did;

/// A route from this node, as its hops report it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Path {
    /// The hops, including the destination if it is reached.
    pub hops: Vec<Did>,
    /// How it ends.
    pub end: PathEnd,
}

/// How a traced route ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PathEnd {
    /// At the destination.
    Arrives,
    /// The last hop knows no closer node.
    NoRoute,
    /// The last hop does not answer.
    Silent,
    /// The hop budget is used up.
    HopBudget,
}

/// A trace in progress.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Trace {
    pub(super) destination: Did,
    pub(super) hops: Vec<Did>,
    pub(super) handed_off: bool,
}

impl Trace {
    pub(super) fn ends(self, end: PathEnd) -> Path {
        let hops = self.hops;
        Path { hops, end }
    }
}
