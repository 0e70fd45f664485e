//! What a link needs of a connection: four ordered, reliable channels, one a class, and nothing
//! else. WebRTC is behind this seam ([`super::connection`]), so that another implementation can
//! take its place.

use std::fmt;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use overlane_core::Class;
use overlane_core::wire::bounds::FRAME_MAX_BYTES;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use super::ice::LinkPath;
use super::sdp::SdpError;

pub use overlane_peer::driver::link::transport::{Ended, TransportError};

/// What a channel holds unacknowledged before a send waits, in bytes.
pub const SEND_BUFFER_MAX_BYTES: usize = 256 * 1024;

/// Transport events not yet taken by the link's driver. The driver always takes them at once, so
/// this bounds a burst, not a backlog.
pub const EVENTS_MAX: usize = 256;

const _: () = assert!(SEND_BUFFER_MAX_BYTES >= FRAME_MAX_BYTES);

/// Makes transports.
#[async_trait]
pub trait Connector: fmt::Debug + Send + Sync + 'static {
    /// A new transport with its socket bound, and what will happen on it.
    ///
    /// # Errors
    /// [`TransportError::Open`] when no socket can be had.
    async fn open(&self) -> Result<Opened, TransportError>;

    /// Judges the other side's session description by itself, before anything is opened for it.
    ///
    /// # Errors
    /// [`SdpError`]; a transport of this make would refuse it too.
    fn check(&self, sdp: &str) -> Result<(), SdpError>;
}

/// A new transport.
#[derive(Debug)]
pub struct Opened {
    /// The transport.
    pub transport: Arc<dyn Transport>,
    /// What happens on it, in order for each class; ends when the transport is closed.
    pub events: mpsc::Receiver<TransportEvent>,
}

/// One connection between two nodes. Exactly one of [`Self::offer`] (then [`Self::conclude`])
/// and [`Self::answer`] is called, once.
#[async_trait]
pub trait Transport: fmt::Debug + Send + Sync + 'static {
    /// This side's session description, as the one that offers.
    ///
    /// # Errors
    /// [`TransportError`]; the transport is then of no more use than to be closed.
    async fn offer(&self) -> Result<String, TransportError>;

    /// This side's session description, in answer to `offer`.
    ///
    /// # Errors
    /// As [`Self::offer`]; [`TransportError::Sdp`] when `offer` is refused.
    async fn answer(&self, offer: &str) -> Result<String, TransportError>;

    /// Takes the other side's answer to this side's offer.
    ///
    /// # Errors
    /// As [`Self::answer`].
    async fn conclude(&self, answer: &str) -> Result<(), TransportError>;

    /// Does this beside what it does itself, in the same task where it has one: what works for one connection alone then
    /// wakes nobody else.
    fn beside(&self, work: Pin<Box<dyn Future<Output = ()> + Send>>) {
        tokio::spawn(work);
    }

    /// The address of the other side's host, once the way is known and leads there without a relay.
    fn far_host(&self) -> Option<IpAddr> {
        None
    }

    /// Whether the connection is a WebSocket. It then reports no [`TransportEvent::Path`].
    fn is_websocket(&self) -> bool {
        false
    }

    /// When it last moved part of a backlog, in either direction. Timeouts count from then, because
    /// requests and their answers wait behind that data. Keepalives are no progress.
    fn progress_at(&self) -> Option<Instant> {
        None
    }

    /// Resolves once the class's channel has taken the message into its send buffer.
    ///
    /// # Errors
    /// [`TransportError::SendDeadline`] when the buffer stayed full for `deadline` without progress, [`TransportError::Closed`],
    /// [`TransportError::MessageTooLong`].
    async fn send(
        &self,
        class: Class,
        message: Vec<u8>,
        deadline: Duration,
    ) -> Result<(), TransportError>;

    /// What may lie between the channels and the link, in bytes: chosen from the socket's buffer.
    fn byte_window(&self) -> u32;

    /// How many times that may be under way from a far peer.
    fn window_scale_max(&self) -> u8;

    /// Ends the connection and releases its socket. What a channel still holds may be lost: a
    /// link says FIN before. Repeating it does nothing.
    async fn close(&self);
}

/// Waits for a send on `transport` until `deadline` has passed without progress.
pub(crate) async fn unless_stalled(
    transport: &impl Transport,
    (class, deadline): (Class, Duration),
    send: impl Future<Output = Result<(), TransportError>>,
) -> Result<(), TransportError> {
    let (mut send, mut since) = (std::pin::pin!(send), Instant::now());
    loop {
        if let Ok(sent) = timeout_at(since + deadline, &mut send).await {
            return sent;
        }
        let progress = transport.progress_at().filter(|at| *at > since);
        since = progress.ok_or(TransportError::SendDeadline {
            class,
            deadline_ms: u64::try_from(deadline.as_millis()).unwrap_or(u64::MAX),
        })?;
    }
}

/// Something that happened on a transport.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TransportEvent {
    /// The class's channel can send.
    Open(Class),
    /// A whole message came.
    Message(Class, Bytes),
    /// The way that the connection took. Comes before any channel is open.
    Path(LinkPath),
    /// Whether nothing was heard of the other side for a while. It may come back, or be gone.
    Disturbed(bool),
    /// The connection is over, and why.
    Ended(Ended),
}
