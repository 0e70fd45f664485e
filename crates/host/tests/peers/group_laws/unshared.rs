//! A host remembers what no other host has, and every stop hands that over or names it.

use overlane_core::group::GroupId;
use overlane_logs::{Change, LogStore};
use overlane_peer::groups::{Ask, EVERY_MS, GroupDrain, Reply, Unshared};

use super::fixture::Net;
use super::latest::retain;
use super::parts::{ANN, BEN, CEM, add_host, list, post, read, status};

/// The time for a confirming sync after the last post.
const CONFIRMED_MS: u64 = 3_000;

/// Ann and Cem host the group, and Ben follows Ann.
fn two_hosts(seed: u64) -> (Net, GroupId) {
    let mut net = Net::linked(3, seed);
    let group = net.create(ANN, &[]);
    let ticket = net.invite_with_history(ANN, group, BEN);
    net.join(BEN, ticket);
    add_host(&mut net, group);
    net.run_for(CONFIRMED_MS);
    assert_eq!(unshared(&mut net, group), None);
    (net, group)
}

fn unshared(net: &mut Net, group: GroupId) -> Option<Unshared> {
    status(net, ANN, group).unshared
}

fn set_line(net: &mut Net, is_up: bool) {
    for other in 1..net.nodes.len() {
        if is_up {
            net.link(ANN, other);
        } else {
            net.unlink(ANN, other);
        }
    }
}

fn remove(net: &mut Net, group: GroupId, node: usize) {
    let account = net.nodes[node].did;
    net.asked(ANN, Ask::Remove { group, account }).unwrap();
}

/// Drains Ann until she awaits nobody, or for 3 s, and switches her off. Returns what is left.
fn stop(net: &mut Net) -> GroupDrain {
    let began = net.now();
    net.groups(ANN).begin_drain(began);
    let mut state = GroupDrain::default();
    for _ in 0..60 {
        net.flush_groups(ANN);
        let now = net.now();
        state = net.groups(ANN).drain_state(now).unwrap();
        if state.awaited.is_empty() {
            break;
        }
        net.run_for(50);
    }
    net.crash(ANN);
    state
}

#[test]
fn law_every_stop_names_a_removal_until_another_host_has_it() {
    for seed in 0..4 {
        let (mut net, group) = two_hosts(seed);
        let with = Some(net.nodes[CEM].did);
        net.asked(BEN, Ask::Sync { group, with }).unwrap();
        set_line(&mut net, false);
        remove(&mut net, group, BEN);
        post(&mut net, ANN, group, 0..2);
        net.crash(ANN);
        for _ in 0..2 {
            net.start(ANN);
            let left = stop(&mut net);
            let (_, name, unshared) = &left.unshared[0];
            assert_eq!((left.posts, name.as_str()), (2, "team"));
            assert_eq!(unshared.removals, [net.nodes[BEN].did]);
            assert!(unshared.is_stuck);
        }

        set_line(&mut net, true);
        net.start(ANN);
        let left = stop(&mut net);
        assert_eq!((left.posts, left.unshared), (0, vec![]), "seed {seed}");
        post(&mut net, CEM, group, 2..3);
        net.run_for(2 * EVERY_MS);
        assert_eq!(read(&mut net, CEM, group), list(0..3));
        assert_eq!(net.held(BEN, group), 0);

        set_line(&mut net, false);
        net.start(ANN);
        assert_eq!(stop(&mut net), GroupDrain::default());
    }
}

#[test]
fn law_a_stop_hands_a_hosts_posts_to_another_host() {
    for posts in [1, 40] {
        let (mut net, group) = two_hosts(posts);
        net.post(ANN, group, &vec!["7"; posts as usize]);
        let left = stop(&mut net);
        assert_eq!((left.posts, left.unshared), (0, vec![]));
        assert_eq!(net.held(CEM, group), posts);
    }
}

#[test]
fn law_a_members_copy_does_not_stand_in_for_another_hosts() {
    let (mut net, group) = two_hosts(1);
    net.crash(CEM);
    post(&mut net, ANN, group, 0..1);
    post(&mut net, BEN, group, 1..3);
    assert_eq!(net.held(BEN, group), 3);
    let left = unshared(&mut net, group).unwrap();
    assert_eq!(
        (left.posts, left.member_posts, left.is_stuck),
        (1, 2, false)
    );
    net.run_for(EVERY_MS);
    assert!(unshared(&mut net, group).unwrap().is_stuck);

    net.start(CEM);
    net.run_for(CONFIRMED_MS);
    assert_eq!(unshared(&mut net, group), None);
    assert_eq!(status(&mut net, CEM, group).unshared, None);
}

#[test]
fn law_a_running_host_gets_its_posts_confirmed_without_sending_them_twice() {
    let (mut net, group) = two_hosts(2);
    post(&mut net, ANN, group, 0..50);
    net.run_for(CONFIRMED_MS);
    assert_eq!(unshared(&mut net, group), None);
    assert_eq!(net.groups(CEM).logs().counters().known, 0);
}

#[test]
fn law_the_only_host_remembers_its_posts_until_a_member_fetches_them() {
    let mut net = Net::linked(3, 3);
    let group = net.team();
    set_line(&mut net, false);
    remove(&mut net, group, CEM);
    assert_eq!(unshared(&mut net, group), None, "no other node serves Cem");
    post(&mut net, ANN, group, 0..3);
    for _ in 0..2 {
        assert_eq!(stop(&mut net).posts, 3);
        net.start(ANN);
    }
    set_line(&mut net, true);
    assert_eq!(stop(&mut net).posts, 0);
    assert_eq!(net.held(BEN, group), 3);

    net.start(ANN);
    post(&mut net, ANN, group, 3..4);
    set_line(&mut net, false);
    assert_eq!(stop(&mut net).posts, 0, "Ben has fetched it");
}

#[test]
fn law_a_removed_host_gets_its_removal_in_a_later_run() {
    let (mut net, group) = two_hosts(4);
    net.crash(BEN);
    set_line(&mut net, false);
    remove(&mut net, group, CEM);
    let left = stop(&mut net);
    assert_eq!(left.unshared[0].2.removals, [net.nodes[CEM].did]);

    set_line(&mut net, true);
    net.start(ANN);
    assert_eq!(stop(&mut net).unshared, []);
    assert!(!net.groups(CEM).view_of(group).unwrap().host);
}

#[test]
fn law_a_first_other_host_lacks_the_whole_log_until_it_joins() {
    let mut net = Net::linked(3, 5);
    let group = net.create(ANN, &[]);
    post(&mut net, ANN, group, 0..5);
    assert_eq!(unshared(&mut net, group), None);
    let invite = Ask::Invite {
        group,
        account: net.nodes[CEM].did,
        member: None,
        hosts: true,
        earlier_posts: false,
    };
    let Ok(Reply::Ticket(ticket)) = net.asked(ANN, invite) else {
        panic!("no ticket")
    };
    net.run_for(2 * EVERY_MS);
    let left = unshared(&mut net, group).unwrap();
    assert_eq!((left.posts, left.roster, left.is_stuck), (5, true, true));
    net.join(CEM, *ticket);
    net.run_for(2 * CONFIRMED_MS);
    assert_eq!(unshared(&mut net, group), None);
}

#[test]
fn law_evicted_posts_and_undone_removals_are_not_reported() {
    let (mut net, group) = two_hosts(6);
    set_line(&mut net, false);
    retain(&mut net, ANN, group, |retention| {
        retention.keep_posts = Some(4)
    });
    post(&mut net, ANN, group, 0..9);
    remove(&mut net, group, BEN);
    net.invite_with_history(ANN, group, BEN);
    let left = unshared(&mut net, group).unwrap();
    assert_eq!((left.posts, left.roster), (4, true));
    assert_eq!(left.removals, []);
}

#[test]
fn law_a_store_without_the_record_reports_nothing() {
    let (mut net, group) = two_hosts(7);
    set_line(&mut net, false);
    post(&mut net, ANN, group, 0..2);
    let mut store = net.copied(ANN);
    let rows = store.rows(&[0xb7]).unwrap();
    assert_eq!(rows.len(), 1);
    let deletions = rows
        .into_iter()
        .map(|(key, _)| Change::Row { key, value: None });
    store.commit(deletions.collect()).unwrap();
    net.put_back(ANN, store);
    assert_eq!(stop(&mut net), GroupDrain::default());
}
