//! Tombstones and floors, and reconciliation between logs of different sizes.

use std::collections::BTreeSet;
use std::ops::Range;

use overlane_logs::bounds::{TOMBSTONES_KEPT, TOMBSTONES_MAX};
use overlane_logs::{Change, Entry, Full, LogStore, Logs, recount};
use overlane_recon::{End, Report};

use crate::support::*;

/// More posts than a log has tombstones for.
const MANY: u64 = 3 * TOMBSTONES_KEPT as u64;

fn keeping(entries: u64) -> Node {
    let mut rules = Plain::of(&[1, 2], &[8, 9]);
    rules.retention.entries = entries;
    node(rules)
}

fn fill(node: &mut Node, author: u8, numbers: Range<u64>) {
    for number in numbers {
        if node.is_full() {
            node.flush(NOW_MS).unwrap();
        }
        let post = envelope(author, number);
        node.post(LOG, post, peer(author), NOW_MS).unwrap();
    }
    node.flush(NOW_MS).unwrap();
}

fn reopened(mut node: Node) -> Node {
    let rules = node.rules().clone();
    Logs::open(node.into_store().reopened(), rules).unwrap()
}

fn answer(host: &mut Node, author: u8, number: u64) -> String {
    send(host, author, &envelope(author, number));
    host.flush(NOW_MS).unwrap();
    words(&owed(host)).pop().unwrap()
}

fn sync(mesh: &mut Mesh, node: u8, with: u8) -> Report {
    mesh.at(node).start_sync(LOG, did(with), NOW_MS).unwrap();
    mesh.settle();
    let report = mesh.reports(node).pop().unwrap();
    assert_eq!(report.end, Some(End::Settled));
    report
}

fn assert_idle(report: &Report) {
    let moved = report.pushes + report.sent + report.refused_by_peer.len() as u64;
    assert_eq!((report.rounds, moved), (1, 0));
}

#[test]
#[ignore = "slow"]
fn law_logs_evictions_are_remembered_in_bounded_state() {
    let mut host = keeping(10);
    fill(&mut host, 2, 1..MANY);
    let mut host = reopened(host);
    let tombstones = host.store().rows(b"E").unwrap().len();
    assert!((TOMBSTONES_KEPT..TOMBSTONES_MAX).contains(&tombstones));
    assert_eq!(answer(&mut host, 2, MANY - 11), "log/evicted");
    assert_eq!(answer(&mut host, 2, 1), "log/below_floor");
    // An equally old post is accepted from an author that has had none evicted.
    assert!(answer(&mut host, 1, 1).starts_with("ack"));
    host.forget(&LOG).unwrap();
    host.flush(NOW_MS).unwrap();
    assert_eq!(host.store().rows(&[]).unwrap(), []);
}

#[test]
#[ignore = "slow"]
fn law_logs_hosts_of_different_sizes_converge() {
    for (node, with) in [(8, 9), (9, 8)] {
        let (mut small, mut large) = (keeping(10), keeping(MANY));
        fill(&mut small, 2, 1..MANY / 2);
        fill(&mut large, 2, 1..MANY / 2);
        let mut mesh = Mesh::of([(8, small), (9, large)]);
        let held = mesh.ids(8);
        sync(&mut mesh, node, with);
        assert_eq!(mesh.ids(8), held);
        assert_idle(&sync(&mut mesh, node, with));
        fill(mesh.at(9), 2, MANY..MANY + 3);
        let report = sync(&mut mesh, node, with);
        assert_eq!(report.pushes + report.sent, 3);
        sync(&mut mesh, node, with);
        assert_idle(&sync(&mut mesh, node, with));
    }
}

#[test]
fn law_logs_a_small_follower_refetches_nothing() {
    let (mut follower, mut host) = (keeping(10), keeping(MANY));
    follower.follow(LOG, did(9)).unwrap();
    fill(&mut host, 2, 1..MANY / 2);
    let mut mesh = Mesh::of([(1, follower), (9, host)]);
    sync(&mut mesh, 1, 9);
    let numbers: Vec<_> = mesh.entries(1).iter().map(|it| it.seq).collect();
    assert_eq!(numbers, Vec::from_iter(MANY / 2 - 10..MANY / 2));
    mesh.settle();
    let follower = reopened(mesh.nodes.remove(&1).unwrap());
    mesh.nodes.insert(1, follower);
    assert_idle(&sync(&mut mesh, 1, 9));
}

#[test]
fn a_follower_gives_no_evicted_number_to_another_envelope() {
    let mut mesh = Mesh::of([(1, keeping(10)), (9, keeping(10))]);
    mesh.at(1).follow(LOG, did(9)).unwrap();
    fill(mesh.at(9), 2, 1..4);
    sync(&mut mesh, 1, 9);
    // The follower evicts after a restart, and the host then loses its log.
    let mut follower = reopened(mesh.nodes.remove(&1).unwrap());
    follower.expire(&LOG, NOW_MS + ROOMY.age_ms + 1).unwrap();
    let mut mesh = Mesh::of([(1, follower), (9, keeping(10))]);
    fill(mesh.at(9), 2, 11..13);
    let refused = sync(&mut mesh, 1, 9).refused_here;
    assert_eq!(
        Vec::from_iter(refused.iter().map(|refused| refused.why.as_str())),
        ["log/number_taken"; 2]
    );
}

#[test]
fn law_logs_an_eviction_does_not_stall_an_exchange() {
    let mut mesh = Mesh::of([(8, keeping(4)), (9, keeping(100))]);
    fill(mesh.at(8), 2, 1..5);
    mesh.at(8).start_sync(LOG, did(9), NOW_MS).unwrap();
    for (from, to) in [(8, 9), (9, 8)] {
        mesh.at(from).flush(NOW_MS).unwrap();
        for it in owed(mesh.at(from)) {
            let to = mesh.at(to);
            to.handle_frame(peer(from), &it.frame, NOW_MS).unwrap();
        }
    }
    mesh.at(8).flush(NOW_MS).unwrap();
    fill(mesh.at(8), 2, 5..7);
    mesh.settle();
    assert_eq!(mesh.reports(8).pop().unwrap().end, Some(End::Settled));
}

#[test]
fn law_logs_a_full_log_refuses_older_envelopes() {
    let mut host = keeping(10);
    fill(&mut host, 2, 1..31);
    // Release 0.1.0 wrote none of these rows.
    let rows = [b"E", b"F", b"G"].map(|kind| host.store().rows(kind).unwrap());
    let rows = rows.into_iter().flatten();
    let deleted = rows.map(|(key, _)| Change::Row { key, value: None });
    host.store().commit(deleted.collect()).unwrap();
    let mut host = reopened(host);
    assert_eq!(answer(&mut host, 2, 20), "log/below_floor");
    assert_eq!(answer(&mut host, 2, 21), "ack 21");
    assert_eq!(answer(&mut host, 2, 31), "ack 31");
    assert_eq!(answer(&mut reopened(host), 2, 20), "log/below_floor");
}

#[test]
fn law_logs_gaps_without_evictions_set_no_floor() {
    for is_repaired in [false, true] {
        let mut host = keeping(10);
        fill(&mut host, 2, 21..26);
        host.skip_to(LOG, 100).unwrap();
        fill(&mut host, 2, 26..31);
        if is_repaired {
            let full = host.rules().retention.full;
            recount(host.store(), &[LOG], full).unwrap();
        }
        assert_eq!(answer(&mut reopened(host), 1, 1), "ack 105");
    }
}

#[test]
fn law_logs_a_follower_adopts_a_new_number_and_sends_nothing() {
    let (mut follower, mut host) = (keeping(MANY), keeping(MANY));
    follower.follow(LOG, did(9)).unwrap();
    fill(&mut host, 1, 1..2_000);
    let mut mesh = Mesh::of([(1, follower), (9, host)]);
    sync(&mut mesh, 1, 9);
    mesh.at(9).remove(&LOG, &id_of(&envelope(1, 7))).unwrap();
    fill(mesh.at(9), 1, 7..8);
    let known = mesh.at(9).counters().known;
    assert_eq!(sync(&mut mesh, 1, 9).sent, 0);
    assert_eq!(mesh.at(9).counters().known, known);
    let numbers =
        |entries: Vec<Entry>| BTreeSet::from_iter(entries.iter().map(|it| (it.seq, it.id)));
    assert_eq!(numbers(mesh.entries(1)), numbers(mesh.entries(9)));
}

#[test]
fn law_logs_mail_without_room_waits_for_an_inbox_change() {
    let inbox = |entries| {
        let mut node = keeping(entries);
        node.rules().retention.full = Full::Fair;
        node
    };
    for (node, with) in [(8, 9), (9, 8)] {
        let (mut small, mut large) = (inbox(2), inbox(9));
        fill(&mut small, 2, 1..3);
        fill(&mut large, 2, 1..6);
        let mut mesh = Mesh::of([(8, small), (9, large)]);
        for _ in 0..3 {
            sync(&mut mesh, node, with);
            assert_eq!(mesh.at(8).counters().refused, 3);
        }
        for host in [8, 9] {
            mesh.at(host).remove(&LOG, &id_of(&envelope(2, 1))).unwrap();
        }
        sync(&mut mesh, node, with);
        sync(&mut mesh, node, with);
        assert_eq!(mesh.ids(8).len(), 2, "the room is used");
    }
}
