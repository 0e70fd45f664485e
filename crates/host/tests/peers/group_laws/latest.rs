//! The latest values, retention for one group, and the posts that a cursor misses.

use overlane_core::group::GroupId;
use overlane_peer::groups::{Ask, AskId, GroupCursor, GroupRetention, MAINTAIN_MS};

use super::parts::{ANN, BEN, drain, list, post, read};
use crate::group_laws::fixture::Net;

pub(super) fn retain(
    net: &mut Net,
    node: usize,
    group: GroupId,
    change: impl FnOnce(&mut GroupRetention),
) {
    let (mut retention, now) = (GroupRetention::default(), net.now());
    change(&mut retention);
    net.groups(node)
        .set_group_retention(AskId(now.wall_ms), group, retention, now);
    net.run_for(1_000);
    assert!(net.nodes[node].groups.answers[&AskId(now.wall_ms)].is_ok());
}

/// The posts ahead of a cursor, and those that it will miss.
fn ahead(net: &mut Net, group: GroupId, cursor: &GroupCursor) -> (u64, u64) {
    let now = net.now();
    let backlog = net.groups(ANN).backlog_after(group, cursor, now).unwrap();
    (backlog.posts, backlog.missed)
}

#[test]
fn law_a_cursor_counts_exactly_the_posts_evicted_since_its_first_use() {
    let mut net = Net::linked(2, 1);
    let group = net.team();
    retain(&mut net, ANN, group, |retention| {
        retention.keep_posts = Some(10)
    });
    let now = net.now();
    let mut early = net
        .groups(ANN)
        .pin_cursor(group, GroupCursor::default(), now)
        .unwrap();
    // Ben's share stays, so the evictions leave a hole in the middle.
    post(&mut net, BEN, group, 0..2);
    post(&mut net, ANN, group, 2..30);
    let late = net
        .groups(ANN)
        .pin_cursor(group, GroupCursor::default(), now)
        .unwrap();
    assert_eq!(
        (
            ahead(&mut net, group, &early),
            ahead(&mut net, group, &late)
        ),
        ((10, 20), (10, 0))
    );
    post(&mut net, ANN, group, 30..33);
    let kept = [list(0..2), list(25..33)].concat();
    assert_eq!(drain(&mut net, ANN, group, &mut early), (kept.clone(), 23));
    assert_eq!(drain(&mut net, ANN, group, &mut late.clone()), (kept, 3));

    // No later post reveals this loss.
    post(&mut net, ANN, group, 33..37);
    retain(&mut net, ANN, group, |retention| {
        retention.keep_ms = Some(1_000)
    });
    assert_eq!(ahead(&mut net, group, &early), (0, 4));
    assert_eq!(drain(&mut net, ANN, group, &mut early), (vec![], 4));
    assert_eq!(ahead(&mut net, group, &early), (0, 0));
}

#[test]
fn law_the_last_posts_of_members_outlive_the_retention() {
    let mut net = Net::linked(4, 2);
    let (group, other) = (
        net.create(ANN, &[]),
        Ask::Create {
            name: "other".into(),
            hosts: vec![],
        },
    );
    net.asked(ANN, other).unwrap();
    let other = net.groups(ANN).find("other").unwrap();
    for member in [BEN, 2] {
        let ticket = net.invite_with_history(ANN, group, member);
        net.join(member, ticket);
    }
    let ticket = net.invite_with_history(ANN, group, 3);
    retain(&mut net, ANN, group, |retention| {
        (retention.keep_ms, retention.keep_latest) = (Some(MAINTAIN_MS), true);
    });
    net.crash(ANN);
    net.start(ANN);
    post(&mut net, ANN, other, 0..3);
    post(&mut net, BEN, group, 0..3);
    post(&mut net, 2, group, 3..6);
    post(&mut net, ANN, group, 6..300);
    let account = net.nodes[2].did;
    net.asked(ANN, Ask::Remove { group, account }).unwrap();

    let mut cursor = GroupCursor::latest();
    assert_eq!(ahead(&mut net, group, &cursor), (2, 0));
    assert_eq!(drain(&mut net, ANN, group, &mut cursor), (vec![2, 299], 0));
    net.run_for(3 * MAINTAIN_MS);
    assert_eq!(
        (read(&mut net, ANN, group), read(&mut net, ANN, other)),
        (vec![2, 299], list(0..3))
    );

    // This cursor is first used before its node has any post.
    let (mut joined, now) = (GroupCursor::latest(), net.now());
    net.ask_groups(3, Ask::Join { ticket, name: None });
    joined = net
        .groups(3)
        .read_after(group, joined, 9, now)
        .unwrap()
        .cursor;
    net.run_for(2_000);
    assert_eq!(drain(&mut net, 3, group, &mut joined), (vec![2, 299], 0));
    post(&mut net, BEN, group, 300..302);
    assert_eq!(drain(&mut net, 3, group, &mut joined), (list(300..302), 0));
    // On another node it gets no value that was replaced.
    assert_eq!(drain(&mut net, BEN, group, &mut cursor), (vec![301], 0));
    net.run_for(3 * MAINTAIN_MS);
    assert_eq!(read(&mut net, ANN, group), [299, 301]);
}
