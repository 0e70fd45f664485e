//! Runs a connection's WebRTC driver and its related futures on one task.
//!
//! A message passes from the library's driver to its channel's drain and on to the link's driver,
//! and its grant goes back. As separate tasks, these would migrate between idle workers on every
//! message, and the handoffs would use most of the CPU time. On one task they wake only each other
//! (`spec/measuring.md`, lanes).
//!
//! Invariant (apart): a future that finishes, is cancelled or panics does not affect the others.

use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use futures_util::future::{AbortHandle, Abortable};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use overlane_core::lane::bounds::LANES;
use tokio::sync::mpsc;
use webrtc::runtime::JoinHandle;

use super::driver::lock;

/// A future that runs on the connection's task.
pub(crate) type Work = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The queue length for new futures: a drain per channel, and the link's driver. Any excess gets
/// its own task.
const WORKS_WAITING_MAX: usize = LANES + 1;

/// A handle for adding futures to a connection's task.
#[derive(Debug)]
pub(super) struct TaskGroup {
    works: mpsc::Sender<Work>,
    /// The queue's receiver, until the task is spawned.
    receiver: Mutex<Option<mpsc::Receiver<Work>>>,
}

impl TaskGroup {
    pub(super) fn new() -> Self {
        let (works, receiver) = mpsc::channel(WORKS_WAITING_MAX);
        Self {
            works,
            receiver: Mutex::new(Some(receiver)),
        }
    }

    /// Spawns a driver. The first one becomes the connection's task, and later ones get plain
    /// tasks.
    pub(super) fn spawn(&self, driver: Work) -> Box<dyn JoinHandle> {
        let ended = Arc::new(AtomicBool::new(false));
        let (abort, registration) = AbortHandle::new_pair();
        let ends = EndFlag(Arc::clone(&ended));
        let driver: Work = Box::pin(async move {
            let _ends = ends;
            let _ = Abortable::new(driver, registration).await;
        });
        match lock(&self.receiver).take() {
            Some(receiver) => drop(tokio::spawn(together(driver, receiver))),
            None => drop(tokio::spawn(driver)),
        }
        Box::new(DriverHandle { abort, ended })
    }

    /// Runs `work` on the connection's task, or on a new task if that has ended.
    pub(super) fn add(&self, work: Work) {
        if let Err(back) = self.works.try_send(work) {
            tokio::spawn(back.into_inner());
        }
    }

    /// Like `add`, but cancels `work` when the returned guard is dropped.
    pub(super) fn add_until(&self, work: Work) -> AbortGuard {
        let (abort, registration) = AbortHandle::new_pair();
        let work = Abortable::new(work, registration);
        self.add(Box::pin(work.map(drop)));
        AbortGuard(abort)
    }
}

/// Cancels a future when dropped.
#[derive(Debug)]
pub(super) struct AbortGuard(AbortHandle);

impl Drop for AbortGuard {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Runs until every future has finished.
async fn together(first: Work, mut come: mpsc::Receiver<Work>) {
    let mut works = FuturesUnordered::new();
    let apart = |work: Work| AssertUnwindSafe(work).catch_unwind();
    works.push(apart(first));
    let mut more = true;
    loop {
        tokio::select! {
            biased;
            work = come.recv(), if more => match work {
                Some(work) => works.push(apart(work)),
                None => more = false,
            },
            ended = works.next() => match ended {
                Some(_) => {}
                // Futures that were queued in the meantime still run.
                None if more => come.close(),
                None => return,
            },
        }
    }
}

/// Sets a flag when a driver ends, for any reason.
struct EndFlag(Arc<AtomicBool>);

impl Drop for EndFlag {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Release);
    }
}

/// The library's handle to its driver.
#[derive(Debug)]
struct DriverHandle {
    abort: AbortHandle,
    ended: Arc<AtomicBool>,
}

impl JoinHandle for DriverHandle {
    /// Dropping it leaves the driver alone, so there is nothing to do.
    fn detach(&self) {}

    fn abort(&self) {
        self.abort.abort();
    }

    fn is_finished(&self) -> bool {
        self.ended.load(Ordering::Acquire)
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;
    use tokio::task::{Id, id};

    use super::*;

    /// A future that reports its task's ID and then waits to be released.
    fn reporting() -> (Work, oneshot::Receiver<Id>, oneshot::Sender<()>) {
        let (emit_event, told) = oneshot::channel();
        let (let_go, waits) = oneshot::channel::<()>();
        let work = async move {
            emit_event.send(id()).unwrap();
            let _ = waits.await;
        };
        (Box::pin(work), told, let_go)
    }

    #[tokio::test]
    async fn a_driver_and_its_companions_share_one_task() {
        let beside = TaskGroup::new();
        let (early, in_early, _early) = reporting();
        beside.add(early);
        let (driver, in_driver, _driver) = reporting();
        let handle = beside.spawn(driver);
        let (late, in_late, _late) = reporting();
        beside.add(late);
        let task = in_driver.await.unwrap();
        assert_eq!(in_early.await, Ok(task));
        assert_eq!(in_late.await, Ok(task));
        assert!(!handle.is_finished());
        // A second driver does not share this connection's task.
        let (other, in_other, _other) = reporting();
        beside.spawn(other);
        assert_ne!(in_other.await, Ok(task));
    }

    #[tokio::test]
    async fn law_companions_end_alone_and_late_ones_get_a_task() {
        let beside = TaskGroup::new();
        let (driver, in_driver, mut driver_waits) = reporting();
        let handle = beside.spawn(driver);
        let task = in_driver.await.unwrap();
        beside.add(Box::pin(async { panic!("of a test") }));
        let (until, in_until, mut until_waits) = reporting();
        let until = beside.add_until(until);
        assert_eq!(in_until.await, Ok(task));
        drop(until);
        until_waits.closed().await;
        let (stays, in_stays, stays_waits) = reporting();
        beside.add(stays);
        assert_eq!(in_stays.await, Ok(task));
        assert!(!handle.is_finished());
        handle.abort();
        driver_waits.closed().await;
        let (last, in_last, last_waits) = reporting();
        beside.add(last);
        assert_eq!(in_last.await, Ok(task));
        assert!(handle.is_finished());
        drop((stays_waits, last_waits));
        beside.works.closed().await;
        let (after, in_after, _after) = reporting();
        beside.add(after);
        assert_ne!(in_after.await.unwrap(), task);
    }
}
