//! The order in which envelopes travel, and the cost of keeping up with a large log.

use std::ops::Range;

use crate::support::*;
use overlane_logs::bounds::{
    CHECK_WORK_BYTES, FULL_COMPARISON_MS, IN_FLIGHT_MAX, POSTING_MS, POSTING_ROUND_TRIPS, PUSH_IDS,
    RETRY_AWAITED_MS, SKIPPED_MIN, SUMMARY_STEP,
};
use overlane_logs::{Event, Frame, Logs};
use overlane_recon::{End, Report};

const HOST: u8 = 9;
const MEMBER: u8 = 1;

pub(crate) fn fill(node: &mut Node, author: u8, numbers: Range<u64>) {
    for number in numbers {
        if node.is_full() {
            node.flush(NOW_MS).unwrap();
        }
        node.post(LOG, envelope(author, number), peer(author), NOW_MS)
            .unwrap();
    }
    node.flush(NOW_MS).unwrap();
}

fn blank() -> Node {
    node(Plain::of(&[MEMBER, 2], &[8, HOST]))
}

/// A host with this many posts, and a member that has none.
fn team(posts: u64) -> Mesh {
    let (mut host, mut member) = (blank(), blank());
    fill(&mut host, 2, 0..posts);
    member.follow(LOG, did(HOST)).unwrap();
    Mesh::of([(HOST, host), (MEMBER, member)])
}

/// Runs a sync as news does. Returns its report, and the numbers in the order in which they were stored.
fn update(mesh: &mut Mesh, now_ms: u64) -> (Report, Vec<u64>) {
    let member = mesh.at(MEMBER);
    member.start_sync(LOG, did(HOST), now_ms).unwrap();
    member.skip_settled(LOG, did(HOST));
    member.flush(now_ms).unwrap();
    mesh.settle();
    let (mut reports, mut stored) = (Vec::new(), Vec::new());
    for event in events(mesh.at(MEMBER)) {
        match event {
            Event::Kept { entry, .. } => stored.push(entry.seq),
            Event::Synced { report, .. } => reports.push(report),
            _ => {}
        }
    }
    let [report] = reports.try_into().unwrap();
    assert_eq!(report.end, Some(End::Settled));
    (report, stored)
}

fn compared(mesh: &mut Mesh) -> usize {
    mesh.at(MEMBER).last_compared(&LOG, &did(HOST))
}

/// Passes a node's queued frames to another, and returns how many of them were envelopes.
fn pass(mesh: &mut Mesh, from: u8, to: u8, now_ms: u64) -> usize {
    let frames = owed(mesh.at(from));
    for transmit in &frames {
        let to = mesh.at(to);
        if to.is_full() {
            to.flush(now_ms).unwrap();
        }
        to.handle_frame(peer(from), &transmit.frame, now_ms)
            .unwrap();
    }
    mesh.at(to).flush(now_ms).unwrap();
    words(&frames).iter().filter(|word| *word == "send").count()
}

fn assert_in_order(mesh: &mut Mesh, node: u8, author: u8, posts: u64) {
    let stored = mesh.entries(node).into_iter().map(|entry| entry.id);
    assert!(stored.eq((0..posts).map(|number| id_of(&envelope(author, number)))));
}

#[test]
fn law_a_follower_receives_posts_in_the_hosts_order() {
    let (mut mesh, mut posts) = (team(0), 0);
    for more in [20, 1, 3 * PUSH_IDS as u64 + 5, 300, 2 * PUSH_IDS as u64] {
        fill(mesh.at(HOST), 2, posts..posts + more);
        let (report, stored) = update(&mut mesh, NOW_MS);
        assert_eq!(stored, Vec::from_iter(posts + 1..=posts + more));
        assert_eq!(u64::from(report.rounds), more.div_ceil(PUSH_IDS as u64));
        assert!(report.largest_message < 600, "{report:?}");
        posts += more;
    }
}

#[test]
fn law_a_second_host_receives_a_batch_in_the_stored_order() {
    for (from, with) in [(8, HOST), (HOST, 8)] {
        let mut mesh = Mesh::of([(8, blank()), (HOST, blank())]);
        fill(mesh.at(HOST), 2, 0..20);
        mesh.at(from).start_sync(LOG, did(with), NOW_MS).unwrap();
        mesh.settle();
        assert_in_order(&mut mesh, 8, 2, 20);
    }
}

#[test]
fn law_lost_pushes_of_a_long_catch_up_are_sent_again() {
    let mut mesh = team(2 * PUSH_IDS as u64);
    mesh.at(MEMBER).start_sync(LOG, did(HOST), NOW_MS).unwrap();
    mesh.at(MEMBER).flush(NOW_MS).unwrap();
    pass(&mut mesh, MEMBER, HOST, NOW_MS);
    for transmit in owed(mesh.at(HOST)).into_iter().skip(100) {
        mesh.at(MEMBER)
            .handle_frame(peer(HOST), &transmit.frame, NOW_MS)
            .unwrap();
    }
    mesh.settle();
    assert_eq!(mesh.ids(MEMBER), mesh.ids(HOST));
}

#[test]
fn law_news_costs_the_same_in_a_large_log() {
    let posts = 4 * SKIPPED_MIN as u64;
    let mut mesh = team(posts);
    update(&mut mesh, NOW_MS);
    fill(mesh.at(HOST), 2, posts..posts + 1);
    let (report, stored) = update(&mut mesh, NOW_MS);
    assert_eq!(
        (report.rounds, stored, compared(&mut mesh)),
        (1, vec![posts + 1], 1)
    );
    // Everything is compared now and then, and after a lost link.
    let later_ms = NOW_MS + FULL_COMPARISON_MS;
    for (disconnects, expected) in [
        (false, posts + 1),
        (false, 1),
        (true, posts + 1),
        (false, 1),
    ] {
        if disconnects {
            mesh.at(MEMBER).handle_disconnected(&did(HOST));
        }
        update(&mut mesh, later_ms);
        assert_eq!(compared(&mut mesh) as u64, expected);
    }
}

#[test]
#[ignore = "slow"]
fn law_a_large_log_is_loaded_only_if_its_summary_differs() {
    let posts = SUMMARY_STEP as u64 + 10;
    let mut mesh = team(posts);
    mesh.at(MEMBER)
        .rules()
        .refused
        .insert(id_of(&envelope(2, 5)));
    update(&mut mesh, NOW_MS);
    mesh.at(MEMBER).rules().refused.clear();
    mesh.at(MEMBER).handle_disconnected(&did(HOST));
    fill(mesh.at(HOST), 2, posts..posts + 1);
    let (report, stored) = update(&mut mesh, NOW_MS);
    assert_eq!(
        (report.received, stored, compared(&mut mesh) as u64),
        (2, vec![posts + 1, 6], posts)
    );
    let (report, _) = update(&mut mesh, NOW_MS + FULL_COMPARISON_MS);
    assert_eq!((report.rounds, compared(&mut mesh)), (1, 11));
}

#[test]
fn law_skipping_settled_numbers_hides_no_loss() {
    let posts = 2 * SKIPPED_MIN as u64;
    let mut mesh = team(0);
    fill(mesh.at(HOST), MEMBER, 0..posts);
    let refused = id_of(&envelope(MEMBER, posts - 100));
    mesh.at(MEMBER).rules().refused.insert(refused);
    update(&mut mesh, NOW_MS);
    mesh.at(MEMBER).rules().refused.clear();
    assert_eq!(update(&mut mesh, NOW_MS).1, [posts - 99]);
    // The host is restored from a backup, and the member sees no link go down.
    let mut restored = blank();
    fill(&mut restored, MEMBER, 0..posts - 500);
    mesh.nodes.insert(HOST, restored);
    let (report, _) = update(&mut mesh, NOW_MS);
    assert_eq!(report.sent, 500);
    assert_eq!(mesh.ids(HOST).len() as u64, posts);
}

#[test]
#[ignore = "slow"]
fn law_an_outbox_is_sent_once_and_in_order_across_a_restart() {
    let posts = 2 * IN_FLIGHT_MAX as u64;
    let mut mesh = team(0);
    // The timestamps run ahead of the clock.
    fill(mesh.at(MEMBER), MEMBER, 0..posts / 2);
    let mut member = mesh.nodes.remove(&MEMBER).unwrap();
    let rules = member.rules().clone();
    mesh.nodes.insert(
        MEMBER,
        Logs::open(member.into_store().reopened(), rules).unwrap(),
    );
    fill(mesh.at(MEMBER), MEMBER, posts / 2..posts);
    let (report, _) = update(&mut mesh, NOW_MS);
    assert_in_order(&mut mesh, HOST, MEMBER, posts);
    let counters = mesh.at(HOST).counters();
    assert_eq!(
        (counters.known, counters.unexpected, report.pushes),
        (0, 0, 0)
    );
}

#[test]
fn law_a_limited_member_is_slowed_and_never_reordered() {
    const POSTS: u64 = 200;
    let mut mesh = team(0);
    mesh.at(HOST).rules().allowance.work_bytes = 30 * CHECK_WORK_BYTES;
    fill(mesh.at(MEMBER), MEMBER, 0..POSTS);
    let mut now_ms = NOW_MS;
    while mesh.at(MEMBER).waiting(&LOG).unwrap() > 0 {
        assert!(now_ms < NOW_MS + 3_600_000, "it makes no progress");
        mesh.at(MEMBER).start_sync(LOG, did(HOST), now_ms).unwrap();
        mesh.at(MEMBER).flush(now_ms).unwrap();
        // The limit refills while the frames arrive.
        for transmit in owed(mesh.at(MEMBER)) {
            now_ms += 100;
            mesh.at(HOST)
                .handle_frame(peer(MEMBER), &transmit.frame, now_ms)
                .unwrap();
        }
        mesh.at(HOST).flush(now_ms).unwrap();
        pass(&mut mesh, HOST, MEMBER, now_ms);
        mesh.at(MEMBER).give_up(LOG, did(HOST));
        now_ms += 20_000;
    }
    assert!(mesh.at(HOST).counters().refused > 0);
    assert_in_order(&mut mesh, HOST, MEMBER, POSTS);
}

#[test]
fn law_a_refused_post_that_never_returns_stalls_nobody_for_ever() {
    let mut host = blank();
    host.rules().allowance.work_bytes = CHECK_WORK_BYTES;
    let mut answer = |author: u8, number: u64, now_ms: u64| {
        let envelope = envelope(author, number);
        let frame = Frame::Send {
            log: LOG,
            envelope: &envelope,
        };
        host.handle_frame(peer(author), &frame.to_bytes(), now_ms)
            .unwrap();
        host.flush(now_ms).unwrap();
        words(&owed(&mut host)).pop().unwrap()
    };
    assert_eq!(answer(MEMBER, 0, NOW_MS), "ack 1");
    assert_eq!(answer(MEMBER, 1, NOW_MS), "log/exhausted");
    assert_eq!(answer(2, 0, NOW_MS), "ack 2");
    assert_eq!(answer(MEMBER, 2, NOW_MS + RETRY_AWAITED_MS - 1), "log/busy");
    assert_eq!(answer(MEMBER, 2, NOW_MS + RETRY_AWAITED_MS), "ack 3");
}

#[test]
fn law_a_member_that_never_stops_posting_still_reads() {
    let mut mesh = team(3);
    mesh.at(MEMBER).start_sync(LOG, did(HOST), NOW_MS).unwrap();
    fill(mesh.at(MEMBER), MEMBER, 0..200);
    let mut sent = 0;
    for step in 1..=10 {
        let now_ms = NOW_MS + step * POSTING_MS / 4;
        sent += pass(&mut mesh, MEMBER, HOST, now_ms);
        for number in 200 * step..200 * (step + 1) {
            mesh.at(MEMBER)
                .post(LOG, envelope(MEMBER, number), peer(MEMBER), now_ms)
                .unwrap();
        }
        pass(&mut mesh, HOST, MEMBER, now_ms);
    }
    assert!(mesh.ids(MEMBER).contains(&id_of(&envelope(2, 2))));
    assert!(sent > 1_000, "{sent}");
    assert_eq!(mesh.at(HOST).counters().known, 0);
}

#[test]
fn law_a_slow_round_trip_leaves_most_of_the_time_to_posting() {
    const ROUND_TRIP_MS: u64 = POSTING_MS / 2;
    let mut mesh = team(3);
    mesh.at(MEMBER).start_sync(LOG, did(HOST), NOW_MS).unwrap();
    fill(mesh.at(MEMBER), MEMBER, 0..200);
    let mut full_rounds = 0;
    for step in 1..=POSTING_ROUND_TRIPS + 4 {
        let now_ms = NOW_MS + step * ROUND_TRIP_MS;
        full_rounds += u64::from(pass(&mut mesh, MEMBER, HOST, now_ms) >= 200);
        for number in 200 * step..200 * (step + 1) {
            mesh.at(MEMBER)
                .post(LOG, envelope(MEMBER, number), peer(MEMBER), now_ms)
                .unwrap();
        }
        pass(&mut mesh, HOST, MEMBER, now_ms);
        if mesh.ids(MEMBER).contains(&id_of(&envelope(2, 2))) {
            return assert!(full_rounds >= POSTING_ROUND_TRIPS - 1, "{full_rounds}");
        }
    }
    panic!("the member never read");
}
