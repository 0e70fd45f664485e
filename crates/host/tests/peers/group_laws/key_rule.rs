//! A member reads every post that was written while it was a member, and no other.

use overlane_core::group::{GroupId, GroupKey, Post, StoredPost};
use overlane_core::wire::cbor::to_vec;
use overlane_logs::testkit::MemoryLogs;
use overlane_logs::{Change, EnvelopeId, LogId, LogStore, Peer, Retention};
use overlane_peer::groups::{
    Ask, AskId, EVERY_MS, GAP_WAIT_MAX_MS, GAP_WAIT_MS, GroupEvent, PostKey, Reply, WireMessage,
};

use crate::group_laws::fixture::{Net, sealing_key};
use crate::group_laws::scenes::{say, two_hosts, view};

/// What a reader gets for a post that it passes without its key.
const LOCKED: &str = "?";

/// Node 0 owns and hosts a group with these members.
fn group_with(net: &mut Net, members: &[usize]) -> GroupId {
    let group = net.create(0, &[]);
    for &node in members {
        let ticket = net.invite_with_history(0, group, node);
        net.join(node, ticket);
        net.run_for(1_000);
    }
    group
}

fn admit(net: &mut Net, group: GroupId, node: usize) {
    let ticket = net.invite(0, group, node);
    net.join(node, ticket);
    net.run_for(1_000);
}

fn remove(net: &mut Net, group: GroupId, node: usize) {
    let account = net.nodes[node].did;
    net.asked(0, Ask::Remove { group, account }).unwrap();
    net.run_for(1_000);
}

/// Changes the key by inviting and removing a node that never joins.
fn rotate(net: &mut Net, group: GroupId, spare: usize) {
    net.invite_with_history(0, group, spare);
    remove(net, group, spare);
}

fn post(net: &mut Net, node: usize, group: GroupId, text: &str) {
    net.post(node, group, &[text]);
    net.run_for(1_000);
}

fn isolate(net: &mut Net, node: usize) {
    let others = (0..net.nodes.len()).filter(|other| *other != node);
    others.for_each(|other| net.unlink(node, other));
}

fn reconnect(net: &mut Net, node: usize) {
    let others = (0..net.nodes.len()).filter(|other| *other != node);
    others.for_each(|other| net.link(node, other));
}

/// The texts that an in-order reader gets now. No step runs meanwhile.
fn texts(net: &mut Net, node: usize, group: GroupId) -> Vec<String> {
    let now = net.groups_now(node);
    let page = net
        .groups(node)
        .read_after(group, Default::default(), 256, now);
    let posts = page.unwrap().posts;
    let texts = posts.iter().map(|post| post.text().unwrap_or(LOCKED));
    texts.map(str::to_owned).collect()
}

/// Reads after every step, as the most eager subscription would, until it has exactly these texts.
#[track_caller]
fn assert_follows(net: &mut Net, node: usize, group: GroupId, expected: &[&str]) {
    for _ in 0..100_000 {
        let texts = texts(net, node, group);
        assert_eq!(texts, expected[..texts.len().min(expected.len())]);
        if texts.len() == expected.len() {
            return;
        }
        net.flush_groups(node);
        assert!(net.step() || net.pass_time());
    }
    panic!("it stops at {:?}", texts(net, node, group));
}

fn without_rows(mut store: MemoryLogs, kind: u8) -> MemoryLogs {
    let rows = store.rows(&[kind]).unwrap().into_iter();
    let changes = rows.map(|(key, _)| Change::Row { key, value: None });
    store.commit(changes.collect()).unwrap();
    store
}

#[test]
fn law_group_any_ticket_opens_the_whole_membership() {
    let mut net = Net::linked(3, 1);
    let group = net.create(0, &[]);
    post(&mut net, 0, group, "before");
    rotate(&mut net, group, 2);
    net.invite(0, group, 1);
    for text in ["one", "two"] {
        post(&mut net, 0, group, text);
        rotate(&mut net, group, 2);
    }
    let ticket = net.invite(0, group, 2);
    for _ in ["joins late", "is installed again"] {
        net.put_back(1, MemoryLogs::default());
        net.join(1, ticket.clone());
        assert_follows(&mut net, 1, group, &[LOCKED, "one", "two"]);
    }
}

#[test]
fn law_group_a_reader_waits_for_the_keys_below_a_jump_of_the_epoch() {
    let mut net = Net::linked(3, 2);
    let group = group_with(&mut net, &[1]);
    isolate(&mut net, 1);
    let all = ["1", "2", "3", "4", "5", "6"];
    for text in all {
        if text == "6" {
            let backup = net.copied(0);
            net.notice_restore(0);
            net.put_back(0, backup);
        }
        rotate(&mut net, group, 2);
        post(&mut net, 0, group, text);
    }
    assert!(view(&mut net, 0).epoch > 1_000);
    reconnect(&mut net, 1);
    assert_follows(&mut net, 1, group, &all);
}

/// A member of release 0.5.0 kept the keys of past epochs, but not their rosters.
#[test]
fn law_group_members_return_the_keys_that_a_restored_owner_has_lost() {
    for has_rosters in [true, false] {
        let mut net = Net::linked(4, 3);
        let group = group_with(&mut net, &[1, 2]);
        isolate(&mut net, 2);
        let (backup, all) = (net.copied(0), ["1", "2", "3"]);
        for text in all {
            rotate(&mut net, group, 3);
            post(&mut net, 0, group, text);
        }
        assert_follows(&mut net, 1, group, &all);
        if !has_rosters {
            let store = without_rows(net.copied(1), 0x96);
            net.put_back(1, store);
        }
        net.put_back(0, backup);
        assert_follows(&mut net, 0, group, &all);
        // The owner passes them on, also after a restart.
        net.run_steps();
        net.crash(1);
        net.crash(0);
        net.start(0);
        net.link(0, 2);
        assert_follows(&mut net, 2, group, &all);
        assert_eq!(view(&mut net, 2).keys, if has_rosters { 4 } else { 2 });
    }
}

#[test]
fn law_group_two_keys_for_one_epoch_hide_no_post() {
    let mut net = Net::linked(3, 4);
    let group = group_with(&mut net, &[1]);
    let snapshot = net.copied(0);
    rotate(&mut net, group, 2);
    post(&mut net, 1, group, "lost branch");
    isolate(&mut net, 0);
    net.put_back(0, snapshot);
    rotate(&mut net, group, 2);
    post(&mut net, 0, group, "reverted branch");
    assert_eq!(view(&mut net, 0).epoch, view(&mut net, 1).epoch);
    reconnect(&mut net, 0);
    assert_follows(&mut net, 0, group, &["reverted branch", "lost branch"]);
    assert_follows(&mut net, 1, group, &["lost branch", "reverted branch"]);
}

/// No node that has used the first key of the epoch is left, but its roster is.
#[test]
fn group_the_roster_of_a_lost_branch_gives_a_second_key_for_its_epoch() {
    let mut net = Net::linked(5, 14);
    let group = two_hosts(&mut net);
    (2..5).for_each(|node| isolate(&mut net, node));
    let snapshot = net.copied(0);
    remove(&mut net, group, 4);
    post(&mut net, 0, group, "lost branch");
    isolate(&mut net, 0);
    net.put_back(0, snapshot);
    remove(&mut net, group, 3);
    net.link(0, 2);
    net.run_for(1_000);
    net.link(0, 1);
    assert_follows(&mut net, 2, group, &["lost branch"]);
    net.run_for(1_000);
    net.crash(0);
    net.start(0);
    assert_eq!(texts(&mut net, 0, group), ["lost branch"]);
}

#[test]
fn group_an_owner_finds_a_member_that_follows_a_lost_host_and_never_greets_it() {
    let mut net = Net::linked(3, 17);
    let group = group_with(&mut net, &[2]);
    let snapshot = net.copied(0);
    let invite = Ask::Invite {
        group,
        account: net.nodes[1].did,
        member: None,
        hosts: true,
        earlier_posts: false,
    };
    let Ok(Reply::Ticket(ticket)) = net.asked(0, invite) else {
        panic!("no ticket")
    };
    net.join(1, *ticket);
    net.run_for(2 * EVERY_MS);
    isolate(&mut net, 0);
    net.run_for(2 * EVERY_MS);
    assert_eq!(net.counters(2).went_over, 1);
    // The owner sends a removed member no notifications, also once it is invited again.
    net.put_back(0, snapshot);
    remove(&mut net, group, 2);
    net.invite(0, group, 2);
    post(&mut net, 0, group, "after the rollback");
    reconnect(&mut net, 0);
    net.run_for(2 * EVERY_MS);
    assert_eq!(texts(&mut net, 2, group), ["after the rollback"]);
}

/// Node 4 posts offline before and after node 2 is invited again, and delivers both posts to host 1,
/// which has no key. Then node 4 and the owner are gone.
fn posts_across_a_removal(seed: u64) -> (Net, GroupId) {
    let mut net = Net::linked(5, seed);
    let group = two_hosts(&mut net);
    net.asked(2, Ask::Leave { group }).unwrap();
    net.run_for(1_000);
    remove(&mut net, group, 3);
    net.invite(0, group, 3);
    net.run_for(EVERY_MS);
    isolate(&mut net, 4);
    post(&mut net, 4, group, "earlier");
    remove(&mut net, group, 3);
    admit(&mut net, group, 2);
    post(&mut net, 4, group, "offline");
    net.crash(0);
    isolate(&mut net, 2);
    net.link(1, 4);
    net.run_until_all_hold(&[1, 4], group, 2);
    post(&mut net, 4, group, "online");
    net.crash(4);
    net.link(1, 2);
    net.run_until_all_hold(&[2], group, 3);
    net.run_for(EVERY_MS);
    (net, group)
}

#[test]
fn law_group_a_post_written_offline_opens_for_the_members_of_its_date() {
    let (mut net, group) = posts_across_a_removal(5);
    net.run_for(2 * GAP_WAIT_MS);
    assert_eq!(texts(&mut net, 2, group), [LOCKED], "its key may come");
    let now = net.now();
    let status = net.groups(2).statuses(now).unwrap().remove(0);
    assert_eq!(status.key_awaited_since_ms, Some(now.wall_ms));
    net.start(4);
    net.link(2, 4);
    let expected = [LOCKED, "offline", "online"];
    assert_follows(&mut net, 2, group, &expected);
    assert_eq!(view(&mut net, 2).keys, 1, "it has no key of that epoch");
    isolate(&mut net, 2);
    net.crash(2);
    net.start(2);
    assert_eq!(texts(&mut net, 2, group), expected, "the key is stored");
    net.asked(2, Ask::Leave { group }).unwrap();
    assert_eq!(net.copied(2).rows(&[0xa9]).unwrap(), []);
}

#[test]
fn group_a_node_gives_the_key_of_a_post_that_it_has_evicted() {
    let (mut net, group) = posts_across_a_removal(11);
    net.start(4);
    let mut retention = Retention::GROUP;
    retention.entries = 1;
    net.groups(4).logs().rules().set_retention(retention);
    net.run_until(|net| net.held(4, group) == 1);
    net.link(2, 4);
    assert_follows(&mut net, 2, group, &[LOCKED, "offline", "online"]);
}

#[test]
#[ignore = "slow"]
fn law_group_no_reader_waits_for_a_key_for_ever() {
    let (mut net, group) = posts_across_a_removal(6);
    net.crash(1);
    net.crash(3);
    net.run_for(GAP_WAIT_MAX_MS - 10 * EVERY_MS);
    assert_eq!(texts(&mut net, 2, group), [LOCKED]);
    net.nodes[2].groups.events.clear();
    net.run_for(10 * EVERY_MS);
    assert!(
        net.nodes[2]
            .groups
            .events
            .contains(&GroupEvent::Keys { group })
    );
    assert_eq!(texts(&mut net, 2, group), [LOCKED, LOCKED, "online"]);
}

/// The other nodes ignore requests for a post's key.
#[test]
fn law_group_a_reader_goes_on_once_all_have_answered_without_the_key() {
    let (mut net, group) = posts_across_a_removal(7);
    for node in [0, 4] {
        net.nodes[node].groups.drops_post_keys = true;
        net.start(node);
        net.link(2, node);
    }
    net.run_for(GAP_WAIT_MS);
    assert_eq!(texts(&mut net, 2, group), [LOCKED, LOCKED, "online"]);
}

#[test]
fn law_group_a_member_invited_again_reads_both_periods_and_nothing_between() {
    let mut net = Net::linked(4, 8);
    let group = group_with(&mut net, &[1]);
    isolate(&mut net, 1);
    rotate(&mut net, group, 3);
    admit(&mut net, group, 2);
    isolate(&mut net, 2);
    post(&mut net, 1, group, "first, offline");
    rotate(&mut net, group, 3);
    post(&mut net, 0, group, "first");
    remove(&mut net, group, 2);
    post(&mut net, 1, group, "between, offline");
    post(&mut net, 0, group, "between");
    let ticket = net.invite(0, group, 2);
    net.run_for(1_000);
    post(&mut net, 1, group, "second, offline");
    net.link(0, 1);
    net.run_until_all_hold(&[0], group, 5);
    let expected = ["first", LOCKED, "first, offline", LOCKED, "second, offline"];
    reconnect(&mut net, 2);
    assert_follows(&mut net, 2, group, &expected);
    net.put_back(2, MemoryLogs::default());
    net.join(2, ticket);
    assert_follows(&mut net, 2, group, &expected);
}

/// Only the lost owner has seen the two revisions between which node 2 was removed.
#[test]
fn group_a_restored_owner_learns_when_a_lost_membership_ended() {
    let mut net = Net::linked(5, 13);
    let group = group_with(&mut net, &[1, 3]);
    isolate(&mut net, 1);
    rotate(&mut net, group, 4);
    admit(&mut net, group, 2);
    let backup = net.copied(0);
    isolate(&mut net, 2);
    isolate(&mut net, 3);
    post(&mut net, 1, group, "member");
    rotate(&mut net, group, 4);
    remove(&mut net, group, 2);
    post(&mut net, 1, group, "between");
    rotate(&mut net, group, 4);
    net.invite(0, group, 2);
    net.link(0, 3);
    net.run_for(1_000);
    net.crash(3);
    net.put_back(0, backup);
    net.start(3);
    net.run_for(EVERY_MS);
    net.link(0, 1);
    net.run_until_all_hold(&[0], group, 2);
    net.link(0, 2);
    assert_follows(&mut net, 2, group, &["member", LOCKED]);
}

#[test]
fn group_a_member_that_two_branches_invited_is_told_of_the_earlier_admission() {
    let mut net = Net::linked(4, 15);
    let group = group_with(&mut net, &[1]);
    let backup = net.copied(0);
    rotate(&mut net, group, 3);
    net.invite(0, group, 2);
    net.run_for(1_000);
    post(&mut net, 0, group, "lost branch");
    rotate(&mut net, group, 3);
    net.unlink(0, 1);
    net.put_back(0, backup);
    net.run_for(1_000);
    let ticket = net.invite(0, group, 2);
    net.link(0, 1);
    net.run_for(1_000);
    net.join(2, ticket);
    assert_follows(&mut net, 2, group, &["lost branch"]);
}

#[test]
fn group_a_lost_admission_lasts_until_the_other_branch_removes_the_member() {
    let mut net = Net::linked(4, 18);
    let group = group_with(&mut net, &[1, 2, 3]);
    let backup = net.copied(0);
    isolate(&mut net, 2);
    remove(&mut net, group, 2);
    isolate(&mut net, 1);
    post(&mut net, 1, group, "between");
    remove(&mut net, group, 3);
    net.invite(0, group, 2);
    net.run_for(1_000);
    post(&mut net, 1, group, "member");
    net.link(0, 1);
    net.run_for(1_000);
    isolate(&mut net, 0);
    net.put_back(0, backup);
    remove(&mut net, group, 2);
    net.link(0, 1);
    net.run_for(EVERY_MS);
    net.invite(0, group, 2);
    reconnect(&mut net, 2);
    assert_follows(&mut net, 2, group, &[LOCKED, "member"]);
}

#[test]
fn law_group_a_newcomer_gets_no_key_of_an_earlier_post() {
    let mut net = Net::linked(3, 9);
    let group = net.create(0, &[]);
    let log = LogId::group(group);
    // The invitation follows in the same millisecond.
    net.post(0, group, &["secret"]);
    admit(&mut net, group, 1);
    post(&mut net, 0, group, "open");
    // It also writes a post of today that has the epoch and the nonce of the secret one.
    let secret = net.copied(0).envelope(&log, 1).unwrap().unwrap();
    let nonce = *StoredPost::read(&secret).unwrap().nonce();
    let (signer, now) = (net.nodes[1].groups.signer.clone().unwrap(), net.now());
    let key = GroupKey::new(1, [0; 32].into());
    let copy = Post::write(group, &key, &signer, b"", nonce, now.wall_ms).unwrap();
    let own = Peer {
        account: signer.did(),
        slot: 0,
    };
    let logs = net.groups(1).logs();
    logs.post(log, copy.to_bytes(), own, now.wall_ms).unwrap();
    net.run_until(|net| net.held(0, group) == 3);
    net.run_for(1_000);
    net.nodes[1].groups.is_deaf = true;
    for (entry, is_given) in
        (net.copied(0).entries(&log, 0, 3).unwrap().iter()).zip([false, true, false])
    {
        net.intercept(0, 1);
        let ask = WireMessage::AskPostKeys {
            log,
            to: *sealing_key(1).unwrap().as_bytes(),
            posts: vec![entry.id.0],
        };
        say(&mut net, 1, 0, &to_vec(&ask));
        net.run_steps();
        let has_keys =
            |body: &Vec<u8>| matches!(WireMessage::read(body), Ok(WireMessage::PostKeys { .. }));
        assert_eq!(
            net.intercept(0, 1).iter().any(has_keys),
            is_given,
            "{entry:?}"
        );
    }
}

#[test]
fn law_group_a_newcomer_reads_no_earlier_post_that_the_owner_has_not_seen() {
    let mut net = Net::linked(3, 19);
    let group = group_with(&mut net, &[1]);
    isolate(&mut net, 1);
    post(&mut net, 1, group, "earlier");
    admit(&mut net, group, 2);
    post(&mut net, 1, group, "later");
    reconnect(&mut net, 1);
    assert_follows(&mut net, 2, group, &[LOCKED, "later"]);
}

#[test]
fn law_group_a_merge_gives_a_newcomer_no_key_of_the_lost_branch() {
    let mut net = Net::linked(4, 20);
    let group = group_with(&mut net, &[1]);
    let backup = net.copied(0);
    (0..2).for_each(|_| rotate(&mut net, group, 3));
    post(&mut net, 1, group, "lost branch");
    isolate(&mut net, 1);
    net.put_back(0, backup);
    admit(&mut net, group, 2);
    reconnect(&mut net, 1);
    net.run_for(3 * EVERY_MS);
    assert_eq!(texts(&mut net, 0, group), ["lost branch"]);
    assert_eq!(texts(&mut net, 2, group), [LOCKED]);
}

#[test]
fn group_a_roster_that_is_dated_back_opens_no_earlier_post() {
    let mut net = Net::linked(4, 12);
    let group = group_with(&mut net, &[1]);
    post(&mut net, 0, group, "secret");
    rotate(&mut net, group, 3);
    admit(&mut net, group, 2);
    let revision = view(&mut net, 0).revision;
    net.set_clock(0, -600_000);
    net.run_for(3 * EVERY_MS);
    assert!(view(&mut net, 1).revision > revision, "it has signed again");
    assert_eq!(texts(&mut net, 2, group), [LOCKED]);
    net.set_clock(0, 0);
    net.run_for(EVERY_MS);
    assert_eq!(texts(&mut net, 2, group), [LOCKED]);
}

#[test]
fn group_a_post_that_is_signed_again_opens_for_no_later_member() {
    let mut net = Net::linked(4, 16);
    let group = group_with(&mut net, &[1]);
    isolate(&mut net, 1);
    net.set_clock(1, 3_600_000);
    post(&mut net, 1, group, "misdated");
    net.run_for(EVERY_MS);
    rotate(&mut net, group, 3);
    admit(&mut net, group, 2);
    net.set_clock(1, 0);
    reconnect(&mut net, 1);
    net.run_for(EVERY_MS);
    assert_eq!(texts(&mut net, 0, group), ["misdated"]);
    assert_eq!(texts(&mut net, 2, group), [LOCKED]);
}

fn post_keyed(
    net: &mut Net,
    node: usize,
    group: GroupId,
    key: &PostKey,
    texts: &[&str],
) -> Vec<EnvelopeId> {
    let (id, now) = (AskId(1 << 40), net.now());
    let bodies: Vec<_> = texts.iter().map(|text| text.as_bytes().to_vec()).collect();
    net.groups(node).post_keyed(id, group, &bodies, key, now);
    net.run_for(1_000);
    match net.nodes[node].groups.answers.remove(&id) {
        Some(Ok(Reply::Posted(posts))) => posts.iter().map(|post| post.id).collect(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn law_group_a_restored_author_doubles_no_post_that_it_has_regained() {
    for (author, first) in [(0, None), (0, Some(1)), (1, None), (1, Some(1))] {
        let mut net = Net::linked(2, 10);
        let group = net.team();
        let backup = net.copied(author);
        let mut key = PostKey::default();
        (key.text, key.first) = ("import".to_owned(), first);
        let ids = post_keyed(&mut net, author, group, &key, &["a", "a"]);
        net.run_until_all_hold(&[0, 1], group, 2);
        net.put_back(author, backup);
        net.run_until_all_hold(&[0, 1], group, 2);
        net.crash(author);
        net.start(author);
        assert_eq!(post_keyed(&mut net, author, group, &key, &["a", "a"]), ids);
        key.text = "another".to_owned();
        post_keyed(&mut net, author, group, &key, &["a"]);
        net.run_for(EVERY_MS);
        assert_eq!(net.bodies(0, group), ["a"; 3]);
    }
}

#[test]
fn law_group_an_invitation_with_history_has_both_keys_of_an_epoch() {
    let mut net = Net::linked(5, 21);
    let group = group_with(&mut net, &[1]);
    let backup = net.copied(0);
    rotate(&mut net, group, 3);
    post(&mut net, 0, group, "lost branch");
    isolate(&mut net, 1);
    net.put_back(0, backup);
    rotate(&mut net, group, 4);
    post(&mut net, 0, group, "new branch");
    reconnect(&mut net, 1);
    net.run_for(120_000);
    let ticket = net.invite_with_history(0, group, 2);
    net.join(2, ticket);
    assert_follows(&mut net, 2, group, &["new branch", "lost branch"]);
}
