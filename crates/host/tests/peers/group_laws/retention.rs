//! Logs at their retention limits: evicted posts stay evicted, and reconciliation comes to rest.

use std::collections::BTreeSet;
use std::ops::Range;

use overlane_core::group::GroupId;
use overlane_core::{Coded, Defect};
use overlane_logs::group::POST_AGE_MAX_MS;
use overlane_logs::{LogId, LogStore, Numbering, Retention};
use overlane_peer::groups::{Ask, EVERY_MS, GroupEvent, REFUSED_MAX, Reply};
use overlane_recon::End;

use crate::group_laws::fixture::Net;
use crate::group_laws::parts::status;

const KEPT: Retention = Retention {
    entries: 256,
    ..Retention::GROUP
};

/// Node 0 owns and hosts a group. Node 1 is a member, and a second host if `hosts`.
fn pair(hosts: bool, limits: [Retention; 2]) -> (Net, GroupId) {
    seeded_pair(24, hosts, limits)
}

fn seeded_pair(seed: u64, hosts: bool, limits: [Retention; 2]) -> (Net, GroupId) {
    let mut net = Net::linked(2, seed);
    let group = net.create(0, if hosts { &[1] } else { &[] });
    let ticket = net.invite(0, group, 1);
    net.join(1, ticket);
    for (node, retention) in limits.into_iter().enumerate() {
        net.groups(node).logs().rules().set_retention(retention);
    }
    (net, group)
}

fn post(net: &mut Net, node: usize, group: GroupId, numbers: Range<u64>) {
    let bodies: Vec<_> = numbers.map(|it| it.to_string()).collect();
    let bodies: Vec<_> = bodies.iter().map(String::as_str).collect();
    net.post(node, group, &bodies);
    net.run_for(1_000);
}

fn held(net: &mut Net, node: usize, group: GroupId) -> BTreeSet<u64> {
    let bodies = net.bodies(node, group).into_iter();
    bodies.map(|it| it.parse().unwrap()).collect()
}

/// Fails if the node announced a post twice.
fn each_once(net: &Net, node: usize) -> Result<usize, String> {
    let ids = net.nodes[node]
        .groups
        .events
        .iter()
        .filter_map(|it| match it {
            GroupEvent::Kept { id, .. } => Some(*id),
            _ => None,
        });
    let ids: Vec<_> = ids.collect();
    match ids.iter().collect::<BTreeSet<_>>().len() {
        distinct if distinct == ids.len() => Ok(distinct),
        distinct => Err(format!("{distinct} posts came {} times", ids.len())),
    }
}

/// A reconciliation by node 1 takes one round and moves nothing, and the periodic ones transfer no post.
fn assert_at_rest(net: &mut Net, group: GroupId) {
    net.run_for(3 * EVERY_MS);
    let moved = |net: &mut Net| {
        [0, 1].map(|node| {
            let logs = net.groups(node).logs().counters();
            (logs.pushed, logs.known, logs.refused, logs.kept)
        })
    };
    let before = moved(net);
    let Ok(Reply::Synced(_, report)) = net.asked(1, Ask::Sync { group, with: None }) else {
        panic!("no reconciliation")
    };
    assert_eq!((&report.end, report.rounds), (&Some(End::Settled), 1));
    net.run_for(3 * EVERY_MS);
    assert_eq!(moved(net), before);
}

fn restart(net: &mut Net, node: usize, retention: Retention) {
    net.crash(node);
    net.start(node);
    net.groups(node).logs().rules().set_retention(retention);
}

fn refusals(net: &Net, node: usize) -> Vec<&str> {
    let codes = net.nodes[node]
        .groups
        .events
        .iter()
        .filter_map(|it| match it {
            GroupEvent::PostRefused { code, .. } => Some(code.as_str()),
            _ => None,
        });
    codes.collect()
}

/// Node 1 writes 256 posts and is offline for 100 more by the owner, who keeps 256.
fn overflowed(seed: u64, hosts: bool, other: Retention, broken: bool) -> (Net, GroupId) {
    let (mut net, group) = seeded_pair(seed, hosts, [KEPT, other]);
    if broken {
        net.groups(0)
            .logs()
            .rules()
            .forget_evictions(Defect::injected_if(true));
    }
    post(&mut net, 1, group, 0..256);
    net.run_until(|net| net.held(0, group) == 256);
    net.unlink(0, 1);
    post(&mut net, 0, group, 256..356);
    net.link(0, 1);
    net.run_for(2 * EVERY_MS);
    (net, group)
}

fn evicted_posts_stay_evicted(hosts: bool, other: Retention) {
    // Whether an evicted post is offered again depends on which host reconciles first.
    let shows = |seed: &u64| each_once(&overflowed(*seed, hosts, other, true).0, 0).is_err();
    let seed = (24..32).find(shows).expect("the broken variant passes");
    let (mut net, group) = overflowed(seed, hosts, other, false);
    assert_at_rest(&mut net, group);
    for (node, retention) in [(0, KEPT), (1, other)] {
        restart(&mut net, node, retention);
        assert_at_rest(&mut net, group);
    }
    for node in [0, 1] {
        assert_eq!(each_once(&net, node), Ok(356), "node {node}");
        assert!(held(&mut net, node, group).is_superset(&(256..356).collect()));
        assert_eq!(refusals(&net, node), [""; 0]);
    }
    assert_eq!(net.held(1, group), other.entries.min(356));
}

#[test]
#[ignore = "slow"]
fn law_group_larger_host_restores_no_evicted_post() {
    evicted_posts_stay_evicted(true, Retention::GROUP);
}

#[test]
#[ignore = "slow"]
fn law_group_equal_host_restores_no_evicted_post() {
    evicted_posts_stay_evicted(true, KEPT);
}

#[test]
fn law_group_an_author_does_not_bring_evicted_posts_back() {
    evicted_posts_stay_evicted(false, Retention::GROUP);
}

#[test]
fn law_group_smaller_node_gets_the_newest_posts() {
    for hosts in [false, true] {
        let small = Retention {
            entries: 20,
            ..KEPT
        };
        let (mut net, group) = pair(hosts, [Retention::GROUP, small]);
        net.unlink(0, 1);
        post(&mut net, 0, group, 0..300);
        net.link(0, 1);
        assert_at_rest(&mut net, group);
        assert_eq!(held(&mut net, 1, group), (280..300).collect());
        restart(&mut net, 1, small);
        post(&mut net, 0, group, 300..305);
        assert_at_rest(&mut net, group);
        assert_eq!(held(&mut net, 1, group), (285..305).collect());
        assert_eq!(each_once(&net, 1), Ok(305));
    }
}

#[test]
#[ignore = "slow"]
fn law_group_posts_evicted_by_bytes_or_age_stay_evicted() {
    let by_bytes = Retention {
        bytes: 8_000,
        ..KEPT
    };
    let by_age = Retention {
        age_ms: EVERY_MS,
        ..KEPT
    };
    for (hosts, limit) in [false, true]
        .into_iter()
        .flat_map(|it| [(it, by_bytes), (it, by_age)])
    {
        for limited in [0, 1] {
            let mut limits = [Retention::GROUP; 2];
            limits[limited] = limit;
            let (mut net, group) = pair(hosts, limits);
            for first in (0..40).step_by(4) {
                post(&mut net, 1, group, first..first + 4);
            }
            net.run_for(3 * EVERY_MS);
            assert_at_rest(&mut net, group);
            assert!(net.held(limited, group) < 40);
            assert_eq!([0, 1].map(|it| each_once(&net, it)), [Ok(40), Ok(40)]);
        }
    }
}

#[test]
fn law_group_offline_post_is_accepted_despite_evictions() {
    for hosts in [false, true] {
        let small = Retention { entries: 8, ..KEPT };
        let (mut net, group) = pair(hosts, [small; 2]);
        net.unlink(0, 1);
        post(&mut net, 1, group, 0..1);
        net.now_ms += POST_AGE_MAX_MS / 2;
        post(&mut net, 0, group, 1..40);
        net.link(0, 1);
        assert_at_rest(&mut net, group);
        assert!(held(&mut net, 0, group).contains(&0));
    }
}

/// A member that numbers for itself, as after `group sync --host`.
fn gone_over(retention: Retention) -> (Net, GroupId) {
    let (mut net, group) = pair(false, [KEPT, retention]);
    net.run_steps();
    net.groups(1).logs().hold(LogId::group(group)).unwrap();
    (net, group)
}

#[test]
fn law_group_unsent_post_stays_on_record() {
    let (waiting, evicted) = (
        pair(false, [KEPT; 2]),
        gone_over(Retention { entries: 1, ..KEPT }),
    );
    for ((mut net, group), code) in [
        (waiting, "log/too_old"),
        (evicted, "group/evicted_unconfirmed"),
    ] {
        net.unlink(0, 1);
        let ask = Ask::Post {
            group,
            bodies: vec![b"0".to_vec()],
        };
        let Ok(Reply::Posted(posted)) = net.asked(1, ask) else {
            panic!("not posted")
        };
        net.now_ms += POST_AGE_MAX_MS;
        net.run_for(2 * EVERY_MS);
        post(&mut net, 1, group, 1..2);
        assert_eq!(refusals(&net, 1), [code]);
        restart(&mut net, 1, KEPT);
        let refused = net.groups(1).refused_posts(group).unwrap();
        let refused: Vec<_> = refused.iter().map(|it| (it.id, it.code.as_str())).collect();
        assert_eq!(refused, [(posted[0].id, code)]);
        net.now_ms += 4 * POST_AGE_MAX_MS;
        net.run_for(2 * EVERY_MS);
        let first = net.groups(1).refused_posts(group).unwrap().remove(0);
        assert_eq!(first.id, posted[0].id);
        let is_kept = code == "log/too_old";
        assert_eq!(first.text(), is_kept.then_some("0"));
        let posts = vec![first.id];
        if !is_kept {
            let retry = Ask::Retry {
                group,
                posts: posts.clone(),
            };
            assert_eq!(net.asked(1, retry).unwrap_err().code(), "group/not_kept");
        }
        net.asked(1, Ask::Discard { group, posts }).unwrap();
        let later = net.groups(1).refused_posts(group).unwrap();
        assert!(later.iter().all(|post| post.id != first.id));
    }
}

#[test]
fn law_group_refused_posts_are_retried_once_and_in_their_order() {
    for (mut net, group) in [pair(false, [KEPT; 2]), gone_over(KEPT)] {
        net.unlink(0, 1);
        post(&mut net, 1, group, 0..20);
        net.now_ms += POST_AGE_MAX_MS;
        net.run_for(2 * EVERY_MS);
        net.link(0, 1);
        net.run_for(2 * EVERY_MS);
        restart(&mut net, 1, KEPT);
        assert_eq!(net.held(0, group), 0, "nothing is sent again unasked");

        let refused = net.groups(1).refused_posts(group).unwrap();
        let posts: Vec<_> = refused.iter().rev().map(|post| post.id).collect();
        let retry = Ask::Retry { group, posts };
        let [first, second] = [retry.clone(), retry].map(|ask| net.ask_groups(1, ask));
        net.run_for(2 * EVERY_MS);
        let answers = &net.nodes[1].groups.answers;
        assert!(answers[&first].is_ok() && answers[&second].is_err());
        let written: Vec<_> = (0..20).map(|number: u64| number.to_string()).collect();
        assert_eq!(net.bodies(0, group), written);
        assert_eq!(net.groups(1).refused_posts(group).unwrap(), []);
        assert_eq!(net.copied(1).rows(&[0xb8]).unwrap(), []);
    }
}

#[test]
#[ignore = "slow"]
fn law_group_refused_posts_are_bounded_and_the_dropped_ones_counted() {
    let (mut net, group) = pair(false, [KEPT; 2]);
    net.unlink(0, 1);
    let half = REFUSED_MAX as u64 / 2;
    for numbers in [0..3, 3..3 + half, 3 + half..3 + 2 * half] {
        post(&mut net, 1, group, numbers);
        net.now_ms += POST_AGE_MAX_MS;
        net.run_for(3 * EVERY_MS);
    }
    let status = status(&mut net, 1, group);
    assert_eq!((status.refused, status.refused_dropped), (REFUSED_MAX, 3));
    let refused = net.groups(1).refused_posts(group).unwrap();
    assert_eq!(refused[0].text(), Some("3"));
}

#[test]
fn an_own_post_that_came_back_from_the_host_is_evicted_without_a_report() {
    let (mut net, group) = gone_over(KEPT);
    net.run_for(EVERY_MS);
    let backup = net.copied(1);
    post(&mut net, 1, group, 0..40);
    net.run_until(|net| net.held(0, group) == 40);
    net.put_back(1, backup);
    net.groups(1)
        .logs()
        .rules()
        .set_retention(Retention { entries: 8, ..KEPT });
    net.run_for(3 * EVERY_MS);
    assert_eq!(
        net.groups(1)
            .logs()
            .numbering(&LogId::group(group))
            .unwrap(),
        Numbering::Own
    );
    assert_eq!(net.held(1, group), 8);
    assert_eq!(refusals(&net, 1), [""; 0]);
}

/// A host without tombstones refuses an old post that it once held as `log/too_old`.
#[test]
fn law_group_accepted_post_is_never_reported_refused() {
    let (mut net, group) = gone_over(Retention::GROUP);
    net.groups(0)
        .logs()
        .rules()
        .forget_evictions(Defect::injected_if(true));
    post(&mut net, 1, group, 0..3);
    net.unlink(0, 1);
    net.now_ms += POST_AGE_MAX_MS;
    net.groups(0).logs().rules().set_retention(Retention {
        age_ms: EVERY_MS,
        ..KEPT
    });
    net.run_for(2 * EVERY_MS);
    net.link(0, 1);
    assert_at_rest(&mut net, group);
    assert_eq!((net.held(0, group), net.held(1, group)), (0, 3));
    assert_eq!(refusals(&net, 1), [""; 0]);
}

/// The host loses its newest posts and gives their numbers to others, below everything that the member still holds.
#[test]
fn law_group_skipping_member_notices_a_restored_host() {
    let small = Retention { entries: 5, ..KEPT };
    let (mut net, group) = pair(false, [Retention::GROUP, small]);
    post(&mut net, 0, group, 0..3);
    let copy = net.copied(0);
    post(&mut net, 0, group, 3..30);
    assert_at_rest(&mut net, group);
    net.put_back(0, copy);
    post(&mut net, 0, group, 30..32);
    net.run_for(2 * EVERY_MS);
    assert_at_rest(&mut net, group);
    let read = net.read(1, group, true);
    assert!(
        read.iter().all(|it| it.seq > 25),
        "readers are past the reused numbers"
    );
    assert!(held(&mut net, 1, group).is_superset(&(30..32).collect()));
}
