//! Any bytes: a frame of an object session is within its limits, and is read only from its canonical encoding.
#![no_main]

#[allow(dead_code)]
#[path = "../../src/api/bridge/frame.rs"]
mod frame;

use frame::{Frame, KINDS, SLOTS_MAX};
use overlane_core::wire::cbor::{Writer, from_slice};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    if let Ok(frame) = from_slice::<Frame<'_>>(input) {
        assert!(frame.slots.len() <= SLOTS_MAX);
        let (name, _) = KINDS.iter().find(|(_, kind)| *kind == frame.kind).unwrap();
        let mut writer = Writer::new();
        writer.array(6).text(name).uint(frame.id).uint(frame.target);
        writer.bytes(frame.body).list(&frame.slots);
        assert_eq!(writer.boolean(frame.is_nested).as_bytes(), input);
    }
});
