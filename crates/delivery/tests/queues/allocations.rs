//! Bounds the allocations of both queues, from a send to its consumer's ack.

use bytes::Bytes;

use crate::pair::Pair;

#[test]
fn the_allocations_of_a_message_are_bounded() {
    // The counts include the test's own store and network.
    for (messages, body_bytes, count_max, bytes_max) in [
        (1, 100, 250, 30_000),
        (2_000, 100, 1, 4_000),
        (60, 16_384, 75, 180_000),
    ] {
        let (mut pair, body) = (Pair::acquainted(), Bytes::from(vec![0; body_bytes]));
        let used = allocation_counter::measure(|| {
            pair.send(vec![body; messages]);
            pair.run(1);
            assert_eq!(pair.b.drain().len(), messages);
        });
        let [count, bytes] =
            [used.count_total, used.bytes_total].map(|total| total / messages as u64);
        assert!(
            count <= count_max && bytes <= bytes_max,
            "{messages} of {body_bytes} B: {count} allocations and {bytes} B each"
        );
    }
}
