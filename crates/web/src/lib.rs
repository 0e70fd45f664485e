//! An Overlane node in a browser tab.
//!
//! The crate drives the same sans-I/O state machines as the daemon, over browser transports and IndexedDB. On targets
//! other than wasm32, only the portable parts are compiled.

#[cfg(target_family = "wasm")]
mod link;
