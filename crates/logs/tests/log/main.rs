//! Log tests: storage and answers at a host, catch-up at a follower, and the cost of hostile peers.

#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod any_bytes;
mod durable;
mod evicted;
mod frames;
mod groups;
#[path = "../../fuzz/harness.rs"]
mod harness;
mod hostile;
mod late;
mod mutants;
mod order;
mod recent;
mod shared;
mod support;
mod sync;
mod trim;
