//! The store worker: runs a [`Machine`] and its blocking store on a thread of its own.
//!
//! A worker waits for an input or for the machine's timer, takes every queued input until the
//! machine is full, and flushes once. Inputs that arrive during a commit therefore share the next
//! one. Results reach the driver only after the flush.
//!
//! The queues are unbounded. Each producer bounds its own inputs: the peer by dispatch slots and
//! commits in flight, API callers by a semaphore.

mod doorbell;
#[cfg(test)]
mod tests;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::mpsc::{self, TryRecvError};
use std::thread;
use std::time::{Duration, Instant};

use overlane_delivery::Action;
use overlane_host::Report;
use overlane_peer::Now;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;

use super::clock::Clock;
use super::queues::QueueOutput;
use super::recovery::{Failure, Opened, Outage};
use crate::error::NodeError;
use doorbell::Doorbell;

/// A worker's report to the driver.
#[derive(Debug)]
pub(crate) enum Output {
    Report(Report),
    Queues(QueueOutput),
    /// A bundle whose messages are being written.
    Announced(Action),
    /// What a stop has yet to hand over.
    OutboxDrain(overlane_delivery::OutboxDrain),
    GroupDrain(overlane_peer::groups::GroupDrain),
    /// A store of the home was closed after a failure.
    Outage(Outage),
    /// It is open again.
    Reopened(Opened),
}

impl Output {
    /// Whether the receive queue has stored messages, which waiting consumers get at the same time.
    pub(super) fn has_stored_messages(&self) -> bool {
        let is_stored = |action: &Action| matches!(action, Action::Stored { .. });
        matches!(self, Self::Queues(output) if output.actions.iter().any(is_stored))
    }
}

/// A state machine that owns a blocking store. Dropping it closes the store.
pub(crate) trait Machine {
    /// Its input from the driver and from API callers.
    type Input;

    fn handle(&mut self, input: Self::Input, now: Now);

    /// Whether it must flush before it takes another input.
    fn is_full(&self) -> bool;

    /// Commits pending writes. Called at the end of every round, even one without inputs.
    fn flush(&mut self, now: Now);

    /// Drained after every flush.
    fn poll_output(&mut self) -> Option<Output>;

    /// When to run a round even without an input, on the monotonic clock.
    fn poll_timeout(&self) -> Option<u64> {
        None
    }

    /// Called at the start of every round, whether or not the timer is due.
    fn handle_timeout(&mut self, _now: Now) {}

    /// The error, if its store has failed permanently.
    fn failure(&self) -> Option<Failure> {
        None
    }

    /// Runs one step of the store's background work. Returns whether more is left.
    fn maintain(&mut self) -> Result<bool, Failure> {
        Ok(false)
    }

    /// Called before a failed machine is dropped, to answer the callers that still wait. It must not touch the store.
    fn abort(&mut self, _failure: &Failure) {}

    /// Called after the last flush of a graceful shutdown.
    fn close(&mut self) {}

    /// The worker's last output if another method panics. It must not touch the store.
    fn panic_output(&self) -> Option<Output> {
        None
    }
}

/// A machine over any store.
pub(crate) type BoxMachine<I> = Box<dyn Machine<Input = I>>;

/// The result of waiting for an input.
pub(super) enum Next<I> {
    Input(I),
    Timeout,
    Stop,
}

/// A worker's clock and queues. Tests substitute those of a schedule checker.
pub(super) trait Port<I> {
    fn now(&self) -> Now;

    /// Waits for an input; without a `timeout`, indefinitely.
    fn recv(&self, timeout: Option<Duration>) -> Next<I>;

    fn emit(&self, output: Output);
}

/// Runs `machine` until it is stopped. Inputs queued before the stop are committed.
pub(super) fn serve<I>(machine: &mut dyn Machine<Input = I>, port: &impl Port<I>) {
    loop {
        let until =
            |due_ms: u64| Duration::from_millis(due_ms.saturating_sub(port.now().steady_ms));
        let mut next = port.recv(machine.poll_timeout().map(until));
        let now = port.now();
        machine.handle_timeout(now);
        let stop = loop {
            match next {
                Next::Input(input) => machine.handle(input, now),
                Next::Timeout => break false,
                Next::Stop => break true,
            }
            if machine.is_full() {
                break false;
            }
            next = port.recv(Some(Duration::ZERO));
        };
        machine.flush(port.now());
        while let Some(output) = machine.poll_output() {
            port.emit(output);
        }
        if stop {
            return machine.close();
        }
    }
}

/// Runs `call`; `None` if it panics.
pub(super) fn catch_panic<T>(call: impl FnOnce() -> T) -> Option<T> {
    catch_unwind(AssertUnwindSafe(call)).ok()
}

/// Sends inputs to a worker. It does not keep the worker alive.
pub(crate) struct Worker<I>(mpsc::Sender<Next<I>>, Arc<Doorbell>);

impl<I> Clone for Worker<I> {
    fn clone(&self) -> Self {
        Self(self.0.clone(), Arc::clone(&self.1))
    }
}

impl<I> Worker<I> {
    /// Queues an input without blocking; `false` if the worker has ended.
    pub(crate) fn send(&self, input: I) -> bool {
        self.0
            .send(Next::Input(input))
            .inspect(|()| self.1.ring())
            .is_ok()
    }

    /// While this runs, the inputs of tasks that are ready together share a round.
    pub(crate) async fn gather(&self) {
        self.1.gather().await;
    }
}

/// Owns the store workers of a node. Dropping it stops them without waiting.
pub(crate) struct StoreWorkers {
    clock: Clock,
    outputs: UnboundedSender<Output>,
    running: Vec<Running>,
}

struct Running {
    stop: Box<dyn Fn() + Send + Sync>,
    closed: oneshot::Receiver<()>,
}

impl Drop for Running {
    fn drop(&mut self) {
        (self.stop)();
    }
}

impl StoreWorkers {
    /// An empty set, and the queue of its workers' outputs.
    pub(crate) fn new(clock: Clock) -> (Self, UnboundedReceiver<Output>) {
        let (outputs, receiver) = unbounded_channel();
        let workers = Self {
            clock,
            outputs,
            running: Vec::new(),
        };
        (workers, receiver)
    }

    /// Starts the thread `overlane-{name}` and calls `open` on it. Besides the machine, `open`
    /// returns the state that start-up needs from the store.
    ///
    /// # Errors
    /// The thread cannot be started, or `open` fails or panics.
    pub(crate) async fn spawn<I: Send + 'static, T: Send + 'static>(
        &mut self,
        name: &'static str,
        open: impl FnOnce(Now) -> Result<(BoxMachine<I>, T), NodeError> + Send + 'static,
    ) -> Result<(Worker<I>, T), NodeError> {
        let (sender, inputs) = mpsc::channel();
        let (report_opened, opened) = oneshot::channel();
        let (report_closed, closed) = oneshot::channel();
        let port = ThreadPort {
            clock: self.clock,
            inputs,
            outputs: self.outputs.clone(),
        };
        let thread = thread::Builder::new().name(format!("overlane-{name}"));
        let spawned = thread.spawn(move || {
            match open(port.now()) {
                Ok((machine, loaded)) => {
                    let _ = report_opened.send(Ok(loaded));
                    port.run(name, machine);
                }
                Err(error) => drop(report_opened.send(Err(error))),
            }
            let _ = report_closed.send(());
        });
        let spawned = spawned.map_err(|cause| NodeError::Thread {
            cause: cause.to_string(),
        })?;
        let worker = Worker(
            sender.clone(),
            Arc::new(Doorbell::new(spawned.thread().clone())),
        );
        let stop = Box::new(move || {
            drop(sender.send(Next::Stop));
            spawned.thread().unpark();
        });
        self.running.push(Running { stop, closed });
        Ok((worker, opened.await.unwrap_or(Err(NodeError::Broken))?))
    }

    /// The driver's queue, for a machine that reports during a flush.
    pub(crate) fn outputs(&self) -> UnboundedSender<Output> {
        self.outputs.clone()
    }

    /// Queues an output for the driver on behalf of a worker.
    pub(crate) fn emit(&self, output: Output) {
        let _ = self.outputs.send(output);
    }

    /// Stops every worker, and waits until its queued inputs are committed and its store is closed.
    pub(crate) async fn close(self) {
        for mut worker in self.running {
            (worker.stop)();
            let _ = (&mut worker.closed).await;
        }
    }
}

struct ThreadPort<I> {
    clock: Clock,
    inputs: mpsc::Receiver<Next<I>>,
    outputs: UnboundedSender<Output>,
}

impl<I> ThreadPort<I> {
    fn run(self, name: &str, mut machine: BoxMachine<I>) {
        if catch_panic(|| serve(machine.as_mut(), &self)).is_some() {
            return;
        }
        tracing::error!(worker = name, "a store worker panicked; restart the node");
        // Refuse inputs first, so that the last output covers every input that was accepted.
        drop(self.inputs);
        if let Some(output) = machine.panic_output() {
            let _ = self.outputs.send(output);
        }
    }
}

impl<I> Port<I> for ThreadPort<I> {
    fn now(&self) -> Now {
        self.clock.now()
    }

    fn recv(&self, timeout: Option<Duration>) -> Next<I> {
        let mut since = None;
        loop {
            match (self.inputs.try_recv(), timeout) {
                (Ok(next), _) => return next,
                (Err(TryRecvError::Disconnected), _) => return Next::Stop,
                (Err(TryRecvError::Empty), None) => thread::park(),
                (Err(TryRecvError::Empty), Some(timeout)) => {
                    match timeout.saturating_sub(since.get_or_insert_with(Instant::now).elapsed()) {
                        Duration::ZERO => return Next::Timeout,
                        left => thread::park_timeout(left),
                    }
                }
            }
        }
    }

    fn emit(&self, output: Output) {
        // A worker whose driver is gone still commits its queued inputs.
        let _ = self.outputs.send(output);
    }
}
