//! Link signalling without I/O: offers and answers, session descriptions, the link registry and
//! redialling. Native links, browser links and the simulator all build on it.

pub mod address;
mod budget;
#[doc(hidden)]
pub mod claims;
#[doc(hidden)]
pub mod codes;
pub mod credential;
#[doc(hidden)]
pub mod dialling;
pub mod error;
pub mod fallback;
pub mod handshake;
pub mod http;
mod link_id;
pub mod listening;
pub mod path;
pub mod protocol;
mod reason;
mod redial;
pub mod registry;
pub mod rule;
pub mod sdp;
#[doc(hidden)]
pub mod spares;
pub mod transport;
pub mod url;
pub mod visit;

pub use budget::{HANDSHAKES_DEFAULT_MAX, LEAVES_MAX, LinkBudget, PEERS_DEFAULT_MAX};
pub use link_id::LinkId;
pub use redial::{QUICK_PAUSE_MS, Redial};

/// How long a node may take to answer an offer.
pub const SIGNAL_DEADLINE_MS: u64 = 10_000;
