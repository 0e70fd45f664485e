//! Sends that bypass the outbox, with or without waiting for queue capacity.

use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use overlane_core::transaction::{Data, Message, SignError};
use overlane_core::wire::cbor;
use overlane_core::{Class, Did};
use overlane_peer::{Outgoing, Receipt, SendError, SendId, claims_sealed, is_reserved};
use tokio::sync::{mpsc, oneshot, watch};

use crate::node::Node;
use crate::permits::SendPermit;
use crate::runtime::{Posted, Progress, SendWaiter};

/// Whether an application message is encrypted end to end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Sealing {
    /// Encrypted for the destination. An unknown key is looked up first; there is no fallback to
    /// plaintext.
    #[default]
    Sealed,
    /// Unencrypted. Every node on the route can read it.
    Plain,
}

/// A send in progress. The future resolves once the message is queued on a link.
///
/// Dropping it does not stop the send. Use [`cancel`](Self::cancel) for that.
#[derive(Debug)]
pub struct Sending {
    id: SendId,
    result: oneshot::Receiver<Result<Receipt, SendError>>,
    posts: Option<mpsc::UnboundedSender<Posted>>,
}

impl Sending {
    /// Cancels the send unless it is already queued on a link. The future then resolves to
    /// [`SendError::Cancelled`] if the message will never arrive, or to the receipt if it was too
    /// late. Calling it again does nothing.
    pub fn cancel(&mut self) {
        // Cancel only once, so that the send permits also bound the driver's queue.
        if let Some(posts) = self.posts.take() {
            // If the node has shut down, the send already has its result.
            let _ = posts.send(Posted::Cancel(self.id));
        }
    }
}

impl Future for Sending {
    type Output = Result<Receipt, SendError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let result = Pin::new(&mut self.result).poll(cx);
        result.map(|result| result.unwrap_or(Err(SendError::Closed)))
    }
}

impl Node {
    pub(crate) fn outgoing(
        &self,
        destination: Did,
        message: &Message<'_>,
        sealing: Sealing,
    ) -> Result<Outgoing, SendError> {
        if is_reserved(message) || claims_sealed(message) {
            return Err(SendError::ReservedNamespace);
        }
        let data = Data::parse_large(cbor::to_vec(message)).map_err(SignError::from)?;
        let identity = &self.parts().identity;
        if sealing == Sealing::Sealed && data.class() == Class::Application {
            let (tx_id, seed) = identity.tx_id_and_seal_seed();
            return Ok(Outgoing::new(destination, data, tx_id).sealed(seed));
        }
        // Hash here, so that a large message does not occupy the driver's task.
        data.hash();
        Ok(Outgoing::new(destination, data, identity.tx_id()))
    }

    /// Waits for a send permit, and submits the message to the driver.
    pub(crate) async fn send_outgoing(
        &self,
        outgoing: Outgoing,
        progress: Option<watch::Sender<Progress>>,
    ) -> Result<Sending, SendError> {
        let (destination, bytes) = (outgoing.destination, outgoing.data_bytes());
        let permit = self.parts().permits.take(destination, bytes).await;
        let permit = permit.ok_or(SendError::Closed)?;
        self.give(permit, |id, awaited| {
            Posted::Send(id, outgoing, progress, awaited)
        })
    }

    pub(crate) fn give(
        &self,
        permit: SendPermit,
        posted: impl FnOnce(SendId, SendWaiter) -> Posted,
    ) -> Result<Sending, SendError> {
        let parts = self.parts();
        let id = SendId(parts.next_send.fetch_add(1, Ordering::Relaxed));
        let (reply, result) = oneshot::channel();
        let given = parts.posts.send(posted(id, SendWaiter { reply, permit }));
        given.map_err(|_| SendError::Closed)?;
        Ok(Sending {
            id,
            result,
            posts: Some(parts.posts.clone()),
        })
    }
}
