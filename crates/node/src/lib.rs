//! An Overlane node, as a library to embed: links over WebRTC, signalling, and the runtime
//! that drives a peer.

#[cfg(feature = "daemon")]
pub use overlane_daemon::{api, logs};
pub use overlane_link as link;
pub use overlane_peer::{self as peer, policy};
pub use overlane_runtime::*;
#[cfg(feature = "sim")]
pub use overlane_sim as sim;

/// For tests of applications: many nodes of the production code on a virtual clock, network and disk, each with an
/// application of yours ([`Application`](testkit::Application)), under faults that a seed draws.
#[cfg(feature = "sim")]
pub mod testkit {
    pub use crate::sim::{Application, ConfigError, Faults, Outbox, Report, Sim, SimConfig};
}
