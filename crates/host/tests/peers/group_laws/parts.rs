//! Members that fetch a part of a log, and the order in which hosts catch up.

use std::ops::Range;

use overlane_core::group::GroupId;
use overlane_logs::{LogId, Retention};
use overlane_peer::groups::{
    Ask, AskId, EVERY_MS, FetchFrom, GONE_MS, GroupCursor, GroupStatus, Reply,
};

use crate::group_laws::fixture::Net;

/// The owner and first host.
pub(super) const ANN: usize = 0;
/// The member under test.
pub(super) const BEN: usize = 1;
/// A second host.
pub(super) const CEM: usize = 2;

pub(super) fn post(net: &mut Net, node: usize, group: GroupId, numbers: Range<u64>) {
    let bodies: Vec<_> = numbers.map(|number| number.to_string()).collect();
    for batch in bodies.chunks(1_000) {
        let id = net.post(
            node,
            group,
            &batch.iter().map(String::as_str).collect::<Vec<_>>(),
        );
        net.run_for(1_500);
        assert!(net.nodes[node].groups.answers[&id].is_ok());
    }
}

pub(super) fn read(net: &mut Net, node: usize, group: GroupId) -> Vec<u64> {
    let bodies = net.bodies(node, group).into_iter();
    bodies.map(|body| body.parse().unwrap()).collect()
}

pub(super) fn status(net: &mut Net, node: usize, group: GroupId) -> GroupStatus {
    let now = net.now();
    net.groups(node).status_of(group, now).unwrap()
}

/// Moves a cursor to the end. Returns the posts that it has read, and how many it has missed.
pub(super) fn drain(
    net: &mut Net,
    node: usize,
    group: GroupId,
    cursor: &mut GroupCursor,
) -> (Vec<u64>, u64) {
    let (mut numbers, mut missed, now) = (Vec::new(), 0, net.now());
    loop {
        let stored = GroupCursor::from_bytes(&cursor.to_bytes()).unwrap();
        let page = net.groups(node).read_after(group, stored, 7, now).unwrap();
        let bodies = page
            .posts
            .iter()
            .map(|post| str::from_utf8(post.body.as_ref().unwrap()).unwrap());
        numbers.extend(bodies.map(|body| body.parse::<u64>().unwrap()));
        missed += page.missed;
        if std::mem::replace(cursor, page.cursor) == *cursor {
            return (numbers, missed);
        }
    }
}

pub(super) fn list(numbers: Range<u64>) -> Vec<u64> {
    numbers.collect()
}

pub(super) fn join_from(net: &mut Net, group: GroupId, from: FetchFrom) {
    let (ticket, now) = (net.invite_with_history(ANN, group, BEN), net.now());
    net.groups(BEN)
        .join_from(AskId(1 << 40), ticket, None, from, now);
    net.run_for(1_000);
    assert!(net.nodes[BEN].groups.answers[&AskId(1 << 40)].is_ok());
}

pub(super) fn add_host(net: &mut Net, group: GroupId) {
    let ask = Ask::Invite {
        group,
        account: net.nodes[CEM].did,
        member: super::fixture::sealing_key(CEM),
        hosts: true,
        earlier_posts: true,
    };
    let Ok(Reply::Ticket(ticket)) = net.asked(ANN, ask) else {
        panic!("no ticket")
    };
    net.join(CEM, *ticket);
    net.run_for(2_000);
}

/// The numbers of the posts in the order in which a node stores them.
fn stored(net: &mut Net, node: usize, group: GroupId) -> Vec<u64> {
    let posts = net.read(node, group, true);
    let logs = net.groups(node).logs();
    let mut posts: Vec<_> = posts
        .into_iter()
        .map(|post| {
            (
                logs.entry_of(&LogId::group(group), &post.id)
                    .unwrap()
                    .unwrap()
                    .seq,
                post.body.unwrap(),
            )
        })
        .collect();
    posts.sort();
    posts
        .iter()
        .map(|(_, body)| str::from_utf8(body).unwrap().parse().unwrap())
        .collect()
}

fn pushed(net: &mut Net, node: usize) -> u64 {
    net.groups(node).logs().counters().pushed
}

#[test]
fn law_a_partial_member_is_sent_only_its_part() {
    for loses_question in [false, true] {
        for kind in 0..4 {
            let mut net = Net::linked(2, 69 + kind);
            net.nodes[ANN].groups.drops_locates = loses_question;
            let group = net.create(ANN, &[]);
            post(&mut net, ANN, group, 0..30);
            let since_ms = net.now().wall_ms;
            post(&mut net, ANN, group, 30..40);
            let (from, first) = match kind {
                0 => (FetchFrom::Now, 40),
                1 => (FetchFrom::Last(5), 35),
                2 => (FetchFrom::Since(since_ms), 30),
                _ => (FetchFrom::Retained, 20),
            };
            net.groups(BEN).logs().rules().set_retention(Retention {
                entries: if kind == 3 { 20 } else { 99 },
                ..Retention::GROUP
            });
            join_from(&mut net, group, from);
            if loses_question {
                assert_eq!(pushed(&mut net, ANN), 0, "{from:?}");
                net.nodes[ANN].groups.drops_locates = false;
                net.run_for(1_000);
            }
            let mut cursor = GroupCursor::default();
            assert_eq!(
                drain(&mut net, BEN, group, &mut cursor),
                (list(first..40), 0),
                "{from:?}"
            );
            post(&mut net, ANN, group, 40..45);
            net.crash(BEN);
            post(&mut net, ANN, group, 45..50);
            net.start(BEN);
            net.run_for(3 * EVERY_MS);
            post(&mut net, BEN, group, 50..52);
            assert_eq!(
                drain(&mut net, BEN, group, &mut cursor),
                (list(40..52), 0),
                "{from:?}"
            );
            assert_eq!(pushed(&mut net, ANN), 50 - first, "{from:?}");
            assert_eq!(read(&mut net, ANN, group), list(0..52));
            let status = status(&mut net, BEN, group);
            assert_eq!(
                (status.fetch, status.gaps.len(), net.counters(BEN).went_over),
                (from, 0, 0)
            );
        }
    }
}

#[test]
fn law_now_is_the_time_of_joining_even_if_the_host_is_offline() {
    let mut net = Net::linked(2, 3);
    let group = net.create(ANN, &[]);
    post(&mut net, ANN, group, 0..10);
    let ticket = net.invite_with_history(ANN, group, BEN);
    net.unlink(ANN, BEN);
    let now = net.now();
    net.groups(BEN)
        .join_from(AskId(1 << 40), ticket, None, FetchFrom::Now, now);
    net.run_for(EVERY_MS);
    post(&mut net, ANN, group, 10..20);
    net.link(ANN, BEN);
    net.run_for(EVERY_MS);
    assert_eq!(read(&mut net, BEN, group), list(10..20));
}

#[test]
fn law_a_partial_member_keeps_its_part_across_a_failover() {
    let mut net = Net::linked(3, 4);
    let group = net.create(ANN, &[]);
    post(&mut net, ANN, group, 0..100);
    join_from(&mut net, group, FetchFrom::Now);
    post(&mut net, ANN, group, 100..105);
    add_host(&mut net, group);
    // Ben learns of the new host when he next polls.
    net.run_for(EVERY_MS);
    net.crash(ANN);
    post(&mut net, CEM, group, 105..110);
    post(&mut net, BEN, group, 110..140);
    net.run_for(GONE_MS + EVERY_MS);
    assert_eq!(net.counters(BEN).went_over, 1);
    post(&mut net, CEM, group, 140..142);
    net.crash(BEN);
    net.start(BEN);
    post(&mut net, BEN, group, 142..144);
    net.run_for(3 * EVERY_MS);
    for (node, first) in [(BEN, 100), (CEM, 0)] {
        let mut numbers = read(&mut net, node, group);
        numbers.sort_unstable();
        assert_eq!(numbers, list(first..144));
    }
    let (status, before) = (status(&mut net, BEN, group), pushed(&mut net, CEM));
    assert_eq!((status.unsent, status.gaps.len()), (0, 0));
    net.run_for(3 * EVERY_MS);
    assert_eq!(before, 7, "only the posts of the new host are pushed");
    assert_eq!(pushed(&mut net, CEM), before);
}

#[test]
fn law_a_partial_member_misses_nothing_after_its_host_is_restored() {
    let mut net = Net::linked(2, 5);
    let group = net.create(ANN, &[]);
    post(&mut net, ANN, group, 0..10);
    let ticket = net.invite_with_history(ANN, group, BEN);
    let backup = net.copied(ANN);
    post(&mut net, ANN, group, 10..50);
    let now = net.now();
    net.groups(BEN)
        .join_from(AskId(1 << 40), ticket, None, FetchFrom::Now, now);
    net.run_for(5_000);
    net.put_back(ANN, backup);
    post(&mut net, ANN, group, 100..110);
    net.run_for(2 * EVERY_MS);
    assert_eq!(read(&mut net, BEN, group), list(100..110));
}

#[test]
fn law_a_publisher_fetches_and_keeps_nothing() {
    let mut net = Net::linked(3, 6);
    let group = net.create(ANN, &[]);
    add_host(&mut net, group);
    post(&mut net, CEM, group, 0..10);
    join_from(&mut net, group, FetchFrom::Nothing);
    post(&mut net, BEN, group, 10..20);
    let primary = net.groups(BEN).view_of(group).unwrap().follows.unwrap();
    let (gone, other) = if primary == net.nodes[ANN].did {
        (ANN, CEM)
    } else {
        (CEM, ANN)
    };
    net.crash(gone);
    post(&mut net, BEN, group, 20..30);
    net.crash(BEN);
    net.start(BEN);
    net.run_for(GONE_MS + 2 * EVERY_MS);
    post(&mut net, BEN, group, 30..40);
    assert_eq!(read(&mut net, other, group), list(0..40));
    assert_eq!(
        (net.held(BEN, group), status(&mut net, BEN, group).unsent),
        (0, 0)
    );
    assert_eq!(net.groups(BEN).logs().counters().kept, 0);
}

#[test]
fn law_a_post_that_comes_late_does_not_outlast_later_ones() {
    for has_ranks in [true, false] {
        let mut net = Net::linked(3, 10);
        let group = net.create(ANN, &[]);
        add_host(&mut net, group);
        join_from(&mut net, group, FetchFrom::All);
        let primary = net.groups(BEN).view_of(group).unwrap().follows.unwrap();
        let (first, second) = match primary == net.nodes[ANN].did {
            true => (ANN, CEM),
            false => (CEM, ANN),
        };
        net.groups(second).logs().rules().set_retention(Retention {
            entries: 5,
            ..Retention::GROUP
        });
        if !has_ranks {
            net.groups(second).logs().rules().rank_by(|_| None);
        }
        // Only the first host gets the earlier posts, and their author then loses them.
        net.unlink(ANN, CEM);
        let backup = net.copied(BEN);
        post(&mut net, BEN, group, 0..4);
        net.unlink(BEN, first);
        net.put_back(BEN, backup);
        post(&mut net, BEN, group, 4..8);
        net.run_until(|net| net.held(second, group) == 4);
        net.link(ANN, CEM);
        net.run_for(3 * EVERY_MS);
        let mut kept = read(&mut net, second, group);
        kept.sort_unstable();
        assert_eq!(kept == list(3..8), has_ranks, "{kept:?}");
    }
}

#[test]
#[ignore = "slow"]
fn law_a_host_that_is_far_behind_catches_up_oldest_first() {
    for (seed, kept, is_unlocated) in [(7, 5_000, false), (8, 700, false), (9, 5_000, true)] {
        let mut net = Net::linked(3, seed);
        let group = net.create(ANN, &[]);
        net.nodes[ANN].groups.drops_locates = is_unlocated;
        net.groups(CEM).logs().rules().set_retention(Retention {
            entries: kept,
            ..Retention::GROUP
        });
        post(&mut net, ANN, group, 0..2_200);
        add_host(&mut net, group);
        net.run_for(4 * EVERY_MS);
        assert_eq!(
            stored(&mut net, CEM, group),
            list(2_200_u64.saturating_sub(kept)..2_200)
        );
        assert_eq!(pushed(&mut net, ANN), 2_200);
        if is_unlocated {
            continue;
        }
        net.unlink(ANN, CEM);
        post(&mut net, ANN, group, 2_200..4_400);
        net.link(ANN, CEM);
        net.run_for(4 * EVERY_MS);
        assert_eq!(
            stored(&mut net, CEM, group),
            list(4_400_u64.saturating_sub(kept)..4_400)
        );
        assert_eq!((pushed(&mut net, ANN), pushed(&mut net, CEM)), (4_400, 0));
    }
}

#[test]
fn law_group_a_gap_right_after_a_restore_counts_as_missed() {
    let mut net = Net::linked(2, 3);
    let group = net.create(ANN, &[]);
    join_from(&mut net, group, FetchFrom::Nothing);
    let mut cursor = GroupCursor::default();
    for first in [0, 20] {
        post(&mut net, BEN, group, first..first + 1);
        assert_eq!(drain(&mut net, ANN, group, &mut cursor), (vec![first], 0));
        let mut backup = net.copied(ANN);
        post(&mut net, BEN, group, first + 1..first + 11);
        let mut ahead = cursor.clone();
        drain(&mut net, ANN, group, &mut ahead);
        overlane_peer::groups::mark_restored(&mut backup, net.now().wall_ms).unwrap();
        net.put_back(ANN, backup);
        post(&mut net, BEN, group, first + 11..first + 12);
        net.run_for(5 * EVERY_MS);
        net.reopen_groups(ANN);
        assert_eq!(
            drain(&mut net, ANN, group, &mut cursor),
            (vec![first + 11], 10)
        );
        assert_eq!(
            drain(&mut net, ANN, group, &mut ahead),
            (vec![first + 11], 0)
        );
    }
}

#[test]
fn law_group_a_past_clock_error_of_the_host_hides_no_post() {
    for wrong_ms in [-240_000, 240_000] {
        let mut net = Net::linked(2, 3);
        let group = net.create(ANN, &[]);
        post(&mut net, ANN, group, 0..3);
        net.run_for(10 * EVERY_MS);
        let since_ms = net.now().wall_ms - EVERY_MS;
        post(&mut net, ANN, group, 3..8);
        // The first of these posts has a wrong date.
        for (ahead_ms, number) in [(wrong_ms, 8), (0, 9)] {
            net.nodes[ANN].groups.ahead_ms = ahead_ms;
            net.reopen_groups(ANN);
            post(&mut net, ANN, group, number..number + 1);
        }
        join_from(&mut net, group, FetchFrom::Since(since_ms));
        assert_eq!(read(&mut net, BEN, group), list(3..10));
    }
}

/// Ben has evicted posts and is offline. Ann has lost them in a restore, and has given their first number to post 100.
/// Cem is offline too, and can return the last `returned` of the ten.
fn reuse_an_evicted_number(returned: u64) -> (Net, GroupId) {
    let mut net = Net::linked(3, 3);
    let group = net.team();
    for (node, entries) in [(BEN, 4), (CEM, returned)] {
        net.groups(node).logs().rules().set_retention(Retention {
            entries,
            ..Retention::GROUP
        });
    }
    let backup = net.copied(ANN);
    post(&mut net, CEM, group, 0..10);
    net.run_for(2 * EVERY_MS);
    assert_eq!(read(&mut net, BEN, group), list(6..10));
    net.groups(BEN)
        .logs()
        .rules()
        .set_retention(Retention::GROUP);
    for (one, other) in [(ANN, BEN), (ANN, CEM), (BEN, CEM)] {
        net.unlink(one, other);
    }
    net.put_back(ANN, backup);
    post(&mut net, ANN, group, 100..101);
    (net, group)
}

#[test]
fn law_group_reused_numbers_show_although_the_member_posts_first() {
    let (mut net, group) = reuse_an_evicted_number(10);
    // Ann evicts the posts whose numbers Ben would compare.
    net.groups(ANN).logs().rules().set_retention(Retention {
        entries: 6,
        ..Retention::GROUP
    });
    net.link(ANN, CEM);
    post(&mut net, CEM, group, 10..40);
    net.run_for(3 * EVERY_MS);
    post(&mut net, BEN, group, 200..201);
    net.link(ANN, BEN);
    net.run_for(10 * EVERY_MS);
    assert!(read(&mut net, BEN, group).contains(&100));
}

#[test]
fn law_group_reused_numbers_show_although_the_host_regains_the_last_posts() {
    // With nine, the regained posts get their former numbers.
    for returned in [10, 9] {
        let (mut net, group) = reuse_an_evicted_number(returned);
        net.link(ANN, CEM);
        net.run_for(5 * EVERY_MS);
        net.link(ANN, BEN);
        net.run_for(10 * EVERY_MS);
        assert!(read(&mut net, BEN, group).contains(&100), "{returned}");
    }
}
