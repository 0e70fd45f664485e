//! The interface that a link needs from a connection: four ordered, reliable channels, one per
//! class. WebRTC implements it ([`super::connection`]), and other transports can too.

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
use super::socket::SharedPort;

pub use overlane_signal::transport::{Ended, TransportError};

/// Says that this end takes link frames, reused sealing contexts and signed runs, which a tab does not.
pub(crate) const FAST_PATH: &str = "a=x-overlane-fast:1";

/// The unacknowledged bytes that a channel may hold before a send waits.
pub const SEND_BUFFER_MAX_BYTES: usize = 256 * 1024;

/// The capacity of a transport's event queue. The link's driver consumes events immediately, so
/// this bounds a burst, not a backlog.
pub const EVENTS_MAX: usize = 256;

const _: () = assert!(SEND_BUFFER_MAX_BYTES >= FRAME_MAX_BYTES);

/// The layer that repairs a connection's losses. It decides SCTP's timeout, which is fixed when the connection is
/// created.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Recovery {
    /// SCTP, as with tabs and on loopback.
    Sctp,
    /// The loss recovery beneath DTLS.
    Flow,
}

/// A factory for transports.
#[async_trait]
pub trait Connector: fmt::Debug + Send + Sync + 'static {
    /// Opens a transport with a bound socket.
    ///
    /// # Errors
    /// [`TransportError::Open`] if no socket is available.
    async fn open(&self) -> Result<Opened, TransportError>;

    /// Opens a transport that will make an offer. Without `recovery` it guesses, so the caller must check
    /// [`Transport::reopen_with`].
    async fn open_with(&self, _recovery: Option<Recovery>) -> Result<Opened, TransportError> {
        self.open().await
    }

    /// Opens a transport that will [`answer`](Transport::answer) this offer.
    ///
    /// # Errors
    /// As [`Self::open`].
    async fn accept(&self, _offer: &str) -> Result<Opened, TransportError> {
        self.open().await
    }

    /// The UDP port that the transports of [`Self::accept`] share, if they do.
    fn shared_port(&self) -> Option<&SharedPort> {
        None
    }

    /// Validates the peer's session description before any resource is allocated for it.
    ///
    /// # Errors
    /// [`SdpError`] if this connector's transports would refuse it.
    fn check(&self, sdp: &str) -> Result<(), SdpError>;
}

/// A new transport.
#[derive(Debug)]
pub struct Opened {
    /// The transport.
    pub transport: Arc<dyn Transport>,
    /// Its events, in order for each class. The stream ends when the transport is closed.
    pub events: mpsc::Receiver<TransportEvent>,
}

/// One connection between two nodes. Exactly one of [`Self::offer`] (then [`Self::conclude`])
/// and [`Self::answer`] is called, once.
#[async_trait]
pub trait Transport: fmt::Debug + Send + Sync + 'static {
    /// Creates this side's offer.
    ///
    /// # Errors
    /// [`TransportError`]. The transport can then only be closed.
    async fn offer(&self) -> Result<String, TransportError>;

    /// This side's session description, in answer to `offer`.
    ///
    /// # Errors
    /// As [`Self::offer`]; [`TransportError::Sdp`] when `offer` is refused.
    async fn answer(&self, offer: &str) -> Result<String, TransportError>;

    /// Applies the peer's answer to this side's offer.
    ///
    /// # Errors
    /// As [`Self::answer`].
    async fn conclude(&self, answer: &str) -> Result<(), TransportError>;

    /// The recovery that the peer's answer needs, if this transport was opened for another.
    fn reopen_with(&self) -> Option<Recovery> {
        None
    }

    /// Runs `work` on the transport's own task if it has one, so that the work of one connection
    /// wakes no other task.
    fn beside(&self, work: Pin<Box<dyn Future<Output = ()> + Send>>) {
        tokio::spawn(work);
    }

    /// The address of the peer's host, once the path is known and is not relayed.
    fn far_host(&self) -> Option<IpAddr> {
        None
    }

    /// Whether the connection is a WebSocket. It then reports no [`TransportEvent::Path`].
    fn is_websocket(&self) -> bool {
        false
    }

    /// Whether the peer's description announced that it takes link frames, reused sealing contexts and signed runs.
    fn has_fast_path(&self) -> bool {
        false
    }

    /// Whether both ends agreed to save traffic. The transport then notices an unanswered frame itself.
    fn is_metered(&self) -> bool {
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

    /// The link's byte window, which is derived from the socket's receive buffer.
    fn byte_window(&self) -> u32;

    /// The maximum factor by which that window is scaled for a distant peer.
    fn window_scale_max(&self) -> u8;

    /// Closes the connection and releases its socket. Buffered data may be lost, so a link
    /// exchanges FINs first. Later calls do nothing.
    async fn close(&self);
}

/// Waits for a send until `deadline` has passed without progress.
pub(crate) async fn unless_stalled(
    progress_at: impl Fn() -> Option<Instant>,
    (class, deadline): (Class, Duration),
    send: impl Future<Output = Result<(), TransportError>>,
) -> Result<(), TransportError> {
    let (mut send, mut since) = (std::pin::pin!(send), Instant::now());
    loop {
        if let Ok(sent) = timeout_at(since + deadline, &mut send).await {
            return sent;
        }
        let progress = progress_at().filter(|at| *at > since);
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
    /// A whole message arrived.
    Message(Class, Bytes),
    /// The connection's network path. It is emitted before any channel opens.
    Path(LinkPath),
    /// Whether the peer has been silent for a while. It may recover, or may be gone.
    Disturbed(bool),
    /// The connection has ended, for this reason.
    Ended(Ended),
}
