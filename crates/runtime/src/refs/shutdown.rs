//! The references' part of a graceful shutdown.

use overlane_peer::refs::References;
use tokio::time::{Duration, sleep, timeout};

use super::CallContext;
use crate::Node;

const POLL_INTERVAL: Duration = Duration::from_millis(5);

impl Node {
    /// Waits for the running calls, except for the one whose handler calls this.
    pub(crate) fn drain_calls(&self, grace: Duration) -> impl Future<Output = ()> + Send + use<> {
        let node = self.unowned();
        let own = CallContext::current().map(|call| call.id());
        async move {
            let _ = node
                .update_references(move |references, _| references.drain(own))
                .await;
            node.parts().refs.is_draining.send_replace(true);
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

    pub(crate) async fn until(&self, holds: fn(&References) -> bool) {
        while self.look(holds).await == Ok(Some(false)) {
            sleep(POLL_INTERVAL).await;
        }
    }
}
