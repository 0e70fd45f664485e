//! A destination that returns after its holders have dropped some of its mail.

use overlane_delivery::*;

use crate::node::texts;
use crate::pair::{A, B, DAY_MS, Pair};

const HOUR_MS: u64 = 3_600_000;

/// The sender writes `first`, and a note 16 hours later. Holders keep each mail for a day.
fn written(first: Vec<u8>, ttl_ms: u64) -> (Pair, [MessageId; 2]) {
    let mut pair = Pair::strangers();
    pair.link(false);
    let mut message = NewMessage::new(first);
    message.ttl_ms = ttl_ms;
    let first = pair.a.statuses(Request::Send(B, vec![message])).unwrap()[0].id;
    pair.run(10);
    pass(&mut pair, 16 * HOUR_MS);
    let note = pair.send(["note"])[0];
    pair.run(10);
    assert_eq!(pair.a.status(note).state, SendState::Held);
    (pair, [first, note])
}

fn pass(pair: &mut Pair, ms: u64) {
    pair.a.pass(ms);
    pair.b.pass(ms);
}

/// Fetches all mail but the first, which it returns.
fn fetch_rest(pair: &mut Pair) -> Arrival {
    let mails = pair.mails.get_mut(&B).unwrap();
    for mail in &mut *mails {
        mail.source.received_ms = pair.b.now.wall_ms;
    }
    let first = mails.remove(0);
    pair.fetch(B);
    first
}

#[test]
fn law_each_message_expires_alone() {
    // A holder whose clock is ahead drops the first mail a minute early.
    for wait_ms in [8 * HOUR_MS - 60_000, 20 * HOUR_MS] {
        for bytes in [5, 2 * PART_BYTES + 5] {
            let (mut pair, ids) = written(vec![7; bytes], DAY_MS);
            pass(&mut pair, wait_ms);
            let late = fetch_rest(&mut pair);
            assert_eq!(texts(&pair.b.drain()), ["note"]);
            let stats = pair.b.stats();
            assert_eq!(stats.skipped[0].from, A);
            assert_eq!(
                (stats.counters.unplaced_mails, stats.counters.invalid_frames),
                (0, 0)
            );

            pair.b.arrive(late);
            pair.link(true);
            pair.run(5);
            assert_eq!(
                ids.map(|id| pair.a.status(id).state),
                [SendState::ExpiredUnconfirmed, SendState::Delivered]
            );
            assert_eq!(pair.a.stats().rollback_witnesses, []);
            assert!(pair.b.drain().is_empty());
        }
    }
}

#[test]
fn law_a_missing_message_is_awaited_while_it_lives() {
    let (mut pair, _) = written(b"first".to_vec(), DAY_MS);
    pass(&mut pair, 7 * HOUR_MS);
    fetch_rest(&mut pair);
    assert!(pair.b.drain().is_empty());
    pair.link(true);
    pair.run(5);
    assert_eq!(texts(&pair.b.drain()), ["first", "note"]);
}

#[test]
fn later_mail_renews_a_message_that_outlives_its_own() {
    let (mut pair, _) = written(b"first".to_vec(), TTL_MAX_MS);
    pair.b.pass(20 * HOUR_MS);
    fetch_rest(&mut pair);
    assert_eq!(texts(&pair.b.drain()), ["first", "note"]);
    assert_eq!(pair.b.stats().unplaced_mail_senders, []);
}
