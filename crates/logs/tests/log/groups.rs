//! Group logs with real posts and rosters, including the removal of a member.

use overlane_core::NetworkId;
use overlane_core::group::{GroupId, GroupKey, Membership, Post, Roster, RosterSubject, ValidPost};
use overlane_core::identity::{
    Account, Delegatee, Delegation, Life, Signer, Verified, VerifyContext,
};
use overlane_core::seal::SealingKey;
use overlane_logs::bounds::{CHECK_WORK_BYTES, WORK_BYTES_PER_MINUTE};
use overlane_logs::group::{GroupRules, POST_AGE_MAX_MS};
use overlane_logs::testkit::MemoryLogs;
use overlane_logs::{Frame, LogId, LogStore, Logs, Mutant, Peer, Retention};
use zeroize::Zeroizing;

const NETWORK: NetworkId = NetworkId(7);
const NOW_MS: u64 = 1_700_000_000_000;
const NONCE: [u8; 16] = [4; 16];

fn secret(seed: u8) -> Zeroizing<[u8; 32]> {
    Zeroizing::new([seed; 32])
}

fn account(seed: u8) -> Account {
    Account::ed25519(secret(seed)).unwrap()
}

fn signer(seed: u8) -> Signer {
    let context = VerifyContext {
        network: NETWORK,
        now_ms: NOW_MS,
    };
    let delegatee = Delegatee::from_seed(secret(seed ^ 0x80));
    let life = Life {
        issued_ms: NOW_MS - POST_AGE_MAX_MS - 10_000,
        ttl_ms: 2 * POST_AGE_MAX_MS,
    };
    let delegation = Delegation::issue(&account(seed), &delegatee, NETWORK, life).unwrap();
    Signer::new(delegatee, delegation.verify(&context).unwrap()).unwrap()
}

fn group() -> GroupId {
    GroupId::of(NETWORK, account(1).did(), &NONCE)
}

fn roster(revision: u64, key: &GroupKey, members: &[u8]) -> Verified<Roster> {
    let members = members.iter().map(|seed| {
        let to = SealingKey::of_account(account(*seed).key()).unwrap();
        let member = account(*seed).did();
        let key = key.wrap(group(), member, &to, secret(*seed)).unwrap();
        Membership { member, key }
    });
    let hosts = vec![account(8).did(), account(9).did()];
    let subject = RosterSubject::new(NONCE, revision, key.epoch(), members.collect(), hosts);
    let life = Life {
        issued_ms: NOW_MS,
        ttl_ms: 1_000_000,
    };
    let roster = Roster::sign(subject.unwrap(), &signer(1), life).unwrap();
    let context = VerifyContext {
        network: NETWORK,
        now_ms: NOW_MS,
    };
    Roster::read(&roster.to_bytes(), &context).unwrap()
}

fn post(author: u8, key: &GroupKey, number: u8, written_ms: u64) -> Vec<u8> {
    let post = Post::write(
        group(),
        key,
        &signer(author),
        &[number],
        [number; 24],
        written_ms,
    );
    post.unwrap().to_bytes()
}

fn send(host: &mut Logs<MemoryLogs, GroupRules>, from: u8, envelope: &[u8]) -> String {
    let log = LogId::group(group());
    let frame = Frame::Send { log, envelope }.to_bytes();
    let peer = Peer {
        account: account(from).did(),
        slot: 0,
    };
    host.handle_frame(peer, &frame, NOW_MS).unwrap();
    host.flush(NOW_MS).unwrap();
    let reply = host.poll_transmit().unwrap().unwrap();
    match Frame::from_bytes(&reply.frame).unwrap() {
        Frame::SendAck { seq, .. } => format!("ack {seq}"),
        Frame::Refuse { code, .. } => code.to_owned(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn group_posts_come_only_from_members_and_hosts() {
    let (old, new) = (GroupKey::new(1, secret(30)), GroupKey::new(2, secret(31)));
    let mut rules = GroupRules::new(NETWORK, Retention::GROUP);
    let log = rules.set_roster(roster(1, &old, &[1, 2, 3])).unwrap();
    let mut host = Logs::open(MemoryLogs::default(), rules).unwrap();
    assert_eq!(send(&mut host, 2, &post(2, &old, 1, NOW_MS)), "ack 1");
    assert_eq!(send(&mut host, 3, &post(3, &old, 2, NOW_MS)), "ack 2");
    // A non-member, a member that sends another's post, and a forgery.
    assert_eq!(
        send(&mut host, 4, &post(4, &old, 3, NOW_MS)),
        "log/not_here"
    );
    assert_eq!(
        send(&mut host, 2, &post(3, &old, 4, NOW_MS)),
        "log/not_its_author"
    );
    let mut forged = post(2, &old, 5, NOW_MS);
    *forged.last_mut().unwrap() ^= 1;
    assert_eq!(send(&mut host, 2, &forged), "statement/bad_signature");
    assert_eq!(send(&mut host, 2, b"x"), "group/malformed");
    // Posts dated in the future, and older than a member may submit.
    assert_eq!(
        send(&mut host, 2, &post(2, &old, 6, NOW_MS + 300_001)),
        "log/too_old"
    );
    let long_ago = NOW_MS - POST_AGE_MAX_MS - 1;
    assert_eq!(
        send(&mut host, 2, &post(2, &old, 7, long_ago)),
        "log/too_old"
    );
    assert_eq!(send(&mut host, 9, &post(2, &old, 7, long_ago)), "ack 3");
    // A removed member can send nothing more, but hosts may still forward its earlier posts.
    host.rules().set_roster(roster(2, &new, &[1, 2])).unwrap();
    assert_eq!(
        send(&mut host, 3, &post(3, &old, 8, NOW_MS)),
        "log/not_here"
    );
    assert_eq!(send(&mut host, 9, &post(3, &old, 8, NOW_MS)), "ack 4");
    assert_eq!(
        send(&mut host, 9, &post(3, &new, 9, NOW_MS)),
        "group/not_a_member"
    );
    assert!(
        host.rules()
            .set_roster(roster(2, &new, &[1, 2, 3]))
            .is_err(),
        "not newer"
    );
    assert_eq!(host.store().entries(&log, 0, 99).unwrap().len(), 4);
}

/// A malicious host floods a log of 90 entries with posts by invented accounts from a past epoch.
/// Returns how many of a real member's 20 posts survive.
fn flooded_by_a_host(mutant: Option<Mutant>) -> usize {
    let (old, new) = (GroupKey::new(1, secret(30)), GroupKey::new(2, secret(31)));
    let retention = Retention {
        entries: 90,
        ..Retention::GROUP
    };
    let mut rules = GroupRules::new(NETWORK, retention);
    let log = rules.set_roster(roster(2, &new, &[1, 2])).unwrap();
    let mut host = Logs::open(MemoryLogs::default(), rules).unwrap();
    if let Some(mutant) = mutant {
        host.break_rule(mutant);
    }
    for number in 0..20 {
        send(&mut host, 2, &post(2, &new, number, NOW_MS));
    }
    for author in 40..100 {
        for number in 0..4 {
            send(&mut host, 9, &post(author, &old, number, NOW_MS));
        }
    }
    let held = host.store().entries(&log, 0, 999).unwrap();
    assert_eq!(held.len(), 90);
    let member = account(2).did();
    held.iter().filter(|it| it.author == member).count()
}

#[test]
#[ignore = "slow"]
fn law_group_non_members_have_no_share() {
    assert_eq!(flooded_by_a_host(None), 20);
    let broken = flooded_by_a_host(Some(Mutant::OneShareEach));
    assert!(broken < 20, "the mutant is not found: {broken}");
}

fn logs() -> Logs<MemoryLogs, GroupRules> {
    let mut rules = GroupRules::new(NETWORK, Retention::GROUP);
    rules
        .set_roster(roster(1, &GroupKey::new(1, secret(50)), &[1, 2]))
        .unwrap();
    Logs::open(MemoryLogs::default(), rules).unwrap()
}

#[test]
#[ignore = "slow"]
fn law_group_only_invalid_posts_use_up_a_members_rate_limit() {
    let most = WORK_BYTES_PER_MINUTE / CHECK_WORK_BYTES;
    let (mut host, valid) = (logs(), post(2, &GroupKey::new(1, secret(50)), 1, NOW_MS));
    assert!((0..2 * most).all(|_| send(&mut host, 2, &valid) == "ack 1"));
    assert_eq!(host.rules().verified(), 1);

    let log = LogId::group(group());
    let frame = Frame::Send {
        log,
        envelope: &valid,
    }
    .to_bytes();
    let ahead = |host: &mut Logs<_, _>, from: u8| {
        host.to_be_judged(&account(from).did(), [&frame[..]], NOW_MS)
            .len()
    };
    assert_eq!((ahead(&mut host, 2), ahead(&mut host, 3)), (1, 0));
    assert!((0..most).any(|_| send(&mut host, 2, b"not a post") == "log/exhausted"));
    assert_eq!(ahead(&mut host, 2), 0);
}

#[test]
fn law_group_a_member_verifies_none_of_its_own_posts() {
    let (mut host, mut member) = (logs(), logs());
    let (log, key) = (LogId::group(group()), GroupKey::new(1, secret(50)));
    let peer = |seed: u8| Peer {
        account: account(seed).did(),
        slot: 0,
    };
    member.follow(log, peer(9).account).unwrap();
    for number in 0..5 {
        let (post, proof) =
            ValidPost::write(group(), &key, &signer(2), b"", [number; 24], NOW_MS).unwrap();
        member.rules().remember(proof.unwrap());
        member.post(log, post, peer(2), NOW_MS).unwrap();
    }
    member.start_sync(log, peer(9).account, NOW_MS).unwrap();
    let pass = |from: &mut Logs<MemoryLogs, GroupRules>,
                seed: u8,
                to: &mut Logs<MemoryLogs, GroupRules>| {
        from.flush(NOW_MS).unwrap();
        while let Some(transmit) = from.poll_transmit().unwrap() {
            to.handle_frame(peer(seed), &transmit.frame, NOW_MS)
                .unwrap();
        }
    };
    pass(&mut member, 2, &mut host);
    pass(&mut host, 9, &mut member);
    assert_eq!(member.size(&log).unwrap().0, 5);
    assert_eq!((member.rules().verified(), host.rules().verified()), (0, 5));
}
