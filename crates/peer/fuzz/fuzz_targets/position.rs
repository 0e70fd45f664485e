//! Any bytes: a position notice is refused, or encodes to the same bytes.
#![no_main]

#[path = "../../src/positions/notice.rs"]
mod notice;

use overlane_core::wire::cbor::{from_slice, to_vec};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    if let Ok(notice) = from_slice::<notice::PositionNotice>(input) {
        assert_eq!(to_vec(&notice), input);
    }
});
