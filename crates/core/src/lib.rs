#![doc = include_str!("../README.md")]

// The derives name this crate.
extern crate self as overlane_core;

mod backoff;
#[doc(hidden)]
pub mod catalogue;
#[doc(hidden)]
pub mod codes;
mod defect;
pub mod e2e;
pub mod fault;
pub mod group;
pub mod identity;
pub mod ids;
pub mod lane;
pub mod mail;
pub mod manifest;
#[doc(hidden)]
pub mod ordered;
pub mod overlay;
pub mod receipt;
pub mod replay;
pub mod ring;
pub mod seal;
mod seeded;
#[cfg(feature = "inspect")]
mod serialise;
pub mod signal;
pub mod store;
pub mod transaction;
pub mod tunnel;
pub mod wire;

pub use backoff::Backoff;
#[doc(hidden)]
pub use defect::{ALLOWS_MUTANTS, Defect, check_mutant_request};
#[doc(hidden)]
pub use fault::Codes;
pub use fault::{Coded, Fault};
pub use ids::{Class, Did, NetworkId, StreamKey, TransactionDigest, TxId};
#[doc(hidden)]
pub use seeded::Seeded;

/// The operating system's generator, which a driver passes to the state machines that make secrets.
///
/// Without one, or if it returns `None`, a machine derives its secrets from its seed. Simulations
/// rely on that to be deterministic.
pub type Entropy = fn() -> Option<zeroize::Zeroizing<[u8; 32]>>;
