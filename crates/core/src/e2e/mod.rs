//! End-to-end (E2E) sessions: encrypted channels between two nodes, with forward secrecy.
//!
//! Invariants:
//!
//! - **Forward secrecy.** Session keys derive from ephemeral keys on both sides, and are wiped when
//!   the session ends. A session is replaced after [`REKEY_MS`](bounds::REKEY_MS), and never
//!   outlives [`SESSION_LIFE_MS`](bounds::SESSION_LIFE_MS). An account secret that leaks later
//!   reveals no earlier session traffic.
//! - **Authentication.** A session's peer is the account that signed the enclosing messages, and
//!   the handshake must prove that account's static key.
//! - **At most once.** A body is accepted only once in its session.
//! - **Lost sessions end.** A node that does not know a session tells the sender, whose next body
//!   uses a new one.
//!
//! The handshake is Noise IK (`Noise_IK_25519_ChaChaPoly_SHA256`). It carries no payloads, because
//! data in its first message would have no forward secrecy. The static keys are the accounts'
//! sealing keys ([`SealingKey`](crate::seal::SealingKey)).
//!
//! Session messages travel as the bodies of E2E messages, so they are signed, admitted at most
//! once, and use that class's lane. Each side sends in the newest session whose keys the peer has
//! proved that it has, so simultaneous handshakes are harmless.

pub mod bounds;
mod error;
mod frame;
#[macro_use]
mod mutant;
#[doc(hidden)]
pub mod keys;
#[doc(hidden)]
pub mod live;
pub(crate) mod noise;
mod sessions;

#[cfg(test)]
mod tests;

pub use error::{SessionError, SessionRefusal};
pub use frame::{E2E_MARKER, SessionId};
pub use sessions::{SessionAction, SessionCounters, Sessions};
