//! Tests of the replay stores and of the simulated disk below them.

#![allow(
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod admission;
mod crash;
mod damage;
mod disk;
mod failing;
mod files;
mod golden;
mod journal;
mod mutants;
mod platform;
mod relative;
