//! The socket of a connection. It measures its traffic, so that a deadline can tell a slow path from
//! a silent server.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use crate::database::locked;
use crate::url::{Host, TcpSettings};

/// The slowest path to the database for which timeouts allow.
const RATE_MIN_BYTES_PER_S: u64 = 32 << 10;

/// How much of a request can wait in the buffers of the kernel and of proxies, where its progress
/// cannot be seen.
const BUFFERED_MAX_BYTES: u64 = 16 << 20;

/// The time that the slowest path needs for `bytes`.
pub(crate) fn transfer_time(bytes: u64) -> Duration {
    Duration::from_secs(bytes / RATE_MIN_BYTES_PER_S)
}

/// The traffic of the current call.
#[derive(Debug)]
pub(super) struct Traffic {
    latest: Instant,
    sent_bytes: u64,
}

impl Default for Traffic {
    fn default() -> Self {
        Self {
            latest: Instant::now(),
            sent_bytes: 0,
        }
    }
}

impl Traffic {
    /// How much longer to wait for a server that may be silent for `patience`.
    pub(super) fn remaining(&self, patience: Duration) -> Duration {
        let buffered = transfer_time(self.sent_bytes.min(BUFFERED_MAX_BYTES));
        (patience.saturating_add(buffered)).saturating_sub(self.latest.elapsed())
    }
}

trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

pub(super) struct Socket {
    stream: Box<dyn Stream>,
    traffic: Arc<Mutex<Traffic>>,
}

/// Where a host listens.
pub(super) enum Address {
    Tcp(SocketAddr),
    #[cfg_attr(windows, expect(dead_code, reason = "connecting to it fails"))]
    Unix(String),
}

impl Address {
    pub(super) async fn all_of(host: &Host) -> io::Result<Vec<Self>> {
        if host.is_socket() {
            let path = format!("{}/.s.PGSQL.{}", host.name, host.port);
            return Ok(vec![Self::Unix(path)]);
        }
        if let Some(address) = host.address {
            return Ok(vec![Self::Tcp((address, host.port).into())]);
        }
        let found = tokio::net::lookup_host((host.name.as_str(), host.port)).await?;
        Ok(found.map(Self::Tcp).collect())
    }

    pub(super) async fn connect(
        &self,
        settings: &TcpSettings,
        traffic: Arc<Mutex<Traffic>>,
    ) -> io::Result<Socket> {
        let stream: Box<dyn Stream> = match self {
            Self::Tcp(address) => {
                let stream = TcpStream::connect(address).await?;
                configure(&stream, settings)?;
                Box::new(stream)
            }
            #[cfg(unix)]
            Self::Unix(path) => Box::new(tokio::net::UnixStream::connect(path).await?),
            #[cfg(not(unix))]
            Self::Unix(_) => return Err(io::ErrorKind::Unsupported.into()),
        };
        Ok(Socket { stream, traffic })
    }
}

fn configure(stream: &TcpStream, settings: &TcpSettings) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let (socket, mut keepalive) = (SockRef::from(stream), TcpKeepalive::new());
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(settings.user_timeout)?;
    if let Some(idle) = settings.keepalive_idle {
        keepalive = keepalive.with_time(idle);
    }
    if let Some(interval) = settings.keepalive_interval {
        keepalive = keepalive.with_interval(interval);
    }
    if let Some(count) = settings.keepalive_count {
        keepalive = keepalive.with_retries(count);
    }
    match settings.keepalives {
        true => socket.set_tcp_keepalive(&keepalive),
        false => Ok(()),
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        locked(&self.traffic).latest = Instant::now();
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let count = ready!(Pin::new(&mut self.stream).poll_write(cx, bytes))?;
        let mut traffic = locked(&self.traffic);
        traffic.latest = Instant::now();
        traffic.sent_bytes += count as u64;
        Poll::Ready(Ok(count))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
