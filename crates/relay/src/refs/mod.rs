//! References: the drop, ack, revoke and resolve protocol between two nodes.
//!
//! A reference is a capability for an object or a promise on another node. It survives reconnects,
//! either end can release it without a round trip, and its owner can revoke it.
//!
//! - [`wire`]: frames and operations, and their canonical encoding.
//! - [`table`]: a node's reference state, which changes one transaction at a time.
//! - [`limits`]: per-link limits.
//! - [`store`]: commits each step before releasing its outputs.
//!
//! The on-disk store and the transport are in other crates.

mod error;
pub mod limits;
pub mod store;
pub mod table;
pub mod wire;

pub use error::{LinkError, Malformed, SendError};
pub use limits::Limits;
