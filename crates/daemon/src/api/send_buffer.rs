//! Keeps the system from buffering many live messages for a client that reads slowly.
//!
//! A message in a socket's buffer can no longer be replaced by a newer one. With small buffers, the backlog stays in the
//! node's listener, which drops the oldest. A client that wants only the newest gets a line once it has read the last.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::extract::Request;
use axum::http::Method;
use axum::serve::Listener;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpListener;

use super::error::ApiError;
use super::extract::{Incoming, Input};
use super::live::names_namespace;
use super::operations::{LISTEN_GROUP_LIVE, LISTEN_LIVE};
use super::socket::LocalListener;

type Stream = <LocalListener as Listener>::Io;

/// Linux doubles it, and charges about 800 bytes for a short line.
#[cfg(unix)]
const SEND_BUFFER_BYTES: usize = 4 << 10;

/// It counts only bytes for which the client has no room, so it slows no client that keeps reading.
#[cfg(target_os = "linux")]
const UNSENT_MAX_BYTES: u32 = 16 << 10;

/// The bounds of the interval at which a socket is checked for unread bytes.
const POLL_MIN: Duration = Duration::from_millis(1);
const POLL_MAX: Duration = Duration::from_millis(50);

/// Bounds the unsent bytes of every connection that the listener accepts. Linux would otherwise allow megabytes.
pub(super) fn limit_unsent(listener: &TcpListener) {
    #[cfg(target_os = "linux")]
    if let Err(error) = socket2::SockRef::from(listener).set_tcp_notsent_lowat(UNSENT_MAX_BYTES) {
        tracing::warn!(%error, "cannot limit the send buffers of the API's listener");
    }
    #[cfg(not(target_os = "linux"))]
    let _ = listener;
}

/// The local socket, whose connections can shrink their send buffers. Other responses need the default for throughput.
pub(super) struct Shrinkable(pub(super) LocalListener);

impl Listener for Shrinkable {
    type Io = Connection;
    type Addr = <LocalListener as Listener>::Addr;

    async fn accept(&mut self) -> (Connection, Self::Addr) {
        let (stream, address) = self.0.accept().await;
        let shrink = Shrink::default();
        (Connection { stream, shrink }, address)
    }

    fn local_addr(&self) -> io::Result<Self::Addr> {
        self.0.local_addr()
    }
}

/// Asks a connection to shrink its send buffer before the next write.
#[derive(Clone, Default)]
pub(super) struct Shrink(Arc<Requests>);

#[derive(Default)]
struct Requests {
    shrinks: AtomicBool,
    /// Whether the response waits for its reader.
    is_paced: AtomicBool,
    /// A duplicate of the socket, for such a response.
    #[cfg(target_os = "linux")]
    socket: std::sync::OnceLock<std::os::fd::OwnedFd>,
}

/// Only a listener on the local socket has one.
impl Input for Option<Shrink> {
    type Value = Self;

    fn parse(incoming: &mut Incoming) -> Result<Self, ApiError> {
        Ok(incoming.parts.extensions.remove())
    }
}

impl Shrink {
    /// The request of a listener gets this handle as an extension.
    pub(super) fn if_listening(&self, request: &mut Request) {
        let uri = request.uri();
        let is_listener = uri.path() == LISTEN_GROUP_LIVE.path
            || (uri.path() == LISTEN_LIVE.path && names_namespace(uri));
        if request.method() == Method::GET && is_listener {
            self.0.shrinks.store(true, Ordering::Relaxed);
            request.extensions_mut().insert(self.clone());
        }
    }

    /// Enables [`until_read`](Self::until_read). Call it before the head of the response is written.
    pub(super) fn pace(&self) {
        self.0.is_paced.store(true, Ordering::Relaxed);
    }

    /// Waits until the client has read all that was written. Only Linux can tell.
    pub(super) async fn until_read(&self) {
        // The server writes the previous line only once the body has nothing more for it.
        tokio::task::yield_now().await;
        let mut interval = POLL_MIN;
        while self.has_unread() {
            tokio::time::sleep(interval).await;
            interval = (interval * 3 / 2).min(POLL_MAX);
        }
    }

    #[cfg(target_os = "linux")]
    fn has_unread(&self) -> bool {
        self.0
            .socket
            .get()
            .is_some_and(overlane_os::socket_has_unread)
    }

    #[cfg(not(target_os = "linux"))]
    fn has_unread(&self) -> bool {
        false
    }
}

pub(super) struct Connection {
    pub(super) stream: Stream,
    pub(super) shrink: Shrink,
}

impl Connection {
    fn writer(&mut self) -> Pin<&mut Stream> {
        // A named pipe's buffer is fixed when the pipe is created.
        #[cfg(unix)]
        if self.shrink.0.shrinks.swap(false, Ordering::Relaxed) {
            let socket = socket2::SockRef::from(&self.stream);
            if let Err(error) = socket.set_send_buffer_size(SEND_BUFFER_BYTES) {
                tracing::debug!(%error, "cannot shrink the send buffer of a live listener");
            }
        }
        #[cfg(target_os = "linux")]
        if self.shrink.0.is_paced.swap(false, Ordering::Relaxed)
            && let Ok(socket) = std::os::fd::AsFd::as_fd(&self.stream).try_clone_to_owned()
        {
            // An earlier response on this connection may have set it.
            let _ = self.shrink.0.socket.set(socket);
        }
        Pin::new(&mut self.stream)
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.writer().poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.writer().poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
