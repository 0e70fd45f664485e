//! Remembers the nodes that cannot link to this one because they have another protocol, in any kind of network.

use overlane_core::Did;

use super::Gate;
use crate::codes::OverlayCode;

/// The code of a handshake between two protocols.
pub const UPGRADE_REQUIRED: &str = OverlayCode::UPGRADE_REQUIRED;

/// The most nodes on record. A further one evicts the oldest that this node has not dialled.
const OTHER_PROTOCOLS_MAX: usize = 1_024;

/// How long a record lasts. A refused node redials within half of this, unless its line is metered.
const OTHER_PROTOCOL_LIFE_MS: u64 = 600_000;

/// A node whose latest signed offer or answer stated another protocol.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OtherProtocol {
    /// Its account, which need not be a member.
    pub peer: Did,
    /// Its protocol.
    pub protocol: u32,
    /// The release that it claims.
    pub release: Option<String>,
    /// Whether this node has dialled it. Anyone can send an offer.
    pub was_dialled: bool,
    /// The time of that handshake, in milliseconds of Unix time.
    pub at_ms: u64,
}

impl Gate {
    /// Records a handshake with another protocol. Returns whether its node is new and has evicted no other.
    pub fn note_other_protocol(&self, mut other: OtherProtocol) -> bool {
        let known = &mut self.refusals().other_protocols;
        let earlier = known.iter().position(|node| node.peer == other.peer);
        let is_full = known.len() >= OTHER_PROTOCOLS_MAX;
        if let Some(index) = earlier {
            other.was_dialled |= known.remove(index).was_dialled;
        } else if is_full {
            let undialled = known.iter().position(|node| !node.was_dialled);
            known.remove(undialled.unwrap_or(0));
        }
        known.push(other);
        earlier.is_none() && !is_full
    }

    /// A handshake has shown that `peer` has this node's protocol.
    pub fn note_same_protocol(&self, peer: Did) {
        let known = &mut self.refusals().other_protocols;
        known.retain(|node| node.peer != peer);
    }

    /// Forgets the nodes without a recent handshake, which may be upgraded or offline by now.
    pub fn expire_other_protocols(&self, now_ms: u64) {
        let known = &mut self.refusals().other_protocols;
        known.retain(|node| node.at_ms.abs_diff(now_ms) < OTHER_PROTOCOL_LIFE_MS);
    }

    /// The nodes on record, oldest first. An upgrade would not help a removed member, so it is left out.
    pub fn other_protocols(&self) -> Vec<OtherProtocol> {
        let mut known = self.refusals().other_protocols.clone();
        known.retain(|node| !self.is_removed(node.peer));
        known
    }

    /// Whether `peer` is on record.
    pub fn has_other_protocol(&self, peer: Did) -> bool {
        let known = &self.refusals().other_protocols;
        known.iter().any(|node| node.peer == peer)
    }

    /// Whether a node that this one has dialled is on record.
    pub fn has_dialled_other_protocol(&self) -> bool {
        let known = &self.refusals().other_protocols;
        known.iter().any(|node| node.was_dialled)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(number: usize, was_dialled: bool) -> OtherProtocol {
        OtherProtocol {
            peer: format!("{number:040x}").parse().unwrap(),
            protocol: 1,
            release: None,
            was_dialled,
            at_ms: number as u64,
        }
    }

    #[test]
    fn offers_evict_no_dialled_node_and_every_record_ends() {
        let gate = Gate::default();
        let server = node(0, true).peer;
        assert!(gate.note_other_protocol(node(0, true)));
        assert!(!gate.note_other_protocol(node(0, false)));
        for number in 1..=OTHER_PROTOCOLS_MAX {
            let is_news = gate.note_other_protocol(node(number, false));
            assert_eq!(is_news, number < OTHER_PROTOCOLS_MAX);
        }
        assert_eq!(gate.other_protocols().len(), OTHER_PROTOCOLS_MAX);
        assert!(gate.has_other_protocol(server) && gate.has_dialled_other_protocol());
        assert!(!gate.has_other_protocol(node(1, false).peer));

        gate.note_same_protocol(server);
        assert!(!gate.has_other_protocol(server) && !gate.has_dialled_other_protocol());
        gate.expire_other_protocols(OTHER_PROTOCOL_LIFE_MS + OTHER_PROTOCOLS_MAX as u64 - 1);
        assert_eq!(gate.other_protocols(), [node(OTHER_PROTOCOLS_MAX, false)]);
    }
}
