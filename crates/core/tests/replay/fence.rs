//! The answers to challenges, and the fences that they open.

use overlane_core::replay::{ClockReading, Introducer, NextSequences};

use crate::support::*;

#[test]
fn law_only_an_answer_to_this_process_opens_the_fence_of_a_revert() {
    let mut node = Node::new();
    let relay = Introducer::Slot(node.engine.claim_slot(did(8)).unwrap());
    let reading = |next| ClockReading {
        issued_ms: START.wall_ms,
        next_sequences: NextSequences([next; 4]),
    };
    let offer =
        |node: &mut Node, sequence| word(&node.admit(node.item(stream(7), sequence, 1), relay));
    node.engine.restore_clock_reading(did(7), reading(1));
    assert!(!node.engine.wants_clock_reading(did(7)));
    node.engine.fence_links(START.wall_ms);
    assert_eq!(offer(&mut node, 5), "replay/fenced");
    assert!(node.engine.wants_clock_reading(did(7)));
    node.engine.handle_clock_reading(did(7), reading(6));
    assert_eq!(
        [5, 6].map(|sequence| offer(&mut node, sequence)),
        ["replay/fenced", "first"]
    );
}
