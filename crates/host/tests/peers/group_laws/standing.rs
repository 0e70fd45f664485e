//! What a removed, readmitted or foreign member is told.

use overlane_core::Coded;
use overlane_core::group::GroupId;
use overlane_peer::groups::{Ask, GroupCursor, GroupEvent, GroupTicket};

use super::fixture::Net;
use super::scenes::view;

const OWNER: usize = 0;
const MEMBER: usize = 1;

fn remove(net: &mut Net, group: GroupId) {
    let account = net.nodes[MEMBER].did;
    net.asked(OWNER, Ask::Remove { group, account }).unwrap();
    net.run_for(2_000);
}

fn post(net: &mut Net, group: GroupId, body: &str) {
    net.post(OWNER, group, &[body]);
    net.run_for(2_000);
}

/// The posts that the member's readers get and can decrypt.
fn readable(net: &mut Net, group: GroupId) -> Vec<String> {
    let posts = net.read(MEMBER, group, true).into_iter();
    let bodies = posts.filter_map(|post| post.body);
    bodies
        .map(|body| String::from_utf8(body).unwrap())
        .collect()
}

#[test]
fn law_a_readmission_hides_no_post_that_was_read() {
    let mut net = Net::linked(2, 3);
    let group = net.create(OWNER, &[]);
    post(&mut net, group, "before");
    let ticket = net.invite(OWNER, group, MEMBER);
    net.join(MEMBER, ticket);
    let mut read = Vec::new();
    for body in ["first", "second", "third"] {
        post(&mut net, group, body);
        read.push(body);
        assert_eq!(readable(&mut net, group), read);
        remove(&mut net, group);
        post(&mut net, group, "between");
        net.invite(OWNER, group, MEMBER);
        net.asked(MEMBER, Ask::Sync { group, with: None }).unwrap();
        assert_eq!(readable(&mut net, group), read);
    }
    for node in [OWNER, MEMBER] {
        net.crash(node);
    }
    net.start(MEMBER);
    assert_eq!(readable(&mut net, group), read);
}

fn is_current(net: &mut Net, group: GroupId) -> bool {
    let now = net.now();
    let page = net
        .groups(MEMBER)
        .read_after(group, GroupCursor::default(), 10, now);
    page.unwrap().is_current
}

#[test]
fn law_a_removal_wakes_the_readers_and_no_later_read_is_current() {
    let mut net = Net::linked(2, 3);
    let group = net.team();
    post(&mut net, group, "first");
    assert!(is_current(&mut net, group));
    net.nodes[MEMBER].groups.events.clear();
    remove(&mut net, group);
    let events = &net.nodes[MEMBER].groups.events;
    assert!(
        matches!(events[..], [GroupEvent::Roster { .. }]),
        "{events:?}"
    );
    let refusal = net.groups(MEMBER).check_standing(group).unwrap_err();
    assert_eq!(refusal.code(), "group/not_a_member");
    assert!(!is_current(&mut net, group));
    assert_eq!(readable(&mut net, group), ["first"]);
}

fn refusal_of_join(net: &mut Net, ticket: GroupTicket) -> &'static str {
    let join = Ask::Join { ticket, name: None };
    net.asked(MEMBER, join).unwrap_err().code()
}

#[test]
fn law_a_removed_nodes_join_succeeds_exactly_if_it_is_a_member_again() {
    let mut net = Net::linked(2, 3);
    let group = net.team();
    let ticket = view(&mut net, MEMBER).ticket();
    remove(&mut net, group);
    assert_eq!(
        refusal_of_join(&mut net, ticket.clone()),
        "group/not_a_member"
    );
    net.unlink(OWNER, MEMBER);
    assert_eq!(refusal_of_join(&mut net, ticket.clone()), "group/no_answer");
    net.link(OWNER, MEMBER);
    net.run_for(200_000);

    // The notice of the invitation is lost.
    net.nodes[MEMBER].groups.is_deaf = true;
    net.invite(OWNER, group, MEMBER);
    net.run_for(100);
    net.intercept(OWNER, MEMBER);
    net.nodes[MEMBER].groups.is_deaf = false;
    assert!(view(&mut net, MEMBER).removed);
    assert!(net.join(MEMBER, ticket).member);
    net.post(MEMBER, group, &["back"]);
    net.run_for(1_000);
    assert_eq!(net.bodies(OWNER, group), ["back"]);
}

#[test]
fn law_a_readmission_takes_effect_without_a_join_and_allows_one() {
    let mut net = Net::linked(2, 3);
    let group = net.team();
    remove(&mut net, group);
    net.run_for(200_000);
    let ticket = net.invite(OWNER, group, MEMBER);
    net.run_for(500);
    assert!(view(&mut net, MEMBER).member);
    assert!(net.join(MEMBER, ticket).member);
}

#[test]
fn an_uninvited_nodes_post_names_the_missing_invitation() {
    let mut net = Net::linked(2, 3);
    let group = net.create(OWNER, &[]);
    let ticket = view(&mut net, OWNER).ticket();
    assert_eq!(net.join(MEMBER, ticket).revision, 0);
    let bodies = vec![b"x".to_vec()];
    let refusal = net.asked(MEMBER, Ask::Post { group, bodies }).unwrap_err();
    assert_eq!(refusal.code(), "group/not_a_member");
}

#[test]
fn law_a_member_is_behind_while_it_fetches_and_while_no_host_answers() {
    let mut net = Net::linked(2, 3);
    let group = net.team();
    net.run_for(2_000);
    let is_behind = |net: &mut Net| net.groups(MEMBER).view_of(group).unwrap().is_behind;
    assert!(!is_behind(&mut net));
    net.unlink(OWNER, MEMBER);
    let body = "x".repeat(1_500);
    net.post(OWNER, group, &[body.as_str(); 900]);
    net.run_for(15_000);
    assert!(is_behind(&mut net));
    net.link(OWNER, MEMBER);
    net.run_until(|net| net.held(MEMBER, group) > 0);
    assert!(is_behind(&mut net));
    net.run_until_all_hold(&[MEMBER], group, 900);
    net.run_for(1_000);
    assert!(!is_behind(&mut net));
}
