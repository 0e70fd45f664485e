//! A message that is cancelled or cannot be confirmed must not affect the others.

use overlane_delivery::*;

use crate::node::texts;
use crate::pair::{A, B, DAY_MS, Pair};

#[test]
fn a_send_as_a_conversation_empties_is_transmitted() {
    let mut pair = Pair::strangers();
    let id = pair.send(["cancelled"])[0];
    let Some(Action::Sign { token, .. }) = pair.a.actions.pop() else {
        panic!("the first message to a stranger is signed")
    };
    let (queues, now) = (&mut pair.a.queues, pair.a.now);
    queues.request(RequestId(u64::MAX), Request::Cancel(id), now);
    queues.handle(Input::Result(B, token, Outcome::Failed("seal/no_key")), now);
    pair.send(["next"]);
    pair.run(60);
    assert_eq!(texts(&pair.b.drain()), ["next"]);
}

#[test]
fn cancelling_an_oversized_message_unblocks_others() {
    let mut pair = Pair::acquainted();
    pair.b.limits.queue_bytes = 100_000;
    pair.b.restart();
    let ids = pair.send([20_000, 90_000, 10, 90_000].map(|size| vec![0; size]));
    pair.run(5);
    assert_eq!(pair.a.status(ids[2]).state, SendState::Queued);
    pair.a.ask(Request::Cancel(ids[1])).unwrap();
    pair.run(60);
    assert_eq!(pair.a.status(ids[2]).state, SendState::Delivered);
    assert_eq!(
        pair.a.status(ids[3]).problem,
        Some("delivery/receiver_full")
    );
}

#[test]
fn a_late_delivery_survives_an_old_cancellation() {
    let mut pair = Pair::acquainted();
    pair.linked = false;
    let ids = pair.send(["late", "cancelled"]);
    pair.a.ask(Request::Cancel(ids[1])).unwrap();
    pair.run(5);
    pair.a.pass(6 * DAY_MS);
    pair.linked = true;
    pair.run(60);
    pair.a.pass(REMEMBERED_MS - DAY_MS);
    assert_eq!(pair.a.status(ids[0]).state, SendState::Delivered);
}

/// Sends two messages to a node without a queue. The first is signed while the clock is `ahead_ms`
/// ahead, and every offer of it fails with `code`.
fn assert_the_second_message_passes(code: &'static str, ahead_ms: u64) {
    let mut pair = Pair::strangers();
    pair.old_node = Some(Vec::new());
    pair.a.now.wall_ms += ahead_ms;
    let ids = pair.send(["first", "second"]);
    pair.step();
    pair.a.now.wall_ms -= ahead_ms;
    for _ in 0..600 {
        pair.a.pass(100);
        for action in std::mem::take(&mut pair.a.actions) {
            let input = match action {
                Action::Offer { token, signed, .. } if signed == "0" => {
                    Some(Input::Result(B, token, Outcome::Failed(code)))
                }
                action => pair.act(A, action),
            };
            if let Some(input) = input {
                pair.a.input(input);
            }
        }
    }
    assert_eq!(pair.a.status(ids[0]).state, SendState::Queued);
    assert_eq!(pair.a.status(ids[1]).state, SendState::Delivered);
}

#[test]
fn mail_fetched_without_a_receipt_blocks_nothing() {
    assert_the_second_message_passes("inbox/removed", 0);
}

#[test]
fn a_signature_from_the_future_does_not_block_later_messages() {
    assert_the_second_message_passes("send/unreachable", DAY_MS);
}
