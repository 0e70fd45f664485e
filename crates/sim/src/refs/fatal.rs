//! Calls that end their owner's process each time that they run.

use overlane_peer::refs::STRIKES_MAX;

use super::{Event, Phase, Shared, World};
use crate::fault_schedule::FaultEvent;
use crate::names::Fault;

impl World<'_> {
    /// Makes one of the next `calls` calls fatal, if the scenario has crashes and no such call yet.
    pub(super) fn maybe_make_fatal(&mut self, calls: u64) {
        if self.checks.references.fatal.is_none()
            && self.config.faults.has(Fault::Crash)
            && self.permille(50)
        {
            self.checks.references.fatal =
                Some(self.counts.references.calls + self.between(1, calls));
        }
    }

    /// Ends the process if this call is fatal. Like any fault, it does so only while faults last.
    pub(super) fn ends_process(&mut self, node: usize, call: &[u8]) -> bool {
        if self.phase != Phase::Faults
            || self
                .checks
                .references
                .fatal
                .is_none_or(|number| number.to_be_bytes() != call)
        {
            return false;
        }
        if let Err((law, details)) = self.checks.references.ran_fatal(node) {
            self.record_violation(law, details);
        }
        self.trace.note(self.now_ms, &[b"fatal call"], || {
            format!("a call ends node {node}")
        });
        let incarnation = self.incarnation(node);
        self.after(0, Event::Fault(FaultEvent::PowerCut(incarnation)));
        true
    }

    pub(super) fn trace_failed_calls(&mut self, node: usize) -> Option<()> {
        let now = self.now_at(node);
        self.running(node)?
            .host
            .peer()
            .references()?
            .fatal_calls(now)
            .first()?
            .failed_ms?;
        self.trace.note(self.now_ms, &[b"failed call"], || {
            format!("node {node} has failed a call after crashes")
        });
        Some(())
    }

    /// The services reject nothing, so the owner has failed this call because of its crashes.
    pub(super) fn check_failed_call(&mut self, of: Shared, number: u64) {
        let restarts = self.checks.references.restarts_since(of.node, number);
        if restarts < usize::from(STRIKES_MAX) + 2 {
            self.record_violation(
                "only repeated crashes fail a call",
                format!("call {number} failed after {restarts} restarts"),
            );
        }
    }
}
