//! Live messages, which are never stored: for readings, cursors and heartbeats, where the next value replaces a lost one.
//!
//! A live message is signed and encrypted end to end. It arrives at most once and in order within its namespace. If nobody
//! listens, the destination is offline, or a line or a reader is slow, the oldest are dropped and counted.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::Stream;
use overlane_core::Did;
use overlane_host::lifecycle::LiveWait;
use overlane_peer::live::{self, Skip};
pub use overlane_peer::live::{
    BODY_MAX_BYTES, FAN_OUT_MAX_BYTES, LISTENER_MESSAGES_MAX, LiveCounts, LiveError, LiveMessage,
    PresenceChange,
};

use crate::Node;
use crate::deadline::bounded;
use crate::delivery::{DeliveryError, Destination, Recipient};
use crate::runtime::Posted;
use crate::until_error::UntilError;

/// # Live messages
impl Node {
    /// Sends and receives the [live messages](crate::live) of one namespace. They are never stored, and can be lost.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let [arm, screen] = overlane_runtime::testing::linked(["arm", "screen"]).await?;
    /// let mut poses = screen.live("pose").listen()?;
    ///
    /// arm.live("pose").send(screen.did(), "12.5 40.0")?;
    ///
    /// let pose = poses.recv().await?;
    /// assert_eq!((pose.text(), pose.missed), (Some("12.5 40.0"), Some(0)));
    /// # Ok(()) }
    /// ```
    pub fn live(&self, namespace: impl Into<String>) -> Live {
        Live {
            node: self.unowned(),
            namespace: namespace.into(),
        }
    }
}

/// The live messages of one namespace; see [`Node::live`].
#[derive(Debug, Clone)]
pub struct Live {
    node: Node,
    namespace: String,
}

impl Live {
    /// Sends a body of at most [`BODY_MAX_BYTES`]. It never waits, and may be called from any thread.
    ///
    /// `Ok` is no proof of delivery. A message is dropped and [counted](Self::counts) if the destination is offline, the line is
    /// slow, or its name is not yet current, as in a node's first moments. Call [`reach`](Self::reach) first if the first
    /// message matters.
    ///
    /// # Errors
    /// The body, the namespace or the destination is invalid. Or the destination has answered an earlier message by
    /// refusing this node or this namespace. Sending again finds out when that has changed.
    pub fn send<'a>(
        &self,
        to: impl Into<Destination<'a>>,
        body: impl AsRef<[u8]>,
    ) -> Result<(), LiveError> {
        let parts = self.node.parts();
        let body = body.as_ref();
        let grant = self.node.grant();
        let now = parts.clock.now();
        let sent = match self.resolve(to.into())? {
            Resolved::Current(to) => parts.live.send(to, &self.namespace, body, grant, now),
            Resolved::Saved(to) => {
                parts.live.check(&self.namespace, body.len(), grant)?;
                parts.live.skip(to, &self.namespace, 1, Skip::NotReady, now);
                Ok(())
            }
        };
        self.wake_driver();
        sent
    }

    /// Waits until the node has the current names and the destination has answered, and returns its account. It sends no
    /// message. A short program calls it before its first send.
    ///
    /// # Errors
    /// The destination is unknown or offline, or refuses this node or this namespace.
    pub async fn reach<'a>(&self, to: impl Into<Destination<'a>>) -> Result<Did, LiveError> {
        let parts = self.node.parts();
        parts.live.check(&self.namespace, 0, self.node.grant())?;
        let to = Recipient::of(to.into(), &self.node).resolve().await?;
        match bounded(parts.waits.run(LiveWait::new(to, &self.namespace))).await {
            Some(Some((_, result))) => result.map(|()| to),
            Some(None) => Err(LiveError::Closed),
            None => {
                let cause = "no answer within the caller's time limit".to_owned();
                Err(LiveError::Offline { to, cause })
            }
        }
    }

    /// Starts a listener, which gets every message of this namespace that arrives from now on. With
    /// [`latest`](LiveListener::latest), it keeps only the newest of each sender.
    ///
    /// # Errors
    /// The namespace is invalid or another application's, or the node has too many listeners.
    pub fn listen(&self) -> Result<LiveListener, LiveError> {
        let port = &self.node.parts().live;
        let reader = port.listen(&self.namespace, self.node.grant())?;
        Ok(LiveListener(reader, UntilError::default()))
    }

    /// What has become of the node's live messages, in all namespaces.
    pub fn counts(&self) -> LiveCounts {
        self.node.parts().live.counts()
    }

    /// The number of the node's listeners in each namespace that has any.
    pub fn listeners(&self) -> Vec<(String, usize)> {
        self.node.parts().live.listeners()
    }

    /// The namespace of the latest message that the node has dropped for lack of a listener.
    pub fn unheard(&self) -> Option<String> {
        self.node.parts().live.unheard()
    }

    /// Counts messages that a client has dropped before its next send.
    #[doc(hidden)]
    pub fn skip<'a>(&self, to: impl Into<Destination<'a>>, messages: u64) {
        let parts = self.node.parts();
        let to = match self.resolve(to.into()) {
            Ok(Resolved::Current(to)) => Some(to),
            Ok(Resolved::Saved(to)) => to,
            Err(_) => return,
        };
        let checked = parts.live.check(&self.namespace, 0, self.node.grant());
        if checked.is_ok() && messages > 0 {
            let now = parts.clock.now();
            parts
                .live
                .skip(to, &self.namespace, messages, Skip::Congested, now);
            self.wake_driver();
        }
    }

    /// The destinations of the last minute that refuse live messages.
    #[doc(hidden)]
    pub fn obstacles(&self) -> Vec<(Did, LiveError)> {
        let parts = self.node.parts();
        parts.live.obstacles(parts.clock.now())
    }

    /// The names of the groups that a program uses, and whose presence or live messages are stuck.
    #[doc(hidden)]
    pub fn stuck_rooms(&self) -> Vec<(String, LiveError)> {
        let parts = self.node.parts();
        parts.live.stuck_rooms(parts.clock.now())
    }

    fn resolve(&self, to: Destination<'_>) -> Result<Resolved, DeliveryError> {
        match Recipient::of(to, &self.node) {
            Recipient::Resolved(to) => to.map(Resolved::Current),
            awaited => Ok(Resolved::Saved(awaited.expected())),
        }
    }

    fn wake_driver(&self) {
        let parts = self.node.parts();
        if parts.live.take_wake() {
            // A driver that has ended has closed the port.
            let _ = parts.posts.send(Posted::Live);
        }
    }
}

enum Resolved {
    Current(Did),
    /// A name whose meaning is about to arrive, and the account that it has had so far.
    Saved(Option<Did>),
}

/// Receives the live messages of one namespace, until it is dropped. Every listener gets every message. As a [`Stream`], it
/// ends after its first error.
///
/// It keeps the newest [`LISTENER_MESSAGES_MAX`] unread messages of each sender, and the senders take turns.
#[derive(Debug)]
pub struct LiveListener(pub(crate) live::LiveListener, pub(crate) UntilError);

impl LiveListener {
    /// Keeps only the newest unread message of each sender, for a reader that wants the current value.
    #[must_use]
    pub fn latest(self) -> Self {
        Self(self.0.latest(), self.1)
    }

    /// Waits for the next message. This method is cancel safe.
    ///
    /// # Errors
    /// The node has shut down or has left the group, or the application's token was replaced.
    pub async fn recv(&mut self) -> Result<LiveMessage, LiveError> {
        self.0.recv().await
    }

    /// The next message, if one is waiting.
    pub fn try_recv(&mut self) -> Option<LiveMessage> {
        self.0.try_recv()
    }
}

impl Stream for LiveListener {
    type Item = Result<LiveMessage, LiveError>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self(reader, end) = self.get_mut();
        end.poll(|| reader.poll_recv(context))
    }
}

/// Yields who is here in a group, a marker, and then who joins and leaves. This node is here until it is dropped. As a
/// [`Stream`], it ends after its first error.
///
/// A slow reader gets the difference between what it has read and the present, and no backlog.
#[derive(Debug)]
pub struct Presence(pub(crate) live::Presence, pub(crate) UntilError);

impl Presence {
    /// Waits for the next change. This method is cancel safe, and takes precedence over `StreamExt::next`.
    ///
    /// # Errors
    /// The node has shut down or is no member of the group, or the application's token no longer reaches the group.
    pub async fn next(&mut self) -> Result<PresenceChange, LiveError> {
        self.0.next().await
    }
}

impl Stream for Presence {
    type Item = Result<PresenceChange, LiveError>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self(reader, end) = self.get_mut();
        end.poll(|| reader.poll_next(context))
    }
}
