//! Step-by-step tests of the reference tables: frames that cross in flight, transport faults, and
//! hostile or buggy peers. Also their model checker and wire format, and the fuzz harnesses.

#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod any_bytes;
#[allow(dead_code, unreachable_pub, reason = "shared with the example")]
#[path = "../check/mod.rs"]
mod check;
mod crossing_faults;
mod crossing_objects;
mod crossing_promises;
mod defaults;
mod durable;
#[path = "../../fuzz/harness.rs"]
mod harness;
mod hostile;
mod mesh;
mod models;
mod oracle;
mod split;
mod translation;
mod wire;
