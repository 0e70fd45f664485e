//! Remote objects: methods with serde arguments and results, on top of [references](crate::refs).
//!
//! ```
//! # use overlane_runtime::objects::Object;
//! # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let [server, client] = overlane_runtime::testing::linked(["server", "client"]).await?;
//! let adder = Object::new(()).method("add", async |(), (left, right): (i64, i64)| {
//!     Ok(left.checked_add(right).ok_or("overflow")?)
//! });
//! let ticket = server.objects().publish("adder", adder).await?;
//!
//! let adder = client.objects().redeem(&ticket).await?;
//! let sum: i64 = adder.call("add", (2, 3)).await?;
//! assert_eq!(sum, 5);
//! # Ok(()) }
//! ```
//!
//! Arguments and results may contain [`Remote`]s, which is how programs pass callbacks and return further objects.

mod crowd;
mod error;
mod object;
mod remote;
mod value;

use overlane_core::Did;
use overlane_peer::refs::typed::Published;

pub use crate::refs::{CallContext, Ticket};
pub use error::ObjectError;
pub use object::{MethodResult, Object};
pub use remote::{MethodCall, Remote};

use crate::Node;
use crate::refs::{
    CallError, KeptView, PeerView, RedeemError, RefState, ReferenceError, ReferenceLoad, Service,
};
use crate::runtime::Operation;

impl Node {
    /// Publishes, exports and redeems [remote objects](crate::objects).
    pub fn objects(&self) -> Objects {
        Objects(self.clone())
    }
}

/// A node's remote objects. Like a [`Node`], it keeps the node running until [`Node::shutdown`].
#[derive(Debug, Clone)]
pub struct Objects(Node);

/// The name of a published object, if this is the [note](KeptView::note) of one.
pub fn published_name(note: &[u8]) -> Option<&str> {
    Published::read(note).map(|published| published.name)
}

impl Objects {
    /// Serves `object` under a name that only this node uses, and returns its ticket. Call it at every start: earlier
    /// tickets and references then reach the new object, beginning with the calls that waited for it.
    ///
    /// The ticket is the same each time, except that it has the node's current address.
    ///
    /// # Errors
    /// `refs/revoked` if the name is [revoked](Self::revoke), until [`unpublish`](Self::unpublish) frees it.
    pub async fn publish(&self, name: &str, object: impl Service) -> Result<Ticket, ObjectError> {
        let node = &self.0;
        let _publishing = node.parts().refs.publishing.lock().await;
        let (kept, secret) = match self.find(name).await {
            Err(ObjectError::NotPublished { .. }) => {
                let secret = node.parts().identity.nonce();
                let token = node
                    .export(object)
                    .await?
                    .token(&Published { name, secret }.to_bytes())
                    .await?;
                return Ok(node.admit_ticket(token, secret).await?);
            }
            found => found?,
        };
        match node.attach(kept.id, object).await?.state() {
            RefState::Revoked(cause) | RefState::Broken(cause) => {
                Err(CallError::Broken(cause).into())
            }
            // The first attempt was interrupted.
            RefState::Live if kept.tickets == 0 => Ok(node.admit_ticket(kept.id, secret).await?),
            RefState::Live => Ok(node.ticket_with(secret)),
        }
    }

    /// Revokes a published object and its ticket for good. Holders get `reason`.
    ///
    /// # Errors
    /// The name is not published, or is already revoked.
    pub async fn revoke(&self, name: &str, reason: &str) -> Result<(), ObjectError> {
        let (kept, _) = self.find(name).await?;
        Remote::from(self.0.restore(kept.id).await?)
            .revoke(reason)
            .await
    }

    /// Revokes a published object if necessary, and frees its name. Publishing it again gives another ticket.
    ///
    /// # Errors
    /// The name is not published.
    pub async fn unpublish(&self, name: &str) -> Result<(), ObjectError> {
        let _publishing = self.0.parts().refs.publishing.lock().await;
        let (kept, _) = self.find(name).await?;
        if kept.state == RefState::Live {
            self.revoke(name, "it is no longer published").await?;
        }
        Ok(self.0.forget(kept.id).await?)
    }

    /// Serves `object` until nobody holds it, it is revoked, or this process ends.
    ///
    /// # Errors
    /// The node has too many objects, or its store has failed.
    pub async fn export(&self, object: impl Service) -> Result<Remote, ObjectError> {
        Ok(self.0.export(object).await?.into())
    }

    /// Exchanges a ticket for its object. If the owner is at its limit of new links, this waits for up to six minutes.
    ///
    /// # Errors
    /// Those of [`Node::redeem`].
    pub async fn redeem(&self, ticket: &Ticket) -> Result<Remote, RedeemError> {
        crowd::redeem(&self.0, ticket).await.map(Remote::from)
    }

    /// Lists the peers that this node shares references with.
    ///
    /// # Errors
    /// The node has no reference store, or has shut down.
    pub async fn peers(&self) -> Result<Vec<PeerView>, ReferenceError> {
        self.0
            .update_references(|references, now| references.peers(now).collect())
            .await
    }

    /// Reports the calls that wait or are stuck, and the stored objects that have no service.
    ///
    /// # Errors
    /// The node has no reference store, or has shut down.
    pub async fn load(&self) -> Result<ReferenceLoad, ReferenceError> {
        self.0
            .update_references(|references, now| references.current_load(now))
            .await
    }

    /// Breaks all references between this node and `peer`, and drops the calls that have not started. Use it for a
    /// peer that will not return. Its tickets still work.
    ///
    /// # Errors
    /// [`ReferenceError::NoSuchPeer`] if the peer is unknown.
    pub async fn release_peer(&self, peer: Did) -> Result<(), ReferenceError> {
        self.0
            .parts()
            .refs
            .submit(Operation::ReleasePeer(peer), None, Vec::new())
            .await
            .map(drop)
    }

    /// The stored reference of a name, and the secret of its ticket.
    async fn find(&self, name: &str) -> Result<(KeptView, [u8; 32]), ObjectError> {
        let found = self.0.kept().await?.into_iter().find_map(|kept| {
            let secret = Published::read(&kept.note)
                .filter(|published| published.name == name)?
                .secret;
            Some((kept, secret))
        });
        found.ok_or_else(|| ObjectError::NotPublished {
            name: name.to_owned(),
        })
    }
}
