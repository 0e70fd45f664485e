//! Any packets: no panic, no reply larger than its probe, no datagram larger than its input.
#![no_main]

#[allow(dead_code)]
#[path = "../../src/mtu.rs"]
mod mtu;

use mtu::{PathMtu, Received};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let mut path = PathMtu::new(*b"receiver", [0; 8]);
    for packet in input.split(|byte| *byte == b'\n') {
        match path.receive(packet) {
            Some(Received::Reply(reply)) => assert!(reply.len() <= packet.len()),
            Some(Received::Datagram(datagram)) => assert!(datagram.len() < input.len()),
            None => {}
        }
    }
});
