//! Readers get every post once and in its author's order, and authors see what is unsent.

use std::ops::Range;

use overlane_core::group::GroupId;
use overlane_core::{Coded, Defect};
use overlane_logs::group::POST_AGE_MAX_MS;
use overlane_logs::{Change, Frame, LogId, LogStore, Retention};
use overlane_peer::groups::{
    Ask, EVERY_MS, GAP_WAIT_MS, GroupCursor, GroupStatus, MAINTAIN_MS, Reply,
};

use crate::group_laws::fixture::Net;
use crate::group_laws::scenes::{frames, say, two_hosts, view};

fn texts(numbers: Range<u64>) -> Vec<String> {
    numbers.map(|number| number.to_string()).collect()
}

/// Returns the numbers that the reply gives the posts.
fn post(net: &mut Net, node: usize, group: GroupId, numbers: Range<u64>) -> Vec<Option<u64>> {
    let bodies = texts(numbers).into_iter().map(String::into_bytes).collect();
    match net.asked(node, Ask::Post { group, bodies }) {
        Ok(Reply::Posted(posted)) => posted.iter().map(|post| post.seq).collect(),
        other => panic!("{other:?}"),
    }
}

fn status(net: &mut Net, node: usize) -> GroupStatus {
    let now = net.groups_now(node);
    net.groups(node).statuses(now).unwrap().remove(0)
}

/// The bodies that a reader gets who resumes at `from`.
fn resumed(net: &mut Net, node: usize, group: GroupId, from: u64) -> Vec<String> {
    let posts = net
        .read(node, group, true)
        .into_iter()
        .filter(|post| post.seq >= from);
    posts
        .map(|post| String::from_utf8(post.body.unwrap()).unwrap())
        .collect()
}

/// Node 2 follows a second host, which gets a backlog in the order of the posts' ids.
fn behind_a_second_host(is_marked: bool) -> (Net, GroupId) {
    let mut net = Net::linked(3, 1);
    let group = two_hosts(&mut net);
    if !is_marked {
        net.groups(0).forget_order(Defect::injected_if(true));
    }
    // A log with posts catches up in order only if the other host says where to start.
    net.nodes[0].groups.drops_locates = true;
    post(&mut net, 0, group, 0..1);
    net.run_until(|net| net.held(1, group) == 1);
    net.unlink(0, 1);
    post(&mut net, 0, group, 1..600);
    post(&mut net, 0, group, 600..1_200);
    net.link(0, 1);
    net.run_until_all_hold(&[2], group, 1_200);
    (net, group)
}

#[test]
fn law_group_a_second_host_keeps_the_authors_order() {
    let (mut net, group) = behind_a_second_host(true);
    assert_eq!(net.bodies(2, group), texts(0..1_200));
    let now = net.now();
    let backlog = net.groups(2).backlog(group, 1_001, now).unwrap();
    assert_eq!((backlog.end, backlog.posts), (1_201, 200));
    // The posts of an older release are all read, in the order of their arrival.
    let (mut net, group) = behind_a_second_host(false);
    let mut read = net.bodies(2, group);
    assert_ne!(read, texts(0..1_200), "the backlog arrived in order");
    read.sort_by_key(|text| text.parse::<u64>().unwrap());
    assert_eq!(read, texts(0..1_200));
}

#[test]
fn law_group_members_refill_a_restored_host_and_no_cursor_skips() {
    for is_copied in [false, true] {
        let mut net = Net::linked(3, 2);
        net.reopen_with(0, |settings| settings.store_copy = Some(1));
        let group = net.team();
        post(&mut net, 0, group, 0..1);
        let copy = net.copied(0);
        post(&mut net, 2, group, 1..300);
        net.run_until_all_hold(&[0, 1], group, 300);
        // Only a member that did not write the lost posts is left.
        net.crash(2);
        if is_copied {
            net.nodes[0].groups.next.store_copy = Some(2);
        } else {
            net.notice_restore(0);
        }
        net.put_back(0, copy);
        let number = post(&mut net, 0, group, 300..301)[0];
        net.run_for(3 * EVERY_MS);
        assert_eq!(net.read(0, group, true)[1].seq, number.unwrap());
        assert_eq!(
            resumed(&mut net, 0, group, 301),
            [texts(300..301), texts(1..300)].concat()
        );
        assert_eq!(resumed(&mut net, 1, group, 301), ["300"]);
        assert_eq!(net.bodies(1, group), texts(0..301));
    }
}

#[test]
fn law_group_a_member_does_not_upload_what_its_host_evicted() {
    let mut net = Net::linked(2, 3);
    let group = net.team();
    post(&mut net, 0, group, 0..100);
    net.run_until_all_hold(&[1], group, 100);
    net.groups(0).logs().rules().set_retention(Retention {
        entries: 10,
        ..Retention::GROUP
    });
    net.run_for(20 * EVERY_MS);
    assert_eq!(
        (net.held(0, group), net.groups(0).logs().counters().refused),
        (10, 1)
    );
}

#[test]
fn law_group_a_gap_is_reported_and_ends() {
    let mut net = Net::linked(3, 4);
    let group = net.team();
    let log = LogId::group(group);
    net.run_for(EVERY_MS);
    // The author's first post never leaves it.
    net.unlink(0, 2);
    net.groups(2).logs().hold(log).unwrap();
    post(&mut net, 2, group, 0..2);
    let envelope = &net
        .groups(2)
        .logs()
        .store()
        .envelope(&log, 2)
        .unwrap()
        .unwrap();
    net.crash(2);
    say(
        &mut net,
        2,
        0,
        &frames(&[&Frame::Send { log, envelope }.to_bytes()]),
    );
    assert_eq!(post(&mut net, 0, group, 2..3), [Some(1)]);
    net.run_for(EVERY_MS);
    for node in [0, 1] {
        assert_eq!(
            (net.bodies(node, group), status(&mut net, node).held),
            (texts(2..3), 1)
        );
        net.crash(node);
        net.start(node);
    }
    net.run_for(GAP_WAIT_MS + MAINTAIN_MS);
    net.start(2);
    net.link(0, 2);
    net.run_for(EVERY_MS);
    for node in [0, 1] {
        assert_eq!(net.bodies(node, group), ["2", "1", "0"]);
        let status = status(&mut net, node);
        let gaps: Vec<_> = status
            .gaps
            .iter()
            .map(|gap| (gap.author, gap.missing))
            .collect();
        assert_eq!((gaps, status.held), (vec![(net.nodes[2].did, 1)], 0));
    }
}

#[test]
fn law_group_unsent_and_refused_posts_show_and_delay_no_later_post() {
    for fails_over in [false, true] {
        let mut net = Net::linked(3, 5);
        let group = two_hosts(&mut net);
        post(&mut net, 2, group, 0..1);
        net.run_until_all_hold(&[0, 2], group, 1);
        let with = Some(net.nodes[usize::from(!fails_over)].did);
        net.asked(2, Ask::Sync { group, with }).unwrap();
        (0..2).for_each(|host| net.unlink(host, 2));
        assert_eq!(post(&mut net, 2, group, 1..3), [None; 2]);
        net.crash(2);
        net.start(2);
        assert_eq!(
            (view(&mut net, 2).waiting, status(&mut net, 2).unsent),
            (2, 2)
        );
        net.now_ms += POST_AGE_MAX_MS + EVERY_MS;
        (0..2).for_each(|host| net.link(host, 2));
        net.run_for(3 * EVERY_MS);
        let status = status(&mut net, 2);
        assert_eq!((status.unsent, status.refused), (0, 2));
        post(&mut net, 2, group, 3..4);
        net.run_for(EVERY_MS);
        assert_eq!(
            (net.bodies(0, group), view(&mut net, 2).waiting),
            (vec!["0".to_owned(), "3".to_owned()], 0)
        );
    }
}

#[test]
fn law_group_a_removed_member_knows_and_cannot_post() {
    let mut net = Net::linked(2, 6);
    let group = net.team();
    let account = net.nodes[1].did;
    net.asked(0, Ask::Remove { group, account }).unwrap();
    net.run_for(1_000);
    net.unlink(0, 1);
    net.crash(1);
    net.start(1);
    assert!(status(&mut net, 1).removed && !view(&mut net, 1).member);
    let bodies = vec![b"late".to_vec()];
    assert_eq!(
        net.asked(1, Ask::Post { group, bodies })
            .unwrap_err()
            .code(),
        "group/not_a_member"
    );
    net.link(0, 1);
    net.invite_with_history(0, group, 1);
    net.run_for(2 * EVERY_MS);
    post(&mut net, 1, group, 0..1);
    net.run_until_all_hold(&[0], group, 1);
}

/// A store of release 0.4.0 lacks the rows of the reading order.
#[test]
#[ignore = "slow"]
fn law_group_an_upgrade_keeps_the_numbers_of_the_log() {
    let (mut net, group) = behind_a_second_host(true);
    let mut store = net.copied(2);
    let stored = store.entries(&LogId::group(group), 0, usize::MAX).unwrap();
    let rows: Vec<_> = (0x9c..=0x9f)
        .flat_map(|kind| store.rows(&[kind]).unwrap())
        .collect();
    store
        .commit(
            rows.into_iter()
                .map(|(key, _)| Change::Row { key, value: None })
                .collect(),
        )
        .unwrap();
    net.put_back(2, store);
    let read = net.read(2, group, true).into_iter();
    assert!(
        read.map(|post| (post.seq, post.id))
            .eq(stored.iter().map(|entry| (entry.seq, entry.id)))
    );
    post(&mut net, 0, group, 1_200..1_201);
    net.run_for(EVERY_MS);
    assert_eq!(resumed(&mut net, 2, group, 1_201), ["1200"]);
}

/// The bodies after a cursor, which moves past them.
fn after(net: &mut Net, node: usize, group: GroupId, cursor: &mut GroupCursor) -> Vec<String> {
    let mut bodies = Vec::new();
    loop {
        let now = net.groups_now(node);
        let page = net
            .groups(node)
            .read_after(group, cursor.clone(), 7, now)
            .unwrap();
        assert_eq!(page.missed, 0);
        *cursor = page.cursor.to_string().parse().unwrap();
        bodies.extend(
            page.posts
                .into_iter()
                .map(|post| String::from_utf8(post.body.unwrap()).unwrap()),
        );
        if !page.has_more {
            return bodies;
        }
    }
}

#[test]
fn law_group_a_cursor_neither_skips_nor_repeats_after_any_rollback() {
    for (reader, is_noticed, lost_runs) in [
        (0, false, 0),
        (0, true, 0),
        (0, false, 2),
        (0, false, 40),
        (1, false, 1),
        (1, true, 1),
    ] {
        let mut net = Net::linked(2, 7);
        let (group, mut cursor) = (net.team(), GroupCursor::default());
        post(&mut net, 0, group, 0..3);
        net.run_until_all_hold(&[0, 1], group, 3);
        let copy = net.copied(reader);
        post(&mut net, 0, group, 3..20);
        let end = 20 + lost_runs;
        for number in 20..end {
            net.crash(reader);
            net.start(reader);
            post(&mut net, 0, group, number..number + 1);
        }
        net.run_until_all_hold(&[0, 1], group, end);
        assert_eq!(after(&mut net, reader, group, &mut cursor), texts(0..end));

        // The node writes before any other can tell it what it has lost.
        net.unlink(0, 1);
        if is_noticed {
            net.notice_restore(reader);
        }
        net.put_back(reader, copy);
        let mut early = cursor.clone();
        assert!(after(&mut net, reader, group, &mut early).is_empty());
        post(&mut net, reader, group, 100..105);
        net.link(0, 1);
        net.run_for(3 * EVERY_MS);
        assert_eq!(net.held(reader, group), end + 5);
        for (node, mut cursor) in [
            (reader, early),
            (reader, cursor.clone()),
            (1 - reader, cursor),
        ] {
            assert_eq!(after(&mut net, node, group, &mut cursor), texts(100..105));
        }
    }
}

#[test]
fn law_group_members_give_back_only_what_a_removed_member_wrote_before() {
    let mut net = Net::linked(3, 8);
    let group = net.team();
    let (log, copy) = (LogId::group(group), net.copied(0));
    post(&mut net, 2, group, 0..300);
    net.run_until_all_hold(&[0, 1, 2], group, 300);
    (0..2).for_each(|other| net.unlink(other, 2));
    let account = net.nodes[2].did;
    net.asked(0, Ask::Remove { group, account }).unwrap();
    net.run_for(EVERY_MS);
    net.put_back(0, copy);
    net.run_for(6 * EVERY_MS);
    assert!(!view(&mut net, 0).members.contains(&account));
    assert_eq!(net.bodies(0, group), texts(0..300));

    net.groups(2).logs().hold(log).unwrap();
    post(&mut net, 2, group, 300..301);
    let envelope = &net
        .groups(2)
        .logs()
        .store()
        .envelope(&log, 301)
        .unwrap()
        .unwrap();
    let refused = net.groups(0).logs().counters().refused;
    say(
        &mut net,
        1,
        0,
        &frames(&[&Frame::Send { log, envelope }.to_bytes()]),
    );
    net.run_for(EVERY_MS);
    assert_eq!(
        (net.held(0, group), net.groups(0).logs().counters().refused),
        (300, refused + 1)
    );
}

#[test]
fn law_group_waiting_posts_share_rows_and_survive_a_partial_acknowledgement() {
    let mut net = Net::linked(2, 9);
    let group = net.team();
    let rows = |net: &mut Net| {
        [b"O", b"P"].map(|kind| net.groups(1).logs().store().rows(kind).unwrap().len())
    };
    net.unlink(0, 1);
    let written = [texts(0..500), vec!["large".repeat(400)], texts(500..1_000)].concat();
    let bodies = written.iter().cloned().map(String::into_bytes).collect();
    net.asked(1, Ask::Post { group, bodies }).unwrap();
    assert!(matches!(rows(&mut net), [1, 1..30]));
    net.link(0, 1);
    net.run_until(|net| net.held(1, group) > 0);
    net.flush_groups(1);
    net.unlink(0, 1);
    net.crash(1);
    net.start(1);
    let waiting = status(&mut net, 1).unsent;
    assert!(
        waiting > 0 && waiting + net.held(1, group) as usize == written.len(),
        "{waiting}"
    );
    net.link(0, 1);
    net.run_until_all_hold(&[0, 1], group, 1_001);
    assert_eq!((net.bodies(0, group), rows(&mut net)), (written, [0, 0]));
}
