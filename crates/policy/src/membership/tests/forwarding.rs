//! Joins in which the newcomer never dials its ticket's issuer.

use overlane_core::overlay::RecoveryKey;

use super::*;

fn key(seed: u8) -> RecoveryKey {
    RecoveryKey::from_seed(Zeroizing::new([seed; 32]))
}

impl Party {
    /// Invites and dials a server, which then asks for its pass.
    fn add_server(&mut self, seed: u8) -> Self {
        let ticket = self.invite(seed.into(), 1).for_server(true);
        let mut server = Self::invited(seed, &ticket);
        let answer = server.offered(self.did(), &self.state.credential(), NOW_MS);
        self.offered(server.did(), &answer.unwrap(), NOW_MS)
            .unwrap();
        server.hear(self);
        assert!(server.state.is_admitted() && server.state.lacks_pass());
        server.dial(self).unwrap();
        assert!(!server.state.lacks_pass());
        server
    }

    fn dial_through(
        &mut self,
        server: &mut Self,
        issuer: &mut Self,
        now_ms: u64,
    ) -> Result<(), Denied> {
        let offer = self.state.credential();
        assert_eq!(
            server.state.issuer_to_ask(self.did(), &offer)?,
            Some(issuer.did())
        );
        assert!(issuer.state.is_issuer_for(self.did(), &offer));
        let admission = issuer.offered(self.did(), &offer, now_ms)?;
        let shown = after_admission(offer, admission.clone());
        let answer = server.offered(self.did(), &shown, now_ms)?;
        self.state.handle_answer(issuer.did(), Some(&admission))?;
        self.state.handle_answer(server.did(), Some(&answer))
    }

    fn make_admin(&mut self, member: &mut Self) {
        self.state
            .appoint(member.did(), &self.signer, NOW_MS)
            .unwrap();
        member.hear(self);
    }
}

/// A founder with recovery key 1, and its administrator.
fn governors() -> [Party; 2] {
    let mut founder = Party::owner(1);
    let anchor = key(1).anchor();
    founder
        .state
        .set_recovery_key(anchor, &founder.signer)
        .unwrap();
    let mut admin = founder.admit(2);
    founder.make_admin(&mut admin);
    [founder, admin]
}

#[test]
fn law_any_governor_adds_a_server_and_admits_through_it() {
    for (adder, issuer) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
        let mut governors = governors();
        let mut server = governors[adder].add_server(3);
        let adder = governors[adder].clone();
        let founder = governors[0].state.overlay();
        let issuer = &mut governors[issuer];
        issuer.hear(&adder);
        let ticket = issuer.invite(9, 1);
        let mut shop = Party::invited(4, &ticket);
        assert_eq!(shop.dial_through(&mut server, issuer, NOW_MS), Ok(()));
        for joined in [&server, &shop] {
            assert_eq!(joined.state.overlay(), founder);
            assert_eq!(joined.state.recovery_key(), Some(key(1).anchor()));
        }
        // From now on, the issuer may be offline.
        let offer = shop.state.credential();
        assert_eq!(server.state.issuer_to_ask(shop.did(), &offer), Ok(None));
        assert_eq!(shop.dial(&mut server), Ok(()));
        let second = Party::invited(5, &ticket).dial_through(&mut server, issuer, NOW_MS);
        assert_eq!(second, Err(Denied::InvitationUsed));
    }
}

#[test]
fn law_a_ticket_lasts_through_the_issuers_absence_until_it_expires() {
    let [mut founder, _] = governors();
    let mut server = founder.add_server(3);
    let mut shop = Party::invited(4, &founder.invite(9, 1));
    shop.state = Membership::from_bytes(&shop.state.to_bytes()).unwrap();
    let late = shop.dial_through(&mut server, &mut founder, NOW_MS + HOUR_MS);
    assert_eq!(late, Err(Denied::InvitationExpired));
    let in_time = shop.dial_through(&mut server, &mut founder, NOW_MS + HOUR_MS - 1);
    assert_eq!(in_time, Ok(()));
}

#[test]
fn law_a_server_cannot_spend_a_claim_on_another_account() {
    let [mut founder, _] = governors();
    let server = founder.add_server(3);
    let seen = Party::invited(4, &founder.invite(9, 1)).state.credential();
    let before = founder.state.clone();
    for thief in [server.did(), signer(5).did()] {
        assert!(!founder.state.is_issuer_for(thief, &seen));
        let _ = founder.offered(thief, &seen, NOW_MS);
    }
    assert_eq!(founder.state, before);
}

#[test]
fn law_a_newcomer_takes_no_founder_charter_or_pass_from_a_server() {
    let [mut founder, mut admin] = governors();
    let mut server = founder.add_server(3);
    founder.make_admin(&mut server);
    let outdated = server.clone();
    founder
        .state
        .dismiss(server.did(), &founder.signer, NOW_MS)
        .unwrap();
    let mut own_team = Party::owner(3);
    own_team
        .state
        .set_recovery_key(key(3).anchor(), &own_team.signer)
        .unwrap();

    for issuer in [&mut founder, &mut admin] {
        let ticket = issuer.invite(9, 1);
        for mut liar in [outdated.clone(), own_team.clone()] {
            let mut shop = Party::invited(4, &ticket);
            liar.state
                .readmit(shop.did(), &liar.signer, NOW_MS)
                .unwrap();
            let mut offer = shop.state.credential();
            offer.owner = liar.state.overlay().owner;
            let answer = liar.offered(shop.did(), &offer, NOW_MS).unwrap();
            assert!(answer.grant.is_some());
            assert!(shop.offered(liar.did(), &answer, NOW_MS).is_err());
            assert!(shop.state.handle_answer(liar.did(), Some(&answer)).is_err());
            assert!(!shop.state.is_admitted() && shop.state.charter().is_empty());
        }
    }
}

#[test]
fn a_dismissed_administrators_ticket_is_refused_at_once() {
    let [mut founder, mut admin] = governors();
    let mut server = founder.add_server(3);
    let mut shop = Party::invited(4, &admin.invite(9, 1));
    founder
        .state
        .dismiss(admin.did(), &founder.signer, NOW_MS)
        .unwrap();
    server.hear(&founder);
    let refused = shop.dial_through(&mut server, &mut admin, NOW_MS);
    assert_eq!(refused, Err(Denied::InvitationRevoked));
}

#[test]
fn law_a_kept_owner_serves_and_no_longer_governs() {
    let [mut server, mut laptop] = governors();
    let mut early = Party::invited(5, &server.invite(8, 1));
    laptop
        .state
        .recover_keeping_owner(&key(1), &laptop.signer, NOW_MS)
        .unwrap();
    server.hear(&laptop);
    assert_eq!(laptop.state.check(server.did()), Ok(()));
    assert!(!server.state.is_owner() && !server.state.is_admin());
    assert_eq!(early.dial(&mut server), Err(Denied::InvitationRevoked));

    assert!(server.state.lacks_pass());
    server.dial(&mut laptop).unwrap();
    let mut shop = Party::invited(4, &laptop.invite(9, 1));
    assert_eq!(shop.dial_through(&mut server, &mut laptop, NOW_MS), Ok(()));
    assert_eq!(shop.state.owner(), laptop.did());
}

#[test]
fn a_member_that_missed_a_new_server_accepts_its_pass() {
    let [mut founder, mut absent] = governors();
    let mut server = founder.add_server(3);
    assert!(absent.state.check(server.did()).is_err());
    assert_eq!(absent.dial(&mut server), Ok(()));
}
