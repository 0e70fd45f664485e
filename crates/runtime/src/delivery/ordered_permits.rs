//! A semaphore that runs its callers' actions in the order of their first polls.
//!
//! Tokio's semaphore lets a newcomer overtake a waiter that has its permits but has not been polled again. Tokio's
//! cooperative budget also defers futures, and wakes them in reverse.

use std::sync::Arc;

use futures_util::FutureExt;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};
use tokio::task::{JoinSet, unconstrained};

#[derive(Debug)]
pub(super) struct OrderedPermits {
    permits: Arc<Semaphore>,
    /// Each waiter has a clone, and the first holds the lock.
    turn: Arc<Mutex<()>>,
}

impl OrderedPermits {
    pub(super) fn new(permits: usize) -> Self {
        Self {
            permits: Arc::new(Semaphore::new(permits)),
            turn: Arc::default(),
        }
    }

    /// Runs `action` with `count` permits. Returns `None` if the runtime has shut down.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        count: u32,
        action: impl FnOnce(OwnedSemaphorePermit) -> T + Send + 'static,
        runtime: &Handle,
    ) -> Option<T> {
        if Arc::strong_count(&self.turn) == 1
            && let Ok(permit) = Arc::clone(&self.permits).try_acquire_many_owned(count)
        {
            return Some(action(permit));
        }
        let (permits, turn) = (Arc::clone(&self.permits), Arc::clone(&self.turn));
        let mut waiter = Box::pin(async move {
            let _turn = unconstrained(turn.lock()).await;
            permits.acquire_many_owned(count).await.ok().map(action)
        });
        if let Some(result) = waiter.as_mut().now_or_never() {
            return result;
        }
        // In its own task, the waiter blocks nobody if its caller stops polling. Dropping the set cancels it.
        let mut task = JoinSet::new();
        task.spawn_on(waiter, runtime);
        task.join_next().await?.ok()?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn law_a_waiter_that_is_not_polled_is_neither_overtaken_nor_in_the_way() {
        let (permits, runtime) = (OrderedPermits::new(2), Handle::current());
        let (ran, order) = std::sync::mpsc::channel();
        let run = |number: u8| {
            let ran = ran.clone();
            Box::pin(permits.run(1, move |_| ran.send(number).unwrap(), &runtime))
        };
        let all = permits.run(2, |permit| permit, &runtime).await;
        let mut first = run(1);
        assert!(first.as_mut().now_or_never().is_none());
        assert!(run(0).now_or_never().is_none());
        drop(all);
        run(2).await.unwrap();
        assert_eq!(Vec::from_iter(order.try_iter()), [1, 2]);
    }
}
