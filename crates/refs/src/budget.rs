//! The budgets of unanswered calls.
//!
//! Invariant: a caller's budgets are within the owner's, so an owner accepts every call of a caller that keeps them.

use overlane_core::ordered::OrderedMap;

const MIB: usize = 1024 * 1024;

/// The bytes that each call counts for besides its body. It bounds the number of small calls.
pub const CALL_OVERHEAD_BYTES: usize = 1_024;

/// The most promises that each end of an epoch may have introduced. A stored epoch may have a lower limit. At the limit
/// a call waits, and a peer that exceeds it is refused with `refs/limit_exceeded`.
pub const PROMISES_MAX: u32 = 16_384;

/// The most unanswered calls that a program makes to one object. Calls from handlers may exceed it. Further calls wait,
/// as they do at `UNANSWERED_MAX_BYTES` and `SENT_MAX_BYTES`.
pub const UNANSWERED_MAX: usize = 1_024;

/// The most bytes in those calls.
pub const UNANSWERED_MAX_BYTES: usize = 16 * MIB;

/// The most bytes in a node's unanswered calls to one peer. An owner accepts as many from a peer for one object.
pub const SENT_MAX_BYTES: usize = 48 * MIB;

/// The most bytes in the unanswered calls that an owner accepts from one peer. A further call fails with reason 5.
pub const ACCEPTED_MAX_BYTES: usize = 64 * MIB;

/// The most bytes in the calls to one object that wait in memory to be sent. More fail with `refs/window_full`, or with
/// `refs/queue_full` for a promise or a local object.
pub const UNSENT_MAX_BYTES: usize = 64 * MIB;

const _: () = assert!(UNANSWERED_MAX_BYTES < SENT_MAX_BYTES && SENT_MAX_BYTES < ACCEPTED_MAX_BYTES);
const _: () = assert!(UNANSWERED_MAX < PROMISES_MAX as usize);

/// The bytes that a call with this body counts for. Only a local call can be larger than a frame.
pub(super) fn cost(body: &[u8]) -> usize {
    body.len().min(UNANSWERED_MAX_BYTES) + CALL_OVERHEAD_BYTES
}

/// A number of calls, and their total cost.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Usage {
    pub(super) calls: usize,
    pub(super) bytes: usize,
}

/// The usage of each peer or object that has any.
#[derive(Debug)]
pub(super) struct Usages<K>(OrderedMap<K, Usage>);

impl<K> Default for Usages<K> {
    fn default() -> Self {
        Self(OrderedMap::new())
    }
}

impl<K: Ord> Usages<K> {
    pub(super) fn of(&self, key: K) -> Usage {
        self.0.get(&key).copied().unwrap_or_default()
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn add(&mut self, key: K, cost: usize) {
        let usage = self.0.entry(key).or_default();
        usage.calls += 1;
        usage.bytes += cost;
    }

    pub(super) fn remove(&mut self, key: K, cost: usize) {
        match self.0.get_mut(&key) {
            Some(usage) if usage.calls > 1 => {
                usage.calls -= 1;
                usage.bytes = usage.bytes.saturating_sub(cost);
            }
            _ => drop(self.0.remove(&key)),
        }
    }
}
