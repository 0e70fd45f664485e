//! What the outbox says about a batch and about a backlog.

use overlane_delivery::*;

use crate::pair::Pair;

fn with_small_queue() -> Pair {
    let mut pair = Pair::acquainted();
    pair.b.limits.queue_bytes = 64 << 10;
    pair.b.restart();
    pair.link(true);
    pair
}

#[test]
fn law_a_batch_is_delivered_only_if_all_of_it_is() {
    for large in 0..4 {
        let mut pair = with_small_queue();
        let ids =
            pair.send((0..3).map(|index| "x".repeat(if index == large { 100_000 } else { 1 })));
        let summary =
            |pair: &mut Pair| pair.a.statuses(Request::Summary(ids.clone())).unwrap()[0].state;
        assert_eq!(summary(&mut pair), SendState::Queued);
        pair.run(20);
        let expected = if large < 3 {
            SendState::Rejected
        } else {
            SendState::Delivered
        };
        assert_eq!(summary(&mut pair), expected);
    }
}

#[test]
fn a_backlog_is_stalled_only_while_a_linked_destination_takes_nothing() {
    let mut pair = with_small_queue();
    let is_stalled = |pair: &mut Pair| pair.a.stats().destinations[0].stalled_ms >= 60_000;
    pair.send(vec!["x".repeat(10_000); 20]);
    pair.run(65);
    assert!(is_stalled(&mut pair));
    pair.b.drain();
    pair.run(50);
    assert!(!is_stalled(&mut pair));
    pair.link(false);
    pair.run(65);
    assert!(!is_stalled(&mut pair));
}
