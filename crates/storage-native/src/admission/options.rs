//! The settings of receivers and senders.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use overlane_core::NetworkId;
use overlane_core::replay::{Now, QuotaLimits};
use overlane_core::transaction::PROOF_TTL_DEFAULT_MS;

use crate::vfs::{RealVfs, Vfs};

/// The default [capacity](Options::capacity). With the default lifetime, it allows 70 new senders a second for ever.
pub const CAPACITY_DEFAULT: usize = 65_536;

/// The highest [capacity](Options::capacity).
pub const CAPACITY_MAX: usize = 1_000_000;

const NO_QUOTA: QuotaLimits = QuotaLimits {
    messages_per_s: u64::MAX,
    burst_messages: u64::MAX,
    bytes_per_s: u64::MAX,
    burst_bytes: u64::MAX,
};

/// Settings for a [`Receiver`](super::Receiver) or a [`Sender`](super::Sender). They may change between starts.
#[derive(Clone)]
#[must_use]
pub struct Options {
    pub(super) network: NetworkId,
    pub(super) capacity: usize,
    pub(super) quota: QuotaLimits,
    pub(super) ttl_ms: u64,
    pub(super) vfs: Arc<dyn Vfs>,
    clock: Arc<dyn Fn() -> Now + Send + Sync>,
}

impl Default for Options {
    fn default() -> Self {
        let started = Instant::now();
        Self {
            network: NetworkId(1),
            capacity: CAPACITY_DEFAULT,
            quota: NO_QUOTA,
            ttl_ms: PROOF_TTL_DEFAULT_MS,
            vfs: Arc::new(RealVfs),
            clock: Arc::new(move || Now {
                wall_ms: UNIX_EPOCH.elapsed().map_or(0, millis),
                steady_ms: millis(started.elapsed()),
            }),
        }
    }
}

impl Options {
    /// The network, on which both sides must agree. The default is 1.
    pub fn network(self, network: NetworkId) -> Self {
        Self { network, ..self }
    }

    /// How many senders a receiver serves at once, clamped between 1 and [`CAPACITY_MAX`]. Each takes about 2 kB of
    /// memory, and counts until five minutes after its requests expire. Further ones get `replay/stream_share_full`.
    /// A new folder preallocates 32 MiB at the default, and in proportion otherwise.
    ///
    /// The receiver also caches up to twice as many delegations, at 1 to 3 kB each.
    pub fn capacity(self, senders: usize) -> Self {
        Self {
            capacity: senders.clamp(1, CAPACITY_MAX),
            ..self
        }
    }

    /// A receiver's rate limit for each sender. By default there is none, as on a node's direct links.
    pub fn quota(self, quota: QuotaLimits) -> Self {
        Self { quota, ..self }
    }

    /// How long a sender's requests stay valid. The default is 10 minutes, and signing fails above 100.
    pub fn lifetime(self, lifetime: Duration) -> Self {
        Self {
            ttl_ms: millis(lifetime),
            ..self
        }
    }

    /// Replaces the system's clocks, for tests.
    pub fn clock(self, clock: impl Fn() -> Now + Send + Sync + 'static) -> Self {
        Self {
            clock: Arc::new(clock),
            ..self
        }
    }

    /// Replaces the file system, for tests.
    pub fn file_system(self, vfs: Arc<dyn Vfs>) -> Self {
        Self { vfs, ..self }
    }

    pub(super) fn now(&self) -> Now {
        (self.clock)()
    }
}

impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options")
            .field("network", &self.network)
            .field("capacity", &self.capacity)
            .field("quota", &self.quota)
            .field("ttl_ms", &self.ttl_ms)
            .finish_non_exhaustive()
    }
}

fn millis(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}
