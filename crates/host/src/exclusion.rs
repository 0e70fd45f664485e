//! Decides whether a destination is refused rather than offline.

use overlane_core::Did;
use overlane_delivery::Exclusion;
use overlane_peer::membership::{Gate, UPGRADE_REQUIRED};

const LEAF_FULL: &str = "leaf/full";

/// What keeps this node from `to`, for [`QueueSettings::exclusions`](overlane_delivery::QueueSettings::exclusions).
pub(crate) fn of(gate: &Gate, to: Did, has_links: bool) -> Option<Exclusion> {
    if gate.is_removed(to) {
        Some(Exclusion::Removed)
    } else if let Some(code) = gate.own_refusal(has_links) {
        Some(Exclusion::Isolated(code))
    } else if !has_links && gate.has_dialled_other_protocol() {
        Some(Exclusion::Isolated(UPGRADE_REQUIRED))
    } else if gate.has_other_protocol(to) {
        Some(Exclusion::Refused(UPGRADE_REQUIRED))
    } else if gate.is_gateway_full() {
        Some(Exclusion::Isolated(LEAF_FULL))
    } else {
        gate.has_refused_leaf(to)
            .then_some(Exclusion::Refused(LEAF_FULL))
    }
}
