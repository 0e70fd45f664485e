//! `Peer` and its store machines on test networks, without I/O.

#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod group_laws;
mod lifecycle_laws;
mod mail_laws;
mod mesh;
mod peer_groups;
mod peer_laws;
mod peer_refs;
mod prepared_bundles;
mod refs_laws;
mod ring_laws;
