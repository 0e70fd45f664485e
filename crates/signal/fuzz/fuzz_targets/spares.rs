//! Any bytes: a message about spares, or a file of saved servers or last paths, is refused or encodes to the same bytes.
#![no_main]

use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_signal::dialling::LastPaths;
use overlane_signal::spares::{SavedServers, SpareMessage};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    if let Ok(message) = SpareMessage::from_bytes(input) {
        assert_eq!(message.to_bytes(), input);
    }
    if let Ok(saved) = from_slice::<SavedServers>(input) {
        assert_eq!(to_vec(&saved), input);
    }
    if let Ok(paths) = from_slice::<LastPaths>(input) {
        assert_eq!(to_vec(&paths), input);
    }
});
