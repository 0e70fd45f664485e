//! An owner that is restored from a backup, and the merging of its two branches of rosters.

use std::collections::BTreeSet;

use overlane_core::Coded;
use overlane_core::group::{GroupId, GroupKey};
use overlane_core::seal::SealingSecret;
use overlane_logs::testkit::MemoryLogs;
use overlane_logs::{Change, LogId, LogStore};
use overlane_peer::groups::{Ask, EVERY_MS, GroupView, GroupsError, Reply};

use crate::group_laws::fixture::{Net, sealing_key};
use crate::group_laws::scenes::view;
use crate::mesh::account;

/// Node 0 owns a group with these members. Node 1 also hosts it if `two_hosts`.
fn group_with(net: &mut Net, members: &[usize], two_hosts: bool) -> GroupId {
    let group = net.create(0, if two_hosts { &[1] } else { &[] });
    members
        .iter()
        .for_each(|it| admit_with_history(net, group, *it));
    net.run_for(2 * EVERY_MS);
    group
}

fn admit(net: &mut Net, group: GroupId, node: usize) {
    let ticket = net.invite(0, group, node);
    net.join(node, ticket);
}

fn admit_with_history(net: &mut Net, group: GroupId, node: usize) {
    let ticket = net.invite_with_history(0, group, node);
    net.join(node, ticket);
}

fn remove(net: &mut Net, group: GroupId, node: usize) -> Result<Reply, GroupsError> {
    net.run_for(1_000);
    let account = net.nodes[node].did;
    net.asked(0, Ask::Remove { group, account })
}

/// Restores the owner without a link to anyone.
fn restore_alone(net: &mut Net, backup: MemoryLogs) {
    (1..net.nodes.len()).for_each(|node| net.unlink(0, node));
    net.put_back(0, backup);
    net.run_for(1_000);
}

fn heal(net: &mut Net) {
    (1..net.nodes.len()).for_each(|node| net.link(0, node));
    net.run_for(4 * EVERY_MS);
}

fn members(net: &mut Net, node: usize) -> Vec<usize> {
    let listed = view(net, node).members;
    let nodes = 0..net.nodes.len();
    nodes
        .filter(|it| listed.contains(&net.nodes[*it].did))
        .collect()
}

fn reads(net: &mut Net, node: usize, group: GroupId, body: &str) -> bool {
    let mut posts = net.read(node, group, false).into_iter();
    posts.any(|it| it.body.as_deref() == Some(body.as_bytes()))
}

/// The keys in a node's store, oldest first.
fn keys(net: &mut Net, node: usize, group: GroupId) -> Vec<[u8; 32]> {
    let secret = SealingSecret::of_account(&account(u8::try_from(node).unwrap())).unwrap();
    let (did, rows) = (net.nodes[node].did, net.copied(node).rows(&[0x91]).unwrap());
    let keys = rows.iter().map(|(row, wrapped)| {
        let epoch = u64::from_be_bytes(*row.last_chunk().unwrap());
        let key = GroupKey::unwrap(group, epoch, did, &secret, wrapped);
        *key.unwrap().to_secret()
    });
    keys.collect()
}

/// Exactly these nodes are members, have one roster, and post under one key that no other node has.
#[track_caller]
fn assert_converged(net: &mut Net, group: GroupId, expected: &[usize]) {
    let (revision, key) = (view(net, 0).revision, keys(net, 0, group).pop().unwrap());
    for node in 0..net.nodes.len() {
        let is_member = expected.contains(&node);
        assert_eq!(keys(net, node, group).contains(&key), is_member, "{node}");
        if is_member {
            assert_eq!(members(net, node), expected, "at node {node}");
            let view = view(net, node);
            assert_eq!(view.revision, revision, "at node {node}");
            let mut errors = view.courses.iter().filter_map(|it| it.error.as_deref());
            assert!(!errors.any(|it| it == "group/diverged"), "{view:?}");
            net.post(node, group, &[&format!("last of {node}")]);
        }
    }
    net.run_for(3 * EVERY_MS);
    for (reader, author) in expected.iter().zip(expected.iter().cycle().skip(1)) {
        let body = format!("last of {author}");
        assert!(reads(net, *reader, group, &body), "{reader}: {body}");
    }
    assert_eq!(view(net, 0).revision, revision, "it comes to rest");
}

/// The restored owner's branch is shorter, as long or longer, and has a lower, equal or higher epoch.
#[test]
#[ignore = "slow"]
fn law_group_a_restore_undoes_no_removal() {
    for (invited, removed) in [(0, 0), (1, 0), (2, 0), (1, 1), (2, 2)] {
        for drops_histories in [false, true] {
            println!("{invited} invited, {removed} removed, no histories: {drops_histories}");
            let mut net = Net::linked(5, 1);
            for node in &mut net.nodes {
                node.groups.drops_histories = drops_histories;
            }
            let group = group_with(&mut net, &[1, 2], false);
            let backup = net.copied(0);
            remove(&mut net, group, 2).unwrap();
            net.run_for(EVERY_MS);
            assert_eq!(view(&mut net, 1).epoch, 2);
            restore_alone(&mut net, backup);
            let tickets: Vec<_> = (0..invited)
                .map(|it| net.invite(0, group, 3 + it))
                .collect();
            (0..removed).for_each(|it| drop(remove(&mut net, group, 3 + it).unwrap()));
            heal(&mut net);
            let mut expected = vec![0, 1];
            for (it, ticket) in tickets.into_iter().enumerate().skip(removed) {
                net.join(3 + it, ticket);
                expected.push(3 + it);
            }
            assert_converged(&mut net, group, &expected);
        }
    }
}

/// A host of the other branch shows a member a removal that its own roster lacks.
#[test]
fn law_group_a_member_between_branches_waits_for_the_owner() {
    let mut net = Net::linked(5, 2);
    let group = group_with(&mut net, &[1, 2, 3, 4], true);
    let (backup, host) = (net.copied(0), net.nodes[1].did);
    let with = Some(net.nodes[0].did);
    net.asked(2, Ask::Sync { group, with }).unwrap();
    (0..5)
        .filter(|it| *it != 1)
        .for_each(|it| net.unlink(1, it));
    remove(&mut net, group, 3).unwrap();
    net.asked(2, Ask::Sync { group, with }).unwrap();
    restore_alone(&mut net, backup);
    remove(&mut net, group, 4).unwrap();
    net.invite(0, group, 4);
    remove(&mut net, group, 4).unwrap();
    net.link(0, 1);
    net.run_for(EVERY_MS);
    net.crash(0);
    net.link(1, 2);
    let with = Some(host);
    net.asked(2, Ask::Sync { group, with }).unwrap();
    net.run_for(EVERY_MS);
    for node in [1, 2] {
        net.crash(node);
        net.start(node);
        let bodies = vec![b"secret".to_vec()];
        let refused = net.asked(node, Ask::Post { group, bodies });
        assert_eq!(refused.unwrap_err(), GroupsError::Diverged, "at {node}");
        let error = view(&mut net, node).courses.remove(0).error;
        assert_eq!(error.as_deref(), Some("group/diverged"));
    }
    assert_eq!(members(&mut net, 2), [0, 1, 2, 4]);
    // The member's evidence reaches the owner through the host.
    net.start(0);
    net.run_for(4 * EVERY_MS);
    assert_converged(&mut net, group, &[0, 1, 2]);
}

#[test]
fn law_group_a_restored_owner_removes_and_rekeys_later_members() {
    let mut net = Net::linked(5, 3);
    let group = group_with(&mut net, &[1], true);
    let backup = net.copied(0);
    [2, 3].into_iter().for_each(|it| admit(&mut net, group, it));
    net.run_for(2 * EVERY_MS);
    restore_alone(&mut net, backup);
    net.link(0, 1);
    net.run_for(2 * EVERY_MS);
    // Without the public keys of nodes 2 and 3, it still invites with history, and they keep the group key.
    net.link(0, 4);
    admit_with_history(&mut net, group, 4);
    net.run_for(3 * EVERY_MS);
    assert_converged(&mut net, group, &[0, 1, 2, 3, 4]);
    remove(&mut net, group, 2).unwrap();
    net.run_for(3 * EVERY_MS);
    let bodies = vec![b"without a key".to_vec()];
    let refused = net.asked(3, Ask::Post { group, bodies }).unwrap_err();
    assert_eq!(refused.code(), "group/member_key_unknown");
    heal(&mut net);
    assert_converged(&mut net, group, &[0, 1, 3, 4]);
}

/// Only accounts that the backup does not list know what happened after it.
#[test]
fn law_group_an_unlisted_account_brings_removals_but_does_not_admit_itself() {
    let mut net = Net::linked(3, 4);
    let group = group_with(&mut net, &[1], false);
    let backup = net.copied(0);
    // The backup lists node 1, so it must not see the admission.
    net.unlink(0, 1);
    admit(&mut net, group, 2);
    remove(&mut net, group, 1).unwrap();
    net.run_for(EVERY_MS);
    restore_alone(&mut net, backup);
    heal(&mut net);
    assert_converged(&mut net, group, &[0]);
    net.invite(0, group, 2);
    net.run_for(2 * EVERY_MS);
    assert_converged(&mut net, group, &[0, 2]);
}

#[test]
fn law_group_a_declared_restore_reuses_no_epoch_and_removes_unlisted_accounts() {
    let mut net = Net::linked(4, 5);
    let group = group_with(&mut net, &[1, 2], true);
    let backup = net.copied(0);
    admit(&mut net, group, 3);
    remove(&mut net, group, 2).unwrap();
    net.run_for(EVERY_MS);
    net.post(1, group, &["lost branch"]);
    restore_alone(&mut net, backup);
    let not_in = remove(&mut net, group, 3).unwrap_err();
    assert_eq!(not_in.code(), "group/not_in");
    net.notice_restore(0);
    net.reopen_groups(0);
    remove(&mut net, group, 3).unwrap();
    net.post(0, group, &["restored branch"]);
    heal(&mut net);
    assert_converged(&mut net, group, &[0, 1]);
    assert!(reads(&mut net, 0, group, "lost branch"));
    assert!(reads(&mut net, 1, group, "restored branch"));
}

/// The backup and the members' stores are those of release 0.2.0, which kept no history.
#[test]
fn group_stores_without_histories_merge() {
    let mut net = Net::linked(4, 6);
    let group = group_with(&mut net, &[1, 2], false);
    let without_history = |net: &mut Net, node| {
        let mut copy = net.copied(node);
        let key = [&[0x9b][..], &LogId::group(group).0].concat();
        copy.commit(vec![Change::Row { key, value: None }]).unwrap();
        copy
    };
    let backup = without_history(&mut net, 0);
    remove(&mut net, group, 2).unwrap();
    net.run_for(EVERY_MS);
    restore_alone(&mut net, backup);
    let member = without_history(&mut net, 1);
    net.put_back(1, member);
    net.link(0, 3);
    admit(&mut net, group, 3);
    heal(&mut net);
    assert_converged(&mut net, group, &[0, 1, 3]);
}

#[test]
fn law_group_excluded_accounts_leave_and_stay_out() {
    let mut net = Net::linked(3, 7);
    let group = group_with(&mut net, &[1, 2], false);
    let (account, now) = (net.nodes[2].did, net.now());
    for node in [0, 1] {
        net.groups(node).exclude(BTreeSet::from([account]), now);
    }
    let invite = Ask::Invite {
        group,
        account,
        member: sealing_key(2),
        hosts: false,
        earlier_posts: false,
    };
    assert_eq!(net.asked(0, invite).unwrap_err().code(), "group/excluded");
    net.run_for(EVERY_MS);
    assert_converged(&mut net, group, &[0, 1]);
    let now = net.now();
    net.groups(0).exclude(BTreeSet::new(), now);
    net.invite(0, group, 2);
    net.run_for(2 * EVERY_MS);
    assert_converged(&mut net, group, &[0, 1, 2]);
}

/// Invitations, removals, backups, restores and partitions in seeded order. Node 1 is a host that is
/// never removed, so every removal that it has seen must survive.
#[test]
#[ignore = "slow"]
fn prop_group_diverged_rosters_converge_without_removed_accounts() {
    const NODES: usize = 6;
    let seeds = std::env::var("GROUP_SEEDS").map_or(3, |it| it.parse().unwrap());
    for seed in 0..seeds {
        println!("seed {seed}");
        let mut net = Net::linked(NODES, seed);
        let group = group_with(&mut net, &[1, 2, 3, 4, 5], true);
        let mut backups = vec![net.copied(0)];
        let (mut witnessed, mut epochs) = (BTreeSet::new(), [0; NODES]);
        let mut draws = blake3::Hasher::new();
        let mut draws = draws.update(&seed.to_be_bytes()).finalize_xof();
        for _ in 0..30 {
            let mut draw = [0; 3];
            draws.fill(&mut draw);
            let [action, one, other] = draw.map(usize::from);
            let (node, hub) = (2 + one % (NODES - 2), other % 2);
            match action % 10 {
                0 => backups.push(net.copied(0)),
                1 => net.put_back(0, backups[one % backups.len()].clone()),
                2 => restore_alone(&mut net, backups[one % backups.len()].clone()),
                3 => net.unlink(hub, node),
                4 => net.link(hub, node),
                5 if hub == 0 => net.unlink(0, 1),
                5 => net.link(0, 1),
                6 | 7 if remove(&mut net, group, node).is_ok() => {
                    net.run_for(1_000);
                    let (owner, host) = (view(&mut net, 0), view(&mut net, 1));
                    let signed = |it: GroupView| (it.revision, it.roster_ends_ms);
                    witnessed.extend((signed(owner) == signed(host)).then_some(node));
                }
                _ if !members(&mut net, 0).contains(&node) => {
                    net.invite(0, group, node);
                    witnessed.remove(&node);
                }
                _ => {}
            }
            net.run_for([1_000, EVERY_MS][other / 2 % 2]);
            for (node, epoch) in epochs.iter_mut().enumerate().skip(1) {
                let before = std::mem::replace(epoch, view(&mut net, node).epoch);
                assert!(before <= *epoch, "node {node} went back");
            }
        }
        (2..NODES).for_each(|node| net.link(1, node));
        heal(&mut net);
        let listed = members(&mut net, 0);
        assert!(
            !listed.iter().any(|it| witnessed.contains(it)),
            "{listed:?}"
        );
        assert_converged(&mut net, group, &listed);
    }
}

#[test]
fn law_group_the_mark_of_a_restore_outlasts_restarts_and_an_upgrade() {
    for is_of_older_release in [false, true] {
        let mut net = Net::linked(3, 5);
        let group = group_with(&mut net, &[1], false);
        let mut backup = net.copied(0);
        admit(&mut net, group, 2);
        overlane_peer::groups::mark_restored(&mut backup, net.now().wall_ms).unwrap();
        restore_alone(&mut net, backup);
        let mut store = net.copied(0);
        if is_of_older_release {
            store
                .commit(vec![Change::Row {
                    key: vec![0xb4],
                    value: None,
                }])
                .unwrap();
        }
        restore_alone(&mut net, store);
        remove(&mut net, group, 2).unwrap();
        heal(&mut net);
        assert_eq!(members(&mut net, 1), [0, 1]);
    }
}

#[test]
fn group_a_restore_does_not_concern_a_later_group() {
    let mut net = Net::linked(3, 5);
    net.notice_restore(0);
    net.reopen_groups(0);
    let group = group_with(&mut net, &[1], false);
    let store = net.copied(0);
    restore_alone(&mut net, store);
    assert_eq!(
        remove(&mut net, group, 2).unwrap_err().code(),
        "group/not_in"
    );
}
