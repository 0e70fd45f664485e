//! The encodings and errors of the types that `record!` and `numbered!` declare.

use bytes::Bytes;
use overlane_core::wire::cbor::{
    CborError, CborReason, Decode, Encode, Reader, from_shared, from_slice, numbered, record,
    to_sized_vec, to_vec,
};
use std::fmt::Debug;

const VERSION: u8 = 1;
const KIND: u64 = 7;

numbered! {
    enum Level: u8 else "level" {
        Low = 0,
        High = 2,
    }
}

record! {
    #[derive(Debug, PartialEq)]
    struct Span: flat {
        from: u8,
        to: u8,
    }
}

record! {
    #[derive(Debug, PartialEq)]
    struct Row<'a>: [VERSION else "row version"] {
        level: Level,
        span: Span [flat],
        name: &'a str [max 2 else "name"],
        items: Vec<u16> [max 2, check(|items| !items.is_empty()) else "items"],
        body: Option<Vec<u8>> [max 1],
        is_saved: bool [skip],
    }
    check(|row| row.span.from <= row.span.to) else "span" at 1
}

record! {
    #[derive(Debug, PartialEq)]
    struct Serial(u64);
}

record! {
    #[derive(Debug, PartialEq)]
    struct Stored(Serial): [VERSION] else "stored";
}

record! {
    #[derive(Debug, PartialEq)]
    struct Grown else "grown" {
        body: Bytes,
    } later {
        first: Option<u8>,
        second: Option<u8>,
    }
}

record! {
    #[derive(Debug, PartialEq)]
    enum Message: [VERSION] else "message" {
        Ping = 0,
        Pair(u8, Box<Span> [flat Span]) = 3,
        Named { serial: Serial } = 1,
    }
}

record! {
    #[derive(Debug, PartialEq)]
    enum Counted: [else "counted"] {
        One(u8) = 0,
        Empty = 1,
    }
}

record! {
    #[derive(Debug, PartialEq)]
    enum Nested: [KIND, [..]] else "nested" {
        One(u8) = 0,
        Empty = 1,
    }
}

const ROW: [u8; 11] = [0x87, 1, 2, 3, 4, 0x61, b'a', 0x81, 5, 0x41, 6];

#[track_caller]
fn assert_encoding<'a, T: Encode + Decode<'a> + Debug + PartialEq>(value: T, bytes: &'a [u8]) {
    assert_eq!(to_vec(&value), bytes);
    assert_eq!(from_slice(bytes), Ok(value));
}

fn refusal<'a, T: Decode<'a> + Debug>(bytes: &'a [u8]) -> CborError {
    from_slice::<T>(bytes).unwrap_err()
}

fn length(wanted: usize, found: usize) -> CborError {
    let reason = CborReason::Length { wanted, found };
    CborError { at: 0, reason }
}

fn over_bound(at: usize, bound: usize, found: usize) -> CborError {
    let reason = CborReason::OverBound { bound, found };
    CborError { at, reason }
}

#[test]
fn golden_structs_are_their_constants_and_fields() {
    let row = Row {
        level: Level::High,
        span: Span { from: 3, to: 4 },
        name: "a",
        items: vec![5],
        body: Some(vec![6]),
        is_saved: false,
    };
    assert_encoding(row, &ROW);
    assert_encoding(Serial(9), &[9]);
    assert_encoding(Stored(Serial(9)), &[0x82, 1, 9]);
}

#[test]
fn golden_variants_are_their_constants_tag_and_fields() {
    assert_encoding(Message::Ping, &[0x82, 1, 0]);
    let span = Box::new(Span { from: 5, to: 6 });
    assert_encoding(Message::Pair(4, span), &[0x85, 1, 3, 4, 5, 6]);
    assert_encoding(Message::Named { serial: Serial(9) }, &[0x83, 1, 1, 9]);
    assert_encoding(Counted::One(9), &[0x82, 0, 9]);
    assert_encoding(Nested::Empty, &[0x82, 7, 0x81, 1]);
}

#[test]
fn a_head_decides_the_error_for_a_wrong_length_constant_or_tag() {
    assert_eq!(refusal::<Row>(&[0x81, 1]), length(7, 1));
    let newer = [&[0x87, 2], &ROW[2..]].concat();
    assert_eq!(refusal::<Row>(&newer), Reader::invalid(0, "row version"));
    for bytes in [&[0x81, 1][..], &[0x82, 2, 9]] {
        assert_eq!(refusal::<Stored>(bytes), Reader::invalid(0, "stored"));
    }
    for bytes in [&[0x82, 2, 0][..], &[0x82, 1, 2], &[0x83, 1, 0, 0]] {
        assert_eq!(refusal::<Message>(bytes), Reader::invalid(0, "message"));
    }
    assert_eq!(refusal::<Counted>(&[0x81, 0]), length(2, 1));
    assert_eq!(
        refusal::<Counted>(&[0x81, 2]),
        Reader::invalid(0, "counted")
    );
    assert_eq!(refusal::<Nested>(&[0x81, 7]), length(2, 1));
    for bytes in [[0x82, 8, 0x81, 1], [0x82, 7, 0x81, 0]] {
        assert_eq!(refusal::<Nested>(&bytes), Reader::invalid(0, "nested"));
    }
}

#[test]
fn each_rule_refuses_at_its_field() {
    let refused = |replaced: std::ops::Range<usize>, item: &[u8]| {
        refusal::<Row>(&[&ROW[..replaced.start], item, &ROW[replaced.end..]].concat())
    };
    assert_eq!(refused(2..3, &[1]), Reader::invalid(2, "level"));
    assert_eq!(refused(3..4, &[5]), Reader::invalid(1, "span"));
    assert_eq!(refused(5..7, b"\x63abc"), Reader::invalid(5, "name"));
    assert_eq!(refused(7..9, &[0x80]), Reader::invalid(7, "items"));
    assert_eq!(refused(7..9, &[0x83, 1, 2, 3]), over_bound(7, 2, 3));
    assert_eq!(refused(9..11, &[0x42, 1, 2]), over_bound(9, 1, 2));
}

#[test]
fn later_fields_are_written_only_if_one_is_present() {
    let grown = |second| Grown {
        body: Bytes::new(),
        first: None,
        second,
    };
    assert_encoding(grown(None), &[0x81, 0x40]);
    assert_encoding(grown(Some(9)), &[0x83, 0x40, 0xf6, 9]);
    for bytes in [&[0x83, 0x40, 0xf6, 0xf6][..], &[0x82, 0x40, 9]] {
        assert_eq!(refusal::<Grown>(bytes), Reader::invalid(0, "grown"));
    }
}

#[test]
fn a_body_shares_its_input_and_is_encoded_without_growing() {
    let input = Bytes::from([&[0x81, 0x59, 0x10, 0][..], &[7; 0x1000]].concat());
    let grown: Grown = from_shared(&input).unwrap();
    assert_eq!(grown.body.as_ptr(), input[4..].as_ptr());
    let encoded = to_sized_vec(&grown);
    assert_eq!(encoded, input);
    assert_eq!(encoded.capacity(), grown.size_hint());
}

fn assert_canonical<'a, T: Encode + Decode<'a>>(bytes: &'a [u8]) {
    if let Ok(value) = from_slice::<T>(bytes) {
        assert_eq!(to_vec(&value), bytes);
    }
}

#[test]
fn law_an_accepted_input_is_the_encoding_of_its_value() {
    let samples: [&[u8]; 4] = [
        &ROW,
        &[0x85, 1, 3, 4, 5, 6],
        &[0x83, 0x40, 0xf6, 9],
        &[0x82, 7, 0x82, 0, 9],
    ];
    for sample in samples {
        for index in 0..sample.len() {
            for byte in u8::MIN..=u8::MAX {
                let mut bytes = sample.to_vec();
                bytes[index] = byte;
                assert_canonical::<Row>(&bytes);
                assert_canonical::<Message>(&bytes);
                assert_canonical::<Grown>(&bytes);
                assert_canonical::<Nested>(&bytes);
            }
        }
    }
}
