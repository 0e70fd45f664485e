//! One connection's UDP endpoint for all local addresses of a family.
//!
//! The WebRTC library would bind a socket, and make a TURN allocation, for every address. It is
//! given one address for each family instead. Behind that address is the node's shared port or a
//! socket of the connection's own, and either is rebound to the wildcard address when a connection
//! needs it. Replies leave from the address at which the peer's checks arrive.
//!
//! A TURN server tells allocations apart by the client's address and port. So a connection on the
//! shared port that asks for a relay has both, and uses its own socket for TURN alone.

use std::collections::VecDeque;
use std::io::{self, IoSliceMut};
use std::net::{IpAddr, SocketAddr};
use std::sync::Mutex;
use std::task::{Context, Poll, ready};

use webrtc::runtime::{AsyncUdpSocket, RecvMeta, Transmit};

use super::checks::{Binding, TransactionId};
use super::shared::Member;
use super::udp::Udp;
use crate::count::Counted;
use crate::driver::lock;
use crate::ice::Gathering;

/// Received checks whose local address is remembered; the oldest is evicted.
const ARRIVALS_MAX: usize = 128;

#[derive(Debug)]
pub(crate) struct Endpoint {
    /// The address by which the library knows the socket.
    pub(crate) address: SocketAddr,
    pub(crate) own: Option<Udp>,
    member: Option<Member>,
    servers: Gathering,
    /// Newest first.
    arrivals: Mutex<VecDeque<Arrival>>,
    /// Declared last, so that the count falls after the sockets have closed.
    counted: Mutex<Option<Counted>>,
}

#[derive(Debug)]
struct Arrival {
    from: SocketAddr,
    at: IpAddr,
    transaction: TransactionId,
}

impl Endpoint {
    pub(super) fn new(
        address: SocketAddr,
        (own, member): (Option<Udp>, Option<Member>),
        servers: Gathering,
        counted: Counted,
    ) -> Self {
        Self {
            address,
            own,
            member,
            servers,
            arrivals: Mutex::default(),
            counted: Mutex::new(Some(counted)),
        }
    }

    /// The socket that the peer sends to.
    fn direct(&self) -> Option<&Udp> {
        self.member.as_ref().map(Member::udp).or(self.own.as_ref())
    }

    /// Its address, with the port that the peer sends to.
    pub(crate) fn offered(&self) -> SocketAddr {
        let port = self.direct().map_or(self.address, |it| it.address).port();
        SocketAddr::new(self.address.ip(), port)
    }

    /// The receive buffer that the kernel granted.
    pub(super) fn granted_bytes(&self) -> usize {
        self.direct().map_or(0, |it| it.granted_bytes)
    }

    /// Closes its own socket, and leaves the shared port. Later sends are discarded.
    pub(crate) fn release(&self) {
        self.own.iter().for_each(Udp::close);
        self.member.iter().for_each(Member::leave);
        *lock(&self.counted) = None;
    }

    /// The local address that `peer` last used.
    pub(crate) fn source_for(&self, peer: SocketAddr) -> Option<IpAddr> {
        match self.direct().is_some_and(Udp::is_wildcard) {
            true => self.source(peer, &[]),
            false => Some(self.address.ip()),
        }
    }

    fn source(&self, peer: SocketAddr, datagram: &[u8]) -> Option<IpAddr> {
        let arrivals = lock(&self.arrivals);
        let mut arrivals = arrivals.iter().filter(|it| it.from == peer);
        let arrival = match Binding::of(datagram) {
            Some(Binding::Response(id)) => arrivals.find(|it| it.transaction == id),
            _ => arrivals.next(),
        };
        arrival.map(|it| it.at)
    }

    fn record(&self, buffer: &[u8], meta: &RecvMeta) {
        for datagram in datagrams(buffer, meta) {
            if let (Some(Binding::Request(transaction)), Some(at)) =
                (Binding::of(datagram), meta.dst_ip)
            {
                let mut arrivals = lock(&self.arrivals);
                arrivals.truncate(ARRIVALS_MAX - 1);
                arrivals.push_front(Arrival {
                    from: meta.addr,
                    at,
                    transaction,
                });
            }
        }
    }

    fn is_turn(&self, transmit: &Transmit<'_>) -> bool {
        self.servers.is_server(transmit.destination) && Binding::of(transmit.contents).is_none()
    }
}

/// The datagrams of one read, which the kernel may have coalesced.
pub(super) fn datagrams<'b>(buffer: &'b [u8], meta: &RecvMeta) -> std::slice::Chunks<'b, u8> {
    buffer
        .get(..meta.len)
        .unwrap_or_default()
        .chunks(meta.stride.max(1))
}

impl AsyncUdpSocket for Endpoint {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }

    fn poll_send(&self, cx: &mut Context<'_>, transmit: &Transmit<'_>) -> Poll<io::Result<usize>> {
        let transmit = Transmit {
            src_ip: self.source(transmit.destination, transmit.contents),
            ..*transmit
        };
        match (&self.own, &self.member) {
            (Some(own), member) if member.is_none() || self.is_turn(&transmit) => {
                own.poll_send(cx, &transmit)
            }
            (_, Some(member)) => member.poll_send(cx, &transmit),
            (_, None) => Poll::Ready(Ok(transmit.contents.len())),
        }
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let own = self.own.as_ref().map(|own| own.poll_recv(cx, bufs, meta));
        let count = match (own, &self.member, bufs.first_mut(), meta.first_mut()) {
            (Some(Poll::Ready(read)), ..) => read?,
            (_, Some(member), Some(buffer), Some(meta)) => {
                ready!(member.poll_recv(cx, buffer, meta));
                1
            }
            _ => return Poll::Pending,
        };
        for (buffer, meta) in bufs.iter().zip(meta).take(count) {
            self.record(buffer, meta);
        }
        Poll::Ready(Ok(count))
    }

    fn max_gso_segments(&self) -> usize {
        match &self.member {
            Some(member) => member.max_gso_segments(),
            None => self.own.as_ref().map_or(1, Udp::max_gso_segments),
        }
    }

    /// The library sizes two buffers by this, so the shared port hands over single datagrams.
    fn max_gro_segments(&self) -> usize {
        self.own.as_ref().map_or(1, |it| it.gro_segments)
    }
}
