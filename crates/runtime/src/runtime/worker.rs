//! The store worker: runs a [`Machine`] and its blocking store on a thread of its own.
//!
//! A worker waits for an input or for the machine's timer, and runs a round. Inputs that arrive
//! during a commit therefore share the next one.
//!
//! The queues are unbounded. Each producer bounds its own inputs: the peer by dispatch slots and
//! commits in flight, API callers by a semaphore.

mod callers;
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
use overlane_host::rounds::{Machine, run_round};
use overlane_peer::Now;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;

use super::clock::Clock;
use super::recovery::{Opened, Outage};
use crate::error::NodeError;
pub(super) use callers::{Callers, serving};
use doorbell::Doorbell;

/// A worker's report to the driver.
#[derive(Debug)]
pub(crate) enum Output {
    Report(Report),
    /// A store of the home was closed after a failure.
    Outage(Outage),
    /// It is open again.
    Reopened(Opened),
}

impl Output {
    /// Whether the receive queue has stored messages, which waiting consumers get at the same time.
    pub(super) fn has_stored_messages(&self) -> bool {
        let is_stored = |action: &Action| matches!(action, Action::Stored { .. });
        matches!(self, Self::Report(Report::QueueRound(round)) if round.actions.iter().any(is_stored))
    }
}

/// A machine over any store.
pub(crate) type BoxMachine<I> = Box<dyn Machine<Input = I, Output = Output>>;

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
pub(super) fn serve<I>(machine: &mut dyn Machine<Input = I, Output = Output>, port: &impl Port<I>) {
    loop {
        let until =
            |due_ms: u64| Duration::from_millis(due_ms.saturating_sub(port.now().steady_ms));
        let mut first = Some(port.recv(machine.poll_timeout().map(until)));
        let mut stop = false;
        run_round(
            machine,
            || port.now(),
            |machine, now| {
                match first
                    .take()
                    .unwrap_or_else(|| port.recv(Some(Duration::ZERO)))
                {
                    Next::Input(input) => machine.handle(input, now),
                    Next::Timeout => return false,
                    Next::Stop => stop = true,
                }
                !stop
            },
            &mut |report| port.emit(Output::Report(report)),
        );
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
        if let Some(report) = machine.panic_report() {
            let _ = self.outputs.send(Output::Report(report));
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
