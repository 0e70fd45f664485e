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
        claims, credential, dialling, error, fallback, handshake, http, listening, path, protocol,
        sdp, spares, transport, url, visit,
    };
}

/// The maximum number of frames awaiting verification. At the limit the driver stops reading link
/// events, so flow control pauses the senders.
pub const VERIFY_OUTSTANDING_MAX: usize = 1_024;

/// A worker takes no further job into a batch that has this many frames. A larger one would hardly be cheaper, and would
/// delay its first result.
pub const VERIFY_BATCH_FRAMES: usize = 128;

/// The maximum number of store jobs that share a flush.
pub const GATHERED_MAX: usize = 512;
