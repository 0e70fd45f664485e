//! Tells the bounds that refuse something from those that a healthy node fills.

use super::types::{BoundReport, BoundsReport};

/// The bounds at whose limit nothing is refused.
const HARMLESS: [&str; 3] = [
    // A link that the ring does not need makes way. A refused link has a check of its own.
    "links.max",
    // A ring buffer.
    "replay_accepted_headers",
    // A guaranteed minimum, beyond which streams use the shared pool.
    "replay_slot_floor",
];

impl BoundReport {
    /// Whether anything is refused or held back at the limit. Otherwise a full bound needs no attention.
    pub fn refuses(&self) -> bool {
        !HARMLESS.contains(&self.name.as_str())
    }
}

impl BoundsReport {
    pub(super) fn new(bounds: Vec<BoundReport>) -> Self {
        let harmless = bounds.iter().filter(|bound| !bound.refuses());
        Self {
            harmless: harmless.map(|bound| bound.name.clone()).collect(),
            bounds,
        }
    }
}
