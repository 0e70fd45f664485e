mod forwarding;
mod gossip;
mod governance;
mod names;
mod shared;

use overlane_core::Coded;
use overlane_core::identity::{Account, Delegatee, Delegation, Life, VerifyContext};
use overlane_core::ring::Ticket;
use zeroize::Zeroizing;

use super::*;

const NETWORK: NetworkId = NetworkId(7);
const NOW_MS: u64 = 1_900_000_000_000;
const HOUR_MS: u64 = 3_600_000;

/// One node, which restarts after every handshake.
#[derive(Clone)]
struct Party {
    signer: Signer,
    state: Membership,
}

fn signer(seed: u8) -> Signer {
    let account = Account::ed25519(Zeroizing::new([seed; 32])).unwrap();
    let delegatee = Delegatee::from_seed(Zeroizing::new([!seed; 32]));
    let life = Life {
        issued_ms: NOW_MS,
        ttl_ms: HOUR_MS,
    };
    let delegation = Delegation::issue(&account, &delegatee, NETWORK, life).unwrap();
    let (network, now_ms) = (NETWORK, NOW_MS);
    let delegation = delegation.verify(&VerifyContext { network, now_ms });
    Signer::new(delegatee, delegation.unwrap()).unwrap()
}

fn invitation(owner: Did, number: usize, expires_ms: u64) -> Invitation {
    let ticket = Ticket {
        network: NETWORK,
        did: owner,
        urls: vec!["http://192.0.2.1:7420".to_owned()],
    };
    let seed = *blake3::hash(&number.to_le_bytes()).as_bytes();
    Invitation::new(ticket, expires_ms, Zeroizing::new(seed))
}

impl Party {
    fn owner(seed: u8) -> Self {
        let signer = signer(seed);
        let (network, owner) = (NETWORK, signer.did());
        let state = Membership::new(OverlayId { network, owner }, owner);
        Self { signer, state }
    }

    fn invited(seed: u8, invitation: &Invitation) -> Self {
        let signer = signer(seed);
        let ticket = invitation.to_string().parse().unwrap();
        let state = Membership::invited(None, (NETWORK, signer.did()), &ticket, NOW_MS).unwrap();
        Self { signer, state }
    }

    fn did(&self) -> Did {
        self.signer.did()
    }

    fn invite(&mut self, number: usize, uses: u32) -> Invitation {
        let invitation = invitation(self.did(), number, NOW_MS + HOUR_MS);
        self.state.invite(&invitation, uses, NOW_MS).unwrap();
        invitation
    }

    fn admit(&mut self, seed: u8) -> Self {
        let mut member = Self::invited(seed, &self.invite(seed.into(), 1));
        member.dial(self).unwrap();
        member.hear(self);
        member
    }

    fn remove(&mut self, member: &Self) {
        let removed = self.state.remove(member.did(), &self.signer, NOW_MS);
        removed.unwrap();
    }

    fn offered(&mut self, by: Did, shown: &Credential, now_ms: u64) -> Result<Credential, Denied> {
        let mut next = self.state.clone();
        let answer = next.handle_offer(by, Some(shown), &self.signer, now_ms)?;
        self.state = Membership::from_bytes(&next.to_bytes()).unwrap();
        assert_eq!(self.state, next);
        Ok(answer)
    }

    fn dial(&mut self, other: &mut Self) -> Result<(), Denied> {
        let answer = other.offered(self.did(), &self.state.credential(), NOW_MS)?;
        self.state.handle_answer(other.did(), Some(&answer))?;
        self.state = Membership::from_bytes(&self.state.to_bytes()).unwrap();
        Ok(())
    }

    fn hear(&mut self, other: &Self) {
        let (state, sent) = (&mut self.state, &other.state);
        state.handle_charter(sent.charter(), &self.signer).unwrap();
        for roster in sent.signed_roster().into_iter().chain(sent.amendments()) {
            let handled = state.handle_roster(roster.clone(), &self.signer);
            let is_known = state.authority.has_governed(roster.signer());
            assert!(handled.is_ok() || !is_known, "{handled:?}");
        }
        assert_eq!(
            Membership::from_bytes(&state.to_bytes()).as_ref(),
            Ok(&*state)
        );
    }
}

#[test]
fn law_a_single_use_invitation_survives_restarts() {
    let mut owner = Party::owner(1);
    let ticket = owner.invite(0, 1);
    let (mut ann, mut ben) = (Party::invited(2, &ticket), Party::invited(3, &ticket));
    // The first answer is lost.
    let lost = owner.offered(ann.did(), &ann.state.credential(), NOW_MS);
    assert!(lost.is_ok() && !ann.state.is_admitted());
    assert_eq!(ben.dial(&mut owner), Err(Denied::InvitationUsed));
    assert_eq!(ann.dial(&mut owner), Ok(()));
    assert!(ann.state.is_admitted() && ann.state.credential().claim.is_none());
    assert_eq!(owner.state.invitations()[0].admitted, [ann.did()]);
    assert_eq!(ben.dial(&mut ann), Err(Denied::NotMember(ben.did())));
    assert_eq!(ann.dial(&mut ben), Err(Denied::IssuerOffline(owner.did())));
}

#[test]
fn the_owner_enforces_expiry_and_revocation() {
    let mut owner = Party::owner(1);
    let id = owner.invite(0, 2).id();
    let mut ann = Party::invited(2, &invitation(owner.did(), 0, u64::MAX));
    let late = owner.offered(ann.did(), &ann.state.credential(), NOW_MS + HOUR_MS);
    assert_eq!(late, Err(Denied::InvitationExpired));
    owner.state.revoke(id.to_string().parse().unwrap()).unwrap();
    assert_eq!(ann.dial(&mut owner), Err(Denied::InvitationRevoked));
}

#[test]
fn members_link_without_the_owner_even_with_a_stale_roster() {
    let mut owner = Party::owner(1);
    let mut ann = owner.admit(2);
    let mut ben = owner.admit(3);
    assert_eq!(
        ann.state.check(ben.did()),
        Err(Denied::NotMember(ben.did()))
    );
    assert_eq!(ann.clone().dial(&mut ben), Ok(()));
    assert_eq!(ben.dial(&mut ann), Ok(()));
    assert_eq!(ann.state.check(ben.did()), Ok(()));
    owner.remove(&ben);
    ann.hear(&owner);
    assert_eq!(ben.dial(&mut ann), Err(Denied::Removed(ben.did())));
}

#[test]
fn law_claims_and_passes_bind_one_account() {
    let mut owner = Party::owner(1);
    let mut ann = owner.admit(2);
    let ben = owner.admit(3);
    let waiting = Party::invited(4, &owner.invite(4, 1));
    let thief = signer(9).did();
    let subject = PassSubject {
        account: thief,
        since_ms: u64::MAX,
    };
    let mut forged = Credential::new(owner.did());
    forged.pass = Some(subject.sign(&ben.signer).unwrap().into_inner());
    for shown in [waiting.state.credential(), ben.state.credential(), forged] {
        for judge in [&mut owner, &mut ann] {
            let denied = Err(Denied::NotMember(thief));
            assert_eq!(judge.offered(thief, &shown, NOW_MS).map(drop), denied);
            assert_eq!(judge.state.handle_answer(thief, Some(&shown)), denied);
        }
    }
    let mut roster = owner.state.roster().clone();
    roster.set(thief, admitted(u64::MAX));
    let roster = roster.sign(&ben.signer).unwrap().into_inner();
    let heard = ann.state.handle_roster(roster, &ann.signer);
    assert_eq!(heard, Err(MembershipError::ForgedRoster));
    let removal = ann.state.remove(ben.did(), &ann.signer, NOW_MS);
    assert_eq!(removal, Err(MembershipError::NotOwner(owner.did())));
    // A listed account whose node is open, or in another overlay.
    let open = owner.state.handle_answer(ann.did(), None);
    assert_eq!(open, Err(Denied::NotMember(ann.did())));
    let moved = Party::owner(2).dial(&mut owner);
    assert_eq!(moved, Err(Denied::OtherOverlay(ann.did())));
}

#[test]
fn law_a_removed_member_needs_a_new_invitation() {
    let mut owner = Party::owner(1);
    let mut ann = owner.admit(2);
    let (shared, spare) = (owner.invite(10, 5), owner.invite(11, 1));
    let mut ben = Party::invited(3, &shared);
    ben.dial(&mut owner).unwrap();
    owner.remove(&ben);
    ann.hear(&owner);
    let removed = Err(Denied::Removed(ben.did()));
    assert_eq!(ben.dial(&mut owner), removed);
    for old in [&shared, &spare] {
        assert_eq!(Party::invited(3, old).dial(&mut owner), removed);
    }
    let new_account = Party::invited(4, &shared).dial(&mut owner);
    assert_eq!(new_account, Err(Denied::InvitationRevoked));

    let (fresh, node) = (owner.invite(12, 1), (NETWORK, ben.did()));
    ben.state = Membership::invited(Some(&ben.state), node, &fresh, NOW_MS).unwrap();
    assert_eq!(ben.dial(&mut owner), Ok(()));
    assert_eq!(ben.dial(&mut ann), Ok(()), "the new pass beats the removal");
}

#[test]
fn law_a_restored_owner_cannot_undo_a_removal() {
    let mut owner = Party::owner(1);
    let (mut ann, ben) = (owner.admit(2), owner.admit(3));
    let mut restored = owner.clone();
    owner.remove(&ben);
    ann.hear(&owner);
    let mut cat = restored.admit(4);
    ann.hear(&restored);
    assert_eq!(ann.state.roster(), owner.state.roster());

    restored.hear(&ann);
    ann.hear(&restored);
    cat.hear(&restored);
    for party in [&restored, &ann, &cat] {
        assert_eq!(
            party.state.check(ben.did()),
            Err(Denied::Removed(ben.did()))
        );
        assert_eq!(party.state.check(cat.did()), Ok(()));
    }
}

#[test]
fn a_node_refuses_an_invitation_that_it_cannot_use() {
    let mut owner = Party::owner(1);
    let (ann, ticket) = (owner.admit(2), owner.invite(0, 1));
    let foreign = Party::owner(5).invite(0, 1);
    let (late_ms, other) = (NOW_MS + HOUR_MS, Did([9; 20]));
    let code = |current, node, ticket, now_ms| {
        Membership::invited(current, node, ticket, now_ms)
            .map(drop)
            .map_err(|it| it.code())
    };
    let member = (NETWORK, ann.did());
    assert_eq!(code(Some(&ann.state), member, &ticket, late_ms), Ok(()));
    for (refused, expected) in [
        (
            code(None, (NETWORK, other), &ticket, late_ms),
            "overlay/invitation_expired",
        ),
        (
            code(None, (NetworkId(8), other), &ticket, NOW_MS),
            "ticket/other_network",
        ),
        (
            code(None, (NETWORK, owner.did()), &ticket, NOW_MS),
            "ticket/own",
        ),
        (
            code(Some(&ann.state), member, &foreign, NOW_MS),
            "overlay/already_joined",
        ),
    ] {
        assert_eq!(refused, Err(expected));
    }
}

#[test]
fn members_and_invitations_are_bounded() {
    let mut owner = Party::owner(1);
    let ticket = owner.invite(0, 1);
    let mut roster = Roster::default();
    for number in 0..MEMBERS_MAX {
        let hash = *blake3::hash(&number.to_le_bytes()).as_bytes();
        roster.set(Did(*hash.first_chunk().unwrap()), admitted(1));
    }
    owner.state.adopt(roster.sign(&owner.signer).unwrap());
    assert_eq!(
        Party::invited(2, &ticket).dial(&mut owner),
        Err(Denied::Full)
    );

    for number in 1..INVITATIONS_MAX {
        owner.invite(number, 1);
    }
    let extra = invitation(owner.did(), INVITATIONS_MAX, NOW_MS + 2 * HOUR_MS);
    let mut invite = |uses, now_ms| owner.state.invite(&extra, uses, now_ms);
    assert_eq!(invite(1, NOW_MS), Err(MembershipError::TooManyInvitations));
    for (uses, now_ms) in [(0, NOW_MS), (1_025, NOW_MS), (1, 0), (1, u64::MAX)] {
        assert_eq!(invite(uses, now_ms), Err(MembershipError::BadTerms));
    }
    assert_eq!(invite(1, NOW_MS + HOUR_MS), Ok(()));
    assert_eq!(owner.state.invitations().len(), INVITATIONS_MAX);
}

#[test]
fn a_damaged_or_newer_file_is_refused() {
    let mut owner = Party::owner(1);
    owner.admit(2);
    let bytes = owner.state.to_bytes();
    for at in 0..bytes.len() {
        let mut damaged = bytes.clone();
        damaged[at] ^= 1;
        assert!(Membership::from_bytes(&damaged).is_err());
        assert!(Membership::from_bytes(&bytes[..at]).is_err());
    }
    let mut newer = bytes[..bytes.len() - 32].to_vec();
    assert_eq!(newer[..2], [0x90, 6]);
    newer[1] = 7;
    newer.extend(*blake3::hash(&newer).as_bytes());
    let error = Membership::from_bytes(&newer).unwrap_err().to_string();
    assert!(error.contains("upgrade"), "{error}");
}
