//! An outbox and a receive queue that share a small disk.

use overlane_delivery::*;

use crate::pair::{A, B, Pair};

/// Two nodes without a link or holders, each with room for a megabyte.
fn cramped() -> Pair {
    let mut pair = Pair::acquainted();
    (pair.linked, pair.holds) = (false, false);
    for did in [A, B] {
        pair.node(did).store.0.lock().unwrap().volume_bytes = Some(1_000_000);
        pair.node(did).restart();
    }
    pair
}

#[test]
fn law_two_backlogs_leave_each_other_room_to_arrive() {
    for restarts in [false, true] {
        let mut pair = cramped();
        for (from, to) in [(A, B), (B, A)] {
            let send = |bytes| Request::Send(to, vec![NewMessage::new(vec![0; bytes])]);
            let node = pair.node(from);
            node.ask(send(300_000)).unwrap();
            if restarts {
                node.restart();
            }
            while node.ask(send(50_000)).is_ok() {}
            assert!(node.stats().disk_full && node.stats().outbox.messages > 5);
        }
        pair.link(true);
        for did in [A, B].repeat(15) {
            pair.run(1);
            pair.node(did).drain();
        }
        assert_eq!(
            [A, B].map(|did| pair.node(did).stats().outbox.messages),
            [0, 0]
        );
    }
}

#[test]
fn statistics_between_rounds_follow_the_free_space() {
    let mut pair = cramped();
    for (volume_bytes, is_full) in [(1_000_000, false), (0, true), (1_000_000, false)] {
        pair.a.store.0.lock().unwrap().volume_bytes = Some(volume_bytes);
        assert_eq!(pair.a.queues.read_stats().unwrap().disk_full, is_full);
    }
}

#[test]
fn an_expired_body_is_evicted_for_an_incoming_message() {
    let mut pair = cramped();
    let mut message = NewMessage::new(vec![0; 200_000]);
    message.ttl_ms = 1_000;
    pair.b.ask(Request::Send(A, vec![message])).unwrap();
    pair.run(2);
    assert!(pair.b.stats().expired_bytes > 200_000);
    pair.send([vec![0; 850_000]]);
    pair.link(true);
    pair.run(10);
    assert_eq!(pair.b.drain().len(), 1);
}

#[test]
fn a_repeated_batch_reports_each_state_if_there_is_no_room_to_resend() {
    let mut pair = cramped();
    pair.holder = A;
    let batch = [1_000, TTL_DEFAULT_MS].map(|ttl_ms| {
        let mut message = NewMessage::new("reading");
        (message.ttl_ms, message.key) = (ttl_ms, Some(ttl_ms.to_string()));
        message
    });
    let send = |pair: &mut Pair, volume_bytes| {
        pair.a.store.0.lock().unwrap().volume_bytes = Some(volume_bytes);
        pair.a.restart();
        let statuses = pair.a.statuses(Request::Send(B, batch.to_vec())).unwrap();
        Vec::from_iter(
            statuses
                .iter()
                .map(|status| (status.state, status.duplicate)),
        )
    };
    send(&mut pair, 1_000_000);
    pair.run(2);
    let pending = (SendState::Queued, true);
    assert_eq!(send(&mut pair, 0), [(SendState::Expired, true), pending]);
    assert_eq!(
        send(&mut pair, 1_000_000),
        [(SendState::Queued, false), pending]
    );
}
