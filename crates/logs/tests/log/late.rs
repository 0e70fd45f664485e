//! Envelopes that arrive after later ones by their author.

use std::collections::BTreeSet;

use overlane_logs::bounds::{EVICTED_PER_CALL, RANKED_AUTHORS_MAX};
use overlane_logs::{Event, LogStore, Logs};
use proptest::prelude::*;

use crate::support::*;

fn keeping(entries: u64) -> Node {
    let mut rules = Plain::of(&[1, 2], &[9]);
    rules.retention.entries = entries;
    rules.has_ranks = true;
    node(rules)
}

fn reopened(mut node: Node) -> Node {
    node.flush(NOW_MS).unwrap();
    let rules = node.rules().clone();
    Logs::open(node.into_store().reopened(), rules).unwrap()
}

fn add(node: &mut Node, envelope: Vec<u8>, now_ms: u64) {
    if node.is_full() {
        node.flush(now_ms).unwrap();
    }
    node.post(LOG, envelope, peer(9), now_ms).unwrap();
}

/// The numbers in an author's stored envelopes.
fn held(node: &mut Node, author: u8) -> BTreeSet<u64> {
    node.flush(NOW_MS).unwrap();
    let entries = node.store().entries(&LOG, 0, usize::MAX).unwrap();
    let own = entries.iter().filter(|entry| entry.author == did(author));
    own.map(|entry| node.store().envelope(&LOG, entry.seq).unwrap().unwrap())
        .map(|envelope| u64::from_be_bytes(envelope[20..28].try_into().unwrap()))
        .collect()
}

/// The numbers that a log of three envelopes keeps, if these arrive in this order.
fn kept_of(numbers: &[u64], has_ranks: bool) -> BTreeSet<u64> {
    let mut host = keeping(3);
    host.rules().has_ranks = has_ranks;
    for number in numbers {
        add(&mut host, envelope(1, *number), NOW_MS);
    }
    held(&mut host, 1)
}

#[test]
fn law_a_late_envelope_is_evicted_before_later_ones() {
    for numbers in [[3, 4, 1, 5, 2], [5, 4, 3, 2, 1], [1, 5, 2, 3, 4]] {
        assert_eq!(kept_of(&numbers, true), [3, 4, 5].into());
        assert_ne!(kept_of(&numbers, false), [3, 4, 5].into());
    }
}

#[test]
fn law_late_envelopes_expire_with_a_later_one() {
    let (mut host, late) = (keeping(1_000), EVICTED_PER_CALL as u64 + 10);
    add(&mut host, envelope(1, 500), NOW_MS);
    for number in (0..late).chain([502, 501]) {
        add(&mut host, envelope(1, number), NOW_MS + 1_000);
    }
    let (mut host, now_ms) = (reopened(host), NOW_MS + ROOMY.age_ms + 1);
    assert!(host.expire(&LOG, now_ms).unwrap());
    assert!(!host.expire_sparing(&LOG, &[late + 1], now_ms).unwrap());
    assert_eq!(held(&mut host, 1), [late - 1, 501, 502].into());
    assert!(!host.expire(&LOG, now_ms).unwrap());
    assert_eq!(held(&mut host, 1), [501, 502].into());
}

#[test]
fn an_envelope_that_is_evicted_on_arrival_is_numbered_and_reported() {
    let mut host = keeping(1);
    add(&mut host, envelope(1, 2), NOW_MS);
    send(&mut host, 1, &envelope(1, 1));
    assert_eq!(held(&mut host, 1), [2].into());
    assert_eq!(words(&owed(&mut host)), ["ack 2"]);
    let last = events(&mut host).pop();
    assert!(matches!(last, Some(Event::LetGo { entry, .. }) if entry.seq == 2));
}

#[test]
fn a_follower_evicts_by_rank_in_whatever_order_the_numbers_arrive() {
    let mut mesh = Mesh::of([(9, keeping(9)), (1, keeping(3))]);
    mesh.at(1).follow(LOG, did(9)).unwrap();
    mesh.at(1).rules().refused.insert(id_of(&envelope(2, 2)));
    for numbers in [vec![2, 1], vec![3], vec![4]] {
        for number in numbers {
            add(mesh.at(9), envelope(2, number), NOW_MS);
        }
        mesh.at(1).start_sync(LOG, did(9), NOW_MS).unwrap();
        mesh.settle();
        mesh.at(1).rules().refused.clear();
    }
    assert_eq!(held(mesh.at(1), 2), [2, 3, 4].into());
}

#[test]
fn a_lost_store_or_a_wrong_clock_makes_no_envelope_late() {
    let dated = |number, date: u64| [envelope(1, number), date.to_be_bytes().to_vec()].concat();
    for (number, date) in [(1, 101), (101, 1)] {
        let mut host = keeping(1);
        add(&mut host, dated(100, 100), NOW_MS);
        add(&mut host, dated(number, date), NOW_MS);
        assert_eq!(held(&mut host, 1), [number].into());
    }
}

#[test]
fn the_ranks_of_authors_without_envelopes_are_bounded() {
    let mut host = keeping(2);
    for number in 0..RANKED_AUTHORS_MAX as u64 + 5 {
        let mut post = envelope(1, number);
        post[..8].copy_from_slice(&number.to_be_bytes());
        add(&mut host, post, NOW_MS);
    }
    host.flush(NOW_MS).unwrap();
    assert_eq!(host.store().rows(b"B").unwrap().len(), RANKED_AUTHORS_MAX);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn prop_a_host_and_its_follower_keep_the_newest_of_each_author(
        arrivals in Just(Vec::from_iter(0..60_u64)).prop_shuffle(),
        pauses in prop::collection::vec(0..8_u8, 60),
        limits in [4..40_u64, 4..40_u64],
    ) {
        let author_of = |number: u64| if number.is_multiple_of(3) { 1 } else { 2 };
        let mut mesh = Mesh::of([(9, keeping(limits[0])), (1, keeping(limits[1]))]);
        mesh.at(1).follow(LOG, did(9)).unwrap();
        let mut followed = BTreeSet::new();
        for (number, pause) in arrivals.iter().zip(pauses) {
            add(mesh.at(9), envelope(author_of(*number), *number), NOW_MS);
            if pause == 0 {
                let host = reopened(mesh.nodes.remove(&9).unwrap());
                mesh.nodes.insert(9, host);
            } else if pause == 1 {
                followed.extend([1, 2].into_iter().flat_map(|author| held(mesh.at(9), author)));
                mesh.at(1).start_sync(LOG, did(9), NOW_MS).unwrap();
                mesh.settle();
            }
        }
        for (name, had) in [(9, BTreeSet::from_iter(arrivals)), (1, followed)] {
            let node = mesh.at(name);
            node.rules().retention.entries -= 2;
            node.trim(&LOG).unwrap();
            node.flush(NOW_MS).unwrap();
            node.expire(&LOG, NOW_MS).unwrap();
            for author in [1, 2] {
                let kept = held(node, author);
                let own = had.iter().rev().filter(|number| author_of(**number) == author);
                prop_assert_eq!(&kept, &own.take(kept.len()).copied().collect(), "node {}", name);
            }
            for entry in node.store().entries(&LOG, 0, usize::MAX).unwrap() {
                node.remove(&LOG, &entry.id).unwrap();
            }
            node.flush(NOW_MS).unwrap();
            prop_assert_eq!(node.store().rows(b"L").unwrap(), []);
            node.forget(&LOG).unwrap();
            node.flush(NOW_MS).unwrap();
            prop_assert_eq!(node.store().rows(&[]).unwrap(), []);
        }
    }
}
