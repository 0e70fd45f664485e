//! An author learns of the posts that a host has lost after the author evicted them.

use std::collections::BTreeSet;

use overlane_core::group::GroupId;
use overlane_core::wire::cbor::Writer;
use overlane_logs::{EnvelopeId, LogStore, Retention};
use overlane_peer::groups::{Ask, EVERY_MS, FetchFrom, Reply};

use crate::group_laws::fixture::Net;
use crate::group_laws::parts::{join_from, status};
use crate::group_laws::scenes::{say, two_hosts};

const LAST_POST: Retention = Retention {
    entries: 1,
    ..Retention::GROUP
};

/// Long enough for a failover and the audit after it.
const AUDITED_MS: u64 = 6 * EVERY_MS;

fn post(net: &mut Net, node: usize, group: GroupId, count: u8) -> BTreeSet<EnvelopeId> {
    let bodies = (0..count).map(|number| vec![number]).collect();
    let Ok(Reply::Posted(posted)) = net.asked(node, Ask::Post { group, bodies }) else {
        panic!("not posted")
    };
    net.run_for(EVERY_MS);
    posted.iter().map(|post| post.id).collect()
}

/// Writes posts that a host confirms, and one more that evicts them at their author.
fn post_and_evict(net: &mut Net, node: usize, group: GroupId, count: u8) -> BTreeSet<EnvelopeId> {
    net.groups(node).logs().rules().set_retention(LAST_POST);
    let evicted = post(net, node, group, count);
    post(net, node, group, 1);
    assert_eq!(net.held(node, group), 1);
    evicted
}

fn lost(net: &mut Net, node: usize, group: GroupId) -> BTreeSet<EnvelopeId> {
    let refused = net.groups(node).refused_posts(group).unwrap().into_iter();
    refused
        .filter(|post| post.code == "group/lost_by_host")
        .map(|post| post.id)
        .collect()
}

fn listed(net: &mut Net, node: usize) -> usize {
    net.copied(node).rows(&[0xb3]).unwrap().len()
}

#[test]
fn law_group_author_learns_what_a_restored_host_lost() {
    let mut net = Net::linked(2, 1);
    let group = net.team();
    post_and_evict(&mut net, 1, group, 2);
    let backup = net.copied(0);
    // They take more than one request.
    let evicted = post_and_evict(&mut net, 1, group, 70);
    net.put_back(0, backup);
    post(&mut net, 0, group, 1);
    net.run_until(|net| net.counters(1).went_over > 0);
    net.run_steps();
    net.crash(1);
    net.start(1);
    net.run_for(AUDITED_MS);
    assert_eq!(lost(&mut net, 1, group), evicted);
    assert_eq!(listed(&mut net, 1), 0);
}

/// Node 2 has failed over to node 0. Only node 1, which is down, has had the returned posts.
fn stranded() -> (Net, GroupId, BTreeSet<EnvelopeId>) {
    let mut net = Net::linked(3, 2);
    let group = two_hosts(&mut net);
    net.groups(1).logs().rules().set_retention(LAST_POST);
    net.crash(0);
    let evicted = post_and_evict(&mut net, 2, group, 3);
    net.crash(1);
    net.start(0);
    net.run_for(AUDITED_MS);
    assert_eq!(listed(&mut net, 2), 3);
    assert_eq!(
        lost(&mut net, 2, group),
        [].into(),
        "the silent host may return"
    );
    (net, group, evicted)
}

#[test]
fn law_group_a_post_that_a_removed_host_has_served_is_not_lost() {
    let (mut net, group, _) = stranded();
    let account = net.nodes[1].did;
    net.asked(0, Ask::Remove { group, account }).unwrap();
    net.run_for(AUDITED_MS);
    assert_eq!(lost(&mut net, 2, group), [].into());
    assert_eq!(listed(&mut net, 2), 0);
    assert_eq!(status(&mut net, 2, group).audit_awaits, None);
}

#[test]
fn law_group_only_posts_after_the_removal_of_a_host_are_audited() {
    let mut net = Net::linked(4, 2);
    let group = two_hosts(&mut net);
    post_and_evict(&mut net, 2, group, 3);
    let [host, member] = [1, 3].map(|node| net.nodes[node].did);
    net.asked(
        0,
        Ask::Remove {
            group,
            account: host,
        },
    )
    .unwrap();
    net.run_for(AUDITED_MS);
    let backup = net.copied(0);
    net.crash(3);
    let evicted = post_and_evict(&mut net, 2, group, 2);
    net.crash(2);
    net.put_back(0, backup);
    post(&mut net, 0, group, 1);
    // The removal of a member excuses nothing.
    net.asked(
        0,
        Ask::Remove {
            group,
            account: member,
        },
    )
    .unwrap();
    net.start(2);
    net.run_until(|net| listed(net, 2) > 0);
    assert_eq!(listed(&mut net, 2), evicted.len());
    net.run_for(AUDITED_MS);
    assert_eq!(lost(&mut net, 2, group), evicted);
}

#[test]
fn law_group_a_post_that_one_host_has_evicted_is_not_lost() {
    let (mut net, group, _) = stranded();
    net.start(1);
    net.run_for(2 * AUDITED_MS);
    assert_eq!(lost(&mut net, 2, group), [].into());
    assert_eq!(listed(&mut net, 2), 0);
}

#[test]
#[ignore = "slow"]
fn law_group_a_silent_host_is_named_and_still_asked_after_hours() {
    const HOUR_MS: u64 = 3_600_000;
    let (mut net, group, _) = stranded();
    net.run_for(2 * AUDITED_MS);
    assert_eq!(
        status(&mut net, 2, group).audit_awaits,
        Some(net.nodes[1].did)
    );
    // Without a limit, the pause would by now be longer than eight hours.
    net.run_for(13 * HOUR_MS);
    net.start(1);
    net.run_for(2 * HOUR_MS);
    assert_eq!(listed(&mut net, 2), 0);
    assert_eq!(status(&mut net, 2, group).audit_awaits, None);
}

#[test]
fn law_group_a_reply_to_another_audit_reports_nothing() {
    let (mut net, group, evicted) = stranded();
    // An `Audited` message for request 0, which denies every post.
    let mut reply = Writer::new();
    reply
        .array(4)
        .uint(67)
        .value(&group.0)
        .uint(0)
        .array(evicted.len());
    for id in &evicted {
        reply.value(&id.0);
    }
    say(&mut net, 1, 2, &reply.into_bytes());
    net.run_for(EVERY_MS);
    assert_eq!(lost(&mut net, 2, group), [].into());
    assert_eq!(listed(&mut net, 2), 3);
}

#[test]
fn law_group_a_loss_is_withdrawn_when_another_member_returns_the_post() {
    for (from, is_offline) in [FetchFrom::All, FetchFrom::Now]
        .into_iter()
        .flat_map(|from| [(from, false), (from, true)])
    {
        let mut net = Net::linked(3, 1);
        let group = net.create(0, &[]);
        let ticket = net.invite_with_history(0, group, 2);
        net.join(2, ticket);
        post(&mut net, 0, group, 1);
        join_from(&mut net, group, from);
        let backup = net.copied(0);
        let evicted = post_and_evict(&mut net, 1, group, 3);
        net.crash(2);
        net.put_back(0, backup);
        post(&mut net, 0, group, 1);
        net.run_for(AUDITED_MS);
        assert_eq!(lost(&mut net, 1, group), evicted, "{from:?}");
        net.reopen_with(1, |settings| settings.is_leaf = true);
        net.run_for(2 * AUDITED_MS);
        assert_eq!(lost(&mut net, 1, group), evicted, "a true report stays");
        if is_offline {
            net.crash(1);
        }
        net.start(2);
        net.run_for(AUDITED_MS);
        if is_offline {
            net.start(1);
            net.run_for(1_000);
        }
        assert_eq!(
            lost(&mut net, 1, group),
            [].into(),
            "{from:?}, {is_offline}"
        );
    }
}

#[test]
fn law_group_the_audit_leaves_out_posts_that_the_new_host_has_confirmed() {
    let (mut net, group, _) = stranded();
    post(&mut net, 2, group, 1);
    net.post(2, group, &["evicts the last"]);
    net.flush_groups(2);
    assert_eq!(listed(&mut net, 2), 3);
}

#[test]
fn law_group_a_requested_sync_withdraws_a_loss_that_the_host_has_regained_and_evicted() {
    let mut net = Net::linked(3, 1);
    let group = net.team();
    net.run_for(EVERY_MS);
    let backup = net.copied(0);
    post_and_evict(&mut net, 1, group, 3);
    net.crash(2);
    let gone = post_and_evict(&mut net, 1, group, 2);
    net.put_back(0, backup);
    post(&mut net, 0, group, 1);
    net.run_for(AUDITED_MS);
    assert_eq!(lost(&mut net, 1, group).len(), 6);
    net.crash(1);
    net.start(2);
    net.run_for(AUDITED_MS);
    net.groups(0).logs().rules().set_retention(LAST_POST);
    net.run_for(AUDITED_MS);
    net.start(1);
    net.run_for(EVERY_MS);
    assert_eq!(lost(&mut net, 1, group).len(), 6);
    net.asked(1, Ask::Sync { group, with: None }).unwrap();
    assert_eq!(lost(&mut net, 1, group), gone);
}
