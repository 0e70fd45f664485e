//! Nodes embedded in one process, over real WebRTC.

#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod embedding;
mod fast_path;
mod live;
mod objects;
mod over_webrtc;
mod policy;
#[path = "../daemons/ports.rs"]
mod ports;
mod refs_embed;
mod refs_limits;
mod ring_webrtc;
mod rough_net;
mod stable;
mod support;
mod watched;
