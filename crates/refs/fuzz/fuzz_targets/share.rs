//! Any bytes: a call to a shared file, or a block of one, is read only from the bytes that it writes.
#![no_main]

#[allow(dead_code)]
#[path = "../../src"]
mod refs {
    pub mod block;
    pub mod files;
}

use overlane_core::wire::cbor::{from_slice, to_vec};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    if let Ok(wanted) = from_slice::<refs::files::Wanted>(input) {
        assert_eq!(to_vec(&wanted), input);
    }
    if let Some(data) = refs::block::Block::read(input).and_then(|block| block.to_data()) {
        assert_eq!(data.message().body(), input);
    }
});
