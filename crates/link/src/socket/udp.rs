//! A UDP socket that can be rebound on all addresses, or closed, while it is in use.

use std::io::{self, IoSliceMut};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::task::AtomicWaker;
use socket2::{Domain, SockRef, Socket, Type};
use webrtc::runtime::{AsyncUdpSocket, RecvMeta, Runtime, TokioRuntime, Transmit};

use super::{largest_accepted, size_receive_buffer};

/// A child process holds copies of all sockets between `fork` and `exec`, so rebinding is retried.
const REBIND_TRIES_MAX: u8 = 4;
const REBIND_PAUSE: Duration = Duration::from_millis(25);

/// The buffer sizes to ask the kernel for.
#[derive(Debug, Clone, Copy)]
pub(super) struct Buffers {
    pub(super) receive_bytes: usize,
    /// `None` keeps the system's default.
    pub(super) send_bytes: Option<usize>,
}

#[derive(Debug)]
pub(crate) struct Udp {
    /// Where it was first bound.
    pub(super) address: SocketAddr,
    /// The receive buffer that the kernel granted.
    pub(super) granted_bytes: usize,
    pub(super) gro_segments: usize,
    buffers: Buffers,
    /// The socket and its address, unless it is closed.
    bound: RwLock<Option<Bound>>,
    /// Woken when the socket is replaced.
    sender: AtomicWaker,
    receiver: AtomicWaker,
}

type Bound = (Arc<dyn AsyncUdpSocket>, IpAddr);

/// Binds a socket for the address's own family only.
pub(super) fn bind(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = Socket::new(Domain::for_address(address), Type::DGRAM, None)?;
    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.bind(&address.into())?;
    Ok(socket.into())
}

/// Windows fails a read if a datagram is too long, or if one that was sent expired in transit. The
/// library would give up the socket, but it reads on after a reset.
fn read_error(error: io::Error) -> io::Error {
    const WSAEMSGSIZE: i32 = 10040;
    const WSAENETRESET: i32 = 10052;
    match error.raw_os_error() {
        Some(WSAEMSGSIZE | WSAENETRESET) if cfg!(windows) => io::ErrorKind::ConnectionReset.into(),
        _ => error,
    }
}

impl Buffers {
    /// Returns the receive buffer that the kernel granted.
    fn apply(self, socket: &UdpSocket) -> io::Result<usize> {
        if let Some(bytes) = self.send_bytes {
            let socket = SockRef::from(socket);
            largest_accepted(bytes, |bytes| socket.set_send_buffer_size(bytes).is_ok());
        }
        size_receive_buffer(socket, self.receive_bytes)
    }
}

impl Udp {
    pub(super) fn new(socket: UdpSocket, buffers: Buffers) -> io::Result<Self> {
        let (address, granted_bytes) = (socket.local_addr()?, buffers.apply(&socket)?);
        let socket = TokioRuntime.wrap_udp_socket(socket)?;
        Ok(Self {
            address,
            granted_bytes,
            gro_segments: socket.max_gro_segments(),
            buffers,
            bound: RwLock::new(Some((socket, address.ip()))),
            sender: AtomicWaker::new(),
            receiver: AtomicWaker::new(),
        })
    }

    /// Whether it is open on all addresses of its family.
    pub(super) fn is_wildcard(&self) -> bool {
        self.read().as_ref().is_some_and(|it| it.1.is_unspecified())
    }

    /// Makes the port receive at `ip`, which may be the wildcard. After an error it is back on its
    /// first address, if that is possible.
    pub(crate) async fn cover(&self, ip: IpAddr) -> io::Result<()> {
        let mut tries = 1;
        while let Err(cause) = self.rebind(ip) {
            let _ = self.rebind(self.address.ip());
            if tries == REBIND_TRIES_MAX {
                return Err(cause);
            }
            tries += 1;
            tokio::time::sleep(REBIND_PAUSE).await;
        }
        Ok(())
    }

    fn rebind(&self, ip: IpAddr) -> io::Result<()> {
        let mut bound = self.write();
        if (bound.as_ref()).is_some_and(|it| it.1 == ip || it.1.is_unspecified()) {
            return Ok(());
        }
        *bound = None;
        let socket = bind(SocketAddr::new(ip, self.address.port()))?;
        self.buffers.apply(&socket)?;
        *bound = Some((TokioRuntime.wrap_udp_socket(socket)?, ip));
        self.sender.wake();
        self.receiver.wake();
        Ok(())
    }

    /// Closes the socket. Later sends are discarded.
    pub(super) fn close(&self) {
        *self.write() = None;
        self.sender.wake();
    }

    /// Remembers one waker, as the socket beneath it does.
    pub(super) fn poll_send(
        &self,
        cx: &mut Context<'_>,
        transmit: &Transmit<'_>,
    ) -> Poll<io::Result<usize>> {
        self.sender.register(cx.waker());
        let bound = self.read();
        let Some((socket, ip)) = bound.as_ref() else {
            return Poll::Ready(Ok(transmit.contents.len()));
        };
        let transmit = Transmit {
            src_ip: transmit.src_ip.filter(|_| ip.is_unspecified()),
            ..*transmit
        };
        socket.poll_send(cx, &transmit)
    }

    pub(super) fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        self.receiver.register(cx.waker());
        match self.read().as_ref() {
            Some((socket, _)) => socket.poll_recv(cx, bufs, meta).map_err(read_error),
            None => Poll::Pending,
        }
    }

    pub(super) fn max_gso_segments(&self) -> usize {
        self.read().as_ref().map_or(1, |it| it.0.max_gso_segments())
    }

    fn read(&self) -> RwLockReadGuard<'_, Option<Bound>> {
        self.bound.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Option<Bound>> {
        self.bound.write().unwrap_or_else(PoisonError::into_inner)
    }
}
