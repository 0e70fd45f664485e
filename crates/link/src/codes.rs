//! This crate's part of the error catalogue.

use overlane_core::Codes;
use overlane_core::catalogue::Entry;

/// The entries of each type that declares codes.
pub const ENTRIES: &[&[Entry]] = &[crate::signal::RequestError::ENTRIES, IceFailure::ENTRIES];

/// Why a STUN or TURN server gives no candidate.
#[derive(Debug, Clone, Copy, Codes)]
pub enum IceFailure {
    /// A TURN server refused to relay for this node. Links are attempted without it.
    #[code("ice/refused")]
    #[remedy = "check the username and credential in `ice.servers`, and the server's log"]
    Refused,
    /// A STUN or TURN server's name did not resolve, or the server did not reply. Links are attempted without it.
    #[code("ice/unreachable")]
    #[remedy = "check its URL in `ice.servers`, and that the firewall allows UDP to it"]
    Unreachable,
}
