//! Headers, live and by mail.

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
    assert_eq!(
        (got.body.len(), pair.a.status(id).state),
        (100_000, SendState::Delivered)
    );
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
fn a_strangers_first_mails_have_their_headers() {
    let mut pair = Pair::strangers();
    pair.linked = false;
    let ids = ["one", "two"].map(|body| {
        let id = send(&mut pair, traced(body));
        pair.run(2);
        id
    });
    assert_eq!(pair.mails[&B].len(), 2);
    pair.fetch(B);
    pair.run(1);
    pair.fetch(A);
    let got = pair.b.drain();
    assert_eq!(texts(&got), ["one", "two"]);
    assert!(
        got.iter()
            .all(|message| message.headers() == traced("").headers)
    );
    assert_eq!(
        ids.map(|id| pair.a.status(id).state),
        [SendState::Delivered; 2]
    );
}
