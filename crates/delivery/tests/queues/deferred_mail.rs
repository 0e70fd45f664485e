//! Mail that the receive queue cannot store yet.

use std::mem::take;

use overlane_delivery::MailRequest::{Defer, Fetch, Leave};
use overlane_delivery::*;

use crate::node::texts;
use crate::pair::{B, Pair};

const HOUR_MS: u64 = 3_600_000;

/// One mail for each body. The first lives for an hour, the second for two, and so on.
fn mailed(bodies: &[&str]) -> (Pair, Vec<Arrival>) {
    let mut pair = Pair::strangers();
    pair.link(false);
    for (hours, body) in (1..).zip(bodies) {
        let mut message = NewMessage::new(body.as_bytes().to_vec());
        message.ttl_ms = hours * HOUR_MS;
        pair.a.statuses(Request::Send(B, vec![message])).unwrap();
        pair.run(5);
    }
    let mails = pair.mails.remove(&B).unwrap();
    assert_eq!(mails.len(), bodies.len());
    (pair, mails)
}

fn offer(pair: &mut Pair, mail: &Arrival) -> Vec<MailRequest> {
    let mut mail = mail.clone();
    mail.source.received_ms = pair.b.now.wall_ms;
    pair.b.arrive(mail);
    take(&mut pair.b.mail_requests)
}

fn fetch(mail: &Arrival) -> MailRequest {
    Fetch(mail.source.carrier.digest)
}

#[test]
fn law_early_mail_is_requested_when_its_gap_closes() {
    let (mut pair, mails) = mailed(&["one", "two", "three"]);
    for mail in [&mails[2], &mails[1]] {
        assert_eq!(offer(&mut pair, mail), [Defer(mail.ticket)]);
    }
    assert_eq!(
        offer(&mut pair, &mails[0]),
        [fetch(&mails[1]), fetch(&mails[2])]
    );
    for mail in &mails {
        assert_eq!(offer(&mut pair, mail), []);
    }
    assert_eq!(texts(&pair.b.drain()), ["one", "two", "three"]);
    assert_eq!(pair.b.stats().unplaced_mail_senders, []);
}

#[test]
fn law_early_mail_is_requested_when_its_gap_expires() {
    let (mut pair, mails) = mailed(&["one", "two"]);
    offer(&mut pair, &mails[1]);
    pair.b.pass(HOUR_MS);
    assert_eq!(pair.b.mail_requests, []);
    pair.b.pass(HOUR_MS / 10);
    assert_eq!(take(&mut pair.b.mail_requests), [fetch(&mails[1])]);
    assert_eq!(offer(&mut pair, &mails[1]), []);
    assert_eq!(texts(&pair.b.drain()), ["two"]);
}

#[test]
fn law_mail_for_a_full_queue_is_requested_as_room_appears() {
    let body = "x".repeat(20_000);
    let (mut pair, mails) = mailed(&[&body, &body, &body]);
    pair.b.limits.queue_bytes = 40_000;
    pair.b.restart();
    assert_eq!(offer(&mut pair, &mails[0]), []);
    for mail in &mails[1..] {
        assert_eq!(offer(&mut pair, mail), [Defer(mail.ticket)]);
    }
    pair.b.pass(60_000);
    assert_eq!(pair.b.mail_requests, []);
    assert_eq!(pair.b.drain().len(), 1);
    assert_eq!(take(&mut pair.b.mail_requests), [fetch(&mails[1])]);
    assert_eq!(offer(&mut pair, &mails[1]), [fetch(&mails[2])]);
}

#[test]
fn law_a_failed_store_leaves_mail_with_its_holders() {
    let (mut pair, mails) = mailed(&["one", "two"]);
    pair.b.store.0.lock().unwrap().full = true;
    for mail in &mails {
        assert_eq!(offer(&mut pair, mail), [Leave(mail.ticket)]);
    }
}

#[test]
fn mail_beyond_the_limit_stays_with_its_holders_untracked() {
    let (mut pair, mut mails) = mailed(&["one", "two"]);
    let mut early = mails.remove(1);
    for number in 0..=8_192 {
        early.source.carrier = crate::node::carrier(number);
        pair.b
            .queues
            .handle(Input::Arrival(Box::new(early.clone())), pair.b.now);
    }
    pair.b.flush();
    assert_eq!(
        pair.b.mail_requests[8_191..],
        [Defer(early.ticket), Leave(early.ticket)]
    );
}
