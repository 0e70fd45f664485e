//! Groups on a disk that is nearly full, and at their default size limit.

use overlane_core::Coded;
use overlane_logs::Retention;
use overlane_logs::bounds::{NO_ROOM_RETRY_MS, SPARE_MIN_BYTES};
use overlane_peer::groups::{Ask, EVERY_MS, GroupsError};

use super::latest::retain;
use super::parts::{ANN, BEN, CEM, list, post, read, status};
use crate::group_laws::fixture::Net;

fn set_room(net: &mut Net, node: usize, room: Option<u64>) {
    net.groups(node).logs().store().memory().room = room;
}

#[test]
fn law_a_member_without_room_pauses_and_resumes() {
    let mut net = Net::linked(2, 1);
    let group = net.team();
    post(&mut net, ANN, group, 0..5);
    net.unlink(ANN, BEN);
    post(&mut net, BEN, group, 5..6);
    set_room(&mut net, BEN, Some(SPARE_MIN_BYTES));
    net.link(ANN, BEN);
    net.run_for(1_000);
    post(&mut net, ANN, group, 6..20);
    net.run_for(5 * EVERY_MS);
    let bodies = vec![b"no".to_vec()];
    assert_eq!(
        net.asked(BEN, Ask::Post { group, bodies }).err(),
        Some(GroupsError::NoRoom)
    );
    assert_eq!(read(&mut net, BEN, group), list(0..6));
    assert_eq!(net.groups(ANN).logs().counters().pushed, 5);
    let paused = status(&mut net, BEN, group);
    assert_eq!(
        (paused.no_room, paused.unsent, net.counters(BEN).let_go),
        (true, 0, 0)
    );

    set_room(&mut net, BEN, None);
    net.run_for(2_000);
    assert_eq!(read(&mut net, BEN, group), list(0..20));
    assert!(!status(&mut net, BEN, group).no_room);
}

#[test]
fn an_idle_host_notices_that_the_disk_has_filled() {
    let mut net = Net::linked(2, 4);
    let group = net.team();
    for room in [None, Some(SPARE_MIN_BYTES), None] {
        set_room(&mut net, ANN, room);
        assert_eq!(status(&mut net, ANN, group).no_room, room.is_some());
    }
    set_room(&mut net, ANN, Some(SPARE_MIN_BYTES));
    post(&mut net, BEN, group, 0..1);
    net.run_for(1_000);
    assert_eq!(net.held(ANN, group), 0);
}

#[test]
fn law_a_catch_up_stops_where_the_room_ends() {
    let mut net = Net::linked(2, 2);
    let group = net.create(ANN, &[]);
    let bodies: Vec<_> = (0..40).map(|number| format!("{number:050000}")).collect();
    net.post(
        ANN,
        group,
        &bodies.iter().map(String::as_str).collect::<Vec<_>>(),
    );
    set_room(&mut net, BEN, Some(SPARE_MIN_BYTES + (2 << 20)));
    let ticket = net.invite_with_history(ANN, group, BEN);
    net.join(BEN, ticket);
    net.run_until(|net| net.held(BEN, group) > 0);
    set_room(&mut net, BEN, Some(SPARE_MIN_BYTES));
    net.run_for(EVERY_MS);
    let held = net.held(BEN, group);
    assert!(held < 40, "{held}");
    assert_eq!(read(&mut net, BEN, group), list(0..held));
    set_room(&mut net, BEN, None);
    net.run_for(2_000);
    assert_eq!(read(&mut net, BEN, group), list(0..40));
}

#[test]
fn law_a_host_without_room_makes_members_wait() {
    let mut net = Net::linked(2, 3);
    let group = net.team();
    set_room(&mut net, ANN, Some(SPARE_MIN_BYTES));
    post(&mut net, BEN, group, 0..10);
    net.run_for(5 * EVERY_MS);
    let waiting = status(&mut net, BEN, group);
    assert_eq!(
        (waiting.unsent, waiting.refused, net.held(ANN, group)),
        (10, 0, 0)
    );
    let attempts = net.groups(ANN).logs().counters().refused / 10;
    assert!(
        attempts <= 5 * EVERY_MS / NO_ROOM_RETRY_MS + 3,
        "{attempts}"
    );
    set_room(&mut net, ANN, None);
    net.run_for(NO_ROOM_RETRY_MS + 1_000);
    assert_eq!(read(&mut net, ANN, group), list(0..10));
}

#[test]
fn law_a_host_at_the_default_limit_deletes_nothing_and_refuses_only_a_used_share() {
    let mut net = Net::linked(3, 5);
    let group = net.team();
    for node in [ANN, CEM] {
        net.groups(node).logs().rules().set_retention(Retention {
            entries: 12,
            ..Retention::GROUP_DEFAULT
        });
    }
    post(&mut net, BEN, group, 0..15);
    post(&mut net, CEM, group, 20..23);
    post(&mut net, ANN, group, 30..34);
    net.run_for(3 * EVERY_MS);
    let kept = [list(0..12), list(20..23), list(30..34)].concat();
    assert_eq!(read(&mut net, ANN, group), kept);
    assert_eq!(net.held(CEM, group), 12, "a member's copy evicts");
    let bodies = vec![b"34".to_vec()];
    let refused = net.asked(ANN, Ask::Post { group, bodies }).unwrap_err();
    assert_eq!(refused.code(), "log/at_limit");
    assert!(refused.to_string().contains("groups.keep_posts"));
    let statuses = [ANN, BEN, CEM].map(|node| status(&mut net, node, group));
    assert_eq!(
        statuses.map(|status| (status.at_limit, status.unsent, status.refused)),
        [(true, 0, 0), (true, 3, 0), (false, 0, 0)]
    );

    // With a limit that is set, the waiting posts arrive, and the host evicts.
    retain(&mut net, ANN, group, |retention| {
        retention.keep_posts = Some(20)
    });
    net.run_for(2 * NO_ROOM_RETRY_MS);
    let kept = [list(2..12), list(20..23), list(30..34), list(12..15)].concat();
    assert_eq!(read(&mut net, ANN, group), kept);
    assert!(
        [ANN, BEN]
            .iter()
            .all(|node| !status(&mut net, *node, group).at_limit)
    );
}
