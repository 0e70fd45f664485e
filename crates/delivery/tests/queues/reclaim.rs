//! The room of acknowledged messages whose neighbours stay in the queue.

use overlane_delivery::*;

use crate::pair::{B, Pair};

#[test]
fn law_acknowledged_messages_free_their_room() {
    // A neighbour is parked, waits for a retry, or stays leased.
    for (failures_max, place) in [
        (Some(1), 0),
        (Some(1), 199),
        (Some(9), 77),
        (None, 77),
        (None, 199),
    ] {
        let mut pair = Pair::acquainted();
        pair.b.limits.failures_max = failures_max;
        pair.b.restart();
        let body =
            |number: usize| format!("{number:0200}").repeat(if number == 500 { 350 } else { 1 });
        let ids = pair.send((0..1_000).map(body));
        pair.run(3);
        let stays: Vec<_> = (place..1_000).step_by(200).collect();
        let leased = pair.b.lease(0, &Filter::default(), BATCH_MAX).into_iter();
        let (kept, done): (Vec<_>, Vec<_>) =
            leased.partition(|message| stays.iter().any(|number| ids[*number] == message.id));
        for some in done.chunks(30) {
            assert_eq!(pair.b.settle(some, Disposition::Ack), 0);
        }
        if failures_max.is_some() {
            pair.b.settle(&kept, Disposition::Fail);
        }
        let bytes = pair.b.stats().queue.bytes;
        // Of 300 kB. A page keeps a few acknowledged messages while a consumer is about to finish it.
        assert!(
            bytes < 4_000 && pair.b.stored_bytes() < 5_000,
            "{bytes} at {place}"
        );

        let losses = repair(Box::new(pair.b.store.clone()), B, &|_, _| false, pair.b.now);
        assert_eq!(losses.unwrap().received, Some(0));
        pair.b.restart();
        assert_eq!(pair.b.stats().queue.bytes, bytes);
        assert_eq!(pair.b.settle(&done, Disposition::Ack), done.len());
        pair.b.settle(&kept, Disposition::Retry);
        // A message that has failed comes alone.
        let again: Vec<_> = stays.iter().flat_map(|_| pair.b.drain()).collect();
        let again = again.into_iter().map(|message| (message.id, message.body));
        assert!(
            again.eq(stays
                .iter()
                .map(|number| (ids[*number], bytes::Bytes::from(body(*number)))))
        );
        assert_eq!(pair.b.stats().queue.bytes, 0);
    }
}
