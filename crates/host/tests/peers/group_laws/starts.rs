//! Starts that hold on every host: readers from `now` and `last`, returned posts, and counted losses.

use overlane_core::group::GroupId;
use overlane_logs::{Change, LogStore, Retention};
use overlane_peer::groups::{Ask, AskId, EVERY_MS, FetchFrom, GroupCursor, Reply};

use super::fixture::Net;
use super::latest::retain;
use super::parts::{ANN, BEN, CEM, add_host, drain, join_from, list, post, read, status};

/// A further member.
const DEE: usize = 3;

fn switch_to(net: &mut Net, group: GroupId, host: usize) {
    let with = Some(net.nodes[host].did);
    net.asked(BEN, Ask::Sync { group, with }).unwrap();
    net.run_for(2_000);
}

#[test]
fn law_the_latest_value_does_not_go_back_when_a_host_regains_an_older_one() {
    for backed_up in [0, 1] {
        let mut net = Net::linked(4, 1);
        let group = net.create(ANN, &[]);
        let tickets = [BEN, CEM, DEE].map(|member| net.invite_with_history(ANN, group, member));
        net.join(BEN, tickets[0].clone());
        net.join(CEM, tickets[1].clone());
        post(&mut net, ANN, group, 0..backed_up);
        let (backup, mut cursor) = (net.copied(ANN), GroupCursor::latest());
        assert_eq!(
            drain(&mut net, BEN, group, &mut cursor).0,
            list(0..backed_up)
        );
        net.crash(BEN);
        post(&mut net, ANN, group, 1..2);
        net.crash(CEM);
        net.put_back(ANN, backup);
        post(&mut net, ANN, group, 2..3);
        net.start(BEN);
        net.run_for(2_000);
        assert_eq!(drain(&mut net, BEN, group, &mut cursor), (vec![2], 0));
        net.start(CEM);
        net.run_for(2 * EVERY_MS);
        assert_eq!(read(&mut net, BEN, group).last(), Some(&1));
        assert_eq!(drain(&mut net, BEN, group, &mut cursor).0, [0; 0]);

        let now = net.now();
        net.groups(DEE).join_from(
            AskId(1 << 40),
            tickets[2].clone(),
            None,
            FetchFrom::Last(1),
            now,
        );
        net.run_for(2_000);
        for node in [ANN, BEN, CEM, DEE] {
            assert_eq!(
                drain(&mut net, node, group, &mut GroupCursor::latest()).0,
                [2],
                "node {node}"
            );
        }
    }
}

#[test]
fn law_a_reader_from_now_gets_an_offline_post_and_no_history_from_another_host() {
    for from in [FetchFrom::All, FetchFrom::Now] {
        let mut net = Net::linked(4, 2);
        let group = net.create(ANN, &[]);
        let ticket = net.invite_with_history(ANN, group, DEE);
        net.join(DEE, ticket);
        add_host(&mut net, group);
        post(&mut net, DEE, group, 0..10);
        retain(&mut net, ANN, group, |retention| {
            retention.keep_ms = Some(1)
        });
        retain(&mut net, ANN, group, |_| ());
        net.unlink(DEE, ANN);
        net.unlink(DEE, CEM);
        post(&mut net, DEE, group, 10..12);
        net.unlink(BEN, CEM);
        join_from(&mut net, group, from);
        let mut cursor = GroupCursor::now();
        assert_eq!(drain(&mut net, BEN, group, &mut cursor), (vec![], 0));
        net.unlink(BEN, ANN);
        net.link(DEE, ANN);
        net.run_for(2_000);
        net.link(BEN, CEM);
        switch_to(&mut net, group, CEM);
        assert_eq!(
            net.held(BEN, group),
            if from == FetchFrom::All { 12 } else { 2 }
        );
        assert_eq!(
            drain(&mut net, CEM, group, &mut cursor.clone()),
            (list(10..12), 0)
        );
        assert_eq!(drain(&mut net, BEN, group, &mut cursor), (list(10..12), 0));
    }
}

fn returns_posts(posts: u64) {
    let mut net = Net::linked(2, 3);
    let group = net.create(ANN, &[]);
    post(&mut net, ANN, group, 0..2);
    join_from(&mut net, group, FetchFrom::Now);
    // The second restore finds a member that already numbers for itself.
    for first in [2, 2 + 2 * posts] {
        let backup = net.copied(ANN);
        post(&mut net, ANN, group, first..first + posts);
        post(&mut net, BEN, group, first + posts..first + 2 * posts);
        net.crash(BEN);
        net.put_back(ANN, backup);
        net.start(BEN);
        net.run_for(3 * EVERY_MS);
        let mut regained = read(&mut net, ANN, group);
        regained.sort_unstable();
        assert_eq!(regained, list(0..first + 2 * posts));
    }
    let known = net.groups(ANN).logs().counters().known;
    post(&mut net, BEN, group, 0..3);
    net.run_for(3 * EVERY_MS);
    assert_eq!(
        net.groups(ANN).logs().counters().known,
        known,
        "no post is sent twice"
    );
    assert_eq!(net.held(BEN, group), 4 * posts + 3);
}

#[test]
fn law_a_partial_member_returns_the_posts_that_its_host_has_lost() {
    returns_posts(5);
}

#[test]
#[ignore = "slow"]
fn group_a_partial_member_returns_more_than_one_batch() {
    returns_posts(700);
}

#[test]
fn law_evicted_posts_are_counted_at_once_after_a_failover() {
    for from in [FetchFrom::All, FetchFrom::Now] {
        let mut net = Net::linked(3, 4);
        let group = net.create(ANN, &[]);
        post(&mut net, ANN, group, 0..5);
        join_from(&mut net, group, from);
        add_host(&mut net, group);
        for host in [ANN, CEM, ANN] {
            switch_to(&mut net, group, host);
        }
        for with in [None, Some(net.nodes[CEM].did)] {
            let plan = net.asked(BEN, Ask::Plan { group, with });
            assert!(
                matches!(plan, Ok(Reply::Planned(plan)) if plan.receive == 0),
                "{plan:?}"
            );
        }
        let mut cursor = GroupCursor::now();
        drain(&mut net, BEN, group, &mut cursor);
        net.crash(BEN);
        retain(&mut net, ANN, group, |retention| {
            retention.keep_posts = Some(4)
        });
        // The loss spans two of the author's streams.
        post(&mut net, ANN, group, 5..15);
        net.crash(ANN);
        net.start(ANN);
        post(&mut net, ANN, group, 15..25);
        net.start(BEN);
        net.run_for(2_000);
        assert_eq!(drain(&mut net, BEN, group, &mut cursor), (list(21..25), 16));
        assert_eq!(status(&mut net, BEN, group).gaps, []);
    }
}

#[test]
fn law_a_member_keeps_the_latest_values_like_its_host_unless_it_declines() {
    let mut net = Net::linked(3, 5);
    let group = net.team();
    post(&mut net, ANN, group, 0..3);
    retain(&mut net, ANN, group, |retention| {
        retention.keep_latest = true
    });
    retain(&mut net, CEM, group, |retention| {
        retention.expire_latest = true
    });
    net.crash(ANN);
    for (member, kept) in [(BEN, vec![2]), (CEM, vec![])] {
        net.crash(member);
        net.start(member);
        net.groups(member).logs().rules().set_retention(Retention {
            age_ms: 1_000,
            ..Retention::GROUP
        });
        net.run_for(2 * EVERY_MS);
        assert_eq!(read(&mut net, member, group), kept);
    }
}

#[test]
fn group_cursors_start_at_a_count_or_a_time_and_the_status_shows_the_excess() {
    let mut net = Net::linked(1, 6);
    let group = net.team();
    post(&mut net, ANN, group, 0..5);
    let since = GroupCursor::since(net.now().wall_ms);
    post(&mut net, ANN, group, 5..9);
    for (mut cursor, first) in [
        (since, 5),
        (GroupCursor::newest(2), 7),
        (GroupCursor::newest(99), 0),
    ] {
        assert_eq!(
            drain(&mut net, ANN, group, &mut cursor),
            (list(first..9), 0)
        );
    }
    for (entries, age_ms, excess) in [(9, 9_000, 0), (2, 9_000, 7), (9, 2_000, 5)] {
        net.groups(ANN).logs().rules().set_retention(Retention {
            entries,
            age_ms,
            ..Retention::GROUP
        });
        assert_eq!(status(&mut net, ANN, group).excess, excess);
    }
}

/// Reads Ann's posts from a time on. Also returns how many stored posts that took.
fn read_since(net: &mut Net, group: GroupId, since_ms: u64) -> (Vec<u64>, u64) {
    let before = net.groups(ANN).logs().store().memory().envelopes_read;
    let (posts, missed) = drain(net, ANN, group, &mut GroupCursor::since(since_ms));
    assert_eq!(missed, 0);
    let read = net.groups(ANN).logs().store().memory().envelopes_read - before;
    (posts, read)
}

/// The keys of the rows with the dates of Ann's posts.
fn date_rows(net: &mut Net) -> Vec<Vec<u8>> {
    let rows = net.groups(ANN).logs().store().rows(&[0xbd]).unwrap();
    rows.into_iter().map(|(key, _)| key).collect()
}

#[test]
fn law_a_reader_from_a_time_reads_at_most_one_block_of_older_posts() {
    let mut net = Net::linked(1, 6);
    let group = net.team();
    let mut starts = Vec::new();
    // The node restarts within a block, and at the end of one.
    for posts in [0..300, 300..511, 511..1_100, 1_100..1_103] {
        starts.push((net.now().wall_ms, posts.start));
        post(&mut net, ANN, group, posts);
        net.reopen_groups(ANN);
    }
    starts.push((net.now().wall_ms, 1_103));
    for &(since_ms, first) in &starts {
        let (posts, read) = read_since(&mut net, group, since_ms);
        assert_eq!(posts, list(first..1_103));
        assert!(read <= 256 + 1_103 - first, "{read} posts from {first}");
    }

    // The rows go with their posts.
    assert_eq!(date_rows(&mut net).len(), 4);
    net.groups(ANN).logs().rules().set_retention(Retention {
        entries: 500,
        ..Retention::GROUP
    });
    net.run_for(3 * EVERY_MS);
    assert_eq!(date_rows(&mut net).len(), 2);
    assert_eq!(read_since(&mut net, group, 0).0, list(603..1_103));
}

#[test]
fn law_a_reader_from_a_time_gets_a_post_that_arrived_before_its_date() {
    let mut net = Net::linked(2, 6);
    let group = net.team();
    net.set_clock(BEN, 120_000);
    post(&mut net, BEN, group, 0..1);
    // Only the store has that post's date when its block is closed.
    net.reopen_groups(ANN);
    post(&mut net, ANN, group, 1..300);
    let since_ms = net.now().wall_ms;
    post(&mut net, ANN, group, 300..301);
    assert_eq!(read_since(&mut net, group, since_ms).0, [0, 300]);
}

#[test]
#[ignore = "slow"]
fn law_a_reader_from_a_time_does_not_read_a_whole_log_without_dates() {
    let mut net = Net::linked(1, 6);
    let group = net.team();
    post(&mut net, ANN, group, 0..9_000);
    net.run_for(10 * EVERY_MS);
    let since_ms = net.now().wall_ms;
    post(&mut net, ANN, group, 9_000..9_003);
    let rows = date_rows(&mut net).into_iter();
    let deletions = rows.map(|key| Change::Row { key, value: None }).collect();
    net.groups(ANN).logs().store().commit(deletions).unwrap();
    let (posts, read) = read_since(&mut net, group, since_ms);
    assert_eq!(posts, list(9_000..9_003));
    assert!(read < 4_500, "{read} posts were read");
}
