//! Feeds a node the input as a record's label, and as the fields of a report.

#![no_main]

#[allow(dead_code, reason = "shared with the tests")]
#[path = "../../tests/queues/node.rs"]
mod node;

use bytes::Bytes;
use overlane_core::Did;
use overlane_delivery::wire::{Bundle, Frame, Record};
use overlane_delivery::{NewMessage, QueueLimits, Request, check_headers};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let (mut node, peer) = (
        node::Node::new(Did([2; 20]), QueueLimits::default()),
        Did([1; 20]),
    );
    node.submit(Request::Send(peer, vec![NewMessage::new("x")]));
    let report = [&b"\x83\x01\x18\x28"[..], input].concat();
    node.arrive(node::arrival(peer, report.into()));
    let label = Bytes::from([&b"text\xfe"[..], input].concat());
    let bundle = Bundle {
        epoch: 1,
        from: 0,
        acked: 0,
        delayed: false,
        records: Record::split(0, label, "x".into()).collect(),
    };
    node.arrive(node::arrival(peer, Frame::Bundle(bundle).encode()));
    for message in node.drain() {
        assert_eq!(message.namespace(), "text");
        assert_eq!(check_headers(&message.headers()), Ok(()));
        assert_eq!(message.is_request(), message.timeout_ms.is_some());
    }
    node.pass(3_600_000);
    assert_eq!(node.stats().queue.messages, 0);
});
