//! A group's live messages and presence.

use std::future::poll_fn;

use overlane_core::Did;
use overlane_peer::live::{Channel, LiveError};

use super::Group;
use crate::Node;
use crate::deadline::bounded;
use crate::live::{LiveListener, Presence};
use crate::runtime::Posted;
use crate::until_error::UntilError;

impl Group {
    /// Sends [live messages](crate::live) to the members that listen in a namespace now, and listens to them.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = overlane_runtime::testing::node().await?;
    /// let group = node.create_group("fleet", &[]).await?;
    /// let mut readings = group.live("heat").listen()?;
    ///
    /// group.live("heat").send("21.5")?;
    ///
    /// assert_eq!(readings.recv().await?.text(), Some("21.5"));
    /// # Ok(()) }
    /// ```
    pub fn live(&self, namespace: impl Into<String>) -> GroupLive {
        GroupLive {
            group: self.clone(),
            namespace: namespace.into(),
        }
    }

    /// Yields who is here, a marker, and then who joins and leaves.
    ///
    /// A member is here while one of its programs holds this handle or a [listener](GroupLive::listen), and for ten
    /// seconds after a [send](GroupLive::send).
    ///
    /// ```
    /// # use overlane_runtime::live::PresenceChange;
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = overlane_runtime::testing::node().await?;
    /// let group = node.create_group("fleet", &[]).await?;
    /// let mut presence = group.presence()?;
    /// assert_eq!(presence.next().await?, PresenceChange::Here(node.did()));
    /// assert_eq!(presence.next().await?, PresenceChange::Current);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// This node is neither a member nor a host of the group, or has shut down.
    pub fn presence(&self) -> Result<Presence, LiveError> {
        let port = &self.node.parts().live;
        let reader = port.presence(self.id, true, self.node.grant())?;
        Ok(Presence(reader, UntilError::default()))
    }

    /// The members that are here now, or `None` if no host answers. The call does not make this node one of them.
    ///
    /// # Errors
    /// Those of [`presence`](Self::presence).
    pub async fn who(&self) -> Result<Option<Vec<Did>>, LiveError> {
        let port = &self.node.parts().live;
        let presence = port.presence(self.id, false, self.node.grant())?;
        bounded(presence.first_list()).await.unwrap_or(Ok(None))
    }

    /// Finds a group by its name or its id without a call to its store, which may be busy. A new group can be missing.
    #[doc(hidden)]
    pub fn find_for_live(node: &Node, name: &str) -> Option<Self> {
        let id = node.parts().live.find_room(name)?;
        Some(node.group(id)).filter(Self::is_granted)
    }
}

/// The live messages of one namespace of a group; see [`Group::live`].
#[derive(Debug, Clone)]
pub struct GroupLive {
    group: Group,
    namespace: String,
}

impl GroupLive {
    /// Sends a copy of a body to each member that listens now, including this node. It never waits, and `Ok` is no proof
    /// of delivery.
    ///
    /// The first messages wait in the node for up to three seconds, until a host has named the listeners.
    ///
    /// # Errors
    /// The body or the namespace is invalid, or this node is no member. Or the copies would take more than
    /// [`FAN_OUT_MAX_BYTES`](crate::live::FAN_OUT_MAX_BYTES).
    pub fn send(&self, body: impl AsRef<[u8]>) -> Result<(), LiveError> {
        let parts = self.group.node.parts();
        let now = parts.clock.now();
        let sent = parts.live.send_to_group(self.channel(), body.as_ref(), now);
        if parts.live.take_wake() {
            // A driver that has ended has closed the port.
            let _ = parts.posts.send(Posted::Live);
        }
        sent
    }

    /// Waits until a host has named the members that listen, and returns them. It sends no message. A short program calls
    /// it before its first send.
    ///
    /// # Errors
    /// No host answers, the namespace is invalid, or this node is no member.
    pub async fn reach(&self) -> Result<Vec<Did>, LiveError> {
        let parts = self.group.node.parts();
        let listeners = poll_fn(|cx| {
            parts
                .live
                .poll_listeners(self.channel(), cx, parts.clock.now())
        });
        let group = self.group.id;
        bounded(listeners)
            .await
            .unwrap_or(Err(LiveError::NoHost { group }))
    }

    /// Starts a listener. The senders learn of it from a host, and it gets their messages from then on. A member that gets
    /// a later message of this node knows of it too, so listen before you ask.
    ///
    /// # Errors
    /// The namespace is invalid, this node is no member, or it has too many listeners.
    pub fn listen(&self) -> Result<LiveListener, LiveError> {
        let port = &self.group.node.parts().live;
        let reader = port.listen_in_group(self.channel())?;
        Ok(LiveListener(reader, UntilError::default()))
    }

    /// Counts messages that a client has dropped before its next send.
    #[doc(hidden)]
    pub fn skip(&self, messages: u64) {
        let parts = self.group.node.parts();
        parts
            .live
            .skip_in_group(self.channel(), messages, parts.clock.now());
    }

    /// A client has sent its last message, so its sends no longer keep this node here.
    #[doc(hidden)]
    pub fn end_sends(&self) {
        let parts = self.group.node.parts();
        parts
            .live
            .end_sends_to_group(self.channel(), parts.clock.now());
    }

    fn channel(&self) -> Channel<'_> {
        Channel {
            group: self.group.id,
            namespace: &self.namespace,
            grant: self.group.node.grant(),
        }
    }
}
