//! The Rust blocks of the README and the manual, which `cargo check` and `cargo clippy` thus compile. Nothing runs them.
//!
//! The build script writes each block to a file that is named after its page, with the block on the page's own lines.
//! A block that declares a function must compile alone. Any other block is an excerpt of an asynchronous function,
//! which has the imports of `context` and the arguments that the build script names.

#![allow(
    unused,
    clippy::all,
    clippy::restriction,
    reason = "a page shows calls, and leaves out what follows from them"
)]

/// The imports that the pages take for granted.
mod context {
    pub(crate) use std::sync::Arc;
    pub(crate) use std::time::Duration;

    pub(crate) use overlane_node::objects::{CallContext, MethodResult};
    pub(crate) use overlane_node::prelude::*;
    pub(crate) use tokio::sync::Mutex;
    pub(crate) use tracing_subscriber::prelude::*;
}

/// What an excerpt may end with: a statement, or the result of a remote method.
trait Ending {}

impl Ending for () {}

impl<T> Ending for context::MethodResult<T> {}

fn end(_: impl Ending) {}

include!(concat!(env!("OUT_DIR"), "/blocks.rs"));
