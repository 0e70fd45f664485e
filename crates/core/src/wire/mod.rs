//! The wire format: strict deterministic CBOR, frame markers and size limits.

pub mod bounds;
pub mod cbor;
pub mod frame;
pub mod link_frame;
pub(crate) mod word;
