//! The messages by which nodes adapt their routes to the links that they can open.
//!
//! They travel like [leaf messages](super::LeafMessage), so a node that does not know them declines.

use std::net::{IpAddr, SocketAddr};

use super::leaf_message::{VERSION, decode_marked, encode_marked};
use crate::ids::{Class, Did};
use crate::wire::cbor::{CborError, Decode, Encode, Reader, Writer, record};

/// A ring node that accepts offers over HTTP.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ServerAddress {
    /// The node.
    pub did: Did,
    /// Its signalling address.
    pub address: SocketAddr,
}

record! {
    /// A request about routing, or its reply. [`Accepted`](super::LeafMessage::Accepted) is the positive reply.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub enum RoutingMessage: [VERSION] else "kind of routing message" {
        /// The sender of this link has left the ring, or has returned to it.
        Moved {
            /// Whether it is in the ring now.
            is_in_ring: bool,
        } = 8,
        /// The sender is short of link slots, and wants to close this link.
        Release {
            /// Whether it closes the link even if the receiver needs it.
            is_refusal: bool,
        } = 9,
        /// To a node that the sender has dialled by URL: name other ways into the overlay.
        Introduce {
            /// Whether the sender listens beyond loopback.
            is_listening: bool,
        } = 10,
        /// The reply to Introduce.
        Introduced {
            /// Other nodes that can be dialled by URL.
            servers: Vec<ServerAddress> [max Self::INTRODUCED_MAX],
            /// Nodes that dialled from the same public address as the requester.
            housemates: Vec<Did> [max Self::INTRODUCED_MAX],
        } = 11,
        /// The sender has much relayed traffic for the receiver, and asks whether it may offer a link.
        Direct = 12,
        /// The sender has left the ring, and has mail to hand off.
        FormerHolder = 13,
        /// The sender reaches the receiver only via this waypoint, so replies should take it too.
        ReplyVia(Did) = 14,
        /// The negative reply to Release, Direct, IsServer or HasArrived.
        Denied = 15,
        /// The sender knows of no server among its links, and asks whether the receiver is one.
        IsServer = 16,
        /// The sender has a new direct link, and asks whether the last transaction that it relayed to the receiver has arrived.
        HasArrived {
            /// The class of its stream.
            class: Class,
            /// Its sequence.
            sequence: u64,
        } = 21,
    }
}

impl RoutingMessage {
    /// The most servers, and the most housemates, in one message.
    pub const INTRODUCED_MAX: usize = 4;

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

impl Encode for ServerAddress {
    fn encode(&self, writer: &mut Writer) {
        writer.array(3).value(&self.did);
        match self.address.ip() {
            IpAddr::V4(host) => writer.bytes(&host.octets()),
            IpAddr::V6(host) => writer.bytes(&host.octets()),
        };
        writer.uint(self.address.port().into());
    }
}

impl<'a> Decode<'a> for ServerAddress {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(3)?;
        let (did, at, octets) = (reader.value()?, reader.at(), reader.bytes()?);
        let host = <[u8; 4]>::try_from(octets)
            .map(IpAddr::from)
            .or_else(|_| <[u8; 16]>::try_from(octets).map(IpAddr::from))
            .map_err(|_| Reader::invalid(at, "IP address"))?;
        let address = SocketAddr::new(host, reader.u16()?);
        Ok(Self { did, address })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn introduced(addresses: &[&str]) -> RoutingMessage {
        let server = |address: &&str| ServerAddress {
            did: Did([1; 20]),
            address: address.parse().unwrap(),
        };
        RoutingMessage::Introduced {
            servers: addresses.iter().map(server).collect(),
            housemates: vec![Did([2; 20])],
        }
    }

    #[test]
    fn golden_routing_messages_keep_their_kinds() {
        let messages = [
            RoutingMessage::Moved { is_in_ring: true },
            RoutingMessage::Release { is_refusal: false },
            RoutingMessage::Introduce { is_listening: true },
            introduced(&["192.0.2.1:7420", "[2001:db8::1]:80"]),
            RoutingMessage::Direct,
            RoutingMessage::FormerHolder,
            RoutingMessage::ReplyVia(Did([3; 20])),
            RoutingMessage::Denied,
            RoutingMessage::IsServer,
        ];
        assert_eq!(messages[0].to_bytes(), b"OvLf\x83\x01\x08\xf5");
        for (kind, message) in (8..).zip(messages) {
            let bytes = message.to_bytes();
            assert_eq!(bytes[5..7], [1, kind]);
            assert_eq!(RoutingMessage::from_bytes(&bytes), Ok(message));
        }
    }

    #[test]
    fn golden_has_arrived_names_a_class_and_a_sequence() {
        let message = RoutingMessage::HasArrived {
            class: Class::Storage,
            sequence: 7,
        };
        let bytes = b"OvLf\x84\x01\x15\x01\x07";
        assert_eq!(message.to_bytes(), bytes);
        assert_eq!(RoutingMessage::from_bytes(bytes), Ok(message));
    }

    #[test]
    fn too_many_servers_are_malformed() {
        let message = introduced(&["192.0.2.1:7420"; RoutingMessage::INTRODUCED_MAX + 1]);
        assert!(RoutingMessage::from_bytes(&message.to_bytes()).is_err());
    }
}
