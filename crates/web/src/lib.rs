//! An Overlane node in a browser tab.
//!
//! The crate drives the same sans-I/O state machines as the daemon, over browser transports and IndexedDB. Its
//! interface is for JavaScript, and the npm package in `clients/javascript` wraps it. On targets other than wasm32 the
//! crate is empty, except for the tests of the parts that need no browser.

#![cfg(any(target_family = "wasm", test))]
#![cfg_attr(not(target_family = "wasm"), allow(dead_code))]

#[cfg(target_family = "wasm")]
mod api;
mod error;
mod identity;
#[cfg(target_family = "wasm")]
mod link;
#[cfg(target_family = "wasm")]
mod node;
#[cfg(target_family = "wasm")]
mod scheduler;
mod stores;

#[cfg(target_family = "wasm")]
pub use api::{
    WebFetch, WebNode, check_options, delete_node, describe_ticket, import_identity, open_node,
};
