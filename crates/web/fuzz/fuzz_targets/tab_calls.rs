//! Any bytes as the record of a shared tab's calls: no panic, and one encoding for each value.
#![no_main]

use overlane_core::wire::cbor::{from_slice, to_vec};

#[path = "../../src/stores/calls/record.rs"]
mod record;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    if let Ok(record) = from_slice::<record::Record>(bytes) {
        assert_eq!(to_vec(&record), bytes);
    }
});
