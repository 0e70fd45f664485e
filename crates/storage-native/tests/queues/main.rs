//! Tests of the queue store under crashes, failing calls and full disks.

#![allow(
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod log;
mod space;
