//! Any bytes: a presence note is refused, or encodes to the same bytes.
#![no_main]

#[path = "../../src/live/rooms/note.rs"]
mod note;

use overlane_core::wire::cbor::{from_slice, to_vec};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    if let Ok(note) = from_slice::<note::Note>(input) {
        assert_eq!(to_vec(&note), input);
    }
});
