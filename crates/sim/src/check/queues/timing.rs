//! The invariants that concern time: messages expire when they should, and flows keep moving.
//!
//! A node cannot tell a clock step of up to an hour from downtime, so a message may expire that much early over a
//! restart. So it may after any forward step of a clock that has been behind since the first start, if that is
//! reported.

use std::collections::BTreeMap;

use overlane_delivery::TTL_DEFAULT_MS;

use super::Sent;

pub(crate) const EXPIRY: &str = "expiry follows real time";
pub(crate) const STALL: &str = "no flow stands still";

/// How long a flow may go without progress while nothing is wrong.
pub(crate) const STALL_MS: u64 = 10_000;

/// How long after its time to live a running sender may still report a message as pending.
const EXPIRY_DELAY_MS: u64 = 2_000;

/// A node cannot tell a step of its clock of up to this size from the time that it was stopped.
pub(crate) const DOWNTIME_TRUSTED_MS: u64 = 3_600_000;

/// Monotonic clocks run fast or slow by less than one part in this many.
const DRIFT_ONE_IN: u64 = 4_000;

impl Sent {
    fn lifetime_ms(&self) -> u64 {
        self.ttl_ms.unwrap_or(TTL_DEFAULT_MS)
    }

    /// Describes an expiry at the true time `true_ms`, if that is too early even after a further step
    /// of `undated_ms`.
    pub(super) fn early_expiry(&self, true_ms: u64, undated_ms: u64) -> Option<String> {
        let (age_ms, ttl_ms) = (true_ms - self.submitted_ms, self.lifetime_ms());
        let unknowable_ms = if self.restarted {
            self.stepped_ms + undated_ms
        } else {
            0
        };
        (age_ms + age_ms / DRIFT_ONE_IN + 1 + unknowable_ms < ttl_ms)
            .then(|| format!("it expired after {age_ms} of {ttl_ms} ms"))
    }

    /// Whether it should have expired, given that its sender has worked since `since_ms`, and has read the
    /// confirmations from its last absence until `returning_ms`.
    pub(crate) fn is_overdue(&self, since_ms: u64, returning_ms: u64, now_ms: u64) -> bool {
        let ttl_ms = self.lifetime_ms();
        let due_ms = since_ms.max(self.accepted_ms) + ttl_ms + ttl_ms / DRIFT_ONE_IN;
        self.is_pending() && now_ms > due_ms.max(returning_ms) + EXPIRY_DELAY_MS
    }
}

/// A sender and a destination.
pub(crate) type Flow = (usize, usize);

/// When each flow that must move last did.
#[derive(Debug, Default)]
pub(crate) struct Flows(BTreeMap<Flow, u64>);

impl Flows {
    /// Watches exactly these flows from now on, and returns those that stand still.
    pub(crate) fn watch(&mut self, flows: impl Iterator<Item = Flow>, now_ms: u64) -> Vec<String> {
        let since = |flow: Flow| (flow, self.0.get(&flow).copied().unwrap_or(now_ms));
        self.0 = flows.map(since).collect();
        let still = self
            .0
            .iter()
            .filter(|(_, at_ms)| now_ms - **at_ms > STALL_MS);
        let still: Vec<_> = still.map(|(&flow, _)| flow).collect();
        let texts = still
            .into_iter()
            .filter_map(|flow| self.moved(flow, now_ms));
        texts.collect()
    }

    /// A flow made progress. Describes the pause before that, if it was too long.
    pub(super) fn moved(&mut self, (from, to): Flow, now_ms: u64) -> Option<String> {
        let pause_ms = now_ms - std::mem::replace(self.0.get_mut(&(from, to))?, now_ms);
        (pause_ms > STALL_MS)
            .then(|| format!("nothing moved from node {from} to node {to} for {pause_ms} ms"))
    }
}
