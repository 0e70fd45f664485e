//! Non-members, members and hosts that request too much, lie, or forge data.

use overlane_core::Coded;
use overlane_core::group::GroupId;
use overlane_core::wire::cbor::{Reader, Writer};
use overlane_logs::bounds::NUMBER_MAX;
use overlane_logs::{Frame, LogId, Mutant, Retention, Space, Turn};
use overlane_peer::groups::{Ask, EVERY_MS, IN_HAND_MAX, Reply, STRAYS_MAX};

use crate::group_laws::alone::frames_in;
use crate::group_laws::fixture::Net;
use crate::group_laws::scenes::{ask_everything, frames, say, two_hosts};

#[test]
fn law_group_a_stranger_costs_a_look_up_and_one_short_answer() {
    let mut net = Net::linked(4, 3);
    let group = net.create(0, &[]);
    let ticket = net.invite(0, group, 1);
    net.join(1, ticket);
    net.post(0, group, &["secret"]);
    net.run_until_all_hold(&[0, 1], group, 1);
    let log = LogId::group(group);
    let before = net.groups(0).logs().counters();
    let (lines, rosters) = (
        net.groups(0).numbers().lines,
        net.groups(0).counters().rosters,
    );
    let send = Frame::Send {
        log,
        envelope: &[7; 300],
    };
    let mut greet = Writer::new();
    greet.array(4).uint(1).bytes(&log.0).uint(0).boolean(true);
    let mut news = Writer::new();
    news.array(2).uint(4).bytes(&log.0);
    let mut leave = Writer::new();
    leave.array(2).uint(5).bytes(&log.0);
    let mut roster = Writer::new();
    roster.array(2).uint(3).bytes(&[1; 500]);
    let said = net.nodes[0].groups.said;
    for _ in 0..100 {
        for body in [
            frames(&[&send.to_bytes(), &send.to_bytes()]),
            ask_everything(log),
            greet.as_bytes().to_vec(),
            leave.as_bytes().to_vec(),
            news.as_bytes().to_vec(),
            roster.as_bytes().to_vec(),
            vec![0x82, 9, 9],
        ] {
            let (did, now) = (net.nodes[3].did, net.now());
            net.groups(0).handle_message(did, &body, now);
        }
    }
    net.nodes[0].groups.given += 700;
    net.flush_groups(0);
    assert_eq!(
        net.nodes[0].groups.said - said,
        STRAYS_MAX as u64,
        "answers in the air are bounded"
    );
    let answers = &net.nodes[3].groups.inbound[&0];
    assert!(answers.iter().all(|body| body.len() < 40));
    assert!(answers.iter().all(|body| frames_in(body).is_empty()));
    let counters = net.groups(0).counters();
    assert_eq!((counters.turned_away, counters.malformed), (400, 100));
    assert_eq!(counters.rosters_refused, 100);
    assert_eq!(
        (net.groups(0).numbers().lines, counters.rosters),
        (lines, rosters)
    );
    assert_eq!(
        net.groups(0).logs().counters(),
        before,
        "no log heard of it"
    );
    net.run_for(EVERY_MS);
    assert_eq!(net.held(3, group), 0);
    assert_eq!(net.nodes[0].groups.given, net.nodes[0].groups.taken);
}

/// A member repeatedly requests everything, reads nothing, and sends an invalid RECON message.
#[test]
fn law_group_repeated_full_syncs_get_backpressure() {
    let mut net = Net::linked(2, 3);
    let group = net.team();
    let bodies: Vec<_> = (0..900).map(|it| format!("{it:0>500}")).collect();
    let bodies: Vec<_> = bodies.iter().map(String::as_str).collect();
    net.post(0, group, &bodies);
    net.run_steps();
    let log = LogId::group(group);
    net.run_for(2 * EVERY_MS);
    let answered = net.groups(0).logs().counters().answered;
    // Its state machine receives none of the replies.
    net.nodes[1].groups.given = 0;
    let before = net.nodes[0].groups.said;
    for _ in 0..200 {
        let (did, now) = (net.nodes[1].did, net.now());
        net.groups(0).handle_message(did, &ask_everything(log), now);
        // Flush before the output has reached a lane, as when the driver calls `handle_said` late.
        net.groups(0).flush(now);
        let effects = std::iter::from_fn(|| net.groups(0).poll_effect()).count();
        assert!(effects <= 2 * IN_HAND_MAX + 3, "{effects}");
    }
    let counters = net.groups(0).logs().counters();
    assert_eq!(counters.answered - answered, 1, "{counters:?}");
    assert!(counters.not_answered >= 199, "{counters:?}");
    assert_eq!(net.nodes[0].groups.said, before);
    // An invalid message is refused with its own code, and the session survives.
    let frame = Frame::Recon {
        log,
        space: Space::Numbered,
        turn: Turn::Ask,
        payload: b"\xff",
    };
    say(&mut net, 1, 0, &frames(&[&frame.to_bytes()]));
    assert!(net.groups(0).failure().is_none());
}

/// A host advertises posts that it never sends, repeats itself, or stays silent. Each
/// reconciliation fails with a reason, and the backoff grows.
#[test]
fn law_group_backs_off_from_a_lying_host() {
    for lie in 0..3 {
        let mut net = Net::linked(2, lie);
        let group = net.team();
        net.run_for(EVERY_MS);
        let log = LogId::group(group);
        let greetings = net.groups(1).counters().failed;
        let mut asked = 0;
        net.nodes[0].groups.is_deaf = true;
        let until_ms = net.now_ms + 60 * EVERY_MS;
        while net.now_ms < until_ms {
            // The lying host answers the follower's messages.
            for body in net.intercept(1, 0) {
                let greeted = body.get(1) == Some(&1);
                if greeted {
                    let mut answer = Writer::new();
                    answer
                        .array(5)
                        .uint(2)
                        .bytes(&log.0)
                        .uint(2)
                        .uint(1_000)
                        .uint(1);
                    say(&mut net, 0, 1, answer.as_bytes());
                } else if frames_in(&body).contains(&"recon") {
                    asked += 1;
                    let payload: Vec<u8> = match lie {
                        // An ID that nobody has.
                        0 => {
                            let mut ids = Writer::new();
                            ids.array(2).uint(1).array(1).array(3);
                            ids.uint(u64::MAX).uint(2).array(1).bytes(&[9; 32]);
                            ids.into_bytes()
                        }
                        // An invalid message.
                        1 => vec![0xff],
                        _ => continue,
                    };
                    let frame = Frame::Recon {
                        log,
                        space: Space::Numbered,
                        turn: Turn::Answer,
                        payload: &payload,
                    };
                    say(&mut net, 0, 1, &frames(&[&frame.to_bytes()]));
                }
            }
            // The real host receives none of this.
            net.intercept(0, 1);
            let before = net.now_ms;
            net.run_for(500);
            assert!(net.now_ms > before);
        }
        let failed = net.groups(1).counters().failed - greetings;
        assert!(failed >= 10, "lie {lie}: {failed}");
        assert!(failed <= 80, "lie {lie}: {failed} in an hour");
        assert!(asked <= 8 * failed, "lie {lie}: {asked} rounds");
        assert!(net.groups(1).logs().syncing() <= 1);
    }
}

/// A forged roster, an outdated one, and one for a group that the node has not joined.
#[test]
fn law_group_rosters_are_owner_signed_and_monotonic() {
    let mut net = Net::linked(4, 37);
    let group = net.team();
    net.run_for(EVERY_MS);
    let log = LogId::group(group);
    let roster_of = |net: &mut Net, node: usize, group: GroupId| {
        let log = LogId::group(group);
        let roster = net
            .groups(node)
            .logs()
            .rules()
            .roster(&log)
            .unwrap()
            .to_bytes();
        let mut body = Writer::new();
        body.array(2).uint(3).bytes(&roster);
        body.into_bytes()
    };
    let first = roster_of(&mut net, 0, group);
    let account = net.nodes[3].did;
    net.asked(0, Ask::Remove { group, account }).unwrap();
    net.run_for(EVERY_MS);
    let revision = |net: &mut Net, node: usize| {
        let rules = net.groups(node).logs().rules();
        rules.roster(&log).map(|it| it.subject().revision())
    };
    let current = revision(&mut net, 0);
    assert_eq!(revision(&mut net, 1), current);
    // The removed member presents the roster that still lists it.
    say(&mut net, 3, 0, &first);
    say(&mut net, 3, 1, &first);
    assert_eq!(
        (revision(&mut net, 0), revision(&mut net, 1)),
        (current, current)
    );
    // A member creates its own group. That makes no other node host or follow it.
    let other = net.asked(
        1,
        Ask::Create {
            name: "mine".into(),
            hosts: vec![net.nodes[0].did],
        },
    );
    let Ok(Reply::Group(other)) = other else {
        panic!("{other:?}")
    };
    let unasked = roster_of(&mut net, 1, other.group);
    say(&mut net, 1, 0, &unasked);
    net.run_for(EVERY_MS);
    assert!(
        net.groups(0)
            .logs()
            .rules()
            .roster(&LogId::group(other.group))
            .is_none()
    );
    assert!(matches!(net.asked(0, Ask::List), Ok(Reply::Groups(views)) if views.len() == 1));
    // A newer roster with any one byte changed.
    let account = net.nodes[2].did;
    net.unlink(0, 1);
    net.asked(0, Ask::Remove { group, account }).unwrap();
    net.run_steps();
    let newer = roster_of(&mut net, 0, group);
    for at in (8..newer.len()).step_by(37) {
        let mut changed = newer.clone();
        changed[at] ^= 1;
        say(&mut net, 3, 1, &changed);
        assert_eq!(revision(&mut net, 1), current, "byte {at}");
    }
    // The intact roster is accepted from any sender.
    say(&mut net, 3, 1, &newer);
    assert!(revision(&mut net, 1) > current);
}

/// Answers on behalf of a deaf host until no more messages arrive for it.
fn in_its_place(
    net: &mut Net,
    host: usize,
    member: usize,
    mut answers: impl FnMut(&[u8]) -> Vec<Vec<u8>>,
) {
    loop {
        let said = net.intercept(member, host);
        net.intercept(host, member);
        if said.is_empty() {
            return;
        }
        for body in said {
            for answer in answers(&body) {
                say(net, host, member, &answer);
            }
        }
    }
}

/// The reply to a greeting from a host that holds a thousand posts.
fn greeted(log: LogId, revision: u64) -> Vec<u8> {
    let mut answer = Writer::new();
    let writer = answer.array(5).uint(2).bytes(&log.0).uint(revision);
    writer.uint(1_000).uint(1);
    answer.into_bytes()
}

fn answered(log: LogId, payload: &[u8]) -> Vec<u8> {
    let frame = Frame::Recon {
        log,
        space: Space::Numbered,
        turn: Turn::Answer,
        payload,
    };
    frames(&[&frame.to_bytes()])
}

/// A RECON payload that marks every range as reconciled.
fn settled() -> Vec<u8> {
    let mut payload = Writer::new();
    let ranges = payload.array(2).uint(1).array(1);
    ranges.array(3).uint(u64::MAX).uint(0).null();
    payload.into_bytes()
}

/// Acknowledges every post in `body` with the sequence number `seq`.
fn acknowledged_as(log: LogId, seq: u64, body: &[u8]) -> Vec<Vec<u8>> {
    let mut reader = Reader::new(body);
    let (Ok(2), Ok(0), Ok(count)) = (reader.array(), reader.u8(), reader.array()) else {
        return Vec::new();
    };
    let mut acks = Vec::new();
    for _ in 0..count {
        if let Ok(Frame::Send { envelope, .. }) = Frame::from_bytes(reader.bytes().unwrap()) {
            let id = overlane_logs::address(envelope);
            acks.push(Frame::SendAck { log, id, seq }.to_bytes());
        }
    }
    match acks.is_empty() {
        true => acks,
        false => vec![frames(&acks.iter().map(Vec::as_slice).collect::<Vec<_>>())],
    }
}

/// Also answers a greeting, and claims that the logs agree.
fn acknowledged_and_settled(log: LogId, seq: u64, body: &[u8]) -> Vec<Vec<u8>> {
    let mut answers = acknowledged_as(log, seq, body);
    if body.get(1) == Some(&1) {
        answers.push(greeted(log, 2));
    }
    if frames_in(body).contains(&"recon") {
        answers.push(answered(log, &settled()));
    }
    answers
}

/// A host acknowledges a member's post with another post's number, or with the highest possible
/// number.
fn numbered_by_a_liar(seq: u64, mutant: Option<Mutant>) -> Result<(), String> {
    let mut net = Net::linked(3, 21);
    let group = two_hosts(&mut net);
    net.post(0, group, &["first"]);
    net.run_until_all_hold(&[0, 1, 2], group, 1);
    net.run_for(EVERY_MS);
    net.unlink(0, 2);
    let log = LogId::group(group);
    if let Some(mutant) = mutant {
        net.groups(2).logs().break_rule(mutant);
    }
    net.nodes[1].groups.is_deaf = true;
    net.post(2, group, &["mine"]);
    net.run_steps();
    for _ in 0..20 {
        in_its_place(&mut net, 1, 2, |body| {
            acknowledged_and_settled(log, seq, body)
        });
        net.run_for(1_000);
    }
    // The member continues with the other host, and on its own.
    net.link(0, 2);
    let with = Some(net.nodes[0].did);
    let synced = net.asked(2, Ask::Sync { group, with });
    assert!(matches!(synced, Ok(Reply::Synced(..))), "{synced:?}");
    let bodies = vec![b"more".to_vec()];
    let posted = net.asked(2, Ask::Post { group, bodies });
    posted.map_err(|refused| refused.code().to_owned())?;
    net.run_for(2 * EVERY_MS);
    let mut said = net.bodies(0, group);
    said.sort();
    match said == ["first", "mine", "more"] {
        true => Ok(()),
        false => Err(format!("the other host has {said:?}")),
    }
}

#[test]
fn law_group_bad_numbering_costs_a_member_nothing() {
    for seq in [1, NUMBER_MAX + 1, u64::MAX - 1] {
        numbered_by_a_liar(seq, None).unwrap();
    }
    let broken = numbered_by_a_liar(u64::MAX - 1, Some(Mutant::AnyNumber));
    assert_eq!(broken.unwrap_err(), "log/number_taken");
}

#[test]
fn law_group_a_host_that_reuses_a_number_has_not_confirmed_its_first_post() {
    let mut net = Net::linked(2, 21);
    let group = net.team();
    let log = LogId::group(group);
    net.run_for(EVERY_MS);
    net.nodes[0].groups.is_deaf = true;
    net.post(1, group, &["first", "second"]);
    // The host falls silent once the member has noticed.
    for _ in 0..100 {
        net.run_for(100);
        for body in net.intercept(1, 0) {
            for answer in acknowledged_and_settled(log, 5, &body) {
                if net.counters(1).went_over == 0 {
                    say(&mut net, 0, 1, &answer);
                }
            }
        }
    }
    assert_eq!(net.counters(1).went_over, 1);
    net.unlink(0, 1);
    net.groups(1).logs().rules().set_retention(Retention {
        entries: 1,
        ..Retention::GROUP
    });
    net.post(1, group, &["third"]);
    net.run_for(EVERY_MS);
    let refused = net.groups(1).refused_posts(group).unwrap();
    let codes: Vec<_> = refused.iter().map(|post| post.code.as_str()).collect();
    assert_eq!(codes, ["group/evicted_unconfirmed"; 2]);
}

/// A host keeps sending new answers that make no progress. Each reconciliation fails at its limit.
#[test]
#[ignore = "slow"]
fn group_backs_off_from_an_endless_host() {
    let mut net = Net::linked(2, 23);
    let group = net.team();
    net.post(0, group, &["x"; 40]);
    net.run_until_all_hold(&[0, 1], group, 40);
    net.run_for(2 * EVERY_MS);
    let log = LogId::group(group);
    net.nodes[0].groups.is_deaf = true;
    let failed = net.counters(1).failed;
    let (from_ms, mut round) = (net.now_ms, 0_u64);
    while net.counters(1).failed < failed + 4 {
        in_its_place(&mut net, 0, 1, |body| {
            if body.get(1) == Some(&1) {
                return vec![greeted(log, 2)];
            }
            if !frames_in(body).contains(&"recon") {
                return Vec::new();
            }
            round += 1;
            assert!(round < 8 * 1_100, "it never ends");
            let mut cover = Writer::new();
            cover.array(2).uint(1).array(2);
            for upper in [round, u64::MAX] {
                let fingerprint = blake3::hash(&(round ^ upper).to_be_bytes());
                let range = cover.array(3).uint(upper).uint(1);
                range.bytes(fingerprint.as_bytes());
            }
            vec![answered(log, cover.as_bytes())]
        });
        net.run_for(500);
        assert!(net.now_ms < from_ms + 10 * EVERY_MS, "it is asked on");
    }
    let views = net.asked(1, Ask::List);
    let Ok(Reply::Groups(views)) = views else {
        panic!("{views:?}")
    };
    let course = &views[0].courses[0];
    assert_eq!(course.failures, 4, "{course:?}");
    assert_eq!(course.error.as_deref(), Some("recon/gave_up_rounds"));
    // The backoffs between them were one, two and four seconds.
    assert!(net.now_ms - from_ms >= 7_000);
}

/// A host announces new posts in the middle of every reconciliation.
#[test]
fn group_endless_news_is_rate_limited() {
    let mut net = Net::linked(2, 25);
    let group = net.team();
    net.post(0, group, &["x"; 40]);
    net.run_until_all_hold(&[0, 1], group, 40);
    let log = LogId::group(group);
    let mut news = Writer::new();
    news.array(2).uint(4).bytes(&log.0);
    net.nodes[0].groups.is_deaf = true;
    let (from_ms, mut asked) = (net.now_ms, 0);
    say(&mut net, 0, 1, news.as_bytes());
    while net.now_ms < from_ms + 10_000 {
        in_its_place(&mut net, 0, 1, |body| {
            if body.get(1) == Some(&1) {
                return vec![greeted(log, 2)];
            }
            if !frames_in(body).contains(&"recon") {
                return Vec::new();
            }
            asked += 1;
            assert!(asked < 1_000, "without end");
            vec![news.as_bytes().to_vec(), answered(log, &settled())]
        });
        net.run_for(10);
    }
    // A hundred milliseconds, and one for each hundred posts.
    assert!((20..=101).contains(&asked), "{asked}");
}
