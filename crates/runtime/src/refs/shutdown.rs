//! The references' part of a graceful shutdown.

use overlane_peer::refs::References;
use tokio::time::{Duration, sleep, timeout};

use super::CallContext;
use crate::Node;

/// How long a shutdown waits for reachable peers to acknowledge its last frames. The next start sends the rest.
const FLUSH_MAX: Duration = Duration::from_secs(2);

const POLL_INTERVAL: Duration = Duration::from_millis(5);

impl Node {
    /// Waits for the running calls, except for the one whose handler calls this.
    pub(crate) fn drain_calls(&self, grace: Duration) -> impl Future<Output = ()> + Send + use<> {
        let (node, own) = (self.clone(), CallContext::current().map(|call| call.id()));
        async move {
            let _ = node
                .update_references(move |references, _| references.drain(own))
                .await;
            if !grace.is_zero()
                && timeout(grace, node.until(References::is_drained))
                    .await
                    .is_err()
            {
                tracing::warn!(
                    ?grace,
                    "the node shuts down while calls to its references still run; \
                     NodeBuilder::shutdown_grace gives them more time"
                );
            }
        }
    }

    /// Releases the references that are not stored, and notifies the reachable peers.
    pub(crate) async fn close_references(&self, grace: Duration) {
        let _ = self.update_references(References::close).await;
        let flushed = timeout(grace.min(FLUSH_MAX), self.until(References::is_flushed)).await;
        if flushed.is_err() && !grace.is_zero() {
            tracing::info!(
                "a peer has not acknowledged the last calls and drops; the next start sends them again"
            );
        }
    }

    pub(crate) async fn until(&self, holds: fn(&References) -> bool) {
        while self.look(holds).await == Ok(Some(false)) {
            sleep(POLL_INTERVAL).await;
        }
    }
}
