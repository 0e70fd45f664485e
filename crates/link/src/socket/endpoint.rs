//! One UDP socket for all local addresses of a family.
//!
//! The WebRTC library would bind a socket, and make a TURN allocation, for every address. It is
//! given one address for each family instead, and that socket is rebound to the wildcard address
//! when the connection needs it. Replies leave from the address at which the peer's checks arrive.

use std::collections::VecDeque;
use std::io::{self, IoSliceMut};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use futures_util::task::AtomicWaker;
use socket2::{Domain, Socket, Type};
use webrtc::runtime::{AsyncUdpSocket, RecvMeta, Runtime, TokioRuntime, Transmit};

use super::checks::{Binding, TransactionId};
use super::size_receive_buffer;
use crate::count::Counted;
use crate::driver::lock;
use crate::network::wildcard;

/// Received checks whose local address is remembered; the oldest is evicted.
const ARRIVALS_MAX: usize = 128;

#[derive(Debug)]
pub(crate) struct Endpoint {
    /// The address by which the library knows the socket.
    pub(crate) address: SocketAddr,
    gro_segments: usize,
    state: Mutex<State>,
    /// Woken when the socket is replaced.
    sender: AtomicWaker,
    receiver: AtomicWaker,
}

#[derive(Debug)]
struct State {
    socket: Option<Arc<dyn AsyncUdpSocket>>,
    counted: Option<Counted>,
    is_wildcard: bool,
    /// Newest first.
    arrivals: VecDeque<Arrival>,
}

#[derive(Debug)]
struct Arrival {
    from: SocketAddr,
    at: IpAddr,
    transaction: TransactionId,
}

impl Endpoint {
    pub(super) fn new(socket: UdpSocket, counted: Counted) -> io::Result<Self> {
        let socket = TokioRuntime.wrap_udp_socket(socket)?;
        Ok(Self {
            address: socket.local_addr()?,
            gro_segments: socket.max_gro_segments(),
            state: Mutex::new(State {
                socket: Some(socket),
                counted: Some(counted),
                is_wildcard: false,
                arrivals: VecDeque::new(),
            }),
            sender: AtomicWaker::new(),
            receiver: AtomicWaker::new(),
        })
    }

    /// Rebinds the port on all addresses of its family. After an error it may be called again.
    pub(crate) fn widen(&self, receive_buffer_bytes: usize) -> io::Result<()> {
        let mut state = lock(&self.state);
        if state.is_wildcard {
            return Ok(());
        }
        let socket = Socket::new(Domain::for_address(self.address), Type::DGRAM, None)?;
        if self.address.is_ipv6() {
            socket.set_only_v6(true)?;
        }
        state.socket = None;
        socket.bind(&SocketAddr::new(wildcard(self.address.ip()), self.address.port()).into())?;
        let socket = UdpSocket::from(socket);
        size_receive_buffer(&socket, receive_buffer_bytes)?;
        state.socket = Some(TokioRuntime.wrap_udp_socket(socket)?);
        state.is_wildcard = true;
        self.sender.wake();
        self.receiver.wake();
        Ok(())
    }

    /// Closes the socket. Later sends are discarded.
    pub(crate) fn release(&self) {
        let mut state = lock(&self.state);
        (state.socket, state.counted) = (None, None);
        self.sender.wake();
    }

    /// The local address that `peer` last used.
    pub(crate) fn source_for(&self, peer: SocketAddr) -> Option<IpAddr> {
        let state = lock(&self.state);
        match state.is_wildcard {
            true => state.source(peer, &[]),
            false => Some(self.address.ip()),
        }
    }
}

impl State {
    fn source(&self, peer: SocketAddr, datagram: &[u8]) -> Option<IpAddr> {
        let mut arrivals = self.arrivals.iter().filter(|it| it.from == peer);
        let arrival = match Binding::of(datagram) {
            Some(Binding::Response(id)) => arrivals.find(|it| it.transaction == id),
            _ => arrivals.next(),
        };
        arrival.map(|it| it.at)
    }

    fn record(&mut self, buffer: &[u8], meta: &RecvMeta) {
        for datagram in datagrams(buffer, meta) {
            if let (Some(Binding::Request(transaction)), Some(at)) =
                (Binding::of(datagram), meta.dst_ip)
            {
                self.arrivals.truncate(ARRIVALS_MAX - 1);
                self.arrivals.push_front(Arrival {
                    from: meta.addr,
                    at,
                    transaction,
                });
            }
        }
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
        self.sender.register(cx.waker());
        let state = lock(&self.state);
        let src_ip = state.source(transmit.destination, transmit.contents);
        match &state.socket {
            Some(socket) => socket.poll_send(
                cx,
                &Transmit {
                    src_ip,
                    ..*transmit
                },
            ),
            None => Poll::Ready(Ok(transmit.contents.len())),
        }
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        self.receiver.register(cx.waker());
        let mut state = lock(&self.state);
        let Some(socket) = &state.socket else {
            return Poll::Pending;
        };
        let count = ready!(socket.poll_recv(cx, bufs, meta))?;
        if state.is_wildcard {
            for (buffer, meta) in bufs.iter().zip(meta).take(count) {
                state.record(buffer, meta);
            }
        }
        Poll::Ready(Ok(count))
    }

    fn max_gso_segments(&self) -> usize {
        lock(&self.state)
            .socket
            .as_ref()
            .map_or(1, |it| it.max_gso_segments())
    }

    fn max_gro_segments(&self) -> usize {
        self.gro_segments
    }
}
