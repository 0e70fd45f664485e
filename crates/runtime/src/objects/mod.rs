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

use std::time::Duration;

use overlane_core::Did;
use overlane_peer::refs::References;
use overlane_peer::refs::typed::Published;

pub use crate::refs::{CallContext, Ticket};
pub use error::ObjectError;
pub use object::{MethodResult, Object};
pub use remote::{MethodCall, Remote};

use crate::Node;
use crate::refs::{
    CallError, KeptView, PeerView, Reason, RedeemError, RefState, ReferenceError, ReferenceLoad,
    Refs, Service, TakenBack,
};
use crate::runtime::Operation;

/// How long [`Objects::peers`] waits for the answers to its pings.
const PROBE_MAX: Duration = Duration::from_secs(3);

/// # Remote objects
impl Node {
    /// Publishes, exports and redeems [remote objects](crate::objects).
    pub fn objects(&self) -> Objects {
        Objects(self.unowned())
    }

    /// Exports, stores and restores the untyped [references](crate::refs) below remote objects and shared files.
    pub fn refs(&self) -> Refs {
        Refs(self.unowned())
    }
}

/// A node's remote objects. It does not keep the node running, so it may be the state of an object.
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
                    .refs()
                    .export(object)
                    .await?
                    .token(&Published { name, secret }.to_bytes())
                    .await?;
                return Ok(node.admit_ticket(token, secret).await?);
            }
            found => found?,
        };
        match node.refs().attach(kept.id, object).await?.state() {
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
        Remote::from(self.0.refs().restore(kept.id).await?)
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
        Ok(self.0.refs().forget(kept.id).await?)
    }

    /// Stops serving a published object, as if its process had ended. Its running methods are cancelled, and their calls
    /// are repeated at the next [`publish`](Self::publish). A call fails if `has_crashed` is set during several of its runs.
    ///
    /// # Errors
    /// The name is not published, or the store has failed.
    pub async fn detach(&self, name: &str, has_crashed: bool) -> Result<(), ObjectError> {
        let refs = &self.0.parts().refs;
        let _publishing = refs.publishing.lock().await;
        // Unlike `find`, this works while the store has failed, and the service must stop even then.
        let wanted = name.to_owned();
        let token = refs.update(move |references, _| {
            references
                .kept()
                .find(|kept| published_name(&kept.note) == Some(wanted.as_str()))
                .map(|kept| kept.id)
        });
        let token = token.await?.ok_or_else(|| ObjectError::NotPublished {
            name: name.to_owned(),
        })?;
        refs.submit(Operation::Detach { token, has_crashed }, None, Vec::new())
            .await?;
        Ok(())
    }

    /// Serves `object` until nobody holds it, it is revoked, or this process ends.
    ///
    /// # Errors
    /// The node has too many objects, or its store has failed.
    pub async fn export(&self, object: impl Service) -> Result<Remote, ObjectError> {
        Ok(self.0.refs().export(object).await?.into())
    }

    /// Exchanges a ticket for its object. If the owner is at its limit of new links, this waits for up to six minutes.
    ///
    /// # Errors
    /// Those of [`Refs::redeem`].
    pub async fn redeem(&self, ticket: &Ticket) -> Result<Remote, RedeemError> {
        crowd::redeem(&self.0, ticket).await.map(Remote::from)
    }

    /// Like [`redeem`](Self::redeem), but uses only existing links and relays, and also takes this node's own tickets.
    ///
    /// # Errors
    /// Those of [`Refs::redeem`].
    pub async fn redeem_without_dialling(&self, ticket: &Ticket) -> Result<Remote, RedeemError> {
        let (node, secret) = (&self.0, ticket.secret());
        if ticket.peer != node.did() {
            let reference = node.redeem_once(ticket, false).await?;
            node.note_owner(ticket.peer, None).await?;
            return Ok(reference.into());
        }
        let token = node
            .update_references(move |references, _| references.token_of(&secret))
            .await?;
        let token =
            token.ok_or_else(|| CallError::Broken(TakenBack::new(Reason::UNKNOWN_TICKET, &[])))?;
        let reference = node.refs().restore(token).await?;
        match reference.state() {
            RefState::Live => Ok(reference.into_holder().into()),
            RefState::Revoked(cause) | RefState::Broken(cause) => {
                Err(CallError::Broken(cause).into())
            }
        }
    }

    /// Releases each client that this node cannot reach for `limit`, which is at least five seconds. All references that
    /// are shared with it break, and its accepted calls still run. An idle client that answers pings is not absent.
    ///
    /// The default is `objects.absence_limit_ms` in the home's configuration, or else no limit.
    ///
    /// # Errors
    /// The node has no reference store, or has shut down.
    pub async fn set_absence_limit(
        &self,
        limit: impl Into<Option<Duration>>,
    ) -> Result<(), ReferenceError> {
        let limit_ms = limit
            .into()
            .map(|limit| u64::try_from(limit.as_millis()).unwrap_or(u64::MAX));
        self.0
            .update_references(move |references, now| references.set_absence_limit(limit_ms, now))
            .await
    }

    /// Lists the peers that this node shares references with. It first pings those without a link, for up to 3 s.
    ///
    /// # Errors
    /// The node has no reference store, or has shut down.
    pub async fn peers(&self) -> Result<Vec<PeerView>, ReferenceError> {
        self.0.update_references(References::probe_peers).await?;
        let _ = tokio::time::timeout(PROBE_MAX, self.0.until(References::has_probed)).await;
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
        let found = self.0.refs().kept().await?.into_iter().find_map(|kept| {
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
