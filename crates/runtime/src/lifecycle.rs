//! How a node ends: by `shutdown`, or when the program drops its last `Node`.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, OptionFuture};
use overlane_host::Host;
use overlane_host::lifecycle::{GRACE_MS, HUNG_MS};
use parking_lot::Mutex;

use crate::delivery::QueueClient;
use crate::home::{Claim, Hosted, Leftovers, Tenancy};
use crate::{Node, NodeBuilder, NodeError};

/// How long a shutdown waits for running handlers by default.
pub const SHUTDOWN_GRACE_DEFAULT: Duration = Duration::from_millis(GRACE_MS);

/// Starts a service beside a node, and returns the future that stops it.
type StartService = fn(Node, Hosted) -> Result<BoxFuture<'static, ()>, NodeError>;

/// The builder's settings for the life cycle.
pub(crate) struct Plan {
    grace: Duration,
    pub(crate) home: Option<Hosted>,
    pub(crate) claim: Option<Claim>,
    service: Option<StartService>,
}

impl Default for Plan {
    fn default() -> Self {
        Self {
            grace: SHUTDOWN_GRACE_DEFAULT,
            home: None,
            claim: None,
            service: None,
        }
    }
}

impl Plan {
    /// Applies it to a node that has just started.
    pub(crate) async fn apply(self, mut node: Node) -> Result<Node, NodeError> {
        let tenancy = self
            .home
            .as_ref()
            .map(|home| Tenancy::begin(home, self.claim, self.service.is_some()));
        *node.lifecycle().0.lock() = State {
            grace: self.grace,
            tenancy,
            stop_service: None,
            ..State::default()
        };
        node.owner = Some(Arc::new(Owner(node.unowned())));
        let Some(start) = self.service else {
            return Ok(node);
        };
        node.queues().mark_embedded();
        let home = self.home.ok_or(NodeError::NoHome);
        match home.and_then(|home| start(node.unowned(), home)) {
            Ok(stop) => node.lifecycle().0.lock().stop_service = Some(stop),
            Err(error) => {
                node.shutdown().await;
                return Err(error);
            }
        }
        Ok(node)
    }
}

impl NodeBuilder {
    /// Sets how long [`Node::shutdown`] waits for running handlers to finish and for their replies to leave;
    /// [`SHUTDOWN_GRACE_DEFAULT`] by default. A handler that takes longer is cancelled, and its message comes again after the next
    /// start. A shorter period than the default also limits the wait for pending messages and posts.
    pub fn shutdown_grace(mut self, grace: Duration) -> Self {
        self.plan.grace = grace;
        self
    }

    /// Runs the local API beside the node. Its handles do not keep the node alive.
    #[doc(hidden)]
    pub fn with_service(mut self, start: StartService) -> Self {
        self.plan.service = Some(start);
        self
    }
}

#[derive(Default)]
pub(crate) struct Lifecycle(Mutex<State>);

#[derive(Default)]
struct State {
    grace: Duration,
    tenancy: Option<Tenancy>,
    stop_service: Option<BoxFuture<'static, ()>>,
    /// How long the stop has waited for something other than a handler.
    delay: Duration,
    left: Option<Leftovers>,
}

impl Lifecycle {
    pub(crate) fn grace(&self) -> Duration {
        self.0.lock().grace
    }

    /// Announces that the home is about to be free.
    pub(crate) fn vacate_home(&self) {
        self.0.lock().tenancy = None;
    }
}

/// Shared by the program's clones of a [`Node`]. Dropping it shuts the node down, whatever other handles remain.
pub(crate) struct Owner(Node);

impl Drop for Owner {
    fn drop(&mut self) {
        self.0.queues().jobs().note_drop();
        self.0.begin_shutdown(Duration::ZERO);
    }
}

/// Wakes the callers of `shutdown`, also if the runtime drops the task.
struct Shutdown(QueueClient);

impl Drop for Shutdown {
    fn drop(&mut self) {
        self.0.jobs().end_shutdown();
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl Node {
    /// What the node could not hand over to other nodes; `None` until [`shutdown`](Self::shutdown) has ended.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let [ann, _ben] = overlane_runtime::testing::linked(["ann", "ben"]).await?;
    /// ann.shutdown().await;
    /// assert!(ann.leftovers().is_some_and(|left| left.is_empty()));
    /// # Ok(()) }
    /// ```
    pub fn leftovers(&self) -> Option<Leftovers> {
        self.lifecycle().0.lock().left.clone()
    }

    /// Waits while the host hands over what only this node has. Handlers have taken `spent` of the grace period.
    async fn hand_over(&self, grace: Duration, spent: Duration) {
        let parts = self.parts();
        // The drain's limits bound a whole stop without handlers, so they count from before that delay.
        let delay_ms = millis(self.lifecycle().0.lock().delay);
        let spent_ms = millis(spent).saturating_sub(delay_ms);
        let begun = parts.waits.driver.call(move |host, mut now| {
            now.steady_ms = now.steady_ms.saturating_sub(delay_ms);
            host.begin_stop(millis(grace), spent_ms, now);
        });
        begun.await;
        // A send that waits for room in a hung store keeps its place in the line.
        let given_up = async {
            parts.waits.until(Host::has_handed_over).await;
            tokio::time::sleep(Duration::from_millis(HUNG_MS)).await;
        };
        tokio::select! {
            () = parts.queues.turns().passed() => {}
            () = given_up => {}
        }
        parts
            .waits
            .driver
            .call(|host, _| host.handle_last_send())
            .await;
        parts.waits.until(Host::has_handed_over).await;
        let missed = parts.waits.driver.call(|host, _| host.missed_dials()).await;
        if missed.flatten().is_some() {
            parts.links.note_unfinished_dials();
        }
    }

    /// The local API has delayed a stop for this long, by waiting for its slow clients.
    pub(crate) fn note_stop_delay(&self, delay: Duration) {
        self.lifecycle().0.lock().delay = delay;
    }

    pub(crate) fn begin_shutdown(&self, grace: Duration) {
        let queues = &self.parts().queues;
        if !queues.jobs().begin_shutdown() {
            return;
        }
        let (stop_service, vacancy) = {
            let mut state = self.lifecycle().0.lock();
            (
                state.stop_service.take(),
                state.tenancy.as_mut().map(Tenancy::give_notice),
            )
        };
        let (node, drained, shutdown) = (
            self.unowned(),
            queues.drain_jobs(grace),
            Shutdown(queues.clone()),
        );
        let answered = self.drain_calls(grace);
        queues.runtime().spawn(async move {
            let began = tokio::time::Instant::now();
            tokio::join!(drained, answered, OptionFuture::from(stop_service));
            node.hand_over(grace, began.elapsed()).await;
            let left = node.close().await;
            node.lifecycle().0.lock().left = Some(left);
            // A service's tasks share the home's lock, and end a moment after it.
            OptionFuture::from(vacancy).await;
            drop((node, shutdown));
        });
    }
}
