//! Encodings, signatures and sealing, and the pages that describe them.

mod any_bytes;
mod cbor_properties;
mod cbor_vectors;
mod chunks;
mod identity;
mod papers;
mod sealed;
mod signal;
mod transaction;
