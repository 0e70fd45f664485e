//! Makes verified payloads, and nothing else, admissible by a node's replay engine.

use super::outcome::Candidate;
use crate::identity::Verified;
use crate::ids::{StreamKey, TransactionDigest};
use crate::transaction::{Message, Payload, RunHeader};

/// The namespace of message delivery, which deduplicates by its own durable offsets.
pub const DELIVERY_NAMESPACE: &str = "overlane/delivery";

/// Sealing hides a namespace. A sealed transaction whose id starts with this declares that it is in
/// [`DELIVERY_NAMESPACE`]; a node that admits it link-locally discards anything else inside.
pub const LINK_LOCAL_TAG: [u8; 8] = *b"\xd7OLbndl1";

impl Candidate for Verified<Payload> {
    fn stream(&self) -> StreamKey {
        self.stream()
    }

    fn sequence(&self) -> u64 {
        self.sequence()
    }

    fn digest(&self) -> TransactionDigest {
        self.digest()
    }

    fn data_bytes(&self) -> u64 {
        self.data_bytes().try_into().unwrap_or(u64::MAX)
    }

    fn issued_ms(&self) -> u64 {
        self.transaction().proof().life().issued_ms
    }

    fn last_ms(&self) -> u64 {
        self.last_ms()
    }

    fn namespace(&self) -> Option<&str> {
        if self.is_sealed() && self.transaction().tx_id().0.starts_with(&LINK_LOCAL_TAG) {
            return Some(DELIVERY_NAMESPACE);
        }
        match self.message() {
            Message::Application { namespace, .. } => Some(namespace.as_str()),
            _ => None,
        }
    }

    fn signed_header(&self) -> Vec<u8> {
        self.header_bytes()
    }

    fn run_header(&self) -> Option<Box<RunHeader>> {
        RunHeader::of(self)
    }

    /// Holders and recipients [accept only sealed mail](crate::mail::check_holdable).
    fn may_be_mail(&self) -> bool {
        self.is_sealed()
    }

    fn is_first_hand(&self) -> bool {
        self.hop() == self.origin() && self.hop_proof().life() == self.transaction().proof().life()
    }
}
