//! Runs an application's handler on admitted messages, concurrently across streams.
//!
//! The scheduler orders messages and enforces deadlines; this task spawns and aborts the handlers.
//! Each message keeps its slot in the peer until its handler finishes, so the peer's limit bounds
//! both running and queued messages.

mod desk;

use std::collections::BTreeMap;
use std::future::Future;

use overlane_core::StreamKey;
use overlane_peer::Delivery;
use tokio::task::{AbortHandle, Id, JoinError, JoinSet};
use tokio::time::{Duration, Instant, sleep_until};

use crate::messages::{Ended, Messages, Place};

pub use desk::HANDLER_DEADLINE_MS;
use desk::{Desk, Work, WorkId};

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
    /// To reply from a handler, use [`Node::post`](crate::Node::post), which never waits. A handler
    /// that blocks its thread cannot be cancelled, but its stream still continues after the
    /// deadline.
    pub async fn serve<H, F>(&self, handler: H)
    where
        H: Fn(Delivery) -> F,
        F: Future<Output = ()> + Send + 'static,
    {
        let next = || async {
            let (delivery, place) = self.next_held().await?;
            Some((delivery.item().stream(), delivery, place))
        };
        serve(HANDLER_DEADLINE_MS, Steady::default(), next, handler).await;
    }
}

/// The clock for handler deadlines.
trait Time {
    /// Milliseconds since serving started.
    fn now_ms(&self) -> u64;

    fn until(&self, due_ms: u64) -> impl Future<Output = ()> + Send;
}

/// The system's monotonic clock.
struct Steady(Instant);

impl Default for Steady {
    fn default() -> Self {
        Self(Instant::now())
    }
}

impl Time for Steady {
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
    C: Time,
    N: Fn() -> G,
    G: Future<Output = Option<(StreamKey, T, Place)>>,
    H: Fn(T) -> F,
    F: Future<Output = ()> + Send + 'static,
{
    let mut hands = Hands::new(deadline_ms, time);
    let mut open = true;
    while open || !hands.desk.is_idle() {
        let due_ms = hands.desk.poll_timeout();
        tokio::select! {
            // A handler that has returned counts as finished, even if its deadline has since
            // passed.
            biased;
            Some(done) = hands.tasks.join_next_with_id() => hands.handle_done(&done),
            () = hands.time.until(due_ms.unwrap_or_default()), if due_ms.is_some() => {
                hands.handle_timeout();
            }
            next = next(), if open => match next {
                Some((stream, message, place)) => {
                    let now_ms = hands.time.now_ms();
                    hands.desk.handle_message(stream, (message, place), now_ms);
                }
                None => open = false,
            },
        }
        while let Some(work) = hands.desk.poll_work() {
            match work {
                Work::Begin(id, (message, place)) => hands.begin(id, place, handler(message)),
                Work::End(id) => hands.end(id),
            }
        }
    }
}

/// The running handlers and their scheduler.
struct Hands<T, C> {
    time: C,
    desk: Desk<(T, Place)>,
    tasks: JoinSet<()>,
    running: BTreeMap<WorkId, (AbortHandle, Place)>,
    of: BTreeMap<Id, WorkId>,
}

impl<T, C: Time> Hands<T, C> {
    fn new(deadline_ms: u64, time: C) -> Self {
        Self {
            time,
            desk: Desk::new(deadline_ms),
            tasks: JoinSet::new(),
            running: BTreeMap::new(),
            of: BTreeMap::new(),
        }
    }

    fn begin(
        &mut self,
        id: WorkId,
        place: Place,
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
            place.ended(Ended::Late);
        }
    }

    fn handle_timeout(&mut self) {
        let now_ms = self.time.now_ms();
        self.desk.handle_timeout(now_ms);
    }

    fn handle_done(&mut self, done: &Result<(Id, ()), JoinError>) {
        let (task, broke) = match done {
            Ok((task, ())) => (*task, false),
            Err(error) => (error.id(), error.is_panic()),
        };
        let Some(id) = self.of.remove(&task) else {
            return;
        };
        if let Some((_, place)) = self.running.remove(&id) {
            if broke {
                tracing::error!("a message handler panicked; its message is not retried");
            }
            place.ended(if broke { Ended::Broke } else { Ended::Taken });
        }
        let now_ms = self.time.now_ms();
        self.desk.handle_done(id, now_ms);
    }
}

#[cfg(test)]
mod tests;
