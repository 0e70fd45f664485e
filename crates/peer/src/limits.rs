//! The limits that an operator can configure.

use overlane_core::lane::bounds::NODE_QUEUED_MAX_BYTES;
use overlane_core::lane::chunks::CHUNKS_MAX_BYTES;

use crate::{DISPATCH_QUEUE_MAX_BYTES, LINKS_DEFAULT_MAX, PENDING_SENDS_MAX_BYTES};

/// A node's configurable limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// The maximum number of simultaneous links.
    pub links_max: usize,
    /// The memory budget for sends that are not queued on a link yet.
    pub sends_max_bytes: u64,
    /// The memory budget per class for admitted messages that have not been read.
    pub dispatch_max_bytes: u64,
    /// The memory budget for reassembling large messages.
    pub chunks_max_bytes: u64,
    /// The memory budget for the send queues of all links, beyond each lane's reserve.
    pub queued_max_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            links_max: LINKS_DEFAULT_MAX,
            sends_max_bytes: PENDING_SENDS_MAX_BYTES,
            dispatch_max_bytes: DISPATCH_QUEUE_MAX_BYTES,
            chunks_max_bytes: CHUNKS_MAX_BYTES,
            queued_max_bytes: NODE_QUEUED_MAX_BYTES,
        }
    }
}

impl crate::Peer {
    /// Admits up to [`PIPELINE_MAX`](crate::PIPELINE_MAX) more transactions of a class ahead of the receive queue, so
    /// that a slow disk commits large batches. A crash loses those that are not stored yet. It takes effect once the
    /// driver passes on the queue's [allowance](Self::handle_queue_allowance).
    pub fn use_pipeline(&mut self) {
        self.inbound.has_pipeline = true;
    }

    /// Lowers the capacity of the replay table, so that a small simulation can fill it.
    #[doc(hidden)]
    pub fn limit_streams(&mut self, streams: usize) {
        self.engine.limit_streams(streams);
    }
}
