//! Byte streams between members, as for ssh or a web page. They are encrypted end to end, and never stored.
//!
//! Bytes arrive once and in order, also while the route changes. Otherwise the stream fails with an error, which never
//! looks like its end. A port is closed unless it is [exposed](Streams::expose) or has a [listener](Streams::listen).

mod audience;
mod exposures;
#[doc(hidden)]
pub mod splice;

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use overlane_core::Did;
use overlane_peer::streams;
pub use overlane_peer::streams::{PEER_STREAMS_MAX, STREAMS_MAX, StreamError};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::Node;
use crate::delivery::{Destination, Recipient};
pub use audience::Audience;
pub use exposures::Exposure;
pub(crate) use exposures::Exposures;

/// # Streams
impl Node {
    /// Opens and accepts [byte streams](crate::streams).
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let [shop, laptop] = overlane_runtime::testing::linked(["shop", "laptop"]).await?;
    /// use tokio::io::{AsyncReadExt, AsyncWriteExt};
    ///
    /// let listener = shop.streams().listen(7, laptop.did()).await?;
    /// let streams = laptop.streams();
    /// let (mut caller, mut callee) = tokio::try_join!(streams.open(shop.did(), 7), listener.accept())?;
    ///
    /// caller.write_all(b"hello").await?;
    /// caller.shutdown().await?;
    /// let mut text = String::new();
    /// callee.read_to_string(&mut text).await?;
    /// assert_eq!(text, "hello");
    /// # Ok(()) }
    /// ```
    pub fn streams(&self) -> Streams {
        Streams(self.unowned())
    }
}

/// A node's byte streams and exposed ports; see [`Node::streams`].
#[derive(Debug, Clone)]
pub struct Streams(Node);

impl Streams {
    fn exposures(&self) -> &Arc<Exposures> {
        &self.0.parts().exposures
    }

    /// Opens a stream to a port of a member. Dropping the future gives the stream up.
    ///
    /// # Errors
    /// [`StreamError::Offline`], [`StreamError::NotExposed`] and [`StreamError::NotListening`] tell the three usual
    /// causes apart.
    pub async fn open<'a>(
        &self,
        peer: impl Into<Destination<'a>>,
        port: u16,
    ) -> Result<Stream, StreamError> {
        let peer = self.resolve(peer).await?;
        let now = self.0.parts().clock.now();
        let stream = self.exposures().port.open(peer, port, now)?;
        poll_fn(|context| stream.poll_opened(context)).await?;
        Ok(Stream(stream))
    }

    /// The account to which [`open`](Self::open) would go.
    #[doc(hidden)]
    pub async fn resolve<'a>(&self, peer: impl Into<Destination<'a>>) -> Result<Did, StreamError> {
        let peer = Recipient::of(peer.into(), &self.0).resolve().await?;
        if peer == self.0.did() {
            let cause = "a stream cannot lead to this node itself: name another member";
            return Err(StreamError::Invalid(cause.to_owned()));
        }
        Ok(peer)
    }

    /// Takes the streams that `audience` opens to a port, until the listener is dropped. The number belongs to this
    /// node's streams alone, and no TCP port is bound.
    ///
    /// # Errors
    /// The audience is empty or unknown, or the port is exposed or has a listener.
    pub async fn listen(
        &self,
        port: u16,
        audience: impl Into<Audience>,
    ) -> Result<StreamListener, StreamError> {
        let exposure = audience.into().resolve(&self.0, port).await?;
        Ok(StreamListener(
            self.exposures().port.listen(port, exposure.callers())?,
        ))
    }

    /// Lets `audience` reach a TCP port on this machine's loopback address, also after a restart. Its callers appear as
    /// local to that service. A repeat replaces the audience, and ends the streams of those whom it leaves out.
    ///
    /// # Errors
    /// The audience is empty or unknown, the port is one of the node's own, or the home cannot be written.
    pub async fn expose(
        &self,
        port: u16,
        audience: impl Into<Audience>,
    ) -> Result<Exposure, StreamError> {
        self.expose_at(port, audience, None).await
    }

    /// Like [`expose`](Self::expose), but with a `target`, streams to `port` lead to that address.
    ///
    /// # Errors
    /// Those of [`expose`](Self::expose).
    pub async fn expose_at(
        &self,
        port: u16,
        audience: impl Into<Audience>,
        target: Option<SocketAddr>,
    ) -> Result<Exposure, StreamError> {
        let mut exposure = audience.into().resolve(&self.0, port).await?;
        exposure.target = target;
        self.exposures().check_target(&exposure)?;
        self.exposures().edit(port, Some(exposure.clone())).await?;
        Ok(exposure)
    }

    /// Closes an exposed port, and ends its streams. Returns whether it was exposed.
    ///
    /// # Errors
    /// The home cannot be written. The port is then closed only until the next start.
    pub async fn unexpose(&self, port: u16) -> Result<bool, StreamError> {
        self.exposures().edit(port, None).await
    }

    /// The exposed ports, in ascending order.
    pub fn exposed(&self) -> Vec<ExposureStatus> {
        self.exposures().list()
    }

    /// Makes a TCP port of this process one that is never exposed.
    #[doc(hidden)]
    pub fn protect_port(&self, port: u16) {
        self.exposures().protect_port(port);
    }
}

/// An exposed port and its use.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExposureStatus {
    /// The port, its audience and its target.
    pub exposure: Exposure,
    /// Its open streams.
    pub streams: usize,
    /// Why the latest caller did not reach the target, if it did not.
    pub problem: Option<String>,
}

/// A byte stream. Its I/O errors contain a [`StreamError`].
///
/// `shutdown` ends the writing direction, and returns once the other node has all of it. **A stream that is dropped
/// without that is reset**, so that its reader cannot take a part for the whole.
#[derive(Debug)]
pub struct Stream(streams::Stream);

impl Stream {
    /// The authenticated account at the other end.
    pub fn peer(&self) -> Did {
        self.0.peer()
    }

    /// Resolves once the stream has failed and has nothing complete left to read, even while nobody reads or writes.
    #[doc(hidden)]
    pub async fn broken(&self) -> StreamError {
        poll_fn(|context| self.0.poll_broken(context)).await
    }
}

/// One task may read while another writes.
impl AsyncRead for &Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let count = ready!(self.0.poll_read(context, buffer.initialize_unfilled()))?;
        buffer.advance(count);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for &Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.0.poll_write(context, bytes).map_err(io::Error::from)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        // Written bytes leave without further calls.
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.poll_shutdown(context).map_err(io::Error::from)
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut &*self).poll_read(context, buffer)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut &*self).poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut &*self).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut &*self).poll_shutdown(context)
    }
}

/// Accepts the streams to one port, in one task at a time. Those that it has returned outlive it.
#[derive(Debug)]
pub struct StreamListener(streams::Listener);

impl StreamListener {
    /// Waits for the next stream. Its caller waits for this call, for up to 15 seconds. This method is cancel safe.
    ///
    /// # Errors
    /// The node has shut down.
    pub async fn accept(&self) -> Result<Stream, StreamError> {
        let incoming = poll_fn(|context| self.0.poll_incoming(context)).await?;
        Ok(Stream(incoming.accept()))
    }
}
