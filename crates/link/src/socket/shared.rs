//! The UDP port that all accepted connections of a node share: one socket for each address family.
//!
//! DTLS records do not name their connection, so two connections between the same nodes need
//! different pairs of ports. A dialled connection therefore keeps a port of its own.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex};

use super::udp::{Buffers, Udp, bind};
use crate::count::Count;
use crate::driver::lock;
use crate::network::scope::Scope;
use crate::network::wildcard;
use crate::ports::bind_error;
use crate::sdp::Reach;
use crate::settings::ConnectionConfig;
use crate::transport::TransportError;

mod inbox;
mod mux;
mod routes;

pub(super) use mux::Member;
use mux::Mux;
pub(crate) use routes::IceName;

/// The shared socket asks for the buffers of this many links.
const BUFFER_LINKS: usize = 4;

/// With this many sockets for TURN, accepted connections ask for no further relays. That leaves
/// half of the usual 1,024 file descriptors to the rest of the node.
const RELAY_SOCKETS_MAX: usize = 512;

/// The UDP port on which a node accepts links. It stays bound between links, so that its number
/// does not change.
#[derive(Debug)]
pub struct SharedPort {
    config: ConnectionConfig,
    /// Held while a socket is bound or rebound.
    binding: tokio::sync::Mutex<()>,
    sockets: Mutex<Vec<Arc<Mux>>>,
    failure: Mutex<Option<TransportError>>,
    relay_sockets: Count,
}

/// What one accepted connection uses of the shared port.
#[derive(Debug, Clone)]
pub(crate) struct Share {
    /// Each socket, with a local address of its family.
    sockets: Vec<(IpAddr, Arc<Mux>)>,
    /// Counts its sockets for TURN. `None` if it asks for no relay.
    relay_sockets: Option<Count>,
}

impl SharedPort {
    pub(crate) fn new(config: ConnectionConfig) -> Self {
        Self {
            config,
            binding: tokio::sync::Mutex::default(),
            sockets: Mutex::default(),
            failure: Mutex::default(),
            relay_sockets: Count::default(),
        }
    }

    /// Binds the port now, instead of for the first link. A failure is logged and kept for
    /// [`failure`](Self::failure), and every accepted offer tries again.
    pub async fn open(&self) {
        let scope = Scope::of(&self.config);
        if let Err(error) = self.share(&scope, scope.expects).await {
            tracing::warn!(%error, "cannot accept WebRTC links");
        }
    }

    /// The port's number, once it is bound. It is IPv4's if IPv6 could not get the same.
    pub fn number(&self) -> Option<u16> {
        let sockets = lock(&self.sockets);
        let addresses = sockets.iter().map(|it| it.udp().address);
        Some(addresses.min_by_key(SocketAddr::is_ipv6)?.port())
    }

    /// Why the last attempt to bind the port failed, if it did.
    pub fn failure(&self) -> Option<TransportError> {
        lock(&self.failure).clone()
    }

    /// Frees the port.
    pub(crate) fn close(&self) {
        for mux in lock(&self.sockets).drain(..) {
            mux.udp().close();
        }
    }

    /// The sockets for a connection with this `reach`. One usable address family is enough.
    pub(crate) async fn share(&self, scope: &Scope, reach: Reach) -> Result<Share, TransportError> {
        let _binding = self.binding.lock().await;
        let (mut sockets, mut failure) = (Vec::new(), None);
        for ip in scope.binds() {
            let stays = scope.pinned || (reach == Reach::Loopback && ip.is_loopback());
            let at = if stays { ip } else { wildcard(ip) };
            match self.socket(at, scope.pinned).await {
                Ok(mux) => sockets.push((ip, mux)),
                Err(cause) => failure = failure.or(Some(bind_error(at, self.config.ports, &cause))),
            }
        }
        let failure = failure.filter(|_| sockets.is_empty());
        lock(&self.failure).clone_from(&failure);
        let relays = self.config.asks_relays() && self.relay_sockets.now() < RELAY_SOCKETS_MAX;
        let share = Share {
            sockets,
            relay_sockets: relays.then(|| self.relay_sockets.clone()),
        };
        failure.map_or(Ok(share), Err)
    }

    /// The socket that receives at `ip`. If the port is taken there, later connections get another.
    async fn socket(&self, ip: IpAddr, pinned: bool) -> io::Result<Arc<Mux>> {
        let of_family = |mux: &Arc<Mux>| mux.udp().address.is_ipv4() == ip.is_ipv4();
        let known = lock(&self.sockets).iter().find(|it| of_family(it)).cloned();
        if let Some(known) = known
            && known.udp().cover(ip).await.is_ok()
        {
            return Ok(known);
        }
        let link_bytes = self.config.receive_buffer_bytes;
        let bytes = link_bytes.saturating_mul(BUFFER_LINKS);
        let buffers = Buffers {
            receive_bytes: bytes,
            // Datagrams that wait for a slow interface or a dead neighbour count against it.
            send_bytes: Some(bytes),
        };
        let ports = self.number().into_iter().chain(self.config.ports.all());
        let udp = Udp::new(bind_first(ip, ports, pinned)?, buffers)?;
        let stun = self.config.ice_servers.network().stun().clone();
        let mux = Arc::new(Mux::new(udp, link_bytes, stun));
        let mut sockets = lock(&self.sockets);
        sockets.retain(|it| !of_family(it));
        sockets.push(Arc::clone(&mux));
        Ok(mux)
    }
}

/// Binds the first free port. Unless the address is pinned, the port must be free on the wildcard
/// and on loopback, because it may be needed on both. Windows lets two sockets divide them.
fn bind_first(ip: IpAddr, ports: impl Iterator<Item = u16>, pinned: bool) -> io::Result<UdpSocket> {
    let other: IpAddr = match ip {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        _ => wildcard(ip),
    };
    let mut cause = ErrorKind::AddrInUse.into();
    for port in ports {
        let in_use = |error: io::Error| error.kind() == ErrorKind::AddrInUse;
        if !pinned && bind((other, port).into()).is_err_and(in_use) {
            continue;
        }
        match bind((ip, port).into()) {
            Err(error) if error.kind() == ErrorKind::AddrInUse => {}
            // The range may begin among the privileged ports.
            Err(error) if error.kind() == ErrorKind::PermissionDenied => cause = error,
            bound => return bound,
        }
    }
    Err(cause)
}

impl Share {
    /// One local address for each family that has a socket.
    pub(crate) fn addresses(&self) -> Vec<IpAddr> {
        self.sockets.iter().map(|it| it.0).collect()
    }

    pub(crate) fn ports(&self) -> Vec<u16> {
        let sockets = self.sockets.iter();
        sockets.map(|it| it.1.udp().address.port()).collect()
    }

    /// Whether the connection may ask for a relay, and so keeps sockets of its own.
    pub(crate) fn relays(&self) -> bool {
        self.relay_sockets.is_some()
    }

    /// Starts receiving what is sent to `name` on the socket for `address`.
    pub(super) fn join(&self, address: IpAddr, name: IceName) -> Option<Member> {
        let (_, mux) = self.sockets.iter().find(|it| it.0 == address)?;
        let relay_socket = self.relay_sockets.as_ref().map(Count::one);
        Some(Member::join(Arc::clone(mux), name, relay_socket))
    }
}
