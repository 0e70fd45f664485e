//! End-to-end encrypted sessions.

use overlane_core::Did;
use overlane_core::transaction::{Data, Message, SignError};
use overlane_core::wire::cbor;
use overlane_peer::{Outgoing, Receipt, SendError};
use zeroize::Zeroizing;

use crate::error::NodeError;
use crate::node::Node;
use crate::runtime::Command;

/// An encrypted session with one node, with forward secrecy: a later theft of either account key
/// does not expose its messages. Handles for the same node share incoming messages.
///
/// Sessions are opened and renewed automatically. A restart of either node loses the session and
/// possibly its latest messages ([`Event::SessionLost`](crate::Event::SessionLost)).
#[derive(Debug, Clone)]
pub struct Session {
    pub(crate) node: Node,
    pub(crate) with: Did,
}

impl Session {
    /// The peer.
    pub fn with(&self) -> Did {
        self.with
    }

    /// Can lose the message in transit or in a crash; [`Node::message`] cannot.
    ///
    /// Sends a body of at most [`BODY_MAX_BYTES`](overlane_core::e2e::bounds::BODY_MAX_BYTES),
    /// opening a session first if necessary. The receipt means that the message is queued on a
    /// link.
    ///
    /// # Errors
    /// [`SendError::Session`] if no session can be opened, or another [`SendError`].
    pub async fn send(&self, body: &[u8]) -> Result<Receipt, SendError> {
        let data = Data::parse(cbor::to_vec(&Message::E2e(body)));
        let data = data.map_err(|error| SendError::Sign(SignError::from(error)))?;
        let tx_id = self.node.parts().identity.tx_id();
        let outgoing = Outgoing::new(self.with, data, tx_id).in_session();
        self.node.send_outgoing(outgoing, None).await?.await
    }

    /// Loses unread messages when the node stops; [`Node::receiver`] does not.
    ///
    /// Waits for the peer's next message. Returns `None` once the node has shut down and no message
    /// is left. This method is cancel safe.
    pub async fn recv(&self) -> Option<Zeroizing<Vec<u8>>> {
        self.node.messages().next_in_session(self.with).await
    }

    /// Ends the sessions and erases their keys on both nodes. The next send opens a new one.
    ///
    /// # Errors
    /// [`NodeError::Closed`].
    pub async fn end(&self) -> Result<(), NodeError> {
        let with = self.with;
        let end = Command::host(move |it, now| it.end_session(with, now));
        self.node.command(end).await
    }
}
