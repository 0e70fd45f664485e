//! The invariants of replay protection, tested on the real engine.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test fails by panicking"
)]

mod support;

mod bad_records;
mod bench_records;
mod custody;
mod fence;
mod gaps;
mod group_commit;
mod leases;
mod link_local;
mod model;
mod one_time_clients;
mod payloads;
mod quota;
mod regressions;
mod retirement;
mod slots;
mod window;
