//! Any bytes: a row about repeated calls or an address is refused, or encodes to the same bytes.
#![no_main]

#[path = "../../src/records.rs"]
mod records;

use overlane_core::wire::cbor::{Decode, Encode, from_slice, to_vec};

fn check<'a, Row: Decode<'a> + Encode>(input: &'a [u8]) {
    if let Ok(row) = from_slice::<Row>(input) {
        assert_eq!(to_vec(&row), input);
    }
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    check::<records::RepeatRow>(input);
    check::<records::FatalCalls>(input);
    check::<records::AddressRow>(input);
});
