//! Any bytes: each format of live messages refuses them, or encodes to the same bytes.
#![no_main]

use overlane_core::e2e::live::{LiveAck, LiveData, LiveFrame, LiveHandshake};
use overlane_core::transaction::Message;
use overlane_core::wire::cbor::{from_slice, to_vec};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    if let Ok(handshake) = LiveHandshake::from_bytes(input) {
        assert_eq!(handshake.to_bytes(), input);
    }
    if let Ok(frame) = LiveFrame::from_body(input) {
        assert_eq!(frame.to_body(), input);
        assert!(LiveFrame::is_claimed_by(&Message::E2e(input)));
    }
    if let Ok(data) = from_slice::<LiveData<'_>>(input) {
        assert_eq!(to_vec(&data), input);
    }
    if let Ok(ack) = from_slice::<LiveAck>(input) {
        assert_eq!(to_vec(&ack), input);
    }
});
