//! The rounds of the services that block on a store: the queues, mail and groups.
//!
//! A round fires a [`Machine`]'s timers, gives it the waiting inputs until it is full, and commits once. The driver
//! decides where and when to call [`run_round`]. It then drains the machine's outputs, once the commit is durable.

mod carryover;
mod groups;
mod mail;
mod queues;

use overlane_core::store::StoreError;
use overlane_peer::Now;

use crate::Report;
pub use carryover::Carryover;
pub use groups::{GroupInput, GroupMachine};
pub use mail::MailMachine;
pub use queues::{QueueInput, QueueMachine, QueueOutput, QueueRound};

/// A state machine that owns a blocking store. Dropping it closes the store.
pub trait Machine {
    /// Its input from the host and from callers.
    type Input;
    /// Its output for the host and for callers.
    type Output;

    /// Takes an input, which has no output before the next flush.
    fn handle(&mut self, input: Self::Input, now: Now);

    /// Whether it must flush before it takes another input.
    fn is_full(&self) -> bool;

    /// Commits pending writes. `announce` gets the reports that may reach the host during the write, or be dropped.
    fn flush(&mut self, now: Now, announce: &mut dyn FnMut(Report));

    /// Drained after every flush.
    fn poll_output(&mut self) -> Option<Self::Output>;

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

    /// The last report if another method panics. It must not touch the store.
    fn panic_report(&self) -> Option<Report> {
        None
    }
}

/// Runs one round. Each call of `feed` gives the machine one input, or returns `false` to end the round.
pub fn run_round<M: Machine + ?Sized>(
    machine: &mut M,
    clock: impl Fn() -> Now,
    mut feed: impl FnMut(&mut M, Now) -> bool,
    announce: &mut dyn FnMut(Report),
) {
    let now = clock();
    machine.handle_timeout(now);
    while feed(machine, now) && !machine.is_full() {}
    machine.flush(clock(), announce);
}

/// Why a store failed.
#[derive(Debug, Clone)]
pub enum Failure {
    /// The error of the replay store or the queue store.
    Store(StoreError),
    /// Mail, groups and references report only a text.
    Text(String),
}

impl Failure {
    /// A failure with only this text.
    pub fn text(cause: impl ToString) -> Self {
        Self::Text(cause.to_string())
    }

    /// The failure as a text.
    pub fn cause(&self) -> String {
        match self {
            Self::Store(error) => error.to_string(),
            Self::Text(cause) => cause.clone(),
        }
    }

    /// The failure as a store's error.
    pub fn error(&self) -> StoreError {
        match self.clone() {
            Self::Store(error) => error,
            Self::Text(cause) => StoreError::Poisoned { cause },
        }
    }
}
