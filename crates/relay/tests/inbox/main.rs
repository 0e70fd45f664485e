//! Inbox tests, with a chain of holders, senders, and an owner that returns.

#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod chain;
mod endless;
mod holding;
mod support;
