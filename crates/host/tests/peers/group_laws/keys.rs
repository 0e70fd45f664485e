//! Which epochs a member can read after being offline.

use overlane_core::group::{GroupId, GroupKey};
use overlane_core::seal::SealingSecret;
use overlane_core::wire::cbor::Writer;
use overlane_logs::testkit::MemoryLogs;
use overlane_logs::{Change, LogId, LogStore};
use overlane_peer::groups::{Ask, EARLIER_MAX, EVERY_MS, PostView, Reply, SHARED_KEYS_MAX};
use zeroize::Zeroizing;

use crate::group_laws::fixture::{Net, sealing_key};
use crate::group_laws::scenes::{said, two_hosts, view};
use crate::mesh::{self, account};

/// Each removal and each return of a member starts an epoch. Their keys outlast the rosters, and fill several parts.
#[test]
#[ignore = "slow"]
fn law_group_history_reaches_every_epoch() {
    const EPOCHS: usize = EARLIER_MAX + 2;
    const _: () = assert!(EPOCHS > SHARED_KEYS_MAX);
    let mut net = Net::new(4, 29);
    let group = net.create(0, &[2]);
    let account = net.nodes[1].did;
    net.invite(0, group, 1);
    net.post(0, group, &["first"]);
    net.asked(0, Ask::Remove { group, account }).unwrap();
    for _ in 0..EARLIER_MAX / 2 {
        net.invite(0, group, 1);
        net.asked(0, Ask::Remove { group, account }).unwrap();
    }
    net.post(0, group, &["last"]);
    let ticket = net.invite_with_history(0, group, 3);
    assert_eq!(net.groups(0).counters().earlier_let_go, 1);
    assert_eq!(net.copied(0).rows(&[0x96]).unwrap().len(), EARLIER_MAX);

    // A host without keys stores every part, and serves them while the owner is offline.
    net.link(0, 2);
    net.join(2, ticket.clone());
    net.run_for(2 * EVERY_MS);
    net.crash(0);
    net.crash(2);
    net.start(2);
    net.link(2, 3);
    net.join(3, ticket);
    net.run_for(2 * EVERY_MS);
    net.crash(3);
    net.start(3);
    assert_eq!(view(&mut net, 3).keys, EPOCHS);
    assert_eq!(net.bodies(3, group), ["first", "last"]);
}

/// A member is offline during many key rotations, with posts in each epoch. It gets the keys from
/// the owner, or from a host that was itself offline for most of that time.
fn away_over_rotations(rotations: usize, by_host: bool, given: bool) -> Result<(), String> {
    let mut net = Net::linked(5, 41);
    let group = two_hosts(&mut net);
    // Node 4 is offline, and follows host 1.
    let mut all = vec!["epoch 1".to_owned()];
    net.post(0, group, &["epoch 1"]);
    net.run_until(|net| (0..5).all(|node| net.held(node, group) == 1));
    for node in 0..4 {
        net.unlink(node, 4);
    }
    if by_host {
        // The host that later serves it is also offline for most of the time.
        net.unlink(0, 1);
    }
    let account = net.nodes[3].did;
    for number in 0..rotations {
        net.asked(0, Ask::Remove { group, account }).unwrap();
        let body = format!("epoch {}", number + 2);
        net.post(0, group, &[&body]);
        all.push(body);
        net.invite(0, group, 3);
    }
    net.asked(0, Ask::Remove { group, account }).unwrap();
    if by_host {
        net.link(0, 1);
        net.run_for(3 * EVERY_MS);
        net.crash(0);
        // Its keys and rosters are durable.
        net.crash(1);
        net.start(1);
    } else {
        net.link(0, 4);
    }
    net.link(1, 4);
    net.link(2, 4);
    for node in &mut net.nodes {
        node.groups.drops_earlier = !given;
    }
    net.run_for(4 * EVERY_MS);
    let has = net.held(4, group);
    if has != all.len() as u64 {
        return Err(format!("it holds {has} posts"));
    }
    let read = said(&mut net, 4, group)?;
    if read.len() != all.len() {
        return Err(format!("it reads {} posts", read.len()));
    }
    // A following reader sees them too, in order.
    assert_eq!(net.bodies(4, group).len(), all.len());
    // The same holds after a restart.
    net.crash(4);
    net.start(4);
    assert_eq!(said(&mut net, 4, group)?.len(), all.len());
    // The removed member gets none of the keys.
    let log = LogId::group(group);
    let host = usize::from(by_host);
    let keys = view(&mut net, 3).keys;
    let turned_away = net.groups(host).counters().turned_away;
    let mut ask = Writer::new();
    ask.array(4).uint(7).bytes(&log.0).uint(u64::MAX).uint(0);
    let (removed, now) = (net.nodes[3].did, net.now());
    net.groups(host)
        .handle_message(removed, ask.as_bytes(), now);
    assert_eq!(net.groups(host).counters().turned_away, turned_away + 1);
    net.run_for(EVERY_MS);
    assert_eq!(view(&mut net, 3).keys, keys);
    Ok(())
}

#[test]
#[ignore = "slow"]
fn law_group_offline_member_reads_across_key_changes() {
    for rotations in [2, 7] {
        for by_host in [false, true] {
            println!("{rotations} rotations, by the other host: {by_host}");
            away_over_rotations(rotations, by_host, true).unwrap();
        }
    }
    // The check must fail if the network drops the rosters of past epochs.
    let broken = away_over_rotations(2, false, false).unwrap_err();
    assert!(broken.contains("cannot read"), "{broken}");
}

/// A later joiner gets no earlier roster, backs off its requests, and reads past the posts that it
/// cannot decrypt.
#[test]
#[ignore = "slow"]
fn law_group_newcomer_gets_no_earlier_key() {
    let mut net = Net::linked(4, 43);
    let group = net.create(0, &[]);
    let ticket = net.invite(0, group, 1);
    net.join(1, ticket);
    net.invite(0, group, 2);
    let account = net.nodes[2].did;
    for number in 0..3 {
        net.post(0, group, &[&format!("before {number}")]);
        net.asked(0, Ask::Remove { group, account }).unwrap();
        net.invite(0, group, 2);
    }
    net.asked(0, Ask::Remove { group, account }).unwrap();
    let ticket = net.invite(0, group, 3);
    net.join(3, ticket);
    net.post(0, group, &["since"]);
    net.run_until_all_hold(&[0, 1, 3], group, 4);
    let posts = net.read(3, group, true);
    let opened: Vec<_> = posts.iter().map(|it| it.body.is_some()).collect();
    assert_eq!(opened, [false, false, false, true]);
    assert_eq!(view(&mut net, 3).keys, 1);
    let asks = |net: &mut Net| net.groups(3).counters().earlier_asked;
    let asked = asks(&mut net);
    net.run_for(4 * 60 * EVERY_MS);
    assert_eq!(net.groups(3).counters().earlier, 0);
    assert!((1..20).contains(&(asks(&mut net) - asked)), "less and less");
}

/// A host that later becomes a member follows the posts from then on. Earlier sealed posts do not
/// block it.
#[test]
fn law_group_host_turned_member_reads_later_posts() {
    let mut net = Net::linked(3, 59);
    let group = two_hosts(&mut net);
    net.post(0, group, &["before"]);
    let account = net.nodes[2].did;
    net.asked(0, Ask::Remove { group, account }).unwrap();
    net.run_for(2 * EVERY_MS);
    net.invite(0, group, 1);
    net.post(0, group, &["since"]);
    net.run_until_all_hold(&[0, 1], group, 2);
    net.run_for(4 * EVERY_MS);
    let posts = net.read(1, group, true);
    let opened: Vec<_> = posts.iter().map(|it| it.body.is_some()).collect();
    assert_eq!(opened, [false, true]);
}

/// A past roster yields no key if it is unsolicited, for another epoch, or not signed by the owner.
#[test]
fn law_group_past_rosters_count_only_if_requested() {
    let mut net = Net::linked(3, 47);
    let group = net.team();
    net.run_for(EVERY_MS);
    let log = LogId::group(group);
    let first = net
        .groups(0)
        .logs()
        .rules()
        .roster(&log)
        .unwrap()
        .to_bytes();
    net.unlink(0, 1);
    let account = net.nodes[2].did;
    net.asked(0, Ask::Remove { group, account }).unwrap();
    net.run_steps();
    let mut earlier = Writer::new();
    earlier.array(2).uint(8).bytes(&first);
    let refused = net.groups(1).counters().rosters_refused;
    for from in [0, 2] {
        let (did, now) = (net.nodes[from].did, net.now());
        net.groups(1).handle_message(did, earlier.as_bytes(), now);
    }
    let counters = net.groups(1).counters();
    assert_eq!(
        (counters.rosters_refused - refused, counters.earlier),
        (2, 0)
    );
    assert_eq!(view(&mut net, 1).revision, view(&mut net, 2).revision);
}

/// Starts one new epoch by inviting a new account, with the sealing key of `who`, and removing it.
fn rotate(net: &mut Net, group: GroupId, who: usize) {
    let account = overlane_core::Did([u8::try_from(view(net, 0).revision).unwrap(); 20]);
    let (member, hosts) = (sealing_key(who), false);
    net.asked(
        0,
        Ask::Invite {
            group,
            account,
            member,
            hosts,
            earlier_posts: true,
        },
    )
    .unwrap();
    net.asked(0, Ask::Remove { group, account }).unwrap();
}

/// Returns the key of the row that stores an epoch's key.
fn key_row(group: GroupId, epoch: u64) -> Vec<u8> {
    let log = LogId::group(group);
    [&[0x91][..], &log.0, &epoch.to_be_bytes()].concat()
}

/// Restarts a member of six epochs while all other nodes are down. `kept` says whether its store
/// kept the keys.
fn started_alone(kept: bool) -> Result<(), String> {
    let mut net = Net::linked(3, 67);
    let group = net.team();
    let epochs = 6;
    for epoch in 1..=epochs {
        net.post(0, group, &[&format!("epoch {epoch}")]);
        net.run_until_all_hold(&[0, 1], group, epoch);
        if epoch < epochs {
            rotate(&mut net, group, 2);
        }
    }
    net.crash(0);
    net.crash(2);
    let mut copy = net.copied(1);
    if !kept {
        let rows = (1..=epochs).map(|epoch| Change::Row {
            key: key_row(group, epoch),
            value: None,
        });
        copy.commit(rows.collect()).unwrap();
    }
    let before = (copy.rows_read, copy.envelopes_read);
    net.put_back(1, copy);
    // Startup reads each row at most once, reads no post, and unwraps each key once.
    let store = net.groups(1).logs().store().memory();
    let read = (store.rows_read - before.0, store.envelopes_read - before.1);
    let rows = store.rows(&[]).unwrap();
    assert!(read.0 <= rows.len() as u64, "{read:?} of {}", rows.len());
    assert_eq!(read.1, 0, "no post is read");
    if kept {
        assert_eq!(view(&mut net, 1).keys as u64, epochs);
        // Each key is sealed to the member's account, so the disk alone reveals none.
        for epoch in 1..=epochs {
            let row = rows.iter().find(|it| it.0 == key_row(group, epoch));
            let wrapped = &row.expect("it is kept").1;
            let opens = |number: u8| {
                let secret = SealingSecret::of_account(&account(number)).unwrap();
                GroupKey::unwrap(group, epoch, net.nodes[1].did, &secret, wrapped).is_ok()
            };
            assert_eq!((opens(1), opens(2)), (true, false));
        }
    }
    let read = said(&mut net, 1, group)?;
    assert_eq!(read.len() as u64, epochs);
    // Its post is sealed under the current key, and stays pending.
    net.post(1, group, &["on"]);
    net.run_steps();
    assert_eq!(view(&mut net, 1).waiting, 1);
    Ok(())
}

#[test]
fn law_group_keys_are_sealed_and_loaded_without_posts() {
    started_alone(true).unwrap();
    let broken = started_alone(false).unwrap_err();
    assert!(broken.contains("cannot read"), "{broken}");
}

/// A removed member can read the epochs whose keys it had, if it is given the posts. That includes
/// posts by members that did not yet know of the removal. It can read a later epoch only if a
/// member leaks that key.
#[test]
fn law_group_removed_member_reads_only_its_epochs() {
    let mut net = Net::linked(3, 71);
    let group = net.team();
    net.post(0, group, &["before"]);
    net.run_until_all_hold(&[0, 1, 2], group, 1);
    for (one, other) in [(0, 1), (0, 2), (1, 2)] {
        net.unlink(one, other);
    }
    let account = net.nodes[2].did;
    net.asked(0, Ask::Remove { group, account }).unwrap();
    net.post(1, group, &["by one that had not heard"]);
    net.run_steps();
    net.link(0, 1);
    net.run_until_all_hold(&[0, 1], group, 2);
    net.post(0, group, &["after"]);
    net.run_until_all_hold(&[0, 1], group, 3);
    // Give it all the posts.
    let log = LogId::group(group);
    let mut copy = net.copied(2);
    for seq in [2, 3] {
        let store = net.groups(0).logs().store();
        let entry = store.entry(&log, seq).unwrap().unwrap();
        let envelope = store.envelope(&log, seq).unwrap().unwrap();
        let put = Change::Append {
            log,
            entry,
            envelope,
        };
        copy.commit(vec![put]).unwrap();
    }
    let reads = |net: &mut Net, copy: MemoryLogs| {
        net.put_back(2, copy);
        let posts = net.read(2, group, false).into_iter();
        let body = |it: PostView| it.body.map(|it| String::from_utf8(it).unwrap());
        posts.map(body).collect::<Vec<_>>()
    };
    let had = ["before", "by one that had not heard"].map(|it| Some(it.to_owned()));
    let read = reads(&mut net, copy.clone());
    assert_eq!(read, [had[0].clone(), had[1].clone(), None]);
    // Once a member leaks the key, it can read that epoch.
    let roster = net.groups(1).logs().rules().roster(&log).unwrap().clone();
    let secret = SealingSecret::of_account(&mesh::account(1)).unwrap();
    let key = roster.key(net.nodes[1].did, &secret).unwrap();
    let to = sealing_key(2).unwrap();
    let seed = Zeroizing::new([9; 32]);
    let wrapped = key.wrap(group, account, &to, seed).unwrap();
    let row = Change::Row {
        key: key_row(group, 2),
        value: Some(wrapped),
    };
    let mut given = copy;
    given.commit(vec![row]).unwrap();
    let read = reads(&mut net, given);
    assert_eq!(read[2].as_deref(), Some("after"), "the check sees it");
}

/// A member has the first epoch's key, is offline in the second, is removed in the third, and is a
/// member again from the fifth on, which its return begins.
fn in_again_after_a_break(given: bool) -> Result<(), String> {
    let mut net = Net::linked(4, 73);
    let group = net.team();
    let post = |net: &mut Net, epoch: u64| net.post(0, group, &[&format!("epoch {epoch}")]);
    post(&mut net, 1);
    net.run_until_all_hold(&[0, 1, 2, 3], group, 1);
    for node in 0..3 {
        net.unlink(node, 3);
    }
    rotate(&mut net, group, 2);
    post(&mut net, 2);
    net.run_for(1_000);
    let account = net.nodes[3].did;
    net.asked(0, Ask::Remove { group, account }).unwrap();
    net.run_for(1_000);
    post(&mut net, 3);
    rotate(&mut net, group, 2);
    post(&mut net, 4);
    net.run_for(1_000);
    net.invite(0, group, 3);
    rotate(&mut net, group, 2);
    post(&mut net, 5);
    for node in &mut net.nodes {
        node.groups.drops_earlier = !given;
    }
    net.link(0, 3);
    net.run_until_all_hold(&[0], group, 5);
    net.run_for(4 * EVERY_MS);
    let reads = |net: &mut Net, complete: bool| {
        let posts = net.read(3, group, complete).into_iter();
        let read = posts.filter(|it| it.body.is_some()).map(|it| it.epoch);
        read.collect::<Vec<_>>()
    };
    let read = reads(&mut net, false);
    if read != [1, 2, 6] {
        return Err(format!("it reads epochs {read:?}"));
    }
    assert_eq!(reads(&mut net, true), read, "nothing is held back for it");
    net.crash(3);
    net.start(3);
    assert_eq!(reads(&mut net, true), read);
    Ok(())
}

#[test]
fn law_group_readmitted_member_lacks_keys_of_its_absence() {
    in_again_after_a_break(true).unwrap();
    let broken = in_again_after_a_break(false).unwrap_err();
    assert!(broken.contains("[1, 6]"), "{broken}");
}

#[test]
fn law_group_a_sync_ends_with_the_keys_of_missed_epochs() {
    for seed in 0..3 {
        let mut net = Net::linked(3, seed);
        let group = net.team();
        net.crash(1);
        let account = net.nodes[2].did;
        for _ in 0..6 {
            net.asked(0, Ask::Remove { group, account }).unwrap();
            net.post(0, group, &["missed"]);
            net.invite(0, group, 2);
        }
        net.start(1);
        let synced = net.asked(1, Ask::Sync { group, with: None });
        assert!(matches!(synced, Ok(Reply::Synced(_, report)) if report.received == 6));
        let own = net.groups(0).view_of(group).unwrap().keys;
        assert_eq!(net.groups(1).view_of(group).unwrap().keys, own);
        assert_eq!(net.bodies(1, group), ["missed"; 6]);
    }
}
