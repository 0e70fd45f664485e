//! A message that is cancelled or cannot be confirmed must not affect the others.

use overlane_delivery::*;

use crate::node::texts;
use crate::pair::{B, DAY_MS, Pair};

#[test]
fn a_send_as_a_conversation_empties_is_transmitted() {
    let mut pair = Pair::strangers();
    let id = pair.send(["cancelled"])[0];
    let Some(Action::Send { token, .. }) = pair.a.actions.pop() else {
        panic!("the message is not sent")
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
