//! A leaf does not poll a quiet group, and still learns of every change.

use overlane_core::Did;
use overlane_core::group::GroupId;
use overlane_logs::Retention;
use overlane_peer::groups::{
    Ask, EVERY_MS, FOLLOW_MS, FetchFrom, LINK_REMINDERS_MAX, REMINDERS_MAX,
};

use crate::group_laws::fixture::Net;
use crate::group_laws::parts::{ANN, BEN, CEM, add_host, join_from, list, post, read, status};
use crate::group_laws::scenes::{two_hosts, view};

const HOUR_MS: u64 = 3_600_000;

/// Makes a node a leaf, and runs until its greetings no longer keep it a follower.
fn rest(net: &mut Net, leaf: usize) {
    net.reopen_with(leaf, |settings| settings.is_leaf = true);
    net.run_for(2 * FOLLOW_MS);
}

/// The messages that a node sends and receives during `ms`.
fn traffic(net: &mut Net, node: usize, ms: u64) -> u64 {
    let count = |net: &Net| net.nodes[node].groups.said + net.nodes[node].groups.given;
    let before = count(net);
    net.run_for(ms);
    count(net) - before
}

fn resting_member() -> (Net, GroupId) {
    let mut net = Net::linked(2, 11);
    let group = net.team();
    rest(&mut net, 1);
    (net, group)
}

#[test]
fn law_a_quiet_group_costs_a_leaf_no_message() {
    let (mut net, group) = resting_member();
    for posts in 1..=2 {
        assert_eq!(traffic(&mut net, 1, HOUR_MS), 0);
        net.post(0, group, &["news"]);
        net.run_for(1_000);
        assert_eq!(net.held(1, group), posts);
    }
    let account = net.nodes[1].did;
    net.asked(0, Ask::Remove { group, account }).unwrap();
    net.run_for(1_000);
    let error = view(&mut net, 1).courses.remove(0).error;
    assert_eq!(error.as_deref(), Some("group/not_here"));
}

#[test]
fn law_a_lost_notification_is_repeated_a_bounded_number_of_times() {
    let (mut net, group) = resting_member();
    net.group_loss_permille = 1_000;
    net.post(0, group, &["news"]);
    net.run_for(1_000);
    net.group_loss_permille = 0;
    assert_eq!(net.held(1, group), 0);
    net.run_for(2 * EVERY_MS);
    assert_eq!(net.held(1, group), 1);

    net.crash(1);
    net.post(0, group, &["unheard"]);
    let repeats = traffic(&mut net, 0, 48 * HOUR_MS);
    assert_eq!(repeats, u64::from(REMINDERS_MAX) + 1);
}

/// Tells Ann's groups of a link to a node that is on no roster, such as a relay.
fn link_to_relay(net: &mut Net) {
    let now = net.now();
    net.groups(ANN).handle_linked(Did([9; 20]), now);
    net.flush_groups(ANN);
}

#[test]
fn law_a_post_written_offline_leaves_when_its_host_links() {
    for (offline_ms, restarts) in [(4_000, false), (5 * HOUR_MS, false), (4_000, true)] {
        let (mut net, group) = resting_member();
        net.group_loss_permille = 1_000;
        net.post(ANN, group, &["on the train"]);
        net.run_for(offline_ms);
        if restarts {
            net.reopen_groups(ANN);
        }
        // The relay drops the first repeat.
        link_to_relay(&mut net);
        net.run_for(2_000);
        assert_eq!(net.held(BEN, group), 0);
        net.group_loss_permille = 0;
        net.run_for(2_000);
        assert_eq!(net.held(BEN, group), 1, "{offline_ms} ms, {restarts}");

        // A link costs nothing once the member has answered.
        net.run_for(2 * FOLLOW_MS);
        link_to_relay(&mut net);
        assert_eq!(traffic(&mut net, ANN, EVERY_MS), 0);
    }
}

#[test]
fn law_new_links_repeat_a_notification_a_bounded_number_of_times() {
    let (mut net, group) = resting_member();
    net.crash(BEN);
    net.post(ANN, group, &["unheard"]);
    net.run_for(48 * HOUR_MS);
    let mut repeats = 0;
    for _ in 0..10 {
        link_to_relay(&mut net);
        repeats += traffic(&mut net, ANN, EVERY_MS);
    }
    assert_eq!(repeats, u64::from(LINK_REMINDERS_MAX));
}

#[test]
fn law_a_restarted_host_notifies_a_leaf_that_did_not_notice() {
    let (mut net, group) = resting_member();
    net.group_loss_permille = 1_000;
    net.post(0, group, &["before the restart"]);
    net.run_for(1_000);
    net.group_loss_permille = 0;
    // Only the group store is reopened, so no link reveals it.
    net.reopen_groups(0);
    net.run_for(3 * EVERY_MS);
    assert_eq!(net.held(1, group), 1);
    assert_eq!(traffic(&mut net, 1, HOUR_MS), 0);
}

#[test]
fn law_another_host_wakes_a_leaf_whose_host_has_failed() {
    let mut net = Net::linked(3, 13);
    let group = two_hosts(&mut net);
    rest(&mut net, 2);
    assert_eq!(view(&mut net, 2).asks, Some(net.nodes[1].did));
    net.nodes[1].groups.is_deaf = true;
    net.post(0, group, &["news"]);
    net.run_for(5 * EVERY_MS);
    assert_eq!(net.held(2, group), 1);
    assert_eq!(traffic(&mut net, 2, HOUR_MS), 0);
}

#[test]
fn law_a_leaf_that_owns_a_group_is_not_polled_by_its_other_host() {
    let mut net = Net::linked(3, 17);
    let group = two_hosts(&mut net);
    rest(&mut net, 0);
    for posts in 1..=2 {
        assert_eq!(traffic(&mut net, 0, HOUR_MS), 0);
        net.post(0, group, &["from the leaf"]);
        net.post(2, group, &["to the leaf"]);
        net.run_for(5_000);
        assert_eq!([net.held(0, group), net.held(2, group)], [2 * posts; 2]);
        net.reopen_groups(1);
        net.run_for(2 * FOLLOW_MS);
    }
}

/// Ben is a resting leaf that has posted 1, after Ann's 0. Returns his host too.
fn posting_leaf(from: FetchFrom, fails_over: bool) -> (Net, GroupId, usize) {
    let mut net = Net::linked(3, 19);
    let group = net.create(ANN, &[]);
    post(&mut net, ANN, group, 0..1);
    join_from(&mut net, group, from);
    if fails_over {
        add_host(&mut net, group);
        net.run_for(2 * EVERY_MS);
        net.crash(ANN);
    }
    post(&mut net, BEN, group, 1..2);
    rest(&mut net, BEN);
    (net, group, if fails_over { CEM } else { ANN })
}

#[test]
fn law_a_post_costs_a_leaf_one_message_each_way() {
    for from in [FetchFrom::All, FetchFrom::Now] {
        for fails_over in [false, true] {
            let (mut net, group, host) = posting_leaf(from, fails_over);
            net.groups(BEN).logs().rules().set_retention(Retention {
                entries: 4,
                ..Retention::GROUP
            });
            for number in 2..10 {
                net.post(BEN, group, &[&number.to_string()]);
                assert_eq!(
                    traffic(&mut net, BEN, 3 * EVERY_MS),
                    2,
                    "{from:?}, {fails_over}, {number}"
                );
                assert_eq!(status(&mut net, BEN, group).unsent, 0);
                assert_eq!(read(&mut net, BEN, group).last(), Some(&number));
            }
            assert_eq!(read(&mut net, host, group), list(0..10));
            assert_eq!(status(&mut net, BEN, group).refused, 0);
        }
    }
}

#[test]
fn law_a_leaf_syncs_after_a_lost_post_or_an_unnoticed_restore() {
    for fails_over in [false, true] {
        let (mut net, group, host) = posting_leaf(FetchFrom::All, fails_over);
        let backup = net.copied(host);
        net.group_loss_permille = 1_000;
        post(&mut net, BEN, group, 2..3);
        net.group_loss_permille = 0;
        assert_eq!(status(&mut net, BEN, group).unsent, 1);
        net.run_for(5_000);
        assert_eq!(read(&mut net, host, group), list(0..3));

        *net.groups(host).logs().store().memory() = backup;
        net.reopen_groups(host);
        post(&mut net, BEN, group, 3..4);
        net.run_for(2 * EVERY_MS);
        assert_eq!(read(&mut net, host, group), list(0..4));
    }
}

#[test]
fn law_a_leaf_syncs_after_its_limit_of_direct_posts() {
    let (mut net, group) = resting_member();
    let settled = net.counters(BEN).settled;
    for first in (0..256).step_by(64) {
        post(&mut net, BEN, group, first..first + 64);
    }
    assert_eq!(net.counters(BEN).settled, settled);
    post(&mut net, BEN, group, 256..257);
    assert_eq!(net.counters(BEN).settled, settled + 1);
}
