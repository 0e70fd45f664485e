//! Any bytes: a leaf message is refused, or encodes to the same bytes.
#![no_main]

use overlane_core::ring::{LeafMessage, RenewalMessage, RoutingMessage};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    if let Ok(message) = LeafMessage::from_bytes(input) {
        assert_eq!(message.to_bytes(), input);
    }
    if let Ok(message) = RenewalMessage::from_bytes(input) {
        assert_eq!(message.to_bytes(), input);
    }
    if let Ok(message) = RoutingMessage::from_bytes(input) {
        assert_eq!(message.to_bytes(), input);
    }
});
