//! Reads and replaces the key that signs for a node's account.

use overlane_core::identity::{DelegateeKey, Signer};

use crate::runtime::Command;
use crate::{Node, NodeError};

/// The temporary keys that sign for a node's account, from [`Node::delegatees`].
///
/// A node that has its account key replaces them by itself.
#[derive(Debug, Clone)]
pub struct Delegatees(pub(crate) Node);

impl Delegatees {
    /// The current delegatee key and the expiry of its delegation, in Unix milliseconds.
    pub fn current(&self) -> (DelegateeKey, u64) {
        let signer = self.0.parts().identity.signer();
        let delegation = signer.delegation();
        (*delegation.delegatee(), delegation.life().last_ms())
    }

    /// Replaces the signing key with a new delegatee key. Streams, links and replay windows are not
    /// affected.
    ///
    /// # Errors
    /// [`NodeError::Random`], [`NodeError::Closed`].
    pub async fn rotate(&self) -> Result<(), NodeError> {
        let rotated = self.0.parts().waits.driver.request(Command::Rotate);
        rotated.await.ok_or(NodeError::Closed)?
    }

    /// Replaces the signer of a [delegated](crate::NodeBuilder::delegated) node. Streams, links and
    /// replay windows are not affected.
    ///
    /// # Errors
    /// [`NodeError::OtherAccount`], [`NodeError::NotDelegated`] or [`NodeError::Closed`]. The old
    /// signer then stays in use.
    pub async fn renew(&self, signer: Signer) -> Result<(), NodeError> {
        let renew = |reply| Command::Renew(Box::new(signer), reply);
        let renewed = self.0.parts().waits.driver.request(renew);
        renewed.await.ok_or(NodeError::Closed)?
    }
}
