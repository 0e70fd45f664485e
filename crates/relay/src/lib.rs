#![doc = include_str!("../README.md")]

#[doc(hidden)]
pub mod codes;
pub mod inbox;
pub mod refs;

pub use overlane_core::manifest;
pub use overlane_logs as log;
