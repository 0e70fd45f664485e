//! The budget for single transactions between admission and the receive queue.
//!
//! Each waits for up to two commits of the replay store and two of the queue, so a slow disk needs thousands in flight
//! to fill its batches. They wait for no application, and are therefore limited by their memory alone.
//!
//! Invariant (**share**): a lane gets bytes only if it then holds no more than was free. A lane that gets none still
//! has its dispatch slots.

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;
use overlane_core::replay::QUOTA_RECORDS;
use overlane_core::wire::bounds::DATA_MAX_BYTES;

/// The most memory of one class's pipeline.
const PIPELINE_MAX_BYTES: u64 = 8 << 20;

/// The pipeline gets at most this fraction of the operator's budget for dispatch.
const BUDGET_FRACTION: u64 = 8;

/// The memory of a transaction beyond its data: its proofs, and its entries in the tables on the way.
const OVERHEAD_BYTES: u64 = 2 << 10;

/// A service does not say which message it releases, so each counts as the largest.
const SERVICE_COST_BYTES: u64 = cost(DATA_MAX_BYTES as u64);

/// The most transactions of one class that are on their way to the receive queue without a dispatch slot.
pub const PIPELINE_MAX: usize = (PIPELINE_MAX_BYTES / OVERHEAD_BYTES) as usize;

const _: () = assert!(
    PIPELINE_MAX < QUOTA_RECORDS,
    "the engine judges a full pipeline at one instant, so no bucket of its origins refills meanwhile"
);

const fn cost(data_bytes: u64) -> u64 {
    data_bytes.saturating_add(OVERHEAD_BYTES)
}

#[derive(Debug)]
pub(super) struct Pipeline {
    max_bytes: u64,
    bytes: u64,
    transactions: usize,
    lanes: OrderedMap<Did, Lane>,
}

#[derive(Debug, Default)]
struct Lane {
    bytes: u64,
    /// Sealed messages that turned out to be for a service, which has not released them.
    with_services: usize,
}

impl Default for Pipeline {
    fn default() -> Self {
        Self {
            max_bytes: PIPELINE_MAX_BYTES,
            bytes: 0,
            transactions: 0,
            lanes: OrderedMap::new(),
        }
    }
}

impl Pipeline {
    pub(super) fn limit(&mut self, dispatch_max_bytes: u64) {
        self.max_bytes = PIPELINE_MAX_BYTES.min(dispatch_max_bytes / BUDGET_FRACTION);
    }

    pub(super) fn transactions(&self) -> usize {
        self.transactions
    }

    pub(super) fn holds(&self, peer: Did) -> bool {
        self.lanes.contains_key(&peer)
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes + OVERHEAD_BYTES >= self.max_bytes
    }

    pub(super) fn bytes_of(&self, peer: Did) -> u64 {
        self.lanes.get(&peer).map_or(0, |lane| lane.bytes)
    }

    /// Whether a lane that holds `own_bytes` gets room for one more transaction.
    pub(super) fn has_room(&self, own_bytes: u64, data_bytes: u64) -> bool {
        data_bytes <= DATA_MAX_BYTES as u64
            && self.bytes + own_bytes + cost(data_bytes) <= self.max_bytes
    }

    pub(super) fn enter(&mut self, peer: Did, data_bytes: u64) {
        self.lanes.entry(peer).or_default().bytes += cost(data_bytes);
        self.bytes += cost(data_bytes);
        self.transactions += 1;
    }

    pub(super) fn leave(&mut self, peer: Did, data_bytes: u64) {
        let Some(lane) = self.lanes.get_mut(&peer) else {
            return;
        };
        let freed_bytes = cost(data_bytes).min(lane.bytes);
        lane.bytes -= freed_bytes;
        self.bytes -= freed_bytes;
        self.transactions = self.transactions.saturating_sub(1);
        if lane.bytes == 0 {
            self.lanes.remove(&peer);
        }
    }

    /// A service has taken over one of the lane's transactions.
    pub(super) fn pass_to_service(&mut self, peer: Did, data_bytes: u64) {
        if let Some(lane) = self.lanes.get_mut(&peer) {
            let added_bytes = SERVICE_COST_BYTES.saturating_sub(cost(data_bytes));
            lane.with_services += 1;
            lane.bytes += added_bytes;
            self.bytes += added_bytes;
        }
    }

    /// A service has released a message of the lane. Returns `false` if they all hold dispatch slots instead.
    pub(super) fn leave_service(&mut self, peer: Did) -> bool {
        let Some(lane) = self
            .lanes
            .get_mut(&peer)
            .filter(|lane| lane.with_services > 0)
        else {
            return false;
        };
        lane.with_services -= 1;
        self.leave(peer, DATA_MAX_BYTES as u64);
        true
    }
}
