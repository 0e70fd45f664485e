//! A post reaches the other members without a sync, and a sync repairs whatever the feed misses.

use overlane_core::group::GroupId;
use overlane_logs::LogId;
use overlane_peer::groups::{Ask, EVERY_MS, FEED_WINDOW, FetchFrom};

use super::fixture::Net;
use super::parts::{ANN, BEN, CEM, add_host, join_from, list, post, read, status};

/// Ann hosts the group, and Ben and Cem have nothing left to do.
fn at_rest(seed: u64) -> (Net, GroupId) {
    let mut net = Net::linked(3, seed);
    let group = net.team();
    post(&mut net, ANN, group, 0..1);
    (net, group)
}

fn syncs(net: &Net) -> [u64; 2] {
    [BEN, CEM].map(|node| net.counters(node).settled)
}

fn revision(net: &mut Net, node: usize, group: GroupId) -> u64 {
    let roster = net.groups(node).logs().rules().roster(&LogId::group(group));
    roster.unwrap().subject().revision()
}

#[test]
fn law_a_post_takes_one_commit_at_each_node_and_no_sync() {
    for seed in 0..3 {
        let (mut net, group) = at_rest(seed);
        let before = syncs(&net);
        let commits = |net: &mut Net| {
            [ANN, BEN, CEM].map(|node| net.groups(node).logs().store().memory().commits)
        };
        for number in 1..4 {
            let [ann, ben, cem] = commits(&mut net);
            post(&mut net, BEN, group, number..number + 1);
            // The author stores its post a second time, under the host's number.
            assert_eq!(commits(&mut net), [ann + 1, ben + 2, cem + 1]);
            assert_eq!(read(&mut net, CEM, group), list(0..number + 1));
        }
        assert_eq!(syncs(&net), before, "seed {seed}");
    }
}

#[test]
fn law_posts_that_cross_need_no_sync() {
    for seed in 0..4 {
        let (mut net, group) = at_rest(seed);
        let before = syncs(&net);
        for _ in 0..10 {
            for node in [ANN, BEN, CEM] {
                net.post(node, group, &[&node.to_string(), "9"]);
            }
            net.run_for(50);
        }
        let all = read(&mut net, ANN, group);
        assert_eq!(all.len(), 61);
        for node in [BEN, CEM] {
            assert_eq!(read(&mut net, node, group), all, "seed {seed}");
        }
        assert_eq!(syncs(&net), before, "seed {seed}");
    }
}

#[test]
fn law_an_own_post_that_is_stored_before_the_feed_begins_keeps_its_turn() {
    for seed in 0..6 {
        // The members post while their first syncs are running.
        let mut net = Net::linked(3, seed);
        let group = net.team();
        for node in [ANN, BEN, CEM] {
            net.post(node, group, &[&node.to_string()]);
        }
        net.run_for(1_000);
        let all = read(&mut net, ANN, group);
        for node in [BEN, CEM] {
            assert_eq!(read(&mut net, node, group), all, "seed {seed}");
        }
    }
}

#[test]
fn law_a_gap_starts_a_sync_and_the_feed_resumes() {
    let (mut net, group) = at_rest(5);
    net.group_loss_permille = 1_000;
    post(&mut net, ANN, group, 1..2);
    net.group_loss_permille = 0;
    // No member has confirmed it, although it was sent.
    assert_eq!(status(&mut net, ANN, group).unshared.unwrap().posts, 1);
    let after_the_gap = syncs(&net).map(|settled| settled + 1);
    for number in 2..4 {
        post(&mut net, ANN, group, number..number + 1);
        assert_eq!(read(&mut net, BEN, group), list(0..number + 1));
        assert_eq!(syncs(&net), after_the_gap);
    }
    assert_eq!(status(&mut net, ANN, group).unshared, None);
}

#[test]
fn law_more_posts_than_the_window_are_fetched_by_a_sync() {
    let (mut net, group) = at_rest(6);
    let (before, window) = (syncs(&net), FEED_WINDOW as u64);
    post(&mut net, ANN, group, 1..1 + window);
    assert_eq!(syncs(&net), before);
    post(&mut net, ANN, group, 1 + window..2 + 2 * window);
    assert_eq!(syncs(&net), before.map(|settled| settled + 1));
    assert_eq!(read(&mut net, BEN, group), list(0..2 + 2 * window));
    assert_eq!(net.groups(BEN).logs().counters().known, 0);
}

#[test]
fn law_a_removed_member_is_fed_nothing_and_a_post_brings_the_roster() {
    let (mut net, group) = at_rest(7);
    let account = net.nodes[CEM].did;
    // Neither member hears of the removal, nor does Ben of his first post after it.
    net.group_loss_permille = 1_000;
    net.asked(ANN, Ask::Remove { group, account }).unwrap();
    post(&mut net, BEN, group, 1..2);
    net.group_loss_permille = 0;
    post(&mut net, BEN, group, 2..3);
    assert_eq!(
        revision(&mut net, BEN, group),
        revision(&mut net, ANN, group)
    );
    post(&mut net, ANN, group, 3..4);
    net.run_for(2 * EVERY_MS);
    assert_eq!(read(&mut net, BEN, group), list(0..4));
    assert_eq!(net.held(CEM, group), 1);
}

#[test]
fn law_a_member_that_posts_during_its_syncs_comes_to_rest() {
    let (mut net, group) = at_rest(8);
    let before = net.counters(BEN).settled;
    net.ask_groups(BEN, Ask::Sync { group, with: None });
    // A post follows every few steps, so each sync meets one.
    for number in 1..40 {
        net.post(BEN, group, &[&number.to_string()]);
        for _ in 0..4 {
            net.step();
        }
    }
    net.run_for(1_000);
    assert_eq!(read(&mut net, CEM, group), list(0..40));
    let settled = net.counters(BEN).settled - before;
    assert!(settled <= 2, "{settled} syncs");
}

#[test]
#[ignore = "slow"]
fn law_a_post_costs_no_more_in_a_long_log_with_two_hosts_and_a_failover() {
    let mut net = Net::linked(3, 9);
    let group = net.create(ANN, &[]);
    add_host(&mut net, group);
    join_from(&mut net, group, FetchFrom::All);
    let with = Some(net.nodes[CEM].did);
    net.asked(BEN, Ask::Sync { group, with }).unwrap();
    post(&mut net, ANN, group, 0..1_100);
    net.run_for(5_000);
    post(&mut net, ANN, group, 1_100..1_101);
    net.run_for(5_000);

    let log = LogId::group(group);
    let work = |net: &mut Net| {
        [ANN, BEN, CEM].map(|node| net.groups(node).logs().store().memory().index_bytes(&log))
    };
    for (number, author) in (1_101..).zip([ANN, BEN, CEM]) {
        let before = work(&mut net);
        post(&mut net, author, group, number..number + 1);
        // That includes the sync in which the other host confirms the post.
        net.run_for(3_000);
        for (after, before) in work(&mut net).into_iter().zip(before) {
            // The index of the whole log has 44,000 bytes.
            assert!(after - before < 8_000, "{} bytes", after - before);
        }
        for node in [ANN, BEN, CEM] {
            assert_eq!(net.held(node, group), number + 1);
            assert_eq!(status(&mut net, node, group).unshared, None);
        }
    }
    assert_eq!(read(&mut net, BEN, group), list(0..1_104));
}
