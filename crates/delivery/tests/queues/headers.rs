//! Headers, with destinations of this release and of older ones.

use bytes::Bytes;
use overlane_core::Coded;
use overlane_delivery::*;

use crate::node::texts;
use crate::pair::{A, B, Pair};

fn traced(body: impl Into<Bytes>) -> NewMessage {
    let mut message = NewMessage::new(body);
    message.headers = [("Trace".to_owned(), "00-é".to_owned())].into();
    message
}

fn send(pair: &mut Pair, message: NewMessage) -> MessageId {
    pair.a.statuses(Request::Send(B, vec![message])).unwrap()[0].id
}

/// The state, and whether the headers are dropped or in doubt.
fn fate(pair: &mut Pair, id: MessageId) -> (SendState, bool, bool) {
    let status = pair.a.status(id);
    (
        status.state,
        status.headers_dropped,
        status.headers_in_doubt,
    )
}

const INTACT: (SendState, bool, bool) = (SendState::Delivered, false, false);
const DROPPED: (SendState, bool, bool) = (SendState::Delivered, true, false);

#[test]
fn headers_arrive_on_first_contact() {
    let mut pair = Pair::strangers();
    let mut message = traced(vec![7; 100_000]);
    message.file_name = Some("a.bin".to_owned());
    let id = send(&mut pair, message);
    pair.run(2);
    pair.b.restart();
    let got = pair.b.drain().remove(0);
    assert_eq!((got.namespace(), got.file_name()), ("text", Some("a.bin")));
    assert_eq!(got.header("trace").as_deref(), Some("00-é"));
    assert_eq!((got.body.len(), fate(&mut pair, id)), (100_000, INTACT));
}

#[test]
fn bad_headers_are_refused_and_the_largest_fit_in_a_mail() {
    let mut pair = Pair::acquainted();
    let long = "v".repeat(HEADERS_MAX_BYTES - 8);
    let bad: [&[(&str, &str)]; 5] = [
        &[("", "v")],
        &[("a b", "v")],
        &[("a", "1\r\nb: 2")],
        &[("a", "1"), ("A", "2")],
        &[("a", &long)],
    ];
    for headers in bad {
        let mut message = NewMessage::new("x");
        message.headers = headers
            .iter()
            .map(|it| (it.0.into(), it.1.into()))
            .collect();
        let refused = pair.a.statuses(Request::Send(B, vec![message]));
        assert_eq!(refused.unwrap_err().code(), "delivery/bad_header");
    }
    pair.link(false);
    let mut message = NewMessage::new(vec![1; PART_BYTES]);
    (message.namespace, message.file_name) = ("n".repeat(64), Some("f".repeat(255)));
    message.headers = [("a".to_owned(), long[1..].to_owned())].into();
    send(&mut pair, message.clone());
    pair.run(5);
    pair.fetch(B);
    assert_eq!(pair.b.drain()[0].headers(), message.headers);
}

#[test]
fn an_idempotency_key_covers_the_headers_and_a_retry_keeps_them() {
    let mut pair = Pair::acquainted();
    (pair.linked, pair.holds) = (false, false);
    let mut message = traced("x");
    (message.key, message.ttl_ms) = (Some("k".to_owned()), 5_000);
    let id = send(&mut pair, message.clone());
    message.headers.clear();
    let reused = pair.a.statuses(Request::Send(B, vec![message]));
    assert_eq!(reused.unwrap_err().code(), "delivery/key_reused");
    pair.run(6);
    pair.link(true);
    pair.a.statuses(Request::Retry(id)).unwrap();
    pair.run(2);
    assert_eq!(pair.b.drain()[0].headers(), traced("").headers);
}

#[test]
fn law_a_stranger_gets_mailed_headers_or_a_drop_is_reported() {
    for lost in [None, Some(0), Some(2)] {
        let mut pair = Pair::strangers();
        pair.linked = false;
        let ids = ["one", "two"].map(|body| {
            let id = send(&mut pair, traced(body));
            pair.run(2);
            assert_eq!(fate(&mut pair, id), (SendState::Held, false, true));
            id
        });
        // Each message has a twin ahead of it.
        let mails = pair.mails.get_mut(&B).unwrap();
        assert_eq!(mails.len(), 4);
        if let Some(index) = lost {
            mails.remove(index);
            // Up to 0.4.0, a sender does not mark the copy without headers.
            pair.b.hints.clear();
        }
        pair.fetch(B);
        pair.a.restart();
        pair.b.restart();
        pair.run(6);
        pair.fetch(A);
        let got = pair.b.drain();
        assert_eq!(texts(&got), ["one", "two"]);
        for (index, id) in ids.into_iter().enumerate() {
            let dropped = lost == Some(index * 2);
            assert_eq!(got[index].headers().is_empty(), dropped, "{lost:?}");
            assert_eq!(fate(&mut pair, id), if dropped { DROPPED } else { INTACT });
        }
    }
}

#[test]
fn an_early_receipt_does_not_mark_headers_dropped() {
    for answers in [true, false] {
        let mut pair = Pair::strangers();
        pair.linked = false;
        let id = send(&mut pair, traced("one"));
        pair.run(2);
        let carrier = pair.signed[0].source.carrier;
        if answers {
            pair.fetch(B);
            pair.b.actions.clear();
            pair.linked = true;
        }
        pair.a.input(Input::Confirmed(B, carrier));
        assert_eq!(fate(&mut pair, id), (SendState::Held, false, true));
        pair.run(4);
        assert_eq!(fate(&mut pair, id), if answers { INTACT } else { DROPPED });
    }
}

#[test]
fn a_node_without_a_queue_gets_the_body() {
    let mut pair = Pair::strangers();
    pair.old_node = Some(Vec::new());
    let ids = [traced("one"), NewMessage::new("two")].map(|it| send(&mut pair, it));
    pair.run(4);
    assert_eq!(pair.old_node.as_deref().unwrap(), ["one", "two"]);
    assert_eq!(ids.map(|id| fate(&mut pair, id)), [DROPPED, INTACT]);

    pair.linked = false;
    send(&mut pair, traced("three"));
    pair.run(2);
    assert!(
        pair.mails[&B]
            .iter()
            .map(|it| &it.body[..])
            .eq([&b"three"[..]])
    );
}

#[test]
fn a_node_without_headers_gets_only_readable_frames() {
    for mut pair in [Pair::strangers(), Pair::acquainted_with_older()] {
        pair.b.unreadable = Some(0);
        let ids = [traced("one"), NewMessage::new("two")].map(|it| send(&mut pair, it));
        pair.run(2);
        assert_eq!(texts(&pair.b.drain()), ["one", "two"]);
        assert_eq!(ids.map(|id| fate(&mut pair, id)), [DROPPED, INTACT]);

        pair.link(false);
        pair.a.restart();
        let id = send(&mut pair, traced("three"));
        pair.run(5);
        assert_eq!(fate(&mut pair, id), (SendState::Held, true, false));
        pair.fetch(B);
        assert_eq!(texts(&pair.b.drain()), ["three"]);
        assert_eq!(pair.b.unreadable, Some(0));
    }
}

#[test]
fn a_node_without_headers_gets_the_body_of_its_first_mail() {
    for mut pair in [Pair::strangers(), Pair::acquainted_with_older()] {
        (pair.linked, pair.b.unreadable) = (false, Some(0));
        let id = send(&mut pair, traced("one"));
        pair.run(5);
        pair.fetch(B);
        pair.run(1);
        pair.fetch(A);
        assert_eq!(texts(&pair.b.drain()), ["one"]);
        assert_eq!(fate(&mut pair, id), DROPPED);
    }
}

#[test]
fn the_sender_notices_an_upgrade_and_a_downgrade() {
    let mut pair = Pair::acquainted();
    for older in [true, false, true] {
        pair.b.unreadable = older.then_some(0);
        let id = send(&mut pair, traced("x"));
        pair.run(4);
        assert_eq!(pair.b.drain()[0].headers().is_empty(), older);
        assert_eq!(fate(&mut pair, id), if older { DROPPED } else { INTACT });
    }
}
