//! Wakes a store worker, either for each input or once for a burst.
//!
//! A worker that wakes for the first input of a burst syncs that input alone, and the others wait
//! behind it. The small batch then costs as much as a full one at every later step.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::Thread;

use futures_util::FutureExt;
use tokio::sync::Notify;

/// The most passes of the scheduler that one burst lasts.
const PASSES_MAX: usize = 4;

pub(super) struct Doorbell {
    thread: Thread,
    gathers: AtomicBool,
    rung: Notify,
}

impl Doorbell {
    pub(super) fn new(thread: Thread) -> Self {
        Self {
            thread,
            gathers: AtomicBool::new(false),
            rung: Notify::new(),
        }
    }

    /// An input was queued.
    pub(super) fn ring(&self) {
        match self.gathers.load(Ordering::SeqCst) {
            true => self.rung.notify_one(),
            false => self.thread.unpark(),
        }
    }

    /// Until this is dropped, the worker wakes only once the tasks that are ready have run. It
    /// never waits for a timer, so a lone input is not delayed.
    pub(super) async fn gather(&self) {
        let _gathering = Gathering(self);
        self.gathers.store(true, Ordering::SeqCst);
        loop {
            self.rung.notified().await;
            for _ in 0..PASSES_MAX {
                tokio::task::yield_now().await;
                if self.rung.notified().now_or_never().is_none() {
                    break;
                }
            }
            self.thread.unpark();
        }
    }
}

struct Gathering<'a>(&'a Doorbell);

impl Drop for Gathering<'_> {
    fn drop(&mut self) {
        self.0.gathers.store(false, Ordering::SeqCst);
        self.0.thread.unpark();
    }
}
