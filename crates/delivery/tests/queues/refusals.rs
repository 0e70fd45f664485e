//! A destination that does not accept the sender.

use overlane_delivery::*;

use crate::node::texts;
use crate::pair::{A, B, Pair};

#[test]
fn law_every_message_of_a_refused_sender_is_rejected() {
    for mut pair in [Pair::strangers(), Pair::acquainted()] {
        let stored = pair.b.stored_bytes();
        (pair.b.refuses, pair.faults) = (true, 20);
        let ids = pair.send((0..300).map(|number| vec![7; 1 + number * 300]));
        pair.run(600);
        for id in ids {
            let status = pair.a.status(id);
            assert_eq!(
                (status.state, status.problem),
                (SendState::Rejected, Some(REFUSED))
            );
        }
        // Only the refusal itself is stored, and the clock with it.
        assert!(pair.b.stored_bytes() <= stored + 80);
        assert_eq!(pair.b.stats().queue.bytes, 0);
        assert_eq!(pair.a.stats().outbox.bytes, 0);
        pair.b.refuses = false;
        pair.send(["later"]);
        pair.run(120);
        assert_eq!(texts(&pair.b.drain()), ["later"]);
    }
}

#[test]
fn a_message_stored_before_a_block_is_delivered() {
    let mut pair = Pair::acquainted();
    pair.linked = false;
    let stored = pair.send(["stored"]);
    pair.run(10);
    pair.fetch(B);
    pair.b.actions.clear();
    pair.b.restart();
    pair.b.refuses = true;
    let refused = pair.send(["refused"]);
    pair.run(10);
    pair.fetch(B);
    pair.run(1);
    pair.fetch(A);
    assert_eq!(pair.a.status(stored[0]).state, SendState::Delivered);
    assert_eq!(pair.a.status(refused[0]).state, SendState::Rejected);
    assert_eq!(texts(&pair.b.drain()), ["stored"]);
}

#[test]
fn law_a_rejected_message_never_arrives_as_mail() {
    let mut pair = Pair::acquainted();
    pair.linked = false;
    let id = pair.send(["rejected"])[0];
    pair.run(5);
    pair.b.refuses = true;
    pair.link(true);
    pair.run(2);
    assert_eq!(pair.a.status(id).state, SendState::Rejected);
    pair.b.refuses = false;
    pair.b.restart();
    assert_eq!(pair.mails[&B].len(), 1);
    pair.fetch(B);
    pair.send(["later"]);
    pair.run(2);
    assert_eq!(texts(&pair.b.drain()), ["later"]);
}
