//! Tells the bounds that refuse something from those that a healthy node fills.

use serde::Serialize;
use utoipa::ToSchema;

use super::types::{BoundReport, BoundsReport};

/// The rule `OverlaneBoundNearlyFull` repeats these names, for nodes of older releases.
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

/// The whole answer of `GET /v1/bounds`.
#[derive(Serialize, ToSchema)]
pub(super) struct FullBoundsReport {
    #[serde(flatten)]
    report: BoundsReport,
    /// The names of the bounds that refuse nothing. A healthy node fills them.
    #[schema(required = false)]
    harmless: Vec<String>,
}

impl FullBoundsReport {
    pub(super) fn new(bounds: Vec<BoundReport>) -> Self {
        let harmless = bounds.iter().filter(|bound| !bound.refuses());
        Self {
            harmless: harmless.map(|bound| bound.name.clone()).collect(),
            report: BoundsReport { bounds },
        }
    }
}
