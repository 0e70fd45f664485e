use overlane_core::NetworkId;
use overlane_core::identity::{Account, Delegatee, Delegation, Life, Signer, VerifyContext};
use overlane_core::seal::SealingSecret;
use overlane_logs::testkit::MemoryLogs;

use super::*;
use crate::{Ask, Own};

const NOW: Now = Now {
    wall_ms: 1_900_000_000_000,
    steady_ms: 0,
};

fn open(store: MemoryLogs, seed: u8) -> Groups {
    let account = Account::ed25519([1; 32].into()).unwrap();
    let delegatee = Delegatee::from_seed([2; 32].into());
    let (network, now_ms) = (NetworkId(7), NOW.wall_ms);
    let life = Life {
        issued_ms: now_ms,
        ttl_ms: 86_400_000,
    };
    let delegation = Delegation::issue(&account, &delegatee, network, life).unwrap();
    let delegation = delegation
        .verify(&VerifyContext { network, now_ms })
        .unwrap();
    let own = Own {
        signer: Signer::new(delegatee, delegation).unwrap().into(),
        secret: SealingSecret::of_account(&account),
        seed: [seed; 32].into(),
    };
    Groups::open(
        overlane_logs::AnyLogs::new(store),
        own,
        Default::default(),
        NOW,
    )
    .unwrap()
}

fn owner() -> (Groups, GroupId) {
    let mut groups = open(MemoryLogs::default(), 3);
    groups.ask(
        AskId(0),
        Ask::Create {
            name: "team".to_owned(),
            hosts: Vec::new(),
        },
        NOW,
    );
    groups.flush(NOW);
    let group = GroupId(groups.groups.keys().next().unwrap().0);
    (groups, group)
}

fn post(
    groups: &mut Groups,
    app: Option<&str>,
    key: &str,
    body: &str,
) -> Result<EnvelopeId, GroupsError> {
    let group = GroupId(groups.groups.keys().next().unwrap().0);
    let key = PostKey {
        text: key.to_owned(),
        app: app.map(str::to_owned),
        first: None,
    };
    let posted = groups.post_missing(group, &[body.into()], &key, NOW)?;
    groups.flush(NOW);
    Ok(posted[0].id)
}

fn reveals(groups: &mut Groups, group: GroupId, guess: &str) -> bool {
    let digest = groups.digest(group, [guess.as_bytes()]);
    let rows = groups.logs.store().rows(&[IDEMPOTENCY_ROWS]).unwrap();
    rows.into_iter().any(|(key, value)| {
        [key, value]
            .concat()
            .windows(32)
            .any(|bytes| bytes == digest)
    })
}

#[test]
fn law_post_keys_are_separate_for_applications_and_confirm_no_guess() {
    let (mut groups, group) = owner();
    let apps = [None, Some("till"), Some("kiosk")];
    let ids = apps.map(|app| post(&mut groups, app, "1", "coffee").unwrap());
    assert!(ids[0] != ids[1] && ids[1] != ids[2] && ids[0] != ids[2]);
    assert!(!reveals(&mut groups, group, "coffee") && !reveals(&mut groups, group, "1"));
    let mut groups = open(groups.into_store().into_memory(), 4);
    for (app, id) in apps.into_iter().zip(ids) {
        assert_eq!(post(&mut groups, app, "1", "coffee"), Ok(id));
        assert_eq!(
            post(&mut groups, app, "1", "tea"),
            Err(GroupsError::KeyReused)
        );
    }
}

#[test]
fn a_key_of_release_0_5_prevents_a_double_before_and_after_its_digest_is_keyed() {
    let (mut groups, group) = owner();
    let id = post(&mut groups, None, "other", "coffee").unwrap();
    let name = groups.digest(group, [&b"1"[..]]);
    let request = groups.digest(group, [&b"coffee"[..]]);
    let row = KeyRow {
        posted_ms: NOW.wall_ms,
        request,
        post: id,
        is_keyed: false,
    };
    let key = [&[IDEMPOTENCY_ROWS][..], &name, &[0; 8]].concat();
    groups.logs.put_row(key, Some(to_vec(&row)));
    for is_unkeyed in [true, false] {
        assert_eq!(post(&mut groups, None, "1", "coffee"), Ok(id));
        assert_eq!(post(&mut groups, Some("till"), "1", "coffee"), Ok(id));
        assert_eq!(
            post(&mut groups, None, "1", "tea"),
            Err(GroupsError::KeyReused)
        );
        assert_ne!(post(&mut groups, Some("kiosk"), "1", "tea").unwrap(), id);
        assert_eq!(reveals(&mut groups, group, "coffee"), is_unkeyed);
        for shard in 0..256 {
            groups.prune_post_keys(Now {
                wall_ms: NOW.wall_ms + shard * MAINTAIN_MS,
                ..NOW
            });
        }
    }
}
