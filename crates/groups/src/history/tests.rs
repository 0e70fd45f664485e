use std::collections::BTreeSet;

use overlane_core::wire::cbor::{from_slice, to_vec};

use super::*;

fn account(number: usize) -> Did {
    let mut did = [0; 20];
    did[..8].copy_from_slice(&(number as u64).to_be_bytes());
    Did(did)
}

/// Branches change, fork and merge at random. The model keeps every change that a branch knows.
#[test]
fn prop_merged_histories_follow_the_latest_change() {
    type Change = (u64, Did, Option<bool>);
    for seed in 0..200_u64 {
        let mut random = blake3::Hasher::new()
            .update(&seed.to_be_bytes())
            .finalize_xof();
        let mut below = |bound: usize| {
            let mut byte = [0];
            random.fill(&mut byte);
            usize::from(byte[0]) % bound
        };
        let mut branches = vec![(History::default(), BTreeSet::<Change>::new()); 3];
        for now_ms in 1..60 {
            let (at, other) = (below(3), branches[below(3)].clone());
            let (who, before) = (account(below(4)), branches[at].0.clone());
            let (history, changes) = &mut branches[at];
            match below(6) {
                0 => {
                    (*history, *changes) = other;
                    continue;
                }
                1 => {
                    history.merge(&other.0);
                    changes.extend(other.1);
                    assert!(history.covers(&other.0), "seed {seed}");
                    assert_eq!(before.covers(&other.0), *history == before, "seed {seed}");
                    let mut reversed = other.0;
                    reversed.merge(&before);
                    assert_eq!(reversed, *history, "seed {seed}");
                }
                2 | 3 => {
                    history.remove(who, now_ms);
                    changes.insert((now_ms, who, None));
                }
                kind => {
                    let role = [Role::Member, Role::Host][kind - 4];
                    history.admit(who, role, now_ms);
                    changes.insert((now_ms, who, Some(role == Role::Host)));
                }
            }
            assert!(history.covers(&before), "seed {seed}");
            assert_eq!(from_slice(&to_vec(&*history)), Ok(history.clone()));
            for who in (0..4).map(account) {
                for role in [Role::Member, Role::Host] {
                    let mut latest = changes.iter().rev().filter(|it| it.1 == who);
                    let latest =
                        latest.find(|it| it.2.is_none_or(|host| host == (role == Role::Host)));
                    let expected = latest.is_some_and(|it| it.2.is_some());
                    assert_eq!(history.has(&who, role), expected, "seed {seed}");
                }
            }
        }
    }
}

#[test]
fn law_a_full_history_forgets_removals_without_undoing_them() {
    let (member, removed) = (account(0), account(1));
    let mut history = History::default();
    history.admit(member, Role::Member, 1);
    history.admit(removed, Role::Member, 2);
    let mut stale = history.clone();
    for number in 1..=HISTORY_ACCOUNTS_MAX {
        history.remove(account(number), 3);
    }
    history.prune();
    assert_eq!(history.accounts.len(), HISTORY_ACCOUNTS_MAX);
    assert!(!history.accounts.contains_key(&removed));
    assert!(history.covers(&stale) && !stale.covers(&history));
    stale.merge(&history);
    assert_eq!(Vec::from_iter(stale.accounts(Role::Member)), [member]);
}

#[test]
fn a_merge_above_the_limits_drops_the_latest_accounts() {
    let owner = account(GROUP_HOSTS_MAX + 1);
    let mut history = History::default();
    for number in 0..=GROUP_HOSTS_MAX + 1 {
        history.admit(account(number), Role::Host, 1);
    }
    history.fit(owner, 1);
    let kept = (0..GROUP_HOSTS_MAX - 1).map(account).chain([owner]);
    assert!(history.accounts(Role::Host).eq(kept));
}

#[test]
fn a_removal_outranks_an_admission_after_the_clock_is_set_back() {
    let mut history = History::default();
    history.admit(account(0), Role::Member, 1_000);
    let mut stale = history.clone();
    history.remove(account(0), 5);
    stale.merge(&history);
    assert!(!stale.lists(&account(0)));
}

#[test]
fn golden_history_encoding() {
    let mut history = History::default();
    history.admit(Did([7; 20]), Role::Member, 5);
    let entry = [&[0x84, 0x54][..], &[7; 20], &[0, 5, 0]].concat();
    let encoded = |version, entries: u8| {
        let head = [0x86, version, 0, 0, 0, 0x80 + entries];
        [&head[..], &entry.repeat(entries.into()), &[0x80]].concat()
    };
    assert_eq!(to_vec(&history), encoded(1, 1));
    assert!(from_slice::<History>(&encoded(2, 1)).is_err());
    assert!(from_slice::<History>(&encoded(1, 2)).is_err());
}
