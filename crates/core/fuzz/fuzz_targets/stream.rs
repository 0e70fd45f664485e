//! Any bytes: each format of byte streams refuses them, or encodes to the same bytes.
#![no_main]

use overlane_core::e2e::stream::{Packet, StreamFrame};
use overlane_core::transaction::Message;
use overlane_core::wire::cbor::{from_slice, to_vec};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    if let Ok(frame) = StreamFrame::from_body(input) {
        assert_eq!(frame.to_body(), input);
        assert!(StreamFrame::is_claimed_by(&Message::E2e(input)));
    }
    if let Ok(packet) = from_slice::<Packet<'_>>(input) {
        assert_eq!(to_vec(&packet), input);
    }
    let packet = Packet {
        seen: 0,
        acked: 0,
        held_ms: 0,
        wants_ack: false,
        position: 0,
        parts: input,
    };
    if let Ok(parts) = packet.read_parts() {
        assert_eq!(Vec::from_iter(parts.iter().flat_map(to_vec)), input);
    }
});
