//! Lets tasks wait for the decisions of [`overlane_host::lifecycle`]. Every wait ends with the driver.

use std::sync::Arc;

use overlane_host::Host;
use overlane_host::lifecycle::{Dials, Freshness, InboxWait, Readiness, Wait};
use overlane_peer::Now;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Duration, timeout};

use super::{Clock, Command, WeakDriver};
use crate::deadline::{Deadline, bounded};

type Condition = Box<dyn FnMut(&mut Host, Now) -> bool + Send>;

/// A task that waits until the host meets a condition.
pub(crate) struct Waiter {
    wants_ready: bool,
    is_met: Condition,
    /// Dropping it wakes the task.
    task: oneshot::Sender<()>,
}

/// The readiness after the driver's last turn, and that turn's time.
type Published = Arc<Mutex<(Readiness, Now)>>;

/// The driver's end.
#[derive(Default)]
pub(crate) struct Waiters {
    pub(super) waiting: Vec<Waiter>,
    published: Published,
}

impl Waiters {
    pub(super) fn client(&self, driver: WeakDriver, clock: Clock) -> Waits {
        Waits {
            clock,
            driver,
            published: self.published.clone(),
        }
    }

    /// Advances the host, and wakes the tasks whose condition it meets. Returns whether it has new outputs.
    pub(super) fn advance(&mut self, host: &mut Host, now: Now) -> bool {
        if self.waiting.iter().any(|waiter| waiter.wants_ready) {
            host.want_ready();
        }
        // The queues must learn of a link before a woken task sends on it.
        if host.advance(now) {
            return true;
        }
        *self.published.lock() = (host.readiness(), now);
        self.waiting
            .retain_mut(|waiter| !waiter.task.is_closed() && !(waiter.is_met)(host, now));
        false
    }
}

/// The tasks' end. It does not keep the node alive.
#[derive(Debug, Clone)]
pub(crate) struct Waits {
    clock: Clock,
    pub(crate) driver: WeakDriver,
    published: Published,
}

impl Waits {
    pub(crate) fn readiness(&self) -> Readiness {
        let (readiness, turn) = *self.published.lock();
        readiness.aged(turn, self.clock.now())
    }

    /// Waits until the roster and the names are current, or no configured peer is answering.
    pub(crate) async fn ready(&self) {
        if !self.readiness().is_ready {
            self.ready_anew().await;
        }
    }

    /// As [`ready`](Self::ready), after the driver has taken every earlier change of the configured peers.
    pub(crate) async fn ready_anew(&self) {
        bounded(self.wait(true, Box::new(|host, _| host.readiness().is_ready))).await;
    }

    /// Waits until no first link to a configured peer is opening.
    pub(crate) async fn opened(&self) {
        if !self.readiness().is_ready {
            bounded(self.until(|host| !host.readiness().dials.is_opening)).await;
        }
    }

    /// Waits for the result of one redial, if that may restore a route.
    pub(crate) async fn redialled(&self) {
        let mut awaited = None;
        let ended = self.until(move |host| !host.readiness().dials.may_help(&mut awaited));
        let _ = timeout(Duration::from_millis(Dials::WAIT_MAX_MS), ended).await;
    }

    /// Waits until the host meets a condition, which the driver checks after each of its turns.
    pub(crate) async fn until(&self, mut is_met: impl FnMut(&Host) -> bool + Send + 'static) {
        self.wait(false, Box::new(move |host, _| is_met(host)))
            .await;
    }

    /// Polls a wait after each of the driver's turns, and returns it with its output. `None` if the driver has ended.
    pub(crate) async fn run<W>(&self, wait: W) -> Option<(W, W::Output)>
    where
        W: Wait<Output: Send> + Send + 'static,
    {
        let (reply, ended) = oneshot::channel();
        let mut pending = Some((wait, reply));
        let has_ended = move |host: &mut Host, now| {
            let output = pending.as_mut().and_then(|(wait, _)| wait.poll(host, now));
            if let Some(output) = output
                && let Some((wait, reply)) = pending.take()
            {
                let _ = reply.send((wait, output));
            }
            pending.is_none()
        };
        self.wait(false, Box::new(has_ended)).await;
        ended.await.ok()
    }

    /// Waits until the node has read its inbox, or no configured peer is answering. Returns whether it has.
    pub(crate) async fn inbox_read(&self) -> bool {
        let readiness = self.readiness();
        let freshness = match readiness.inbox {
            Some(freshness) if readiness.is_ready => Some(freshness),
            _ => bounded(self.run(InboxWait))
                .await
                .flatten()
                .map(|(_, freshness)| freshness),
        };
        if freshness == Some(Freshness::Unfinished) {
            Deadline::note_stale();
        }
        freshness == Some(Freshness::Current)
    }

    async fn wait(&self, wants_ready: bool, is_met: Condition) {
        let waiter = |task| {
            Command::Wait(Waiter {
                wants_ready,
                is_met,
                task,
            })
        };
        // A driver that has ended drops the waiter too.
        self.driver.request(waiter).await;
    }
}
