//! Limits how long one call may wait for news: the current names, a group's first sync, or the first read of the inbox.
//!
//! Those waits lie deep below the methods that a route calls, so the limit belongs to the task and is no argument.
//!
//! Invariant: all such waits of a call together end within its allowance, and a call whose wait was cut is stale.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use tokio::time::{Duration, Instant, timeout};

tokio::task_local! {
    static CURRENT: Deadline;
}

/// The time limit of one call. It has none until [`allow`](Self::allow) sets one.
#[derive(Debug, Clone, Default)]
pub struct Deadline(Arc<State>);

#[derive(Debug, Default)]
struct State {
    allowance: OnceLock<Duration>,
    /// The start of the first wait for news. The upload of a request's body before it does not count.
    began: OnceLock<Instant>,
    is_stale: AtomicBool,
}

impl Deadline {
    /// Runs a call under this deadline.
    pub fn scope<F: Future>(&self, call: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), call)
    }

    /// Whether the call went on with what the node had saved.
    pub fn is_stale(&self) -> bool {
        self.0.is_stale.load(Ordering::Relaxed)
    }

    /// Gives the present call its allowance, unless it has one.
    pub fn allow(allowance: Duration) {
        let _ = CURRENT.try_with(|deadline| deadline.0.allowance.set(allowance));
    }

    /// What remains of the present call's own `wait` after its waits for news.
    pub fn cap(wait: Duration) -> Duration {
        let left = CURRENT.try_with(Self::left).ok().flatten();
        left.map_or(wait, |left| left.min(wait))
    }

    /// Records that the present call goes on without news that it has waited for.
    pub fn note_stale() {
        let _ = CURRENT.try_with(Self::mark_stale);
    }

    fn mark_stale(&self) {
        self.0.is_stale.store(true, Ordering::Relaxed);
    }

    fn left(&self) -> Option<Duration> {
        let waited = self.0.began.get()?.elapsed();
        Some(self.0.allowance.get()?.saturating_sub(waited))
    }
}

/// Waits for news until the caller's deadline, and returns `None` after it. The future keeps that deadline on another task.
pub fn bounded<F: Future>(wait: F) -> impl Future<Output = Option<F::Output>> + use<F> {
    let deadline = CURRENT.try_with(Deadline::clone).ok();
    async move {
        let Some(deadline) = deadline else {
            return Some(wait.await);
        };
        deadline.0.began.get_or_init(Instant::now);
        let Some(left) = deadline.left() else {
            return Some(wait.await);
        };
        let news = timeout(left, wait).await.ok();
        if news.is_none() {
            deadline.mark_stale();
        }
        news
    }
}
