//! Invitations that include the earlier posts, or name several accounts.

use overlane_core::group::{GROUP_MEMBERS_MAX, GroupId};
use overlane_core::{Coded, Did};
use overlane_peer::groups::{
    Admissions, Ask, AskId, EVERY_MS, GroupTicket, GroupsError, Reply, TicketSearch,
};

use crate::group_laws::fixture::{Net, sealing_key};
use crate::group_laws::scenes::{two_hosts, view};

fn admissions(net: &Net, nodes: &[usize], earlier_posts: bool) -> Admissions {
    let mut admissions = Admissions::default();
    for &node in nodes {
        let key = sealing_key(node).unwrap();
        admissions.members.insert(net.nodes[node].did, key);
    }
    admissions.earlier_posts = earlier_posts;
    admissions
}

fn try_invite(net: &mut Net, group: GroupId, asked: &Admissions) -> Result<Reply, GroupsError> {
    let (id, now) = (AskId(1 << 40), net.now());
    net.groups(0).invite_all(id, group, asked, now);
    net.run_until(|net| net.nodes[0].groups.answers.contains_key(&id));
    net.nodes[0].groups.answers.remove(&id).unwrap()
}

fn invite(net: &mut Net, group: GroupId, nodes: &[usize], earlier_posts: bool) -> GroupTicket {
    match try_invite(net, group, &admissions(net, nodes, earlier_posts)) {
        Ok(Reply::Ticket(ticket)) => *ticket,
        other => panic!("{other:?}"),
    }
}

/// Posts, and then changes the key by removing a member.
fn post_and_remove(net: &mut Net, group: GroupId, author: usize, text: &str, removed: usize) {
    net.post(author, group, &[text]);
    net.run_for(1_000);
    let account = net.nodes[removed].did;
    net.asked(0, Ask::Remove { group, account }).unwrap();
    net.run_for(1_000);
}

fn readable(net: &mut Net, node: usize, group: GroupId) -> Vec<String> {
    net.run_for(3 * EVERY_MS);
    let posts = net.read(node, group, true).into_iter();
    let bodies = posts.filter_map(|post| post.body);
    bodies
        .map(|body| String::from_utf8(body).unwrap())
        .collect()
}

#[test]
fn law_a_host_serves_earlier_keys_while_the_owner_is_offline() {
    let mut net = Net::linked(5, 3);
    let group = two_hosts(&mut net);
    for node in [2, 3] {
        net.asked(node, Ask::Leave { group }).unwrap();
    }
    net.run_for(EVERY_MS);
    post_and_remove(&mut net, group, 4, "by a former member", 4);
    let with = invite(&mut net, group, &[2], true);
    let without = invite(&mut net, group, &[3], false);
    net.post(0, group, &["current"]);
    net.run_for(1_000);
    net.crash(0);
    net.crash(1);
    net.start(1);

    net.join(2, with);
    net.join(3, without);
    let all = ["by a former member", "current"];
    assert_eq!(readable(&mut net, 2, group), all);
    assert_eq!(readable(&mut net, 3, group), ["current"]);
    assert_eq!(view(&mut net, 1).keys, 0, "the host learns no key");
    net.crash(1);
    net.crash(2);
    net.start(2);
    assert_eq!(readable(&mut net, 2, group), all, "the keys are stored");
}

#[test]
fn law_earlier_keys_can_be_granted_later_and_end_with_a_removal() {
    let mut net = Net::linked(4, 5);
    let group = net.create(0, &[]);
    invite(&mut net, group, &[3], false);
    post_and_remove(&mut net, group, 0, "first", 3);
    let ticket = invite(&mut net, group, &[1, 2], false);
    net.join(1, ticket.clone());
    net.join(2, ticket);
    assert!(readable(&mut net, 1, group).is_empty());
    invite(&mut net, group, &[1], true);
    assert_eq!(readable(&mut net, 1, group), ["first"]);

    // Node 1 is out during one epoch, and returns without a claim to it.
    post_and_remove(&mut net, group, 0, "second", 1);
    invite(&mut net, group, &[3], false);
    post_and_remove(&mut net, group, 0, "third", 3);
    invite(&mut net, group, &[1], false);
    invite(&mut net, group, &[2], true);
    assert_eq!(readable(&mut net, 1, group), ["first", "second"]);
    assert_eq!(readable(&mut net, 2, group), ["first", "second", "third"]);
}

#[test]
fn law_several_accounts_are_invited_together_or_not_at_all() {
    let mut net = Net::new(3, 7);
    let group = net.create(0, &[]);
    let mut too_many = admissions(&net, &[1], true);
    for number in 0..GROUP_MEMBERS_MAX {
        let did: Did = format!("{number:040x}").parse().unwrap();
        too_many.members.insert(did, sealing_key(2).unwrap());
    }
    let refused = try_invite(&mut net, group, &too_many).unwrap_err();
    assert_eq!(refused.code(), "group/over_bound");
    assert_eq!(view(&mut net, 0).members.len(), 1);
    for _ in 0..2 {
        assert_eq!(invite(&mut net, group, &[1, 2], false).revision, 2);
        assert_eq!(view(&mut net, 0).members.len(), 3);
    }
}

#[test]
fn law_an_invitation_of_many_changes_the_key_once_and_one_with_history_never() {
    let mut net = Net::linked(5, 9);
    let group = net.create(0, &[]);
    invite(&mut net, group, &[1], false);
    assert_eq!(view(&mut net, 0).epoch, 1, "nobody can have posted");
    net.post(0, group, &["earlier"]);
    let without = invite(&mut net, group, &[2, 3], false);
    let with = invite(&mut net, group, &[4], true);
    assert_eq!(view(&mut net, 0).epoch, 2);
    net.post(0, group, &["later"]);
    net.join(2, without);
    net.join(4, with);
    assert_eq!(readable(&mut net, 2, group), ["later"]);
    assert_eq!(readable(&mut net, 4, group), ["earlier", "later"]);
}

#[test]
fn law_an_invitation_of_everybody_readmits_no_former_member() {
    let mut net = Net::new(3, 11);
    let group = net.create(0, &[]);
    invite(&mut net, group, &[1], false);
    post_and_remove(&mut net, group, 0, "first", 1);
    let mut everybody = admissions(&net, &[1, 2], true);
    everybody.hosts.insert(net.nodes[1].did);
    everybody.skips_former = true;
    try_invite(&mut net, group, &everybody).unwrap();
    let listed = view(&mut net, 0);
    assert_eq!((listed.members.len(), listed.hosts.len()), (2, 1));
    assert!(!listed.members.contains(&net.nodes[1].did));
}

fn search(
    net: &mut Net,
    node: usize,
    name: &str,
    owner: Option<Did>,
) -> Result<GroupTicket, GroupsError> {
    let mut search = TicketSearch::new(
        name,
        owner,
        [4, 0, 1].map(|host| net.nodes[host].did).into(),
    )
    .unwrap();
    loop {
        let now = net.now();
        net.groups(node).search(&mut search, now);
        net.flush_groups(node);
        match search.result() {
            Some(result) => return result,
            None => net.run_for(TicketSearch::POLL_MS),
        }
    }
}

#[test]
fn law_only_an_invited_account_finds_a_group_by_name() {
    let mut net = Net::linked(5, 1);
    let [first, second] = [0, 1].map(|owner| net.create(owner, &[]));
    let ticket = net.invite(0, first, 2);
    let name = ticket.name.clone();
    assert_eq!(search(&mut net, 2, &name, None), Ok(ticket.clone()));
    let stranger = search(&mut net, 3, &name, None);
    assert!(matches!(stranger, Err(GroupsError::NotInvited { others, .. }) if others.is_empty()));
    // More names than a node keeps answers for.
    for number in 0..20 {
        let mistyped = search(&mut net, 2, &format!("other {number}"), None);
        assert!(
            matches!(mistyped, Err(GroupsError::NotInvited { others, silent: 0, .. }) if others == [name.as_str()])
        );
    }
    let rival = net.invite(1, second, 2);
    assert_eq!(
        search(&mut net, 2, &name, None).unwrap_err().code(),
        "group/ambiguous_name"
    );
    assert_eq!(search(&mut net, 2, &name, Some(rival.owner)), Ok(rival));
    let preferred = net.create(4, &[]);
    let preferred = net.invite(4, preferred, 2);
    assert_eq!(search(&mut net, 2, &name, None), Ok(preferred));
    net.crash(4);
    net.crash(1);
    assert_eq!(search(&mut net, 2, &name, None), Ok(ticket));
}
