//! The messages of the leaf role.
//!
//! Requests travel in Offer and replies in Answer. A node without the role cannot parse them as an
//! offer and replies Decline, so a leaf learns in one round trip that the node cannot serve it.

use crate::ids::Did;
use crate::wire::cbor::{CborError, Decode, Encode, Reader, Writer, from_slice, record};

/// Starts every leaf message. A signed offer starts with a CBOR array instead.
const MARKER: [u8; 4] = *b"OvLf";

pub(crate) const VERSION: u8 = 1;

pub(crate) fn encode_marked(message: &impl Encode) -> Vec<u8> {
    let mut writer = Writer::append(MARKER.to_vec());
    message.encode(&mut writer);
    writer.into_bytes()
}

pub(crate) fn decode_marked<'a, T: Decode<'a>>(bytes: &'a [u8]) -> Result<T, CborError> {
    match bytes.strip_prefix(&MARKER) {
        Some(message) => from_slice(message),
        None => Err(Reader::invalid(0, "leaf marker")),
    }
}

record! {
    /// A request from a leaf, or its reply.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    #[non_exhaustive]
    pub enum LeafMessage: [VERSION] else "kind of leaf message" {
        /// The sender of this link is a leaf.
        Attach {
            /// Whether it already has a gateway.
            standby: bool,
        } = 0,
        /// Forward the sender's messages to its gateway.
        Register {
            /// The ring node that the sender is linked to.
            gateway: Did,
        } = 1,
        /// A ring node accepts the request.
        Accepted = 2,
        /// The receiver of Attach is a leaf too.
        AlsoLeaf = 3,
    }
}

impl LeafMessage {
    /// Whether the bytes of an Offer claim to be a leaf message.
    pub fn is_leaf_message(bytes: &[u8]) -> bool {
        bytes.starts_with(&MARKER)
    }

    /// The bytes for an Offer or Answer.
    pub fn to_bytes(&self) -> Vec<u8> {
        encode_marked(self)
    }

    /// Decodes the bytes of an Offer or Answer.
    ///
    /// # Errors
    /// They are not the canonical encoding of a leaf message of this version.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, CborError> {
        decode_marked(bytes)
    }
}

record! {
    /// The leaf messages by which a gateway renews the registrations of its leaves.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub enum RenewalMessage: [VERSION] else "kind of renewal message" {
        /// From a leaf to its gateway: keep me registered with these nodes.
        Maintain(Vec<Did> [max Self::REGISTRARS_MAX]) = 4,
        /// From a gateway to a registrar: these leaves are still linked to me.
        Renew(Vec<Did> [max Self::LEAVES_MAX]) = 5,
        /// The reply to Renew: the leaves whose registration was not renewed.
        Stale(Vec<Did> [max Self::LEAVES_MAX]) = 6,
        /// From a gateway to a leaf: I no longer keep you registered.
        Refresh = 7,
    }
}

impl RenewalMessage {
    /// The most leaves in one message.
    pub const LEAVES_MAX: usize = 256;

    /// A leaf has a registrar on each side.
    const REGISTRARS_MAX: usize = 2;

    /// The bytes for an Offer or Answer.
    pub fn to_bytes(&self) -> Vec<u8> {
        encode_marked(self)
    }

    /// Decodes the bytes of an Offer or Answer.
    ///
    /// # Errors
    /// They are not the canonical encoding of such a message of this version.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, CborError> {
        decode_marked(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::signal::Offer;

    #[test]
    fn golden_renewal_messages_are_bounded_and_unknown_to_older_nodes() {
        use RenewalMessage::{Maintain, Refresh, Renew, Stale};
        let dids = |count| vec![Did([7; 20]); count];
        let listing = |kind| [&[0x83, 1, kind, 0x81, 0x54][..], &[7; 20]].concat();
        for (message, cbor) in [
            (Maintain(dids(1)), listing(4)),
            (Renew(dids(1)), listing(5)),
            (Stale(dids(1)), listing(6)),
            (Refresh, vec![0x82, 1, 7]),
        ] {
            let bytes = [b"OvLf", cbor.as_slice()].concat();
            assert_eq!(message.to_bytes(), bytes);
            assert_eq!(RenewalMessage::from_bytes(&bytes), Ok(message));
            assert!(LeafMessage::from_bytes(&bytes).is_err());
        }
        let excess = dids(RenewalMessage::LEAVES_MAX + 1);
        for message in [Maintain(dids(3)), Renew(excess.clone()), Stale(excess)] {
            assert!(RenewalMessage::from_bytes(&message.to_bytes()).is_err());
        }
    }

    #[test]
    fn golden_leaf_messages_decode_and_are_never_an_offer() {
        let gateway = Did([7; 20]);
        let register = [&[0x83, 1, 1, 0x54][..], &gateway.0].concat();
        for (message, cbor) in [
            (
                LeafMessage::Attach { standby: false },
                &[0x83, 1, 0, 0xf4][..],
            ),
            (LeafMessage::Register { gateway }, &register),
            (LeafMessage::Accepted, &[0x82, 1, 2]),
            (LeafMessage::AlsoLeaf, &[0x82, 1, 3]),
        ] {
            let bytes = [b"OvLf", cbor].concat();
            assert_eq!(message.to_bytes(), bytes);
            assert_eq!(LeafMessage::from_bytes(&bytes), Ok(message));
            assert!(Offer::from_bytes(&bytes).is_err());
            assert!(LeafMessage::from_bytes(&[&bytes[..], &[0]].concat()).is_err());
        }
        assert!(LeafMessage::from_bytes(b"OvLf\x82\x02\x02").is_err());
    }
}
