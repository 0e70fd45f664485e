//! Single transactions that arrive in one round share their rows, and behave as if each had its own.

use std::collections::HashSet;
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use overlane_core::wire::cbor::{Reader, Writer};
use overlane_core::{Did, Seeded};
use overlane_delivery::*;
use overlane_storage_native::QueuesStore;
use overlane_storage_native::testkit::{CrashChoices, Disk};

use crate::node::{Node, arrival, carrier};
use crate::pair::B;

fn origin(number: u64) -> Did {
    Did([10 + (number % 5) as u8; 20])
}

fn single(number: u64) -> Arrival {
    let mut single = arrival(origin(number), format!("<body {number}>").into());
    single.ticket = number;
    single.namespace = ["even", "odd"][number as usize % 2].into();
    single.source.carrier = carrier(number);
    single.source.proofs = vec![number as u8; 40].into();
    single
}

fn arrive_together(node: &mut Node, numbers: Range<u64>) {
    for number in numbers {
        node.queues
            .handle(Input::Arrival(Box::new(single(number))), node.now);
    }
    node.flush();
}

/// The numbers of these messages, each of which must have its own id, source and body.
fn numbers(messages: &[QueuedMessage]) -> Vec<u64> {
    let checked = messages.iter().map(|message| {
        let sent = single(message.source.carrier.sequence);
        assert_eq!(
            message.id,
            MessageId::of_transaction(sent.source.carrier.digest)
        );
        assert_eq!(
            (message.from, &*message.source, &message.body),
            (sent.source.from, &sent.source, &sent.body)
        );
        sent.ticket
    });
    checked.collect()
}

fn node() -> Node {
    Node::new(B, QueueLimits::default())
}

#[test]
fn the_rows_of_a_round_do_not_grow_with_its_transactions_or_origins() {
    let rows = [2, 200].map(|count| {
        let mut node = node();
        arrive_together(&mut node, 1..1 + count);
        node.backup().rows.len()
    });
    assert_eq!(rows[0], rows[1]);
}

/// Runs a seeded history, and returns all that consumers and the transport saw of it.
fn history(seed: u64, arrive: impl Fn(&mut Node, Range<u64>)) -> Vec<String> {
    let (mut random, mut node) = (Seeded::new(seed), node());
    let (mut next, mut leased, mut seen) = (1_u64, Vec::new(), Vec::new());
    for _ in 0..120 {
        match random.below(8) {
            0 | 1 => {
                // A reopened store is given its last arrivals again.
                let first = next.saturating_sub(random.below(3)).max(1);
                next += random.below(12);
                arrive(&mut node, first..next);
            }
            2 | 3 => {
                let mut filter = Filter::default();
                match random.below(4) {
                    0 => filter.from = Some(origin(random.below(5))),
                    1 => filter.namespace = Some("odd".to_owned()),
                    2 => filter.digest = Some(carrier(random.below(next)).digest),
                    _ => {}
                }
                let messages = node.lease(random.below(2), &filter, 1 + random.below(15) as usize);
                let attempts = Vec::from_iter(messages.iter().map(|message| message.attempt));
                seen.push(format!("leased {:?} {attempts:?}", numbers(&messages)));
                leased.extend(messages);
            }
            4 | 5 => {
                let settled = Vec::from_iter(leased.extract_if(.., |_| random.below(3) > 0));
                let how = [Disposition::Ack, Disposition::Ack, Disposition::Fail]
                    [random.below(3) as usize];
                seen.push(format!("missed {}", node.settle(&settled, how)));
            }
            6 => node.pass(random.below(40_000)),
            _ => {
                node.pass(20);
                node.restart();
            }
        }
        let QueueStats { queue, parked, .. } = node.stats();
        seen.push(format!(
            "{} {} {parked} {:?}",
            queue.messages,
            queue.bytes,
            std::mem::take(&mut node.actions)
        ));
    }
    seen.push(format!("{:?}", node.queues.receiptable().unwrap()));
    seen
}

#[test]
#[ignore = "slow"]
fn prop_shared_pages_behave_as_one_page_for_each_transaction() {
    for seed in 0..30 {
        let apart = history(seed, |node, numbers| {
            numbers.for_each(|number| node.arrive(single(number)))
        });
        for (together, apart) in history(seed, arrive_together).iter().zip(&apart) {
            assert_eq!(together, apart, "seed {seed}");
        }
    }
}

#[test]
fn a_message_that_stays_keeps_no_acknowledged_neighbour_on_disk() {
    let mut node = node();
    arrive_together(&mut node, 1..21);
    let leased = node.lease(1, &Filter::default(), 20);
    node.settle(&leased[1..], Disposition::Ack);
    let stored = Vec::from_iter(node.backup().rows.into_values()).concat();
    assert_eq!(
        String::from_utf8_lossy(&stored).matches("<body ").count(),
        1
    );
    node.restart();
    assert_eq!(numbers(&node.drain()), [1]);
    assert_eq!(node.stats().queue.bytes, 0);
}

#[test]
fn a_senders_share_survives_a_restart() {
    let mut limits = QueueLimits::default();
    limits.queue_bytes = 50_000;
    let mut node = Node::new(B, limits);
    arrive_together(&mut node, 1..161);
    let before = node.queues.allowance();
    assert!(!before.is_within(origin(1), 100) && before.is_within(B, 100));
    node.restart();
    node.flush();
    assert_eq!(node.queues.allowance(), before);
}

#[test]
#[ignore = "slow"]
fn a_long_backlog_bounds_its_index_and_its_receipts_and_keeps_its_order() {
    let mut node = node();
    for round in 0..2_100 {
        arrive_together(&mut node, 1 + 2 * round..3 + 2 * round);
    }
    node.restart();
    let rows = node.backup().rows;
    let [index_rows, receipt_rows] =
        [29, 17].map(|table| rows.keys().filter(|key| key[0] == table).count());
    assert_eq!((index_rows, receipt_rows), (2_048, RECEIPTABLE_MAX / 2));
    let latest = (4_201 - RECEIPTABLE_MAX as u64..4_201)
        .map(|number| (origin(number), carrier(number).digest));
    assert_eq!(node.queues.receiptable().unwrap(), Vec::from_iter(latest));
    assert_eq!(numbers(&node.drain()), Vec::from_iter(1..4_201));
}

#[test]
fn law_repair_of_shared_pages_reports_every_loss() {
    let mut node = node();
    arrive_together(&mut node, 1..7);
    arrive_together(&mut node, 7..13);
    let consumed = node.lease(1, &Filter::default(), 2);
    node.settle(&consumed, Disposition::Ack);
    let intact = node.backup();
    let (mut lost_in_all, mut parked_in_all) = (0, 0);
    for key in intact.rows.keys() {
        node.revert(intact.clone());
        node.store.0.lock().unwrap().rows.remove(key);
        let lost = |from: &[u8], to: &[u8]| (from..=to).contains(&&key[..]);
        let repaired =
            QueueRepair::run(Box::new(node.store.clone()), B, &lost, &[], node.now).unwrap();
        node.restart();
        let left = numbers(&node.drain());
        assert!(
            left.is_sorted() && left.iter().all(|number| *number > 2),
            "{key:?}"
        );
        let report = repaired.describe().concat();
        let is_named = |number: &u64| {
            report.contains(&MessageId::of_transaction(carrier(*number).digest).to_string())
        };
        let named = (1..13).filter(is_named).count();
        if repaired.losses.parked == 0 {
            assert_eq!(
                (left.len() + named, repaired.losses.received),
                (10, Some(named as u64)),
                "{key:?}"
            );
            assert_eq!(node.stats().queue.bytes, 0);
        }
        lost_in_all += named;
        parked_in_all += repaired.losses.parked;
    }
    assert_eq!((lost_in_all, parked_in_all), (10, 6));
}

#[test]
fn crash_at_any_point_keeps_every_stored_member_of_a_shared_page() {
    let on = |disk: &Disk| {
        let mut node = node();
        node.open(QueuesStore::open_on(disk.vfs(), Path::new("/queues")).unwrap());
        node
    };
    let disk = Disk::new();
    let mut node = on(&disk);
    let mut states = vec![(disk.position(), 0..0)];
    arrive_together(&mut node, 1..9);
    states.push((disk.position(), 1..9));
    let leased = node.lease(1, &Filter::default(), 8);
    for acked in [1, 6, 8] {
        node.settle(&leased[..acked], Disposition::Ack);
        states.push((disk.position(), acked as u64 + 1..9));
    }
    let choices = CrashChoices {
        exhaustive_max: 3,
        samples: 4,
        seed: 7,
        last_kept: false,
    };
    let (recording, mut seen) = (disk.recording(), HashSet::new());
    for position in states[0].0..=recording.len() {
        let done = states.iter().rposition(|(at, _)| *at <= position).unwrap();
        recording.crash_images(position, choices, |image| {
            if seen.insert((done, image.digest())) {
                let found = numbers(&on(&Disk::from_image(&image)).drain());
                let mut allowed = states.iter().skip(done).take(2);
                assert!(
                    allowed.any(|(_, queued)| Vec::from_iter(queued.clone()) == found),
                    "at {position}: {found:?}"
                );
            }
        });
    }
}

/// The bytes of a run that its transactions share.
const RUN_MARK: &[u8] = b"<run>";

#[test]
fn a_page_stores_each_run_once_and_only_while_it_needs_it() {
    let runs = [1, 2].map(|number| Bytes::from([RUN_MARK, &[number]].concat()));
    let in_run = |number: u64| {
        let mut single = single(number);
        single.source.run = runs.get(number as usize % 3).cloned();
        single
    };
    let stored_runs = |node: &mut Node| {
        let stored = Vec::from_iter(node.backup().rows.into_values()).concat();
        let windows = stored.windows(RUN_MARK.len());
        windows.filter(|window| *window == RUN_MARK).count()
    };
    let mut node = node();
    for number in 1..31 {
        node.queues
            .handle(Input::Arrival(Box::new(in_run(number))), node.now);
    }
    node.flush();
    assert_eq!(stored_runs(&mut node), 2);
    node.restart();
    let leased = node.lease(1, &Filter::default(), 30);
    let sources = leased.iter().map(|message| Source::clone(&message.source));
    assert!(sources.eq((1..31).map(|number| in_run(number).source)));
    node.settle(&leased[1..], Disposition::Ack);
    assert_eq!(stored_runs(&mut node), 1);
    node.restart();
    assert_eq!(*node.drain()[0].source, in_run(1).source);
    assert_eq!(node.stats().queue.bytes, 0);

    // A lone transaction gets an ordinary page, and is charged for that.
    node.arrive(in_run(31));
    assert_eq!(stored_runs(&mut node), 0);
    assert_eq!(node.drain().len(), 1);
    assert_eq!(node.stats().queue.bytes, 0);
}

/// The bytes with which each delegation begins.
const DELEGATION_MARK: &str = "<delegation";

/// A transaction of one of five origins, with proofs that have the structure of a relayed one's.
fn relayed(number: u64) -> Arrival {
    let mut proofs = Writer::new();
    proofs.array(6).array(3).array(5);
    for signer in [number % 5, 5] {
        proofs.uint(number).null().null().null();
        proofs.array(4).array(2).uint(0);
        proofs.text(&format!("{DELEGATION_MARK} {signer}>"));
    }
    proofs.uint(number);
    let mut single = single(number);
    single.source.proofs = proofs.into_bytes().into();
    single
}

#[test]
fn a_page_stores_each_delegation_once_and_only_while_it_needs_it() {
    let stored_delegations = |node: &mut Node| {
        let stored = Vec::from_iter(node.backup().rows.into_values()).concat();
        String::from_utf8_lossy(&stored)
            .matches(DELEGATION_MARK)
            .count()
    };
    let mut node = node();
    for number in 1..31 {
        node.queues
            .handle(Input::Arrival(Box::new(relayed(number))), node.now);
    }
    node.flush();
    assert_eq!(stored_delegations(&mut node), 6);
    node.restart();
    let leased = node.lease(1, &Filter::default(), 30);
    let sources = leased.iter().map(|message| Source::clone(&message.source));
    assert!(sources.eq((1..31).map(|number| relayed(number).source)));
    node.settle(&leased[..29], Disposition::Ack);
    assert_eq!(stored_delegations(&mut node), 2);
    node.restart();
    assert_eq!(*node.drain()[0].source, relayed(30).source);
    assert_eq!(node.stats().queue.bytes, 0);
}

#[test]
fn pages_of_the_first_two_versions_open() {
    for version in [1, 2] {
        let mut node = node();
        arrive_together(&mut node, 1..4);
        let mut image = node.backup();
        let mut rows = image.rows.values_mut();
        let page = rows
            .find(|row| row.starts_with(b"\x82\x03\x82\x82\x80"))
            .unwrap();
        let mut reader = Reader::new(&page[5..]);
        let mut older = Writer::new();
        older.array(2).uint(version);
        if version == 2 {
            older.array(2).array(0);
        }
        older.array(reader.array().unwrap());
        for _ in 1..4 {
            reader.expect_array(2).unwrap();
            reader.null().unwrap();
            let start = reader.at();
            reader.skip().unwrap();
            if version == 2 {
                older.array(2).null();
            }
            let mut bytes = older.into_bytes();
            bytes.extend_from_slice(&page[5..][start..reader.at()]);
            older = Writer::append(bytes);
        }
        *page = older.into_bytes();
        node.revert(image);
        assert_eq!(numbers(&node.drain()), [1, 2, 3]);
    }
}
