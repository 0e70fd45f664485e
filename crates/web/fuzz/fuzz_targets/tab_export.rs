//! Any bytes as the plaintext of a tab's exported identity: no panic, and one encoding for each value.
#![no_main]

use overlane_core::wire::cbor::{from_slice, to_vec};

#[path = "../../src/identity/export.rs"]
mod export;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    if let Ok(export) = from_slice::<export::Export<'_>>(bytes) {
        assert_eq!(to_vec(&export), bytes);
    }
});
