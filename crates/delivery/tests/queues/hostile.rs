//! Frames that no honest peer sends, and the bytes of those that it does.

use bytes::Bytes;
use overlane_core::Did;
use overlane_delivery::wire::{Ack, Bundle, Flow, Frame, Probe, Record};
use overlane_delivery::*;

use crate::node::{Node, arrival, texts};
use crate::pair::{A, B, HOLDER, Pair};

fn frame(epoch: u64, from: u64, records: Vec<Record>) -> Bytes {
    Frame::Bundle(Bundle {
        epoch,
        from,
        acked: 0,
        delayed: false,
        records,
    })
    .encode()
}

pub(crate) fn bundle(
    sender: Did,
    epoch: u64,
    from: u64,
    messages: &[(u64, &'static str)],
) -> Arrival {
    let records = messages
        .iter()
        .flat_map(|&(offset, text)| Record::split(offset, "text".into(), text.into()));
    arrival(sender, frame(epoch, from, records.collect()))
}

pub(crate) fn last_ack(node: &Node) -> Ack {
    let ack = node.actions.iter().rev().find_map(|action| match action {
        Action::Send { frame, .. } => Frame::decode(frame).ok(),
        _ => None,
    });
    let Some(Frame::Ack(ack)) = ack else {
        panic!("{ack:?}")
    };
    ack
}

#[test]
fn golden_frames() {
    assert_eq!(
        hex::encode(bundle(A, 7, 0, &[(0, "hi")]).body),
        "83010085070000f481850000024474657874426869"
    );
    let ack = Ack {
        epoch: 7,
        next: 1,
        flow: Flow::Open,
        rejected: None,
        echo: None,
        lost: None,
    };
    assert_eq!(hex::encode(Frame::Ack(ack).encode()), "83010185070100f6f6");
    assert_eq!(
        hex::encode(
            Frame::Probe(Probe {
                epoch: 7,
                nonce: 9,
                acked: 0,
                ended: None,
            })
            .encode()
        ),
        "83010283070900"
    );
    let asking = |ended| {
        Frame::Probe(Probe {
            epoch: 7,
            nonce: 9,
            acked: 0,
            ended: Some(ended),
        })
        .encode()
    };
    assert_eq!(hex::encode(asking((2, 5))), "83010284070900820205");
    Frame::decode(&asking((2, 5))).unwrap();
    for ended in [(5, 5), (0, u64::MAX)] {
        Frame::decode(&asking(ended)).unwrap_err();
    }
}

#[test]
fn overlapping_bundles_add_each_offset_once() {
    let mut node = Node::new(B, QueueLimits::default());
    node.arrive(bundle(A, 1, 0, &[(0, "a"), (1, "b")]));
    node.arrive(bundle(A, 1, 1, &[(1, "b"), (2, "c")]));
    node.actions.clear();
    node.arrive(bundle(A, 1, 4, &[(4, "early")]));
    assert_eq!((last_ack(&node).next, last_ack(&node).flow), (3, Flow::Gap));
    assert!(
        !node
            .actions
            .iter()
            .any(|it| matches!(it, Action::Stored { .. }))
    );
    assert_eq!(texts(&node.drain()), ["a", "b", "c"]);
}

#[test]
fn malformed_and_unsealed_bundles_are_counted_and_store_nothing() {
    let mut node = Node::new(B, QueueLimits::default());
    let good = Record::split(5, "text".into(), "x".into()).next().unwrap();
    let bad = [
        vec![],
        vec![good.clone(), good.clone()],
        vec![Record {
            total_bytes: 2,
            ..good.clone()
        }],
        vec![Record {
            part: u32::MAX,
            ..good.clone()
        }],
        vec![Record {
            offset: u64::MAX,
            ..good.clone()
        }],
        vec![Record {
            namespace: "overlane/groups".into(),
            ..good.clone()
        }],
        vec![Record {
            part: 1,
            total_bytes: PART_BYTES as u32 + 1,
            ..good.clone()
        }],
    ];
    for records in bad {
        node.arrive(arrival(A, frame(1, 0, records)));
    }
    let mut unsealed = arrival(A, frame(1, 0, vec![good]));
    unsealed.source.sealed = false;
    node.arrive(unsealed);
    let stats = node.stats();
    assert_eq!((stats.counters.invalid_frames, stats.queue.bytes), (8, 0));
    assert_eq!(
        node.actions
            .iter()
            .filter(|it| matches!(it, Action::Release(_)))
            .count(),
        8
    );
}

#[test]
fn endless_epochs_are_refused_until_the_old_ones_are_idle() {
    let mut node = Node::new(B, QueueLimits::default());
    for epoch in 0..200 {
        node.arrive(bundle(A, epoch, 0, &[(0, "x")]));
    }
    assert_eq!(last_ack(&node).flow, Flow::TooManyConversations);
    node.arrive(bundle(HOLDER, 0, 0, &[(0, "another sender")]));
    assert_eq!(node.drain().len(), EPOCHS_MAX + 1);
    node.pass(CONVERSATION_IDLE_MS + 1);
    for _ in 0..2 {
        node.arrive(bundle(A, 200, 0, &[(0, "later")]));
    }
    assert_eq!(texts(&node.drain()), ["later"]);
    assert_eq!(node.stats().conversations, 1);
}

#[test]
fn forged_and_stale_acknowledgements_deliver_nothing() {
    let mut pair = Pair::acquainted();
    let id = pair.send(["pending"])[0];
    let epoch = pair.take_epoch();
    for (from, epoch, next) in [
        (HOLDER, epoch, 2),
        (B, epoch + 1, 2),
        (B, epoch, 1),
        (B, epoch, 2),
        (B, epoch, 3),
    ] {
        let ack = Ack {
            epoch,
            next,
            flow: Flow::Open,
            rejected: None,
            echo: None,
            lost: None,
        };
        pair.a.arrive(arrival(from, Frame::Ack(ack).encode()));
        assert_eq!(pair.a.status(id).state, SendState::Queued);
    }
    pair.send(["later"]);
    pair.run(1);
    assert_eq!(texts(&pair.b.drain()), ["pending", "later"]);
}
