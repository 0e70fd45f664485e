//! Issues and checks certificates, with which a member proves its ticket and its name.
//!
//! Invariant: a certificate counts only for its account's present admission, and then overrides the account's claim.

use overlane_core::Did;
use overlane_core::identity::Signer;
use overlane_core::overlay::{
    Certificate, CertificateSubject, ContactChanges, Credential, InvitationId, PassSubject,
};

use super::{Evidence, Membership};

impl Membership {
    /// A new certificate for a member whose accepted offer was `shown`, unless it needs none. `ticket` is that of its
    /// [entitlement](super::Entitlement), `name` the one that this node has granted it, and `changes` what the operator
    /// has changed in its contact.
    #[doc(hidden)]
    pub fn certify(
        &self,
        member: Did,
        shown: &Credential,
        ticket: Option<InvitationId>,
        name: Option<&str>,
        changes: ContactChanges,
        signer: &Signer,
    ) -> Option<Box<Certificate>> {
        let is_joining = shown.claim.is_some() && shown.pass.is_none();
        if !self.authority.governs(self.account)
            || self.check(member).is_err()
            || ticket.is_none() && !is_joining
        {
            return None;
        }
        let ticket = ticket.filter(|&id| self.issued_as(id).is_none_or(|issued| issued.is_shared));
        let mut subject = CertificateSubject::new(
            self.admission(self.account, member),
            ticket,
            ticket.and(name),
        );
        if ticket.is_some() {
            subject.changes = changes;
        }
        if shown
            .certificate
            .as_ref()
            .is_some_and(|held| held.signer() == self.account && *held.subject() == subject)
        {
            return None;
        }
        Some(Box::new(subject.sign(signer).ok()?.into_inner()))
    }

    /// The certificate that a member shows, if it counts.
    #[doc(hidden)]
    pub fn certificate_in<'a>(
        &self,
        member: Did,
        shown: &'a Credential,
    ) -> Option<&'a Certificate> {
        let certificate = shown.certificate.as_deref();
        certificate.filter(|certificate| {
            self.check(member).is_ok() && self.is_in_force(member, certificate)
        })
    }

    /// Whether an account is the owner or an administrator.
    #[doc(hidden)]
    pub fn may_certify(&self, account: Did) -> bool {
        self.authority.governs(account)
    }

    /// Keeps a certificate that `peer` has issued to this node.
    #[doc(hidden)]
    pub fn take_certificate(&mut self, peer: Did, certificate: &Certificate) {
        if certificate.signer() == peer
            && certificate.subject().admission.account == self.overlay().alias(peer, self.account)
            && self.authority.verify(certificate).is_some()
        {
            self.certificate = Some(certificate.clone());
        }
    }

    /// The ticket that an offer shows. `key` is that of its claim, if the claim is made out to this node.
    pub(super) fn evidence(
        &self,
        peer: Did,
        offer: &Credential,
        key: Option<&[u8; 32]>,
    ) -> Option<(InvitationId, Evidence)> {
        let is_member = self.check(peer).is_ok();
        if let Some(certificate) = self.certificate_in(peer, offer) {
            let CertificateSubject { ticket, name, .. } = certificate.subject();
            return Some(((*ticket)?, Evidence::Certified(name.clone())));
        }
        let ticket = match key {
            Some(key) => InvitationId::of(key),
            None if is_member => self.ticket_of(peer, offer)?,
            None => return None,
        };
        let evidence = match offer.pass {
            Some(_) => Evidence::Returning,
            None => Evidence::Joining,
        };
        // An id is only the start of a key.
        let is_genuine = self
            .issued_as(ticket)
            .is_none_or(|issued| Some(&issued.key) == key);
        is_genuine.then_some((ticket, evidence))
    }

    /// Only this node certifies for its own tickets. Of the former signers, only the founder certifies for others.
    fn is_in_force(&self, member: Did, certificate: &Certificate) -> bool {
        let (signer, subject) = (certificate.signer(), certificate.subject());
        let may_sign = match subject.ticket.and_then(|id| self.issued_as(id)) {
            Some(_) => signer == self.account,
            None => signer == self.overlay().owner || self.authority.governs(signer),
        };
        may_sign
            && signer != member
            && subject.admission == self.admission(signer, member)
            && self.authority.authenticate(certificate.clone()).is_some()
    }

    /// A member's present admission, as `signer` states it.
    fn admission(&self, signer: Did, member: Did) -> PassSubject {
        PassSubject {
            account: self.overlay().alias(signer, member),
            since_ms: self.standing(member).since_ms,
        }
    }
}
