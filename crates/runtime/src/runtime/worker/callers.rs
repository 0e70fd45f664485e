//! Connects one of the host's machines to the tasks that wait for its answers.

use overlane_host::Report;
use overlane_host::rounds::{Failure, Machine};
use overlane_peer::Now;

use super::{BoxMachine, Output};

/// The callers of a machine, as seen from its thread.
pub(in crate::runtime) trait Callers<M: Machine> {
    type Input;

    fn submit(&mut self, machine: &mut M, input: Self::Input, now: Now);

    /// Gives an output to its caller, unless it is for the driver.
    fn deliver(&mut self, output: M::Output) -> Option<Report>;

    /// Answers those that still wait for a machine that has failed.
    fn abort(&mut self, _failure: &Failure) {}

    /// Called with each reading of the clock, before the machine gets it.
    fn handle_clock(&mut self, _machine: &mut M, _now: Now) {}
}

pub(in crate::runtime) fn serving<M: Machine + 'static, C: Callers<M> + 'static>(
    callers: C,
    machine: M,
) -> BoxMachine<C::Input> {
    Box::new(Serving { callers, machine })
}

struct Serving<M, C> {
    /// Dropped first, because a thread of theirs may still write to the machine's store.
    callers: C,
    machine: M,
}

impl<M: Machine, C: Callers<M>> Machine for Serving<M, C> {
    type Input = C::Input;
    type Output = Output;

    fn handle(&mut self, input: C::Input, now: Now) {
        self.callers.submit(&mut self.machine, input, now);
    }

    fn is_full(&self) -> bool {
        self.machine.is_full()
    }

    fn flush(&mut self, now: Now, announce: &mut dyn FnMut(Report)) {
        self.callers.handle_clock(&mut self.machine, now);
        self.machine.flush(now, announce);
    }

    fn poll_output(&mut self) -> Option<Output> {
        loop {
            if let Some(report) = self.callers.deliver(self.machine.poll_output()?) {
                return Some(Output::Report(report));
            }
        }
    }

    fn poll_timeout(&self) -> Option<u64> {
        self.machine.poll_timeout()
    }

    fn handle_timeout(&mut self, now: Now) {
        self.callers.handle_clock(&mut self.machine, now);
        self.machine.handle_timeout(now);
    }

    fn failure(&self) -> Option<Failure> {
        self.machine.failure()
    }

    fn maintain(&mut self) -> Result<bool, Failure> {
        // After a failure, as after a close, only the callers still need the outputs.
        self.machine
            .maintain()
            .inspect_err(|_| while self.poll_output().is_some() {})
    }

    fn abort(&mut self, failure: &Failure) {
        self.callers.abort(failure);
    }

    fn close(&mut self) {
        self.machine.close();
        while self.poll_output().is_some() {}
    }

    fn panic_report(&self) -> Option<Report> {
        self.machine.panic_report()
    }
}
