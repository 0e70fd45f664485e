#![doc = include_str!("../README.md")]

pub mod rows;

#[cfg(target_family = "wasm")]
mod idb;
#[cfg(target_family = "wasm")]
pub mod inspect;
#[cfg(target_family = "wasm")]
mod lock;
#[cfg(target_family = "wasm")]
mod platform;
#[cfg(target_family = "wasm")]
mod runtime;
#[cfg(target_family = "wasm")]
mod store;
#[cfg(target_family = "wasm")]
mod table;

#[cfg(target_family = "wasm")]
pub use runtime::{Replay, SEAL_AFTER_MS, now};
#[cfg(target_family = "wasm")]
pub use store::{Cleared, WebConfig, WebStore, WebSummary};
#[cfg(target_family = "wasm")]
pub use table::{WebTable, delete};

/// The default record capacity. It covers all replay protection limits together, so a node reaches
/// those limits first.
pub const RECORDS_MAX: u64 = 32_768;

/// The default number of frames kept before a batch folds them into the rows.
pub const FRAMES_MAX: u64 = 256;

/// The default total size of frames kept before a batch folds them into the rows.
pub const FRAME_BYTES_MAX: usize = 4 * 1024 * 1024;

/// How long opening waits for another page to release the store. A reloaded page may ask for the
/// lock before the browser has released the old page's.
pub const LOCK_WAIT_MS: u32 = 2_000;
