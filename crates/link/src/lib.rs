//! Links: authenticated WebRTC connections between two nodes, with four ordered channels each.
//!
//! [`Links`] dials and answers. Each link has a `driver` that runs a session of
//! `overlane_core::lane` over a [`transport::Transport`], such as WebRTC ([`connection`]). The peer
//! is the signer of the session description whose fingerprint DTLS proved.
//!
//! Invariants:
//!
//! - **Proved peer.** A link is reported only after its peer is authenticated.
//! - **One link.** Two nodes keep at most one link between them, and both keep the same one
//!   (`rule`).
//! - **Nothing left.** A link that is down holds no task, driver or socket ([`count::Held`]).

mod admission;
mod claims;
#[doc(hidden)]
pub mod codes;
pub mod config;
pub mod connection;
pub mod count;
mod dial;
mod driver;
mod forwarded;
mod handshake;
pub mod http;
pub mod ice;
mod identify;
#[doc(hidden)]
pub mod keep_alive;
mod links;
mod mtu;
pub mod network;
mod origin;
pub mod ports;
mod probe;
mod queued;
mod relay;
mod segments;
pub mod server;
mod settings;
pub mod signal;
pub mod socket;
mod stun;
mod task_group;
#[cfg(test)]
mod tests;
pub mod transport;
pub mod tried;
mod visits;
mod web;
mod websocket;

use overlane_signal::{error, path};

#[doc(hidden)]
pub use admission::Admission;
#[doc(hidden)]
pub use claims::Carrier;
pub use config::LinkConfig;
pub use error::{DownReason, LinkError};
pub use forwarded::TrustedProxies;
pub use links::{ClockWitness, LinkEvent, LinkHandle, LinkIdentity, LinkStatus, LinkUp, Links};
pub use origin::AllowedOrigins;
pub use overlane_signal::LinkId;
pub use overlane_signal::rule::CROSSING_MS;
#[doc(inline)]
pub use overlane_signal::sdp;
pub use stun::StunMode;
pub use web::{WebConfig, WebSocketMode};
