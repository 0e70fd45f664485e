//! Message encoding and decoding.
//!
//! Invariants: a decoded message encodes to the same bytes. Any input either decodes or is rejected
//! with one of two codes, by checks in a fixed order, in time bounded by its length.

pub(crate) mod cbor;
mod decode;
mod encode;

pub use cbor::CborFault;
pub use decode::{Content, HeaderFault, IdList, Message, Range, Refusal};
pub(crate) use encode::{Encoder, fingerprint_bytes, ids_bytes, skip_bytes};
