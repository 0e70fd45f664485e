//! This crate's part of the error catalogue.

use overlane_core::Coded;
use overlane_core::catalogue::Entry;

/// The entries of each type that declares codes.
pub const ENTRIES: &[&[Entry]] = &[
    crate::PolicyRefusal::ENTRIES,
    crate::membership::Denied::ENTRIES,
    crate::membership::MembershipError::ENTRIES,
    crate::membership::Mismatch::ENTRIES,
    OverlayCode::ENTRIES,
];

/// A code that the handshakes of links raise for the overlay.
#[derive(Debug, Clone, Copy, Coded)]
pub enum OverlayCode {
    /// Two nodes run releases with different protocols, so they cannot link. Their messages wait in the outbox.
    #[code("overlay/upgrade_required", Rejected)]
    #[remedy = "upgrade the node with the older release, which `{overlane} doctor` names; it keeps its membership and \
                its messages"]
    UpgradeRequired,
}
