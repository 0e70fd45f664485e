//! Set reconciliation against honest peers, hostile peers and recorded vectors.

#![allow(
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod adversary;
mod common;
mod exchange;
mod plan;
mod real_data;
mod storage;
mod vectors;
