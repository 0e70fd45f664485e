//! The parts of the Overlane daemon: its home folder, local HTTP API and log.
//!
//! Programs use them through the `overlane-node` crate, with its `daemon` feature.

pub mod api;
pub mod home;
pub mod logs;
mod words;
