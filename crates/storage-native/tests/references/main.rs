//! Tests of the reference store under crashes and failing calls.
//!
//! Invariant: after an open, the store holds exactly the state before or after a commit, and the
//! state after it if the commit returned.

#![allow(
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod backup;
mod crash;
mod damage;
mod failing;
mod files;
mod kill;
mod node;
mod script;
