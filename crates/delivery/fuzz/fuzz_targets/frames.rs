//! Parses frames and ids, and feeds each frame to a node. Frames are separated by the byte 0xfe.

#![no_main]

#[allow(dead_code, reason = "shared with the tests")]
#[path = "../../tests/queues/node.rs"]
mod node;

use bytes::Bytes;
use overlane_core::Did;
use overlane_delivery::wire::Frame;
use overlane_delivery::{MessageId, QueueLimits};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    if let Ok(id) = String::from_utf8_lossy(input).parse::<MessageId>() {
        assert_eq!(id.to_string().parse(), Ok(id));
    }
    let mut node = node::Node::new(Did([2; 20]), QueueLimits::default());
    for bytes in input.split(|&byte| byte == 0xfe) {
        let bytes = Bytes::copy_from_slice(bytes);
        if let Ok(frame) = Frame::decode(&bytes) {
            match Frame::has_annex(&bytes) {
                true => assert!(bytes[1..].starts_with(&frame.encode()[1..])),
                false => assert_eq!(frame.encode(), bytes),
            }
        }
        node.arrive(node::arrival(Did([1; 20]), bytes));
    }
    let taken = node.drain().len() as u64;
    let stats = node.stats();
    assert_eq!((stats.counters.received, stats.queue.messages), (taken, 0));
});
