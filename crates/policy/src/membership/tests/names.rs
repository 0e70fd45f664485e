//! Published names: merging, pinning, limits and gossip.

use overlane_core::overlay::{
    NAME_PAGE_ENTRIES_MAX, NAME_PAGES_MAX, NameEntry, NamePage, RecoveryKey, RosterMessage,
};
use overlane_core::wire::cbor::{from_slice, to_vec};

use super::*;

fn entry(account: Did, name: &str, changed_ms: u64) -> NameEntry {
    let mut entry = NameEntry::new(account);
    let hash = blake3::hash(name.replace('0', "o").as_bytes());
    entry.shape = u64::from_be_bytes(*hash.as_bytes().first_chunk().unwrap());
    (entry.name, entry.changed_ms, entry.since_ms) = (name.to_owned(), changed_ms, NOW_MS);
    entry
}

fn numbered(number: usize) -> Did {
    format!("{number:040x}").parse().unwrap()
}

impl Party {
    fn name(&mut self, member: &Self, name: &str, changed_ms: u64) {
        let wanted = [entry(member.did(), name, changed_ms)];
        self.state
            .publish_names(&wanted, &self.signer, NOW_MS + changed_ms * HOUR_MS)
            .unwrap();
    }

    /// Runs the other's gossip on a new link until it is idle. Returns the number of messages that it sent.
    fn gossip_from(&mut self, other: &Self, is_lost: impl Fn(usize) -> bool) -> usize {
        self.hear(other);
        let (mut gossip, mut sent) = (NameGossip::default(), 0);
        gossip.link_up(&other.state, self.did(), 0);
        while let Some(now_ms) = gossip.due_ms()
            && let Some((_, message)) = gossip.poll(&other.state, now_ms)
        {
            sent += 1;
            match from_slice(&to_vec(&message)).unwrap() {
                _ if is_lost(sent) => {}
                RosterMessage::Names(page) => self.state.handle_names(*page),
                RosterMessage::NameOffer(offer) => {
                    let RosterMessage::NameRequest(request) =
                        NameGossip::answer(&self.state, offer)
                    else {
                        panic!("no request");
                    };
                    gossip.handle_request(&other.state, self.did(), &request, now_ms);
                }
                other => panic!("{other:?}"),
            }
        }
        self.state = Membership::from_bytes(&self.state.to_bytes()).unwrap();
        sent
    }

    fn learn_names(&mut self, other: &Self) -> usize {
        self.gossip_from(other, |_| false)
    }

    fn calls(&self, member: &Self) -> Option<&str> {
        self.state.names().name(member.did())
    }

    fn page(&self, founder: Did, entries: Vec<NameEntry>) -> overlane_core::overlay::SignedNames {
        NamePage::sign(founder, 1, entries, &self.signer)
            .unwrap()
            .into_inner()
    }
}

#[test]
fn law_an_old_list_or_a_restored_owner_undoes_no_rename_or_removal() {
    let mut owner = Party::owner(1);
    let [ann, ben, cat, reader] = [2, 3, 4, 5].map(|seed| owner.admit(seed));
    owner.name(&ann, "ann", 0);
    owner.name(&ben, "ben", 0);
    let (backup, mut restored) = (owner.clone(), owner.clone());
    owner.name(&ann, "zoe", 1);
    owner.remove(&ben);
    restored.name(&ann, "ann", 0);
    restored.name(&cat, "z0e", 2);
    for order in [
        [&owner, &backup, &restored],
        [&backup, &owner, &restored],
        [&restored, &owner, &backup],
    ] {
        let mut reader = reader.clone();
        order
            .into_iter()
            .for_each(|source| _ = reader.learn_names(source));
        let names = reader.state.names();
        assert_eq!(names.find("ZOE").map(|held| held.account), Some(ann.did()));
        assert_eq!((names.find("ann"), names.find("z0e")), (None, None));
        assert_eq!(
            reader.state.check(ben.did()),
            Err(Denied::Removed(ben.did()))
        );
    }
    restored.learn_names(&owner);
    restored.name(&ann, "ann", 0);
    assert_eq!(restored.state.names().entry(ann.did()).unwrap().name, "zoe");
}

#[test]
fn law_a_name_leads_to_another_account_only_once_that_is_accepted() {
    for successor in ["bob", "b0b"] {
        let mut owner = Party::owner(1);
        let [mut ann, old, new, mut late] = [2, 3, 4, 5].map(|seed| owner.admit(seed));
        owner.name(&old, "bob", 0);
        ann.learn_names(&owner);
        owner.remove(&old);
        ann.learn_names(&owner);
        late.learn_names(&owner);
        assert_eq!((ann.calls(&old), late.calls(&old)), (Some("bob"), None));
        owner.name(&new, successor, 0);
        late.learn_names(&owner);
        owner
            .state
            .readmit(old.did(), &owner.signer, NOW_MS)
            .unwrap();
        ann.learn_names(&owner);
        late.learn_names(&owner);
        assert_eq!(
            ann.state.names().find(successor).unwrap().moved_from,
            Some(old.did())
        );
        assert_eq!(
            [ann.calls(&old), ann.calls(&new), late.calls(&new)],
            [None, None, Some(successor)]
        );
        ann.state.accept_name(new.did());
        assert_eq!(ann.calls(&new), Some(successor));
    }
}

#[test]
fn only_the_owners_valid_names_count_and_they_outlast_a_recovery() {
    let mut owner = Party::owner(1);
    let key = RecoveryKey::from_seed(Zeroizing::new([9; 32]));
    owner
        .state
        .set_recovery_key(key.anchor(), &owner.signer)
        .unwrap();
    let [mut ann, mut ben] = [2, 3].map(|seed| owner.admit(seed));
    for (signer, founder) in [(&ann, owner.did()), (&owner, ann.did())] {
        ben.state
            .handle_names(signer.page(founder, vec![entry(ann.did(), "boss", 1)]));
        assert!(ben.state.names().is_empty());
    }
    for (changed_ms, name) in (1..).zip(["self", "cafe", "a b", "a\u{1b}", "<b>"]) {
        ben.state
            .handle_names(owner.page(owner.did(), vec![entry(ann.did(), name, changed_ms)]));
        assert_eq!(ben.calls(&ann), None, "{name}");
    }
    owner.name(&ann, "ann", 9);
    ann.learn_names(&owner);
    ann.state.recover(&key, &ann.signer, NOW_MS).unwrap();
    ben.learn_names(&ann);
    ben.state
        .handle_names(owner.page(owner.did(), vec![entry(ann.did(), "thief", u64::MAX)]));
    assert_eq!(ben.calls(&ann), Some("ann"));
}

#[test]
fn law_name_gossip_repairs_losses_and_then_falls_silent() {
    let mut owner = Party::owner(1);
    let mut ann = owner.admit(2);
    assert_eq!(ann.learn_names(&owner), 0, "an overlay without names");
    let wanted =
        Vec::from_iter((0..200).map(|number| entry(numbered(number), &format!("n{number}"), 0)));
    for some in wanted.chunks(8) {
        for entry in some {
            owner.state.vouched.insert(entry.account, NOW_MS);
        }
        owner
            .state
            .publish_names(some, &owner.signer, NOW_MS)
            .unwrap();
    }
    assert_eq!(
        ann.clone().learn_names(&owner),
        2 + 200usize.div_ceil(NAME_PAGE_ENTRIES_MAX)
    );
    assert_eq!(
        ann.clone().gossip_from(&owner, |_| true),
        9,
        "a neighbour may never answer"
    );
    let mut device = ann.clone();
    device.state.confine();
    assert_eq!(
        (device.learn_names(&owner), device.state.names().is_empty()),
        (1, true)
    );
    ann.gossip_from(&owner, |sent| sent % 3 == 1);
    assert_eq!(
        (ann.state.names().entries().count(), ann.learn_names(&owner)),
        (200, 1)
    );
}

#[test]
#[ignore = "slow"]
fn pages_and_pins_are_bounded() {
    let mut owner = Party::owner(1);
    let mut ann = owner.admit(2);
    for number in 0..=NAME_PAGES_MAX {
        ann.state
            .handle_names(owner.page(owner.did(), vec![entry(numbered(number), "", 0)]));
    }
    assert_eq!(ann.state.names().entries().count(), NAME_PAGES_MAX);
    owner.name(&ann, "ann", 0);
    let members = Vec::from_iter((0..128).map(numbered));
    for &member in &members {
        owner.state.readmit(member, &owner.signer, NOW_MS).unwrap();
    }
    for round in 0..=NAME_PINS_MAX / members.len() {
        let renamed = members
            .iter()
            .zip(0..)
            .map(|(&did, at)| entry(did, &format!("n{round}-{at}"), round as u64));
        owner
            .state
            .publish_names(&Vec::from_iter(renamed), &owner.signer, NOW_MS)
            .unwrap();
    }
    let reopened = Membership::from_bytes(&owner.state.to_bytes()).unwrap();
    let remembered = ["ann", "n0-5", "n2-5"].map(|name| reopened.names().renamed(name).is_some());
    assert_eq!(remembered, [true, false, true]);
}
