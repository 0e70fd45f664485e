//! Step-by-step tests of the reference tables: frames that cross in flight, transport faults, and
//! hostile or buggy peers.

#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod crossing_faults;
mod crossing_objects;
mod crossing_promises;
mod durable;
mod hostile;
mod mesh;
mod oracle;
mod split;
mod translation;
