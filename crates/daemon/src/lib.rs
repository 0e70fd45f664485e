//! The parts of the Overlane daemon: its local HTTP API and log.
//!
//! Programs use [`api::ServeApi`] and [`logs`] through the `overlane-node` crate, with its `daemon` feature.

pub mod api;
#[doc(hidden)]
pub mod codes;
pub mod logs;

use overlane_runtime::{home, words};
