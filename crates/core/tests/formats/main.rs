//! Encodings, signatures and sealing, and the pages that describe them.

#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod any_bytes;
mod cbor_properties;
mod cbor_vectors;
mod chunks;
mod codes;
mod identity;
mod papers;
mod records;
mod sealed;
mod signal;
mod transaction;
