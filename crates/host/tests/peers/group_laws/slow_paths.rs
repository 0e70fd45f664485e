//! A member whose host's messages wait in a queue.

use std::collections::VecDeque;

use overlane_peer::groups::{Ask, GREETING_MS, Reply};

use crate::group_laws::fixture::Net;
use crate::group_laws::scenes::say;

const HOST: usize = 0;
const MEMBER: usize = 1;
const POST_BYTES: usize = 40_000;

/// Runs for `seconds`. The host's messages take `delay` seconds, and ten more of the line for each post. Returns how
/// many posts the host has sent.
fn run_slowly(net: &mut Net, delay: u64, seconds: u64) -> u64 {
    let (mut line, mut posts) = (VecDeque::<(u64, Vec<u8>)>::new(), 0);
    for second in 0..seconds {
        for node in [HOST, MEMBER] {
            let now = net.now();
            net.groups(node).handle_timeout(now);
            net.flush_groups(node);
        }
        for body in net.intercept(MEMBER, HOST) {
            say(net, MEMBER, HOST, &body);
        }
        for body in net.intercept(HOST, MEMBER) {
            let count = (body.len() / POST_BYTES) as u64;
            let free = line
                .back()
                .map_or(0, |(arrival, _)| *arrival)
                .max(second + delay);
            posts += count;
            line.push_back((free + 10 * count, body));
        }
        while line.front().is_some_and(|(arrival, _)| *arrival <= second) {
            say(net, HOST, MEMBER, &line.pop_front().unwrap().1);
        }
        net.pass(1_000);
    }
    posts
}

#[test]
fn law_a_sync_waits_behind_the_posts_of_another_group() {
    let mut net = Net::linked(2, 1);
    let first = net.team();
    let Ok(Reply::Group(second)) = net.asked(
        HOST,
        Ask::Create {
            name: "other".into(),
            hosts: Vec::new(),
        },
    ) else {
        panic!("it is created");
    };
    let ticket = net.invite(HOST, second.group, MEMBER);
    net.join(MEMBER, ticket);
    net.run_for(1_000);
    net.unlink(HOST, MEMBER);
    for group in [first, second.group].repeat(10) {
        net.asked(
            HOST,
            Ask::Post {
                group,
                bodies: vec![vec![7; POST_BYTES]],
            },
        )
        .unwrap();
    }
    net.link(HOST, MEMBER);
    assert_eq!(run_slowly(&mut net, 0, 230), 20);
    assert_eq!(
        [first, second.group].map(|group| net.held(MEMBER, group)),
        [10, 10]
    );
}

#[test]
fn law_a_host_that_answers_late_gets_more_time() {
    // These answers come between two greetings.
    for delay in [GREETING_MS / 1_000, 23, 37] {
        let mut net = Net::linked(2, 1);
        let group = net.team();
        net.run_for(1_000);
        net.unlink(HOST, MEMBER);
        net.asked(
            HOST,
            Ask::Post {
                group,
                bodies: vec![b"late".to_vec()],
            },
        )
        .unwrap();
        net.link(HOST, MEMBER);
        run_slowly(&mut net, delay, 5 * delay);
        assert_eq!(net.held(MEMBER, group), 1, "{delay} s");
    }
}
