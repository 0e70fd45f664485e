//! The methods of [`Node`] that only the daemon, the command line and the benchmarks call.
//!
//! `overlane-node` does not export this module, and any release may change it.

use std::time::Duration;

use overlane_core::Did;
use overlane_core::identity::AccountKey;
use overlane_peer::Peer;

use crate::delivery::{App, AppHandle, DeliveryError, Grant};
use crate::runtime::Command;
use crate::{Node, NodeError, Outcomes};

/// Extends [`Node`] for Overlane's own crates.
pub trait Internals {
    /// The application with this API token, and a handle that stops working when the token is replaced.
    fn app_of_token(
        &self,
        token: &str,
    ) -> impl Future<Output = Result<Option<(AppHandle, App)>, DeliveryError>> + Send;

    /// The application that this handle is confined to.
    fn grant(&self) -> Option<&Grant>;

    /// Starts observing the outcome of the next transaction.
    fn outcomes(&self) -> Outcomes;

    /// Waits until any link is open. Returns `false` if the node shuts down first.
    fn await_route(&self, peer: Did) -> impl Future<Output = bool> + Send;

    /// Caches an account's public key, so that messages to it need no key lookup.
    fn learn(&self, account: AccountKey) -> impl Future<Output = Result<(), NodeError>> + Send;

    /// Runs `look` on the driver's current protocol state, and returns its result.
    fn seen<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Peer) -> T + Send + 'static,
    ) -> impl Future<Output = Result<T, NodeError>> + Send;

    /// Records that the local API has delayed a stop for this long, by waiting for its slow clients.
    fn note_stop_delay(&self, delay: Duration);

    /// The problem of a request that times out while it waits for its name.
    fn unready_problem(&self) -> &'static str;
}

// A call through `Node::` reaches the crate's private method of the same name.
impl Internals for Node {
    async fn app_of_token(&self, token: &str) -> Result<Option<(AppHandle, App)>, DeliveryError> {
        Node::app_of_token(self, token).await
    }

    fn grant(&self) -> Option<&Grant> {
        Node::grant(self)
    }

    fn outcomes(&self) -> Outcomes {
        Outcomes::new(self)
    }

    async fn await_route(&self, peer: Did) -> bool {
        Node::await_route(self, peer).await
    }

    async fn learn(&self, account: AccountKey) -> Result<(), NodeError> {
        self.command(Command::host(move |host, now| {
            host.peer_mut().learn(&account, now)
        }))
        .await?;
        // The driver handles commands in order, so once this one is answered, later sends find the key.
        Node::seen(self, |_| ()).await
    }

    async fn seen<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Peer) -> T + Send + 'static,
    ) -> Result<T, NodeError> {
        Node::seen(self, look).await
    }

    fn note_stop_delay(&self, delay: Duration) {
        Node::note_stop_delay(self, delay);
    }

    fn unready_problem(&self) -> &'static str {
        let dials = self.parts().waits.readiness().dials;
        dials.problem().unwrap_or("delivery/linking")
    }
}
