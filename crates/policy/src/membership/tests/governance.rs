//! Administrators, recovery, and members of a release that has neither.

use overlane_core::overlay::{
    ADMINS_MAX, APPOINTMENTS_MAX, Charter, ROSTER_ENTRIES_MAX, RecoveryKey,
};

use super::*;

fn key(seed: u8) -> RecoveryKey {
    RecoveryKey::from_seed(Zeroizing::new([seed; 32]))
}

fn account(number: usize) -> Did {
    Did(*blake3::hash(&number.to_le_bytes())
        .as_bytes()
        .first_chunk()
        .unwrap())
}

/// A time after every change that was made at [`NOW_MS`].
const fn later_ms(minutes: u64) -> u64 {
    NOW_MS + minutes * 60_000
}

impl Party {
    fn appoint(&mut self, member: &mut Self) {
        let appointed = self.state.appoint(member.did(), &self.signer, NOW_MS);
        appointed.unwrap();
        member.hear(self);
    }

    fn remove_at(&mut self, member: &Self, now_ms: u64) {
        let removed = self.state.remove(member.did(), &self.signer, now_ms);
        removed.unwrap();
    }

    fn recover_at(&mut self, now_ms: u64) {
        self.state.recover(&key(1), &self.signer, now_ms).unwrap();
    }

    fn accepts(&self, other: &Self) -> bool {
        self.state.check(other.did()).is_ok()
    }
}

/// An owner with recovery key 1, and members that know each other.
fn overlay<const N: usize>() -> (Party, [Party; N]) {
    let mut owner = Party::owner(1);
    let mut members: [Party; N] = std::array::from_fn(|at| owner.admit(2 + at as u8));
    let registered = owner.state.set_recovery_key(key(1).anchor(), &owner.signer);
    registered.unwrap();
    members.iter_mut().for_each(|it| it.hear(&owner));
    (owner, members)
}

/// Exchanges rosters until all parties agree.
#[track_caller]
fn gossip(parties: &mut [&mut Party]) {
    for _ in 0..3 {
        for from in 0..parties.len() {
            let sender = parties[from].clone();
            parties.iter_mut().for_each(|it| it.hear(&sender));
        }
    }
    for party in parties.iter() {
        assert_eq!(party.state.digest(), parties[0].state.digest());
        assert_eq!(party.state.roster(), parties[0].state.roster());
    }
}

#[test]
fn an_administrator_invites_and_removes_without_the_owner() {
    let (mut owner, [mut admin, mut ann, mut ben]) = overlay();
    owner.appoint(&mut admin);
    let mut cat = admin.admit(9);
    assert_eq!(cat.state.overlay(), owner.state.overlay());
    assert_eq!(cat.state.recovery_key(), Some(key(1).anchor()));
    assert_eq!(cat.dial(&mut ann), Ok(()), "ann learns from the handshake");
    admin.remove(&ben);
    ann.hear(&admin);
    assert_eq!(ben.dial(&mut ann), Err(Denied::Removed(ben.did())));

    // The owner's own roster then has both changes.
    owner.hear(&ann);
    let signed = owner.state.signed_roster().unwrap().subject();
    assert!(!signed.standing(cat.did()).removed && signed.standing(ben.did()).removed);
}

#[test]
fn only_the_owner_changes_who_governs() {
    let (mut owner, [mut admin, mut other, ann]) = overlay();
    owner.appoint(&mut other);
    owner.appoint(&mut admin);
    let (state, signer) = (&mut admin.state, &admin.signer);
    let owner_only = Err(MembershipError::OwnerOnly(owner.did()));
    assert_eq!(state.appoint(ann.did(), signer, NOW_MS), owner_only);
    assert_eq!(state.dismiss(other.did(), signer, NOW_MS), owner_only);
    assert_eq!(state.remove(other.did(), signer, NOW_MS), owner_only);
    assert_eq!(state.set_recovery_key(key(2).anchor(), signer), owner_only);
    let removal = state.remove(owner.did(), signer, NOW_MS);
    assert_eq!(removal, Err(MembershipError::IsOwner));

    let mut list = owner.state.authority.appointments().clone();
    list.set(ann.did(), admitted(later_ms(1)));
    let mut forged = Charter::default();
    forged.appointments = Some(list.sign(state.overlay(), signer).unwrap());
    forged.succession = Some(key(2).appoint(state.overlay(), signer.did(), later_ms(1)));
    let before = other.state.clone();
    other.state.handle_charter(&forged, &other.signer).unwrap();
    assert_eq!(other.state, before);
}

#[test]
fn law_removals_by_different_administrators_merge() {
    let (mut owner, [mut one, mut two, mut ann, ben, cat]) = overlay();
    owner.appoint(&mut one);
    owner.appoint(&mut two);
    let mut restored = one.clone();
    one.remove(&ben);
    ann.hear(&one);
    two.remove(&cat);
    let dan = restored.admit(9);
    gossip(&mut [&mut restored, &mut two, &mut ann]);
    assert!(!ann.accepts(&ben) && !ann.accepts(&cat) && ann.accepts(&dan));
    gossip(&mut [&mut owner, &mut restored, &mut two, &mut ann]);
}

#[test]
fn law_an_uninformed_administrators_old_ticket_undoes_no_removal() {
    let (mut owner, [mut admin]) = overlay();
    owner.appoint(&mut admin);
    let ticket = admin.invite(0, 1);
    let ben = owner.admit(9);
    owner.remove_at(&ben, later_ms(1));
    let shown = Party::invited(9, &ticket).state.credential();
    admin.offered(ben.did(), &shown, later_ms(2)).unwrap();
    gossip(&mut [&mut owner, &mut admin]);
    assert!(!owner.accepts(&ben));
}

#[test]
fn law_a_dismissal_keeps_removals_and_ends_admissions() {
    let (mut owner, [mut admin, mut ann, ben, cat]) = overlay();
    owner.appoint(&mut admin);
    let known = admin.admit(8);
    owner.hear(&admin);
    admin.remove_at(&ben, later_ms(1));
    ann.hear(&admin);
    let dismissed = owner.state.dismiss(admin.did(), &owner.signer, later_ms(2));
    dismissed.unwrap();
    admin.remove_at(&cat, later_ms(3));
    let mut late = admin.admit(9);

    // Ann learns of the dismissal from the charter (the signed record of who governs) before she
    // has the owner's new roster. Meanwhile, she still accepts the member admitted earlier.
    ann.dial(&mut owner).unwrap();
    assert!(ann.accepts(&known) && !ann.accepts(&ben));
    ann.hear(&owner);
    assert_eq!(late.dial(&mut ann), Err(Denied::NotMember(late.did())));
    gossip(&mut [&mut owner, &mut ann, &mut admin]);
    assert!(owner.accepts(&admin) && owner.accepts(&known) && owner.accepts(&cat));
    assert!(!owner.accepts(&ben) && !owner.accepts(&late));
    assert!(admin.state.invitations().is_empty() && !admin.state.is_admin());
}

#[test]
fn law_a_restored_owner_cannot_undo_a_dismissal() {
    let (mut owner, [mut admin, mut ann, mut ben]) = overlay();
    owner.appoint(&mut admin);
    let mut restored = owner.clone();
    owner.remove_at(&admin, later_ms(1));
    ann.hear(&owner);

    // The removed administrator reaches the restored owner first.
    let (state, puppet) = (&mut admin.state, account(0));
    state.readmit(puppet, &admin.signer, later_ms(2)).unwrap();
    restored.hear(&admin);
    restored.appoint(&mut ben);
    assert_eq!(restored.state.check(puppet), Ok(()));
    restored.dial(&mut ann).unwrap();
    gossip(&mut [&mut restored, &mut ann, &mut ben]);
    assert_eq!(Vec::from_iter(ann.state.admins()), [ben.did()]);
    assert!(!ann.accepts(&admin) && ann.state.check(puppet).is_err());
}

#[test]
fn law_an_administrators_signatures_bind_one_overlay() {
    let (mut owner, [mut admin]) = overlay();
    owner.appoint(&mut admin);
    let guest = admin.admit(9);
    let roster = admin.state.amendments().next().unwrap().clone();

    // The same account later founds an overlay, or administers another.
    let (mut other, founder) = (Party::owner(5), Party::owner(2));
    let mut moved = other.admit(2);
    other.appoint(&mut moved);
    for mut judge in [other, founder] {
        let mut shown = guest.state.credential();
        shown.owner = judge.state.overlay().owner;
        let offered = judge.offered(guest.did(), &shown, NOW_MS);
        assert_eq!(offered, Err(Denied::NotMember(guest.did())));
        let heard = judge.state.handle_roster(roster.clone(), &judge.signer);
        assert_eq!(heard, Err(MembershipError::ForgedRoster));
    }
}

#[test]
fn an_appointment_that_crosses_a_removal_is_withdrawn() {
    let (mut owner, [mut admin, mut ben]) = overlay();
    owner.appoint(&mut admin);
    admin.remove(&ben);
    owner.appoint(&mut ben);
    gossip(&mut [&mut owner, &mut admin]);
    assert_eq!(Vec::from_iter(admin.state.admins()), [admin.did()]);
    assert!(!admin.accepts(&ben));
}

#[test]
fn law_a_thief_cannot_undo_a_recovery() {
    let (mut thief, [mut heir, mut ann, mut away, ben]) = overlay();
    // Before the recovery, the thief appoints an accomplice and postdates a removal.
    let mut accomplice = thief.admit(8);
    thief.appoint(&mut accomplice);
    thief.remove_at(&ben, u64::MAX);
    heir.hear(&thief);
    heir.recover_at(later_ms(1));
    let readmitted = heir.state.readmit(ben.did(), &heir.signer, later_ms(2));
    readmitted.unwrap();
    heir.remove_at(&accomplice, later_ms(2));
    ann.hear(&heir);

    // Afterwards it tries its own recovery key, and works on a member that was offline.
    let mut rival = Charter::default();
    rival.anchor = Some(key(2).anchor().sign(&thief.signer).unwrap());
    rival.succession = Some(key(2).appoint(ann.state.overlay(), thief.did(), u64::MAX));
    let mut puppet = thief.admit(9);
    thief.remove(&heir);
    thief.remove(&ann);
    for member in [&mut ann, &mut away] {
        member.state.handle_charter(&rival, &member.signer).unwrap();
        member.hear(&thief);
    }
    assert!(away.accepts(&puppet) && !away.accepts(&heir));
    heir.dial(&mut away).unwrap();
    gossip(&mut [&mut heir, &mut ann, &mut away]);

    assert_eq!(away.state.owner(), heir.did());
    assert_eq!(away.state.admins().count(), 0);
    assert!(away.accepts(&ann) && away.accepts(&ben));
    let mut newcomer = heir.admit(10);
    for outsider in [&mut thief, &mut accomplice, &mut puppet] {
        assert!(outsider.dial(&mut away).is_err() && outsider.dial(&mut newcomer).is_err());
    }
}

#[test]
fn law_a_recovery_keeps_removals_that_the_new_owner_missed() {
    let (mut owner, [mut heir, mut ann, ben, mut next]) = overlay();
    owner.remove_at(&ben, later_ms(1));
    ann.hear(&owner);
    heir.recover_at(later_ms(2));
    ann.hear(&heir);
    assert!(!ann.accepts(&ben));
    gossip(&mut [&mut heir, &mut ann, &mut next]);
    assert!(!heir.accepts(&ben) && !heir.accepts(&owner));

    // The key works again, even on a clock that is behind.
    next.recover_at(NOW_MS);
    gossip(&mut [&mut next, &mut ann, &mut heir]);
    assert_eq!(ann.state.owner(), next.did());
    assert!(!ann.accepts(&heir) && !ann.accepts(&ben));
}

#[test]
fn a_recovery_needs_the_one_registered_key() {
    let (mut owner, [mut ann]) = overlay();
    let (state, signer) = (&mut owner.state, &owner.signer);
    assert_eq!(state.set_recovery_key(key(1).anchor(), signer), Ok(()));
    let replaced = state.set_recovery_key(key(2).anchor(), signer);
    assert_eq!(replaced, Err(MembershipError::RecoveryKeyExists));
    let own = state.recover(&key(1), signer, NOW_MS);
    assert_eq!(own, Err(MembershipError::AlreadyOwner));
    let wrong = ann.state.recover(&key(2), &ann.signer, NOW_MS);
    assert_eq!(wrong, Err(MembershipError::WrongRecoveryKey));
    let mut ben = Party::owner(5).admit(6);
    let none = ben.state.recover(&key(1), &ben.signer, NOW_MS);
    assert_eq!(none, Err(MembershipError::NoRecoveryKey));
    let read: RecoveryKey = format!(" {}\n", key(1)).parse().unwrap();
    assert_eq!(read.anchor().to_string().parse(), Ok(key(1).anchor()));
}

#[test]
fn a_removal_revokes_a_ticket_unless_it_is_kept_or_shared() {
    let (mut owner, [mut admin]) = overlay();
    owner.appoint(&mut admin);
    let tickets = [10, 11, 12].map(|number| owner.invite(number, 5));
    owner.state.share_invitation(tickets[2].id()).unwrap();
    let [kept, plain, shared] = [0, 1, 2].map(|at| {
        let mut member = Party::invited(20 + at as u8, &tickets[at]);
        member.dial(&mut owner).unwrap();
        member
    });
    let (state, signer) = (&mut owner.state, &owner.signer);
    let removed = state.remove_keeping_invitation(kept.did(), signer, NOW_MS);
    removed.unwrap();
    admin.hear(&owner);
    admin.remove(&plain);
    admin.remove(&shared);
    owner.hear(&admin);
    for (seed, ticket, expected) in [
        (30, &tickets[0], Ok(())),
        (31, &tickets[1], Err(Denied::InvitationRevoked)),
        (32, &tickets[2], Ok(())),
        (20, &tickets[0], Err(Denied::Removed(kept.did()))),
    ] {
        assert_eq!(Party::invited(seed, ticket).dial(&mut owner), expected);
    }
}

#[test]
fn administrators_and_their_changes_are_bounded() {
    let (mut owner, [mut admin]) = overlay();
    owner.appoint(&mut admin);
    let (state, signer) = (&mut owner.state, &owner.signer);
    for number in 0..=APPOINTMENTS_MAX + ADMINS_MAX {
        state.readmit(account(number), signer, NOW_MS).unwrap();
        let is_full = state.admins().count() == ADMINS_MAX;
        let refusal = state.appoint(account(number), signer, NOW_MS).err();
        assert_eq!(refusal, is_full.then_some(MembershipError::TooManyAdmins));
        if number < APPOINTMENTS_MAX {
            state.dismiss(account(number), signer, NOW_MS).unwrap();
        }
    }
    assert_eq!(state.admins().count(), ADMINS_MAX);
    let text = state.charter().to_text();
    assert_eq!(Charter::from_text(&text).as_ref(), Some(state.charter()));

    let mut full = Roster::default();
    for number in 0..ROSTER_ENTRIES_MAX {
        full.set(account(100 + number), removed(later_ms(1)));
    }
    let full = admin.state.authority.sign(full, &admin.signer);
    admin.state.adopt(full.unwrap());
    let extra = admin.state.readmit(account(99), &admin.signer, NOW_MS);
    assert_eq!(extra, Err(MembershipError::Backlog));
    owner.hear(&admin);
    admin.hear(&owner);
    let extra = admin.state.readmit(account(99), &admin.signer, NOW_MS);
    assert_eq!(extra, Ok(()));
}

#[test]
#[ignore = "slow"]
fn prop_removals_survive_any_order_of_restores_and_gossip() {
    for seed in 0..4u64 {
        let (mut owner, [mut one, mut two, ann]) = overlay();
        owner.appoint(&mut one);
        owner.appoint(&mut two);
        one.hear(&owner);
        let mut parties = [owner, one, two, ann];
        for number in 0..6 {
            let owner = &mut parties[0];
            let added = owner.state.readmit(account(number), &owner.signer, NOW_MS);
            added.unwrap();
        }
        gossip(&mut parties.each_mut());
        let backups = parties.clone();
        let mut witnessed = Vec::new();
        for step in 1..40u64 {
            let hash = blake3::hash(&[seed, step].map(u64::to_le_bytes).concat());
            let [action, at, other] = [0, 1, 2].map(|it| usize::from(hash.as_bytes()[it]));
            let (sender, two) = (parties[other % 4].clone(), parties[2].did());
            let (party, now_ms) = (&mut parties[at % 4], later_ms(step));
            match action % 8 {
                0 if at % 4 != 3 => *party = backups[at % 4].clone(),
                1 => _ = party.state.dismiss(two, &party.signer, now_ms),
                // A removal by the second administrator may come after its dismissal.
                2 | 3 if at % 4 < 2 => {
                    let removed = party
                        .state
                        .remove(account(other % 6), &party.signer, now_ms);
                    removed.unwrap();
                }
                _ => party.hear(&sender),
            }
            let is_refused = |it: &Did| parties[3].state.check(*it).is_err();
            assert!(witnessed.iter().all(is_refused), "seed {seed}, step {step}");
            witnessed = (0..6).map(account).filter(is_refused).collect();
        }
        gossip(&mut parties.each_mut());
        let is_refused = |it: &Did| parties[0].state.check(*it).is_err();
        assert!(witnessed.iter().all(is_refused), "seed {seed}");
    }
}
