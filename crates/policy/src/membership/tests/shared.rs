//! Shared invitations across a restore of their issuer.

use super::*;

fn fleet() -> (Party, Invitation) {
    let mut owner = Party::owner(1);
    let ticket = owner.invite(1, 9);
    owner.state.share_invitation(ticket.id()).unwrap();
    (owner, ticket)
}

#[test]
fn a_restored_owner_links_to_its_guests_and_admits_nobody_until_it_extends() {
    let (mut owner, ticket) = fleet();
    let mut restored = owner.clone();
    restored.state.close_invitations();
    let [mut late, mut shelved] = [2, 3].map(|seed| Party::invited(seed, &ticket));
    late.dial(&mut owner).unwrap();
    let mut laptop = owner.admit(4);

    for _ in 0..2 {
        late.dial(&mut restored).unwrap();
        laptop.dial(&mut restored).unwrap();
        assert_eq!(shelved.dial(&mut restored), Err(Denied::InvitationRevoked));
    }
    let shown = late.state.credential();
    assert_eq!(
        restored.offered(late.did(), &shown, NOW_MS).unwrap().grant,
        None
    );

    restored.remove(&late);
    restored
        .state
        .extend(ticket.id(), NOW_MS + HOUR_MS, None, NOW_MS)
        .unwrap();
    shelved.dial(&mut restored).unwrap();
    assert_eq!(late.dial(&mut restored), Err(Denied::Removed(late.did())));
}

#[test]
fn a_shared_invitation_warns_before_and_after_its_end() {
    let (mut owner, ticket) = fleet();
    let day = |number: u64| NOW_MS + number * 24 * HOUR_MS;
    assert_eq!(
        owner.state.extend(ticket.id(), day(366), None, NOW_MS),
        Err(MembershipError::BadTerms)
    );
    owner
        .state
        .extend(ticket.id(), day(365), None, NOW_MS)
        .unwrap();
    let warnings = [334, 335, 365].map(|number| owner.state.invitations()[0].warning(day(number)));
    assert_eq!(warnings, [None, Some("expiring"), Some("expired")]);
    owner.state.close_invitations();
    assert_eq!(owner.state.invitations()[0].warning(NOW_MS), Some("closed"));
}

#[test]
fn law_extending_a_restored_ticket_undoes_no_removal() {
    let (mut owner, ticket) = fleet();
    let mut restored = owner.clone();
    let mut device = Party::invited(2, &ticket);
    let offer = device.state.credential();
    device.dial(&mut owner).unwrap();
    owner.remove(&device);
    restored.state.close_invitations();
    let extended = restored
        .state
        .extend(ticket.id(), NOW_MS + HOUR_MS, None, NOW_MS);
    extended.unwrap();
    let later_ms = NOW_MS + HOUR_MS / 2;
    restored.offered(device.did(), &offer, later_ms).unwrap();
    restored.hear(&owner);
    let removed = Err(Denied::Removed(device.did()));
    assert_eq!(restored.state.check(device.did()), removed);
}
