//! Adapts the WebRTC crate's TURN client to a link.
//!
//! - Loss recovery and fragmentation need each datagram's peer ([`Route`]), which a channel's data
//!   does not name. So no channel is bound ([`is_channel_bind`]). Datagrams travel in indications,
//!   which cost 36 more bytes but need only permissions.
//! - The client keeps renewing the allocation of a connection that took another path, although servers
//!   limit allocations per user. So such an allocation is left to expire ([`is_renewal`]).
//! - It makes the server try every address of the peer, including private ones, and coturn ends the
//!   whole allocation if it has no route to one. So a public server is never asked for permission
//!   to reach a private address ([`asks_in_vain`]), and nothing is sent there.
//!
//! See RFC 8656, sections 9 (permissions), 11 (Send and Data) and 12 (channels).

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rtc::stun::attributes::ATTR_XOR_PEER_ADDRESS;
use rtc::stun::message::{
    CLASS_INDICATION, Getter, METHOD_DATA, METHOD_SEND, Message, MessageType, Method, TransactionId,
};
use rtc::turn::proto::data::Data;
use rtc::turn::proto::peeraddr::PeerAddress;

/// The interval between allocation refreshes. It is short enough that NATs keep their mappings.
pub(super) const ALLOCATION_REFRESH: Duration = Duration::from_secs(25);

/// How long direct paths are tried before a relayed one is accepted. A path through NATs is found
/// within a few checks from each side.
pub(super) const RELAY_ACCEPTED_AFTER: Duration = Duration::from_millis(1_000);

/// The message types that requests begin with. Bytes 5 to 8 are the magic cookie.
const REFRESH: [u8; 2] = [0x00, 0x04];
const CREATE_PERMISSION: [u8; 2] = [0x00, 0x08];
const CHANNEL_BIND: [u8; 2] = [0x00, 0x09];
pub(super) const MAGIC_COOKIE: [u8; 4] = [0x21, 0x12, 0xa4, 0x42];

/// The first attribute of a Refresh request that releases an allocation: a LIFETIME of zero.
const NO_LIFETIME: [u8; 8] = [0x00, 0x0d, 0x00, 0x04, 0, 0, 0, 0];

/// Whether a datagram to a TURN server asks for a channel.
pub(super) fn is_channel_bind(datagram: &[u8]) -> bool {
    is_request(datagram, CHANNEL_BIND)
}

/// Whether a datagram to a TURN server extends the allocation.
pub(super) fn is_renewal(datagram: &[u8]) -> bool {
    is_request(datagram, REFRESH) && datagram.get(20..28) != Some(&NO_LIFETIME)
}

/// Whether a datagram asks a public `server` for permission to reach a single private address. A
/// request with several addresses renews existing permissions.
pub(super) fn asks_in_vain(datagram: &[u8], server: SocketAddr) -> bool {
    if !is_request(datagram, CREATE_PERMISSION) || is_of_a_private_network(server.ip()) {
        return false;
    }
    let mut request = Message::new();
    request.raw = datagram.to_vec();
    if request.decode().is_err() {
        return false;
    }
    let attributes = request.attributes.0.iter();
    let peers = attributes.filter(|it| it.typ == ATTR_XOR_PEER_ADDRESS);
    let mut peer = PeerAddress::default();
    peers.count() == 1 && peer.get_from(&request).is_ok() && is_of_a_private_network(peer.ip)
}

/// Whether an address is routable only within its own network.
fn is_of_a_private_network(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(v4) => {
            // This includes carrier-grade NAT addresses (RFC 6598).
            let shared = matches!(v4.octets(), [100, 64..=127, ..]);
            shared || v4.is_private() || v4.is_link_local() || v4.is_loopback()
        }
        IpAddr::V6(v6) => v6.is_unique_local() || v6.is_unicast_link_local() || v6.is_loopback(),
    }
}

fn is_request(datagram: &[u8], kind: [u8; 2]) -> bool {
    datagram.starts_with(&kind) && datagram.get(4..8) == Some(&MAGIC_COOKIE)
}

/// How a datagram travels: to or from `peer`, directly or through a TURN server of this node's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Route {
    pub(super) peer: SocketAddr,
    server: Option<SocketAddr>,
}

impl Route {
    pub(super) fn direct(peer: SocketAddr) -> Self {
        Self { peer, server: None }
    }

    #[cfg(test)]
    pub(super) fn is_relayed(self) -> bool {
        self.server.is_some()
    }

    /// The route and payload of a Send or Data indication.
    pub(super) fn decapsulate(server: SocketAddr, datagram: &[u8]) -> Option<(Self, Vec<u8>)> {
        let mut message = Message::new();
        message.raw = datagram.to_vec();
        message.decode().ok()?;
        let (mut peer, mut data) = (PeerAddress::default(), Data::default());
        data.get_from(&message).ok()?;
        peer.get_from(&message).ok()?;
        let (peer, server) = (SocketAddr::new(peer.ip, peer.port), Some(server));
        Some((Self { peer, server }, data.0))
    }

    /// The destination and datagram that carry `payload` to the peer.
    pub(super) fn outbound(self, payload: Vec<u8>) -> Option<(SocketAddr, Vec<u8>)> {
        self.encapsulate(METHOD_SEND, payload)
    }

    /// The source and datagram with which `payload` would have arrived.
    pub(super) fn inbound(self, payload: Vec<u8>) -> Option<(SocketAddr, Vec<u8>)> {
        self.encapsulate(METHOD_DATA, payload)
    }

    fn encapsulate(self, method: Method, payload: Vec<u8>) -> Option<(SocketAddr, Vec<u8>)> {
        let Some(server) = self.server else {
            return Some((self.peer, payload));
        };
        let (ip, port) = (self.peer.ip(), self.peer.port());
        let mut message = Message::new();
        let built = message.build(&[
            Box::new(TransactionId::new()),
            Box::new(MessageType::new(method, CLASS_INDICATION)),
            Box::new(PeerAddress { ip, port }),
            Box::new(Data(payload)),
            // As in the library's indications, so that a probe is as long as the data it stands for.
            Box::new(rtc::stun::fingerprint::FINGERPRINT),
        ]);
        built.ok().map(|()| (server, message.raw))
    }
}

/// Whether a connection is, or may become, relayed by this node's TURN server. Clones share it.
#[derive(Debug, Default, Clone)]
pub(super) struct Relayed(Arc<AtomicBool>);

impl Relayed {
    pub(super) fn set(&self, relayed: bool) {
        self.0.store(relayed, Ordering::Relaxed);
    }

    pub(super) fn get(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use rtc::stun::message::{CLASS_REQUEST, METHOD_CREATE_PERMISSION, MessageType, Setter};

    use super::*;

    #[test]
    fn only_channel_bind_requests_are_recognised() {
        let mut bind = [0; 20];
        bind[1] = 9;
        bind[4..8].copy_from_slice(&MAGIC_COOKIE);
        assert!(is_channel_bind(&bind));
        for length in 0..8 {
            assert!(!is_channel_bind(&bind[..length]), "{length} bytes");
        }
        for (at, byte) in [(0, 1), (1, 8), (4, 0)] {
            let mut other = bind;
            other[at] = byte;
            assert!(!is_channel_bind(&other), "byte {at}");
        }
    }

    #[test]
    fn a_deallocation_is_not_a_refresh() {
        let refresh = |lifetime_s: u32| {
            let mut refresh = vec![0; 20];
            refresh[1] = 4;
            refresh[4..8].copy_from_slice(&MAGIC_COOKIE);
            refresh.extend([0x00, 0x0d, 0x00, 0x04]);
            refresh.extend(lifetime_s.to_be_bytes());
            refresh
        };
        assert!(is_renewal(&refresh(600)));
        assert!(is_renewal(&refresh(600)[..20]));
        assert!(!is_renewal(&refresh(0)));
        assert!(!is_renewal(&refresh(600)[..7]));
    }

    fn permission(peers: &[&str]) -> Vec<u8> {
        let kind = MessageType::new(METHOD_CREATE_PERMISSION, CLASS_REQUEST);
        let mut setters: Vec<Box<dyn Setter>> = vec![Box::new(kind)];
        for peer in peers {
            let (ip, port) = (peer.parse().unwrap(), 9);
            setters.push(Box::new(PeerAddress { ip, port }));
        }
        let mut request = Message::new();
        request.build(&setters).unwrap();
        request.raw
    }

    #[test]
    fn a_turn_server_gets_no_out_of_scope_address() {
        let outside = "198.51.100.1:3478".parse().unwrap();
        let inside = "10.0.0.1:3478".parse().unwrap();
        for private in [
            "10.0.20.2",
            "192.168.1.7",
            "100.64.0.1",
            "169.254.0.1",
            "fd00::1",
        ] {
            assert!(asks_in_vain(&permission(&[private]), outside), "{private}");
            assert!(!asks_in_vain(&permission(&[private]), inside), "{private}");
        }
        for public in ["198.51.100.20", "100.128.0.1", "2001:db8::1"] {
            assert!(!asks_in_vain(&permission(&[public]), outside), "{public}");
        }
        // A renewal lists every address, including those that were never permitted.
        let renewal = permission(&["10.0.20.2", "198.51.100.20"]);
        assert!(!asks_in_vain(&renewal, outside));
        assert!(!asks_in_vain(&permission(&["10.0.20.2"])[..19], outside));
    }
}
