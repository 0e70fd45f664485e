//! Link configuration and limits.

use std::num::NonZeroU16;
use std::time::Duration;

use overlane_core::lane::QuotaHint;
use overlane_core::lane::bounds::{FIN_DEADLINE_MS, HANDSHAKE_DEADLINE_MS, NODE_QUEUED_MAX_BYTES};

use super::connection::ConnectionConfig;

#[doc(inline)]
pub use overlane_signal::dialling::DIAL_ATTEMPTS;
pub use overlane_signal::{HANDSHAKES_DEFAULT_MAX, PEERS_DEFAULT_MAX, SIGNAL_DEADLINE_MS};

/// The maximum number of sockets, and so file descriptors, that links use by default.
pub const SOCKETS_DEFAULT_MAX: usize = PEERS_DEFAULT_MAX + 2 * HANDSHAKES_DEFAULT_MAX;

/// How long a channel may refuse data while its link makes no progress.
pub const SEND_DEADLINE_MS: u64 = 10_000;

/// The capacity of the node's event queue. Further events wait in their links, bounded by credit.
pub const EVENTS_WAITING_MAX: usize = 256;

/// How long links may take to close gracefully at shutdown before they are cut.
pub const SHUTDOWN_DEADLINE: Duration = Duration::from_millis(FIN_DEADLINE_MS + 1_000);

/// The lowest limit of open files that systems set for a process.
const OPEN_FILES_USUAL_MIN: usize = 256;

const _: () = assert!(
    SOCKETS_DEFAULT_MAX * 2 <= OPEN_FILES_USUAL_MIN,
    "links leave half of the file descriptors to the rest of a node"
);

/// The configuration of a node's links.
#[derive(Debug, Clone)]
pub struct LinkConfig {
    /// The settings of the underlying connections.
    pub connection: ConnectionConfig,
    /// The maximum number of linked peers.
    pub peers_max: usize,
    /// The maximum bytes queued beyond the lanes' reserves, across all links.
    pub queued_max_bytes: usize,
    /// The maximum number of concurrent handshakes in each direction.
    pub handshakes_max: usize,
    /// How long a node may take to answer an offer.
    pub signal_deadline_ms: u64,
    /// How long a link may take to open once its descriptions are exchanged.
    pub handshake_deadline_ms: u64,
    /// How long a channel may refuse data while its link makes no progress.
    pub send_deadline_ms: u64,
    /// How long a closing link may take to deliver what is queued.
    pub fin_deadline_ms: u64,
    /// The number of attempts per dial.
    pub dial_attempts: u32,
    /// The port on which this node accepts offers, if any. It is announced to linked peers.
    pub listens: Option<NonZeroU16>,
    /// The quota that this node applies to each stream. It is announced to direct peers.
    pub quota: QuotaHint,
}

impl Default for LinkConfig {
    fn default() -> Self {
        Self {
            connection: ConnectionConfig::default(),
            peers_max: PEERS_DEFAULT_MAX,
            queued_max_bytes: NODE_QUEUED_MAX_BYTES,
            handshakes_max: HANDSHAKES_DEFAULT_MAX,
            signal_deadline_ms: SIGNAL_DEADLINE_MS,
            handshake_deadline_ms: HANDSHAKE_DEADLINE_MS,
            send_deadline_ms: SEND_DEADLINE_MS,
            fin_deadline_ms: FIN_DEADLINE_MS,
            dial_attempts: DIAL_ATTEMPTS,
            listens: None,
            quota: QuotaHint::default(),
        }
    }
}

impl LinkConfig {
    pub(super) const fn send_deadline(&self) -> Duration {
        Duration::from_millis(self.send_deadline_ms)
    }

    pub(super) const fn signal_deadline(&self) -> Duration {
        Duration::from_millis(self.signal_deadline_ms)
    }

    pub(super) const fn handshake_deadline(&self) -> Duration {
        Duration::from_millis(self.handshake_deadline_ms)
    }
}
