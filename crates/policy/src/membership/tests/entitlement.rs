//! What each state of a ticket gives each kind of account, before and after a restore.

use overlane_core::overlay::CertificateSubject;

use super::*;

/// The ticket that the operator has adopted.
struct Adopted(Option<InvitationId>);

impl Records for Adopted {
    fn has_adopted(&self, ticket: InvitationId) -> bool {
        self.0 == Some(ticket)
    }
}

impl Party {
    fn share(&mut self, number: usize) -> Invitation {
        let ticket = self.invite(number, 9);
        self.state.share_invitation(ticket.id()).unwrap();
        ticket
    }

    /// Admits a device, and certifies it as `pump`.
    fn enrol(&mut self, seed: u8, ticket: &Invitation) -> Self {
        let mut device = Self::invited(seed, ticket);
        let (did, offer) = (device.did(), device.state.credential());
        let mut answer = self.offered(did, &offer, NOW_MS).unwrap();
        answer.certificate = self.state.certify(
            did,
            &offer,
            Some(ticket.id()),
            Some("pump"),
            Default::default(),
            &self.signer,
        );
        device
            .state
            .handle_answer(self.did(), Some(&answer))
            .unwrap();
        device.state = Membership::from_bytes(&device.state.to_bytes()).unwrap();
        device
    }

    /// Its offer after a `join` with this ticket.
    fn showing(&self, ticket: &Invitation) -> Credential {
        let joined = Membership::invited(Some(&self.state), (NETWORK, self.did()), ticket, NOW_MS);
        joined.unwrap().credential()
    }

    fn outcome(
        &self,
        did: Did,
        offer: &Credential,
        ticket: InvitationId,
        records: &dyn Records,
    ) -> &'static str {
        let mut state = self.state.clone();
        let accepted = state.accept_offer(did, Some(offer), records, &self.signer, NOW_MS);
        assert_eq!(accepted.is_ok(), state.check(did).is_ok());
        let Ok(AcceptedOffer { entitlement, .. }) = accepted else {
            return "out";
        };
        let has_tags = entitlement.ticket == Some(ticket);
        assert!(
            state
                .issued_as(ticket)
                .is_none_or(|issued| issued.admitted.contains(&did) == has_tags)
        );
        match entitlement.name {
            _ if !has_tags => "nothing",
            Naming::Unchanged => "keeps",
            Naming::Chosen => "joins",
            Naming::Claimed => "claims",
            Naming::Certified(name) => {
                assert_eq!(name, "pump");
                "regains"
            }
        }
    }
}

/// The accounts are a new one, a member, a member by another ticket, those two without a certificate, and a removed
/// one. All have joined after the backup. Each ticket is in its state when it is shown.
///
/// | Result | Member | Tags | Name |
/// |---|---|---|---|
/// | out | No | No | No |
/// | nothing | Yes | No | No |
/// | joins | Yes | Yes | Its choice |
/// | keeps | Yes | Yes | As before |
/// | regains | Yes | Yes | As certified |
/// | claims | Yes | Yes | Its choice, marked as unverified |
const TABLE: &str = "\
    before valid     joins  keeps    nothing  keeps    nothing  out
    before used      out    keeps    nothing  keeps    nothing  out
    before expired   out    keeps    nothing  keeps    nothing  out
    before revoked   out    nothing  nothing  nothing  nothing  out
    before closed    out    keeps    nothing  keeps    nothing  out
    before extended  joins  keeps    nothing  keeps    nothing  out
    before adopted   out    regains  nothing  claims   nothing  out
    after  valid     joins  regains  nothing  claims   claims   out
    after  used      out    regains  nothing  nothing  nothing  out
    after  expired   out    regains  nothing  nothing  nothing  out
    after  revoked   out    nothing  nothing  nothing  nothing  out
    after  closed    out    regains  nothing  nothing  nothing  out
    after  extended  joins  regains  nothing  claims   claims   out
    after  adopted   out    regains  nothing  claims   claims   out";

#[test]
fn law_a_ticket_gives_only_what_the_owner_granted() {
    let mut owner = Party::owner(1);
    let (ticket, other) = (owner.share(1), owner.share(2));
    let id = ticket.id();
    owner.enrol(9, &ticket);
    let mut restored = owner.clone();
    let new = Party::invited(2, &ticket);
    let [member, removed] = [3, 4].map(|seed| owner.enrol(seed, &ticket));
    let stranger = owner.enrol(5, &other);
    owner.remove(&removed);
    restored.hear(&owner);
    let mut offers = [&new, &member, &stranger, &member, &stranger, &removed]
        .map(|party| (party.did(), party.showing(&ticket)));
    for (_, offer) in &mut offers[3..5] {
        offer.certificate = None;
    }

    for row in TABLE.lines() {
        let cells = Vec::from_iter(row.split_whitespace());
        let mut issuer = if cells[0] == "before" {
            &owner
        } else {
            &restored
        }
        .clone();
        let state = &mut issuer.state;
        // A ticket stays valid only in a home that was copied back, without `restore`.
        if cells[0] == "after" && cells[1] != "valid" {
            state.close_invitations();
        }
        match cells[1] {
            "valid" => {}
            "used" => state.extend(id, NOW_MS + HOUR_MS, Some(1), NOW_MS).unwrap(),
            "expired" => state.extend(id, NOW_MS, None, NOW_MS - 1).unwrap(),
            "closed" => state.close_invitations(),
            "extended" => state
                .extend(id, NOW_MS + 2 * HOUR_MS, None, NOW_MS)
                .unwrap(),
            "revoked" | "adopted" => state.revoke(id).unwrap(),
            unknown => panic!("{unknown}"),
        }
        let records = Adopted((cells[1] == "adopted").then_some(id));
        let found = offers
            .each_ref()
            .map(|(did, offer)| issuer.outcome(*did, offer, id, &records));
        assert_eq!(found, cells[2..], "{row}");
    }
}

#[test]
fn law_extending_a_restored_ticket_undoes_no_removal() {
    for is_closed_by_0_5 in [false, true] {
        let mut owner = Party::owner(1);
        let ticket = owner.share(1);
        let mut restored = owner.clone();
        let device = owner.enrol(2, &ticket);
        owner.remove(&device);
        restored.state.close_invitations();
        restored.state.invitations.0[0]
            .sole_ms
            .take_if(|_| is_closed_by_0_5);
        restored
            .state
            .extend(ticket.id(), NOW_MS + HOUR_MS, None, NOW_MS)
            .unwrap();
        let offer = Party::invited(2, &ticket).state.credential();
        restored
            .offered(device.did(), &offer, NOW_MS + HOUR_MS / 2)
            .unwrap();
        restored.hear(&owner);
        assert_eq!(
            restored.state.check(device.did()),
            Err(Denied::Removed(device.did()))
        );
    }
}

#[test]
fn law_a_certificate_binds_its_issuer_account_and_admission() {
    let mut owner = Party::owner(1);
    let (staff, fleet) = (owner.share(1), owner.share(2));
    let mut restored = owner.clone();
    restored.state.close_invitations();
    let (ann, sensor) = (owner.enrol(2, &staff), owner.enrol(3, &fleet));
    let admission = *sensor.state.pass.as_ref().unwrap().subject();
    let signed_by = |party: &Party| {
        let subject = CertificateSubject::new(admission, Some(staff.id()), Some("pump"));
        Some(Box::new(subject.sign(&party.signer).unwrap().into_inner()))
    };
    let mut offer = sensor.showing(&staff);
    for (certificate, expected) in [
        (ann.state.credential().certificate, "nothing"),
        (signed_by(&ann), "nothing"),
        (signed_by(&sensor), "nothing"),
        (signed_by(&owner), "regains"),
    ] {
        offer.certificate = certificate;
        assert_eq!(
            restored.outcome(sensor.did(), &offer, staff.id(), &()),
            expected
        );
    }
    owner.remove(&ann);
    owner
        .state
        .readmit(ann.did(), &owner.signer, NOW_MS)
        .unwrap();
    restored.hear(&owner);
    assert_eq!(
        restored.outcome(ann.did(), &ann.showing(&staff), staff.id(), &()),
        "nothing"
    );
}

#[test]
fn without_a_certificate_the_date_of_the_admission_must_point_to_a_closed_ticket() {
    let mut owner = Party::owner(1);
    let (expired, fleet) = (owner.share(1), owner.share(2));
    owner
        .state
        .extend(expired.id(), NOW_MS, None, NOW_MS - 1)
        .unwrap();
    let early = owner.admit(5);
    let mut restored = owner.clone();
    restored.state.close_invitations();
    let mut device = Party::invited(3, &fleet);
    device.dial(&mut owner).unwrap();
    restored.hear(&owner);
    let late = restored.admit(4);
    restored.state.invitations.0.pop();
    for (party, ticket, expected) in [
        (&device, &fleet, "claims"),
        (&device, &expired, "nothing"),
        (&early, &fleet, "nothing"),
        (&late, &fleet, "nothing"),
    ] {
        assert_eq!(
            restored.outcome(party.did(), &party.showing(ticket), ticket.id(), &()),
            expected
        );
    }
}
