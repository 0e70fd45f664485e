//! A group's first read waits for a host that is answering, and says how that has ended.

use overlane_core::group::GroupId;
use overlane_host::lifecycle::{
    FIRST_SYNC_MS, FirstSync, FirstSyncs, Freshness, Readiness, SyncStep,
};
use overlane_peer::groups::Ask;

use super::fixture::Net;
use super::parts::{ANN, BEN, CEM, add_host, post};
use crate::mesh::Mesh;

/// It is no member.
const RELAY: usize = 3;

const POSTS: u64 = 5;

/// Ben has just started without a link. He lacks some posts, which Ann and the second host Cem both have.
fn behind() -> (Net, GroupId) {
    let mut net = Net::linked(4, 1);
    let group = net.create(ANN, &[]);
    let ticket = net.invite(ANN, group, BEN);
    net.join(BEN, ticket);
    add_host(&mut net, group);
    net.run_for(2_000);
    net.unlink(BEN, ANN);
    net.unlink(BEN, CEM);
    net.unlink(BEN, RELAY);
    net.crash(BEN);
    post(&mut net, ANN, group, 0..POSTS);
    net.run_until_all_hold(&[ANN, CEM], group, POSTS);
    net.start(BEN);
    (net, group)
}

fn needed_sync(net: &mut Net, group: GroupId) -> Option<FirstSync> {
    let view = net.groups(BEN).view_of(group).unwrap();
    FirstSync::before_read(&view, net.host(BEN).readiness())
}

/// Ben's own host, and the other one.
fn hosts(net: &mut Net, group: GroupId) -> (usize, usize) {
    let own = net.groups(BEN).view_of(group).unwrap().asks;
    if own == Some(net.nodes[ANN].did) {
        (ANN, CEM)
    } else {
        (CEM, ANN)
    }
}

/// Runs Ben's first sync as a driver does. Also returns its duration.
fn first_sync(net: &mut Net, group: GroupId) -> (Freshness, u64) {
    let mut sync = needed_sync(net, group).expect("he has not synced");
    let mut asked = None;
    net.time(|mesh| {
        if let Some(reply) = asked.and_then(|id| mesh.nodes[BEN].groups.answers.remove(&id)) {
            sync.handle_reply(reply.as_ref().ok());
        }
        // A driver may drop a poll that has returned no step.
        let mut polled = sync.clone();
        while let Some(step) = mesh.poll_wait(BEN, &mut polled) {
            sync = polled.clone();
            match step {
                SyncStep::Sync(with) => {
                    asked = Some(mesh.ask_groups(BEN, Ask::Sync { group, with }))
                }
                SyncStep::Done(freshness) => return Some(freshness),
            }
        }
        None
    })
}

#[test]
fn law_a_first_read_has_the_posts_of_its_host_or_of_a_linked_spare() {
    for is_own_absent in [false, true] {
        let (mut net, group) = behind();
        let (own, spare) = hosts(&mut net, group);
        net.link(BEN, if is_own_absent { spare } else { own });
        assert_eq!(first_sync(&mut net, group).0, Freshness::Current);
        assert_eq!(net.held(BEN, group), POSTS);
        assert!(needed_sync(&mut net, group).is_none());
    }
}

#[test]
fn law_a_first_read_finds_a_spare_host_behind_a_relay() {
    let (mut net, group) = behind();
    let (own, spare) = hosts(&mut net, group);
    net.crash(own);
    let mesh: &mut Mesh = &mut net;
    mesh.may_close = true;
    mesh.strangers.insert([BEN, spare]);
    mesh.join_one(spare);
    mesh.join_one(RELAY);
    mesh.run_for(1_000);
    mesh.join_leaf(BEN);
    mesh.link(BEN, RELAY);
    mesh.run_for(100);
    assert_eq!(first_sync(&mut net, group).0, Freshness::Current);
    assert!(!Mesh::linked(&net, BEN, spare));
    assert_eq!(net.held(BEN, group), POSTS);
}

#[test]
fn law_a_first_read_does_not_wait_for_absent_hosts() {
    let (mut net, group) = behind();
    assert_eq!(first_sync(&mut net, group), (Freshness::Offline, 0));
}

#[test]
fn law_a_first_read_gives_up_on_a_slow_host_and_says_so() {
    let (mut net, group) = behind();
    let (own, _) = hosts(&mut net, group);
    net.nodes[own].groups.is_deaf = true;
    net.link(BEN, own);
    assert_eq!(
        first_sync(&mut net, group),
        (Freshness::Unfinished, FIRST_SYNC_MS)
    );
    assert!(needed_sync(&mut net, group).is_some());
}

#[test]
fn law_readers_share_one_first_sync_for_each_outage() {
    let mut syncs = FirstSyncs::default();
    let group = GroupId([1; 32]);
    let mut readiness = Readiness::default();
    assert_eq!(*syncs.get_or_begin(group, readiness, || 1), 1);
    assert_eq!(*syncs.get_or_begin(group, readiness, || 2), 1);
    readiness.stale_ms = 1;
    assert_eq!(*syncs.get_or_begin(group, readiness, || 3), 3);
    syncs.forget(group);
    assert_eq!(*syncs.get_or_begin(group, readiness, || 4), 4);
}
