//! Rules and limits shared by every driver of a [`Peer`](crate::Peer): the tokio runtime, the
//! browser node and the simulator. Not part of the stable API.

pub use crate::ring::routing::{LinkOrigin, Reachability, Release, RoutingOptions, Spares};
pub use crate::services::roster::GossipProgress;
pub use overlane_signal::{
    HANDSHAKES_DEFAULT_MAX, LEAVES_MAX, LinkBudget, PEERS_DEFAULT_MAX, QUICK_PAUSE_MS, Redial,
    SIGNAL_DEADLINE_MS, registry, rule,
};

/// The parts of a link that need no I/O.
pub mod link {
    pub use overlane_signal::{
        credential, dialling, error, fallback, handshake, http, listening, path, protocol, sdp,
        spares, transport, url, visit,
    };
}

/// The maximum number of frames awaiting verification. At the limit the driver stops reading link
/// events, so flow control pauses the senders.
pub const VERIFY_OUTSTANDING_MAX: usize = 1_024;

/// The most frames that a worker verifies as one batch.
const VERIFY_BATCH_MAX: usize = 128;

/// How many of the `waiting` jobs one of `workers` workers takes at once. It leaves the others their share.
pub fn verify_batch_size(waiting: usize, workers: usize) -> usize {
    waiting.div_ceil(workers.max(1)).min(VERIFY_BATCH_MAX)
}

/// The maximum number of store jobs that share a flush.
pub const GATHERED_MAX: usize = 512;
