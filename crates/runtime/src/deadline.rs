//! Limits how long one call may wait for news: the current names, a group's first sync, the first read of the inbox,
//! or the answer that a repeated send needs from its destination.
//!
//! Those waits lie deep below the methods that a route calls, so the limit belongs to the task and is no argument.
//!
//! Invariant: all such waits of a call together end within its allowance, and a call whose wait was cut is stale.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::time::{Duration, Instant, timeout};

tokio::task_local! {
    static CURRENT: Deadline;
}

/// The time limit of one call. It has none until [`allow`](Self::allow) sets one.
#[derive(Debug, Clone)]
pub struct Deadline(Arc<State>);

#[derive(Debug)]
struct State {
    allowance: OnceLock<Duration>,
    /// When the allowance began to run. The upload of a request's body comes before that.
    began: OnceLock<Instant>,
    is_stale: AtomicBool,
    delays: Delays,
}

impl Deadline {
    /// A deadline whose waits for news are recorded in `delays`.
    pub fn new(delays: &Delays) -> Self {
        Self(Arc::new(State {
            allowance: OnceLock::new(),
            began: OnceLock::new(),
            is_stale: AtomicBool::new(false),
            delays: delays.clone(),
        }))
    }

    /// Runs a call under this deadline.
    pub fn scope<F: Future>(&self, call: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), call)
    }

    /// Whether the call went on with what the node had saved.
    pub fn is_stale(&self) -> bool {
        self.0.is_stale.load(Ordering::Relaxed)
    }

    /// Gives the call its allowance, unless it has one. That runs from the first wait for news.
    pub fn allow(&self, allowance: Duration) {
        let _ = self.0.allowance.set(allowance);
    }

    /// Like [`allow`](Self::allow), for the present call, whose allowance runs from now.
    pub fn begin(allowance: Duration) {
        let _ = CURRENT.try_with(|deadline| {
            deadline.allow(allowance);
            deadline.0.began.get_or_init(Instant::now);
        });
    }

    /// Whether the present call runs under a deadline.
    pub(crate) fn exists() -> bool {
        CURRENT.try_with(|_| ()).is_ok()
    }

    /// The part of the present call's own `wait` that its deadline leaves.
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
        let mut wait = pin!(wait);
        let Some(deadline) = deadline else {
            return Some(wait.await);
        };
        // News that is there already delays nobody.
        if let Some(news) = wait.as_mut().now_or_never() {
            return Some(news);
        }
        let _delay = deadline.0.delays.begin();
        deadline.0.began.get_or_init(Instant::now);
        let left = deadline.left().unwrap_or(Duration::MAX);
        let news = timeout(left, wait).await.ok();
        if news.is_none() {
            deadline.mark_stale();
        }
        news
    }
}

/// Carries the present call's deadline into a task that works for it.
pub fn inherited<F: Future>(work: F) -> impl Future<Output = F::Output> + use<F> {
    match CURRENT.try_with(Deadline::clone) {
        Ok(deadline) => deadline.scope(work).left_future(),
        Err(_) => work.right_future(),
    }
}

/// The waits for news of many calls. They tell a caller whose answer is late that the node is not stuck.
#[derive(Debug, Clone, Default)]
pub struct Delays(Arc<Mutex<DelayCount>>);

#[derive(Debug, Default)]
struct DelayCount {
    running: usize,
    last_end: Option<Instant>,
}

/// One running wait.
struct Delay<'a>(&'a Delays);

impl Delays {
    /// The time since a call last waited for news. It is zero while one does, and `None` if none has.
    pub fn age(&self) -> Option<Duration> {
        let count = self.0.lock();
        if count.running > 0 {
            return Some(Duration::ZERO);
        }
        count.last_end.map(|end| end.elapsed())
    }

    fn begin(&self) -> Delay<'_> {
        self.0.lock().running += 1;
        Delay(self)
    }
}

impl Drop for Delay<'_> {
    fn drop(&mut self) {
        let mut count = self.0.0.lock();
        count.running -= 1;
        count.last_end = Some(Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test]
    async fn law_all_waits_of_a_call_end_with_its_allowance() {
        let delays = Delays::default();
        let deadline = Deadline::new(&delays);
        deadline.allow(Duration::from_millis(1));
        // The first allowance stays.
        deadline.allow(Duration::MAX);
        let call = async {
            assert_eq!(bounded(ready(7)).await, Some(7));
            assert_eq!(Deadline::cap(Duration::MAX), Duration::MAX);
            assert_eq!(delays.age(), None);
            assert!(!deadline.is_stale());

            let spawned = tokio::spawn(inherited(async { bounded(pending::<()>()).await }));
            assert_eq!(spawned.await.unwrap(), None);
            assert_eq!(Deadline::cap(Duration::MAX), Duration::ZERO);
            assert_eq!(bounded(pending::<()>()).await, None);
            assert_eq!(bounded(ready(7)).await, Some(7));
        };
        deadline.scope(call).await;
        assert!(deadline.is_stale());
        assert!(delays.age().is_some());
    }
}
