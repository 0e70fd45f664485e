//! State that a node stores for others: references that outlive a connection, logs, and mail.
//!
//! The crate does no I/O, reads no clock and uses no randomness. Callers pass the time in
//! milliseconds, and exchange frames as bytes.
//!
//! - [`inbox`]: mail that other nodes hold for offline recipients.
//! - [`log`]: sets of sealed envelopes, which their holder numbers and peers reconcile.
//! - [`manifest`]: the list of files in a shared folder.
//! - [`refs`]: references between two nodes, which can be dropped, revoked and resolved.

#[doc(hidden)]
pub mod codes;
pub mod inbox;
pub mod log;
pub mod manifest;
#[cfg(feature = "testkit")]
mod mutants;
pub mod refs;
