//! Tests of the log store: its index, crashes and recovery.

#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod crash;
mod index;
mod recovery;
mod write_ahead;
