//! Any bytes: a notice of revocations or a mark's restrictions are refused, or encode to the same bytes.
#![no_main]

#[path = "../../src/notice.rs"]
mod notice;

use overlane_core::wire::cbor::{from_slice, to_vec};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    if let Ok(notice) = from_slice::<notice::Notice>(input) {
        assert_eq!(to_vec(&notice), input);
    }
    if let Ok(restrictions) = from_slice::<notice::Restrictions>(input) {
        assert_eq!(to_vec(&restrictions), input);
    }
});
