//! The stores against real servers. `scripts/postgres test` runs these tests.

#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test that cannot go on has failed"
)]

mod certificates;
mod connections;
mod continuity;
mod faults;
mod fencing;
mod functions;
mod models;
mod proxy;
mod records;
mod settings;
mod support;
