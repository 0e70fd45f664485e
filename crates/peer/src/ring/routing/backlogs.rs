//! Tells a request that waits behind this node's own relayed data from one whose route has failed.
//!
//! Another route would not shorten the queue of a slow line. It would reorder the stream, which is then sent again.
//!
//! Invariant: a timeout leaves the route alone only while data may still be queued and the destination is heard from.

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;
use overlane_core::ring::bounds::REQUEST_MS;

use crate::Now;
use crate::ring::RingState;

/// Relayed data is assumed to drain at this rate, which is one transfer's share of a slow line.
const DRAIN_BYTES_PER_MS: u64 = 8;

/// A shorter backlog does not explain a timeout.
const BACKLOG_MIN_MS: u64 = 1_000;

/// A backlog ends this long after the last message at the latest.
const BACKLOG_MAX_MS: u64 = 20_000;

/// A destination that has been silent for this long makes no progress.
const SILENT_MS: u64 = 2 * REQUEST_MS;

/// The most destinations with a backlog. For others, every timeout counts.
const BACKLOGS_MAX: usize = 1_024;

#[derive(Debug, Default)]
pub(super) struct Backlogs(OrderedMap<Did, Backlog>);

#[derive(Debug, Default)]
struct Backlog {
    drained_ms: u64,
    /// From when the destination counts as silent.
    silent_ms: u64,
}

impl Backlogs {
    pub(super) fn note_sent(&mut self, destination: Did, bytes: u64, now: Now) {
        if self.0.len() < BACKLOGS_MAX || self.0.contains_key(&destination) {
            let backlog = self.0.entry(destination).or_default();
            let left_ms = backlog.drained_ms.saturating_sub(now.steady_ms);
            let takes_ms = left_ms.saturating_add(bytes / DRAIN_BYTES_PER_MS);
            backlog.drained_ms = now.steady_ms.saturating_add(takes_ms.min(BACKLOG_MAX_MS));
        }
    }

    /// Whether a transfer to `destination` is under way that can delay a request beyond its timeout.
    pub(super) fn is_draining(&self, destination: Did, now: Now) -> bool {
        self.0.get(&destination).is_some_and(|backlog| {
            backlog.drained_ms.saturating_sub(now.steady_ms) >= BACKLOG_MIN_MS
                && now.steady_ms < backlog.silent_ms
        })
    }

    pub(super) fn expire(&mut self, now: Now) {
        self.0
            .retain(|_, backlog| backlog.drained_ms > now.steady_ms);
    }
}

impl RingState {
    /// A message of `origin` was admitted.
    pub(crate) fn routing_heard_from(&mut self, origin: Did, now: Now) {
        if let Some(backlog) = self.routing.backlogs.0.get_mut(&origin) {
            backlog.silent_ms = now.steady_ms.saturating_add(SILENT_MS);
        }
    }
}
