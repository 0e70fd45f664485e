//! Runs an application's handler on admitted messages, concurrently across streams.
//!
//! The scheduler orders messages and enforces deadlines; this task spawns and aborts the handlers.
//! Each message keeps its slot in the peer until its handler finishes, so the peer's limit bounds
//! both running and queued messages.

mod scheduler;

use std::collections::BTreeMap;
use std::future::Future;

use overlane_core::StreamKey;
use overlane_peer::Delivery;
use tokio::task::{AbortHandle, Id, JoinError, JoinSet};
use tokio::time::{Duration, Instant, sleep_until};

use crate::messages::{Messages, SlotGuard, SlotOutcome};

pub use scheduler::HANDLER_DEADLINE_MS;
use scheduler::{Scheduler, Work, WorkId};

impl Messages {
    /// Loses a message whose handler fails; use [`Receiver`](crate::delivery::Receiver) instead.
    ///
    /// Calls `handler` for every admitted message, until the node has shut down and no message is
    /// left.
    ///
    /// Messages of one stream are handled sequentially, and different streams concurrently. A
    /// handler that exceeds [`HANDLER_DEADLINE_MS`] is cancelled and counted in `handlers_late`.
    /// One that panics is counted in `handlers_broken`. Dropping the future cancels all running
    /// handlers. The message is not retried in any of these cases.
    ///
    /// To reply from a handler, use [`try_start`](crate::SendBuilder::try_start), which never waits. A handler
    /// that blocks its thread cannot be cancelled, but its stream still continues after the
    /// deadline.
    pub async fn serve<H, F>(&self, handler: H)
    where
        H: Fn(Delivery) -> F,
        F: Future<Output = ()> + Send + 'static,
    {
        let next = || async {
            let (delivery, place) = self.next_with_slot().await?;
            Some((delivery.item().stream(), delivery, place))
        };
        serve(HANDLER_DEADLINE_MS, Monotonic::default(), next, handler).await;
    }
}

/// The clock for handler deadlines.
trait Clock {
    /// Milliseconds since serving started.
    fn now_ms(&self) -> u64;

    fn until(&self, due_ms: u64) -> impl Future<Output = ()> + Send;
}

/// The system's monotonic clock.
struct Monotonic(Instant);

impl Default for Monotonic {
    fn default() -> Self {
        Self(Instant::now())
    }
}

impl Clock for Monotonic {
    fn now_ms(&self) -> u64 {
        u64::try_from(self.0.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    async fn until(&self, due_ms: u64) {
        match self.0.checked_add(Duration::from_millis(due_ms)) {
            Some(due) => sleep_until(due).await,
            None => std::future::pending().await,
        }
    }
}

/// Runs `handler` on each message from `next`, until that returns `None` and all handlers have
/// finished.
async fn serve<T, C, N, G, H, F>(deadline_ms: u64, time: C, next: N, handler: H)
where
    C: Clock,
    N: Fn() -> G,
    G: Future<Output = Option<(StreamKey, T, SlotGuard)>>,
    H: Fn(T) -> F,
    F: Future<Output = ()> + Send + 'static,
{
    let mut runner = Runner::new(deadline_ms, time);
    let mut open = true;
    while open || !runner.scheduler.is_idle() {
        let due_ms = runner.scheduler.poll_timeout();
        tokio::select! {
            // A handler that has returned counts as finished, even if its deadline has since
            // passed.
            biased;
            Some(done) = runner.tasks.join_next_with_id() => runner.handle_done(&done),
            () = runner.time.until(due_ms.unwrap_or_default()), if due_ms.is_some() => {
                runner.handle_timeout();
            }
            next = next(), if open => match next {
                Some((stream, message, place)) => {
                    let now_ms = runner.time.now_ms();
                    runner.scheduler.handle_message(stream, (message, place), now_ms);
                }
                None => open = false,
            },
        }
        while let Some(work) = runner.scheduler.poll_work() {
            match work {
                Work::Start(id, (message, place)) => runner.begin(id, place, handler(message)),
                Work::Cancel(id) => runner.end(id),
            }
        }
    }
}

/// The running handlers and their scheduler.
struct Runner<T, C> {
    time: C,
    scheduler: Scheduler<(T, SlotGuard)>,
    tasks: JoinSet<()>,
    running: BTreeMap<WorkId, (AbortHandle, SlotGuard)>,
    of: BTreeMap<Id, WorkId>,
}

impl<T, C: Clock> Runner<T, C> {
    fn new(deadline_ms: u64, time: C) -> Self {
        Self {
            time,
            scheduler: Scheduler::new(deadline_ms),
            tasks: JoinSet::new(),
            running: BTreeMap::new(),
            of: BTreeMap::new(),
        }
    }

    fn begin(
        &mut self,
        id: WorkId,
        place: SlotGuard,
        handling: impl Future<Output = ()> + Send + 'static,
    ) {
        let task = self.tasks.spawn(handling);
        self.of.insert(task.id(), id);
        self.running.insert(id, (task, place));
    }

    /// Aborts a handler that has exceeded its deadline.
    fn end(&mut self, id: WorkId) {
        if let Some((task, place)) = self.running.remove(&id) {
            task.abort();
            tracing::warn!("a message handler timed out and was cancelled");
            place.ended(SlotOutcome::Late);
        }
    }

    fn handle_timeout(&mut self) {
        let now_ms = self.time.now_ms();
        self.scheduler.handle_timeout(now_ms);
    }

    fn handle_done(&mut self, done: &Result<(Id, ()), JoinError>) {
        let (task, panicked) = match done {
            Ok((task, ())) => (*task, false),
            Err(error) => (error.id(), error.is_panic()),
        };
        let Some(id) = self.of.remove(&task) else {
            return;
        };
        if let Some((_, place)) = self.running.remove(&id) {
            if panicked {
                tracing::error!("a message handler panicked; its message is not retried");
            }
            place.ended(if panicked {
                SlotOutcome::Panicked
            } else {
                SlotOutcome::Taken
            });
        }
        let now_ms = self.time.now_ms();
        self.scheduler.handle_done(id, now_ms);
    }
}

#[cfg(test)]
mod tests;
