//! The running handlers of a node's workers, which a shutdown waits for.
//!
//! Invariant: a handler either starts before a shutdown looks for running ones, or not at all.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::watch;

use super::QueueClient;

tokio::task_local! {
    /// The queues whose message this task handles.
    static HANDLING: QueueClient;
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    #[default]
    Running,
    Draining,
    Closed,
}

#[derive(Default)]
pub(crate) struct Jobs {
    phase: watch::Sender<Phase>,
    running: watch::Sender<usize>,
    was_dropped: AtomicBool,
}

impl Jobs {
    /// Lets no further handler start. Returns `false` if a shutdown had already begun.
    pub(crate) fn begin_shutdown(&self) -> bool {
        self.phase.send_if_modified(|phase| {
            let was_running = *phase == Phase::Running;
            *phase = Phase::Draining.max(*phase);
            was_running
        })
    }

    pub(crate) fn end_shutdown(&self) {
        self.phase.send_replace(Phase::Closed);
    }

    pub(super) async fn shutdown_begun(&self) {
        self.reached(Phase::Draining).await;
    }

    pub(crate) async fn shutdown_ended(&self) {
        self.reached(Phase::Closed).await;
    }

    async fn reached(&self, wanted: Phase) {
        let _ = self
            .phase
            .subscribe()
            .wait_for(|phase| *phase >= wanted)
            .await;
    }

    fn is_running(&self) -> bool {
        *self.phase.borrow() == Phase::Running
    }

    /// Records that the program has dropped its last handle to the node.
    pub(crate) fn note_drop(&self) {
        self.was_dropped
            .fetch_or(self.is_running(), Ordering::Relaxed);
    }

    /// Whether the node ends for that reason, without a call of `shutdown`.
    pub(super) fn was_dropped(&self) -> bool {
        self.was_dropped.load(Ordering::Relaxed)
    }
}

impl QueueClient {
    /// Waits up to `grace` for the running handlers. A handler that calls
    /// this does not wait for itself.
    pub(crate) fn drain_jobs(&self, grace: Duration) -> impl Future<Output = ()> + Send + use<> {
        let is_handler = HANDLING.try_with(|client| std::ptr::eq(client.jobs(), self.jobs()));
        let own = usize::from(is_handler == Ok(true));
        let client = self.clone();
        async move {
            let jobs = client.jobs();
            let drained = async {
                let _ = jobs
                    .running
                    .subscribe()
                    .wait_for(|running| *running <= own)
                    .await;
            };
            let _ = tokio::time::timeout(grace, drained).await;
            let handlers = jobs.running.borrow().saturating_sub(own);
            if handlers > 0 {
                tracing::warn!(
                    handlers,
                    ?grace,
                    "the node shuts down while handlers still run, so their messages will come again; \
                     NodeBuilder::shutdown_grace gives them more time"
                );
            }
        }
    }
}

/// Counts as a running handler until it is dropped.
pub(super) struct Job(QueueClient);

impl Job {
    /// `None` once a shutdown has begun.
    pub(super) fn begin(client: &QueueClient) -> Option<Self> {
        client.jobs().running.send_modify(|running| *running += 1);
        Some(Self(client.clone())).filter(|_| client.jobs().is_running())
    }

    /// Cancels `work` once the node has shut down. Before the stores are closed, that would count as a failure.
    pub(super) async fn run<T>(&self, work: impl Future<Output = Option<T>>) -> Option<T> {
        let work = crate::cancel::until(self.0.jobs().shutdown_ended(), work);
        HANDLING.scope(self.0.clone(), work).await.flatten()
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        self.0.jobs().running.send_modify(|running| *running -= 1);
    }
}
