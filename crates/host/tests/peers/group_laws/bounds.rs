//! The limits of groups.

use overlane_core::group::GroupId;
use overlane_core::wire::cbor::Writer;
use overlane_core::{Coded, Did};
use overlane_logs::bounds::EVICTED_PER_CALL;
use overlane_logs::testkit::MemoryLogs;
use overlane_logs::{LogId, Retention};
use overlane_peer::groups::{
    ASKS_WAITING_MAX, Ask, AskId, EVERY_MS, GroupsError, IN_HAND_MAX, LINES_MAX, MAINTAIN_MS,
    NAME_MAX_BYTES, POSTS_PER_ASK, POSTS_WAITING_MAX, Reply, TRIM_AGAIN_MS, TRIM_PARTS_MAX,
    WORDS_MAX,
};

use crate::group_laws::alone;
use crate::group_laws::fixture::{Net, sealing_key};

#[test]
fn law_group_bounds_refuse_by_name() {
    let mut net = Net::linked(2, 19);
    let group = net.team();
    net.unlink(0, 1);
    let code = |answer: Result<Reply, GroupsError>| answer.unwrap_err().code();
    // Names.
    for name in ["", "a\nb", &"n".repeat(NAME_MAX_BYTES + 1)] {
        let hosts = Vec::new();
        let name = name.to_owned();
        assert_eq!(
            code(net.asked(0, Ask::Create { name, hosts })),
            "group/bad_name"
        );
    }
    let taken = Ask::Create {
        name: "team".into(),
        hosts: Vec::new(),
    };
    assert_eq!(code(net.asked(0, taken)), "group/name_taken");
    // Posts per request, and pending posts.
    let post = |net: &mut Net, count: usize| {
        let bodies = vec![b"x".to_vec(); count];
        net.asked(1, Ask::Post { group, bodies })
    };
    assert_eq!(
        code(post(&mut net, POSTS_PER_ASK + 1)),
        "group/too_many_posts"
    );
    post(&mut net, POSTS_PER_ASK).unwrap();
    post(&mut net, POSTS_WAITING_MAX - POSTS_PER_ASK).unwrap();
    assert_eq!(code(post(&mut net, 1)), "group/posts_waiting");
    let long = vec![vec![0; overlane_core::group::POST_BODY_MAX_BYTES + 1]];
    assert_eq!(
        code(net.asked(
            0,
            Ask::Post {
                group,
                bodies: long
            }
        )),
        "group/over_bound"
    );
    // Requests that wait for other nodes. None completes while the network is not stepped.
    for _ in 0..ASKS_WAITING_MAX {
        net.ask_groups(1, Ask::Sync { group, with: None });
    }
    let over = net.ask_groups(1, Ask::Sync { group, with: None });
    net.flush_groups(1);
    let refused = net.nodes[1].groups.answers.remove(&over).unwrap();
    assert_eq!(code(refused), "group/asks_full");
    net.link(0, 1);
    net.run_until(|net| net.nodes[1].groups.answers.len() == ASKS_WAITING_MAX);
    net.run_until_all_hold(&[0, 1], group, POSTS_WAITING_MAX as u64);
    // Other requests that are refused.
    let unknown = GroupId([9; 32]);
    assert_eq!(
        code(net.asked(
            0,
            Ask::Sync {
                group: unknown,
                with: None
            }
        )),
        "group/not_known"
    );
    assert_eq!(
        code(net.asked(0, Ask::Sync { group, with: None })),
        "group/alone"
    );
    let other = Some(Did([1; 20]));
    assert_eq!(
        code(net.asked(1, Ask::Sync { group, with: other })),
        "group/not_a_host"
    );
    let account = net.nodes[0].did;
    assert_eq!(
        code(net.asked(1, Ask::Remove { group, account })),
        "group/not_owner"
    );
    let again = Ask::Invite {
        group,
        account: net.nodes[1].did,
        member: sealing_key(1),
        hosts: false,
        earlier_posts: false,
    };
    assert_eq!(code(net.asked(0, again)), "group/in_already");
}

/// After the retention limit is lowered, the next post evicts as many entries as necessary.
#[test]
fn group_accepts_posts_after_lowering_retention() {
    let mut owner = alone::over(MemoryLogs::default(), 0);
    let group = alone::group_of_two(&mut owner, 1).group;
    let bodies = vec![b"before".to_vec(); 2 * EVICTED_PER_CALL + 100];
    owner.ask(AskId(2), Ask::Post { group, bodies }, alone::at(0));
    alone::answer(&mut owner);
    owner.logs().rules().set_retention(Retention {
        entries: 10,
        ..Retention::GROUP
    });
    let bodies = vec![b"after".to_vec()];
    owner.ask(AskId(3), Ask::Post { group, bodies }, alone::at(1));
    let Reply::Posted(posted) = alone::answer(&mut owner) else {
        panic!("it is posted");
    };
    assert_eq!(posted.len(), 1);
}

/// Maintenance evicts the excess entries even if nobody posts.
#[test]
fn group_trims_its_log_after_lowering_retention() {
    let mut owner = alone::over(MemoryLogs::default(), 0);
    let group = alone::group_of_two(&mut owner, 1).group;
    let at_once = TRIM_PARTS_MAX * EVICTED_PER_CALL;
    let posts = at_once + EVICTED_PER_CALL + 50;
    for part in [POSTS_PER_ASK, posts - POSTS_PER_ASK] {
        let bodies = vec![b"before".to_vec(); part];
        owner.ask(AskId(2), Ask::Post { group, bodies }, alone::at(0));
        alone::answer(&mut owner);
    }
    owner.handle_timeout(alone::at(0));
    owner.logs().rules().set_retention(Retention {
        entries: 10,
        ..Retention::GROUP
    });
    let mut let_go = |ms| {
        let due_ms = owner.poll_timeout().expect("it is due");
        assert!(due_ms <= ms, "{due_ms}");
        owner.handle_timeout(alone::at(ms));
        owner.flush(alone::at(ms));
        owner.numbers().logs.let_go
    };
    // Eviction runs in batches, with a short delay between them.
    assert_eq!(let_go(MAINTAIN_MS), at_once as u64);
    let soon_ms = MAINTAIN_MS + TRIM_AGAIN_MS;
    assert_eq!(let_go(soon_ms), posts as u64 - 10);
    assert_eq!(let_go(soon_ms + MAINTAIN_MS), posts as u64 - 10);
}

/// Outgoing messages, and the peers that they are queued for, are bounded while no lane accepts
/// any.
#[test]
fn law_group_send_queues_are_bounded() {
    let mut net = Net::linked(2, 23);
    let group = net.team();
    net.run_for(EVERY_MS);
    let log = LogId::group(group);
    let mut greet = Writer::new();
    greet.array(4).uint(1).bytes(&log.0).uint(0).boolean(true);
    let not_said = net.groups(0).counters().not_said;
    let (did, now) = (net.nodes[1].did, net.now());
    for _ in 0..2 * WORDS_MAX {
        net.groups(0).handle_message(did, greet.as_bytes(), now);
    }
    let counters = net.groups(0).counters();
    // Each is answered with the history, the roster and the state of the log.
    assert_eq!(
        counters.not_said - not_said,
        (6 * WORDS_MAX - WORDS_MAX) as u64
    );
    assert!(net.groups(0).numbers().lines <= LINES_MAX);
    net.groups(0).flush(now);
    let said = std::iter::from_fn(|| net.groups(0).poll_effect());
    let said = said.filter(|it| matches!(it, overlane_peer::groups::Effect::Say { .. }));
    assert!(said.count() <= IN_HAND_MAX);
}
