//! Membership changes: removal, leaving, roster renewal, and an owner restored from a backup.

use overlane_core::group::{GroupId, ROSTER_TTL_MAX_MS};
use overlane_logs::{LogId, LogStore, Mutant};
use overlane_peer::groups::{Ask, EVERY_MS, GroupsError, LEAVING_MAX, LEAVING_MS, Reply};

use crate::group_laws::fixture::Net;
use crate::group_laws::scenes::{expect, listed, view};
use crate::mesh::NETWORK;

/// Removes a lagging member while it is being served. Returns how many posts it receives beyond
/// those already in flight.
fn served_after_removal(mutant: Option<Mutant>) -> u64 {
    let mut net = Net::linked(3, 5);
    let group = net.team();
    net.unlink(0, 2);
    // More posts than can be in flight at once.
    let bodies: Vec<_> = (0..900).map(|it| format!("{it:0>1500}")).collect();
    let bodies: Vec<_> = bodies.iter().map(String::as_str).collect();
    net.post(0, group, &bodies);
    net.run_steps();
    net.link(0, 2);
    let pushes = |net: &Net| net.frames(0, 2).iter().filter(|it| **it == "push").count();
    net.run_until(|net| pushes(net) > 0);
    if let Some(mutant) = mutant {
        net.groups(0).logs().break_rule(mutant);
    }
    let account = net.nodes[2].did;
    let removed = net.ask_groups(0, Ask::Remove { group, account });
    net.flush_groups(0);
    assert!(matches!(
        net.nodes[0].groups.answers[&removed],
        Ok(Reply::Group(_))
    ));
    let had = net.held(2, group) + pushes(&net) as u64;
    net.run_for(3 * EVERY_MS);
    // The others continue under a new key.
    net.post(0, group, &["after"]);
    net.run_until_all_hold(&[0, 1], group, 901);
    assert_eq!(net.bodies(1, group).last().unwrap(), "after");
    let has = net.held(2, group);
    assert!(
        mutant.is_some() || has < 900,
        "it was removed in the middle"
    );
    // The removed member is notified, and backs off.
    let view = net.asked(2, Ask::List);
    let Ok(Reply::Groups(views)) = view else {
        panic!("{view:?}")
    };
    let course = &views[0].courses[0];
    assert_eq!(
        course.error.as_deref(),
        Some("group/not_here"),
        "{course:?}"
    );
    assert!(course.failures < 15, "{course:?}");
    has.saturating_sub(had)
}

#[test]
#[ignore = "slow"]
fn law_group_removal_stops_a_running_sync() {
    assert_eq!(served_after_removal(None), 0);
    assert!(
        served_after_removal(Some(Mutant::ServeTheRemoved)) > 0,
        "the mutant is not found"
    );
}

/// A removed member cannot read posts from after its removal, but can still read earlier ones.
#[test]
fn law_group_removal_is_final_and_keeps_old_posts() {
    let mut net = Net::linked(3, 9);
    let group = net.team();
    net.post(0, group, &["before"]);
    net.run_until_all_hold(&[0, 1, 2], group, 1);
    net.unlink(0, 2);
    let account = net.nodes[2].did;
    net.asked(0, Ask::Remove { group, account }).unwrap();
    net.post(0, group, &["after"]);
    net.run_steps();
    // Give it the envelope. As a former member it still has the log.
    let log = LogId::group(group);
    let envelope = net
        .groups(0)
        .logs()
        .store()
        .envelope(&log, 2)
        .unwrap()
        .unwrap();
    let posts = net.read(2, group, false);
    assert_eq!(posts[0].body.as_deref(), Some(&b"before"[..]));
    let post = overlane_core::group::Post::read(&envelope, NETWORK, group).unwrap();
    assert_eq!(post.subject().epoch(), 2);
    let keys = match net.asked(2, Ask::List) {
        Ok(Reply::Groups(views)) => views[0].keys,
        other => panic!("{other:?}"),
    };
    assert_eq!(keys, 1, "the key of the second epoch never came to it");
    // Once it is invited again, it reads the posts of its own time, and none of its absence.
    let ticket = net.invite(0, group, 2);
    net.link(0, 2);
    let leave = net.asked(2, Ask::Leave { group });
    assert!(matches!(leave, Ok(Reply::Left)), "{leave:?}");
    net.run_for(1_000);
    let _ = ticket;
    let ticket = match net.asked(0, Ask::List) {
        Ok(Reply::Groups(views)) if views[0].members.contains(&account) => None,
        _ => Some(net.invite(0, group, 2)),
    };
    if let Some(ticket) = ticket {
        net.join(2, ticket);
        net.run_until(|net| net.held(2, group) == 2);
        net.run_for(EVERY_MS);
        let posts = net.read(2, group, false);
        assert!(
            posts[0].body.is_some() && posts[1].body.is_none(),
            "{posts:?}"
        );
        net.post(0, group, &["again"]);
        net.run_until_all_hold(&[0, 1, 2], group, 3);
        assert_eq!(
            net.read(2, group, false)[2].body.as_deref(),
            Some(&b"again"[..])
        );
    } else {
        panic!("who left is still on the roster");
    }
}

#[test]
fn group_leave_deletes_the_log() {
    let mut net = Net::linked(3, 17);
    let group = net.team();
    let bodies = vec!["x"; 700];
    net.post(0, group, &bodies);
    net.run_until_all_hold(&[0, 1, 2], group, 700);
    let stays = net.asked(0, Ask::Leave { group }).unwrap_err();
    assert_eq!(stays, GroupsError::OwnerStays { members: 2 });
    let left = net.asked(2, Ask::Leave { group });
    assert!(matches!(left, Ok(Reply::Left)));
    net.run_until(|net| net.held(2, group) == 0);
    net.run_for(EVERY_MS);
    let log = LogId::group(group);
    let store = net.groups(2).logs().store();
    let rows = store.rows(&[]).unwrap();
    assert!(
        rows.iter()
            .all(|(key, _)| key.get(1..33) != Some(&log.0[..])),
        "{rows:?}"
    );
    let Ok(Reply::Groups(views)) = net.asked(0, Ask::List) else {
        panic!("it has a group")
    };
    assert_eq!(views[0].members.len(), 2, "its owner heard");
    assert_eq!(views[0].epoch, 2);
    // The owner can leave once it is the only member.
    let account = net.nodes[1].did;
    net.asked(0, Ask::Remove { group, account }).unwrap();
    let left = net.asked(0, Ask::Leave { group });
    assert!(matches!(left, Ok(Reply::Left)), "{left:?}");
    net.crash(0);
    net.start(0);
    net.run_for(EVERY_MS);
    assert_eq!(net.held(0, group), 0);
}

#[test]
fn group_leave_is_retried_until_the_owner_answers() {
    let mut net = Net::linked(3, 18);
    let group = net.team();
    net.post(0, group, &["x"]);
    net.run_until_all_hold(&[0, 1, 2], group, 1);
    net.crash(0);
    let left = net.asked(2, Ask::Leave { group });
    assert!(matches!(left, Ok(Reply::Left)));
    // The leaving member restarts before the owner is back.
    net.run_for(EVERY_MS);
    net.crash(2);
    net.start(2);
    net.run_for(EVERY_MS);
    net.start(0);
    net.run_for(EVERY_MS);
    assert_eq!(listed(&mut net, 0), 2);
    // Once the owner has answered, nothing of the group is kept.
    let rows = net.groups(2).logs().store().rows(&[]).unwrap();
    let log = LogId::group(group);
    let of_it = |key: &[u8]| key.get(1..33) == Some(&log.0[..]);
    assert!(rows.iter().all(|(key, _)| !of_it(key)), "{rows:?}");
}

#[test]
#[ignore = "slow"]
fn group_leave_notices_expire_and_are_bounded() {
    let mut net = Net::linked(2, 19);
    let mut groups = Vec::new();
    for _ in 0..=LEAVING_MAX {
        let name = format!("group {}", groups.len());
        let hosts = Vec::new();
        let Ok(Reply::Group(made)) = net.asked(0, Ask::Create { name, hosts }) else {
            panic!("it is made")
        };
        let ticket = net.invite(0, made.group, 1);
        net.join(1, ticket);
        groups.push(made.group);
    }
    net.crash(0);
    let leaving = |net: &mut Net| {
        let rows = net.groups(1).logs().store().rows(&[0x95]).unwrap();
        rows.len()
    };
    for group in groups {
        let left = net.asked(1, Ask::Leave { group });
        assert!(matches!(left, Ok(Reply::Left)), "{left:?}");
    }
    net.run_steps();
    assert_eq!(leaving(&mut net), LEAVING_MAX);
    net.now_ms += LEAVING_MS;
    net.run_for(EVERY_MS);
    assert_eq!(leaving(&mut net), 0);
}

/// The owner renews a roster before it expires. Without the owner, the last one stays in force.
#[test]
fn group_rosters_are_renewed_and_outlive_their_owner() {
    let mut net = Net::linked(3, 31);
    let group = net.create(0, &[1]);
    let ticket = net.invite(0, group, 1);
    net.join(1, ticket);
    let ticket = net.invite(0, group, 2);
    net.join(2, ticket);
    // The other host fetches the last roster.
    net.run_for(EVERY_MS);
    let first = view(&mut net, 0);
    net.now_ms += ROSTER_TTL_MAX_MS / 2;
    net.run_for(3 * EVERY_MS);
    let renewed = view(&mut net, 2);
    assert_eq!(renewed.revision, first.revision + 1);
    assert!(renewed.roster_ends_ms > first.roster_ends_ms);
    net.crash(0);
    net.now_ms = renewed.roster_ends_ms + 1;
    for node in [1, 2] {
        net.set_clock(node, 0);
        net.crash(node);
        net.start(node);
    }
    net.post(2, group, &["a year later"]);
    net.run_for(3 * EVERY_MS);
    assert_eq!(net.bodies(1, group), ["a year later"]);
    net.start(0);
    net.set_clock(0, 0);
    net.run_for(3 * EVERY_MS);
    assert_eq!(view(&mut net, 2).revision, renewed.revision + 1);
}

/// Node 0 owns and hosts a group of four, and node 1 hosts it too.
fn of_four(net: &mut Net) -> GroupId {
    let group = net.create(0, &[1]);
    for node in [1, 2, 3] {
        let ticket = net.invite_with_history(0, group, node);
        net.join(node, ticket);
    }
    net.run_for(EVERY_MS);
    group
}

/// The owner removes a member while its clock is ahead. The others refuse the future-dated roster,
/// so the owner signs it again once its clock is correct. Its posts from that period then arrive at
/// once.
#[test]
fn group_changes_under_a_fast_clock_survive_correction() {
    const AHEAD_MS: i64 = 3_600_000;
    let mut net = Net::linked(4, 37);
    let group = of_four(&mut net);
    net.nodes[0].groups.ahead_ms = AHEAD_MS;
    let account = net.nodes[3].did;
    net.asked(0, Ask::Remove { group, account }).unwrap();
    net.post(0, group, &["ahead"]);
    net.run_for(2 * EVERY_MS);
    let (ahead, others) = (view(&mut net, 0), view(&mut net, 2));
    assert_eq!((ahead.members.len(), others.members.len()), (3, 4));
    net.nodes[0].groups.ahead_ms = 0;
    net.run_for(3 * EVERY_MS);
    let right = view(&mut net, 0);
    assert_eq!(
        right.revision,
        ahead.revision + 1,
        "it is signed again, once"
    );
    for node in [1, 2] {
        let it = view(&mut net, node);
        assert_eq!((it.revision, it.members.len()), (right.revision, 3));
    }
    let all = |bodies: &[&str]| bodies.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>();
    net.post(0, group, &["right"]);
    net.run_for(2 * EVERY_MS);
    expect(&mut net, group, &[0, 1, 2], &all(&["ahead", "right"])).unwrap();
}

/// An owner restored to a future-dated roster first fetches newer rosters from its hosts, and only
/// then signs again. Members removed in the meantime stay out.
#[test]
fn group_restored_owner_consults_hosts_before_signing() {
    let mut net = Net::linked(4, 41);
    let group = of_four(&mut net);
    net.nodes[0].groups.ahead_ms = 3_600_000;
    let account = net.nodes[3].did;
    net.asked(0, Ask::Remove { group, account }).unwrap();
    let copy = net.copied(0);
    net.nodes[0].groups.ahead_ms = 0;
    let account = net.nodes[2].did;
    net.asked(0, Ask::Remove { group, account }).unwrap();
    net.run_for(5_000);
    assert_eq!(view(&mut net, 1).members.len(), 2);
    net.put_back(0, copy);
    net.run_for(3 * EVERY_MS);
    assert_eq!(listed(&mut net, 0), 2);
    assert_eq!(view(&mut net, 1).members.len(), 2);
}

/// An owner restored from a backup learns the lost changes from its hosts. Members removed since
/// then stay out, and members added since then are not dropped.
#[test]
fn law_group_restored_owner_readmits_nobody() {
    let mut net = Net::linked(5, 31);
    let group = net.create(0, &[1]);
    let tickets: Vec<_> = [1, 2].map(|it| net.invite(0, group, it)).into();
    for (node, ticket) in [1, 2].into_iter().zip(tickets) {
        net.join(node, ticket);
    }
    net.run_for(EVERY_MS);
    let copy = net.copied(0);
    let account = net.nodes[2].did;
    net.asked(0, Ask::Remove { group, account }).unwrap();
    net.invite(0, group, 3);
    net.run_for(2 * EVERY_MS);
    net.put_back(0, copy);
    net.run_for(2 * EVERY_MS);
    net.invite(0, group, 4);
    let Ok(Reply::Groups(views)) = net.asked(0, Ask::List) else {
        panic!("it has a group")
    };
    let mut members: Vec<_> = [0, 1, 3, 4].map(|it| net.nodes[it].did).into();
    members.sort_unstable();
    let mut listed = views[0].members.clone();
    listed.sort_unstable();
    assert_eq!(listed, members);
}

#[test]
fn a_repeated_join_is_refused_only_once_the_group_can_be_used() {
    let mut net = Net::linked(2, 5);
    let group = net.create(0, &[]);
    let ticket = net.invite(0, group, 1);
    let [first, repeat] =
        [ticket.clone(), ticket].map(|ticket| net.ask_groups(1, Ask::Join { ticket, name: None }));
    net.flush_groups(1);
    assert!(net.nodes[1].groups.answers.is_empty());
    net.run_until(|net| net.nodes[1].groups.answers.contains_key(&repeat));
    let answers = &net.nodes[1].groups.answers;
    assert!(matches!(answers[&first], Ok(Reply::Group(_))));
    assert!(matches!(
        answers[&repeat],
        Err(GroupsError::KnownAlready { .. })
    ));
    net.asked(1, Ask::Sync { group, with: None }).unwrap();
}
