//! A shared page returns any bytes as they were given as proofs, and a damaged one causes no panic.

#![no_main]

#[allow(dead_code, reason = "shared with the tests")]
#[path = "../../tests/queues/node.rs"]
mod node;

use std::sync::Arc;

use bytes::Bytes;
use overlane_core::Did;
use overlane_delivery::{Input, QueueLimits, repair};

/// The head of a shared page's row, up to its version.
const PAGE_HEAD: &[u8] = b"\x82\x03";

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let mut node = node::Node::new(Did([2; 20]), QueueLimits::default());
    for number in 1..3 {
        let mut single = node::arrival(Did([1; 20]), "body".into());
        single.namespace = "text".into();
        single.source.carrier = node::carrier(number);
        single.source.proofs = Bytes::copy_from_slice(input);
        node.queues
            .handle(Input::Arrival(Box::new(single)), node.now);
    }
    node.flush();
    let mut image = node.backup();
    let messages = node.drain();
    assert_eq!(messages.len(), 2);
    assert!(
        messages
            .iter()
            .all(|message| message.source.proofs == input)
    );

    // The row ends with the delegations and their positions, which the end of the input then changes.
    let pages = image.rows.values_mut();
    for page in pages.filter(|row| row.starts_with(PAGE_HEAD)) {
        for (byte, change) in page.iter_mut().rev().zip(input.iter().rev()) {
            *byte ^= change;
        }
    }
    // A repair reads every page.
    let store = node::Memory(Arc::new(image.into()));
    let _ = repair(Box::new(store), Did([2; 20]), &|_, _| false, node.now);
});
