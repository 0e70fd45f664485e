//! Any bytes: a message of the ring or of a leaf is refused, or encodes to the same bytes.
#![no_main]

use overlane_core::ring::{LeafMessage, RenewalMessage, RingMessage, RoutingMessage};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let body = [b"OvRg", input].concat();
    if let Ok(message) = RingMessage::from_body(&body) {
        assert_eq!(message.to_body(), body);
    }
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
