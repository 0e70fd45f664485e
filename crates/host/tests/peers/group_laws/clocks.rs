//! Groups across steps of the wall clock.

use overlane_core::group::GroupId;
use overlane_logs::{LogId, PROBATION_MS};
use overlane_peer::groups::{EVERY_MS, MAINTAIN_MS};

use crate::group_laws::fixture::Net;
use crate::group_laws::latest::retain;
use crate::group_laws::scenes::expect;
use crate::mesh::START_MS;

const DAY_MS: i64 = 24 * 3_600 * 1_000;
const STEPS_MS: [i64; 3] = [3_650 * DAY_MS, -40 * DAY_MS, -(START_MS as i64)];

/// A host and a member that both have the post "old".
fn pair() -> (Net, GroupId) {
    let mut net = Net::linked(2, 1);
    let group = net.team();
    net.post(1, group, &["old"]);
    net.run_for(2 * EVERY_MS);
    (net, group)
}

fn assert_all_have(net: &mut Net, group: GroupId, bodies: &[&str]) {
    net.run_for(4_000);
    let bodies: Vec<_> = bodies.iter().map(|it| (*it).to_owned()).collect();
    expect(net, group, &[0, 1], &bodies).unwrap();
    assert_eq!(net.groups(1).refused_posts(group).unwrap(), []);
}

#[test]
fn law_group_a_step_deletes_no_post_and_ends_no_roster() {
    for (step_ms, restarts) in STEPS_MS
        .into_iter()
        .flat_map(|it| [(it, false), (it, true)])
    {
        for nodes in [&[0][..], &[1], &[0, 1]] {
            let (mut net, group) = pair();
            if nodes.len() == 1 {
                net.unlink(0, 1);
            }
            for &node in nodes {
                net.set_clock(node, step_ms);
                if restarts {
                    net.crash(node);
                    net.start(node);
                }
            }
            net.run_for(3 * EVERY_MS);
            nodes.iter().for_each(|node| net.set_clock(*node, 0));
            net.link(0, 1);
            net.post(1, group, &["new"]);
            assert_all_have(&mut net, group, &["old", "new"]);
        }
    }
}

#[test]
fn law_group_a_post_that_a_wrong_clock_dated_arrives_once() {
    // A year ahead, the roster looks expired and nothing can be posted.
    for step_ms in STEPS_MS.map(|it| it.min(40 * DAY_MS)) {
        for (author, numbers_itself) in [(0, false), (1, false), (1, true)] {
            let (mut net, group) = pair();
            if numbers_itself {
                net.groups(1).logs().hold(LogId::group(group)).unwrap();
            }
            net.unlink(0, 1);
            net.set_clock(author, step_ms);
            net.post(author, group, &["misdated"]);
            net.run_for(2 * EVERY_MS);
            net.set_clock(author, 0);
            net.link(0, 1);
            assert_all_have(&mut net, group, &["old", "misdated"]);
        }
    }
}

#[test]
fn group_posts_age_while_their_nodes_are_off_only_if_a_limit_is_set() {
    const AGE_MS: u64 = 100 * 86_400_000;
    for (keep_ms, kept) in [(Some(AGE_MS), &["new"][..]), (None, &["old", "new"])] {
        let (mut net, group) = pair();
        for node in 0..2 {
            retain(&mut net, node, group, |retention| {
                retention.keep_ms = keep_ms
            });
        }
        (0..2).for_each(|node| net.crash(node));
        net.now_ms += AGE_MS;
        (0..2).for_each(|node| net.start(node));
        net.post(1, group, &["new"]);
        assert_all_have(&mut net, group, &["old", "new"]);
        net.run_for(PROBATION_MS + 2 * MAINTAIN_MS);
        assert_all_have(&mut net, group, kept);
    }
}
