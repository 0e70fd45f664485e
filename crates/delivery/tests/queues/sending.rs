//! From the outbox to the receive queue.

use bytes::Bytes;
use overlane_core::Coded;
use overlane_delivery::*;
use overlane_storage_native::disk::Seeded;

use crate::node::{arrival, texts};
use crate::pair::{A, B, DAY_MS, HOLDER, Pair};

fn body(random: &mut Seeded) -> Bytes {
    let sizes = [0, 8, 8, 8, 100, 9_000, PART_BYTES, PART_BYTES + 1, 100_000];
    let size = sizes[random.below(sizes.len() as u64) as usize];
    let mut body = random.next_u64().to_be_bytes()[..7].repeat(size.div_ceil(7));
    body.truncate(size);
    body.into()
}

#[test]
#[ignore = "slow"]
fn prop_messages_arrive_once_and_in_order_under_every_fault() {
    check_faults(0..60);
}

#[test]
fn prop_messages_arrive_once_and_in_order_at_each_fault_rate() {
    check_faults(0..3);
}

fn check_faults(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        let (mut pair, mut random) = (Pair::strangers(), Seeded::new(seed));
        (pair.random, pair.faults) = (Seeded::new(seed + 1_000), seed % 3 * 12);
        pair.b.limits.queue_bytes = [1 << 30, 300_000][seed as usize % 2];
        pair.b.restart();
        let (mut sent, mut received) = (Vec::new(), Vec::new());
        for _ in 0..500 {
            let either = [A, B][random.below(2) as usize];
            match random.below(60) {
                0..6 => {
                    let mut messages: Vec<_> = (0..random.below(5))
                        .map(|_| NewMessage::new(body(&mut random)))
                        .collect();
                    for message in &mut messages {
                        message.alone = random.below(5) == 0;
                        message.ttl_ms = if random.below(9) == 0 { 1_500 } else { DAY_MS };
                    }
                    let statuses = pair.a.statuses(Request::Send(B, messages.clone())).unwrap();
                    sent.extend(statuses.iter().map(|it| it.id).zip(messages));
                }
                6 => pair.node(either).restart(),
                7 => pair.linked = !pair.linked,
                8 | 9 => pair.fetch(either),
                10 => drop(pair.mails.remove(&either)),
                11 if sent.len() > 6 => drop(pair.a.ask(Request::Cancel(
                    sent[sent.len() - 1 - random.below(6) as usize].0,
                ))),
                12..16 => received.extend(pair.b.drain()),
                _ => pair.step(),
            }
        }
        (pair.linked, pair.faults) = (true, 0);
        let last = NewMessage::new("last");
        sent.push((pair.send([last.body.clone()])[0], last));
        for _ in 0..120 {
            pair.run(1);
            pair.fetch(B);
            received.extend(pair.b.drain());
        }
        let mut received = received.into_iter().peekable();
        for (id, message) in sent {
            let arrived = received.next_if(|it| it.id == id);
            assert!(
                arrived.as_ref().is_none_or(|it| it.body == message.body),
                "seed {seed}: {id} differs"
            );
            match pair.a.status(id).state {
                SendState::Delivered => assert!(arrived.is_some(), "seed {seed}: {id} is lost"),
                SendState::Cancelled | SendState::Expired => {
                    assert!(arrived.is_none(), "seed {seed}: {id} arrived")
                }
                SendState::CancelledUnconfirmed | SendState::ExpiredUnconfirmed => {}
                state => panic!("seed {seed}: {id} is {state}"),
            }
        }
        assert!(
            received.next().is_none(),
            "seed {seed}: duplicated or reordered"
        );
        assert_eq!(
            (pair.a.stats().outbox.bytes, pair.b.stats().queue.bytes),
            (0, 0),
            "seed {seed}"
        );
        pair.a.pass(TTL_MAX_MS + REMEMBERED_MS);
        // The rows of a run outlast its messages.
        pair.a.pass(2 * REMEMBERED_MS);
        assert!(
            pair.a.stored_bytes() < 200 && pair.b.stored_bytes() < PART_BYTES,
            "seed {seed}: rows leak"
        );
    }
}

#[test]
fn messages_share_transactions_and_an_idle_pair_is_silent() {
    let mut pair = Pair::acquainted();
    pair.send((0..5_000).map(|number| format!("{number:0100}")));
    pair.run(1);
    assert_eq!(pair.b.drain().len(), 5_000);
    let transactions = pair.sequence;
    assert!(transactions < 30, "{transactions}");
    pair.run(100);
    assert_eq!(pair.sequence, transactions);
}

#[test]
fn nodes_that_are_never_online_together_finish_by_mail() {
    let mut pair = Pair::strangers();
    pair.linked = false;
    let large = "x".repeat(200_000);
    let ids = pair.send(["first".to_owned(), large.clone(), "last".to_owned()]);
    pair.run(2);
    assert_eq!(pair.a.status(ids[0]).held_by[0].by, HOLDER);
    assert_eq!(pair.a.status(ids[2]).problem, Some("delivery/offline"));
    for owner in [B, A].repeat(4) {
        pair.node(owner).restart();
        pair.fetch(owner);
        pair.run(3);
    }
    assert_eq!(texts(&pair.b.drain()), ["first", &large, "last"]);
    assert_eq!(pair.a.status(ids[2]).state, SendState::Delivered);
}

#[test]
fn lost_mail_is_deposited_again() {
    let mut pair = Pair::acquainted();
    pair.linked = false;
    let id = pair.send(["mail"])[0];
    for taken in [false, true] {
        pair.run(10);
        let digest = pair.mails.remove(&B).unwrap()[0].source.carrier.digest;
        pair.a.input(Input::MailEnded {
            to: B,
            digest,
            taken,
        });
        assert_eq!(
            pair.a.status(id).state,
            if taken {
                SendState::Held
            } else {
                SendState::Queued
            }
        );
    }
    pair.a.pass(DAY_MS);
    pair.run(1);
    pair.fetch(B);
    assert_eq!(texts(&pair.b.drain()), ["mail"]);
}

#[test]
fn a_stop_replaces_each_lost_mail_once_without_a_backoff() {
    let mut pair = Pair::acquainted();
    pair.linked = false;
    for text in ["first", "second"] {
        pair.send([text]);
        pair.run(10);
    }
    // Loses a mail, by default the latest, and returns whether the outbox deposits at once.
    let lose = |pair: &mut Pair, mail: Option<usize>| {
        let mails = &pair.mails[&B];
        let digest = mails[mail.unwrap_or(mails.len() - 1)].source.carrier.digest;
        let taken = false;
        pair.a.input(Input::MailEnded {
            to: B,
            digest,
            taken,
        });
        is_depositing(pair)
    };
    assert!(!lose(&mut pair, Some(1)));
    pair.a.queues.begin_drain();
    pair.a.pass(0);
    assert!(is_depositing(&pair));
    pair.run(1);
    assert!(lose(&mut pair, Some(0)));
    pair.run(1);
    assert!(
        !lose(&mut pair, None),
        "a full inbox would never let the stop end"
    );
}

fn is_depositing(pair: &Pair) -> bool {
    let is_mail = |action: &Action| {
        matches!(
            action,
            Action::Send {
                route: Route::Mail,
                ..
            }
        )
    };
    pair.a.actions.iter().any(is_mail)
}

#[test]
fn an_idempotency_key_returns_the_first_result() {
    let mut pair = Pair::acquainted();
    let send = |pair: &mut Pair, bodies: &[&'static str]| {
        let mut messages: Vec<_> = bodies.iter().map(|body| NewMessage::new(*body)).collect();
        messages
            .iter_mut()
            .for_each(|it| it.key = Some("invoice".into()));
        pair.a.statuses(Request::Send(B, messages))
    };
    assert_eq!(
        send(&mut pair, &["pay 1", "pay 2"]).unwrap_err().code(),
        "delivery/key_reused"
    );
    let first = send(&mut pair, &["pay 100", "pay 100"]).unwrap();
    assert_eq!(
        (first[0].duplicate, first[1].duplicate, first[1].id),
        (false, true, first[0].id)
    );
    pair.run(1);
    // The repeat waits 5 s for an answer.
    pair.a.pass(REMEMBERED_MS - 7_000);
    pair.a.restart();
    let again = send(&mut pair, &["pay 100"]).unwrap().remove(0);
    assert_eq!((again.id, again.state), (first[0].id, SendState::Delivered));
    assert_eq!(
        send(&mut pair, &["pay 200"]).unwrap_err().code(),
        "delivery/key_reused"
    );
    pair.a.pass(2_000);
    assert!(!send(&mut pair, &["pay 200"]).unwrap()[0].duplicate);
    pair.run(1);
    assert_eq!(texts(&pair.b.drain()), ["pay 100", "pay 200"]);
}

#[test]
fn a_full_queue_applies_backpressure_per_sender() {
    let mut pair = Pair::acquainted();
    pair.b.limits.queue_bytes = 100_000;
    pair.b.restart();
    let ids = pair.send([200_000, 30_000, 30_000, 30_000].map(|size| vec![0; size]));
    let settled = pair.a.submit(Request::Status(ids[3], Until::Settled));
    pair.run(5);
    assert_eq!(pair.a.status(ids[0]).state, SendState::Rejected);
    assert!(
        matches!(&pair.a.responses[&settled], Ok(Response::Statuses(it)) if it[0].problem == Some("delivery/receiver_full"))
    );
    assert_eq!(pair.b.stats().blocked_senders, [A]);
    pair.b.arrive(crate::hostile::bundle(
        HOLDER,
        1,
        0,
        &[(0, "another sender")],
    ));
    assert_eq!(pair.b.stats().queue.messages, 3);
    pair.b.actions.clear();
    pair.b.drain();
    pair.run(1);
    assert_eq!(pair.a.status(ids[3]).state, SendState::Delivered);
    let failed = pair
        .a
        .statuses(Request::ListOutbox {
            to: None,
            failed: true,
            after: None,
            limit: 9,
        })
        .unwrap();
    assert_eq!(failed.iter().map(|it| it.id).collect::<Vec<_>>(), ids[..1]);
}

#[test]
fn a_full_outbox_refuses_per_destination() {
    let mut pair = Pair::acquainted();
    pair.a.limits.outbox_bytes = 16_000;
    pair.a.restart();
    pair.send([vec![0; 14_000]]);
    let more = vec![NewMessage::new(vec![0; 600]); 2];
    assert_eq!(
        pair.a
            .ask(Request::Send(B, more.clone()))
            .unwrap_err()
            .code(),
        "delivery/outbox_full"
    );
    assert_eq!(pair.a.stats().outbox.messages, 1);
    assert!(pair.a.ask(Request::Send(HOLDER, more)).is_ok());
}

#[test]
fn a_full_disk_at_either_end_releases_nothing_and_loses_nothing() {
    let mut pair = Pair::acquainted();
    pair.b.store.0.lock().unwrap().full = true;
    let id = pair.send(["kept"])[0];
    pair.run(3);
    assert_eq!(pair.a.status(id).problem, Some("delivery/receiver_failed"));
    pair.a.store.0.lock().unwrap().full = true;
    for code in ["delivery/uncertain", "delivery/store_failed"] {
        assert_eq!(
            pair.a
                .ask(Request::Send(B, vec![NewMessage::new("no")]))
                .unwrap_err()
                .code(),
            code
        );
    }
    for node in [&mut pair.a, &mut pair.b] {
        assert!(node.stats().failure.is_some());
        node.store.0.lock().unwrap().full = false;
        node.restart();
    }
    pair.run(2);
    assert_eq!(texts(&pair.b.drain()), ["kept"]);
}

#[test]
fn a_restored_sender_neither_repeats_nor_loses_messages() {
    let mut pair = Pair::acquainted();
    pair.send(["in the backup"]);
    let backup = pair.a.backup();
    pair.send(["after the backup"]);
    pair.run(1);
    pair.a.restore(backup);
    pair.send(["after the restore"]);
    pair.run(2);
    assert_eq!(
        texts(&pair.b.drain()),
        ["in the backup", "after the backup", "after the restore"]
    );
}

#[test]
fn a_restored_receiver_redelivers_its_queue_and_reports_the_gap() {
    let mut pair = Pair::acquainted();
    let id = pair.send(["in the backup"])[0];
    pair.run(1);
    let backup = pair.b.backup();
    pair.send(["after the backup"]);
    pair.run(1);
    pair.b.restore(backup);
    pair.send(["after the restore"]);
    pair.run(1);
    let messages = pair.b.drain();
    assert_eq!(texts(&messages), ["in the backup", "after the restore"]);
    assert_eq!(
        (messages[0].id, messages[0].attempt, messages[1].attempt),
        (id, 2, 1)
    );
    assert_eq!(pair.b.stats().counters.restore_gaps, 1);
    assert_eq!(pair.b.stats().restore_gap_senders, [A]);
}

fn file(name: &str, bytes: usize) -> NewMessage {
    let mut message = NewMessage::new(vec![7; bytes]);
    message.file_name = Some(name.to_owned());
    message
}

#[test]
fn a_file_keeps_its_name_from_the_first_contact_and_as_mail() {
    let long = "n".repeat(wire::FILE_NAME_MAX_BYTES);
    let mut pair = Pair::strangers();
    pair.linked = false;
    pair.a
        .statuses(Request::Send(B, vec![file("first.txt", 5)]))
        .unwrap();
    pair.run(10);
    pair.a.restart();
    pair.fetch(B);
    pair.linked = true;
    pair.run(60);

    pair.linked = false;
    let mut large = file(&long, 3 * PART_BYTES);
    large.namespace = "n".repeat(64);
    pair.a.statuses(Request::Send(B, vec![large])).unwrap();
    pair.run(20);
    pair.fetch(B);
    pair.b.restart();
    let received = pair.b.drain();
    let seen: Vec<_> = received
        .iter()
        .map(|it| (it.namespace(), it.file_name(), it.body.len()))
        .collect();
    assert_eq!(
        seen,
        [
            ("text", Some("first.txt"), 5),
            (&long[..64], Some(long.as_str()), 3 * PART_BYTES)
        ]
    );
}

#[test]
fn a_file_name_that_is_a_path_is_neither_sent_nor_accepted() {
    let mut pair = Pair::acquainted();
    let decodes = |name: &str| {
        let label = [b"text\xff", name.as_bytes()].concat();
        let bundle = wire::Bundle {
            epoch: 1,
            from: 0,
            acked: 0,
            delayed: false,
            records: wire::Record::split(0, label.into(), Bytes::new()).collect(),
        };
        wire::Frame::decode(&wire::Frame::Bundle(bundle).encode()).is_ok()
    };
    assert!(decodes("..."));
    for name in ["", ".", "..", "../x", "/x", "a\0", &"n".repeat(256)] {
        let refused = pair
            .a
            .statuses(Request::Send(B, vec![file(name, 1)]))
            .unwrap_err();
        assert_eq!(
            (refused.code(), decodes(name)),
            ("delivery/bad_file_name", false)
        );
    }
}

#[test]
fn a_node_without_a_queue_refuses_until_it_has_one() {
    let mut pair = Pair::strangers();
    let id = pair.send(["kept"])[0];
    let mut request = NewMessage::new("job");
    request.ttl_ms = 60_000;
    let call = pair.a.submit(Request::Call(B, request));
    let refusal = wire::Ack::unavailable(pair.take_epoch(), wire::Flow::NoQueue);
    pair.a
        .arrive(arrival(B, wire::Frame::Ack(refusal).encode()));
    pair.a.pass(100);
    assert_eq!(pair.a.status(id).problem, Some("delivery/no_queue"));
    let error = pair.a.responses.remove(&call).unwrap().unwrap_err();
    assert_eq!(error.code(), "delivery/no_queue");
    pair.run(5);
    assert_eq!(texts(&pair.b.drain()), ["kept"]);
}

#[test]
fn an_ack_shares_a_later_commit() {
    type Later = fn(&mut Pair, MessageId);
    let laters: [Later; 3] = [
        |pair, id| assert_eq!(pair.a.status(id).state, SendState::Delivered),
        |pair, _| pair.a.pass(10),
        |pair, _| pair.a.queues.close(),
    ];
    for later in laters {
        let mut pair = Pair::acquainted();
        let id = pair.send(["one", "two"])[1];
        let accepted = pair.a.backup().rows;
        for from in [A, B] {
            for action in std::mem::take(&mut pair.node(from).actions) {
                pair.act(from, action);
            }
        }
        assert_eq!(pair.a.backup().rows, accepted, "no commit of its own");
        later(&mut pair, id);
        pair.a.restart();
        assert_eq!(pair.a.status(id).state, SendState::Delivered);
    }
}

#[test]
fn a_large_bundle_on_a_link_is_probed_later_and_still_repaired() {
    for (bytes, probed_s) in [(100, 1), (6_000, 3), (30_000, 5)] {
        let mut pair = Pair::acquainted();
        pair.link(true);
        pair.run(1);
        pair.rate = Some(0);
        pair.send([vec![7; bytes]]);
        pair.step();
        assert_eq!(
            std::mem::take(&mut pair.line).len(),
            1,
            "the bundle is lost"
        );
        for _ in 0..probed_s * 10 - 3 {
            pair.step();
        }
        assert!(pair.line.is_empty(), "{bytes} bytes");
        pair.run(1);
        assert_eq!(pair.line.len(), 1, "{bytes} bytes");
        pair.rate = Some(100_000);
        pair.run(2);
        assert_eq!(pair.b.drain().len(), 1);
    }
}
