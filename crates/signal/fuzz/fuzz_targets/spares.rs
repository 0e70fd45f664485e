//! Any bytes: a message about spares, or a file of saved servers, is refused or encodes to the same bytes.
#![no_main]

use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_signal::spares::{SavedServers, SpareMessage};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    if let Ok(message) = SpareMessage::from_bytes(input) {
        assert_eq!(message.to_bytes(), input);
    }
    if let Ok(saved) = from_slice::<SavedServers>(input) {
        assert_eq!(to_vec(&saved), input);
    }
});
