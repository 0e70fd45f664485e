//! Starts the calls of one service in order, and goes on without a call that blocks.
//!
//! Invariant: a call starts only after each earlier one has returned, reached an `await`, or blocked for
//! [`BLOCKED_CHECKS`] checks.
//!
//! One task polls each call of a batch for the first time, and gives those that wait a task of their own. A task for every
//! call would start them in any order.

use std::collections::VecDeque;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::task::{coop, unconstrained};
use tokio::time::{Duration, Interval, MissedTickBehavior, interval};

const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// A call blocks if this many checks in a row find it running. Unlike a deadline, a count ignores a pause of the whole
/// process.
const BLOCKED_CHECKS: u32 = 10;

type Batch = VecDeque<BoxFuture<'static, ()>>;

pub(super) struct Starter {
    checks: Interval,
}

impl Starter {
    pub(super) fn new() -> Self {
        let mut checks = interval(CHECK_INTERVAL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self { checks }
    }

    /// Returns once all these calls have started.
    pub(super) async fn start(&mut self, mut calls: Batch) {
        while !calls.is_empty() {
            calls = self.start_until_blocked(calls).await;
        }
    }

    /// Returns the calls behind the first that blocks.
    async fn start_until_blocked(&mut self, calls: Batch) -> Batch {
        let mut left = calls.len();
        let waiting = Arc::new(Mutex::new(calls));
        let mut starting = tokio::spawn(start_each(Arc::clone(&waiting)));
        let mut idle_checks = 0;
        loop {
            tokio::select! {
                biased;
                _ = &mut starting => return std::mem::take(&mut *waiting.lock()),
                _ = self.checks.tick() => idle_checks += 1,
            }
            let mut waiting = waiting.lock();
            if waiting.len() < left {
                left = waiting.len();
                idle_checks = 0;
            } else if idle_checks == BLOCKED_CHECKS {
                return std::mem::take(&mut *waiting);
            }
        }
    }
}

async fn start_each(waiting: Arc<Mutex<Batch>>) {
    let next = || waiting.lock().pop_front();
    while let Some(mut call) = next() {
        // A call that found Tokio's cooperative budget spent would do its first step after later calls.
        if unconstrained(&mut call).now_or_never().is_none() {
            tokio::spawn(call);
        }
        if !waiting.lock().is_empty() {
            // Tokio reserves the task that was woken last for this thread, which the next call may block.
            tokio::spawn(async {});
            coop::consume_budget().await;
        }
    }
}
